"""Linearizability, causal consistency, quorums, failover and power cuts, with and without a bug.

A test that cannot fail proves nothing. So each case runs twice, with the same load and the same
faults: the correct system must be valid, and a planted bug must be reported as its own anomaly.
"""

import pytest

from splitbrain import catalog
from splitbrain.system_under_test.schedules import fault, schedule

pytestmark = pytest.mark.embedded

NODES = 3
MACHINE_PACE = 5
"""Emulated machines take five times as long to elect a leader, and a schedule's times are fixed."""
TRIES = 3
"""A bug may do no harm in one run, as when the power is cut right after a sync."""


def with_and_without(bug: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("bug", [None, bug], ids=["correct", f"bug-{bug}"])


@pytest.fixture
def pace(splitbrain):
    return 1 if splitbrain.cluster in ("embedded", "sim") else MACHINE_PACE


@pytest.fixture
def check(splitbrain, pace, bug):
    """Runs a case, and asserts that it is valid, or that its bug is caught."""

    def run_and_assert(*faults, caught_as, seconds, rate, options=None, **case):
        for seed in range(splitbrain.seed, splitbrain.seed + TRIES):
            run = splitbrain.run(
                nodes=catalog.node_count_of(splitbrain.cluster) or NODES,
                schedule=schedule(*faults),
                time_limit=seconds * pace,
                rate=rate / pace,
                options={**(options or {}), "bugs": [bug] if bug else []},
                seed=seed,
                **case,
            )
            if not (bug and run.valid):
                break
        assert run.status.value == ("invalid" if bug else "valid"), run.explanation
        if bug:
            checker, anomaly = caught_as
            found = [item.name for item in run.verdicts[checker].anomalies]
            assert anomaly in found, run.explanation

    return run_and_assert


@pytest.fixture
def disk(splitbrain):
    """Disks that lose unsynced data. Those of embedded hosts are in memory by default."""
    if splitbrain.cluster.partition(":")[0] in ("vagrant", "sim"):
        return None
    options = catalog.cluster_kind(splitbrain.cluster).options_for("power")
    if "disk" not in options:
        pytest.skip("power cuts need Vagrant, the simulator, or embedded hosts with root")
    return options["disk"]


@with_and_without("stale-read")
def test_linearizability(check, pace):
    """Raft's leader is cut off from its peers, but clients still read there."""
    check(
        fault("cut-leader", "partition", 2 * pace, 4 * pace, shape="leader"),
        caught_as=("linearizable", "stale-read"),
        system="raft",
        workload="register",
        options={"check_quorum": False},  # or the old leader would step down too soon
        parameters={"reads": 8, "writes": 2, "cas": 0, "deletes": 0},
        operation_timeout=0.5,
        seconds=8,
        rate=150,
    )


@with_and_without("early-effect")
def test_causal_consistency(check, pace):
    """Two nodes cannot reach each other, so effects arrive from a third before their causes."""
    check(
        fault("bridge", "partition", 0.5 * pace, 6 * pace, shape="bridge"),
        caught_as=("causal", "write-co-read"),
        system="store",
        workload="causal-chains",
        options={"sessions": "stay", "causal_sync_ms": 5000},  # missing writes are fetched late
        parameters={"keys": 4, "ops_per_ring": 3000},
        concurrency="1n",  # more clients at a node would soon overwrite its stale values
        seconds=8,
        rate=150,
    )


ONLY_QUORUMS = {"read_repair": False, "hinted_handoff": False, "anti_entropy_ms": None}
"""Nothing else updates a replica that missed a write."""


@with_and_without("first-answer")
def test_quorums(check, pace):
    """A replica misses writes while it is down. With R+W>N, reads still return the newest."""
    check(
        fault("replica-down", "kill", 1 * pace, 2 * pace, "one"),
        caught_as=("regular", "stale-read"),
        system="store",
        workload="quorum-register",
        options={"n": 3, "r": 2, "w": 2, **ONLY_QUORUMS},
        parameters={"concurrent_keys": 10, "ops_per_key": 1500, "reads": 10, "writes": 1},
        seconds=7,
        rate=200,
    )


@with_and_without("unanimous-election")
def test_failover(check, pace):
    """Raft's leader is down for longer than the recovery bound, and the others must take over."""
    check(
        fault("leader-down", "kill", 2 * pace, 13 * pace, "leader"),
        caught_as=("recovery", "no-failover"),
        system="raft",
        workload="register",
        operation_timeout=0.5,
        seconds=16,
        rate=50,
    )


@with_and_without("early-acknowledgement")
def test_raft_power_cut(check, pace, disk):
    """All machines lose power at once, so no node can restore what another did not sync."""
    check(
        fault("blackout", "power", 3 * pace, 0, "all"),
        caught_as=("raft", "committed-entry-lost"),
        system="raft",
        workload="register",
        disk=disk,
        seconds=8,
        rate=200,
    )


@with_and_without("unsynced-ack")
def test_store_power_cut(check, pace, disk):
    """All machines lose power at once, and every acknowledged write must survive."""
    check(
        fault("blackout", "power", 3 * pace, 0, "all"),
        caught_as=("durability", "lost-write"),
        system="store",
        workload="quorum-register",
        parameters={"ops_per_key": 20},  # later writes must not hide the lost ones
        disk=disk,
        seconds=8,
        rate=150,
    )
