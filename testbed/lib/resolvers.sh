#!/usr/bin/env bash
# Debian's avahi and systemd-resolved as clients in the lab. They are unpacked and not installed: the packages would
# start them on this machine, and take its resolv.conf.
#
#   resolvers.sh                        unpacks them once into ${XDG_CACHE_HOME:-~/.cache}/herald-testbed/
#   resolvers.sh avahi DIR NAME         runs one in this network namespace, as the host NAME, with its bus in DIR
#   resolvers.sh resolved DIR NAME
#   resolvers.sh ask DIR PROGRAM ...    runs avahi-resolve, avahi-browse or resolvectl against it
set -euo pipefail

cache=${XDG_CACHE_HOME:-$HOME/.cache}/herald-testbed
directory=$cache/resolvers

unpack() {
    . "$(dirname "${BASH_SOURCE[0]}")/packages.sh"
    [ ! -d "$directory" ] || return 0
    install_packages bind9-dnsutils dbus-daemon libavahi-client3 libavahi-core7 libdaemon0 libgdbm-dev libsystemd-shared
    mkdir -p "$cache"
    work=$(mktemp -d "$cache/build.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    cd "$work"
    apt-get download -qq -o APT::Sandbox::User=root avahi-daemon avahi-utils systemd-resolved
    for package in *.deb; do dpkg-deb -x "$package" all; done
    mv all "$directory"
}

# As the first process of namespaces of its own, so that everything ends with it.
serve() {
    local program=$1 own=$2
    hostname "$3"
    mkdir -p "$own/etc/systemd" "$own/run/dbus" "$own/run/systemd"
    cp /etc/ld.so.cache "$own/etc"
    printf '%s\n' root:x:0:0::/:/ avahi:x:990:990::/:/ systemd-resolve:x:991:991::/:/ >"$own/etc/passwd"
    printf '%s\n' root:x:0: avahi:x:990: systemd-resolve:x:991: >"$own/etc/group"
    tr -d - </proc/sys/kernel/random/uuid >"$own/etc/machine-id"
    printf '[Resolve]\nMulticastDNS=yes\nLLMNR=no\nFallbackDNS=\nDNSStubListener=no\n' >"$own/etc/systemd/resolved.conf"
    printf '[server]\nallow-interfaces=eth0\n[wide-area]\nenable-wide-area=no\n' >"$own/etc/avahi.conf"
    cat >"$own/etc/bus.conf" <<'XML'
<busconfig>
  <type>system</type>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>
XML
    mount --bind "$own/etc" /etc
    mount --bind "$own/run" /run
    dbus-daemon --config-file /etc/bus.conf --fork
    if [ "$program" = avahi ]; then
        avahi-daemon --file /etc/avahi.conf --no-drop-root --no-chroot --no-rlimits &
    else
        systemd-resolved &
        until resolvectl mdns eth0 yes 2>/dev/null; do sleep 0.1; done
    fi
    wait
}

PATH=$directory/usr/bin:$directory/usr/sbin:$directory/lib/systemd:$directory/usr/lib/systemd:$PATH
case ${1:-} in
    '') unpack ;;
    avahi | resolved) exec unshare --mount --uts --pid --mount-proc --kill-child "$0" serve "$@" ;;
    serve) [ $$ = 1 ] && serve "${@:2}" ;;
    ask) DBUS_SYSTEM_BUS_ADDRESS=unix:path=$2/run/dbus/system_bus_socket exec "${@:3}" ;;
    *) sed -n '5,8s/^# *//p' "$0" >&2; exit 2 ;;
esac
