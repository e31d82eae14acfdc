"""A workload leaves out what a system does not have, if it can do without."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

MEMORY = Path(__file__).parents[2] / "testdata" / "plugins" / "memory.py"
PLAN = Plan(
    system=f"{MEMORY}:Plain",
    workload="register",
    cluster=f"{MEMORY}:MemoryCluster",
    nemeses=("kill",),
    node_count=3,
    time_limit_s=1.5,
    interval_s=0.6,
    seed=3,
)


@pytest.mark.thorough
@pytest.mark.parametrize("system", ["Plain", "Declared"])
def test_a_system_that_reads_and_writes_gets_no_compare_and_set(
    tmp_path: Path, system: str
) -> None:
    plan = replace(PLAN, system=f"{MEMORY}:{system}")
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert result.failure is None
    assert result.evidence.history is not None
    assert set(result.evidence.history.functions) == {"read", "write"}
    assert result.status is Status.VALID, {k: v.reasons for k, v in result.verdicts.items()}


@pytest.mark.thorough
def test_the_default_recovery_bound_is_reported(tmp_path: Path) -> None:
    recovery = execute(PLAN, store=tmp_path, monitor=NullMonitor()).verdicts["recovery"]
    assert recovery.status is Status.VALID
    assert recovery.stats["bound_s"] == 30.0
    assert recovery.stats["bound_set_by"] == "default"


@pytest.mark.parametrize(
    ("system", "why"),
    [("Plain", "plain does not speak "), ("Declared", "'deletions' needs the operation 'delete'")],
)
def test_an_operation_that_the_system_lacks_is_reported_before_the_run(
    system: str, why: str
) -> None:
    with pytest.raises(UsageError, match=why):
        prepare(replace(PLAN, system=f"{MEMORY}:{system}", workload="deletions"))
