#!/bin/sh
# Installs Debian packages that are missing, and says what it does: install_packages.sh PACKAGE...
#
#   --files FOLDER    take them, and what they need, from files in a folder: for hosts without
#                     internet, whose packages the controller downloads
#   --no-unpacking    without root and sudo, do nothing
#
# As root: apt-get. Otherwise sudo, if it asks no password or there is a terminal to ask on. Without
# either, the packages are downloaded and unpacked into the user's cache, from where embedded hosts
# without root take them. No service is enabled or started: whatever this machine ran or did not run
# before, it does so afterwards. No package is removed: a conflict is an error.
set -eu

files=""
without_root=unpack
case ${1:-} in
    --files) files=$2 && shift 2 ;;
    --no-unpacking) without_root=true && shift ;;
esac
missing=""
for package in "$@"; do
    case $package in
        -*) echo "packages: $package is no name of a package" >&2 && exit 2 ;;
    esac
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] ||
        missing="$missing $package"
done
missing=${missing# }
if [ -z "$missing" ]; then
    echo "packages: all there"
    exit 0
fi
if ! command -v apt-get >/dev/null 2>&1; then
    echo "packages: this is no Debian; install what provides: $missing" >&2
    exit 1
fi
began=$(date +%s)
seconds() { echo $(($(date +%s) - began)); }

# Unpacks what is missing, and what that needs, into the user's cache. Python is not for hosts: where
# it has no ensurepip, make_environment.sh finds pip by itself.
unpack() {
    packages=${XDG_CACHE_HOME:-$HOME/.cache}/splitbrain/packages
    unpacked=$(cat "$packages/system/.complete" 2>/dev/null || true)
    wanted=$unpacked
    for package in $missing; do
        case " $wanted " in *" $package "*) continue ;; esac
        case $package in python3 | python3-venv) ;; *) wanted="$wanted $package" ;; esac
    done
    wanted=${wanted# }
    if [ "$unpacked" = "$wanted" ]; then
        echo "packages: all there; ${wanted:-none} unpacked in $packages/system"
        return
    fi
    echo "packages: without root and sudo, unpacking $wanted into $packages/system"
    rm -rf "$packages/making"
    mkdir -p "$packages/making/deb" "$packages/making/tree/usr"
    if ! fetch; then
        # Lists of our own, where the machine's are missing or too old.
        lists="$packages/making/apt"
        mkdir -p "$lists/lists/partial" "$lists/cache"
        options="-o Dir::State::Lists=$lists/lists -o Dir::Cache=$lists/cache"
        # shellcheck disable=SC2086 # a list of words
        apt-get $options update >"$packages/making/log" 2>&1 || true
        fetch
    fi || {
        echo "packages: cannot get them:" >&2
        tail -n 5 "$packages/making/log" >&2
        echo "  (embedded hosts need them; checking histories does not)" >&2
        return
    }
    for file in "$packages"/making/deb/*.deb; do dpkg -x "$file" "$packages/making/tree"; done
    # Where /lib and the like are links into /usr, what packages put there belongs there.
    for folder in bin sbin lib lib64; do
        if [ -h "/$folder" ] && [ -d "$packages/making/tree/$folder" ]; then
            mkdir -p "$packages/making/tree/usr/$folder"
            cp -a "$packages/making/tree/$folder/." "$packages/making/tree/usr/$folder/"
        fi
    done
    rm -rf "$packages/system"
    mv "$packages/making/tree" "$packages/system"
    rm -rf "$packages/making"
    printf '%s\n' "$wanted" >"$packages/system/.complete"
    size=$(du -sh "$packages/system" | cut -f1)
    echo "packages: done in $(seconds) s, $size"
}
options=""
fetch() { # downloads $wanted and what it needs that is not installed
    # shellcheck disable=SC2086 # lists of words
    {
        names=$(apt-get $options install -s --no-install-recommends $wanted |
            sed -n 's/^Inst \([^ ]*\) .*/\1/p') &&
            [ -n "$names" ] &&
            (cd "$packages/making/deb" && apt-get $options download $names)
    } >>"$packages/making/log" 2>&1
}

may_sudo() {
    command -v sudo >/dev/null 2>&1 || return 1
    if sudo -n true 2>/dev/null; then return 0; fi
    # sudo asks on the terminal, also when a run has given this script no input.
    (: </dev/tty) 2>/dev/null || return 1
    if LC_ALL=C sudo -n -v 2>&1 | grep -q 'may not run sudo'; then return 1; fi
    sudo -v -p "[sudo] password for %p, to install $missing: "
}
as_root=""
if [ "$(id -u)" != 0 ]; then
    if may_sudo; then
        as_root=sudo
    else
        $without_root
        exit 0
    fi
fi

log=$(mktemp)
policy=/usr/sbin/policy-rc.d
ours=""
restore() {
    rm -f "$log"
    [ -z "$ours" ] || $as_root rm -f $policy
}
trap restore EXIT
trap 'exit 130' INT TERM HUP

what=$missing
[ -z "$files" ] || what="$files/*.deb"
apt() { # ARGUMENT...; another apt-get may be at work
    # shellcheck disable=SC2086 # a list of words
    LC_ALL=C $as_root env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 \
        "$@" install --no-remove --no-install-recommends $what >"$log" 2>&1
}
refused() {
    removed=$(sed -n '/will be REMOVED:$/,/^[^ ]/s/^  //p' "$log" | xargs)
    if [ -n "$removed" ]; then
        echo "packages: installing $missing would remove $removed, so nothing was installed;" \
            "use other hosts, such as --cluster vagrant, or another build: --release or --home" >&2
        exit 1
    fi
    echo "packages: apt-get cannot install $missing:" >&2
    grep -v '^W:' "$log" | tail -n 5 >&2
    exit 1
}
if ! apt -s; then
    [ -n "$files" ] || $as_root apt-get -o DPkg::Lock::Timeout=300 update >/dev/null 2>&1 || true
    apt -s || refused
fi
fresh=$(sed -n 's/^Inst \([^ ]*\) [^[].*/\1/p' "$log") # not those that are brought up to date
# This tells the size. --assume-no would install packages that need no others, and start them.
apt -y --print-uris || true
size=$(sed -n 's/^After this operation, \(.*\) of additional disk space will be used\.$/\1/p' "$log")
echo "packages: ${as_root:-apt-get} installs $missing${size:+, $size with what they need}"

# Packages ask this file whether they may start services; ours says no and is taken away again.
if [ ! -e $policy ]; then
    ours=yes
    printf '#!/bin/sh\nexit 101\n' | $as_root tee $policy >/dev/null
    $as_root chmod 755 $policy
fi
apt -y || refused

# What a package brings is to start at the next boot, unless that is taken back.
for package in $fresh; do
    units=$(dpkg -L "$package" 2>/dev/null |
        sed -n 's|.*/lib/systemd/system/\([^/]*[^@]\.\(service\|socket\|timer\|path\)\)$|\1|p')
    scripts=$(dpkg -L "$package" 2>/dev/null | sed -n 's|^/etc/init\.d/||p')
    if [ -n "$units" ] && command -v deb-systemd-helper >/dev/null 2>&1; then
        # shellcheck disable=SC2086 # a list of words
        $as_root deb-systemd-helper disable $units >/dev/null 2>&1 || true
    fi
    for script in $scripts; do
        $as_root update-rc.d "$script" disable >/dev/null 2>&1 || true
    done
done
echo "packages: done in $(seconds) s"
