"""Three known findings in real databases, step by step, each with a control that must be valid.

Each test is named after its entry in `splitbrain list findings`. They need the extra `databases`.
"""

import pytest

pytestmark = pytest.mark.embedded


def finding_and_control(cause, *, expect):
    """Run a test twice: with its argument `cause` true, and with it false."""
    cases = [pytest.param(True, expect, id="finding"), pytest.param(False, None, id="control")]
    return pytest.mark.parametrize((cause, "expect"), cases)


@pytest.fixture(autouse=True)
def _require_real_nodes(splitbrain):
    if splitbrain.cluster == "sim":
        pytest.skip("the simulator runs no real databases")


@finding_and_control("serializable", expect="stale-read")
def test_etcd_serializable_reads(splitbrain, serializable, expect):
    """A member that is cut off still answers serializable reads, from its own old state."""
    with splitbrain.start(
        system="etcd",
        nodes=3,
        options={"serializable": serializable},
        parameters={"consistency": "linearizable"},
        load=False,
        expect=expect,
    ) as cluster:
        follower = cluster.others(cluster.leader())[0]
        reader = cluster.client(follower)
        cluster.wait_until(lambda: reader.write("k", 1))

        with cluster.partition(follower):
            writer = cluster.client(cluster.wait_for_leader(other_than=follower))
            cluster.wait_until(lambda: writer.write("k", 2))
            reader.read("k")
        cluster.wait_until(lambda: reader.read("k").result == 2)


@finding_and_control("cuts_primary", expect="lost-element")
def test_redis_lost_writes(splitbrain, cuts_primary, expect):
    """A primary that is cut off acknowledges writes, and discards them when it returns."""
    pytest.importorskip("redis")
    with splitbrain.start(
        system="redis",
        nodes=3,
        workload="set",
        parameters={"consistency": "eventual"},
        load=False,
        expect=expect,
    ) as cluster:
        primary = cluster.leader()
        victim = primary if cuts_primary else cluster.others(primary)[0]
        with cluster.partition(victim):
            assert cluster.client(primary).call("add", "k", 1)
            survivor = cluster.wait_for_leader(other_than=victim)
        cluster.wait_until_settled()
        cluster.wait_until(lambda: cluster.client(survivor).read("k"))


@finding_and_control("restarts", expect="mutual-exclusion-violation")
def test_postgres_locks(splitbrain, restarts, expect):
    """A restart frees an advisory lock, and nothing tells the client that holds it."""
    pytest.importorskip("psycopg")
    with splitbrain.start(
        system="postgres", nodes=1, workload="mutex", load=False, expect=expect
    ) as cluster:
        holder = cluster.client(session=0)
        rival = cluster.client(session=1)
        assert holder.call("acquire", "lock")
        if restarts:
            cluster.stop("all").heal()
        cluster.wait_until(lambda: rival.call("acquire", "lock").is_ok)

        holder.call("release", "lock")
        rival.call("release", "lock")
