"""The cluster as a test sees it within `splitbrain.start`."""

from typing import TYPE_CHECKING

from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin.steps.aio_types import AsyncCluster
from splitbrain.pytest_plugin.steps.cluster_calls import ClusterCalls
from splitbrain.pytest_plugin.steps.sweeping import SweepCalls

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.results import Checked

__tracebackhide__ = True


class LiveCluster(ClusterCalls):
    """A running system, which a test drives step by step.

    Times are for plain hardware, and are multiplied by `pace`. A wait lasts up to the system's
    recovery bound unless it has a `timeout_s`, and then raises WaitTimeoutError.
    """

    _result: Checked | None = None
    _sweep_calls: SweepCalls | None = None

    def __repr__(self) -> str:
        return f"<LiveCluster {', '.join(self.nodes)}>"

    @property
    def aio(self) -> AsyncCluster:
        """This cluster for asyncio: its steps, and those of what they return, are awaited."""
        return AsyncCluster(self, self._connection)

    @property
    def result(self) -> Checked:
        """The verdicts and the history, once the block is left; as from `splitbrain.run`."""
        if self._witness is not None:
            self._witness.release()
        if self._result is None:
            raise UsageError("the run has no result yet", advice="use it after the `with` block")
        return self._result

    @result.setter
    def result(self, result: Checked) -> None:
        self._result = result
