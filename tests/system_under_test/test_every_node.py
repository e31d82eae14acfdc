"""Queries to all nodes at once, and whether they follow one leader."""

import threading

import pytest

from splitbrain import ask_every_node, no_common_leader
from splitbrain.core.errors import HarnessError
from splitbrain.core.host import Topology

THREE = Topology(addresses={"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"})


@pytest.mark.thorough
def test_nodes_that_fail_or_do_not_answer_are_left_out():
    forever = threading.Event()

    def ask(node):
        if node == "n1":
            raise ConnectionRefusedError
        if node == "n2":
            forever.wait(60)
        return THREE.addresses[node]

    try:
        assert ask_every_node(THREE, ask, limit_s=1.0) == {"n3": "10.0.0.3"}
    finally:
        forever.set()


def test_sufficient_answer_ends_the_wait():
    forever = threading.Event()

    def ask(node):
        if node == "n1":
            forever.wait(60)
        return node

    try:
        answers = ask_every_node(THREE, ask, limit_s=60, enough=lambda answer: answer == "n2")
    finally:
        forever.set()
    assert answers.keys() >= {"n2"}
    assert "n1" not in answers


def test_nodes_are_queried_concurrently():
    together = threading.Barrier(3)
    assert list(ask_every_node(THREE, lambda _: together.wait(10), limit_s=20)) == [*THREE.nodes]


@pytest.mark.parametrize(
    ("followed", "reason"),
    [
        ({"n1": "n1", "n2": "n1", "n3": "n1"}, None),
        ({"n1": "n1", "n2": "n1"}, "n3 does not answer"),
        ({"n1": "n1"}, "n2, n3 do not answer"),
        ({"n1": "n1", "n2": None, "n3": "n1"}, "n2 has no leader"),
        ({"n1": "n1", "n2": "n1", "n3": "n3"}, "n1 follows n1, n2 follows n1, n3 follows n3"),
    ],
)
def test_reason_why_nodes_have_no_common_leader(followed, reason):
    assert no_common_leader(THREE, followed) == reason


def test_topology_without_hosts():
    with pytest.raises(HarnessError, match="the host n1 is not available"):
        THREE.host("n1")
