"""Test what the journal of a run says about the service of single nodes."""

from __future__ import annotations

import pytest

from splitbrain.core.journal import Complete, Invoke
from splitbrain.runtime.service_watch import ServiceWatch


class Journal:
    def __init__(self):
        self.records = []
        self.service = ServiceWatch(lambda offset: (self.records[offset:], len(self.records)))

    def add(self, f, node, outcome="ok", served_by=None):
        index = len(self.records)
        self.records += [
            Invoke(process=index, session=0, f=f, node=node, time_ns=index),
            Complete(invoke=index, outcome=outcome, served_by=served_by, time_ns=index),
        ]
        self.service.look()


@pytest.mark.parametrize("f", ["read", "poll", "watch", "receive", "leased"])
def test_what_a_node_that_is_cut_off_can_answer_is_no_write(f):
    journal = Journal()
    journal.add(f, "n1")
    assert (journal.service.replies, journal.service.writes) == (1, 0)


def test_a_node_has_rejoined_once_it_takes_a_write_itself():
    journal = Journal()
    journal.add("write", "n1")
    journal.service.restart()
    journal.add("read", "n1")
    journal.add("write", "n1", "info")
    journal.add("write", "n1", served_by="n2")
    assert not journal.service.writes_again_on(["n1", "n2"])
    journal.add("write", "n1")
    assert journal.service.writes_again_on(["n1", "n2"])


def test_a_node_that_never_took_writes_is_not_awaited():
    assert Journal().service.writes_again_on(["n1"])
