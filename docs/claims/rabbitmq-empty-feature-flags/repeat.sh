#!/bin/sh
# Shows that a new RabbitMQ broker never boots again after a power cut:
# repeat.sh SBIN [--control]
#
# SBIN: the directory of rabbitmq-server; erl must be on the path. Run it as root. The broker has
# default settings, its own network, and its data on ext4 in an image file. A copy of that file has
# what had reached the disk, as after a power cut. With --control one file is synced before.
set -eu
[ $$ = 1 ] || exec unshare --net --pid --mount --fork --mount-proc sh "$0" "$@"
server=$1/rabbitmq-server control=${2:-}
ip link set lo up
HOME=$(mktemp -d)
export HOME RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_LOGS=- RABBITMQ_LOG_BASE="$HOME" \
    RABBITMQ_MNESIA_BASE="$HOME/disk" RABBITMQ_ENABLED_PLUGINS_FILE="$HOME/plugins"
cd "$HOME"
export RUNNING_UNDER_SYSTEMD=true # the script then becomes the broker's process
trap 'kill -KILL $! 2>/dev/null || true; umount -l disk; rm -r "$HOME"' EXIT
flags=disk/$RABBITMQ_NODENAME-feature_flags

boot() {
    "$server" >broker.log 2>&1 &
    until grep -qs "Server startup complete" broker.log || ! kill -0 $! 2>/dev/null; do sleep 0.5; done
    grep -E "Starting RabbitMQ|Server startup complete|^BOOT FAILED|^error:|^    rabbit_f" broker.log
    rm broker.log
}

truncate -s 512M before.img
mkfs.ext4 -q before.img
mkdir disk
mount -o loop,noauto_da_alloc before.img disk # ext4 then does not flush rewritten files unasked
echo "first boot"
boot
echo "$flags has $(wc -c <$flags) bytes"
sleep 10 # ext4 commits its journal every 5 s
[ "$control" != --control ] || sync "$flags"

echo "power cut"
kill -KILL $!
wait
cp --sparse=always before.img after.img
umount -l disk
mount -o loop after.img disk
echo "$flags has $(wc -c <$flags) bytes"
for attempt in second third; do
    echo "$attempt boot"
    boot
    ! kill -0 $! 2>/dev/null || break
done
