"""Creates the clients of a run, and closes them together with whatever they needed."""

from collections.abc import Callable, Mapping
from contextlib import ExitStack

from splitbrain.core.client import ClientFactory
from splitbrain.core.evidence import CLIENTS_FACT
from splitbrain.core.meanings import Meanings
from splitbrain.core.value import Value
from splitbrain.engine.controller.evidence.client_traffic import watch_clients
from splitbrain.engine.controller.evidence.traceback_file import TracebackFile
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.user_code import client_exceptions
from splitbrain.workloads.shared.workload import Workload


class RunClients:
    """The clients of one run: the system's, or those that the workload brings along.

    run: the state that all phases of the run share.
    """

    def __init__(self, run: RunState) -> None:
        self._run = run
        self._tracebacks = TracebackFile(run.directory)
        self._workload_factory: ClientFactory | None = None
        self._resources = ExitStack()

    def open_workload_clients(self, workload: Workload) -> None:
        """Use the clients of a workload in place of the system's."""
        clients = workload.clients(self._run.experiment.load, self._run.cluster)
        self._workload_factory = self._resources.enter_context(clients)

    def create_workers(self) -> None:
        """Set `run.workers`: the pool in which each worker performs one client's operations."""
        run = self._run
        run.workers = run.timing.make_workers(run.experiment, run.journal, self._workload_factory)

        # The load uses `concurrency` workers. Any further ones are for the steps of a test.
        test_worker_count = run.plan.worker_count - run.plan.concurrency
        run.workers.reserve(test_worker_count)

        # `Meanings` says of each operation whether it reads or writes, and which keys it touches.
        run.workers.meanings = Meanings.of(run.experiment.facts)
        # `keep` is called with the first exception of each kind that a client raises.
        run.workers.exceptions.keep = self._tracebacks.append
        # Record to which nodes the workers were assigned. The history does not show that, since an
        # operation names the node that answered.
        run.store_fact(CLIENTS_FACT, run.workers.placement)

    def watch_traffic(self) -> Callable[[], Mapping[str, Value]]:
        """Watch which nodes the clients reach; return a function that gives the facts so far."""
        return watch_clients(self._run.experiment, self._resources)

    def close(self) -> None:
        """Close all clients, and record which exceptions they have raised."""
        run = self._run
        with self._resources:
            if run.workers is not None:
                run.workers.close()
            if self._tracebacks.kinds:
                run.store_fact(client_exceptions.FACT, [*self._tracebacks.kinds])
