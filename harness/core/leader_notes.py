"""The notes in which the journal records whom the system named as its leaders."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from splitbrain.core.journal import Note

_LEADERS = "leaders"


def leader_note(leaders: Iterable[str], time_ns: int) -> Note:
    """Return the journal record of an answer of the system's `primaries`."""
    nodes = sorted(leaders)
    text = f"the system names as leader: {' '.join(nodes) or 'no node'}"
    return Note(text=text, time_ns=time_ns, data={_LEADERS: nodes})


def named_leaders(notes: Iterable[tuple[int, Note]]) -> Iterator[tuple[int, frozenset[str]]]:
    """Yield the time and the nodes of each recorded answer. notes: with their indexes."""
    for _, note in notes:
        if isinstance(note.data, dict) and isinstance(nodes := note.data.get(_LEADERS), list):
            yield note.time_ns, frozenset(map(str, nodes))
