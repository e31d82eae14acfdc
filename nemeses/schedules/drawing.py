"""Draws schedules in the ways that `Plan.drawing` and `--drawing` name.

Those in this module draw any parameters, on any targets: a fault may also hit the same nodes as
another one, or only other nodes. The others have modules of their own.
"""

from __future__ import annotations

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
STRETCH, STRETCH_QUIET = (0.3, 1.0), (0.0, 0.2)
"""Length of a stretch, and of the quiet period after it, in intervals."""
GAP, LASTS = (0.02, 0.3), (0.03, 0.8)
"""Time from one fault to the next, and length of the longest fault, in intervals."""
TOGETHER = 3
_MOST = 20
EPISODE, EPISODE_QUIET = (0.15, 0.8), (0.05, 0.25)
"""Length of an episode, and of the quiet period after it, in intervals."""
_SHORTEST_S = 0.02
_MORE = (1, 1, 2, 2, 3)
_ALIKE = 0.3
"""How often all faults added to an episode are of one kind."""
_RIGHT_AFTER = 0.15
"""How often a fault comes right after the long one instead of during it."""
_AT_ONCE = 0.5
"""How often a fault starts as soon as its event is seen."""
_LATE_S = (0.002, 0.5)
"""Otherwise, how long after its event it starts."""
_UNKNOWN_OUTCOME = Condition("journal", {"type": "complete", "outcome": "info"})
"""What can happen in every system: an operation that may or may not have taken effect."""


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
    for number in range(FAULT_LIMIT // _MOST):
        rng = root.child(number)
        end_s = min(at_s + rng.log_uniform(*STRETCH) * interval_s, limit_s)
        _fill(faults, rng, at_s, end_s, interval_s)
        at_s = end_s + rng.uniform(*STRETCH_QUIET, 1) * interval_s
        if at_s >= limit_s:
            break
    return Schedule(tuple(faults.found))


def _fill(faults: VariedFaults, rng: Keyed, at_s: float, end_s: float, interval_s: float) -> None:
    kinds = faults.kinds(rng.child("kinds"), 1 + rng.integer(TOGETHER, 2))
    gap_s = rng.log_uniform(*GAP, 3) * interval_s
    longest_s = rng.log_uniform(*LASTS, 4) * interval_s
    last: Fault | None = None
    for index in range(_MOST):
        own = rng.child("fault", index)
        lasts_s = own.log_uniform(longest_s / 10, longest_s)
        last = faults.add(own.choice(kinds, 1), At(round(at_s, 3)), lasts_s, own, earlier=last)
        at_s -= gap_s * math.log(1 - own.uniform(0, 1, 2))
        if at_s >= end_s:
            break


def draw_episodes(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw episodes one after the other.

    Each depends on the seed and its number, and has a long fault, one to three more during it, and
    then a quiet period. Many bugs need two faults at a time, on the same nodes or on different
    ones, and then a quiet period in which the damage shows.
    """
    return _episodes(nemeses, seed, context, "episodes")


def draw_at_events(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw episodes whose further faults start at rare events, such as an election.

    The first fault of an episode often causes such an event. If none happens, the others start in
    the quiet period.
    """
    return _episodes(nemeses, seed, context, "events", (_UNKNOWN_OUTCOME, *context.events))


def _episodes(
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
        if at_s + lasts_s + quiet_s > limit_s and number:
            break
        lasts_s = min(lasts_s, limit_s - quiet_s - at_s)
        _add_episode(faults, rng, at_s, lasts_s, quiet_s)
        at_s += lasts_s + quiet_s
    return Schedule(tuple(faults.found))


def _add_episode(
    faults: VariedFaults, rng: Keyed, at_s: float, lasts_s: float, quiet_s: float
) -> None:
    (kind,) = faults.kinds(rng.child("kind"))
    first = faults.add(kind, At(round(at_s, 3)), lasts_s, rng.child("first"))
    (other,) = faults.kinds(rng.child("alike"))
    are_alike = rng.uniform(0, 1, 3) < _ALIKE
    for index in range(rng.choice(_MORE, 4)):
        own = rng.child("more", index)
        healed = own.uniform(0, 1) < _RIGHT_AFTER
        room_s = quiet_s if healed else lasts_s
        delay_s = round(own.log_uniform(room_s / 100, room_s * 0.9, 1), 3)
        duration_s = own.log_uniform(min(_SHORTEST_S, lasts_s / 2), lasts_s, 2)
        kind = other if are_alike else faults.kinds(own.child("kind"))[0]
        start: Start = After(first.id, delay_s)
        if healed:
            start = After(first.id, delay_s, healed=True, ready=False)
        if faults.events:
            is_at_once = own.uniform(0, 1, 5) < _AT_ONCE
            start = When(
                own.choice(faults.events, 6),
                within_s=round(lasts_s + quiet_s / 2, 3),
                after=first.id,
                delay_s=0.0 if is_at_once else round(own.log_uniform(*_LATE_S, 7), 3),
                anyway=True,
            )
        faults.add(kind, start, duration_s, own, earlier=first)


def draw(drawing: str, nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw a schedule, which is empty without nemeses. drawing: one of `ALL_DRAWINGS`.

    Raises: UsageError when two nemeses are of one kind, ContractError when one draws invalid
    faults.
    """
    drawn = _BY_NAME[drawing](nemeses, seed, context) if nemeses else Schedule(())
    if drawing == FOR_FAILOVER:  # its episodes have their crashes already
        return drawn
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
