"""What it costs a connection that its slot got a pod on another node. In the lab:

    herald-lab shell ip netns exec c1 python3 testbed/lib/asking.py

Connections are opened to a pod on n1. Then a pod on n3 gets all slots, and its node has to ask n1 about each of them.
Their round trips take turns with those of new connections, which nobody asks about. n2 holds the VIP.
"""

import os
import socket
import statistics
import subprocess
import time

VIP = "192.168.1.240"
CONNECTIONS = 200
SLICE = """apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: echo-ipv4, namespace: default, labels: {kubernetes.io/service-name: echo}}
addressType: IPv4
ports: [{name: tcp, protocol: TCP, port: 8080}]
endpoints:
"""


def connect_to_pod_on(ready):
    """Makes this node's pod the only ready one, and opens connections to it."""
    with open("/run/lab/new", "w") as file:
        file.write(SLICE)
        for node in (1, 3):
            conditions = f"{{ready: {str(node == ready).lower()}}}"
            file.write(f"- {{addresses: [10.244.{node}.2], nodeName: n{node}, conditions: {conditions}}}\n")
    os.replace("/run/lab/new", "/run/lab/manifests/endpointslices.yaml")
    time.sleep(3)
    connections = [socket.create_connection((VIP, 80), 5) for _ in range(CONNECTIONS)]
    for connection in connections:
        round_trip(connection, ready)
    return connections


def round_trip(connection, node):
    """Microseconds until the pod on this node has answered."""
    begin = time.perf_counter()
    connection.sendall(b"WHO\n")
    answer = connection.recv(999)
    took = time.perf_counter() - begin
    assert f'"n{node}"'.encode() in answer, answer
    return took * 1e6


subprocess.run(["herald", "move", VIP, "n2"], check=True)
old = connect_to_pod_on(1)
time.sleep(1)  # A delayed ACK must not be the packet that is asked about.
new = connect_to_pod_on(3)
for what in ("first request after the change", "next request"):
    pairs = [(round_trip(one, 1), round_trip(other, 3)) for one, other in zip(old, new)]
    moved, plain = map(statistics.median, zip(*pairs))
    print(f"{what}: {moved:.0f} µs beside {plain:.0f} µs, {moved / plain:.2f} x")
