"""What a sweep does with a test's cluster, beside the steps that tests take too."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from splitbrain.core.script import ScriptStep
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.faults import ActiveFault, FaultCalls
from splitbrain.pytest_plugin.steps.line_history import LineHistory


@dataclass(frozen=True, slots=True)
class SweepCalls:
    """A `LiveCluster` has these if its run belongs to a sweep."""

    _connection: Connection
    _faults: FaultCalls
    check: Callable[[Any], object] | None
    """The test's `after_crash`."""

    @property
    def takes_steps(self) -> bool:
        return self._connection.is_usable

    @property
    def step_count(self) -> int:
        return self._connection.call_count

    def arm(
        self, kind: str, nodes: Sequence[str], params: Mapping[str, Any], down_s: float | None
    ) -> ActiveFault:
        """Arm a fault. down_s: after how long it heals by itself, if it does."""
        return self._faults._inject(kind, [*nodes], {**params}, wait=False, duration_s=down_s)  # noqa: SLF001

    def take(self, step: ScriptStep) -> object:
        """Take a step, and return the value of its answer."""
        return self._connection.take(step).value

    def follow_lines(self) -> LineHistory:
        """Begin to note which line the test is at."""
        lines = LineHistory(follows_threads=False)  # those of the run call users' clients
        self._connection.on_close.append(lines.stop)
        return lines
