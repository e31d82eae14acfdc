"""Test which replies count as having come before their sync."""

import pytest

from splitbrain.core.file_operations import FileOperation, FileRecord
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.search.sweep.early_replies import EarlyReplies, list_writes

SAVES_AT_10 = (FileOperation("write", at_ns=10, is_synced=True),)
SAVES_AT_30 = (FileOperation("write", at_ns=18), FileOperation("sync", at_ns=30))
SYNCS_AN_OLD_WRITE = (FileOperation("write", at_ns=1), FileOperation("sync", at_ns=10))


def list_unsynced_times(operations_by_node, f="write", outcome="ok"):
    """Return some times at which an operation from 5 to 20 is acknowledged, but not durable."""
    records = [FileRecord("n", (), (), operations) for operations in operations_by_node]
    journal = [
        Invoke(time_ns=5, process=0, session=0, node="n", f=f, key=0, argument=1),
        Complete(time_ns=20, invoke=0, outcome=outcome),
    ]
    replies = EarlyReplies(records, list_writes(journal, BUILT_IN_MEANINGS))
    return [ns for ns in (12, 20, 25, 30, 35) if replies.is_unsynced_at(ns)]


@pytest.mark.parametrize(
    ("operations_by_node", "unsynced_ns"),
    [
        ([SAVES_AT_10], []),
        ([SAVES_AT_30], [25, 30]),
        ([SYNCS_AN_OLD_WRITE], [25, 30, 35]),
        ([SAVES_AT_10, SAVES_AT_10, SAVES_AT_30], []),
        ([SAVES_AT_10, SAVES_AT_30, SYNCS_AN_OLD_WRITE], [25, 30]),
        ([SAVES_AT_10, (), ()], []),  # nodes that never write do not count
        ([()], []),
    ],
)
def test_a_reply_is_early_until_a_majority_has_written_and_synced(operations_by_node, unsynced_ns):
    assert list_unsynced_times(operations_by_node) == unsynced_ns


@pytest.mark.parametrize(("f", "outcome"), [("write", "info"), ("read", "ok")])
def test_only_an_acknowledged_write_can_be_early(f, outcome):
    assert not list_unsynced_times([SAVES_AT_30], f, outcome)
