"""The store whose nodes know each other by membership: who is offline, and who only seems so."""

import pytest
from store_cluster import StoreCluster


def statuses(cluster: StoreCluster, node: str) -> set[str]:
    """Return whom a node holds for offline."""
    seen = cluster.status(node)["status"]
    return {name for name, status in seen.items() if status == "offline"}


@pytest.mark.thorough
@pytest.mark.parametrize("membership", [False, True])
def test_a_crashed_node_is_offline_until_it_is_back(membership: bool) -> None:
    cluster = StoreCluster(membership=membership)
    cluster.run_for(2.0)
    assert statuses(cluster, "n1") == set()
    cluster.crash("n4")
    cluster.run_for(2.0)
    assert statuses(cluster, "n1") == {"n4"}
    assert cluster.call("n1", "write", argument=1)["ok"]
    cluster.restart("n4")
    cluster.run_for(1.0)
    assert statuses(cluster, "n1") == set()
    claims = [claim["incarnation"] for claim in cluster.traced("membership-claim")]
    assert claims.count(2) == membership  # nobody but n4 joined twice


@pytest.mark.thorough
@pytest.mark.parametrize("membership", [False, True])
def test_one_bad_link_marks_no_node_offline_with_membership(membership: bool) -> None:
    cluster = StoreCluster(membership=membership)
    cluster.run_for(2.0)
    cluster.split(["n1"], ["n4"])
    cluster.run_for(3.0)
    assert statuses(cluster, "n1") == (set() if membership else {"n4"})


@pytest.mark.thorough
def test_the_members_claim_survives_compaction() -> None:
    cluster = StoreCluster(membership=True, compact_records=5)
    cluster.run_for(1.0)
    for value in range(30):
        cluster.call("n1", "write", argument=value)
    assert cluster.traced("compacted")
    for _ in range(2):
        cluster.crash("n1")
        cluster.restart("n1")
        cluster.run_for(1.0)
    claims = [c["incarnation"] for c in cluster.traced("membership-claim") if c["node"] == "n1"]
    assert claims == sorted(set(claims))
    assert len(claims) >= 3
