"""An upgrade is proved if each difference of the builds reached a node, and no old file runs."""

from splitbrain.checkers.every_run.builds import describe_unproved_builds
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.journal import FaultState

CHANGED, UNCHANGED = {"changed": {"programs": "bin/db"}}, {"unchanged": ["programs"]}


def upgrade(old="v1", new="v2", **evidence_by_node):
    moves = [
        {"node": node, "from": old, "to": new, "between_ns": [1, 2], "evidence": evidence}
        for node, evidence in evidence_by_node.items()
    ]
    return FaultLife(id="up", kind="upgrade", state=FaultState.HEALED, proof={"moves": moves})


def test_a_change_on_one_node_is_enough():
    assert describe_unproved_builds([upgrade(n1=UNCHANGED), upgrade(n2=CHANGED)]) == []


def test_runs_that_did_not_look_at_their_nodes_raise_no_doubt():
    kill = FaultLife(id="kill", kind="kill", state=FaultState.HEALED)
    assert describe_unproved_builds([kill, upgrade(n1=None)]) == []


def test_each_aspect_must_change_somewhere():
    nodes = {"n2": {**CHANGED, "unchanged": ["options"]}, "n1": UNCHANGED}
    assert describe_unproved_builds([upgrade(**nodes)]) == [
        "going from v1 to v2 did not change the options of n1 n2"
    ]


def test_a_rollback_needs_its_own_evidence():
    assert describe_unproved_builds([upgrade(n1=CHANGED), upgrade("v2", "v1", n1=UNCHANGED)]) == [
        "going from v2 to v1 did not change the programs of n1"
    ]


def test_a_node_that_runs_a_replaced_file_is_the_only_reason_given():
    assert describe_unproved_builds([upgrade(n1=UNCHANGED, n2={"stale": "lib/db.so"})]) == [
        "n2 was to run v2, but runs lib/db.so of v1"
    ]
