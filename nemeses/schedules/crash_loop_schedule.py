"""Draws schedules of short faults, each of which waits until the system serves again.

At fixed times most crashes would hit a node that is still starting, and has acknowledged nothing.
"""

from collections.abc import Sequence

from msgspec import structs

from splitbrain.core.fault import Condition, DrawContext, Schedule, When
from splitbrain.core.nemesis import Nemesis
from splitbrain.nemeses.schedules.even_schedule import draw_evenly

LEAST_REPLIES = 60
_DOWN_S = 0.05


def draw_crash_loop(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw the faults of "even", and start each after some replies since the one before."""
    replies = max(LEAST_REPLIES, 2 * context.clients)  # more than were under way at the crash
    serves = Condition("journal", {"type": "complete", "outcome": "ok"}, count=replies)

    faults = []
    previous_id: str | None = None
    for fault in draw_evenly(nemeses, seed, context):
        start = When(serves, context.time_limit_s, previous_id)
        faults.append(structs.replace(fault, start=start, duration_s=_DOWN_S))
        previous_id = fault.id
    return Schedule(tuple(faults))
