"""Test how anomalies become findings, and what accepting one covers."""

from dataclasses import replace
from io import StringIO
from itertools import permutations
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from failing_runs import (
    ALL,
    BAD_CATCH_UP,
    LOCAL_READS,
    NO_SYNC,
    PLAN,
    POWER,
    accept,
    crash,
    hunted,
    missed,
    operation,
    run,
)
from hypothesis import given
from hypothesis import strategies as st
from rich.console import Console

from splitbrain.cli.web.summary_page import campaign_page
from splitbrain.core.evidence import Evidence
from splitbrain.core.exit_code import VALID
from splitbrain.core.findings import Needs, Symptom, Tally, Trigger
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import invalid
from splitbrain.engine.findings.grouping import Findings, Occurrence
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.report.exports.hunt_ci_files import write_ci_files
from splitbrain.engine.report.terminal.many_runs import show_many_runs
from splitbrain.engine.store.summary_file import SummaryFile


@pytest.mark.thorough
def test_each_cause_is_one_finding_in_any_order_of_the_runs():
    for runs in [*permutations([*NO_SYNC, *LOCAL_READS, BAD_CATCH_UP])][::17]:
        assert {finding.variant_name: len(finding.seeds) for finding in hunted(runs).findings} == {
            "lost-write-power-cut": 3,
            "stale-read-isolated-read": 2,
            "stale-read-lagging-node": 1,
        }


def test_crashes_with_different_signatures_are_different_findings():
    a, b = "panic, in a", "panic, in b"
    runs = [run(POWER, crash(a, 21), crash(b, 22)), run([("kill", "n1", 1, 2)], crash(a, 3))]
    assert {it.signature: it.seeds for it in hunted(runs).findings} == {a: [0, 1], b: [0]}


def test_a_stale_read_does_not_swallow_a_crash_after_the_same_fault():
    assert len(hunted([run(POWER, missed("stale-read", 10, 22), crash("torn", 21))]).findings) == 2


def test_a_refused_write_that_took_effect_is_one_finding_in_every_checker(tmp_path):
    seen = missed("failed-write-observed", 15, 20, outcome=Outcome.FAIL)
    first = run([("partition", "n1", 10, 30)], seen)
    second = replace(run(POWER, seen), verdicts={"causal": invalid([seen])})
    assert [it.seeds for it in hunted([first, second, *LOCAL_READS]).findings] == [[0, 1], [2, 3]]
    assert hunted([second], accepted=accept([first], tmp_path)).exit_code == VALID


def test_an_early_anomaly_does_not_hide_a_loss_in_a_later_power_cut():
    faults = [("pause", "n1", 10, 30), ("power", ALL, 52, 60)]
    both = run(faults, missed("stale-read", 15, 20), missed("lost-write", 50, 70))
    assert len(hunted([both]).findings) == 2


def test_losses_in_a_crash_are_one_finding_whatever_else_happened(tmp_path):
    faults = [("pause", ALL, 8, 11), ("kill", ALL, 12, 20), ("pause", "n1", 21, 30)]
    runs = [
        run(faults, missed("lost-element", 10, 40)),
        run(faults, missed("lost-element", 10, 22, outcome=Outcome.INFO)),
        run(faults[1:], missed("stale-read", 10, 22)),
    ]
    assert [finding.name for finding in hunted(runs).findings] == ["lost-element"]
    [accepted] = accept(runs[:1], tmp_path)
    assert accepted.avoid == ("ends-process",)
    assert hunted(runs, accepted=[accepted]).exit_code == VALID


def test_the_last_power_cut_is_not_blamed_for_what_was_lost_before_it():
    lost = missed("lost-write", 10, 22)
    lost = replace(lost, operations=(*lost.operations, operation("n3", 90)))
    [incident] = split_into_incidents(
        run([("partition", "n2", 8, 20), ("power", ALL, 70, 80)], lost)
    )
    assert incident.triggers == (Trigger.OUTAGE,)


def test_shrinking_joins_findings_that_need_the_same():
    findings = hunted([LOCAL_READS[0], BAD_CATCH_UP]).findings
    _, second = findings
    [incident] = split_into_incidents(LOCAL_READS[1])
    needs = Needs(incident.suspects[:1], Tally(4, 4), Tally(0, 4))
    second.record_shrink_result(
        second.example, StoredFailure(plan=PLAN, path=Path("small"), needs=needs, incident=incident)
    )
    findings.regroup(second)
    [entry] = findings.summaries()
    assert (entry.seeds, entry.stored) == ([0, 1], {1: "small"})
    assert str(entry.needs) == "needs a pause of one node: 4 of 4 runs with it, 0 of 4 without"


SYMPTOMS = [
    Symptom("linearizable", "lost-write"),
    Symptom("set", "stale-read"),
    Symptom("raft", "double-vote"),
    Symptom("recovery", "no-recovery"),
]


@st.composite
def incidents(draw):
    symptoms = draw(st.sets(st.sampled_from(SYMPTOMS), max_size=2))
    if not symptoms or draw(st.booleans()):
        symptoms.add(Symptom("logs", "crash-in-log", draw(st.sampled_from("abc"))))
    triggers = draw(st.lists(st.sampled_from([*Trigger][-5:]), min_size=1, unique=True))
    return Incident(symptoms=tuple(sorted(symptoms, key=lambda it: it.rank)), triggers=(*triggers,))


@given(st.lists(incidents(), max_size=10))
def test_grouping_hides_no_run_anomaly_or_crash(drawn):
    findings = Findings()
    for seed, incident in enumerate(drawn):
        findings.add(Occurrence(incident, replace(PLAN, seed=seed), Path(str(seed))))
    entries = findings.summaries()
    assert len({entry.name for entry in entries}) == len(entries)
    for seed, incident in enumerate(drawn):
        [entry] = [entry for entry in entries if seed in entry.runs]
        assert {str(it.failure) for it in incident.symptoms} <= {str(entry.failure), *entry.also}
        assert incident.signature is None or entry.signatures == [incident.signature]


def test_every_report_has_the_findings_and_marks_what_is_untested(tmp_path):
    hunt = hunted([*NO_SYNC, *LOCAL_READS], tmp_path, accept(NO_SYNC, tmp_path))
    summary, file = hunt.summary(), SummaryFile(tmp_path, PLAN)
    file.write(summary)
    console = Console(file=StringIO(), width=100)
    show_many_runs(console, summary)
    write_ci_files(summary, "mydb", markdown=tmp_path / "a.md", junit=tmp_path / "a.xml")
    marked_up = [
        campaign_page(file.path),
        *((tmp_path / it).read_text() for it in ("a.md", "a.xml")),
    ]
    for text in (console.file.getvalue(), *marked_up):
        plain = text.replace("\\", "")
        assert "suspected, not tested: a partition of one node" in plain
        assert plain.index("in 2 of 5 runs") < plain.index("in 3 of 5 runs, accepted")
    assert not any("<b>7" in text for text in marked_up)
    suite = ET.parse(tmp_path / "a.xml").getroot()
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == [*"3101"]


@pytest.mark.thorough
def test_the_fixture_hunts(splitbrain):
    small = {"cluster": "sim", "nodes": 3, "time_limit": 4, "rate": 40, "workers": 1, "seed": 1}
    hunt = splitbrain.hunt(
        system="raft",
        workload="register",
        nemeses=["kill"],
        options={"bugs": ["early-apply"]},
        checker="raft",
        duration="5m",
        fail_fast=True,
        no_shrink=True,
        **small,
    )
    assert not hunt.valid
    assert not hunt
    assert hunt.findings[0].name in hunt.explanation


@pytest.mark.parametrize(
    ("way", "victim"),
    [("peers", "the leader"), ("clients", "the busiest node"), ("turn", "one node")],
)
def test_a_node_is_called_the_leader_only_if_something_showed_that(way, victim):
    aimed = {"nodes": ["n1"], "fault": {"target": "leader"}}
    event = FaultEvent(fault="k", kind="kill", state=FaultState.ACTIVE, time_ns=10, resolved=aimed)
    evidence = Evidence(faults=((0, event),), facts={"observed": {"guesses": {way: 3}}})
    [incident] = split_into_incidents(replace(BAD_CATCH_UP, evidence=evidence))
    assert [str(suspect) for suspect in incident.suspects] == [f"a crash of {victim}"]


def test_damaged_files_stay_the_suspect_for_a_loss_many_faults_later():
    stops = [("stop", "n3", at, at + 2) for at in range(10, 60, 10)]
    result = run([("corruption", "n1", 2, 3), *stops], missed("lost-element", 45, 70))
    [entry] = hunted([result]).summary().failures
    assert entry.suspects[0].kind == "corruption"
    assert [*entry.triggers] == ["corruption"]
