"""What a rule for logs reports.

The prefix `int-` in the name of a violation means internal: it occurs within the result of one
poll, and not between two polls.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated rule: its name, the rows that prove it, and the offsets involved."""

    name: str
    rows: tuple[int, ...]
    offsets: tuple[int, ...] = ()
