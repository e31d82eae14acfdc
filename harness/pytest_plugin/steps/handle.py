"""The base of what steps return, which keeps a test from passing by accident.

A plain object is true, and differs from every value. So `assert watch` or `assert reply != 1` could
never fail. A `Handle` refuses the comparison, and says what the test presumably means. Its truth
is not refused, since `if watch:` is right for a variable that may be None. It meets a guard, unless
a subclass can tell whether the test has checked what the object stands for.
"""

from typing import ClassVar

from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin.guards import raise_guard
from splitbrain.pytest_plugin.steps.connection import find_calling_line

__tracebackhide__ = True


class Handle:
    """Guards `bool`, and refuses `in` and comparisons with values, unless a subclass has them."""

    __slots__ = ()
    _noun: ClassVar[str]
    """What errors call such an object."""
    _advice: ClassVar[str]
    """What to write instead."""

    def __bool__(self) -> bool:
        text = f"{self._noun} is always true; {self._advice}, or ask `is not None`"
        raise_guard(text, find_calling_line())
        return True

    def __eq__(self, other: object) -> bool:
        if other is None or isinstance(other, Handle):  # a variable may hold a fault or None
            return self is other
        raise UsageError(f"{self._noun} cannot be compared with {other!r:.40}", advice=self._advice)

    def __hash__(self) -> int:
        return id(self)

    def __contains__(self, item: object) -> bool:
        raise UsageError(f"`in` cannot look into {self._noun}", advice=self._advice)
