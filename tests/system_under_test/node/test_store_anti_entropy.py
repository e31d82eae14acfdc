"""Anti-entropy costs what differs, not what is stored: otherwise a long run comes to a halt."""

import pytest
from store_cluster import StoreCluster

from splitbrain.system_under_test.reference.node.store import anti_entropy
from splitbrain.system_under_test.reference.node.store.anti_entropy import AntiEntropy
from splitbrain.system_under_test.reference.node.store.hash_tree import leaf_of
from splitbrain.system_under_test.reference.node.store.replica import Replica

KEYS = 640


def filled(**options) -> StoreCluster:
    cluster = StoreCluster(3, hinted_handoff=False, read_repair=False, **options)
    cluster.run_for(1.0)
    for key in range(KEYS):
        cluster.submit("n1", "write", key, key)
        if key % 32 == 0:
            cluster.run_for(0.01)
    cluster.settle()
    return cluster


def calls_of(monkeypatch, kind, method) -> list:
    calls, real = [], getattr(kind, method)
    monkeypatch.setattr(kind, method, lambda *given: calls.append(given) or real(*given))
    return calls


@pytest.fixture
def small_leaves(monkeypatch):
    monkeypatch.setattr(anti_entropy, "CELLS_IN_LEAF", 0)


@pytest.mark.thorough
def test_equal_replicas_are_compared_without_visiting_their_keys(monkeypatch):
    comparisons = calls_of(monkeypatch, AntiEntropy, "on_root")
    cluster = filled()
    comparisons.clear()
    placements = calls_of(monkeypatch, Replica, "replicas")
    cluster.run_for(1.0)
    assert comparisons
    assert not placements


@pytest.mark.thorough
def test_young_tombstones_are_not_visited_with_each_request(monkeypatch):
    cluster = filled(anti_entropy_ns=None)
    for key in range(50):
        assert cluster.call("n1", "delete", key)["ok"]
    placements = calls_of(monkeypatch, Replica, "replicas")
    assert cluster.call("n1", "read", 0)["ok"]
    assert 0 < len(placements) < 50


@pytest.mark.thorough
def test_confirmed_tombstones_are_not_visited_by_comparisons(monkeypatch):
    comparisons = calls_of(monkeypatch, AntiEntropy, "on_root")
    cluster = filled()
    for key in range(50):
        assert cluster.call("n1", "delete", key)["ok"]
    cluster.settle()
    comparisons.clear()
    placements = calls_of(monkeypatch, Replica, "replicas")
    confirmations = calls_of(monkeypatch, Replica, "confirm")
    cluster.run_for(1.0)
    assert comparisons
    assert not placements
    assert not confirmations


def test_a_replica_hashes_a_cell_and_lets_its_tombstone_leave(monkeypatch):
    stores = calls_of(monkeypatch, Replica, "store")
    cluster = StoreCluster(3)
    cluster.run_for(1.0)
    assert cluster.call("n1", "write", "x", 1)["ok"]
    replica, level, key, _ = stores[0]
    assert replica.cells.keys() == {(level, key)}
    assert replica.tree.size(leaf_of((level, key))) == 1
    assert not replica.is_leaving((level, key))
    assert cluster.call("n1", "delete", "x")["ok"]
    cluster.run_until(lambda: replica.is_leaving((level, key)))


@pytest.mark.thorough
@pytest.mark.usefixtures("small_leaves")
def test_a_missed_write_is_repaired_without_the_other_cells_of_its_leaf(monkeypatch):
    repairs = calls_of(monkeypatch, AntiEntropy, "on_cells")
    cluster = filled()
    cluster.isolate("n3")
    assert cluster.call("n1", "write", "new", 1)["ok"]
    cluster.run_for(2.0)
    assert "n3" not in cluster.cells("new")
    repairs.clear()
    cluster.settle()
    assert "n3" in cluster.cells("new")
    assert max(len(message.cells) for _, _, message in repairs) <= 2


@pytest.mark.thorough
@pytest.mark.usefixtures("small_leaves")
def test_a_tombstone_in_a_large_leaf_is_kept_until_every_replica_has_it():
    cluster = filled(gc_grace_ns=1)
    cluster.isolate("n3")
    assert cluster.call("n1", "delete", 7)["ok"]
    assert cluster.call("n1", "write", "new", 1)["ok"]
    cluster.run_for(2.0)
    assert cluster.cells(7).keys() == {"n1", "n2", "n3"}
    cluster.settle()
    cluster.run_until(lambda: len(cluster.traced("buried")) >= 3)
    cluster.settle()
    assert not cluster.cells(7)
    assert [len(cluster.dump(node)["cells"]) for node in cluster.nodes] == [KEYS] * 3
