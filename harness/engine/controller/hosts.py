"""Where a run gets its hosts, and what becomes of them afterwards.

Creating hosts and starting a system is slow, so runs may pass both on to the next run. `RunHosts`
hides that choice: a run calls `bring_up`, `start`, `stop` and `take_down`, and the implementation
decides how much of that work is needed. `FreshHosts` is the simple case that keeps nothing.
"""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Protocol

from splitbrain.core.cluster import Cluster
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.background import in_background

type Specs = Mapping[str, Sequence[DaemonSpec]]
"""The daemons of each node."""


@dataclass(frozen=True, slots=True)
class CleanEnd:
    """A run that reached its end: the controller healed all faults, and the system settled.

    Hosts that are kept use this summary to decide whether the next run may reuse the daemons.
    """

    specs: Specs
    effects: frozenset[Effect]
    """What its faults did to the nodes, such as ending processes or damaging files."""
    value_bytes: int = 0
    """The total size of the large values that the run has written."""
    faults: Sequence[FaultLife] = ()


class RunHosts(Protocol):
    """The hosts of a run: new ones, those of the run before, or those of an emulated machine."""

    def run_in_thread[T](self, perform: Callable[[], T]) -> Future[T]:
        """Perform a run in a thread of its own, since a thread may enter the cluster's network."""
        return in_background(perform, "run")

    def entered(self, cluster: Cluster) -> AbstractContextManager[None]:
        """Make the nodes reachable for the thread of the run."""
        return cluster.entered()

    def bring_up(self, note: Callable[[str], None]) -> Specs | None:
        """Make the hosts usable. Return the system's daemons if they are running already.

        note: reports why the hosts or daemons of the previous run could not be reused.
        """

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        """Start daemons and wait until they are ready; return the seconds by node, if measured."""

    def stop(self, cluster: Cluster, specs: Specs) -> None:
        """Stop the daemons, whose logs are collected next."""
        cluster.stop()

    def take_down(self, clean: CleanEnd | None) -> None:
        """Remove the hosts, or keep them for another run. clean: None if anything went wrong."""


class FreshHosts(RunHosts):
    """Hosts that are made for one run."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def bring_up(self, note: Callable[[str], None]) -> None:
        self.cluster.up()

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        return self.cluster.start(specs)

    def take_down(self, clean: CleanEnd | None) -> None:
        self.cluster.down()
