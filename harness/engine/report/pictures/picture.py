"""A picture of an anomaly: a small grid whose cells say what they mean, not how they look."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

ROWS_SHOWN = 7


class Tone(StrEnum):
    """How much attention a cell deserves. A picture must be understandable without it."""

    PLAIN = "plain"
    QUIET = "quiet"
    WRONG = "wrong"


@dataclass(frozen=True, slots=True)
class Cell:
    """A cell of a picture. Its text may be the system's, and needs escaping."""

    text: str
    tone: Tone = Tone.PLAIN
    term: int | None = None
    """For an entry of a Raft log, the term that gives it its colour."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Picture:
    """Rows that each have one cell for each heading."""

    headings: Sequence[str]
    rows: Sequence[Sequence[Cell]]
    caption: str = ""
    """How to read it."""
    notes: Sequence[str] = ()
    """Sentences on how the state in it came about. They need escaping."""
    is_dense: bool = False
    """Whether it has many narrow columns, which stand close together."""


def mark_cell(text: str, *, is_wrong: bool) -> Cell:
    """Return a cell that stands out if it shows what is wrong."""
    return Cell(text, Tone.WRONG if is_wrong else Tone.PLAIN)


def nodes_shown(nodes: Iterable[str], involved: Collection[str]) -> list[str]:
    """Return as many nodes as a picture has room for, preferring those of the anomaly."""
    in_order = sorted(nodes, key=lambda node: (len(node), node))
    chosen = sorted(in_order, key=lambda node: node not in involved)[:ROWS_SHOWN]
    return [node for node in in_order if node in chosen]
