"""Spreads the faults of one kind over the main phase.

The phase is divided into equal intervals, and each gets one slot: a start and a duration for a
fault. A slot depends only on the kind's random generator and its own number, so that removing one
fault, or a whole kind, does not move the others.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from splitbrain.core.fault import FAULT_LIMIT, At, DrawContext, Fault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value

LEAD_IN_S = 2.0
"""The time without faults at the start of the main phase."""
TAIL_S = 1.0
"""The time without faults at its end."""

# In short runs, the lead-in, the tail and the interval are cut to these shares of the main phase.
_LEAD_IN_SHARE = 0.1
_TAIL_SHARE = 0.05
_INTERVAL_SHARE = 0.6

# These are fractions of an interval. All slots of a kind start at one random offset into their
# intervals, and each is delayed further by its own random jitter.
_MAX_OFFSET = 0.5
_MAX_JITTER = 0.1
_DURATION_RANGE = (0.25, 0.4)

# Draws from one generator are independent if they have different labels.
_JITTER_LABEL = 1
_DURATION_LABEL = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Slot:
    """The time of one fault."""

    number: int
    """The position among the slots of its kind, counted from 1."""
    start_s: float
    duration_s: float
    rng: Keyed
    """The random generator for this fault's other choices, specific to its kind and slot number."""

    def fault(
        self, kind: str, target: Value = None, params: Mapping[str, Value] | None = None
    ) -> Fault:
        return Fault(
            id=f"{kind}-{self.number}",
            kind=kind,
            start=At(self.start_s),
            duration_s=self.duration_s,
            target=target,
            params=params or {},
        )


def slots(rng: Keyed, shape: DrawContext) -> Sequence[Slot]:
    """Return the slots of a run, one for each interval.

    The first starts within the first half of its interval. Each takes 25 to 40 percent of its
    interval, and at least half an interval lies between its end and the next start, so that the
    system can recover; all end before the main phase does. Kinds differ in offset: their faults
    overlap in some runs and take turns in others.

    shape: the settings of the run, of which its time limit and interval are used.
    """
    limit_s = shape.time_limit_s
    interval_s = min(shape.interval_s, _INTERVAL_SHARE * limit_s)
    lead_in_s = min(LEAD_IN_S, _LEAD_IN_SHARE * limit_s)
    end_s = limit_s - min(TAIL_S, _TAIL_SHARE * limit_s)
    kind_offset = rng.child("phase").uniform(0, _MAX_OFFSET)

    drawn_slots: list[Slot] = []
    while interval_s > 0 and len(drawn_slots) < FAULT_LIMIT:
        slot_rng = rng.child("slot", len(drawn_slots) + 1)
        slot_offset = kind_offset + slot_rng.uniform(0, _MAX_JITTER, _JITTER_LABEL)
        start_s = lead_in_s + (len(drawn_slots) + slot_offset) * interval_s
        duration_s = slot_rng.uniform(*_DURATION_RANGE, _DURATION_LABEL) * interval_s
        if start_s + duration_s > end_s:
            break
        drawn_slots.append(
            Slot(
                number=len(drawn_slots) + 1,
                start_s=round(start_s, 3),
                duration_s=round(duration_s, 3),
                rng=slot_rng,
            )
        )
    return drawn_slots


def alternating[T](rng: Keyed, gentle: Sequence[T], harsh: Sequence[T] = ()) -> Sequence[T]:
    """Return the variants of a fault in a random order, to be cycled through.

    The system should keep working under a `gentle` variant, and need not under a `harsh` one. A
    gentle one comes first, so that a run with room for only one fault still shows whether it does.
    """
    order = rng.child("order").shuffled([*gentle, *harsh])
    first_gentle = next((index for index, item in enumerate(order) if item in gentle), 0)
    return order[first_gentle:] + order[:first_gentle]


def in_turn[T](
    rng: Keyed, shape: DrawContext, gentle: Sequence[T], harsh: Sequence[T] = ()
) -> Sequence[tuple[Slot, T]]:
    """Return the slots of a run, each paired with the next variant from `alternating`."""
    order = alternating(rng, gentle, harsh)
    return [(slot, order[(slot.number - 1) % len(order)]) for slot in slots(rng, shape)]
