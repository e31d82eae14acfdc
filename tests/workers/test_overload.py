"""Overload is recorded, and never becomes an accusation."""

from __future__ import annotations

from itertools import count
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from splitbrain.checking.judge import judge_all
from splitbrain.core.controller_pause import NS, overload_note, pause_note
from splitbrain.core.evidence import Evidence
from splitbrain.core.gaps import Gap, GapKind
from splitbrain.core.journal import Phase
from splitbrain.core.verdict import Anomaly, Status, invalid
from splitbrain.executors.executor import keep_busy
from splitbrain.executors.job import executed, packed
from splitbrain.hunt.runner import PoolRunner
from splitbrain.hunt.trial import TrialResult
from splitbrain.machine_load import Sample
from splitbrain.runs.plan import PlanOptions, make_plan
from splitbrain.runtime.stall_detector import detecting_overload
from splitbrain.workers import pool
from splitbrain.workers.call import Call
from splitbrain.workers.machine import Report

EXITED = Gap(GapKind.DOWN_DAEMON, "it has exited", "n1", "own").to_note(20 * NS)


@pytest.mark.parametrize(
    ("anomaly", "notes", "status"),
    [
        ("no-recovery", [overload_note(11 * NS, 15 * NS)], "unknown"),
        ("no-recovery", [pause_note(11 * NS, 15 * NS)], "unknown"),
        ("no-recovery", [overload_note(11 * NS, 13 * NS), pause_note(11 * NS, 13 * NS)], "invalid"),
        ("no-recovery", [overload_note(0, 10 * NS), overload_note(20 * NS, 40 * NS)], "invalid"),
        ("no-recovery", [overload_note(11 * NS, 15 * NS), EXITED], "invalid"),
        ("undetected-crash", [overload_note(30 * NS, 32 * NS)], "unknown"),
        ("lost-write", [overload_note(0, 40 * NS)], "invalid"),
    ],
)
def test_overload_excuses_only_lateness_at_that_time(anomaly, notes, status):
    found = invalid([Anomaly(name=anomaly, explanation="it is so")])
    checker = SimpleNamespace(name="own", needs=frozenset(), check=lambda _: found)
    evidence = Evidence(
        phases=((0, Phase(name="main", time_ns=10 * NS)),),
        notes=tuple(enumerate(notes, 1)),
        facts={"recovery_bound_s": 10.0},
    )
    verdict = judge_all([checker], evidence)["own"]
    assert verdict.status == status
    assert verdict.stats.get("withdrawn") == (anomaly if status == "unknown" else None)


def test_a_run_whose_anomaly_was_withdrawn_is_repeated_alone(monkeypatch, tmp_path):
    rounds = []

    def exchange(calls, _):
        """End each run at once; the second seed is always too late."""
        rounds.append([plan.seed for plan in calls.values()])
        results = {
            number: TrialResult(
                plan=plan,
                status=Status.UNKNOWN,
                has_served=True,
                withdrawn=("no-recovery",) * (plan.seed == 1),
            )
            for number, plan in calls.items()
        }
        return Report(3, {n: executed(packed(tuple, ((one, None),))) for n, one in results.items()})

    monkeypatch.setattr(pool, "Machine", lambda *_: SimpleNamespace(exchange=exchange, close=bool))
    monkeypatch.setattr(pool, "packed", lambda perform, _: perform.__self__.plan)
    plans = [make_plan(PlanOptions(cluster="embedded", system="raft", seed=n)) for n in range(6)]
    runner = PoolRunner(pool.Pool(plans, tmp_path, 3), lambda plan: Call(print, plan, tmp_path))
    with runner:
        assert sum(map(len, keep_busy(runner, runner.start, plans, (), print))) == 7
    assert [*filter(None, rounds)] == [[0, 1, 2], [1], [3, 4, 5]]


def test_a_starving_machine_is_reported_and_a_busy_one_is_not():
    samples = (
        Sample(at_s=at_s, processors=1, waited_s=at_s, runnable=2 if at_s <= 2 else 9)
        for at_s in count(0, 2)
    )
    notes = SimpleQueue()
    with detecting_overload(notes.put, read=lambda: next(samples)):
        assert notes.get(timeout=60) == overload_note(2 * NS, 4 * NS)
