"""Stops that needed SIGKILL: when they are an anomaly, and when a warning."""

from dataclasses import replace

import pytest

from splitbrain.analysis.controller_pause import overload_note
from splitbrain.checkers.every_run.faults import Faults
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.forced_stop import ForcedStop
from splitbrain.core.journal import FaultEvent, Phase, encode, read_record
from splitbrain.core.system import DaemonSpec
from splitbrain.core.verdict import Status
from splitbrain.engine.report.explanation.fault_effect import effect_on
from splitbrain.engine.verdicts.overload import withdraw_overload_anomalies

S = 1_000_000_000


def make_fault(kind, node, start_s, end_s, forced_stops=()):
    names = {"fault": f"{kind}-{node}", "kind": kind}
    return [
        FaultEvent(**names, state="injecting", time_ns=start_s * S, resolved={"nodes": [node]}),
        FaultEvent(**names, state="active", time_ns=start_s * S, forced_stops=forced_stops),
        FaultEvent(**names, state="healed", time_ns=end_s * S),
    ]


def make_stop(node="n1", *, is_declared=True, kind="stop"):
    times = {"signalled_ns": 10 * S, "killed_ns": 15 * S}
    stop = ForcedStop(node=node, daemon="db", grace_s=5, is_declared=is_declared, **times)
    return make_fault(kind, node, 10, 20, (stop,))


def make_evidence(events):
    stored = [read_record(encode(event), 0)[0] for event in events]
    return Evidence(faults=tuple(enumerate(stored)), phases=((0, Phase(name="main", time_ns=0)),))


@pytest.mark.parametrize("kind", ["stop", "upgrade", "mine"])
def test_exceeding_a_declared_period_is_an_anomaly_in_any_fault(kind):
    verdict = Faults().check(make_evidence(make_stop(kind=kind)))
    assert verdict.judges
    assert [anomaly.name for anomaly in verdict.anomalies] == ["slow-shutdown"]


def test_exceeding_the_default_period_is_one_warning_for_all_nodes():
    events = make_stop("n1", is_declared=False) + make_stop("n2", is_declared=False)
    verdict = Faults().check(make_evidence(events))
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    (warning,) = verdict.warnings
    assert "db on n1, n2 needed SIGKILL after 5 s" in warning


@pytest.mark.parametrize(
    ("other_fault", "is_excused"),
    [
        (("disk", "n1", 5, 12), True),
        (("stress", "n1", 5, 30), True),
        (("disk", "n2", 5, 30), False),
        (("disk", "n1", 5, 9), False),
        (("disk", "n1", 16, 30), False),
        (("partition", "n1", 5, 30), False),
    ],
)
def test_only_a_fault_that_slows_the_stopping_node_excuses_it(other_fault, is_excused):
    verdict = Faults().check(make_evidence(make_stop() + make_fault(*other_fault)))
    assert verdict.valid == is_excused
    assert bool(verdict.warnings) == is_excused


def test_overload_makes_a_slow_shutdown_unknown():
    evidence = replace(make_evidence(make_stop()), notes=((9, overload_note(10 * S, 14 * S)),))
    verdict = withdraw_overload_anomalies(Faults().check(evidence), evidence)
    assert verdict.status is Status.UNKNOWN
    assert "SIGKILL" in " ".join(verdict.reasons)


def test_stories_name_the_sigkill():
    (fault,) = fault_lives(enumerate(make_stop()))
    assert effect_on(fault, "n1") == "was stopped (SIGKILL after 5 s)"
    assert effect_on(fault, "n2") == "was stopped"


@pytest.mark.parametrize("grace_s", [0, -1, "5", True, float("nan"), float("inf")])
def test_an_impossible_period_is_refused(grace_s):
    with pytest.raises(UsageError, match="grace_s"):
        DaemonSpec(name="db", argv=("/bin/db",), grace_s=grace_s)
