"""The workload `none`, for tests that talk to the system with its own driver.

It sends nothing, so the system needs no client. The test's assertions, the logs and the daemons
decide. Operations that the test records itself are judged by the checkers that it names.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext

import msgspec

from splitbrain.core.client import ClientFactory, Fail
from splitbrain.core.cluster import Cluster
from splitbrain.core.evidence import NO_WORKLOAD
from splitbrain.core.generator import PENDING, Context, Generator
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Floor, Load
from splitbrain.generators.base import Steady, Step
from splitbrain.workloads.shared.workload import Workload


class NoParameters(msgspec.Struct, frozen=True):
    """The workload has none, but listings ask each built-in one."""


class NoWorkload(Workload):
    """No operations, no clients, and no final reads."""

    name = "none"
    parameters = NoParameters
    floor = Floor(during=0, after=0)
    needs_contention = False
    can_resume = False
    facts = {NO_WORKLOAD: True}

    def checkers(self, load: Load) -> Sequence[Checker]:
        return ()

    def main(self, load: Load) -> Generator:
        return _Idle()

    def final(self, load: Load, keys: Sequence[Value]) -> None:
        return None

    def clients(self, load: Load, cluster: Cluster) -> AbstractContextManager[ClientFactory]:
        return nullcontext(_UnusedClient)


class _Idle(Steady, frozen=True):
    """A generator that never has an operation, and never ends."""

    def step(self, context: Context) -> Step:
        return PENDING, self


class _UnusedClient:
    """Stands in for the system's client, which need not exist."""

    def open(self, node: str, session: int) -> None:
        """Connect to nothing."""

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Fail:
        return Fail("the workload none has no operations")

    def close(self) -> None:
        """Close nothing."""
