"""List the *events* at which vector clocks change, so that `clocks.py` need compute only those.

An *entry* is the index of an operation. An edge says that one entry, its *source*, precedes
another, its *target*, as a write precedes a read of its value. An entry is *detached* if its
outcome is unknown and its session went on, and else *attached*. The later entries of the session do
not inherit what a detached entry has learned. The *position* of an entry counts the attached
entries before it in its session.

For example, one session writes 1 and 2. Another reads 1, times out in cas(2, 3), and reads 3:

    event  target     source     previous
    1      read 1     write(1)   START_EVENT
    2      read 3     cas(2, 3)  1
    3      cas(2, 3)  NONE       1             the detached entry branches off its session
    4      cas(2, 3)  write(2)   3

The clock of an event is the maximum of the clocks of its previous event and of its source.
`last_by_entry` is 1 and 2 for the reads, 4 for the compare-and-set, and `START_EVENT` for the
writes, whose session learns nothing.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.causal_order.program_order import NONE, Program
from splitbrain.core.columns import Integers

START_EVENT = 0
"""The event before all others, whose clock is all zeros. See `Events`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Events:
    """The points at which clocks change. In an *event*, a target merges the clock of a source.

    There is an event for each edge. Each detached entry also has a first event without a source, in
    which it *branches* off its session. Events are numbered from 1, after `START_EVENT`, so event
    n is at index n - 1 of `target`, `source` and `previous`.
    """

    target: Integers
    source: Integers
    previous: Integers
    """The event that produced the clock which the target had until now."""
    last_by_entry: Integers
    """For each entry, the event that produces its final clock."""


def build_events(program: Program, target: Integers, source: Integers) -> Events:
    """Turn edges into events, and link each event to the previous one.

    program: for each entry its session, its position, and whether it is detached.

    The example at the top of the module goes through these values:

                              previous      last_by_entry of cas(2, 3)
        after the sessions    [0, 1, 2, 3]  1, the last event of its session before it
        after the branches    [0, 1, 1, 3]  4

    There `attached_count` is 2, `first_indexes` is [0], and `branch_indexes` is [2].
    """
    target, source = _list_events(program, target, source)
    event_count = len(target)
    attached_count = int((~program.detached[target]).sum())
    attached_targets = target[:attached_count]
    last_by_entry = _find_last_session_events(program, attached_targets)

    # Event n follows event n - 1, unless it is the first of its session. Event n is stored at index
    # n - 1, so the number of its previous event equals its own index.
    previous = np.arange(event_count, dtype=np.int64)
    first_indexes = np.flatnonzero(np.diff(program.session[attached_targets], prepend=NONE))
    previous[first_indexes] = START_EVENT

    # A branch follows the last event of its session instead. The last event of a detached entry is
    # the one just before the next branch, so its number equals the index of that branch. The last
    # detached entry ends with the last of all events.
    branch_indexes = attached_count + np.flatnonzero(source[attached_count:] == NONE)
    detached = target[branch_indexes]
    previous[branch_indexes] = last_by_entry[detached]
    last_by_entry[detached] = np.append(branch_indexes, event_count)[1:]
    return Events(target=target, source=source, previous=previous, last_by_entry=last_by_entry)


def _list_events(program: Program, target: Integers, source: Integers) -> tuple[Integers, Integers]:
    """Add the branches to the edges, and return the targets and sources in the order of events.

    Attached targets come first, by session and position. Detached targets follow one by one, each
    beginning with its branch.
    """
    detached = np.flatnonzero(program.detached)
    target = np.concatenate([target, detached])
    source = np.concatenate([source, np.full(len(detached), NONE)])

    is_detached = program.detached[target]
    target_order = np.where(is_detached, target, _pack_positions(program, target))
    has_source = source != NONE
    order = np.lexsort((has_source, target_order, is_detached))  # the last key is the primary one
    return target[order], source[order]


def _find_last_session_events(program: Program, attached_targets: Integers) -> Integers:
    """Return for each entry the last event of its session up to it, or `START_EVENT`."""
    event_positions = _pack_positions(program, attached_targets)
    session_start = program.session * program.position_limit

    # An attached entry includes the events at its own position. For a detached entry, that position
    # belongs to the next operation of the session.
    positions_included = np.where(program.detached, program.position, program.position + 1)

    # Events are numbered from 1, so a count of events is also the number of the last of them.
    events_before_session = np.searchsorted(event_positions, session_start)
    events_up_to_entry = np.searchsorted(event_positions, session_start + positions_included)
    return np.where(events_up_to_entry > events_before_session, events_up_to_entry, START_EVENT)


def _pack_positions(program: Program, entries: Integers) -> Integers:
    """Return one integer for each entry that sorts by session and then by position."""
    packed: Integers = program.session[entries] * program.position_limit + program.position[entries]
    return packed
