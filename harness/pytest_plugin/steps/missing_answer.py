"""What a test gets for the `result` of an operation that the system never answered.

The problem: with None, `assert client.read("k").result is None` passes while all nodes are dead.
But raising would break right tests, such as a loop that reads until the result is 1.

The method: the value is a `MissingAnswer`, which compares like None without being None. What the
test then does with it decides:

    the test                                in `wait_until`      elsewhere
    finds it unequal, as in `== 1`          goes on, and warns   warns
    relies on it: `!= 1`, `not`, `== None`  tries again          warns
    only asks `is None` or `is not None`    tries again          fails, or its run is unknown
"""

from __future__ import annotations

from contextvars import ContextVar
from enum import Enum, auto


class Use(Enum):
    """What a test has done with a missing answer."""

    NONE = auto()
    """Nothing that an object can notice, which includes `is`."""
    FOUND_UNEQUAL = auto()
    RELIED_ON = auto()


class MissingAnswer:
    """Stands for a value that no node gave. reason: which operation failed, and how."""

    def __init__(self, reason: str) -> None:
        self.reason = reason
        self.use = Use.NONE

    def __eq__(self, other: object) -> bool:
        is_equal = other is None or isinstance(other, MissingAnswer)
        self.use = Use.RELIED_ON if is_equal or self.use is Use.RELIED_ON else Use.FOUND_UNEQUAL
        return is_equal

    def __ne__(self, other: object) -> bool:
        is_equal = self == other
        self.use = Use.RELIED_ON
        return not is_equal

    def __bool__(self) -> bool:
        self.use = Use.RELIED_ON
        return False

    def __hash__(self) -> int:
        self.use = Use.RELIED_ON
        return hash(None)

    def __repr__(self) -> str:
        self.use = Use.RELIED_ON  # the test shows it, for instance in a failed assertion
        return f"<no answer: {self.reason}>"


MISSING_IN_CONDITION: ContextVar[list[MissingAnswer] | None] = ContextVar("missing", default=None)
"""While `wait_until` calls its condition, the missing answers that this call has got."""
