#!/bin/sh
# The first process of an embedded host, in fresh network, mount, UTS, IPC and PID namespaces.
#
# arguments: NAME ADDRESS/LENGTH STATE [OPTIONS]
# STATE is the host's folder: root (a mount point), top (its own /, where the root is no overlay),
# stores (the upper and work folder of each overlay), files (sshd_config, hostkey, authorized_keys,
# hosts, reboot), mounts (one path a line, mounted read-only from the machine at the same path), and
# tree, the parts of the root: lines of KIND PATH STORE SOURCE, see root_files.py. If there is a
# disk.img, the stores are on it, and the folders in kept remain in memory. OPTIONS are added to the
# options of the overlays. For the folder inbox see inbox.py.
#
# Protocol with its launcher: it writes "plug PID" when it is ready for its network interface, reads
# a line once that exists, and writes "up" when it has booted. End of input: the launcher is dead.
set -e
umask 022
name=$1 address=$2 state=$3 options=${4:+$4,}
root=$state/root

# /proc is still the machine's, so this is the process id outside the namespace.
read -r pid _ < /proc/self/stat

# Most folders exist already, and each program that is not started shortens a reboot.
folder() { [ -d "$1" ] || mkdir -p "$1"; }

hostname "$name"
# Daemons may dump a core of 512 MB, unless a program of the machine would collect it.
case $(cat /proc/sys/kernel/core_pattern 2>/dev/null) in
    '|'* | @*) ;;
    *) ulimit -S -c 1048576 2>/dev/null || : ;;
esac
stores=$state/stores
if [ -f "$state/disk.img" ]; then
    # Only fsync makes data durable: neither a rename nor the periodic commit does.
    mount -o loop,noatime,noauto_da_alloc,commit=300 "$state/disk.img" "$state/disk"
    [ -d "$state/disk/stores" ] || cp -a "$state/stores" "$state/disk/"
    stores=$state/disk/stores
fi
overlay() { # PATH STORE SOURCE
    mount -t overlay overlay \
        -o "${options}lowerdir=$3,upperdir=$stores/$2/upper,workdir=$stores/$2/work" "$root$1"
}
[ -d "$state/top" ] && mount --bind "$state/top" "$root"
while read -r kind path store source; do
    case $kind in
        folder | copy) folder "$root$path" ;;
        link) ln -sfn "$source" "$root$path" ;;
        overlay)
            [ "$path" = / ] || folder "$root$path"
            overlay "$path" "$store" "$source"
            ;;
        part) overlay "$path" "$store" "$source" 2>/dev/null ||
            mount --bind -o ro "$source" "$root$path" ;;
        bind)
            [ -e "$root$path" ] || : > "$root$path"
            mount --bind -o ro "$source" "$root$path"
            ;;
    esac
done < "$state/tree"
# Databases keep their data outside the overlays. Before Linux 6.6 an overlay in memory accepts
# O_DIRECT for an open file and then fails to read it, which ends MySQL.
if [ -d "$stores/data" ]; then
    folder "$root/var/lib/splitbrain"
    mount --bind "$stores/data" "$root/var/lib/splitbrain"
fi
for path in $(cd "$state/kept" 2>/dev/null && find . -type d -links 2); do
    folder "$root/$path"
    mount --bind "$state/kept/$path" "$root/$path"
done

mount -t tmpfs -o nosuid,mode=755 tmpfs "$root/dev"
mkdir "$root/dev/net" "$root/dev/pts" "$root/dev/shm" "$root/dev/.inbox"
ln -s pts/ptmx /proc/self/fd "$root/dev/"
ln -s fd/0 "$root/dev/stdin"
ln -s fd/1 "$root/dev/stdout"
ln -s fd/2 "$root/dev/stderr"
home=$state/root-home
if [ -f "$state/disk.img" ]; then
    home=$state/disk/root-home
    [ -d "$home" ] || mkdir -m 711 "$home"
fi
# One table for all of these, since starting `mount` costs more than mounting.
{
    echo "proc $root/proc proc nosuid,nodev,noexec"
    echo "sysfs $root/sys sysfs nosuid,nodev,noexec,ro"
    for node in null zero full random urandom tty fuse net/tun; do
        [ -e "/dev/$node" ] || continue
        : > "$root/dev/$node"
        echo "/dev/$node $root/dev/$node none bind"
    done
    echo "devpts $root/dev/pts devpts newinstance,ptmxmode=0666,mode=620"
    echo "$state/inbox $root/dev/.inbox none bind"
    echo "tmpfs $root/dev/shm tmpfs nosuid,nodev,mode=1777"
    echo "tmpfs $root/run tmpfs nosuid,mode=755"
    echo "tmpfs $root/tmp tmpfs nosuid,mode=1777"
    # Hide the machine's home directories; root's home on the host is kept across reboots.
    echo "$home $root/root none bind"
    for path in /home /mnt /media; do
        [ ! -d "$root$path" ] || echo "tmpfs $root$path tmpfs mode=755"
    done
} > "$state/fstab"
mount --all --fstab "$state/fstab"
while IFS= read -r path; do
    mkdir -p "$root$(dirname "$path")"
    if [ -d "$path" ]; then mkdir -p "$root$path"; else : >> "$root$path"; fi
    mount --bind "$path" "$root$path"
    # In a user namespace a mount has to keep its flags, such as nosuid.
    flags=$(findmnt -n -o VFS-OPTIONS --mountpoint "$root$path" | tail -n 1)
    mount -o "remount,bind,ro${flags#r[ow]}" "$root$path"
done < "$state/mounts"
mkdir -p "$root/run/sshd" "$root/run/lock" "$root/etc/splitbrain" "$root/var/log" \
    "$root/usr/local/sbin"

files=$state/files
cp "$files/sshd_config" "$files/hostkey" "$files/authorized_keys" "$root/etc/splitbrain/"
chmod 600 "$root/etc/splitbrain/hostkey"
cp "$files/hosts" "$root/etc/hosts"
chmod 644 "$root/etc/hosts"
echo "$name" > "$root/etc/hostname"
shims=$root/usr/local/sbin
set -- "$shims/reboot" "$shims/shutdown" "$shims/poweroff" "$shims/halt"
tee "$@" < "$files/reboot" > /dev/null
chmod 755 "$@"
# Give root a plain shell and an unlocked account without password, for login by key.
sed -i 's#^\(root:[^:]*:0:[^:]*:[^:]*\):.*#\1:/root:/bin/sh#' "$root/etc/passwd"
grep -q '^sshd:' "$root/etc/passwd" ||
    echo 'sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin' >> "$root/etc/passwd"
[ -f "$root/etc/shadow" ] && sed -i 's/^root:[^:]*:/root:*:/' "$root/etc/shadow"
[ ! -e "$root/etc/nologin" ] || rm "$root/etc/nologin"

# A link-local IPv6 address appears late, and a partition that began earlier would miss it.
switch=/proc/sys/net/ipv6/conf/default/disable_ipv6
[ -w "$switch" ] && echo 1 > "$switch"
echo "plug $pid"
read -r _
ip -batch - <<END
link set lo up
addr add $address dev eth0 scope global
link set eth0 up
END
# Let an address in the upper half of loopback lead to other hosts; see subnet.py.
case $address in 127.*)
    echo 1 > "$root/proc/sys/net/ipv4/conf/all/route_localnet"
    ip -batch - <<END
route add local 127.0.0.0/9 dev lo table local src 127.0.0.1
route delete local 127.0.0.0/8 dev lo table local
END
esac
exec 3>&1 >/dev/null 4>>"$state/sshd.log"

cd "$root"
mkdir -p .old
pivot_root . .old
exec chroot . /bin/sh -c '
    umount -l /.old && rmdir /.old
    trap "exit 42" USR1
    echo up >&3
    exec 3>&-
    while :; do
        /usr/sbin/sshd -D -e -f /etc/splitbrain/sshd_config </dev/null >&4 2>&1 &
        wait $!
        sleep 0.05
    done' splitbrain-host </dev/null
