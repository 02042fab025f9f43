#!/usr/bin/env bash
# Fetches what testbed/machines boots: Debian's own kernels with the drivers of a few network cards,
# busybox, and AppArmor's compiler for the profile that pods get, in
# ${XDG_CACHE_HOME:-~/.cache}/herald-testbed/, under a name that changes with this script. No kernel is
# installed, and no package of another architecture: packages are downloaded and unpacked. What runs
# here, QEMU, is installed. Run as root on Debian 12; safe to repeat; says only what it does. Arguments
# are names of kernels (see below); without one it fetches those of x86. With --directory it does
# nothing but print where the results are. With --compiler it installs, instead, what a static program
# for an architecture (x86_64, aarch64) is built with.
set -euo pipefail

# Name, package, architecture; after @ the suite, if that is not this machine's.
kernels='
5.10            linux-image-amd64            amd64@bullseye
sid             linux-image-amd64            amd64@sid
6.1             linux-image-amd64            amd64
6.12            linux-image-6.12-amd64       amd64
6.12-arm64      linux-image-6.12-arm64       arm64
6.12-arm64-16k  linux-image-6.12-arm64-16k   arm64
'
# The drivers of the cards, what a node's uplink may be made of, and the way to talk to the machine.
modules='virtio_pci virtio_net e1000e vmxnet3 bonding bridge 8021q macvlan vxlan veth sch_ingress cls_bpf virtio_console'

script=$(realpath "${BASH_SOURCE[0]}")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/herald-testbed
directory=$cache/machines-$(sha256sum <"$script" | cut -c1-16)
. "$(dirname "$script")/packages.sh"

install_compiler() {
    case $1 in
        x86_64) command -v musl-gcc >/dev/null || install_packages musl-tools ;;
        aarch64)
            command -v aarch64-linux-gnu-gcc >/dev/null ||
                install_packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross
            ;;
    esac
    "$HOME/.cargo/bin/rustup" target list --installed | grep -qx "$1-unknown-linux-musl" ||
        "$HOME/.cargo/bin/rustup" --quiet target add "$1-unknown-linux-musl"
}

case ${1:-} in
    --directory) echo "$directory"; exit 0 ;;
    --compiler) install_compiler "$2"; exit 0 ;;
    -*) echo "usage: testbed/lib/machines.sh [--directory | --compiler ARCH | KERNEL...]" >&2; exit 2 ;;
esac
[ $# -gt 0 ] || set -- 6.1 6.12

# Prints the package and the architecture of a kernel.
kernel() {
    local name package architecture
    while read -r name package architecture; do
        if [ "$name" = "$1" ]; then
            echo "$package $architecture"
            return
        fi
    done <<<"$kernels"
    echo "machines.sh: there is no kernel $1" >&2
    return 1
}

for name in "$@"; do kernel "$name" >/dev/null; done

install_emulators() {
    local packages=() name architecture
    for name in "$@"; do
        architecture=$(kernel "$name")
        case ${architecture#* } in
            amd64*) command -v qemu-system-x86_64 >/dev/null || packages+=(qemu-system-x86) ;;
            arm64) command -v qemu-system-aarch64 >/dev/null || packages+=(qemu-system-arm) ;;
        esac
    done
    [ ${#packages[@]} -gt 0 ] || return 0
    mapfile -t packages < <(printf '%s\n' "${packages[@]}" | sort -u)
    install_packages "${packages[@]}"
}

# Runs an apt command for one architecture, with lists and a cache of its own: the machine's
# architectures, lists and packages stay as they are.
apt_for() {
    local architecture=${1%@*} suite=${1#*@} command=$2 state=$work/apt-$1 mirror
    shift 2
    mkdir -p "$state/state/lists/partial" "$state/cache/archives/partial"
    if [ "$suite" != "$architecture" ]; then
        # The machine's own mirror has the other suites too.
        # shellcheck disable=SC2016
        mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | sed -n '\,/debian/$,p' | sed -n 1p)
        echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$state/sources.list"
        set -- -o Dir::Etc::sourcelist="$state/sources.list" -o Dir::Etc::sourceparts=/dev/null "$@"
    fi
    "apt-$command" -o APT::Architecture="$architecture" -o APT::Architectures="$architecture" \
        -o APT::Sandbox::User=root -o Dir::State="$state/state" -o Dir::State::status=/dev/null \
        -o Dir::Cache="$state/cache" "$@"
}

# Unpacks a package into a directory.
unpack() {
    local architecture=$1 package=$2 into=$3
    [ -d "$work/apt-$architecture" ] || apt_for "$architecture" get -qq update
    mkdir -p "$work/deb" "$into"
    (cd "$work/deb" && apt_for "$architecture" get -qq download "$package")
    dpkg-deb -x "$work"/deb/*.deb "$into"
    rm -r "$work/deb"
}

# Makes a kernel's directory: the kernel, its release, and an archive (initramfs) with busybox and
# the modules.
fetch() {
    local name=$1 package part architecture release tree=$work/tree root=$work/root made=$work/made
    read -r package architecture < <(kernel "$name")
    echo "fetching Linux $name (Debian, about 100 MB)"
    [ -d "$work/apt-$architecture" ] || apt_for "$architecture" get -qq update
    package=$(apt_for "$architecture" cache depends "$package" |
        sed -n 's/^ *Depends: \(linux-image-.*\)/\1/p')
    # Newer suites have the kernel and its modules in packages of their own, and below /usr.
    for part in "$package" $(apt_for "$architecture" cache depends "$package" |
        sed -n 's/^ *Depends: \(linux-\(base\|binary\|modules\)-.*\)/\1/p'); do
        unpack "$architecture" "$part" "$tree"
    done
    [ -e "$tree/lib" ] || ln -s usr/lib "$tree/lib"
    architecture=${architecture%@*}
    [ -d "$work/busybox-$architecture" ] ||
        unpack "$architecture" busybox-static "$work/busybox-$architecture"
    release=${package#linux-image-}

    mkdir -p "$made" "$root"/{bin,dev,etc,proc,run,sys,tmp,var/lib} "$root/lib/modules/$release"
    cp "$work/busybox-$architecture/bin/busybox" "$root/bin/"
    copy_modules "$tree/lib/modules/$release" "$root/lib/modules/$release"
    "$busybox" depmod -b "$root" "$release"
    (cd "$root" && find . | "$busybox" cpio -o -H newc 2>/dev/null) >"$made/base.cpio"
    cp "$(find "$tree" -type f -name 'vmlinuz*' -print -quit)" "$made/vmlinuz"
    echo "$release" >"$made/release"
    chmod 755 "$made"
    mkdir -p "$directory"
    rm -rf "${directory:?}/$name"
    mv "$made" "$directory/$name"
    rm -r "$tree" "$root"
}

# AppArmor's compiler works without AppArmor; installing the package would load profiles here.
fetch_apparmor() {
    unpack "$here" apparmor "$work/apparmor"
    mkdir -p "$work/made" "$directory"
    cp "$work/apparmor/sbin/apparmor_parser" "$work/apparmor/usr/share/apparmor-features/features" \
        "$work/made/"
    chmod 755 "$work/made"
    rm -rf "${directory:?}/apparmor"
    mv "$work/made" "$directory/apparmor"
}

# Copies the modules that are wanted, and those they need, from one tree into another.
copy_modules() {
    local from=$1 to=$2 module file files
    # Without the rest of the tree this takes a second instead of half a minute.
    find "$from/kernel" -mindepth 1 -maxdepth 1 ! -name drivers ! -name net ! -name lib \
        -exec rm -r {} +
    find "$from/kernel/drivers" -mindepth 1 -maxdepth 1 ! -name net ! -name virtio ! -name char \
        -exec rm -r {} +
    rm -rf "$from/kernel/drivers/net/wireless"
    "$busybox" depmod -b "${from%/lib/modules/*}" "${from##*/}"
    cp "$from/modules.builtin" "$to/"
    for module in $modules; do
        # One that is built in has no file.
        files=$(grep -E "/$module\.ko(\.xz)?:" "$from/modules.dep") || continue
        for file in ${files//:/}; do
            install -D -m 644 "$from/$file" "$to/$file"
            case $file in *.xz) "$busybox" xz -df "$to/$file" ;; esac
        done
    done
}

install_emulators "$@"
missing=()
for name in "$@"; do [ -e "$directory/$name/release" ] || missing+=("$name"); done
[ ${#missing[@]} -gt 0 ] || [ ! -d "$directory/apparmor" ] || exit 0
mkdir -p "$cache"
# Two at once would only be in each other's way: the second finds the first one's result.
exec 9>"$cache/machines.lock"
flock 9
work=$(mktemp -d "$cache/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
here=$(dpkg --print-architecture)
busybox=$work/busybox-$here/bin/busybox
unpack "$here" busybox-static "$work/busybox-$here"
[ -d "$directory/apparmor" ] || fetch_apparmor
for name in ${missing[@]+"${missing[@]}"}; do
    [ -e "$directory/$name/release" ] || fetch "$name"
done
# What earlier versions of this script made.
find "$cache" -mindepth 1 -maxdepth 1 -type d -name 'machines-*' ! -path "$directory" -mtime +30 \
    -exec rm -rf {} +
