"""Checks that every fault of a schedule can start, and removes kinds of faults from schedules.

Schedules derived from others, by removing faults or by ending earlier, may hold faults that never
start; a run reports these as missed. In a schedule from a user every fault is expected to start.

A fault starts `At` a fixed time, `After` another fault was injected (or healed, if `healed` is
set), or `When` a condition holds. A `When` watches its condition for at most `within_s`.

A fault can depend on another in two ways. Its start may wait for the other (`After`, or `When` with
`after`), or its target may refer to the nodes that the other hits (`Same` or `Others`). These
dependencies must exist and form no cycle, and they determine each fault's earliest start.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import NoReturn

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import (
    After,
    At,
    Fault,
    Same,
    Schedule,
    Start,
    When,
    parse_fault_reference,
)
from splitbrain.core.names import did_you_mean
from splitbrain.core.value import Value


def require_startable(schedule: Schedule, time_limit_s: float) -> None:
    """Refuse a fault that waits for something that never happens, or starts after the load ends.

    Raises: UsageError naming the fault and the field.
    """
    for fault, moment_s in late_faults(schedule, time_limit_s):
        _refuse_late(fault, moment_s, time_limit_s)


def late_faults(schedule: Schedule, time_limit_s: float) -> Iterator[tuple[Fault, float]]:
    """Yield the faults that cannot start during the load, each with its earliest start."""
    faults = {fault.id: fault for fault in schedule}
    earliest_s: dict[str, float] = {}
    for fault in _sort_by_dependencies(faults):
        dependency_starts_s = [earliest_s[other] for other in _find_dependencies(fault).values()]
        due_s = _compute_earliest_start_s(fault, faults, earliest_s)
        moment_s = max(due_s, *dependency_starts_s, 0.0)
        earliest_s[fault.id] = moment_s
        if moment_s >= time_limit_s:
            yield fault, moment_s


def _sort_by_dependencies(faults: Mapping[str, Fault]) -> Iterable[Fault]:
    """Return the faults in an order in which each comes after those that it waits for.

    Raises: UsageError if a fault refers to an unknown one, or if faults wait for each other.
    """
    dependencies = {name: _find_dependencies(fault) for name, fault in faults.items()}
    for name, others in dependencies.items():
        for field, other in others.items():
            if other not in faults:
                hint = did_you_mean(other, [candidate for candidate in faults if candidate != name])
                _refuse(faults[name], field, f"there is no fault {other!r} in the schedule; {hint}")

    graph = {name: others.values() for name, others in dependencies.items()}
    try:
        return [faults[name] for name in TopologicalSorter(graph).static_order()]
    except CycleError as error:
        # graphlib lists each fault before the one that waits for it, and repeats the first one.
        _, reported_cycle = error.args
        _refuse_cycle(list(reversed(reported_cycle[1:])), faults)


def _refuse_cycle(cycle: Sequence[str], faults: Mapping[str, Fault]) -> NoReturn:
    """Report a cycle of ids, in which each fault waits for the next, and the last for the first.

    The message begins and ends with the one that comes first in the schedule.
    """
    first = next(name for name in faults if name in cycle)
    position = cycle.index(first)
    chain = [*cycle[position:], *cycle[:position], first]

    dependencies = _find_dependencies(faults[first])
    field = next(field for field, name in dependencies.items() if name == chain[1])
    chain_text = " waits for ".join(map(repr, chain))
    _refuse(faults[first], field, f"circular reference: {chain_text}")


def _find_dependencies(fault: Fault) -> Mapping[str, str]:
    """Return the ids of the faults that must start before this one, by the field that names each.

    For example: {"target": "kill-1", "after": "partition-1"}.
    """
    awaited = {}
    reference = parse_fault_reference(fault.target)
    if reference is not None:
        awaited["target"] = reference.fault
    predecessor = get_awaited_fault_id(fault.start)
    if predecessor is not None:
        awaited["after"] = predecessor
    return awaited


def _compute_earliest_start_s(
    fault: Fault, faults: Mapping[str, Fault], earliest_s: Mapping[str, float]
) -> float:
    """Return the earliest time that a fault's `start` allows, given those of its dependencies.

    It is infinite if the fault waits for the healing of one that lasts until the end of the run.
    """
    start = fault.start
    if isinstance(start, At):
        return start.s
    if isinstance(start, After):
        lasts_s = faults[start.fault].duration_s if start.healed else 0.0
        if lasts_s is None:
            return math.inf
        return earliest_s[start.fault] + lasts_s + start.delay_s

    # At best, the condition of a `When` holds as soon as it is watched.
    watched_from_s = 0.0 if start.after is None else earliest_s[start.after]
    return max(watched_from_s, start.earliest_s) + start.delay_s


def _refuse_late(fault: Fault, moment_s: float, time_limit_s: float) -> NoReturn:
    if math.isinf(moment_s):
        other = _find_dependencies(fault)["after"]
        why = f"{other!r} is healed only when the load ends: give it a duration_s"
        _refuse(fault, "after", why)
    field = "at_s" if isinstance(fault.start, At) else "delay_s"
    why = (
        f"it can start after {moment_s:g} s at the earliest, and the load ends after "
        f"{time_limit_s:g} s: start it earlier, or ask for more time"
    )
    _refuse(fault, field, why)


def _refuse(fault: Fault, field: str, why: str) -> NoReturn:
    location = "target" if field == "target" else f"start: {field!r}"
    raise UsageError(f"fault {fault.id!r} of the schedule, {location}: {why}")


def without_kinds(schedule: Schedule, kinds: Collection[str]) -> Schedule:
    """Return the schedule without the faults of these kinds.

    Faults that depend on a removed one are rewritten to do without it. For example, if B starts 2 s
    after A, and the removed A was to start at 5 s, then B starts at 7 s. If B was to hit the same
    nodes as A, it gets A's target.

    Each fault must be listed after those that it depends on.
    """
    durations_s = {fault.id: fault.duration_s for fault in schedule}
    removed: dict[str, Fault] = {}
    kept: list[Fault] = []
    for original in schedule:
        fault = structs.replace(
            original,
            start=_rewrite_start(original.start, removed, durations_s),
            target=_rewrite_target(original.target, removed),
        )
        if fault.kind in kinds:
            removed[fault.id] = fault
        else:
            kept.append(fault)
    return Schedule(tuple(kept))


def _rewrite_start(
    start: Start, removed: Mapping[str, Fault], durations_s: Mapping[str, float | None]
) -> Start:
    """Return a start for the same moment that does not wait for a removed fault, if possible."""
    predecessor_id = get_awaited_fault_id(start)
    if predecessor_id is None or predecessor_id not in removed:
        return start

    predecessor = removed[predecessor_id]
    if isinstance(start, When):
        return _extend_wait(start, predecessor.start, durations_s)

    assert isinstance(start, After)
    lasts_s = predecessor.duration_s if start.healed else 0.0
    if lasts_s is None:
        return start  # it waits for a healing that would only have come at the end of the run
    return _postpone(predecessor.start, round(lasts_s + start.delay_s, 3))


def _postpone(start: Start, by_s: float) -> Start:
    if isinstance(start, At):
        return At(round(start.s + by_s, 3))
    return structs.replace(start, delay_s=round(start.delay_s + by_s, 3))


def _extend_wait(
    start: When, removed_start: Start, durations_s: Mapping[str, float | None]
) -> When:
    """Rewrite a conditional start that was to watch for its condition after a removed fault.

    It begins to watch earlier, and so gets more time. For example, if it was to watch for 3 s after
    a fault at 5 s, it now watches for 8 s from the beginning.
    """
    wait_s = _compute_longest_wait_s(removed_start, durations_s)
    if math.isinf(wait_s):
        return start  # the removed fault would never have started

    within_s = round(start.within_s + wait_s, 3)
    return structs.replace(start, after=get_awaited_fault_id(removed_start), within_s=within_s)


def _compute_longest_wait_s(start: Start, durations_s: Mapping[str, float | None]) -> float:
    """Return the longest time that can pass until a fault with this `start` begins.

    The time counts from the injection of the fault that it waits for. If it waits for none, the
    time counts from the beginning of the load.
    """
    if isinstance(start, At):
        return start.s
    if isinstance(start, After):
        lasts_s = durations_s.get(start.fault) if start.healed else 0.0
        return math.inf if lasts_s is None else lasts_s + start.delay_s
    return start.earliest_s + start.within_s + start.delay_s


def get_awaited_fault_id(start: Start) -> str | None:
    """Return the fault for which one with this start waits, or None."""
    if isinstance(start, At):
        return None
    return start.fault if isinstance(start, After) else start.after


def _rewrite_target(target: Value, removed: Mapping[str, Fault]) -> Value:
    """Replace a reference to a removed fault: `Same` by its target, `Others` by any one node."""
    reference = parse_fault_reference(target)
    if reference is None or reference.fault not in removed:
        return target
    return removed[reference.fault].target if isinstance(reference, Same) else "one"
