"""An operation without an answer, or a value that is always true, passes no test in silence."""

import asyncio
import copy
from types import SimpleNamespace

import pytest

from splitbrain.core.errors import GuardWarning, UsageError, WaitTimeoutError
from splitbrain.core.operation import Outcome
from splitbrain.core.scenario import Sleep
from splitbrain.core.script import Answer
from splitbrain.generators.processes import Completion
from splitbrain.pytest_plugin.steps.conditions import await_condition
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.outcomes import (
    CommandResult,
    Ending,
    LiveCompleted,
    LiveCompletion,
)
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps


class FakeConnection:
    """Its clock begins at 10 s, and each pause takes one second."""

    def __init__(self):
        self.now_s = 10
        self.is_usable = True
        self.last_step = SimpleNamespace(text="an earlier step")
        self.pending_remarks, self.armed_faults, self.guards = {}, set(), []
        self.warn = self.guards.append

    def take(self, step):
        if isinstance(step, Sleep):
            assert 0 < step.s < 1
            self.now_s += 1
        return Answer(now_s=self.now_s)

    def end(self, outcome="ok", result=None, *, only_reads=True, **fields):
        completion = Completion(Outcome(outcome), result, **fields)
        return LiveCompletion(Ending(completion, "the read", only_reads, self, 1))

    def wait_until(self, condition, ignoring=(), timeout_s=3):
        return await_condition(self, condition, ignoring, timeout_s, 2)


@pytest.fixture
def it():
    return FakeConnection()


@pytest.mark.parametrize("field", ["result", "served_by"])
@pytest.mark.parametrize(("outcome", "how"), [("info", "unknown outcome"), ("fail", "refused")])
def test_a_field_without_an_answer_is_a_guard_until_the_test_asks(it, field, outcome, how):
    for question in ("is_ok", "error", "outcome"):
        read = it.end(outcome, 1, served_by="n1")
        assert getattr(read, field) is None
        getattr(read, question)
        assert getattr(read, field) is None
        assert how in it.guards.pop()
        assert it.guards == []
    answered = it.end("ok", "n1", served_by="n1")
    assert (getattr(answered, field), answered.is_ok, getattr(answered, field)) == (
        "n1",
        True,
        "n1",
    )
    assert it.guards == []


@pytest.mark.parametrize(
    ("outcome", "applied", "is_true", "guards"),
    [
        ("ok", True, True, 0),
        ("ok", False, False, 0),
        ("fail", True, False, 0),
        ("info", True, False, 1),
    ],
)
def test_only_a_certain_effect_is_true_and_a_possible_one_a_guard(
    it, outcome, applied, is_true, guards
):
    assert it.end(outcome, applied=applied, only_reads=False).applied is is_true
    assert len(it.guards) == guards
    write = it.end(outcome, applied=applied, only_reads=False)
    assert (bool(write), bool(write), write.result) == (is_true, is_true, None)
    assert len(it.guards) == 2 * guards


def test_an_unknown_outcome_is_simply_false_where_no_effect_can_surprise(it):
    assert not it.end("info")
    writes = [it.end(outcome, only_reads=False) for outcome in ("ok", "info")]
    assert it.wait_until(writes.pop)
    it.armed_faults.add("crash-1")
    assert not it.end("info", only_reads=False)
    assert it.guards == []


def test_a_test_judges_a_read_by_using_its_result_but_no_write(it):
    it.pending_remarks[1] = "nobody judges it"
    assert it.end("ok", 1, only_reads=False).result == 1
    assert it.pending_remarks
    assert it.end("ok", 1).result == 1
    assert not it.pending_remarks


def test_outcomes_are_compared_with_each_other_and_never_with_values(it):
    read, lost = it.end("ok", 2, served_by="n1"), it.end("info")
    assert read == it.end("ok", 2, served_by="n2")
    assert read not in (it.end("ok", 1), it.end("ok", 3), it.end("ok", 2, applied=False))
    assert read == copy.copy(read)
    assert read != Completion(Outcome.OK, 1)
    assert lost == lost
    assert it.guards == []
    with pytest.raises(UsageError, match="cannot be compared with 2"):
        assert read != 2
    with pytest.raises(UsageError, match="cannot be compared with 2"):
        assert read not in {2}
    assert len({it.end("ok", [])}) == 1
    assert ["in a set" in text for text in it.guards] == [True, True]


@pytest.mark.parametrize("status", [-9, 0, 1])
def test_a_command_is_true_only_with_the_status_0(status):
    text = CommandResult([], status)
    assert text.exit_status == status
    raw = LiveCompleted(argv=(), exit_status=status, stdout=b"", stderr=b"", duration_s=0)
    assert bool(text) is bool(raw) is (status == 0)


def test_a_handle_equals_only_itself_and_its_truth_is_a_guard():
    class Watch(Handle):
        _noun, _advice = "a watch", "wait"

    watch = Watch()
    assert [watch == other for other in (watch, Watch(), None)] == [True, False, False]
    assert watch in {watch: 1}
    with pytest.raises(UsageError, match="cannot be compared with 1"):
        assert watch != 1
    with pytest.raises(UsageError, match="cannot look into a watch"):
        assert 1 not in watch
    with pytest.warns(GuardWarning, match="a watch is always true"):
        assert watch


@pytest.mark.parametrize(("timeout_s", "tries"), [(0, 1), (2.5, 4), (3, 4)])
def test_a_condition_is_tried_until_its_deadline_has_come(it, timeout_s, tries):
    calls = []
    with pytest.raises(WaitTimeoutError, match=f"still gave None after {2 * timeout_s:g} s$"):
        it.wait_until(lambda: calls.append(1), timeout_s=timeout_s)
    assert len(calls) == tries
    assert it.wait_until([7, 0].pop, timeout_s=1) == 7


def test_a_condition_that_no_answer_has_made_true_is_tried_again(it):
    reads = [it.end("ok", 2), it.end("fail"), it.end("info")]
    assert it.wait_until(lambda: reads.pop().result != 1)
    assert (reads, it.guards) == ([], [])


def test_a_condition_that_lacks_an_answer_counts_with_a_guard_if_others_came_or_time_is_up(it):
    assert it.wait_until(lambda: 1 in [it.end("info").result, it.end("ok", 1).result])
    assert (it.now_s, len(it.guards)) == (10, 1)
    assert it.wait_until(lambda: it.end("info").result != 1)
    assert (it.now_s, len(it.guards)) == (13, 2)


@pytest.mark.parametrize("use", [lambda result: 7 in result, lambda result: result.count(7)])
def test_an_error_from_a_missing_answer_means_not_yet_and_any_other_is_raised(it, use):
    with pytest.raises(WaitTimeoutError, match="still got no answer to an operation"):
        it.wait_until(lambda: use(it.end("info").result))
    with pytest.raises((TypeError, AttributeError)):
        it.wait_until(lambda: use(it.end("ok").result))


def test_a_timeout_shows_the_last_ignored_error_and_step(it):
    def refuse():
        it.last_step.text = "refused"
        raise KeyError("k")

    with pytest.raises(WaitTimeoutError, match=r"raised KeyError.*last step: refused") as raised:
        it.wait_until(refuse, KeyError)
    assert isinstance(raised.value.__cause__, KeyError)
    it.is_usable = False
    with pytest.raises(KeyError):
        it.wait_until(refuse, KeyError)


class Cluster(TakesSteps):
    def leader(self):
        return None


async def produce():
    yield False


@pytest.mark.parametrize(
    ("condition", "text"),
    [
        (True, "needs a function"),
        (lambda: asyncio.sleep(0), "is async"),
        (produce, "is async"),
        (lambda: (False for _ in "n"), "a generator"),
        (lambda: map(bool, [0]), "a generator"),
        (lambda: filter(None, [0]), "a generator"),
        (lambda: Cluster().leader, "the method leader"),
    ],
)
def test_a_condition_that_cannot_be_false_is_refused_whatever_is_ignored(it, condition, text):
    with pytest.raises(UsageError, match=text):
        it.wait_until(condition, Exception)


def test_a_value_that_a_right_test_may_wait_for_is_only_a_guard(it):
    class Awaitable:
        def __await__(self):
            yield

    failed = CommandResult([], 1)
    values = [(Awaitable(), "awaitable"), (it.take, "function take"), ([failed], "use all()")]
    for value, text in [*values, ((1, it.end("fail")), "use all()")]:
        assert it.wait_until([value].pop) is value
        assert text in it.guards.pop()
    assert it.wait_until(lambda: [0, it.end("ok")])
    assert it.guards == []
