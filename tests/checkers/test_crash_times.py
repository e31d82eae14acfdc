"""A crash in a log without an exit, such as a declared one, is dated by the timestamps near it."""

from dataclasses import replace

import pytest
from failing_runs import run

from splitbrain.analysis.suspects import likeliest
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Log
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import Phase

SECOND = 10**9
KILLS = [("kill", "n1", at * SECOND, (at + 1) * SECOND) for at in (2, 6, 10, 14, 18)]


@pytest.mark.parametrize(
    "lines",
    [
        ["6.500000 starting", "panic: bad record", "7.000000 starting", "19.000000 serving"],
        ["1.000000 a\x0cb\x85c", "6.500000 starting", "panic: bad record", "7.000000 starting"],
        ["1.000000 serving", "6.500000 WARNING: DATA RACE", "19.000000 serving"],
    ],
)
def test_faults_after_a_logged_crash_are_not_suspected(lines):
    log = Log(node="n1", daemon="db.1", text="".join(f"{line}\n" for line in lines))
    main = Phase(name="main", time_ns=0)
    evidence = replace(run(KILLS).evidence, logs=(log,), phases=((0, main),))
    [anomaly] = Logs().check(evidence).anomalies
    suspects = likeliest(anomaly, fault_lives(evidence.faults))
    assert [fault.at_ns // SECOND for fault in suspects] == [6]
    assert "last timestamp at 6.50 s" in anomaly.explanation
