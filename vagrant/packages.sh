#!/bin/sh
# Installs the Debian packages for virtual machines and their box: packages.sh [libvirt|virtualbox]
#
# No service is started by it: where systemd does not run, splitbrain starts libvirt's daemons
# itself, in private namespaces; otherwise Debian enables them. No package is removed.
set -eu
has() { command -v "$1" >/dev/null 2>&1 || [ -x "/usr/sbin/$1" ] || [ -x "/sbin/$1" ]; }

missing=""
want() { has "$1" || missing="$missing $2"; }
want vagrant vagrant
want qemu-img qemu-utils
want debootstrap debootstrap
want mkfs.ext4 e2fsprogs
want ssh openssh-client
if [ "${1:-libvirt}" = libvirt ]; then
    want virsh libvirt-clients
    want libvirtd "libvirt-daemon-system libvirt-daemon-driver-qemu"
    want qemu-system-x86_64 qemu-system-x86
    want dnsmasq dnsmasq-base
    want dbus-daemon dbus
    # The Vagrant of its makers does not load Debian's plugin.
    [ -d /opt/vagrant ] ||
        [ -n "$(find /usr/share/rubygems-integration -name 'vagrant-libvirt-*.gemspec' 2>/dev/null)" ] ||
        missing="$missing vagrant-libvirt"
fi

if [ -z "$missing" ]; then
    echo "machine packages: all there"
    exit 0
fi
as_root=""
if [ "$(id -u)" != 0 ]; then
    command -v sudo >/dev/null 2>&1 || {
        echo "machine packages: not installed, root or sudo is needed:$missing" >&2
        exit 1
    }
    as_root=sudo
fi
command -v apt-get >/dev/null 2>&1 || {
    echo "machine packages: this is not Debian; install what provides:$missing" >&2
    exit 1
}
began=$(date +%s)
echo "machine packages: apt-get installs$missing"

# Without systemd nothing could stop services that a package starts, so this file forbids it.
policy=/usr/sbin/policy-rc.d
ours=""
if [ ! -d /run/systemd/system ] && [ ! -e $policy ]; then
    printf '#!/bin/sh\nexit 101\n' | $as_root tee $policy >/dev/null
    $as_root chmod 755 $policy
    ours=yes
fi
log=$(mktemp)
restore() {
    [ -z "$ours" ] || $as_root rm -f $policy
    rm -f "$log"
}
trap restore EXIT
install() {
    # shellcheck disable=SC2086 # a list of words
    $as_root env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 \
        install -y --no-remove --no-install-recommends $missing >"$log" 2>&1
}
if ! install; then
    $as_root apt-get update >>"$log" 2>&1 || true
    if ! install; then
        echo "machine packages: apt-get failed:" >&2
        tail -n 5 "$log" >&2
        sed -n '/will be REMOVED:$/,/^[^ ]/s/^  /in the way: /p' "$log" >&2
        exit 1
    fi
fi
echo "machine packages: done in $(($(date +%s) - began)) s"
