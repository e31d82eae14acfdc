"""Linearizability, causal consistency, quorums, failover and power cuts, with and without a bug.

A test that cannot fail proves nothing. So each case runs twice, with the same steps: the correct
system must be valid, and a planted bug must be reported as its own anomaly. Reads need no
assertion, since the checkers judge the whole history when the block ends.
"""

import itertools
import os

import pytest

from splitbrain import WaitTimeoutError

pytestmark = pytest.mark.embedded


def with_and_without(bug, *, expect):
    """Run a test on the correct system, and with a bug that must cause the anomaly `expect`."""
    cases = [pytest.param([], None, id="correct"), pytest.param([bug], expect, id=f"bug-{bug}")]
    return pytest.mark.parametrize(("bugs", "expect"), cases)


@pytest.fixture
def start(splitbrain, bugs, expect):
    """Starts three nodes, with the planted bug of the case if it has one."""

    def start_system(system, options, *, load=False, **arguments):
        options = {**options, "bugs": bugs}
        return splitbrain.start(
            system=system, nodes=3, options=options, load=load, expect=expect, **arguments
        )

    return start_system


@pytest.fixture
def values():
    """Unused values, by which the checkers tell writes apart."""
    return itertools.count(1)


@pytest.fixture
def _require_power_cuts(splitbrain):
    kind = splitbrain.cluster.partition(":")[0]
    has_loop_devices = os.access("/dev/loop-control", os.W_OK)
    if kind not in ("vagrant", "sim") and not (kind == "embedded" and has_loop_devices):
        pytest.skip("power cuts need Vagrant, the simulator, or embedded hosts with root")


def write(cluster, node, key, values):
    """Write new values until one is acknowledged, and return it. Elections make writes fail."""

    # `wait_until` calls a function until its result is true, and returns that result.
    def try_next_value():
        value = next(values)
        return value if cluster.client(node).write(key, value) else None

    return cluster.wait_until(try_next_value)


def read(cluster, node, key):
    """Read until the node answers, and return the value."""
    return cluster.wait_until(lambda: cluster.client(node).read(key)).result


def wait_for_value(cluster, node, key, value):
    cluster.wait_until(lambda: read(cluster, node, key) == value)


def strand_leader(cluster, inject):
    """Part Raft's leader from its followers with `inject(leader)`; return it and the fault.

    The tests need a node that still believes that it leads. With the option `check_quorum` off, a
    leader that is cut off never steps down. But on a busy machine, another node may take over just
    before the fault. Then the fault is healed, and tried again.
    """

    def try_current_leader():
        leader = cluster.leader()
        fault = inject(leader)
        try:
            # Excluding all other nodes checks that this one still reports to be the leader.
            cluster.wait_for_leader(other_than=cluster.others(leader), timeout_s=2)
        except WaitTimeoutError:
            fault.heal()
            return None
        return leader, fault

    return cluster.wait_until(try_current_leader, timeout_s=60)


@with_and_without("stale-read", expect="stale-read")
def test_linearizability(start, values):
    """Raft's leader is cut off from its peers, but a client still reads there."""
    with start("raft", {"check_quorum": False}) as cluster:
        write(cluster, cluster.leader(), "k", values)
        old, partition = strand_leader(cluster, cluster.partition)
        with partition:
            new = cluster.wait_for_leader(other_than=old)
            write(cluster, new, "k", values)
            cluster.client(old).read("k")
        read(cluster, old, "k")


@with_and_without("early-effect", expect="write-co-read")
def test_causal_consistency(start, values):
    """Two nodes cannot reach each other, so an effect arrives from a third before its cause."""
    options = {
        "level": "causal",
        "sessions": "stay",
        "causal_sync_ms": 3_600_000,  # a node fetches writes only if it notices that it lacks them
    }
    with start("store", options, workload="causal-chains") as cluster:
        source, bridge, reader = cluster.nodes
        cluster.wait_until_settled()
        old_cause = write(cluster, source, "cause", values)
        wait_for_value(cluster, reader, "cause", old_cause)

        with cluster.partition(source, peers=[reader]):
            cause = write(cluster, source, "cause", values)
            wait_for_value(cluster, bridge, "cause", cause)
            effect = write(cluster, bridge, "effect", values)
            wait_for_value(cluster, reader, "effect", effect)
            read(cluster, reader, "cause")

        # The reader catches up with the first write that gets through.
        cluster.wait_until(
            lambda: write(cluster, source, "later", values) and read(cluster, reader, "later")
        )


@with_and_without("first-answer", expect="stale-read")
def test_quorums(start, values):
    """The quorums of a write and a read share one replica. With R+W>N, that must be enough."""
    no_repairs = {"read_repair": False, "hinted_handoff": False, "anti_entropy_ms": None}
    with start("store", {"n": 3, "r": 2, "w": 2, "sessions": "stay", **no_repairs}) as cluster:
        writer, shared, reader = cluster.nodes
        write(cluster, reader, "lww/k", values)
        read(cluster, shared, "lww/k")

        reader_down = cluster.kill(reader)
        write(cluster, writer, "lww/k", values)
        with cluster.kill(writer):  # or it might still deliver the write
            reader_down.heal()
            read(cluster, reader, "lww/k")
            read(cluster, shared, "lww/k")


@with_and_without("unanimous-election", expect="no-failover")
def test_failover(start):
    """Raft's leader is gone, and the others must take over within the recovery bound."""
    with start("raft", {"check_quorum": False}, load=True, rate=20) as cluster:
        leader, partition = strand_leader(cluster, cluster.partition)
        with partition, cluster.kill(leader):
            cluster.wait_for_failover()


@with_and_without("unmatched-append", expect="log-mismatch")
def test_raft_figure_7(start, values):
    """A leader returns two terms later, with an entry that it must give up (Raft paper, 5.3)."""
    with start("raft", {"check_quorum": False}) as cluster:
        write(cluster, cluster.leader(), "k", values)
        first, partition = strand_leader(cluster, cluster.partition)
        with partition:
            assert not cluster.client(first).write("k", next(values)).is_ok
            second = cluster.wait_for_leader(other_than=first)
            write(cluster, second, "k", values)

            # A new leader begins to compare logs at the end of its own, which is past the fork now.
            cluster.kill(*cluster.others(first)).heal()
            third = cluster.wait_for_leader(other_than=first)
            write(cluster, third, "k", values)
        cluster.wait_until_settled()
        read(cluster, first, "k")


@with_and_without("old-term-commit", expect="stale-term-commit")
def test_raft_figure_8(start, values):
    """Entries of an old term reach a majority, which does not commit them (Raft paper, 5.4.2).

    These are the figure's steps (a), (c) and (e). The checker sees an early commit in the leader's
    trace, so no rival has to overwrite the entries, as in (b) and (d).
    """
    options = {
        "check_quorum": False,
        "batch_entries": 1,  # and a leader has at most eight batches in flight
        "snapshot_entries": 1,  # a restarted node knows what it had committed
    }
    with start("raft", options) as cluster:
        write(cluster, cluster.leader(), "k", values)

        # (a) The leader appends twelve entries that reach no majority, and crashes.
        leader, followers_down = strand_leader(
            cluster, lambda node: cluster.kill(*cluster.others(node))
        )
        clients = [cluster.client(leader, session).background for session in range(4)]
        writes = [client.write("k", next(values)) for client in clients * 3]
        assert not any(pending.wait().is_ok for pending in writes)
        cluster.kill(leader).heal()

        # (c) Only it can win the next term. The follower gets old entries before any new one.
        follower, rival = cluster.others(leader)
        with cluster.partition(rival):
            followers_down.heal()
            # (e) A read waits until an entry of the new term has committed them.
            read(cluster, follower, "k")

        with cluster.kill(leader):
            read(cluster, rival, "k")


@pytest.mark.usefixtures("_require_power_cuts")
@with_and_without("early-acknowledgement", expect="committed-entry-lost")
def test_raft_power_cut(start, values):
    """All machines lose power at once, so no node can restore what another did not sync."""
    # The bug syncs with each snapshot, and then not for a second. So the last write comes right
    # after a snapshot. Each election adds an entry, and long timeouts keep them rare.
    options = {"snapshot_entries": 6, "election_ms": [1000, 2000], "check_quorum": False}
    with start("raft", options, nemeses=["power"]) as cluster:
        leader = cluster.leader()
        for _ in range(7):
            write(cluster, leader, "k", values)
        cluster.power("all").heal()
        read(cluster, cluster.leader(), "k")


@pytest.mark.usefixtures("_require_power_cuts")
@with_and_without("unsynced-ack", expect="lost-write")
def test_store_power_cut(start, values):
    """All machines lose power at once, and an acknowledged write must survive."""
    with start("store", {}, nemeses=["power"]) as cluster:
        node = cluster.nodes[0]
        write(cluster, node, "lww/k", values)
        cluster.power("all").heal()
        read(cluster, node, "lww/k")
