"""What the steps for clients wait for and record, with a clock and a load that the test moves."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_hosts import finish
from timed_runs import fault, ns

from splitbrain import Objectives, UsageError
from splitbrain.core.journal import Complete
from splitbrain.core.script import (
    AwaitOperations,
    BeginObjectives,
    EndObjectives,
    PauseLoad,
    SourceLine,
)
from splitbrain.engine.controller.script.client_steps import ClientSteps, describe_completion

BOUND_S = 10
LINE = SourceLine("test_it.py", 1, "with cluster.require(max_failed=0):")


class Run:
    """A run whose only fault is healed at 5 s."""

    def __init__(self):
        self.now_s = 0
        self.open_requests = set()
        scheduler = SimpleNamespace(now_ns=lambda: ns(self.now_s), events=fault("kill", 1, 5))
        self.steps = ClientSteps(
            pacer=SimpleNamespace(
                now_s=lambda: self.now_s, scheduler=scheduler, recovery_bound_s=BOUND_S
            ),
            workers=SimpleNamespace(
                load_in_flight=lambda: frozenset(self.open_requests),
                steering=SimpleNamespace(is_paused=False),
            ),
            experiment=SimpleNamespace(has_workload=True),
            key_names=None,
            follows_directions=lambda: True,
        )

    def is_waiting(self, step):
        """Resume a step a few times while the clock advances, and return whether it goes on."""
        for _ in range(3):
            if next(step, "ended") == "ended":
                return False
            self.now_s += 1
        return True


def test_a_block_awaits_the_requests_that_are_open_when_it_begins_and_ends():
    run = Run()
    beginning = run.steps.begin_objectives(BeginObjectives(1, Objectives(max_failed=0)), LINE)
    run.open_requests = {"before"}
    assert run.is_waiting(beginning)
    run.open_requests = {"within"}
    assert not run.is_waiting(beginning)

    ending = run.steps.end_objectives(EndObjectives(1))
    assert run.is_waiting(ending)
    run.open_requests = {"after"}
    assert not run.is_waiting(ending)


@pytest.mark.parametrize(("paused_s", "restarts"), [(6, True), (14, True), (16, False)])
def test_a_pause_restarts_the_bound_only_if_it_begins_within_it(paused_s, restarts):
    run = Run()
    run.now_s = paused_s
    assert not run.is_waiting(run.steps.pause_load(PauseLoad(1)))
    run.now_s = 40
    run.steps.resume_load()
    assert run.steps.held_until_ns == ([ns(40)] if restarts else [])


def test_a_wait_without_a_limit_goes_on_while_new_operations_of_its_node_succeed():
    def complete(invoke, outcome="ok", served_by=None):
        reply = Complete(invoke=invoke, outcome=outcome, time_ns=0, served_by=served_by, error="no")
        for count in steering.on_completion:
            count(Mock(node="n1"), Mock(f="read"), reply)

    run = Run()
    run.now_s, run.open_requests, run.steps.pacer.outage_proof_s = 100, {0}, 5
    steering = run.steps.workers.steering
    steering.on_completion = ()
    waiting = run.steps.await_operations(AwaitOperations(9, node="n1"))
    for invoke in range(4):
        assert run.is_waiting(waiting)
        complete(invoke)
        complete(9, served_by="n2")
        run.now_s -= invoke == 0
    for outcome in ("fail", "info", "info", "info"):
        complete(9, outcome)
    assert run.is_waiting(waiting)
    run.now_s += 2
    assert finish(waiting).text == (
        "only 3 of 9 operations at n1 succeeded in 16.0 s; 4 did not, the last at n1: no"
    )
    assert not steering.on_completion


def test_a_new_history_needs_a_paused_load_and_no_open_operation_and_lets_time_pass():
    run = Run()
    worker = Mock(request=None)
    run.steps.experiment.cluster = Mock(**{"topology.client_nodes": ["n1"]})
    run.steps.workers.reserved_workers = lambda _node: [worker]
    with pytest.raises(UsageError, match="needs a paused load"):
        finish(run.steps.reset_history(has_open_records=False))
    finish(run.steps.pause_load(PauseLoad(1)))
    for worker.request, has_open_records in (("a read", False), (None, True)):
        with pytest.raises(UsageError, match="still open"):
            finish(run.steps.reset_history(has_open_records=has_open_records))

    assert not run.is_waiting(run.steps.reset_history(has_open_records=False))
    assert (run.steps.resets_ns, run.now_s) == ([ns(0)], 1)


def test_the_end_of_a_shared_test_ends_its_objectives_and_awaits_its_operations():
    run = Run()
    worker = Mock(request="a read")
    run.steps.experiment.cluster = Mock(**{"topology.client_nodes": ["n1"]})
    run.steps.workers.reserved_workers = lambda _node: [worker]
    for number in (1, 2):
        finish(run.steps.begin_objectives(BeginObjectives(number, Objectives(max_failed=0)), LINE))
    assert not run.is_waiting(run.steps.end_objectives(EndObjectives(1)))

    ending = run.steps.end_test()
    assert run.is_waiting(ending)
    worker.request = None
    assert not run.is_waiting(ending)
    assert [block.end_ns for block in run.steps.blocks.values()] == [ns(0), ns(1)]
    assert run.steps.workers.steering.is_paused


@pytest.mark.parametrize(
    ("fields", "is_read", "text"),
    [
        ({"outcome": "fail", "error": "full"}, False, "refused: full"),
        ({"outcome": "info", "error": "late"}, False, "with unknown outcome: late"),
        ({"outcome": "ok", "applied": False}, False, "not applied"),
        ({"outcome": "ok"}, False, "acknowledged"),
        ({"outcome": "ok"}, True, "returned null"),
        ({"outcome": "ok", "result": 0}, False, "returned 0"),
    ],
)
def test_a_report_says_how_an_operation_has_ended(fields, is_read, text):
    assert describe_completion(Complete(invoke=0, time_ns=0, **fields), is_read=is_read) == text


@pytest.mark.parametrize(("count", "text"), [(1, "1 operation"), (2, "2 operations")])
def test_a_wait_that_has_succeeded_says_for_how_many_operations(count, text):
    run = Run()
    run.steps.pacer.outage_proof_s = 5
    steering = run.steps.workers.steering
    steering.on_completion = ()
    waiting = run.steps.await_operations(AwaitOperations(count))
    next(waiting)
    for invoke in range(3):
        steering.on_completion[0](Mock(), Mock(), Complete(invoke=invoke, outcome="ok", time_ns=0))
    assert finish(waiting).text == f"{text} succeeded"
