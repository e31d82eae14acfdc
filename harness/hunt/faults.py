"""How far apart the faults of a hunt on real nodes are, and how long they last."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from msgspec import structs

from splitbrain.core.fault import At, Fault, Schedule, reference_of
from splitbrain.core.randomness import Keyed
from splitbrain.core.schedule_validation import awaited_by
from splitbrain.core.system import System, has_default_recovery_bound, recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.runs.prepare import failover_of
from splitbrain.runtime.lifecycle import Experiment

_NOTICED_LATE = {"partition": 1.0, "packets": 1.0, "pause": 0.5}
"""Kinds that a system notices only by timeouts, each with the share of its faults that last until
then. Short pauses are faults too, as those of a garbage collector are."""
NOTICE = 1.2
"""How many failovers such faults last at least."""
GAP_S = 1.0
"""Least time from one fault to the next."""
QUICK_RECOVERY_S = 15.0
"""The times of a hunt on embedded hosts are for a system with this recovery bound."""


def thinned_out(experiment: Experiment) -> Experiment:
    """Return an experiment with only as many of its drawn faults as real nodes can inject.

    In the simulator faults take effect at once. On real nodes it may take a second, and a schedule
    with a fault every 100 ms would be missed for the most part.
    """
    gap_s = GAP_S * slowness_of(experiment.system)
    plan, least_s = experiment.plan, NOTICE * failover_of(experiment.system)
    long = noticed(experiment.schedule, min(least_s, plan.time_limit_s / 2), plan.seed)
    schedule = spaced(long, plan.time_limit_s, experiment.nemeses.keys(), gap_s)
    return replace(experiment, schedule=schedule)


def noticed(schedule: Schedule, least_s: float, seed: int) -> Schedule:
    """Return a schedule whose faults last long enough for the system to notice them."""

    def longer(fault: Fault) -> Fault:
        share = _NOTICED_LATE.get(fault.kind, 0.0)
        if fault.duration_s is None or Keyed.of(seed, "noticed", fault.id).uniform(0, 1) >= share:
            return fault
        return structs.replace(fault, duration_s=round(max(fault.duration_s, least_s), 3))

    return Schedule(tuple(map(longer, schedule)))


def slowness_of(system: System) -> float:
    """Return by which factor runs, faults and the gaps between them are longer for a system."""
    if has_default_recovery_bound(system.facts):
        return 1.0
    return max(1.0, recovery_bound_s(system.facts) / QUICK_RECOVERY_S)


def spaced(
    schedule: Schedule, time_limit_s: float, needed: Collection[str] = (), gap_s: float = GAP_S
) -> Schedule:
    """Return the schedule with only as many faults as real nodes can inject in time.

    Faults whose targets depend on a fault that is left out depend on the one before it instead.
    needed: kinds whose first fault is always kept.
    """
    most = max(1, int(time_limit_s / gap_s))
    kept: dict[str, Fault] = {}
    stands_for: dict[str, str] = {}
    last_s = -gap_s
    for fault in schedule:
        start = fault.start
        is_late = isinstance(start, At) and start.s < last_s + gap_s
        follows_none = awaited_by(start) not in {None, *kept}
        is_needed = fault.kind in needed and all(one.kind != fault.kind for one in kept.values())
        if follows_none or (not is_needed and (len(kept) >= most or is_late)):
            stands_for[fault.id] = next(reversed(kept), "")
            continue
        if isinstance(start, At):
            last_s = start.s
        kept[fault.id] = _related(fault, stands_for)
    return Schedule(tuple(kept.values()))


def _related(fault: Fault, stands_for: dict[str, str]) -> Fault:
    reference = reference_of(fault.target)
    if reference is None or reference.fault not in stands_for:
        return fault
    assert isinstance(fault.target, dict)
    other = stands_for[reference.fault]
    if not other:
        return structs.replace(fault, target="one")
    target: dict[str, Value] = {
        name: other if value == reference.fault else value for name, value in fault.target.items()
    }
    return structs.replace(fault, target=target)
