"""Test which replies count as having come before their sync."""

from __future__ import annotations

import pytest

from splitbrain.core.file_operations import FileOperation, FileRecord
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.sweep.early_replies import EarlyReplies


@pytest.mark.parametrize(
    ("f", "sent_ns", "outcome", "unsynced_ns"),
    [
        ("write", 15, "ok", [25, 30]),
        ("write", 5, "ok", []),  # the other node has synced meanwhile
        ("write", 15, "info", []),
        ("read", 15, "ok", []),
    ],
)
def test_a_reply_is_early_until_the_next_sync(f, sent_ns, outcome, unsynced_ns):
    records = [
        FileRecord("n1", (), (), (FileOperation("sync", at_ns=30),)),
        FileRecord("n2", (), (), (FileOperation("write", at_ns=10, is_synced=True),)),
    ]
    journal = [
        Invoke(time_ns=sent_ns, process=0, session=0, node="n1", f=f, key=0, argument=1),
        Complete(time_ns=20, invoke=0, outcome=outcome),
    ]
    replies = EarlyReplies(records, journal, BUILT_IN_MEANINGS)
    assert [ns for ns in (12, 20, 25, 30, 35) if replies.is_unsynced_at(ns)] == unsynced_ns
