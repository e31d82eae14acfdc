"""Correct servers with unusual habits are valid, and one that cannot read its old keys is not."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

pytestmark = pytest.mark.embedded

FILE = Path(__file__).parents[1] / "testdata/plugins/quirky.py"
PLAN = Plan(
    system=f"{FILE}:Quirky",
    workload="register",
    nemeses=(),
    node_count=1,
    time_limit_s=4.0,
    rate_hz=100.0,
    overtime=True,
)
KILL = Fault(id="kill", kind="kill", start=At(1.0), duration_s=0.5, target=["n1"])
CUT = Fault(id="cut", kind="partition", start=At(1.0), duration_s=0.5, target=["n1"])
LAST_KILL = Fault(id="kill", kind="kill", start=At(1.3), target=["n1"])


@pytest.fixture
def run(tmp_path):
    def run(fault, **changes):
        plan = replace(PLAN, schedule=Schedule((fault,)), **changes)
        return execute(plan, store=tmp_path, monitor=NullMonitor())

    return run


def test_the_floor_of_a_workload_counts_without_a_checker_for_it():
    checkers = prepare(replace(PLAN, workload=f"{FILE}:Audited")).checkers
    (stats,) = (checker for checker in checkers if checker.name == "stats")
    assert stats.parameters() == {"floor_during": 7, "floor_after": 2}


@pytest.mark.slow("other cases in CI take all its branches")
def test_old_keys_that_a_workloads_own_read_cannot_read(run):
    options = {"quirk": "loses-index", "bound_s": 3.0}
    result = run(KILL, workload=f"{FILE}:Audited", rate_hz=20.0, options=options)
    (anomaly,) = result.verdicts["recovery"].anomalies
    assert anomaly.name == "unavailable-key"
    assert "dangling index entry" in anomaly.explanation


@pytest.mark.slow("CI has the server that warms up after the same kill", but=["warms-up"])
@pytest.mark.parametrize("quirk", ["warms-up", "slow"])
def test_a_server_that_needs_time_after_the_last_kill(run, quirk):
    result = run(LAST_KILL, time_limit_s=2.5, options={"quirk": quirk})
    assert result.valid, result.verdicts


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_server_that_stops_at_a_disk_error(run):
    full = {"shape": "full"}
    result = run(Fault(id="disk", kind="disk", start=At(1.0), target=["n1"], params=full))
    assert result.valid, result.verdicts


@pytest.mark.slow("other cases in CI take all its branches", but=["cut off"])
@pytest.mark.parametrize("fault", [KILL, CUT], ids=["killed", "cut off"])
def test_an_application_whose_only_database_is_out(run, fault):
    result = run(fault, system=f"{FILE}:Application", node_count=2)
    assert result.valid, result.verdicts
    assert "nothing-could-serve" in {record.rule for record in result.verdicts["stats"].rules}


@pytest.mark.slow("other cases in CI take all its branches", but=["syncs-valid"])
@pytest.mark.parametrize(("quirk", "status"), [("syncs", "valid"), ("syncs-again", "invalid")])
def test_a_server_must_not_just_retry_a_failed_fsync(run, quirk, status):
    fault = Fault(id="fsync", kind="fsync", start=At(1.0), duration_s=1.0, target=["n1"])
    result = run(fault, options={"quirk": quirk})
    assert result.status.value == result.verdicts["linearizable"].status.value == status
