"""What a run could not do, and what that does to its verdict."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import ExpectedEvidence, Need, from_journal
from splitbrain.core.journal import Complete, FaultEvent, Invoke, Phase
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, invalid, valid
from splitbrain.engine.controller.clients.completion import encode_push
from splitbrain.engine.verdicts.judge import judge_all, overall


def run(*steps):
    """Return the evidence of these records, and of operations given by `f` and outcome."""
    records = [Phase(name="main", time_ns=0)]
    for step in steps:
        at = len(records)
        if isinstance(step, tuple):
            records.append(Invoke(process=at, session=at, f=step[0], time_ns=at))
            records.append(Complete(invoke=at, outcome=step[1], time_ns=at + 1))
        else:
            records.append(step(at))
    return from_journal(records)


def fault(effect):
    about = {"fault": "f", "kind": "own", "effects": {effect: ["n1"]}}
    return [lambda at, s=s: FaultEvent(state=s, time_ns=at, **about) for s in ("active", "healed")]


@pytest.mark.parametrize(
    ("steps", "status", "kinds"),
    [
        ([("poll", "fail")] * 50, "unknown", ["failing-operation"]),
        ([("poll", "fail")] * 50 + fault("cuts-messages"), "unknown", ["failing-operation"]),
        (fault("cuts-messages") + [("poll", "fail")] * 50, "valid", ["hindered-operation"]),
        ([("poll", "fail")] * 50 + [("poll", "ok")] * 5, "valid", []),
        ([("poll", "fail")] * 5, "valid", []),
        ([("cas", "fail")] * 50, "valid", []),
        ([("cas", "info")] * 50, "unknown", ["failing-operation"]),
    ],
)
def test_an_operation_that_nearly_always_failed(steps, status, kinds):
    verdict = Stats(0, 0).check(run(*steps, ("poll", "ok"), ("cas", "ok")))
    assert (verdict.status, [record.rule for record in verdict.rules]) == (status, kinds)


@pytest.mark.parametrize(
    ("found", "status"),
    [(None, "unknown"), ("lost-message", "unknown"), ("failed-assertion", "invalid")],
)
def test_an_observation_that_cannot_be_stored_is_lost_evidence(found, status):
    verdict = invalid([Anomaly(name=found, explanation="")]) if found else valid()
    checker = SimpleNamespace(name="own", needs={Need.OBSERVATIONS}, check=lambda _: verdict)
    verdicts = judge_all([checker], run(lambda at: encode_push(0, "got", 0, "\udcff", at)[0]))
    assert overall(verdicts) == status
    assert [record.rule for record in verdicts["own"].rules] == ["lost-observation"]


@pytest.mark.parametrize("own_clients", [False, True])
@pytest.mark.parametrize(
    ("effect", "node", "marks_exits", "status"),
    [
        ("loses-unsynced", "n1", True, "invalid"),
        ("loses-unsynced", "n1", False, "unknown"),
        ("loses-all-data", "n1", True, "unknown"),
        ("damages-files", "n1", True, "valid"),
        ("damages-files", "n2", True, "invalid"),
    ],
)
def test_which_faults_a_daemon_should_survive(effect, node, marks_exits, status, own_clients):
    evidence = run(*fault(effect), ("read", "ok"), Rule.DOWN_DAEMON.record("", node=node).to_note)
    expected, facts = ExpectedEvidence(marks_exits=marks_exits), {"own_clients": own_clients}
    verdict = Recovery().check(replace(evidence, expected=expected, facts=facts))
    assert (verdict.status, bool(verdict.warnings)) == (status, status == "valid")
