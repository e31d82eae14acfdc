"""The page of a hunt, and the lines that it shares with the terminal."""

import shutil
from dataclasses import replace

import pytest
from command_line import run_cli

from splitbrain import catalog
from splitbrain.analysis.coverage import summary as coverage
from splitbrain.core.clues import Clue, Clues
from splitbrain.core.verdict import Status
from splitbrain.engine.report.findings import design_lines
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary, SummaryFile, page_of
from splitbrain.runs.execute import execute

LINE = "<script>cannot `open`</script>"


def hunt_of(*failures: HuntedFailure, **given) -> HuntSummary:
    return HuntSummary(counts={Status.INVALID: 1}, failures=failures, ended="over", runs=1, **given)


@pytest.mark.thorough
def test_the_page_draws_a_finding_and_keeps_its_evidence_when_the_run_is_gone(tmp_path):
    bug = catalog.bug("stale-read")
    plan = replace(catalog.plan_of_bug(bug, seed=1, cluster="sim"), bug=None)
    run = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    finding = HuntedFailure(
        name="stale",
        checker=bug.checker,
        anomaly=bug.anomaly,
        seeds=[1],
        stored={1: f"elsewhere/{run.path.parent.name}/{run.path.name}"},
        happened=["1.5 s  n1 was cut off"],
        clues=Clues(logs=(Clue(time_ns=None, nodes=("n1",), text=LINE),)),
    )
    file = SummaryFile(tmp_path / "store", replace(plan, workload="hunt"))
    file.write(hunt_of(finding))
    shown = run_cli("show", file.path.name, "--html", cwd=file.path.parent)
    assert shown.stdout == f"{page_of(file.path)}\n"
    page = page_of(file.path).read_text()
    assert 'class="bars"' in page
    assert f'href="../{run.path.parent.name}/{run.path.name}/report.html"' in page
    assert 'href="/' not in page
    shutil.rmtree(run.path)
    run_cli("show", str(file.path), "--html")
    page = page_of(file.path).read_text()
    assert "n1 was cut off" in page
    assert "&lt;script&gt;cannot" in page
    assert not [markup for markup in ("<script", 'href="..', 'class="bars"') if markup in page]
    assert f"n1: {LINE}" in run_cli("show", str(file.path)).stdout
    assert '"happened"' in run_cli("show", str(file.path), "--json").stdout


@pytest.mark.parametrize(
    ("observed", "line"),
    [
        ({"design": "no leader (a guess)"}, "assumed design: no leader (a guess)"),
        ({"design of data": "no leader"}, "assumed design of data: no leader"),
        (
            {"leader": coverage.REPORTED_LEADER},
            "assumed design: a leader, as the system reports it",
        ),
        ({}, "assumed design: not known; faults were planned as for an elected leader"),
    ],
)
def test_a_planned_hunt_names_the_design_that_it_assumed(observed, line):
    situations = [coverage.Covered("crash", "leader", "serving", 1)]
    tested = coverage.Tested(observed=observed, situations=situations)
    assert [*design_lines(hunt_of(tested=tested))] == [line]
    assert not [*design_lines(hunt_of())]
