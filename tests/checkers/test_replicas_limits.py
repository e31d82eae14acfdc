"""The limits of a ring's format and balance, and of the quorum that a store has promised."""

from dataclasses import replace

import pytest
from toy_store import Store

from splitbrain.checkers.replicas.quorum import Quorum
from splitbrain.checkers.replicas.ring import Ring, hash_to_point
from splitbrain.checkers.replicas.vector_clocks import VectorClocks
from splitbrain.core.evidence import Evidence
from splitbrain.core.verdict import Status


def judge_ring(points, *, bits, vnodes=1, members=("n1", "n2")):
    ring = {"bits": bits, "vnodes": vnodes, "n": 1, "points": [[*it] for it in points]}
    dump = {"cells": [], "hints": [], "causal": {"applied": {}}, "members": [*members]}
    return Ring().check(Evidence(dumps={node: {**dump, "ring": ring} for node in members}))


def list_unbalanced(verdict):
    return [it.explanation for it in verdict.anomalies if it.name == "unbalanced-ring"]


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize(
    ("bits", "vnodes", "point", "is_readable"),
    [
        (1, 1, 1, True),
        (64, 2, 2**64 - 1, True),
        (0, 1, 0, False),
        (65, 1, 0, False),
        (8, 0, 0, False),
        (8, 2**16 + 1, 0, False),
        (8, 1, 256, False),
        (8, 1, 257, False),
    ],
)
def test_a_ring_beyond_its_format_proves_nothing(bits, vnodes, point, is_readable):
    verdict = judge_ring([(point, "n1")], bits=bits, vnodes=vnodes)
    assert ("the ring of n1 cannot be read" not in verdict.reasons) == is_readable
    assert is_readable or verdict.status is Status.UNKNOWN


@pytest.mark.parametrize(("arc", "is_chance"), [(260, True), (170, False)])
def test_a_share_is_unbalanced_below_a_chance_of_a_billionth_among_all_nodes(arc, is_chance):
    """With one point each for three nodes, a share below s has a chance of about 2 s."""
    points = [(0, "n1"), (arc, "n2"), (2**39, "n3")]
    texts = list_unbalanced(judge_ring(points, bits=40, members=("n1", "n2", "n3")))
    text = (
        "n2 has 0.0% of the ring, and 33.3% is even: with 1 points a node, this happens by chance"
    )
    assert texts == ([] if is_chance else [f"{text} in less than one of 3e+09 rings"])


@pytest.mark.parametrize(("vnodes", "count"), [(7, 2), (8, 2), (9, 0)])
def test_balance_is_judged_only_with_sixteen_positions_for_each_point(vnodes, count):
    assert len(list_unbalanced(judge_ring([(5, "n1")], bits=8, vnodes=vnodes))) == count


@pytest.mark.parametrize("key", [*"abcdef"])
def test_wrong_replicas_are_shown_with_the_points_around_their_key(key):
    store = Store(1)
    store.write(key)
    evidence = store.evidence()
    for dump in evidence.dumps.values():
        for cell in dump["cells"]:
            cell["replicas"] = cell["replicas"][::-1]
    _, lookup = Ring().check(evidence).anomalies[0].evidence
    point = hash_to_point(f'"{key}"', 32)
    clockwise = sorted(map(list, store.points), key=lambda it: (it[0] - point) % 2**32)
    assert (lookup["key_point"], lookup["points"]) == (point, [clockwise[-1], *clockwise[:6]])


def judge_quorum(**facts):
    """Judge a write that two replicas had to acknowledge, in a store of four nodes."""
    store = Store(1)
    store.write("a")
    return Quorum().check(replace(store.evidence(), facts={"level": "eventual", **facts}))


@pytest.mark.parametrize(
    ("facts", "promised"),
    [
        ({}, None),
        ({"n": 3, "w": 1}, None),
        ({"n": 2, "w": 3}, None),
        ({"n": 3, "w": 3}, 3),
        ({"n": 9, "w": 9}, 4),
        ({"w": 9}, 4),
        ({"n": 3, "w": 3, "write_availability": "majority"}, None),
        ({"n": 4, "w": 1, "write_availability": "majority"}, 3),
        ({"n": 3, "w": 3, "write_availability": "all"}, 3),
        ({"n": 3, "w": 3, "write_availability": "quorum"}, 3),
    ],
)
def test_the_promised_quorum_is_limited_by_the_replicas_that_exist(facts, promised):
    endings = [it.explanation.rpartition(" by ")[2] for it in judge_quorum(**facts).anomalies]
    assert endings == ([f"2, although W is {promised}"] if promised else [])


@pytest.mark.parametrize(
    ("facts", "promise"),
    [
        ({"n": 3, "r": 3, "w": 1}, "R+W=4 and N=3: quorums meet"),
        ({"n": 4, "r": 3, "w": 1}, "R+W=4 and N=4: quorums need not meet"),
        ({"n": 5, "r": 3, "w": 1}, "R+W=4 and N=5: quorums need not meet"),
        ({"n": 3, "r": 3, "w": 1, "sloppy": True}, "sloppy: quorums need not meet"),
        *(({one: 1, other: 1}, "not declared") for one, other in ("nr", "nw", "rw")),
    ],
)
def test_quorums_meet_only_if_together_they_exceed_the_replicas(facts, promise):
    assert judge_quorum(**facts).stats["promise"].startswith(promise)


def test_a_dot_names_one_key_even_if_the_values_are_equal():
    store = Store(1)
    store.write("a")
    store.versions["b"], store.seen["b"] = store.versions["a"], store.seen["a"]
    store.present["b"], store.behind["b"] = set(store.replicas("b")), set()
    assert {it.name for it in VectorClocks().check(store.evidence()).anomalies} == {"duplicate-dot"}
