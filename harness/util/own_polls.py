"""Tells the harness's own questions to a system, such as who leads, from the requests of a test.

Both come from the same address. So a question runs in a context that says what it is, and
`cluster/taps.py` marks the connections that are opened there.
"""

from collections.abc import Callable
from contextvars import ContextVar

IS_OWN_POLL = ContextVar("is_own_poll", default=False)


def call_as_own_poll[**P, T](ask: Callable[P, T], *arguments: P.args, **named: P.kwargs) -> T:
    """Ask a question. It includes the threads that get a copy of the context."""
    with IS_OWN_POLL.set(True):
        return ask(*arguments, **named)
