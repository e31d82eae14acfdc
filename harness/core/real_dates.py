"""Puts back the classes of `datetime` that a test has replaced, as freezegun does.

pandas ends the process with a segmentation fault if it is first imported while they are replaced.
Once it is loaded, that does no harm. pyarrow imports it to convert times to Python's values.
"""

import datetime as dt
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


@contextmanager
def using_real_dates() -> Iterator[None]:
    """Undo any replacement of `datetime.date` and `datetime.datetime` within the context."""
    # This module may itself be imported after the replacement, so it cannot keep the originals.
    real_date = _find_subclass(object, "date")
    with ExitStack() as stack:
        for real in (real_date, _find_subclass(real_date, "datetime")):
            if (present := getattr(dt, real.__name__)) is not real:
                stack.callback(setattr, dt, real.__name__, present)
                setattr(dt, real.__name__, real)
        yield


def _find_subclass(parent: type, name: str) -> type:
    """Return the oldest subclass that the module `datetime` has defined under a name."""
    subclasses: list[type] = type.__subclasses__(parent)
    return next(it for it in subclasses if it.__name__ == name and it.__module__ == "datetime")
