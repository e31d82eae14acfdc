"""Every system with its default settings is valid on its workloads without faults.

The same holds for each isolation level that a database has as an option, and its commands of
administration work. The matrix is long: choose a part by `-k postgres`, or `-k 'galera and bank'`.
Consecutive cases of one database share its cluster; see `tests/support/shared_cluster.py`.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Literal, get_args, get_type_hints

import missing_driver
import pytest
from one_node import require_packages
from shared_cluster import SharedCluster

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import found_anomalies
from splitbrain.core.workload import Load
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.checked_level import with_level
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.kept_hosts import has_keys
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.vocabulary import select_supported_operations

VARIANTS = {"quorum-register", "causal-chains", "long-fork", "monotonic"}
"""These use the same clients as other workloads, so only systems that start at once run them."""
QUICK_TO_START = {"raft", "store", "actors", "etcd", "nats"}
TRANSACTIONS = ("list-append", "bank")
"""The workloads with which each isolation level runs."""
NODES = {
    **dict.fromkeys(("postgres", "rabbitmq"), 2),
    **dict.fromkeys(("etcd", "nats", "patroni", "redis", "zookeeper"), 3),
}
"""Fewer nodes start sooner, and are enough without faults."""

DEPLOYED = [name for name in missing_driver.SYSTEMS if not name.endswith("-protocol")]
IN_CI = {
    "cassandra": "counter",
    "etcd": "watch",
    "galera": "bank",
    "hazelcast": "mutex",
    "kafka": "log",
    "mongodb": "cart",
    "mysql": "deletions",
    "nats": "set",
    "patroni": "register",
    "postgres": "list-append",
    "rabbitmq": "queue",
    "redis": "unique-ids",
    "zookeeper": "leases",
}
"""The workload with which CI runs each database."""


@pytest.fixture(scope="module")
def shared() -> Iterator[SharedCluster]:
    with closing(SharedCluster()) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def _nothing_left() -> None:
    """Switch off the check of conftest.py: these hosts outlive a case. `close` checks instead."""


def plan_of(system: str, workload: str, **options: Value) -> Plan:
    plan = PlanOptions(
        cluster="embedded",
        system=system,
        workload=workload,
        nemeses=(),
        node_count=NODES.get(system),
        time_limit_s=8.0,
        rate_hz=50.0,
        seed=1,
        options=options,
    )
    return make_plan(plan)


def supported_workloads(system: str, **options: Value) -> Sequence[str]:
    """Return the workloads of the catalogue that a system supports, and promises something to."""
    if system == "maelstrom":  # it has no program by default
        return []
    built = catalog.system(system, options, seed=1)
    cluster = catalog.cluster("embedded", node_count=3)
    load = Load(seed=1, nodes=cluster.topology.nodes, concurrency=10, time_limit_s=8.0)

    def is_supported(name: str) -> bool:
        workload = catalog.workload(name)
        try:
            select_supported_operations(workload, built, cluster)
            *_, unpromised = with_level(built, workload, load, cluster.topology)
        except UsageError:
            return False
        return unpromised is None

    # A workload without keys needs an empty database, so it comes first, which saves a start.
    supported = filter(is_supported, catalog.WORKLOADS)
    return sorted(supported, key=lambda name: has_keys(catalog.workload(name).vocabulary))


def distinct_workloads(system: str) -> Sequence[str]:
    if system == "patroni":  # it has the clients of postgres
        return ["register", "list-append"]
    return [
        it for it in supported_workloads(system) if it not in VARIANTS or system in QUICK_TO_START
    ]


def isolation_levels(system: str) -> Sequence[str]:
    """Return the values of a system's option `isolation`, if it has one."""
    kind = get_type_hints(type(catalog.system(system, {}, seed=1))).get("isolation")
    return get_args(kind) if getattr(kind, "__origin__", None) is Literal else ()


def by_isolation() -> Iterator[tuple[str, str, str]]:
    """Yield each system, level and workload that `test_defaults_are_valid` does not run."""
    for system in DEPLOYED:
        for level in isolation_levels(system):
            is_default = level == catalog.system(system, {}, seed=1).isolation
            tested = distinct_workloads(system) if is_default else ()
            for workload in supported_workloads(system, isolation=level):
                if workload in TRANSACTIONS and workload not in tested:
                    yield system, level, workload


def run(shared: SharedCluster, plan: Plan, store: Path) -> None:
    """Execute a plan, and show the verdicts unless the run is valid."""
    require_packages(catalog.system(plan.system, plan.options, seed=plan.seed))
    result = shared.execute(plan, store)
    assert result.failure is None
    found = {
        name: (verdict.status.value, verdict.reasons, verdict.anomalies[:1])
        for name, verdict in result.verdicts.items()
        if not verdict.valid
    }
    assert result.valid or is_repaired_later(result), found


def is_repaired_later(result: RunResult) -> bool:
    """Return whether a run shows only defects that later releases do not have."""
    repaired = {
        one for known in result.known_findings if known.repaired_in for one in known.failures
    }
    shown = {f"{checker}: {one.name}" for checker, one in found_anomalies(result.verdicts)}
    return bool(shown) and shown <= repaired


@pytest.mark.embedded
@pytest.mark.slow(
    "CI has one workload of each database, and the data types of all",
    but=[f"{name}-{IN_CI[name]}" for name in DEPLOYED if name in IN_CI],
)
@pytest.mark.parametrize(
    ("system", "workload"),
    [(name, item) for name in DEPLOYED for item in distinct_workloads(name)],
)
def test_defaults_are_valid(
    system: str, workload: str, shared: SharedCluster, tmp_path: Path
) -> None:
    run(shared, plan_of(system, workload), tmp_path)


@pytest.mark.embedded
@pytest.mark.slow("CI has the default level of these databases, and each level's checker")
@pytest.mark.parametrize(("system", "level", "workload"), [*by_isolation()])
def test_every_isolation_level_is_valid(
    system: str, level: str, workload: str, shared: SharedCluster, tmp_path: Path
) -> None:
    run(shared, plan_of(system, workload, isolation=level), tmp_path)


def has_commands(system: str) -> bool:
    return bool(type(catalog.system(system, {}, seed=1)).admin_commands)


@pytest.mark.embedded
@pytest.mark.slow("CI has the same run with etcd", but=["etcd"])
@pytest.mark.parametrize("system", [name for name in DEPLOYED if has_commands(name)])
def test_every_command_of_administration_is_carried_out(
    system: str, shared: SharedCluster, tmp_path: Path
) -> None:
    shared.close()  # this run has hosts of its own, so the database's shutdown is tested too
    plan = plan_of(system, catalog.system(system, {}, seed=1).default_workload)
    experiment = prepare(plan).experiment
    require_packages(experiment.system)
    commands = [*experiment.system.admin_commands]
    # Each call of nodetool starts a JVM.
    target, limit_s = ("one", 45.0) if system == "cassandra" else ("all", 20.0)
    starts = [At(1.0), *(After(name) for name in commands[:-1])]
    faults = [
        Fault(id=name, kind="admin", start=start, target=target, params={"command": name})
        for name, start in zip(commands, starts, strict=True)
    ]
    plan = replace(plan, schedule=Schedule(tuple(faults)), time_limit_s=limit_s, rate_hz=10.0)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    lives = fault_lives(result.evidence.faults)
    assert {life.id: life.took_hold or life.reason for life in lives} == dict.fromkeys(
        commands, True
    )


def test_isolation_levels_are_found() -> None:
    assert set(isolation_levels("postgres")) == {
        "serializable",
        "repeatable read",
        "read committed",
    }
    assert not isolation_levels("etcd")
