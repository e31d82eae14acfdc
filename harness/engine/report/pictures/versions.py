"""Words for the versions of a replicated key: their write ids, vector clocks and values."""

from collections.abc import Iterable

import msgspec

from splitbrain.analysis.differences import common_prefix_length, differing_parts

CUT_MARKS = 6
"""The room for "..." at both ends of a shortened text."""


class VectorClock(msgspec.Struct, frozen=True):
    """A set of writes: those of each node up to a number, and single ones.

    A write is identified by a dot, which is a node and that node's counter. `clock` stands for all
    dots of each node up to a counter, and `dots` are further ones.
    """

    clock: dict[str, int]
    dots: tuple[tuple[str, int], ...] = ()

    def __str__(self) -> str:
        entries = [*map(write_id, sorted(self.clock.items()))]
        entries += [f"+{write_id(dot)}" for dot in self.dots]
        return "{" + " ".join(entries) + "}"


def write_id(dot: tuple[str, int]) -> str:
    """Return a text such as "n2:764"."""
    return f"{dot[0]}:{dot[1]}"


def told_apart(text: str, others: Iterable[str], limit: int) -> str:
    """Return a text, or of a long one the part where it differs from the most similar other."""
    if len(text) <= limit:
        return text
    closest = max(
        (other for other in others if other != text),
        key=lambda other: common_prefix_length(text, other),
        default=text,
    )
    parts, _ = differing_parts([text, closest], limit - CUT_MARKS)
    return parts[0]
