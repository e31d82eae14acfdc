"""The notes in which the journal records whom the system named as its leaders.

The controller polls `System.primaries` during the load, and writes a note when the answer changes.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from splitbrain.core.journal import Note

_LEADERS = "leaders"
_SINCE = "since_ns"


class Answer(NamedTuple):
    """An answer of the system's `primaries` that differs from the one before."""

    time_ns: int
    nodes: frozenset[str]
    since_ns: int | None
    """When the previous answer was requested. None for the first answer, and in older runs."""


def leader_note(leaders: Iterable[str], time_ns: int, since_ns: int | None = None) -> Note:
    """Return the journal record of an `Answer`."""
    nodes = sorted(leaders)
    text = f"the system names as leader: {' '.join(nodes) or 'no node'}"
    return Note(text=text, time_ns=time_ns, data={_LEADERS: nodes, _SINCE: since_ns})


def read_leader_notes(notes: Iterable[tuple[int, Note]]) -> Iterator[Answer]:
    """Yield the recorded answers. notes: with their indexes."""
    for _, note in notes:
        if is_leader_note(note):
            nodes = frozenset(map(str, note.data[_LEADERS]))
            since = note.data.get(_SINCE)
            yield Answer(note.time_ns, nodes, since if isinstance(since, int) else None)


def is_leader_note(note: Note) -> bool:
    """Return whether a note records an `Answer`."""
    return isinstance(note.data, dict) and isinstance(note.data.get(_LEADERS), list)
