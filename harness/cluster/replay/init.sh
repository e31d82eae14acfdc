#!/bin/sh
# First program of the emulated machine: prepares it like a small Debian, then runs the cluster.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8
if [ -z "${MOVED:-}" ]; then
    mount -t proc proc /proc
    mount -t sysfs sysfs /sys
    mount -t devtmpfs dev /dev
    exec </dev/null >/dev/ttyS0 2>&1
    # The first file system cannot be left by pivot_root, as hosts do: a mount of it can.
    mkdir -p /mnt/root
    mount --rbind / /mnt/root
    cd /mnt/root && mount --move . / && MOVED=1 exec chroot . /init
fi
mkdir -p /dev/shm /dev/pts
mount -t tmpfs shm /dev/shm
mount -t devpts devpts /dev/pts
mount -t tmpfs run /run
mount -t cgroup2 cgroup2 /sys/fs/cgroup
modprobe -a overlay bridge veth nf_tables tun fuse loop ext4 sch_netem qemu_fw_cfg
ip link set lo up
hostname replay
stty -F /dev/ttyS1 raw -echo
# Uses up idle time, at the lowest priority.
chrt --idle 0 idle &
# shellcheck disable=SC1091 # written when the image is made
. /etc/splitbrain-python
"$PYTHON" -m splitbrain.runs.emulator.guest
echo "ended with status $?"
echo b >/proc/sysrq-trigger # with QEMU's -no-reboot: off
sleep 60
