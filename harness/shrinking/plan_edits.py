"""Transformations of plans for shrinking: fewer faults, simpler times, more time between events.

Times are seconds since the main phase began.

A worker is a client thread. With N nodes, worker w begins at the node with the index w % N.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import At, Fault, Schedule, parse_fault_reference
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.fault_targets import targets_matched_node
from splitbrain.core.run import Plan, PlannedOperation

ROOMS_S = (2.0, 1.0, 0.5)
"""The pauses to try after a fault begins or ends, the longest first."""
_ROUND_TO_S = (1.0, 0.5, 0.1)
_NS = 1_000_000_000


def with_faults(plan: Plan, faults: Iterable[Fault]) -> Plan:
    """Return the plan with these faults; their resolved targets are kept."""
    kept = {fault.id: fault for fault in faults}
    pinned = plan.resolved
    if pinned is not None:
        pinned = tuple(
            structs.replace(item, fault=kept[item.fault.id])
            for item in pinned
            if item.fault.id in kept
        )
    schedule = Schedule(tuple(kept.values()))

    # Drop the nemeses that have no fault left: they would make the verdict unknown.
    nemeses = tuple(name for name in plan.nemeses if _required_kinds(name) <= {*schedule.kinds})
    return replace(
        plan, schedule=schedule, schedule_is_written=False, resolved=pinned, nemeses=nemeses
    )


def _required_kinds(nemesis: str) -> set[str]:
    """Return the kinds of fault that a run with this nemesis must inject to get a verdict."""
    names, optional = catalog.expanded([nemesis])
    return {catalog.nemesis(name).kind for name in names if name not in optional}


def with_fixed_targets(faults: Iterable[Fault], evidence: Evidence) -> tuple[Fault, ...]:
    """Return the faults, with no target that refers to a fault which shrinking has removed.

    Such a target is replaced by the nodes that it stood for in the recorded run.
    """
    kept = {fault.id: fault for fault in faults}
    hit = {life.id: life.nodes for life in fault_lives(evidence.faults)}

    def fix_target(fault: Fault) -> Fault:
        reference = parse_fault_reference(fault.target)
        if reference is None or reference.fault in kept or not hit.get(fault.id):
            return fault
        return structs.replace(fault, target=[*hit[fault.id]])

    return tuple(map(fix_target, kept.values()))


def at_recorded_times(schedule: Schedule, evidence: Evidence) -> Schedule:
    """Return the faults that were injected in a run, each starting at its recorded time.

    A fault that starts after a number of commits needs the operations that commit, and one that
    follows another fault needs that fault. A fixed time has no such dependency.
    """
    main_ns = evidence.phase_start_ns("main")
    if main_ns is None:
        return schedule
    begun = {
        life.id: ((life.begun_ns - main_ns) / 1e9, life.nodes)
        for life in fault_lives(evidence.faults)
        if life.begun_ns is not None
    }
    injected = (fault for fault in schedule if fault.id in begun)
    return Schedule(tuple(at_fixed_time(fault, *begun[fault.id]) for fault in injected))


def at_fixed_time(fault: Fault, start_s: float, hit: Iterable[str]) -> Fault:
    """Return the fault with a fixed start time instead of a start condition.

    hit: the nodes that the fault hit in the recorded run. They replace the target "matched", which
    means the node that fulfilled the condition.
    """
    if targets_matched_node(fault.target):
        fault = structs.replace(fault, target=[*hit])
    return structs.replace(fault, start=At(start_s))


def with_round_times(fault: Fault) -> Iterator[Fault]:
    """Yield the fault with simpler times, the roundest first."""
    starts = [fault.start]
    if isinstance(fault.start, At):
        starts = [At(s) for s in _round(fault.start.s)] + starts
    durations: list[float | None] = [fault.duration_s]
    if fault.duration_s is not None:
        # Prefer a shorter duration, then a rounded one, and last the original.
        durations = [s for s in (1.0, 2.0, 5.0) if s < fault.duration_s]
        durations += [s for s in _round(fault.duration_s) if s > 0] + [fault.duration_s]
    tried = [(fault.start, fault.duration_s)]
    for duration_s in durations:
        for start in starts:
            if (start, duration_s) not in tried:
                tried.append((start, duration_s))
                yield structs.replace(fault, start=start, duration_s=duration_s)


def postpone(plan: Plan, by_s: float, *, since_s: float) -> Plan:
    """Return the plan with everything from a moment on, and its end, delayed by `by_s`.

    The moment is `since_s`. A fault that begins exactly then keeps its start, and a fault that is
    active then lasts `by_s` longer. A negative `by_s` moves everything earlier.
    """
    operations = tuple(
        replace(item, at_ns=item.at_ns + round(by_s * _NS)) if _is_since(item, since_s) else item
        for item in plan.operations or ()
    )
    faults = [_postpone_fault(fault, by_s, since_s) for fault in plan.schedule or ()]
    limit_s = round(plan.time_limit_s + by_s, 9)
    return replace(with_faults(plan, faults), operations=operations, time_limit_s=limit_s)


def fault_times(plan: Plan) -> Sequence[float]:
    """Return the times at which faults begin and end, sorted and without duplicates."""
    times_s = set()
    for fault in plan.schedule or ():
        if isinstance(fault.start, At):
            times_s.add(fault.start.s)
        if (ends_s := _end_s(fault)) is not None:
            times_s.add(ends_s)
    return sorted(times_s)


def with_pause_after(plan: Plan, moment_s: float) -> Iterator[Plan]:
    """Yield plans with a longer pause after a moment, if the next event follows too closely.

    On hosts, faults take effect later than in the simulator: an operation that must follow a fault
    by a few milliseconds does so always in the simulator, but rarely on hosts.
    """
    following = [item.at_ns / _NS for item in plan.operations or () if _is_since(item, moment_s)]
    following += [other for other in fault_times(plan) if other > moment_s]
    gap_s = min(following, default=plan.time_limit_s) - moment_s
    for pause_s in ROOMS_S:
        if gap_s < pause_s:
            yield postpone(plan, pause_s, since_s=moment_s)


def free_workers(count: int) -> Callable[[int], int]:
    """Return a function that takes a node's index, and hands out its next unused worker.

    count: the number of nodes.
    """
    taken: Counter[int] = Counter()

    def worker_at(node_index: int) -> int:
        taken[node_index] += 1
        return node_index + count * (taken[node_index] - 1)

    return worker_at


def of_nodes(plan: Plan, count: int) -> Plan:
    """Return the plan for only the first `count` nodes.

    The k-th worker of node i becomes the k-th worker of node i % count. So operations on the
    remaining nodes stay there, and those of removed nodes are spread over them.
    """
    old_count = plan.node_count

    def move(operation: PlannedOperation) -> PlannedOperation:
        rank_at_node, node_index = divmod(operation.worker, old_count)
        return replace(operation, worker=rank_at_node * count + node_index % count)

    operations = tuple(map(move, plan.operations or ()))
    options = dict(plan.options)
    options_by_node = options.get("nodes")
    if isinstance(options_by_node, dict):
        names = {f"n{number}" for number in range(1, count + 1)}
        options["nodes"] = {name: item for name, item in options_by_node.items() if name in names}
    workers = count * math.ceil(plan.concurrency / old_count)
    return replace(
        plan, operations=operations, node_count=count, options=options, concurrency=workers
    )


def _is_since(item: PlannedOperation, moment_s: float) -> bool:
    return item.phase == "main" and item.at_ns >= moment_s * _NS


def _end_s(fault: Fault) -> float | None:
    """Return when a fault ends; None if it waits for a condition, or lasts until the end."""
    if not isinstance(fault.start, At) or fault.duration_s is None:
        return None
    return round(fault.start.s + fault.duration_s, 9)


def _postpone_fault(fault: Fault, by_s: float, since_s: float) -> Fault:
    if not isinstance(fault.start, At):
        return fault
    if fault.start.s > since_s:
        return structs.replace(fault, start=At(round(fault.start.s + by_s, 9)))
    ends_s = _end_s(fault)
    if fault.duration_s is not None and ends_s is not None and ends_s > since_s:
        return structs.replace(fault, duration_s=round(fault.duration_s + by_s, 9))
    return fault


def _round(seconds: float) -> list[float]:
    return [round(round(seconds / step) * step, 1) for step in _ROUND_TO_S]
