"""`make blind` hunts every mistake of its store, and counts only what checkers report."""

import json
import re
import runpy

import pytest

from splitbrain.core.journal import MAGIC, FaultEvent, FaultState, encode
from splitbrain.core.verdict import Status
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary


@pytest.fixture
def measure(repository, monkeypatch):
    monkeypatch.syspath_prepend(repository / "benchmarks")  # restores the path afterwards
    return runpy.run_path(str(repository / "benchmarks/blind/measure.py"))


@pytest.fixture
def result_of(repository):
    return runpy.run_path(str(repository / "benchmarks/measured_hunts.py"))["result_of"]


def test_the_tables_list_each_mistake_once(measure, repository):
    source = (repository / "benchmarks/blind/store/mistakes.go").read_text()
    groups = measure["groups"]()
    seen, unseen, races = groups["seen"], groups["unseen"], groups["races"]
    assert sorted(seen + unseen) == sorted(re.findall(r'mistake\("(.+)"\)', source))
    assert len(seen) == 2 * len(unseen)
    for store in ("roles", "quorum", "bank"):
        source = (repository / "benchmarks/blind" / store / "mistakes.go").read_text()
        assert groups[store] == re.findall(rf'"({store}-[a-z])"', source)
    files = (
        repository / "benchmarks/blind" / name for name in ("engine/main.go", "table/server.c")
    )
    source = "".join(file.read_text() for file in files)
    assert sorted(races) == sorted(re.findall(r'"((?:engine|table)-[a-z-]+)"', source))


def test_a_fault_for_the_leader_must_hit_the_primary_of_its_time(measure, tmp_path):
    for node, epoch, time_ns in [("n2", 1, 10), ("n3", 3, 30), ("n4", 2, 35)]:
        log = tmp_path / "logs" / node / "data.log"
        log.parent.mkdir(parents=True)
        log.write_text(f"primary of epoch {epoch} at monotonic_ns={time_ns}\n")
    journal = MAGIC
    faults = [(20, "leader", "n2"), (25, "one", "n4"), (40, "leader", "n2"), (50, "leader", "n3")]
    faults.insert(0, (5, "leader", "n4"))  # the primary of an earlier run is not known
    for time_ns, target, node in faults:
        event = FaultEvent(
            fault=f"kill-{time_ns}",
            kind="kill",
            state=FaultState.INJECTING,
            time_ns=time_ns,
            resolved={"fault": {"target": {"role": "data", "nodes": target}}, "nodes": [node]},
        )
        journal += encode(event)
    (tmp_path / "journal").write_bytes(journal)
    assert measure["leader_hits"]([tmp_path]) == [True, False, True]


@pytest.mark.parametrize(("checker", "exit_code", "found"), [("set", 1, "lost"), ("", 255, "")])
def test_a_failure_of_the_harness_is_not_found(result_of, checker, exit_code, found):
    failures = [HuntedFailure(checker=checker, anomaly="lost")]
    summary = HuntSummary(counts={Status.INVALID: 1}, failures=failures, ended=None)
    result = result_of(json.dumps(summary.to_value()), exit_code)
    assert (result.anomalies, bool(result.error)) == (found, not found)


def test_a_hunt_without_a_summary_has_failed(result_of):
    assert result_of("", 1).error


@pytest.mark.parametrize(
    ("found", "median"),
    [((True, True, True), "20 s"), ((False, True, True), "30 s"), ((False, False, True), "none")],
)
def test_a_miss_counts_as_slower_than_any_finding(measure, found, median):
    results = [
        measure["Result"](findings=[{"anomaly": "lost"}] * is_found, elapsed_s=elapsed_s)
        for is_found, elapsed_s in zip(found, (10, 20, 30), strict=True)
    ]
    assert measure["describe_median_time"](results).startswith(median)
