"""The base of what steps return, which keeps a test from passing by accident.

A plain object is true, and differs from every value. So `assert watch` or `assert reply != 1` could
never fail. A `Handle` raises instead, and says what the test presumably means.
"""

from __future__ import annotations

from typing import ClassVar

from splitbrain.core.errors import UsageError

__tracebackhide__ = True


class Handle:
    """Refuses `bool`, `in`, and comparisons with values. A subclass may give them a meaning."""

    __slots__ = ()
    _noun: ClassVar[str]
    """What errors call such an object."""
    _advice: ClassVar[str]
    """What to write instead."""

    def __bool__(self) -> bool:
        raise UsageError(f"{self._noun} is neither true nor false", advice=self._advice)

    def __eq__(self, other: object) -> bool:
        if other is None or isinstance(other, Handle):  # a variable may hold a fault or None
            return self is other
        raise UsageError(f"{self._noun} cannot be compared with {other!r:.40}", advice=self._advice)

    def __hash__(self) -> int:
        return id(self)

    def __contains__(self, item: object) -> bool:
        raise UsageError(f"`in` cannot look into {self._noun}", advice=self._advice)
