"""Overload is recorded, and never becomes an accusation."""

from itertools import count
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from splitbrain.analysis.controller_pause import NS, overload_note, pause_note
from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import Phase
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, invalid
from splitbrain.engine.controller.evidence.stall_detector import detecting_overload
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.util.machine_load import Sample

EXITED = Rule.DOWN_DAEMON.record("it has exited", node="n1", daemon="own").to_note(20 * NS)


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
    assert [record.excused for record in verdict.rules] == [anomaly] * (status == "unknown")


@pytest.mark.thorough
def test_a_starving_machine_is_reported_and_a_busy_one_is_not():
    samples = (
        Sample(at_s=at_s, processors=1, waited_s=at_s, runnable=2 if at_s <= 2 else 9)
        for at_s in count(0, 2)
    )
    notes = SimpleQueue()
    with detecting_overload(notes.put, read=lambda: next(samples)):
        assert notes.get(timeout=60) == overload_note(2 * NS, 4 * NS)
