#!/bin/sh
# Replays a file of `export --with-machine` in a fresh Debian 12 that lacks the database and has an
# empty cache, with the last commit: `sh tests/platforms/exported_failure.sh FILE`. Needs root.
set -eu
export MACHINE=${MACHINE:-exported} SUITE=bookworm
machine() { sh "$(dirname "$0")/../ordinary/machine.sh" "$@"; }

trap 'machine stop' EXIT
trap 'exit 130' INT TERM
machine start
machine online "git clone -q /srv/splitbrain.git && cd splitbrain && make install &&
    sh harness/cluster/install_packages.sh qemu-system-x86"
machine offline "cat >failure.tar" <"$1"
machine offline "splitbrain/.venv/bin/splitbrain run --replay failure.tar --trust --json" |
    grep -o 'the same run as failure.tar: the trace hashes are equal'
