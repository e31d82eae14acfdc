"""A load goes on after its time limit while too little was tested, and only then."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.core.episode import Episode
from splitbrain.core.evidence import OVERTIME_FACT
from splitbrain.core.fault import At, Fault
from splitbrain.core.journal import FaultState
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.faults.episode_player import (
    EpisodePlayer,
    Overtime,
    without_time_limit,
)
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.generators import time_limit
from splitbrain.generators.base import DONE
from splitbrain.runs.simulate import simulate

SHORT = Plan(
    system="raft",
    workload="register",
    nemeses=("kill",),
    cluster="sim",
    node_count=3,
    time_limit_s=2.0,
    rate_hz=20.0,
    seed=1,
)


@pytest.mark.thorough
def test_a_run_with_too_few_operations_during_faults_goes_on_until_it_has_enough():
    before, after = simulate(SHORT), simulate(replace(SHORT, overtime=True))
    assert before.status is Status.UNKNOWN
    assert "while a fault was active" in before.verdicts["stats"].reasons[0]
    assert after.status is Status.VALID
    assert after.evidence.facts[OVERTIME_FACT] > 0
    assert [fault.id for fault in after.schedule] == [
        *(fault.id for fault in before.schedule),
        "kill-spare-1",
    ]


@pytest.mark.thorough
def test_a_run_that_tested_enough_ends_at_its_time_limit():
    plan = replace(SHORT, nemeses=("partition", "kill"), drawing="failover", time_limit_s=20.0)
    result = simulate(replace(plan, overtime=True))
    assert result.status is Status.VALID
    assert OVERTIME_FACT not in result.evidence.facts
    assert len(result.schedule) > 3


@pytest.mark.thorough
def test_a_system_that_survives_no_fault_stays_unknown():
    result = simulate(replace(SHORT, node_count=2, overtime=True))
    assert result.status is Status.UNKNOWN
    assert 0 < result.evidence.facts[OVERTIME_FACT] <= 12 * 10 / 6


def test_a_single_node_that_is_killed_needs_no_overtime():
    result = simulate(replace(SHORT, node_count=1, time_limit_s=6.0, overtime=True))
    assert result.valid
    assert OVERTIME_FACT not in result.evidence.facts


def test_the_load_goes_on_without_faults_until_each_operation_has_succeeded():
    plan = replace(SHORT, node_count=1, seed=4)  # its two kills leave no time for a cas
    before, after = simulate(plan), simulate(replace(plan, overtime=True))
    assert "no cas ever succeeded" in before.verdicts["stats"].reasons[0]
    assert after.valid
    assert [fault.id for fault in after.schedule] == [fault.id for fault in before.schedule]


class TwoKinds:
    def __iter__(self):
        for kind in ("power", "clock"):
            fault = Fault(id=kind, kind=kind, start=At(0), duration_s=5)
            yield Episode(quiet_s=1, faults=(fault,), is_required=True)

    def draw_extra_episode(self, number, kind):
        return None


def paced(episodes, succeeded, **options) -> Pacer:
    pacer = Pacer(
        service=ServiceWatch(lambda offset: ([], offset)),
        time_limit_s=30,
        pace=5,
        recovery_bound_s=50,
        outage_proof_s=60,
        has_down_daemon=lambda: False,
    )
    overtime = Overtime(
        episodes=lambda *_: episodes,
        replaces_schedule=True,
        failover_s=2,
        min_successes=0,
        optional=(),
    )
    player = EpisodePlayer(pacer, overtime, episodes, concurrency=1, count_successes=succeeded)
    pacer.set_player(player, **options)
    return pacer


def step(pacer: Pacer, now_s: float) -> list[Fault]:
    """Stand in for the scheduler, and return the faults that it is given."""
    added = []

    def add(schedule):
        for fault in schedule:
            added.append(fault)
            pacer.note_fault_state(fault, FaultState.PLANNED)

    pacer.direct(SimpleNamespace(elapsed_s=lambda: now_s, add=add, get_full_schedule=tuple))
    return added


def test_the_wait_for_an_untested_kind_ends_when_a_daemon_is_down(monkeypatch):
    monkeypatch.setattr(ServiceWatch, "find_untested_kind", lambda _: "write")
    down = []
    pacer = paced((), lambda: 0, awaits_kinds=True)
    pacer.has_down_daemon = lambda: bool(down)
    for now_s in (30, 32, 34):
        step(pacer, now_s)
        assert pacer.should_prolong(now_s)
    down.append("n1")
    step(pacer, 36)
    assert not pacer.should_prolong(36)
    assert (pacer.overtime_s, pacer.overtime_reason) == (4, "no write had succeeded yet")


def test_an_episode_waits_for_a_slow_fault_and_the_load_for_the_episode():
    succeeded = [0]
    pacer = paced(TwoKinds(), lambda: succeeded[0])
    assert not step(pacer, 0)
    assert not pacer.should_prolong(30)  # nothing has ever succeeded
    succeeded[0] += 1
    (power,) = step(pacer, 1)
    for state in (FaultState.ACTIVE, FaultState.HEALING):
        pacer.note_fault_state(power, state)
    assert not step(pacer, 45)
    pacer.note_fault_state(power, FaultState.HEALED)
    assert not step(pacer, 46)
    assert not step(pacer, 48)  # the system has not answered again
    succeeded[0] += 1
    (clock,) = step(pacer, 49)
    assert clock.start == At(49)
    pacer.note_fault_state(clock, FaultState.ACTIVE)
    assert pacer.should_prolong(50)
    assert not pacer.should_prolong(30 * 5 + 12 * 2 * 5)
    pacer.note_fault_state(clock, FaultState.HEALING)
    assert not pacer.should_prolong(54)


def test_only_the_time_limit_of_the_whole_load_is_lifted():
    assert without_time_limit(time_limit(DONE, 3.0), 3.0) is DONE
    assert without_time_limit(time_limit(DONE, 2.0), 3.0) == time_limit(DONE, 2.0)
