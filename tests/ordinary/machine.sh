#!/bin/sh
# An ordinary machine to test on: Debian with systemd, and a user `alice` who may use sudo.
#
#   machine.sh start             boot a fresh one; the README's `git clone` gets this checkout's last commit
#   machine.sh online COMMAND    run a command as alice, in the network of the real machine: for downloads
#   machine.sh offline COMMAND   the same in the machine's own network, which has no way out
#   machine.sh stop              end it and delete its files; what it has downloaded is kept
#
# It needs root, and runs in namespaces of its own, without KVM. Its services are always offline.
# MACHINE names it, so that several can run [default]. SUITE is its Debian release [trixie].
set -eu
PATH=$PATH:/usr/sbin:/sbin
self=$(realpath "$0")
suite=${SUITE:-trixie}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/splitbrain/ordinary/$suite
folder=$cache/machines/${MACHINE:-default}
root=$folder/root
group=$(findmnt -n -t cgroup2 -o TARGET | head -n 1)/splitbrain-$suite-${MACHINE:-default}
downloads="var/cache/apt/archives home/alice/.cache/uv home/alice/.cache/pip home/alice/go/pkg/mod
    home/alice/.cache/splitbrain/vagrant/packages"

fail() { echo "machine: $*" >&2; exit 1; }
populated() { grep -qs 'populated 1' "$group/cgroup.events"; }
systemd_pid() { populated && tr -d ' ' <"/proc/$(cat "$folder/pid")/task/$(cat "$folder/pid")/children"; }
await() { # SECONDS COMMAND...
    deadline=$(($(date +%s) + $1))
    shift
    until "$@"; do
        [ "$(date +%s)" -lt $deadline ] || return 1
        sleep 0.2
    done
}

# What an installer leaves: nothing that splitbrain needs but git, make and sudo.
make_base() {
    base=$cache/base.part
    rm -rf "$base"
    mkdir -p "$base/etc/dpkg/dpkg.cfg.d" "$cache/debootstrap"
    echo force-unsafe-io >"$base/etc/dpkg/dpkg.cfg.d/no-sync"
    sh "$(dirname "$self")/../../harness/cluster/install_packages.sh" debootstrap
    mirror=$(sh "$(dirname "$self")/../../vagrant/box/mirror.sh" "$suite")
    echo "machine: installing Debian $suite, once"
    unshare --mount --pid --fork debootstrap --variant=minbase --cache-dir="$cache/debootstrap" \
        --include=systemd-sysv,libpam-systemd,dbus,ca-certificates,sudo,git,make \
        "$suite" "$base" "$mirror" >"$cache/debootstrap.log" 2>&1 ||
        fail "debootstrap failed; see $cache/debootstrap.log"
    chroot "$base" useradd --create-home --shell /bin/bash --groups sudo alice
    echo 'alice ALL=(ALL) NOPASSWD:ALL' >"$base/etc/sudoers.d/alice"
    # These would act on the kernel, which belongs to the real machine, or only take time.
    for unit in systemd-sysctl.service systemd-binfmt.service systemd-modules-load.service \
        proc-sys-fs-binfmt_misc.automount dev-hugepages.mount sys-fs-fuse-connections.mount \
        sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount getty.target \
        timers.target; do
        ln -sf /dev/null "$base/etc/systemd/system/$unit"
    done
    mv "$base" "$cache/base"
}

# It reaches packages in the way that the real machine does.
share_settings() {
    for file in /etc/resolv.conf /etc/hosts /etc/pip.conf /usr/local/share/ca-certificates/*.crt; do
        [ ! -f "$file" ] || cp -L "$file" "$root$file"
    done
    # Java ignores the bundle. Its own store is made from the links that this command creates.
    chroot "$root" update-ca-certificates >/dev/null
    cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
    apt-config dump | grep -i '^Acquire::https\?::Proxy' >"$root/etc/apt/apt.conf.d/proxy" || true
    {
        env | grep -i '^\(https\?_proxy\|no_proxy\|pip_index_url\|goproxy\|pytest_addopts\)=' || true
        echo SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
        echo LANG=C.UTF-8
    } | sed "s/^\([^=]*\)=\(.*\)/export \1='\2'/" >"$root/etc/profile.d/shared.sh"
    echo ordinary >"$root/etc/hostname"
    echo '127.0.1.1 ordinary' >>"$root/etc/hosts"
}

link_downloads() { # FROM TO
    for path in $downloads; do
        mkdir -p "$2/$path"
        [ ! -d "$1/$path" ] || cp -aln "$1/$path/." "$2/$path" 2>/dev/null || true
        rm -f "$2/$path/lock"
    done
}

start() {
    stop
    mkdir -p "$folder"
    (flock 9 && { [ -d "$cache/base" ] || make_base; }) 9>"$cache/lock"
    cp -a "$cache/base" "$root"
    share_settings
    link_downloads "$cache/downloads" "$root"
    git init -q --bare --initial-branch main "$root/srv/splitbrain.git"
    git -C "$root/srv/splitbrain.git" fetch -q --depth 1 "$(dirname "$self")/../.." HEAD:main
    printf '[url "/srv/"]\n\tinsteadOf = https://HOST/PATH/\n' >"$root/etc/gitconfig"
    chroot "$root" chown -R alice: /srv/splitbrain.git /home/alice
    mkdir "$group"
    setsid sh -c 'echo $$ >"$1/cgroup.procs" && echo $$ >"$2/pid" &&
        exec unshare --cgroup --ipc --mount --net --pid --uts --fork --kill-child sh "$3" boot "$2/root"' \
        - "$group" "$folder" "$self" >"$folder/boot.log" 2>&1 </dev/null &
    await 120 is_up || fail "it did not boot; see $folder/boot.log"
    echo "machine: Debian $(cat "$root/etc/debian_version") is up"
}
is_up() {
    pid=$(systemd_pid 2>/dev/null) && [ -n "$pid" ] &&
        nsenter -t "$pid" -a systemctl -q is-active multi-user.target 2>/dev/null &&
        [ -e "/proc/$pid/root/srv/splitbrain.git" ]
}

boot() { # ROOT; as the first process of the namespaces
    mount --bind "$1" "$1"
    cd "$1"
    mount -t tmpfs -o mode=755 tmpfs dev
    mount -t tmpfs -o mode=755 tmpfs run
    mkdir dev/net dev/pts dev/shm
    for device in null zero full random urandom tty fuse net/tun; do
        [ ! -e "/dev/$device" ] || { cp -a "/dev/$device" "dev/$device" && chmod 666 "dev/$device"; }
    done
    mount -t devpts -o newinstance,gid=5,mode=620,ptmxmode=666 devpts dev/pts
    ln -s pts/ptmx dev/ptmx
    # Only the settings of its own network can be written. The kernel lets a user namespace mount
    # proc and sysfs only if they are mounted whole somewhere, so they are, where only root gets.
    mkdir -m 700 run/whole
    mkdir run/whole/proc run/whole/sys
    mount -t proc proc run/whole/proc
    mount -t sysfs sysfs run/whole/sys
    mount -t proc proc proc
    mount --bind -o ro run/whole/proc/sys proc/sys
    mount --bind -o ro run/whole/sys sys
    for path in proc/sys/net sys/devices/virtual/net; do mount --bind "run/whole/$path" $path; done
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    pivot_root . .
    umount -l .
    cd /
    # shellcheck disable=SC2086 # a list of words
    exec env -i container=splitbrain $limited /sbin/init
}
limited="/usr/bin/setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-syslog,-mac_admin,-audit_control"

enter() { # NAMESPACES COMMAND
    pid=$(systemd_pid) || fail "it does not run: sh $0 start"
    mkdir -p "$group/logins"
    echo $$ >"$group/logins/cgroup.procs"
    # shellcheck disable=SC2086 # lists of words
    exec env -i "$(command -v nsenter)" -t "$pid" $1 $limited /usr/sbin/runuser -l alice -c "$2"
}

stop() {
    if populated; then
        kill -s KILL "$(systemd_pid)" # the kernel ends the others
        await 60 eval '! populated' || fail "it does not end; see $group"
    fi
    [ ! -d "$group" ] || find "$group" -depth -type d -delete
    [ ! -d "$root" ] || link_downloads "$root" "$cache/downloads"
    rm -rf "$folder"
}

[ "$(id -u)" = 0 ] || fail "it needs root"
case ${1:-} in
    start | stop) "$1" ;;
    boot) boot "$2" ;;
    online) enter "--cgroup --ipc --mount --pid --uts" "$2" ;;
    offline) enter --all "$2" ;;
    *) fail "say start, online COMMAND, offline COMMAND or stop" ;;
esac
