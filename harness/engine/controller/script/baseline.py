"""Lets the load run before a test's first step, so that its faults have a baseline.

The problem: recovery is judged against the load before the first fault, and a test may inject that
at once. The usual failures of a correct system could then not be told from new ones.

The method: wait before the first step. Waiting before the fault would change what the test tries,
such as a kill right after a write. A system that fails nothing needs only a short baseline.
"""

from typing import NamedTuple

from splitbrain.engine.controller.faults.pacer import Pacer, Waiting


class _Size(NamedTuple):
    """How many operations a baseline has, unless its time is up first."""

    operations: int
    limit_s: float
    simulated_limit_s: float


_SHORT = _Size(100, limit_s=0.5, simulated_limit_s=4)
"""If one operation in twenty fails, fewer than one in a hundred such baselines miss that."""
_LONG = _Size(900, limit_s=2.5, simulated_limit_s=20)
"""Enough to estimate the share of failures for each kind of operation."""


def await_baseline(pacer: Pacer, *, is_simulated: bool) -> Waiting[None]:
    """Wait until the running load shows how often the healthy system fails."""
    earlier_failures = pacer.service.calm.failures  # those of the system's start

    def wait_for(size: _Size) -> Waiting[bool]:
        return pacer.wait_until(
            lambda: pacer.service.calm.attempts >= size.operations or pacer.has_down_daemon(),
            size.simulated_limit_s if is_simulated else size.limit_s,
        )

    yield from wait_for(_SHORT)
    if pacer.service.calm.failures > earlier_failures:
        yield from wait_for(_LONG)
