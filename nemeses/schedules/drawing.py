"""Draws schedules in the ways that `Plan.drawing` and `--drawing` name.

This module has "mixed", "episodes" and "events"; the other drawings have modules of their own.
These three choose the parameters and targets of each fault at random. A fault may deliberately hit
the same nodes as an earlier fault, or avoid those nodes.

A *stretch* is a period with faults of a few kinds at random times. An *episode* is one long fault,
with a few more during it. Their lengths are given in *intervals*, that is, as multiples of
`DrawContext.interval_s`. A constant with two numbers is the range from which a value is drawn.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

import math
from collections.abc import Callable, Mapping, Sequence

from splitbrain.core.fault import (
    FAULT_LIMIT,
    After,
    At,
    Condition,
    DrawContext,
    Fault,
    Schedule,
    Start,
    When,
)
from splitbrain.core.nemesis import Nemesis, by_kind
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import FOR_FAILOVER
from splitbrain.core.schedule_validation import late_faults
from splitbrain.nemeses.schedules.catch_up_schedule import draw_catch_up
from splitbrain.nemeses.schedules.coincidence import with_crashes
from splitbrain.nemeses.schedules.crash_loop_schedule import draw_crash_loop
from splitbrain.nemeses.schedules.damage_schedule import draw_damage
from splitbrain.nemeses.schedules.even_schedule import draw_evenly
from splitbrain.nemeses.schedules.failover_schedule import draw_for_failover
from splitbrain.nemeses.schedules.varied_faults import VariedFaults

LEAD_IN = (0.02, 0.1)
"""When the first stretch or episode begins, as a share of the time limit."""
STRETCH = (0.3, 1.0)
"""The length of a stretch, in intervals."""
STRETCH_QUIET = (0.0, 0.2)
"""The quiet period after a stretch, in intervals."""
GAP = (0.02, 0.3)
"""The mean time from one fault of a stretch to the next, in intervals."""
LONGEST_FAULT = (0.03, 0.8)
"""The length of the longest fault of a stretch, in intervals."""
MAX_KINDS_PER_STRETCH = 3
"""The most kinds in one stretch."""
_MAX_FAULTS_PER_STRETCH = 20
EPISODE = (0.15, 0.8)
"""The length of an episode, in intervals."""
EPISODE_QUIET = (0.05, 0.25)
"""The quiet period after an episode, in intervals."""
_SHORTEST_S = 0.02
"""The usual lower limit on the duration of a fault that is added to an episode."""
_EXTRA_FAULT_COUNTS = (1, 1, 2, 2, 3)
"""How many faults are added to the long fault of an episode. Repeated counts are more likely."""
_SAME_KIND_SHARE = 0.3
"""How often all faults added to an episode are of one kind."""
_RIGHT_AFTER_SHARE = 0.15
"""How often a fault comes right after the long one instead of during it."""
_AT_ONCE_SHARE = 0.5
"""How often a fault starts as soon as its event is seen."""
_LATE_S = (0.002, 0.5)
"""Otherwise, how long after its event it starts."""
_UNKNOWN_OUTCOME = Condition("journal", {"type": "complete", "outcome": "info"})
"""The event that an operation ends with an unknown outcome. It can start faults in any system, even
in one that declares no events of its own."""


def draw_mixed(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw stretches one after the other.

    Each depends on the seed and its number. In a stretch a few kinds are active, with a rate and
    fault lengths of their own, from many short faults to a few long ones. A fault may hit the same
    nodes as the one before.
    """
    faults = VariedFaults(nemeses, seed, context)
    limit_s = context.time_limit_s
    interval_s = min(context.interval_s, limit_s)
    root = Keyed.of(seed, "mixed")
    at_s = root.uniform(*LEAD_IN) * limit_s
    for number in range(FAULT_LIMIT // _MAX_FAULTS_PER_STRETCH):
        rng = root.child(number)
        end_s = min(at_s + rng.log_uniform(*STRETCH) * interval_s, limit_s)
        _add_stretch(faults, rng, at_s, end_s, interval_s)
        at_s = end_s + rng.uniform(*STRETCH_QUIET, 1) * interval_s
        if at_s >= limit_s:
            break
    return Schedule(tuple(faults.drawn_faults))


def _add_stretch(
    faults: VariedFaults, rng: Keyed, at_s: float, end_s: float, interval_s: float
) -> None:
    """Add the faults of one stretch. The gaps between them are exponentially distributed."""
    kinds = faults.draw_kinds(rng.child("kinds"), 1 + rng.integer(MAX_KINDS_PER_STRETCH, 2))
    mean_gap_s = rng.log_uniform(*GAP, 3) * interval_s
    longest_s = rng.log_uniform(*LONGEST_FAULT, 4) * interval_s
    previous_fault: Fault | None = None
    for index in range(_MAX_FAULTS_PER_STRETCH):
        fault_rng = rng.child("fault", index)
        lasts_s = fault_rng.log_uniform(longest_s / 10, longest_s)
        previous_fault = faults.add(
            fault_rng.choice(kinds, 1),
            At(round(at_s, 3)),
            lasts_s,
            fault_rng,
            earlier=previous_fault,
        )
        at_s += _draw_exponential_gap_s(fault_rng, mean_gap_s)
        if at_s >= end_s:
            break


def _draw_exponential_gap_s(rng: Keyed, mean_s: float) -> float:
    return -mean_s * math.log(1 - rng.uniform(0, 1, 2))


def draw_episodes(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw episodes one after the other.

    Each depends on the seed and its number, and has a long fault, one to three more during it, and
    then a quiet period. Many bugs need two faults at a time, on the same nodes or on different
    ones, and then a quiet period in which the damage shows.
    """
    return _draw_episode_schedule(nemeses, seed, context, "episodes")


def draw_at_events(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw episodes whose further faults start at rare events, such as an election.

    The first fault of an episode often causes such an event. If none happens, the others start in
    the quiet period.
    """
    return _draw_episode_schedule(
        nemeses, seed, context, "events", (_UNKNOWN_OUTCOME, *context.events)
    )


def _draw_episode_schedule(
    nemeses: Sequence[Nemesis],
    seed: int,
    context: DrawContext,
    drawing: str,
    events: Sequence[Condition] = (),
) -> Schedule:
    faults = VariedFaults(nemeses, seed, context, events)
    limit_s = context.time_limit_s
    interval_s = min(context.interval_s, limit_s)
    root = Keyed.of(seed, drawing)
    at_s = root.uniform(*LEAD_IN) * limit_s
    for number in range(FAULT_LIMIT):
        rng = root.child(number)
        lasts_s = rng.log_uniform(*EPISODE) * interval_s
        quiet_s = rng.uniform(*EPISODE_QUIET, 1) * interval_s
        # Stop at an episode that does not fit. The first one is shortened instead, so that the
        # schedule is never empty.
        if at_s + lasts_s + quiet_s > limit_s and number > 0:
            break
        lasts_s = min(lasts_s, limit_s - quiet_s - at_s)
        _add_episode(faults, rng, at_s, lasts_s, quiet_s)
        at_s += lasts_s + quiet_s
    return Schedule(tuple(faults.drawn_faults))


def _add_episode(
    faults: VariedFaults, rng: Keyed, at_s: float, lasts_s: float, quiet_s: float
) -> None:
    """Add a long fault, and a few that start during it, right after it, or at an event."""
    (kind,) = faults.draw_kinds(rng.child("kind"))
    long_fault = faults.add(kind, At(round(at_s, 3)), lasts_s, rng.child("first"))
    (common_kind,) = faults.draw_kinds(rng.child("alike"))
    uses_common_kind = rng.uniform(0, 1, 3) < _SAME_KIND_SHARE
    for index in range(rng.choice(_EXTRA_FAULT_COUNTS, 4)):
        fault_rng = rng.child("more", index)
        kind = common_kind if uses_common_kind else faults.draw_kinds(fault_rng.child("kind"))[0]
        duration_s = fault_rng.log_uniform(min(_SHORTEST_S, lasts_s / 2), lasts_s, 2)
        if faults.events:
            within_s = lasts_s + quiet_s / 2
            start = _draw_start_at_event(fault_rng, long_fault, faults.events, within_s)
        else:
            start = _draw_timed_start(fault_rng, long_fault, lasts_s, quiet_s)
        faults.add(kind, start, duration_s, fault_rng, earlier=long_fault)


def _draw_timed_start(rng: Keyed, long_fault: Fault, lasts_s: float, quiet_s: float) -> Start:
    """Draw a start during the long fault, or sometimes in the quiet period after it."""
    is_after_healing = rng.uniform(0, 1) < _RIGHT_AFTER_SHARE
    period_s = quiet_s if is_after_healing else lasts_s
    delay_s = round(rng.log_uniform(period_s / 100, period_s * 0.9, 1), 3)
    if is_after_healing:
        # `ready=False` does not wait for restarted daemons, so the fault may hit them as they
        # start.
        return After(long_fault.id, delay_s, healed=True, ready=False)
    return After(long_fault.id, delay_s)


def _draw_start_at_event(
    rng: Keyed, long_fault: Fault, events: Sequence[Condition], within_s: float
) -> Start:
    """Draw a start at one of the events. Without that event, the fault starts after `within_s`."""
    is_at_once = rng.uniform(0, 1, 5) < _AT_ONCE_SHARE
    return When(
        rng.choice(events, 6),
        within_s=round(within_s, 3),
        after=long_fault.id,
        delay_s=0.0 if is_at_once else round(rng.log_uniform(*_LATE_S, 7), 3),
        anyway=True,
    )


def draw(drawing: str, nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw a schedule, which is empty without nemeses. drawing: one of `ALL_DRAWINGS`.

    Raises: UsageError when two nemeses are of one kind, ContractError when one draws invalid
    faults.
    """
    drawn = _BY_NAME[drawing](nemeses, seed, context) if nemeses else Schedule(())
    if drawing == FOR_FAILOVER:  # its episodes have their crashes already
        return drawn
    # Add crashes to the faults that invite one, such as admin commands. If any were added, drop the
    # faults that would now come too late for the time limit.
    joined = Schedule(tuple(with_crashes(drawn, by_kind(nemeses), seed, context)))
    if len(joined) == len(drawn):
        return drawn
    late = {fault.id for fault, _ in late_faults(joined, context.time_limit_s)}
    return Schedule(tuple(fault for fault in joined if fault.id not in late))


_BY_NAME: Mapping[str, Callable[[Sequence[Nemesis], int, DrawContext], Schedule]] = {
    "even": draw_evenly,
    "mixed": draw_mixed,
    "episodes": draw_episodes,
    "events": draw_at_events,
    "failover": draw_for_failover,
    "catch-up": draw_catch_up,
    "crash-loop": draw_crash_loop,
    "damage": draw_damage,
}
