"""The deletes that `register` adds by itself spoil no verdict of a correct system."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.core.run import Plan
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.generators.limits import limit
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.workloads.register import Register

MEMORY = Path(__file__).parents[1] / "testdata" / "plugins" / "memory.py"
OWN = Path(__file__).with_name("deleting_stores.py")
PLAN = Plan(
    system=f"{OWN}:Store",
    workload="register",
    cluster=f"{MEMORY}:MemoryCluster",
    parameters={"ops_per_key": 24, "deletes": 6},
    node_count=1,
    concurrency=2,
    time_limit_s=30.0,
    rate_hz=5000.0,
    seed=1,
)


@pytest.mark.parametrize(
    ("system", "deletes"),
    [
        ("Store", True),
        ("WithChecker", False),
        ("PlainRedis", True),
        ("InHashes", False),
        ("InDeletingHashes", True),
    ],
)
def test_users_checkers_and_clients_get_no_deletes_that_they_do_not_expect(system, deletes):
    experiment = prepare(replace(PLAN, system=f"{OWN}:{system}")).experiment
    assert ("delete" in experiment.vocabulary) is deletes


@pytest.mark.thorough
@pytest.mark.parametrize("answer", ["refusal", "value", "applied"])
def test_no_answer_of_a_delete_is_held_against_the_system(tmp_path, monkeypatch, answer):
    main = Register.main
    monkeypatch.setattr(Register, "main", lambda self, load: limit(main(self, load), 1000))
    run = execute(replace(PLAN, options={"answer": answer}), store=tmp_path, monitor=NullMonitor())
    assert run.evidence.history.is_f("delete").sum() > 20
    assert not found_anomalies(run.verdicts)
    assert not [one.reasons for name, one in run.verdicts.items() if one.reasons and name != "logs"]
    assert any("no delete ever" in line for line in run.warnings) == (answer == "refusal")
