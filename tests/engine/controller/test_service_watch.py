"""Test what the journal of a run says about the service of single nodes."""

import random

import pytest
from timed_runs import fault, op, timed_run

from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.watch import NodeAnswers, ServiceWatch
from splitbrain.core.journal import Complete, Invoke


class Journal:
    def __init__(self, **options):
        self.records = []
        self.service = ServiceWatch(
            lambda offset: (self.records[offset:], len(self.records)), **options
        )

    def add(self, f, node, outcome="ok", served_by=None):
        index = len(self.records)
        self.records += [
            Invoke(process=index, session=0, f=f, node=node, time_ns=index),
            Complete(invoke=index, outcome=outcome, served_by=served_by, time_ns=index),
        ]
        self.service.read_new_records()


@pytest.mark.parametrize("f", ["read", "poll", "watch", "receive", "leased"])
def test_what_a_node_that_is_cut_off_can_answer_is_no_write(f):
    journal = Journal()
    journal.add(f, "n1")
    assert (journal.service.replies, journal.service.writes) == (1, 0)


def test_a_node_has_rejoined_once_it_takes_a_write_itself():
    journal = Journal()
    journal.add("write", "n1")
    journal.service.count_from_now()
    journal.add("read", "n1")
    journal.add("write", "n1", "info")
    journal.add("write", "n1", served_by="n2")
    assert not journal.service.writes_again_on(["n1", "n2"])
    journal.add("write", "n1")
    assert journal.service.writes_again_on(["n1", "n2"])


def test_a_node_that_never_took_writes_is_not_awaited():
    assert Journal().service.writes_again_on(["n1"])


@pytest.mark.thorough
def test_the_watch_and_the_model_agree_on_whether_the_system_serves_again():
    rng, seen = random.Random(1), set()
    kinds, kill = ("read", "write", "cas", "acquire"), fault("kill", 1, 2)
    for _ in range(200):
        before = [(f, "ok") for f in rng.sample(kinds, 3)]
        outcomes = {f: rng.choice(("ok", "fail", "info")) for f in kinds}
        after = [(f, outcomes[f]) for f in rng.choices(kinds, k=rng.randint(1, 12))]
        journal = Journal(resets_at_fault_steps=True)
        for f, outcome in before:
            journal.add(f, "n1", outcome)
        journal.records += kill
        for f, outcome in after:
            journal.add(f, "n1", outcome)
        later = [op(3, outcome, f=f) for f, outcome in after]
        run = timed_run([*(op(0, f=f) for f, _ in before), *later], [kill])
        failing = Service(run.history, run, 10).measure_failing_at_end_s()
        serves = failing[None] <= 0 and len(failing) == 1
        assert journal.service.serves_all_kinds() == serves, (before, after)
        seen.add(serves)
    assert seen == {True, False}


@pytest.mark.parametrize(
    ("times", "at_ns", "is_failing"),
    [(1, 11, True), (MIN_ATTEMPTS - 1, 9, False), (MIN_ATTEMPTS, 9, True)],
)
def test_a_node_is_failing_after_a_recent_failure_or_several(times, at_ns, is_failing):
    place = ("write", "n1")
    answers = NodeAnswers(missing={place})
    for index in range(times):
        answers.note(place, Complete(invoke=index, outcome="fail", time_ns=at_ns), has_failed=True)
    assert (place in answers.find_failing(recent_ns=10)) == is_failing


def test_a_kind_is_untested_until_it_succeeds_or_has_failed_often_on_a_working_system():
    journal = Journal()
    journal.add("write", "n1")
    journal.records += fault("kill", 1, 2)
    for _ in range(20):
        journal.add("cas", "n1", "info")
    journal.add("write", "n1")
    for _ in range(10):
        assert journal.service.find_untested_kind() == "cas"
        journal.add("cas", "n1", "info")
    assert journal.service.find_untested_kind() is None


def test_nothing_is_expected_under_faults_that_take_out_the_only_database():
    journal = Journal(groups=[frozenset({"n1"}), frozenset({"n2", "n3"})])
    cut = {"nodes": ["n1"], "detail": {"grudge": {"n1": ["n2", "n3"]}}}
    journal.records += fault("partition", 0, 9, resolved=cut)
    for kind, node, could in (("kill", "n1", False), ("disk", "n1", False), ("kill", "n2", True)):
        journal.records += fault(kind, len(journal.records), 9, [node])
        journal.service.read_new_records()
        assert journal.service.could_serve_under_fault == could
