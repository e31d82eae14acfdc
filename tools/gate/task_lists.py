"""The tasks of the gate: each planted bug in three ways, and every pair for correct systems.

- The schedule of each bug runs in the simulator. Every run must report the expected anomaly, by the
  expected checker.
- It also runs on embedded hosts, and is repeated up to five times if the bug was missed.
- Hunts for each bug are given only the option that switches it on. They always pass; the gate
  reports how many found the bug, and how fast.
- Each workload of a correct system runs with each kind of fault, and with three mixtures. Every run
  must be valid. One that tested too little is repeated with a longer load.
- Hunts in correct systems must find nothing.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial

from splitbrain import catalog
from splitbrain.core.bug import PlantedBug
from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.plugin import implements
from splitbrain.core.run import Plan
from splitbrain.core.simulated import Simulated, SimulatedCluster
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.testbed import make_testbed
from splitbrain.gate.task import Kind, Task
from splitbrain.search.hunt.supported_workloads import is_simulated, supported_workloads

SIM = "sim"
LOAD = Plan(
    system="",
    workload="",
    cluster=SIM,
    node_count=5,
    time_limit_s=8.0,
    interval_s=2.5,
    rate_hz=30.0,
)
"""The load for every pair."""
MIXES = ("partition,kill", "partition,pause,clock", "packets,restart,disk")
EMBEDDED_TRIES = 5


def directed(bugs: Sequence[PlantedBug], seeds: int) -> Sequence[Task]:
    """Return tasks that run each bug's schedule in the simulator."""
    return [
        _task_for(bug, Kind.DIRECTED, catalog.plan_of_bug(bug, seed=0, cluster=SIM), seeds)
        for bug in bugs
        if is_simulated(bug.system)
    ]


def embedded(bugs: Sequence[PlantedBug]) -> Sequence[Task]:
    """Return tasks that run each bug's schedule on embedded hosts until it is found."""
    plan_of = partial(catalog.plan_of_bug, seed=0, cluster="embedded")
    return [_task_for(bug, Kind.EMBEDDED, plan_of(bug), EMBEDDED_TRIES) for bug in bugs]


def drawn(bugs: Sequence[PlantedBug], hunts: int, limit_s: float) -> Sequence[Task]:
    """Return hunts for each bug that use no knowledge of it. limit_s: processor time per hunt."""
    return [
        replace(_task_for(bug, Kind.DRAWN, _hunted(bug.system, bug.defect), hunts), limit_s=limit_s)
        for bug in bugs
        if is_simulated(bug.system)
    ]


def correct(
    seeds: int, patterns: Sequence[str] = ("*",), hunts: int = 0, limit_s: float = 0.0
) -> Sequence[Task]:
    """Return tasks for every simulated system, with each supported workload and each nemesis.

    patterns: for names such as raft/register/partition or raft/hunt, of which one must match.
    hunts, limit_s: as for `drawn`, but nothing must be found.
    Raises: UsageError for a pattern without a match.
    """
    simulated = [system for system in catalog.SYSTEMS if is_simulated(system)]
    tasks = [task for system in simulated for task in _pairs_of(system, seeds)]
    for system in simulated:
        plan = _hunted(system, {})
        name = f"{system}/hunt"
        tasks.append(Task(kind=Kind.CORRECT, name=name, plan=plan, seeds=hunts, limit_s=limit_s))
    names = [task.name for task in tasks]
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise UsageError(f"no pair matches {pattern!r}; {did_you_mean(pattern, names)}")
    return [task for task in tasks if any(fnmatchcase(task.name, pattern) for pattern in patterns)]


def workload_of(task: Task) -> str:
    """Return the system and the workload of a task, such as raft/register."""
    return f"{task.plan.system}/{task.plan.workload or 'hunt'}"


def one_for_each_workload(tasks: Sequence[Task]) -> Sequence[Task]:
    """Return the first pair of each workload of each system. A time limit must not cut these."""
    first: dict[str, Task] = {}
    for task in tasks:
        if task.plan.workload:
            first.setdefault(workload_of(task), task)
    return list(first.values())


def _task_for(bug: PlantedBug, kind: Kind, plan: Plan, seeds: int) -> Task:
    wanted = bug.checker, bug.anomaly
    return Task(kind=kind, name=bug.name, plan=plan, seeds=seeds, wanted=wanted)


def _hunted(system: str, options: Mapping[str, Value]) -> Plan:
    """Return the plan for a hunt, which alternates between all workloads."""
    return Plan(system=system, workload="", cluster=SIM, nemeses=("all",), options=options)


def _pairs_of(system: str, seeds: int) -> Iterator[Task]:
    kinds = (*_kinds_for(system), *MIXES)
    for workload in supported_workloads(system, SIM):
        for kind in kinds:
            nemeses = tuple(kind.split(","))
            plan = replace(LOAD, system=system, workload=workload, nemeses=nemeses)
            name = f"{system}/{workload}/{kind}"
            yield Task(kind=Kind.CORRECT, name=name, plan=plan, seeds=seeds)


def _kinds_for(system: str) -> Sequence[str]:
    """Return the kinds of fault that a correct system survives and the simulator supports."""
    built = catalog.system(system, {}, seed=0)
    cluster = catalog.cluster(SIM, node_count=LOAD.node_count)
    assert implements(built, Simulated)
    assert implements(cluster, SimulatedCluster)
    cluster.deploy(built, 0)
    testbed = make_testbed(built, cluster)
    return [
        kind
        for kind in catalog.PACKAGES["all"]
        if catalog.nemesis(kind).unavailable(testbed) is None
    ]
