"""Reports say what kind a known finding is, and give a next step that fits it."""

from dataclasses import replace
from pathlib import Path

import pytest
from failing_runs import ALL, crash, hunted, missed, run

from splitbrain import catalog
from splitbrain.core.evidence import VERSION_FACT, Log
from splitbrain.engine.findings.explained import match_known_findings
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.next_steps import next_commands
from splitbrain.engine.report.overview import hunt_overview
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.store.summary_file import SummaryFile, read_summary


def fail(system, version, kind, anomaly):
    result = run([(kind, "n2", 12, 20)], missed(anomaly, 10, 22))
    plan = replace(result.plan, system=system)
    log = Log(node="n1", daemon="db", text="* MASTER MODE enabled")
    evidence = replace(result.evidence, facts={VERSION_FACT: version}, logs=(log,))
    return replace(result, known_findings=match_known_findings(plan, result.verdicts, evidence))


@pytest.mark.parametrize(
    ("failure", "label", "remedy"),
    [
        (
            ("nats", "2.9.10", "pause", "lost-update"),
            "a defect, fixed in 2.9.21",
            "--release 2.9.21",
        ),
        (("etcd", "3.5.9", "pause", "stale-read"), "a defect, fixed in 3.4.42", "--release 3.5.28"),
        (("hazelcast", "", "partition", "lost-write"), "documented behaviour", "--option cp=true"),
        (("redis", "7.0.15", "partition", "lost-write"), "documented behaviour", None),
    ],
)
def test_the_next_step_is_the_fix_or_the_option_or_else_to_accept(failure, label, remedy, tmp_path):
    result = fail(*failure)
    [finding] = result.known_findings
    hunt = hunted([result])
    hunt.failures[0].why_not_shrunk = "a finding explains it"
    file = SummaryFile(tmp_path, hunt.plan_for_summary)
    file.write(hunt.summary())

    overview = hunt_overview(read_summary(file.path)[1], Path("store"), UNICODE)
    [item] = overview.items
    assert f"known: {label}" in item.title
    assert item.notes[0].startswith(finding.claim)
    assert not any("not shrunk" in note for note in item.notes)

    after_run = next_commands(result, subject_of(result), UNICODE).get("next")
    if remedy is None:
        assert overview.commands["next"] == f"splitbrain accept {finding.name} --reason TEXT"
        assert after_run is None
    else:
        assert overview.commands["next"] == f"splitbrain run --replay {finding.name} {remedy}"
        assert after_run.endswith(remedy)


@pytest.mark.parametrize(("version", "more"), [("2.9.25", ("--release", "2.10.0")), ("2.10.1", ())])
def test_an_option_comes_with_a_release_that_has_it(version, more):
    result = run([("power", ALL, 12, 20)], missed("lost-write", 10, 22))
    evidence = replace(result.evidence, facts={VERSION_FACT: version})
    [finding] = match_known_findings(replace(result.plan, system="nats"), result.verdicts, evidence)
    assert finding.remedy == ("--option", "sync_always=true", *more)


def test_a_new_finding_comes_before_a_worse_one_that_is_known():
    runs = [fail("redis", "", "partition", "lost-write"), run([], crash("no term", 5))]
    assert hunted(runs).summary().by_urgency[0].signatures == ["no term"]


@pytest.mark.thorough
def test_a_fix_is_suggested_only_if_the_system_can_fetch_it():
    for finding in catalog.findings():
        if finding.repaired_in and finding.can_fetch_fix:
            assert catalog.system(finding.system, finding.options, seed=0).releases, finding.name
            assert all(release[0].isdigit() for release in finding.repaired_in), finding.name
