#!/bin/sh
# Starts PostgreSQL in the current directory: start.sh ADDRESS [ADDRESS-OF-THE-PRIMARY]
#
# On the first start it creates the data directory: a new one, or a copy of the primary's, which
# the node then follows. The configuration is in the directory of this script.
set -eu
address=$1 primary=${2:-}
config=$(dirname "$0")
data=$PWD/data

if [ ! -e made ]; then
    rm -rf "$data"
    if [ -z "$primary" ]; then
        initdb -D "$data" -U postgres -A trust --no-sync --locale C -E UTF8
    else
        until pg_isready -q -h "$primary"; do sleep 0.5; done
        until pg_basebackup -h "$primary" -U postgres -D "$data" -R -c fast --no-sync; do
            rm -rf "$data"
            sleep 0.2
        done
    fi
    # Only these file systems, since other hosts may share the machine. With disk faults this
    # directory is on FUSE, which ignores syncfs; its parent is on the file system beneath.
    sync -f . ..
    touch made
fi
exec postgres -D "$data" -c "config_file=$config/postgresql.conf" \
    -c "hba_file=$config/pg_hba.conf" -c "listen_addresses=$address"
