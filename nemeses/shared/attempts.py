"""Steps of a nemesis that may take long, and therefore run in a thread."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from typing import Any


@dataclass(slots=True)
class BackgroundAttempts:
    """Makes attempts one after the other in a thread, so that the scheduler does not wait for them.

    A request may wait for a node that only the scheduler can resume or reconnect.
    """

    _executor: ThreadPoolExecutor | None = None
    _pending: dict[tuple[str, str], Future[Any]] = field(default_factory=dict)

    def start_or_poll[T](
        self,
        key: tuple[str, str],
        attempt: Callable[[], T],
        limit_s: float,
        timeout_error: type[Exception],
    ) -> T:
        """Start an attempt unless one with this key is pending, and return its result.

        Raises: what the attempt raises, or `timeout_error` if it does not end in time.
        """
        self._executor = self._executor or ThreadPoolExecutor(1, "nemesis")
        if key not in self._pending:
            self._pending[key] = self._executor.submit(attempt)
        if not wait([self._pending[key]], limit_s).done:
            raise timeout_error("the system has not answered")
        result: T = self._pending.pop(key).result()
        return result

    def drop(self, key: tuple[str, str]) -> None:
        """Forget an attempt; if it has begun, it still ends before the next one."""
        if key in self._pending:
            self._pending.pop(key).cancel()
