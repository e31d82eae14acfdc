from dataclasses import replace

import pytest

from splitbrain.core import fault_targets as targets
from splitbrain.core.errors import HarnessError, NobodyToHitError, UsageError
from splitbrain.core.fault import ClusterView
from splitbrain.core.randomness import Keyed

NODES = ("n1", "n2", "n3", "n4", "n5")


def view(*primaries, nodes=NODES, seed=1):
    return ClusterView(nodes=nodes, primaries=primaries, rng=Keyed.of(seed))


@pytest.mark.parametrize(
    ("target", "size"), [("one", 1), ("minority", 2), ("majority", 3), ("all", 5)]
)
def test_sizes(target, size):
    found = targets.resolve(target, view())
    assert len(found) == size
    assert list(found) == sorted(found)


def test_chance_reaches_every_node_and_repeats_itself():
    hit = [targets.resolve("one", view(seed=seed)) for seed in range(100)]
    assert {node for found in hit for node in found} == set(NODES)
    assert hit == [targets.resolve("one", view(seed=seed)) for seed in range(100)]


def test_targets_that_are_leaders():
    assert targets.resolve("leader", view("n4", "n2")) == ("n4",)
    assert targets.resolve("primaries", view("n4", "n2")) == ("n2", "n4")
    followers = {targets.resolve("one-follower", view("n4", "n2", seed=s)) for s in range(50)}
    assert followers == {("n1",), ("n3",), ("n5",)}


@pytest.mark.parametrize("target", ["primaries", "leader", "one-follower"])
def test_without_a_leader_such_targets_match_no_node(target):
    with pytest.raises(NobodyToHitError, match="no node considers itself leader"):
        targets.resolve(target, view())


def test_no_follower_and_no_minority():
    with pytest.raises(NobodyToHitError, match="no follower"):
        targets.resolve("one-follower", replace(view("n1"), nodes=("n1",)))


def test_a_follower_is_any_but_the_first_leader_if_every_node_leads_something():
    found = {targets.resolve("one-follower", view(*NODES, seed=seed)) for seed in range(50)}
    assert found == {(node,) for node in NODES[1:]}
    with pytest.raises(HarnessError, match="no minority") as caught:
        targets.resolve("minority", view(nodes=("n1", "n2")))
    assert not isinstance(caught.value, NobodyToHitError), "waiting would not help"


def test_the_nodes_of_another_fault_and_all_others():
    seen = ClusterView(
        nodes=NODES, primaries=(), rng=Keyed.of(1), victims={"cut": ("n2", "n4"), "all": NODES}
    )
    assert targets.resolve({"same": "cut"}, seen) == ("n2", "n4")
    assert targets.resolve({"others": "cut"}, seen) == ("n1", "n3", "n5")
    two = targets.resolve({"others": "cut", "size": 2}, seen)
    assert len(two) == 2
    assert set(two) < {"n1", "n3", "n5"}
    assert len(targets.resolve({"others": "cut", "size": 9}, seen)) == 3
    with pytest.raises(HarnessError, match="'all' hits every node") as caught:
        targets.resolve({"others": "all"}, seen)
    assert not isinstance(caught.value, NobodyToHitError), "waiting would not help"
    with pytest.raises(NobodyToHitError, match="'late' has not hit any node yet"):
        targets.resolve({"same": "late"}, seen)


def test_lists_are_taken_as_they_are():
    assert targets.resolve(["n5", "n1"], view()) == ("n1", "n5")


@pytest.mark.parametrize(
    ("target", "complaint"),
    [
        ("everyone", "not a target; use one, minority"),
        (3, "not a target"),
        ([], "empty list"),
        (["n1", "n7"], "no node 'n7'; there are n1"),
        ({"rack": "a"}, "not a target"),
        ({"same": "a", "size": 1}, "the target has no field 'size'"),
        ({"others": "a", "size": 0}, "size must be a whole number from 1 on"),
        ({"others": 3}, "others must be a non-empty string"),
        ([1], "no node 1"),
    ],
)
def test_what_is_no_target_is_refused(target, complaint):
    with pytest.raises(UsageError, match=complaint):
        targets.resolve(target, view())
