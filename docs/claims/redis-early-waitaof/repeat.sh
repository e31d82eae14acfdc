#!/bin/sh
# Shows that WAITAOF returns although nothing was synced: repeat.sh SERVER CLI
#
# SERVER, CLI: such as valkey-server and valkey-cli. It needs strace. The server listens only on a
# socket in a temporary directory. One client writes and waits ten times, which takes ten syncs.
set -eu
folder=$(mktemp -d)
trap '"$2" -s "$folder/socket" shutdown nosave; wait; rm -r "$folder"' EXIT
"$1" --version
strace -f -e trace=fdatasync -o "$folder/syncs" "$1" --port 0 --unixsocket "$folder/socket" \
    --dir "$folder" --appendonly yes --appendfsync everysec >/dev/null &
until "$2" -s "$folder/socket" ping 2>/dev/null | grep -q PONG; do sleep 0.1; done

before=$(grep -c 'fdatasync(' "$folder/syncs" || true)
for _ in 1 2 3 4 5 6 7 8 9 10; do printf 'INCR counter\nWAITAOF 1 0 0\n'; done |
    "$2" -s "$folder/socket" >"$folder/replies"
after=$(grep -c 'fdatasync(' "$folder/syncs" || true)
echo "replies (counter, synced here, synced on replicas): $(tr '\n' ' ' <"$folder/replies")"
echo "syncs meanwhile: $((after - before))"
