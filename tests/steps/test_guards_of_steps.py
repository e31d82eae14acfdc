"""The limits of some guards: idle faults, outcomes that say nothing, and errors in threads."""

import copy
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import Mock

import pytest
from made_hosts import Clock

from splitbrain import StepError
from splitbrain.core.effects import Effect
from splitbrain.core.operation import Outcome
from splitbrain.core.scenario import AwaitFault, Heal, Sleep
from splitbrain.core.script import Call, End, SourceLine, TryCondition, UseAddress
from splitbrain.engine.controller.script.idle_faults import IdleFaults
from splitbrain.generators.processes import Completion
from splitbrain.pytest_plugin.steps import thread_errors
from splitbrain.pytest_plugin.steps.outcomes import Ending, LiveCompletion
from splitbrain.pytest_plugin.steps.thread_count import ThreadCount

LINE = SourceLine("test_it.py", 1, "")
BEGIN, HEAL = AwaitFault("f", 1), Heal("f", 1)


def follow(steps, effects=(Effect.CUTS_MESSAGES,), kind="partition"):
    """Follow steps, among which a number lets time pass. Return the count of findings, and more."""
    clock = Clock()
    entry = Mock(fault=Mock(kind=kind), recorder=Mock(effects=lambda: {*effects}))
    clock.scheduler.get_entry.return_value = entry
    idle = IdleFaults(clock)
    for step in steps:
        if isinstance(step, float):
            clock.advance(step)
        else:
            with idle.following(Call(step, LINE)):
                pass
    findings, has_other_faults = idle.take_findings()
    return len(findings), has_other_faults


@pytest.mark.parametrize(
    ("steps", "result"),
    [
        ([BEGIN, 0.09, HEAL], (1, False)),
        ([BEGIN, 0.11, HEAL], (0, True)),
        ([BEGIN, 200.0, End()], (0, True)),
        ([BEGIN, Sleep(0), End()], (1, False)),
        ([BEGIN, Sleep(0.01), HEAL], (0, True)),
        ([*[TryCondition(1)] * 2, BEGIN, HEAL], (1, False)),
        ([UseAddress("n1"), TryCondition(1), BEGIN, HEAL], (0, True)),
        ([BEGIN, UseAddress("n1"), HEAL], (0, True)),
        ([AwaitFault("g", 1), Sleep(1), BEGIN, HEAL], (1, True)),
        ([End()], (0, False)),
    ],
)
def test_a_partition_is_idle_unless_time_passes_or_something_is_tried(steps, result):
    assert follow(steps) == result


@pytest.mark.parametrize(
    ("effects", "kind"),
    [
        ([], "own"),
        ([Effect.ENDS_PROCESS, Effect.HOLDS_DOWN], "kill"),
        ([Effect.DENIES_WRITES], "fsync"),
    ],
)
def test_a_fault_that_acts_by_itself_is_never_idle(effects, kind):
    assert follow([BEGIN, HEAL], effects, kind) == (0, True)


def end(outcome, result=None, *, only_reads=False, armed=()):
    connection = Mock(armed_faults=armed)
    ending = Ending(Completion(outcome, result), "the write", only_reads, connection, 1)
    return LiveCompletion(ending), connection.warn


@pytest.mark.parametrize(
    ("outcome", "arguments", "warns"),
    [
        (Outcome.INFO, {}, True),
        (Outcome.INFO, {"only_reads": True}, False),
        (Outcome.INFO, {"armed": ["file-crash-1"]}, False),
        (Outcome.FAIL, {}, False),
    ],
)
def test_only_a_write_that_may_take_effect_unexpectedly_is_no_plain_false(
    outcome, arguments, warns
):
    completion, warn = end(outcome, **arguments)
    assert [bool(completion), bool(completion), completion.result] == [False, False, None]
    assert warn.call_count == warns


@pytest.mark.parametrize("asked", [None, "error", "is_ok"])
@pytest.mark.parametrize("field", ["result", "served_by", "applied"])
def test_a_field_without_an_answer_meets_a_guard_unless_the_test_has_asked_why(asked, field):
    completion, warn = end(Outcome.INFO, 7)
    if asked:
        getattr(completion, asked)
    assert not getattr(completion, field)
    assert warn.called is (asked is None)


def test_outcomes_are_equal_by_their_answers_and_a_copy_needs_no_run():
    first, same, other = (end(Outcome.OK, result)[0] for result in (1, 1, 2))
    assert [first == it for it in (first, same, other)] == [True, True, False]
    assert [other == it for it in (copy.copy(other), copy.copy(first))] == [True, False]
    assert type(copy.copy(first)) is Completion


@pytest.mark.parametrize("is_usable", [True, False])
@pytest.mark.parametrize("is_seen", [True, False])
def test_an_error_in_a_thread_is_reported_if_its_block_has_never_seen_it(
    monkeypatch, is_usable, is_seen
):
    class Cluster(thread_errors.TakesSteps):
        _connection = Mock(is_usable=is_usable)

        def kill(self):
            raise StepError("no such node")

    checks = {}
    monkeypatch.setattr(thread_errors, "defer_check", checks.__setitem__)
    with ThreadPoolExecutor() as pool, suppress(StepError):
        future = pool.submit(Cluster().kill)
        if is_seen:
            future.result()
    texts = [*filter(None, (check() for check in checks.values()))]
    assert [text.startswith("kill() failed in a thread") for text in texts] == (
        [True] if is_usable and not is_seen else []
    )


@pytest.mark.parametrize(
    ("options", "counts"),
    [({"name": "writer"}, True), ({"daemon": True}, True), ({"name": "io", "daemon": True}, False)],
)
def test_a_new_thread_may_take_steps_unless_it_looks_like_a_librarys(options, counts):
    threads, is_over = ThreadCount(), threading.Event()
    thread = threading.Thread(target=is_over.wait, **options)
    thread.start()
    found = (threads.count(), ThreadCount().count())
    is_over.set()
    thread.join()
    assert found == (1 + counts, 1)
