"""Draws schedules in which every kind of fault comes equally often, mild faults first.

Up to `MAX_KINDS_WITHOUT_TURNS` kinds are active side by side throughout the run. More kinds take
turns: the main phase is cut into stretches, in each of which a few kinds are active, as if it were
a run of its own. After a round in which every kind had its turn comes a quiet stretch, in which the
system can show that it recovers. (Jepsen's NATS suite changes its mix over time as well.)

For example, five kinds need two stretches per round. In 70 s, three kinds are active up to 20 s,
and the other two up to 40 s. It is quiet up to 50 s, and then a new choice of three has the rest.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from msgspec import structs

from splitbrain.core.errors import ContractError
from splitbrain.core.fault import (
    After,
    At,
    DrawContext,
    Fault,
    Schedule,
    Start,
    When,
    rename_reference,
)
from splitbrain.core.nemesis import Nemesis, by_kind
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.schedules.valid_faults import draw_valid_faults, require_unique_ids

MAX_KINDS_WITHOUT_TURNS = 4
"""With more kinds than this, the kinds take turns."""
MAX_KINDS_PER_STRETCH = 3
"""The most kinds in one stretch."""
STRETCH_S = 20.0
"""The greatest length of a stretch."""
QUIET_SHARE = 0.5
"""The length of a quiet stretch, relative to the others."""


def draw_evenly(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw every kind as often as the others.

    Raises: UsageError when two nemeses are of one kind, ContractError when one draws invalid
    faults.
    """
    draw = draw_kinds_in_turns if len(nemeses) > MAX_KINDS_WITHOUT_TURNS else draw_schedule
    return draw(nemeses, seed, context)


def draw_schedule(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw the faults of all kinds, sorted by their start.

    The faults of a kind depend only on the seed and the kind, so adding or removing another kind
    does not change them. Every kind has a fault that starts in the first two thirds of the main
    phase.

    Raises: UsageError when two nemeses are of one kind, ContractError when one draws faults of
    another kind, none in time, or a duplicate id.
    """
    faults: list[Fault] = []
    for kind, nemesis in sorted(by_kind(nemeses).items()):
        drawn = draw_valid_faults(nemesis, Keyed.of(seed, "draw", kind), context)
        if not any(_starts_in_time(fault, context) for fault in drawn):
            message = (
                f"the nemesis {kind!r} drew no fault that starts in the first two thirds of "
                f"{context.time_limit_s:g} s for {', '.join(context.nodes)}"
            )
            raise ContractError(message, advice="take more nodes, or a longer time limit")
        faults.extend(drawn)
    require_unique_ids(faults)
    return Schedule(tuple(sorted(faults, key=by_start)))


def _starts_in_time(fault: Fault, context: DrawContext) -> bool:
    """Return whether a fault starts in the first two thirds of the main phase.

    A fault that waits for a condition or another fault is accepted, since its time is not yet
    known.
    """
    return not isinstance(fault.start, At) or fault.start.s <= context.time_limit_s * 2 / 3


def by_start(fault: Fault) -> tuple[float, str]:
    """Return the sort key of a fault; those that wait for a condition come last."""
    return (fault.start.s if isinstance(fault.start, At) else float("inf"), fault.id)


@dataclass(frozen=True, slots=True, kw_only=True)
class Stretch:
    """A part of the main phase, and the kinds that are active in it; none in a quiet one."""

    number: int
    start_s: float
    length_s: float
    kinds: tuple[str, ...]


def draw_kinds_in_turns(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw faults of all kinds, a few kinds at a time, sorted by their start.

    Every kind has a stretch that begins in the first two thirds. Which kinds come together depends
    on the seed and on all kinds: adding or removing one may change everything.

    Raises: as `draw_evenly`.
    """
    nemesis_by_kind = by_kind(nemeses)
    faults: list[Fault] = []
    counts = dict.fromkeys(nemesis_by_kind, 0)
    for stretch in plan_stretches(sorted(nemesis_by_kind), Keyed.of(seed, "mix"), context):
        stretch_context = replace(
            context,
            time_limit_s=stretch.length_s,
            interval_s=min(context.interval_s, stretch.length_s),
        )
        for kind in stretch.kinds:
            rng = Keyed.of(seed, "draw", kind).child("stretch", stretch.number)
            drawn = draw_valid_faults(nemesis_by_kind[kind], rng, stretch_context)
            if context.moves_conditions:
                drawn = tuple(_watch_from(fault, stretch.start_s) for fault in drawn)
            faults.extend(_move_to_stretch(drawn, stretch.start_s, kind, counts[kind]))
            counts[kind] += len(drawn)
    return Schedule(tuple(sorted(faults, key=by_start)))


def plan_stretches(kinds: Sequence[str], rng: Keyed, context: DrawContext) -> Sequence[Stretch]:
    """Cut the main phase into rounds in which every kind has its turn, with quiet between them."""
    if not kinds:
        return ()

    # The first round must fit into two thirds of the time limit.
    stretches_per_round = math.ceil(len(kinds) / MAX_KINDS_PER_STRETCH)
    length_s = min(STRETCH_S, context.time_limit_s * 2 / 3 / stretches_per_round)
    timeline: list[Stretch] = []
    at_s = 0.0
    for round_number in range(10_000):
        order = rng.child("round", round_number).shuffled(list(kinds))
        for group in _split_into_groups(order, stretches_per_round):
            # Stop when the next stretch no longer fits, which normally happens long before the
            # limit of 10,000 rounds. The small tolerance is for rounding errors.
            if at_s + length_s > context.time_limit_s * (1 + 1e-9):
                return timeline
            timeline.append(
                Stretch(number=len(timeline) + 1, start_s=at_s, length_s=length_s, kinds=group)
            )
            at_s += length_s
        quiet_s = min(length_s * QUIET_SHARE, max(0.0, context.time_limit_s - at_s))
        timeline.append(Stretch(number=len(timeline) + 1, start_s=at_s, length_s=quiet_s, kinds=()))
        at_s += length_s * QUIET_SHARE
    return timeline


def _split_into_groups(order: Sequence[str], turns: int) -> Iterable[tuple[str, ...]]:
    return (tuple(sorted(order[turn::turns])) for turn in range(turns))


def _move_to_stretch(
    drawn: Iterable[Fault], offset_s: float, kind: str, earlier_count: int
) -> Iterable[Fault]:
    """Move faults to their stretch and renumber them; references between them are kept."""
    faults = list(drawn)
    new_id_by_old = {
        fault.id: f"{kind}-{earlier_count + index}" for index, fault in enumerate(faults, start=1)
    }
    return [
        structs.replace(
            fault,
            id=new_id_by_old[fault.id],
            start=_shift_start(fault.start, offset_s, new_id_by_old),
            target=rename_reference(fault.target, lambda old: new_id_by_old.get(old, old)),
        )
        for fault in faults
    ]


def _watch_from(fault: Fault, offset_s: float) -> Fault:
    """Move a fault that waits only for a condition, which would expire before its stretch."""
    start = fault.start
    if not isinstance(start, When) or start.after is not None or not offset_s:
        return fault
    moved = structs.replace(start, from_s=round(start.earliest_s + offset_s, 3))
    return structs.replace(fault, start=moved)


def _shift_start(start: Start, offset_s: float, new_id_by_old: Mapping[str, str]) -> Start:
    if isinstance(start, At):
        return At(round(start.s + offset_s, 3))
    if isinstance(start, After):
        return structs.replace(start, fault=new_id_by_old.get(start.fault, start.fault))
    assert isinstance(start, When)
    return structs.replace(
        start, after=None if start.after is None else new_id_by_old.get(start.after, start.after)
    )
