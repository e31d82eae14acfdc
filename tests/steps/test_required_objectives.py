"""Objectives of a block, a run and a system are judged, stored and repeated, in the simulator."""

import io
from dataclasses import replace

import pytest
from rich.console import Console

from splitbrain import Objectives, UsageError
from splitbrain.core.verdict import unknown
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.terminal.shrunk import show_shrunk
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.pytest_plugin.suite_entries import summarize_runs
from splitbrain.shrinking.stored_run import shrink
from splitbrain.system_under_test.reference.raft.system import RaftSystem

pytestmark = pytest.mark.thorough


class Hasty(RaftSystem):
    objectives = Objectives(p50_ms=0.001)


def test_a_block_has_neither_the_faults_around_it_nor_its_pauses(start):
    with start(rate=50) as cluster:
        cluster.wait_for_operations(40)
        with cluster.require(Objectives(max_failed=0), max_outage_s=1, min_throughput_share=0.3):
            with cluster.pause_load():
                cluster.sleep(5)
            cluster.wait_for_operations(80)
            cluster.packets("all", delay_ms=30)
            cluster.wait_for_operations(10)
        with cluster.kill("all"):
            cluster.sleep(0.5)
        with pytest.raises(UsageError, match="no operation 'raed'"):
            cluster.require(max_failed=0, f="raed")
        with pytest.raises(UsageError, match="f twice"):
            cluster.require(Objectives(max_failed=0, f="write"), f="read")

    assert cluster.result.verdicts["availability"].judges
    assert "max_failed 0 (limit 0)" in cluster.result.explanation
    assert cluster.result.impact.query("kind == 'kill' and period == 'during'").failed.item() > 0


def test_a_missed_objective_of_a_block_is_reported_checked_and_shrunk(start, tmp_path):
    with start(expect="long-outage") as cluster:
        cluster.packets("n1", delay_ms=1).heal()
        with cluster.require(max_outage_s=1), cluster.pause("all"):
            cluster.sleep(1.5)
        cluster.wait_for_operations(5)

    result = cluster.result.result
    (anomaly,) = result.verdicts["availability"].anomalies
    assert "in the block at test_required_objectives.py:" in anomaly.explanation
    assert check_path(result.path, CheckOptions()).verdicts["availability"].anomalies == (anomaly,)
    assert "unsent" in cluster.result.report
    assert 'id="impact"' in page(result)
    assert 'id="objectives"' in page(result)
    (entry,) = summarize_runs([result], None, ())
    assert [(item.name, item.status) for item in entry.objectives] == [("max_outage_s", "missed")]
    assert len(result_as_json(result)["impact"]) == len(result.impact)

    shrunk = shrink(result.path, store=tmp_path, monitor=NullMonitor())
    assert [step.kind for step in shrunk.result.plan.script.injects] == ["pause"]

    console = Console(file=io.StringIO(), width=200)
    verdicts = {**shrunk.result.verdicts, "stats": unknown("too little load")}
    show_shrunk(console, replace(shrunk, result=replace(shrunk.result, verdicts=verdicts)))
    assert "too little load" not in console.file.getvalue()


def test_a_test_without_load_is_judged_by_its_own_requests(start):
    with start(load=False) as cluster:
        client = cluster.client(cluster.leader())
        with cluster.require(max_outage_s=1):
            for value in range(5):
                client.write("k", value)
        client.read("k")
        with cluster.partition("n1"):
            cluster.sleep(0.1)

    assert cluster.result.verdicts["availability"].valid
    assert "read returned 4" in cluster.result.report
    assert "clients" not in cluster.result.explanation
    assert "group" not in cluster.result.report.split()


class Patient(RaftSystem):
    objectives = Objectives(max_outage_s=120, min_throughput_share=0.5)


def test_a_limit_that_cannot_fail_is_set_aside_only_if_it_is_the_systems(splitbrain):
    arguments = {"system": Patient, "cluster": "sim", "nodes": 3, "nemeses": [], "time_limit": 2}

    def list_statuses(run):
        return [limit["status"] for limit in run.verdicts["availability"].stats["objectives"]]

    run = splitbrain.run(**arguments)
    assert run.valid, run.explanation
    assert list_statuses(run) == ["not-applied", "not-applied"]

    run = splitbrain.run(**arguments, objectives=Objectives(max_outage_s=120))
    assert run.status == "unknown"
    assert list_statuses(run) == ["unknown", "not-applied"]


def test_a_run_overrides_the_objectives_of_its_system_also_in_a_replay(splitbrain):
    arguments = {"system": Hasty, "cluster": "sim", "nodes": 3, "nemeses": [], "time_limit": 2}
    assert splitbrain.run(**arguments).anomalies == ("high-latency",)

    run = splitbrain.run(**arguments, objectives=Objectives(p50_ms=1000))
    assert run.verdicts["availability"].valid
    replay = splitbrain.run(replay=run.result.path)
    assert replay.result.plan.objectives == Objectives(p50_ms=1000)
    assert replay.verdicts["availability"].valid
