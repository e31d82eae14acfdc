"""Test that a client that was written for another workload is never an anomaly."""

from dataclasses import replace

import pytest
from sickly_store import sickly_plan

from splitbrain import catalog
from splitbrain.core.history import History
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.client_fit import explain_unfit_client
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.runs.simulate import simulate

WITH_READS = [name for name in catalog.WORKLOADS if "read" in catalog.workload(name).vocabulary]


@pytest.mark.thorough
@pytest.mark.parametrize("workload", sorted({*WITH_READS} - {"bank"}))
def test_the_client_of_a_bank_is_not_accused_in_another_workload(workload):
    run = simulate(sickly_plan("other-client", workload=workload))
    assert run.status is Status.UNKNOWN, run.verdicts
    reason = explain_unfit_client(run.verdicts)
    assert reason.startswith("the client does not fit this workload")
    if workload == "accounts":
        assert "TypeError" in reason
        assert "sickly_store.py, line" in reason


def test_wrong_results_among_right_ones_are_anomalies():
    evidence = simulate(sickly_plan()).evidence
    history = History.of(
        replace(item, result={"0": 10}) if item.f == "read" and item.result and row % 2 else item
        for row, item in enumerate(evidence.history)
    )
    verdicts = judge_all([catalog.checker("linearizable", {})], replace(evidence, history=history))
    assert verdicts["linearizable"].status is Status.INVALID
