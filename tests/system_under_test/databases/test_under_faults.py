"""Each database is killed and partitioned under load, comes back, and is not accused wrongly.

Real databases have real defects, and a test must not fail when it meets one. So the faults hit one
node at a time, the settings are safe ones, and anomalies that a known finding explains are allowed.
"""

from dataclasses import replace
from pathlib import Path

import pytest
from one_node import require_packages

from splitbrain import catalog
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan

DATABASES = sorted({finding.system for finding in catalog.findings()})
CONTROLS = {
    "cassandra": "cassandra-quorum-control",
    "galera": "galera-flushed-control",
    "kafka": "kafka-acks-control",
    "mongodb": "mongodb-majority-control",
    "mysql": "mysql-group-before-control",
    "nats": "nats-log-control",
    "patroni": "patroni-synchronous-control",
    "rabbitmq": "rabbitmq-quorum-control",
}
"""The controls whose workload and settings are used. Other databases run with their defaults."""
# Both hit one node, so that the others keep a majority however long it takes to rejoin. The kill
# comes last, since healing it waits until the daemon is ready.
FAULTS = (
    Fault(id="partition", kind="partition", start=At(8.0), duration_s=8.0, target=["n3"]),
    Fault(
        id="kill",
        kind="kill",
        start=After("partition", delay_s=12.0, healed=True),
        duration_s=4.0,
        target=["n3"],
    ),
)


def run_under_faults(system: str, store: Path) -> RunResult:
    options = PlanOptions(
        cluster="embedded",
        system=system,
        nemeses=(),
        node_count=3,
        time_limit_s=40.0,
        rate_hz=20.0,
        seed=1,
    )
    if system in CONTROLS:
        control = catalog.finding(CONTROLS[system])
        options = replace(options, workload=control.workload, options=control.options)
    plan = replace(make_plan(options), schedule=Schedule(FAULTS))
    require_packages(catalog.system(system, plan.options, seed=1))
    result = execute(plan, store=store, monitor=NullMonitor())
    assert result.failure is None
    explained = {failure for known in result.known_findings for failure in known.failures}
    for checker, anomaly in found_anomalies(result.verdicts):
        assert f"{checker}: {anomaly.name}" in explained, f"{result.path}: {anomaly.explanation}"
    return result


@pytest.mark.embedded
@pytest.mark.slow("CI has a valid run of each database, and these faults with etcd and Raft")
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("system", DATABASES)
def test_kill_and_partition(system: str, tmp_path: Path) -> None:
    result = run_under_faults(system, tmp_path)
    if result.status is Status.UNKNOWN:  # a busy machine; an accusation has failed the test by now
        result = run_under_faults(system, tmp_path)
    assert result.status is not Status.UNKNOWN, result.path
    lives = fault_lives(result.evidence.faults)
    assert {life.id: life.took_hold or life.reason for life in lives} == {
        "partition": True,
        "kill": True,
    }
    assert all(life.is_healed for life in lives)


def test_no_database_is_left_out(repository: Path) -> None:
    systems = repository.glob("system_under_test/databases/*/system.py")
    assert {path.parent.name for path in systems} | {"patroni"} == set(DATABASES)
