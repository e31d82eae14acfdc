"""What the watch of a running test counts, and since when."""

import pytest
from timed_runs import NODES, ns

from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.core.journal import Complete, FaultEvent, Invoke
from splitbrain.core.quorum import Quorum, build_failure_limits

_OUTCOMES = {".": "ok", "-": "ok", "x": "fail", "?": "info"}


class Journal:
    """A journal that its watch reads at once."""

    def __init__(self, **options):
        self._records = []
        quorum = Quorum(build_failure_limits("minority", NODES, {}))
        self.watch = ServiceWatch(
            lambda at: (self._records[at:], len(self._records)), quorum=quorum, **options
        )

    def add(self, record):
        self._records.append(record)
        self.watch.read_new_records()
        return len(self._records) - 1

    def send(self, f="write", node="n2", key=None):
        return self.add(Invoke(process=0, session=0, f=f, node=node, key=key, time_ns=0))

    def end(self, index, outcome=".", at_s=1):
        self.add(
            Complete(
                invoke=index, outcome=_OUTCOMES[outcome], applied=outcome != "-", time_ns=ns(at_s)
            )
        )

    def call(self, outcomes, f="write", node="n2", at_s=1, key=None):
        for outcome in outcomes:
            self.end(self.send(f, node, key), outcome, at_s)

    def step(self, *states, kind="kill"):
        for state in states:
            self.add(
                FaultEvent(
                    fault=kind,
                    kind=kind,
                    state=state,
                    time_ns=ns(len(self._records)),
                    resolved={"nodes": ["n1"]},
                )
            )


def test_calm_service_is_measured_from_the_first_write_to_the_first_fault():
    run = Journal()
    assert (run.watch.calm.failed_share, run.watch.calm.write_gap_s, run.watch.has_worked) == (
        0,
        0,
        False,
    )
    run.call("xx")
    run.call(".", at_s=2)
    assert run.watch.has_worked
    run.call("x")
    assert run.watch.calm.failed_share == 1
    run.call(".", at_s=5)
    run.call(".", at_s=7)
    run.call(".", "read", at_s=8)
    assert run.watch.longest_write_gap_s == 3
    run.step("injecting")
    assert run.watch.longest_write_gap_s == 0
    run.call("x.", at_s=7.5)
    assert (run.watch.calm.failed_share, run.watch.calm.write_gap_s) == (1 / 4, 5 / 3)
    assert (run.watch.longest_write_gap_s, run.watch.all_writes) == (0.5, 4)


def test_only_requests_since_the_count_began_are_counted():
    run = Journal()
    run.call(".")
    older = run.send()
    run.watch.count_from_now()
    run.end(older)
    assert (run.watch.replies, run.watch.writes, run.watch.serves_all_kinds()) == (0, 0, False)
    run.call("..")
    run.call(".", "read")
    assert (run.watch.replies, run.watch.writes, run.watch.serves_all_kinds()) == (3, 2, True)


@pytest.mark.parametrize(
    ("outcomes", "serves"),
    [
        ("xx", True),
        ("xxx", False),
        ("." + "x" * 9, True),
        ("." + "x" * 10, False),
        ("." + "x" * 11, False),
        ("x" * 11 + "." + "x" * 9, True),
    ],
)
def test_a_kind_must_be_answered_after_three_tries_and_not_fail_ten_times_since(outcomes, serves):
    run = Journal()
    run.call(".")
    run.watch.count_from_now()
    run.call(".", "read")
    run.call(outcomes)
    assert run.watch.serves_all_kinds() == serves


def test_a_success_is_during_faults_if_one_was_active_from_its_start_to_its_end():
    run = Journal()
    run.step("planned", "injecting")
    early = run.send()
    run.step("active")
    across = run.send()
    run.step("injecting", "active", kind="pause")
    run.end(early)
    run.end(across)
    run.step("healing", "healed")
    run.call(".")
    run.step("healing", kind="pause")
    run.call(".")
    assert (run.watch.successes_during_faults, run.watch.fault_steps, run.watch.has_faults) == (
        2,
        7,
        True,
    )
    run.step("healed", "healed", kind="pause")
    assert (run.watch.fault_steps, run.watch.has_faults) == (8, False)


def test_a_sample_has_the_requests_to_running_nodes_while_it_is_open():
    run = Journal()
    older = run.send()
    sample = run.watch.begin_sample(["n1"])
    run.end(older, "x")
    run.call("x..")
    run.call("x", node="n1")
    pending = run.send()
    sample.is_open = False
    run.call("x")
    assert (sample.size, sample.failed, sample.pending) == (4, 1, {pending})


@pytest.mark.parametrize(
    ("calls", "serves"),
    [
        ([(".", "write", "n2")], True),
        ([(".", "read", "n2")], False),
        ([("x", "write", "n2")], False),
        ([(".", "write", "n2"), ("xx", "read", "n2"), ("x", "read", "n1")], True),
        ([(".", "write", "n2"), ("xx", "read", "n2"), ("x", "read", "n3")], False),
        ([(".", "write", "n2"), ("xxx.", "read", "n2")], True),
    ],
)
def test_the_rest_serves_once_it_takes_a_write_and_answers_what_it_was_asked_thrice(calls, serves):
    run = Journal()
    run.call(".")
    run.call(".", "read")
    older = run.send()
    run.step("active")
    run.end(older)
    for call in calls:
        run.call(*call)
    assert run.watch.does_rest_serve(run.watch.current_absence()) == serves


@pytest.mark.parametrize(
    ("before", "node", "is_new"),
    [(".", "n2", True), ("?", "n2", True), ("x", "n2", False), (".", "n1", False)],
)
def test_a_failure_at_the_rest_is_new_unless_it_also_came_before_the_faults(before, node, is_new):
    run = Journal()
    run.call(before)
    run.step("active")
    run.call("x", node=node)
    assert run.watch.has_new_failure_since(0) == is_new


def test_the_keys_of_an_absence_are_followed():
    run = Journal()
    run.step("active")
    run.call(".", key="a", at_s=0)
    run.call("x", "cas", key="b")
    run.call("x", key="c", at_s=3)
    keys = run.watch.follow_keys(run.watch.current_absence())
    assert (
        keys.served_key_count,
        keys.was_answered("cas", "b"),
        keys.has_failure_since(ns(3)),
    ) == (1, True, True)
