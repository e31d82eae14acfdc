"""When the calls of a test or of a replay begin, and which times they are stored with."""

from unittest.mock import Mock

import pytest
from made_hosts import Clock

from splitbrain.core.objectives import Objectives
from splitbrain.core.scenario import Heal, Inject, Sleep
from splitbrain.core.script import (
    Answer,
    AwaitLeader,
    BeginObjectives,
    Call,
    End,
    EndObjectives,
    Script,
    SourceLine,
)
from splitbrain.engine.controller.script import dispatcher
from splitbrain.engine.controller.script.resumed_source import ResumedSource
from splitbrain.engine.controller.script.stored_script import StoredScript

LINE = SourceLine("test_it.py", 1, "")


class Run:
    """Its test has sent the calls in `waiting`. A `Sleep` stays open until its time is over."""

    def __init__(self, *, is_simulated, is_live=True, pace=1.0):
        self.clock = Clock(pace)
        self.is_live = is_live
        self.waiting, self.begun, self.answers, self.timeouts_s = [], [], [], []
        self.answer = self.answers.append
        self._rounds = dispatcher.Dispatcher(self, self.clock, self._perform, is_simulated).run()
        self.go_on(0)

    def next_call(self, timeout_s):
        self.timeouts_s.append(timeout_s)
        return self.waiting.pop(0) if self.waiting else None

    def _perform(self, call):
        self.begun.append(call)
        until_s = self.clock.at_s + call.step.s
        while self.clock.at_s < until_s:
            yield
        return Answer()

    def send(self, seconds=0, **fields):
        self.waiting.append(Call(Sleep(seconds), LINE, id=len(self.begun + self.waiting), **fields))

    def go_on(self, seconds):
        self.clock.advance(seconds)
        next(self._rounds)


@pytest.mark.parametrize(
    ("paused_s", "stored_s"), [(0.15, 0), (0.25, 0.12), (2.468, 1.23), (200, 30)]
)
def test_on_hosts_a_pause_of_the_test_is_stored_for_plain_hardware(paused_s, stored_s):
    run = Run(is_simulated=False, pace=2.0)
    run.send()
    run.go_on(paused_s)
    assert run.begun[0].delay_s == stored_s
    assert run.answers[0].now_s == pytest.approx((100 + paused_s) / 2)


@pytest.mark.parametrize("paused_s", [0, 0.01, 50])
def test_in_the_simulator_it_is_exact_but_never_too_long(paused_s):
    run = Run(is_simulated=True)
    run.send()
    run.go_on(paused_s)
    stored_s = run.begun[0].delay_s
    assert paused_s - 3e-6 < stored_s < paused_s if paused_s else stored_s == 0


def test_a_replay_keeps_a_pause_at_its_own_pace():
    run = Run(is_simulated=False, is_live=False, pace=3.0)
    run.send(delay_s=2)
    run.go_on(5.5)
    assert not run.begun
    run.go_on(0.5)
    assert len(run.begun) == 1


@pytest.mark.parametrize(("is_live", "is_all"), [(True, False), (False, True)])
def test_a_busy_thread_cannot_keep_the_open_step_of_another_from_going_on(is_live, is_all):
    run = Run(is_simulated=True, is_live=is_live)
    for _ in range(50):
        run.send()
    run.send(1)
    for _ in range(50):
        run.send()
    run.go_on(0)
    assert len(run.begun) == (101 if is_all else 51 + dispatcher.CALLS_PER_ROUND)
    assert run.begun[-1].beside == (50,)


@pytest.mark.parametrize(
    ("is_simulated", "threads", "slows_down"),
    [(True, 1, False), (True, 2, True), (False, 2, False)],
)
def test_virtual_time_keeps_to_real_time_only_for_a_while_and_for_a_free_thread(
    monkeypatch, is_simulated, threads, slows_down
):
    real = Clock()
    monkeypatch.setattr(dispatcher, "time", real)
    run = Run(is_simulated=is_simulated)
    assert (run.timeouts_s[0] is None) is is_simulated
    run.send(5, threads=threads)
    run.go_on(0)
    real.advance(dispatcher.PATIENCE_S - 1)
    run.go_on(0)
    assert run.timeouts_s[-1] == (dispatcher.POLL_S if slows_down else 0)
    real.advance(2)
    run.go_on(0)
    assert run.timeouts_s[-1] == 0


def replay(*calls):
    source = StoredScript(Script(test="it", calls=calls))
    source.begin(Mock(nodes=("n1", "n2", "n3")))
    return source


def test_a_replay_overlaps_only_the_steps_that_did_and_ends_after_the_last_answer():
    first, second, third = (
        Call(Sleep(1), LINE, id=number, beside=beside)
        for number, beside in ((1, ()), (2, (1,)), (3, (1,)))
    )
    source = replay(first, second, third)
    assert [source.next_call(0) for _ in range(3)] == [first, second, None]
    source.answer(Answer(call=2))
    assert [source.next_call(0) for _ in range(2)] == [third, None]
    for number in (1, 3):
        source.answer(Answer(call=number))
    with pytest.raises(EOFError):
        source.next_call(0)


@pytest.mark.parametrize(("leaders", "hit"), [(("n2",), ["n2", "n1"]), ((), ["n1", "n2"])])
def test_a_replay_hits_its_own_leader_if_it_has_one(leaders, hit):
    kill = Inject("kill-1", "kill", ["n1", "n2"])
    source = replay(Call(AwaitLeader(1), LINE, nodes=("n1",)), Call(kill, LINE))
    source.next_call(0)
    source.answer(Answer(nodes=leaders))
    assert source.next_call(0).step.target == hit


def test_after_finish_only_the_ends_of_earlier_blocks_are_skipped_and_time_goes_on():
    steps = [
        Inject("old", "kill"),
        BeginObjectives(1, Objectives(max_failed=0)),
        End(),
        Inject("new", "kill"),
    ]
    later = [Heal("old", 1), EndObjectives(1), Heal("new", 1), EndObjectives(2)]
    source = Mock(next_call=Mock(side_effect=[*(Call(step, LINE) for step in later), None]))
    resumed = ResumedSource(source, [Call(step, LINE) for step in steps], elapsed_s=7)
    assert [resumed.next_call(0).step for _ in later] == [Sleep(0), Sleep(0), *later[2:]]
    assert resumed.next_call(0) is None
    resumed.answer(Answer(now_s=2))
    source.answer.assert_called_once_with(Answer(now_s=9))
