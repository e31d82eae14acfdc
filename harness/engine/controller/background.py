"""Calls functions in threads: once, repeatedly, or for each node."""

import contextvars
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Protocol

from splitbrain.user_code.debug_clock import DEBUG_CLOCK

PARALLEL_NODES = 16


class OnNodes(Protocol):
    """Calls a function for each node, and returns the results by node, in the order of the nodes.

    Raises: the error of the first node that has one.
    """

    def __call__[T](self, nodes: Iterable[str], act: Callable[[str], T]) -> dict[str, T]: ...


def on_nodes_in_turn[T](nodes: Iterable[str], act: Callable[[str], T]) -> dict[str, T]:
    """Call a function for one node after the other, in this thread; see `OnNodes`."""
    return {node: act(node) for node in nodes}


def on_nodes_at_once[T](nodes: Iterable[str], act: Callable[[str], T]) -> dict[str, T]:
    """Call a function for each node in a thread, and await all calls; see `OnNodes`."""
    threads = 1 if DEBUG_CLOCK.is_debugging else PARALLEL_NODES  # one debugger at a time
    with ThreadPoolExecutor(max_workers=threads) as pool:
        calls = {node: pool.submit(contextvars.copy_context().run, act, node) for node in nodes}
    return {node: call.result() for node, call in calls.items()}


def in_background[T](act: Callable[[], T], name: str) -> Future[T]:
    """Call a function in a daemon thread, which the end of the program does not wait for.

    The thread gets a copy of the caller's context variables.
    """
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(act())
        except BaseException as error:  # noqa: BLE001 - raised again for whoever waits
            future.set_exception(error)

    context = contextvars.copy_context()
    threading.Thread(target=context.run, args=(run,), name=name, daemon=True).start()
    return future


@contextmanager
def repeating(act: Callable[[], None], every_s: float, *, name: str) -> Iterator[None]:
    """Call a function at intervals in a thread with this name, while the context is open."""
    is_closed = threading.Event()

    def run() -> None:
        while not is_closed.wait(every_s):
            act()

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_closed.set()
        thread.join()
