# What can be set. values.schema.json refuses everything else, so that no typing error passes.

# Addresses for Services: IPAddressPools by name, each with the spec that MetalLB documents. They lie in
# the chart's namespace. A pool that is removed here, or with the chart, stays in the cluster, so that no
# Service loses its address by mistake: kubectl delete ipaddresspool -n herald-system NAME
pools: {}
#  lan:
#    addresses: [192.168.1.240-192.168.1.250]

# From which nodes and interfaces pools are announced: L2Advertisements by name. Without any, all nodes
# announce the pools above.
advertisements: {}
#  wired:
#    ipAddressPools: [lan]
#    interfaces: [eth0]

# Who decides which node answers for an address:
#   auto   raft if, when Herald is installed, more than half of the nodes reach
#          each other at TCP port 7950; else lease. Later it stays as it is, also after an upgrade.
#   raft   the speakers among themselves. A dead node's addresses move after 0.2 s, also while the API
#          server is away. When it starts for the first time, more than half of the Nodes must be up and
#          have a speaker.
#   lease  the API server. A dead node's addresses move after 5 s.
# While it is changed, no address is answered until the last of the old speakers has ended.
election: auto
# With auto and raft: a Secret of your own whose entry `key` the speakers share. By default they make one.
keySecret: ""

image:
  repository: herald
  tag: latest
  # If given, it counts and the tag does not: sha256:...
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Interfaces to announce on. By default those that have the nodes' addresses.
interfaces: []
# How traffic is carried: auto, own-pods, prefer-native, native, tc or off (then kube-proxy does it).
# `herald speaker --help` explains them. Another mode for one interface: auto,eth1=prefer-native
datapath: auto
# The only loadBalancerClass to serve. By default also Services without a class.
loadBalancerClass: ""
# Announce also from nodes that are labelled node.kubernetes.io/exclude-from-external-load-balancers, as
# kubeadm labels its control plane.
ignoreExcludeLabel: false

# Which names are said by multicast DNS, for every machine in the network to see. asked: herald.io/hostname, and hosts
# of Ingresses and HTTPRoutes that end with .local. all: NAME.local for every other Service too. none.
names: asked

# With two nodes and raft: when one goes on without the other. gateway, both-sides or strict;
# leader-election/README.md compares them.
twoNodes: gateway
# As RUST_LOG takes it, for example debug.
logLevel: ""
# More flags of `herald speaker`, and more environment.
extraArgs: []
extraEnv: []

# As what the speaker runs on nodes with SELinux; others ignore it. The package container-selinux has
# this type. {} leaves it to the container runtime.
seLinuxOptions:
  level: s0
  type: spc_t
# No CPU limit: a throttled speaker answers late. A memory limit must be 256Mi or more, because the tables
# in the kernel count too.
resources:
  requests:
    cpu: 50m
    memory: 96Mi
nodeSelector:
  kubernetes.io/os: linux
affinity: {}
tolerations:
- operator: Exists
  effect: NoSchedule
- operator: Exists
  effect: NoExecute
# By default a class of the chart's own.
priorityClassName: ""
updateStrategy:
  type: RollingUpdate
  rollingUpdate:
    maxUnavailable: 1
podAnnotations: {}
podLabels: {}

metrics:
  # On each node; 0 serves none.
  port: 7947
  # For the Prometheus operator; its definitions must be there.
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # For Grafana, whose chart looks for ConfigMaps with this label.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# Refuse impossible pools when they are applied.
admissionPolicies: true
# Before an upgrade, a Job brings the definitions that Herald installed to the new version. Those of
# MetalLB and Cilium stay as they are.
upgradeDefinitions: true
