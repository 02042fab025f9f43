#!/bin/busybox sh
# The first process of a node of testbed/machines: sets up the node's network and its pods as a bridge
# CNI does it, starts the speaker as a container's runtime would, and then does what it is told
# through a port of its own. /lab/settings says which node this is and what its uplink is made of;
# the addresses are those of the lab (lab/addresses.rs).

/bin/busybox --install -s /bin
export PATH=/bin:/lab HOME=/ TERM=dumb
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
exec </dev/console >/dev/console 2>&1
mount -t tmpfs none /run
mount -t tmpfs none /tmp
mount -t bpf none /sys/fs/bpf
mount -t securityfs none /sys/kernel/security
. /lab/settings
# The kernel loads what the speaker asks for (sch_ingress, cls_bpf) by itself, as on any machine.
echo /bin/modprobe >/proc/sys/kernel/modprobe

for module in virtio_pci virtio_console $DRIVERS bridge veth; do modprobe "$module"; done
for family in all default; do
    echo 1 >/proc/sys/net/ipv6/conf/$family/forwarding
    # Addresses are usable at once.
    echo 0 >/proc/sys/net/ipv6/conf/$family/accept_dad
done
echo 1 >/proc/sys/net/ipv4/ip_forward
ip link set lo up
[ ! -e /lab/profile ] || cat /lab/profile >/sys/kernel/security/apparmor/.replace

addresses() {
    ip link set "$1" up
    ip addr add "192.168.1.1$NODE/24" dev "$1"
    ip -6 addr add "fd00:1::1$NODE/64" dev "$1"
    ip route add default via 192.168.1.1
    ip -6 route add default via fd00:1::1 dev "$1"
}

case $UPLINK in
    card) addresses eth0 ;;
    bond)
        modprobe bonding max_bonds=0
        ip link add bond0 type bond
        echo "$BOND" >/sys/class/net/bond0/bonding/mode
        echo 100 >/sys/class/net/bond0/bonding/miimon
        for slave in eth0 eth1; do echo "+$slave" >/sys/class/net/bond0/bonding/slaves; done
        addresses bond0
        ;;
    bridge)
        ip link add br0 type bridge
        ip link set br0 address "$(cat /sys/class/net/eth0/address)"
        ip link set eth0 up
        brctl addif br0 eth0
        addresses br0
        ;;
    macvlan)
        modprobe macvlan
        # The node's MAC is the macvlan's.
        mac=$(cat /sys/class/net/eth0/address)
        ip link set eth0 address "06${mac#??}"
        ip link set eth0 up
        /lab/ip link add mv0 link eth0 address "$mac" type macvlan mode bridge
        addresses mv0
        ;;
    vlan)
        modprobe 8021q
        ip link set eth0 up
        vconfig add eth0 "$VLAN"
        addresses "eth0.$VLAN"
        ;;
esac

# A pod has a network of its own, which lasts as long as its server.
pod() {
    unshare -n herald-lab pod --name "n$NODE-p$1" --node "n$NODE" --port "$POD_PORT" &
    until [ "$(readlink "/proc/$!/ns/net")" != "$(readlink /proc/self/ns/net)" ]; do usleep 10000; done
    ip link add "veth-p$1" type veth
    # The kernel has named the other end.
    ip link set veth0 netns $!
    brctl addif cni0 "veth-p$1"
    ip link set "veth-p$1" up
    inside="nsenter -t $! -n"
    $inside ip link set veth0 name eth0
    $inside ip link set lo up
    $inside ip link set eth0 up
    $inside ip addr add "10.244.$NODE.$(($1 + 1))/24" dev eth0
    $inside ip -6 addr add "fd00:244:$NODE::$(($1 + 1))/64" dev eth0
    $inside ip route add default via "10.244.$NODE.1"
    $inside ip -6 route add default via "fd00:244:$NODE::1"
}

ip link add cni0 type bridge
ip link set cni0 up
ip addr add "10.244.$NODE.1/24" dev cni0
ip -6 addr add "fd00:244:$NODE::1/64" dev cni0
other=$((3 - NODE))
ip route add "10.244.$other.0/24" via "192.168.1.1$other"
ip -6 route add "fd00:244:$other::/64" via "fd00:1::1$other"
for number in 1 2; do pod "$number"; done

# Runs a speaker's command as a container's runtime does it: with the kernel's settings read-only, and
# the BPF file system where the DaemonSet mounts it. Its log goes to the console.
speaker() {
    # Before 5.11 maps count as locked memory: this is LimitMEMLOCK=infinity in the unit of containerd.
    case $(uname -r) in 5.10.*) ulimit -l unlimited ;; esac
    unshare -m sh -c '
        mount -o remount,ro,bind /sys
        mount --bind /proc/sys /proc/sys
        mount -o remount,ro,bind /proc/sys
        if [ "$PINS" != /sys/fs/bpf ]; then
            mkdir -p "$PINS"
            mount --move /sys/fs/bpf "$PINS"
        fi
        exec "$@"' sh "$@" >/dev/console 2>&1 &
}

# The port appears some time after its driver. What an answer's reader needs: its exit code, its
# length, itself.
until port=$(ls /dev/vport* 2>/dev/null); do usleep 10000; done
exec 3<>"$port"
echo up >&3
while true; do
    # There is nothing to read while nobody is connected.
    read -r command <&3 || { usleep 100000; continue; }
    (eval "$command") </dev/null >/tmp/answer 2>&1
    echo "$? $(wc -c </tmp/answer)" >&3
    cat /tmp/answer >&3
done
