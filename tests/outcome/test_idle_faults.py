"""A fault that acts only while it lasts has tested nothing, unless the test did something then."""

from types import SimpleNamespace as Stub

import pytest

from splitbrain.core.effects import Effect
from splitbrain.core.scenario import AwaitFault, Heal, Sleep
from splitbrain.core.script import AwaitReply, Call, Checkpoint, End, Remark, SourceLine, UseAddress
from splitbrain.engine.controller.script.idle_faults import IdleFaults

LINE = SourceLine("test_it.py", 7, "")
CUT, HEAL = AwaitFault("cut"), Heal("cut")


def make_entry(*effects, kind="partition", took_hold_s=0.0):
    recorder = Stub(effects=lambda: frozenset(effects))
    return Stub(took_hold_s=took_hold_s, recorder=recorder, fault=Stub(kind=kind))


ENTRIES = {
    "cut": make_entry(Effect.CUTS_MESSAGES),
    "other": make_entry(Effect.CUTS_MESSAGES, Effect.SLOWS_DISK),
    "violent": make_entry(*Effect),
    "undeclared": make_entry(),
    "proved": make_entry(Effect.DENIES_WRITES, kind="fsync"),
    "missed": make_entry(Effect.CUTS_MESSAGES, took_hold_s=None),
}


@pytest.fixture
def faults():
    return IdleFaults(Stub(now_s=lambda: 0.0, scheduler=Stub(get_entry=ENTRIES.get)))


def take(faults, *steps):
    """Take steps, and end the test. A number sets the clock."""
    for step in steps:
        if isinstance(step, float):
            faults.pacer.now_s = lambda now_s=step: now_s
        else:
            with faults.following(Call(step, LINE)):
                pass
    findings, has_other_faults = faults.take_findings()
    return len(findings), has_other_faults


@pytest.mark.parametrize(
    ("steps", "idle"),
    [
        ([CUT, HEAL], 1),
        ([CUT, End()], 1),
        ([CUT, Checkpoint()], 1),
        ([CUT, Sleep(0), Remark(""), HEAL, End()], 1),
        ([AwaitReply(1), AwaitReply(2), CUT, HEAL, AwaitReply(3)], 1),
        ([CUT, AwaitReply(1), HEAL], 0),
        ([CUT, Sleep(0.01), HEAL], 0),
        ([5.0, CUT, 5.09, HEAL], 1),
        ([CUT, 0.1, HEAL], 0),
        ([5.0, CUT, 10.0, HEAL], 0),
        ([CUT, UseAddress("n1"), HEAL], 0),
        ([UseAddress("n1"), AwaitReply(1), CUT, HEAL], 0),
        *(([AwaitFault(name), End()], 0) for name in ("violent", "undeclared", "proved")),
    ],
)
def test_a_fault_is_idle_without_an_attempt_or_time(faults, steps, idle):
    assert take(faults, *steps) == (idle, not idle)


def test_the_attempt_of_another_thread_counts_while_it_lasts(faults):
    with faults.following(Call(AwaitReply(1), LINE)), faults.following(Call(Sleep(1), LINE)):
        assert take(faults, CUT, HEAL) == (0, True)
    assert take(faults, CUT, HEAL) == (1, False)


def test_only_a_fault_of_the_same_test_that_took_hold_makes_up_for_an_idle_one(faults):
    assert take(faults, CUT, AwaitFault("other"), HEAL, Sleep(1), End()) == (1, True)
    assert take(faults, CUT, AwaitFault("missed"), End()) == (1, False)
    assert take(faults, CUT, AwaitFault("other"), End()) == (2, False)
    assert take(faults, CUT, HEAL, CUT, HEAL) == (2, False)
