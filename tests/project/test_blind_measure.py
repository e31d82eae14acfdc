"""`make blind` hunts every mistake of its store, and counts only what checkers report."""

import json
import re
import runpy

import pytest

from splitbrain.core.verdict import Status
from splitbrain.store.summary_file import HuntedFailure, HuntSummary


@pytest.fixture
def measure(repository):
    return runpy.run_path(str(repository / "benchmarks/blind/measure.py"))


def test_the_tables_list_each_mistake_once(measure, repository):
    source = (repository / "benchmarks/blind/store/mistakes.go").read_text()
    seen, unseen = measure["groups"]().values()
    assert sorted(seen + unseen) == sorted(re.findall(r'mistake\("(.+)"\)', source))
    assert len(seen) == 2 * len(unseen)


@pytest.mark.parametrize(("checker", "exit_code", "found"), [("set", 1, "lost"), ("", 255, "")])
def test_a_failure_of_the_harness_is_not_found(measure, checker, exit_code, found):
    failures = [HuntedFailure(checker=checker, anomaly="lost")]
    summary = HuntSummary(counts={Status.INVALID: 1}, failures=failures, ended=None)
    result = measure["result_of"](json.dumps(summary.to_value()), exit_code)
    assert (result.anomalies, bool(result.error)) == (found, not found)


def test_a_hunt_without_a_summary_has_failed(measure):
    assert measure["result_of"]("", 1).error
