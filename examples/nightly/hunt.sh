#!/bin/sh
# The nightly hunt. It reads accepted-findings.toml; arguments go to `splitbrain hunt`.
exec splitbrain hunt --system sessions.py --nodes 1 --workload set --nemesis kill \
    --known --junit junit.xml --summary summary.md "$@"
