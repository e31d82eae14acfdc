#!/bin/sh
# Tests the last commit as an ordinary user of Debian 13: `make test-debian-13`. Needs root.
# Arguments choose among the steps: demo databases replay test.
set -eu
export MACHINE=${MACHINE:-platform} SUITE=trixie
machine() { sh "$(dirname "$0")/../ordinary/machine.sh" "$@"; }
# Only installing has a network.
online() { machine online "cd splitbrain && PATH=\$PWD/.venv/bin:\$PATH && $1"; }
offline() {
    echo "debian 13: $1"
    machine offline "cd splitbrain && PATH=\$PWD/.venv/bin:\$PATH && $1" || failed="$failed
  $1"
}
short="--nemesis none --time-limit 4 --rate 100"

step_demo() { offline "make demo"; }

step_test() { offline "make test"; }

step_databases() {
    packaged="etcd redis postgres patroni galera zookeeper rabbitmq nats"
    online "splitbrain doctor --fix --system $(echo "$packaged" | tr ' ' ,)"
    online "sh harness/cluster/install_packages.sh valkey-server valkey-sentinel uidmap maven"
    # Cassandra is not packaged, but depends on the version of Java that is.
    online "python -c 'from splitbrain.core.run import Plan; from splitbrain.cli.machine import fetch_releases
fetch_releases(Plan(system=\"cassandra\", workload=\"\"))'"
    for system in $packaged "redis --option server=valkey" cassandra; do
        offline "splitbrain run --system $system $short"
    done
}

step_replay() {
    online "splitbrain doctor --fix --cluster replay --system redis"
    online "python -c 'from splitbrain.cluster.replay.kernel import ensure_kernel; ensure_kernel()'"
    offline "splitbrain run --cluster replay --system redis $short"
}

failed=""
trap 'machine stop' EXIT
trap 'exit 130' INT TERM
machine start
machine online "git clone -q /srv/splitbrain.git && cd splitbrain && make install"
[ $# -gt 0 ] || set -- demo databases replay test
for step; do "step_$step"; done
[ -z "$failed" ] || { echo "debian 13: these failed:$failed" >&2 && exit 1; }
echo "debian 13: passed: $*"
