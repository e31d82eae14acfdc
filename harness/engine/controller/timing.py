"""Real and virtual time: threads that wait, or a simulation in one thread.

All differences between the two are in these classes and in what they create; the lifecycle of a run
is the same.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial

from splitbrain.core.client import ClientFactory, with_addresses
from splitbrain.core.cluster import collect_daemon_specs
from splitbrain.core.evidence import Message
from splitbrain.core.facets import CallLater
from splitbrain.core.generator import Generator
from splitbrain.core.journal import Header, Note
from splitbrain.core.plugin import implements
from splitbrain.core.simulated import WALL_NS, SimulatedCluster, require_simulated
from splitbrain.engine.controller.background import (
    in_background,
    on_nodes_at_once,
    on_nodes_in_turn,
)
from splitbrain.engine.controller.clients.client_process import Assignment
from splitbrain.engine.controller.clients.client_processes import ClientProgram
from splitbrain.engine.controller.clients.interpreter import (
    GRACE_S,
    Interpreter,
    RealTimeInterpreter,
)
from splitbrain.engine.controller.clients.multiprocess_interpreter import MultiprocessInterpreter
from splitbrain.engine.controller.clients.virtual_interpreter import VirtualInterpreter
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.evidence.stall_detector import (
    detecting_debuggers,
    detecting_overload,
    detecting_pauses,
)
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.leader_queries import LeaderQueries
from splitbrain.engine.controller.faults.scheduler import Scheduler, VirtualScheduler
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.store.journal_file import Journal
from splitbrain.user_code.calls import call_plugin, is_users
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.simulated_clients import client_cores
from splitbrain.user_code.watchdog import Step
from splitbrain.util.own_polls import call_as_own_poll
from splitbrain.util.polling import shorten_early_pause

type Workers = Interpreter | MultiprocessInterpreter | VirtualInterpreter
"""The interpreters, which perform the phases of a workload."""

CLOCK_SAMPLE_S = 5.0


class Timing:
    """Performs the time-dependent parts of a run in real time. `VirtualTiming` overrides them.

    has_users_workload: whether a user wrote the workload. Its generator is then watched for hangs.
    """

    later: CallLater | None = None
    """Schedules a call in virtual time; None in real time."""

    def __init__(self, *, has_users_workload: bool = False) -> None:
        self._has_users_workload = has_users_workload

    def now_ns(self) -> int:
        return time.monotonic_ns()

    def stopped_s(self) -> float:
        """Return how much of the time so far was spent in a debugger."""
        return DEBUG_CLOCK.stopped_ns() / 1e9

    def make_header(self, run: str, seed: int) -> Header:
        return Header(run=run, wall_s=time.time(), time_ns=time.monotonic_ns())

    def wait(self, control: Control, duration_s: float) -> None:
        control.wait(duration_s)

    def run_nodes[T](self, act: Callable[[], T]) -> T:
        """Call a function that starts or stops the nodes."""
        return act()

    def on_nodes[T](self, nodes: Iterable[str], act: Callable[[str], T]) -> dict[str, T]:
        """Call a function for all nodes at once, so that their round trips overlap."""
        return on_nodes_at_once(nodes, act)

    def choose_pause_s(self, usual_s: float, waited_s: float) -> float:
        """Return the pause before a condition is checked again, which is short early in a wait."""
        return shorten_early_pause(usual_s, waited_s)

    def run_phase(
        self, workers: Workers, generator: Generator, limit_s: float, stopped: Callable[[], bool]
    ) -> None:
        """Perform a phase of the workload. Raises: PluginError if a user's generator hangs."""
        assert isinstance(workers, RealTimeInterpreter)
        run = partial(workers.run, generator, limit_s=limit_s, stopped=stopped)
        if not self._has_users_workload:
            run()
            return
        call_plugin(
            "the generator", run, step=workers.get_generator_call, give_up=workers.abandon_generator
        )

    def choose_clock_interval_s(self, nodes: int) -> float:
        """Return the interval between measurements of the nodes' clocks.

        Each node is measured over SSH, so the interval is at least one second per node.
        """
        return max(CLOCK_SAMPLE_S, nodes)

    @contextmanager
    def detecting_pauses(
        self, report: Callable[[int, int], None], add_note: Callable[[Note], None]
    ) -> Iterator[None]:
        """Report pauses of the controller, overload and debuggers, while the context is open."""
        with (
            detecting_pauses(report),
            detecting_overload(add_note),
            detecting_debuggers(add_note),
        ):
            yield

    def deploy(self, experiment: Experiment) -> Specs:
        """Install on all hosts in parallel, unless the system runs there already."""
        system = experiment.system
        cluster = experiment.cluster
        topology = cluster.topology
        nodes = () if cluster.is_attached else topology.nodes

        def install(node: str) -> None:
            system.install(cluster.host(node), topology)

        self.on_nodes(nodes, install)
        return collect_daemon_specs(system, cluster)

    def make_workers(
        self, experiment: Experiment, journal: Journal, clients: ClientFactory | None
    ) -> Workers:
        """Return the interpreter of a run. clients: replaces the system's, unless None."""
        plan = experiment.plan
        topology = experiment.cluster.topology
        nodes = topology.client_nodes
        timeout_s = plan.operation_timeout_s * topology.pace
        if plan.client_processes == 1:
            if clients is None:
                clients = experiment.system.client(experiment.vocabulary, topology)
            return Interpreter(
                journal=journal,
                client_factory=with_addresses(clients, topology),
                nodes=nodes,
                concurrency=plan.worker_count,
                operation_timeout_s=timeout_s,
                values=experiment.values,
            )

        assignment = Assignment(
            system=plan.system,
            options=plan.options,
            home=plan.home,
            seed=plan.seed,
            vocabulary=experiment.vocabulary,
            addresses=topology.addresses,
            pace=topology.pace,
            loses_unsynced=topology.loses_unsynced,
            roles=topology.roles,
            concurrency=plan.worker_count,
            timeout_s=timeout_s,
            limit_s=timeout_s + GRACE_S,
            values=experiment.values,
        )
        program = ClientProgram(
            processes=plan.client_processes, module=experiment.client_module, assignment=assignment
        )
        return MultiprocessInterpreter(journal=journal, program=program, nodes=nodes)

    @property
    def make_scheduler(self) -> Callable[..., Scheduler | VirtualScheduler]:
        """The class of schedulers; see `ActiveSchedule` for its arguments."""
        return Scheduler

    def wrap_leader_query(
        self, query: Callable[[], tuple[str, ...]]
    ) -> Callable[[], tuple[str, ...]]:
        """Wrap a system's query for its leaders, so that callers never wait long for an answer."""
        return LeaderQueries(query)

    def start_query[T](self, query: Callable[[], T]) -> Future[T]:
        """Ask the system something without holding up the run."""
        return in_background(lambda: call_as_own_poll(query), "query")

    def messages(self) -> tuple[Message, ...] | None:
        """Return all messages of the run; None on real hosts, where they are not recorded."""
        return None


class VirtualTiming(Timing):
    """The virtual time of a simulated world.

    has_users_code: whether a user wrote the system, the workload or a nemesis.

    awaits_test: returns whether the simulation is waiting for the code of a user's test.
    """

    def __init__(
        self,
        world: SimulatedCluster,
        *,
        has_users_code: bool = False,
        awaits_test: Callable[[], bool] = lambda: False,
    ) -> None:
        super().__init__()
        self._world = world
        self._has_users_code = has_users_code
        self._awaits_test = awaits_test
        self.later: CallLater | None = self._call_later

    def now_ns(self) -> int:
        return self._world.now_ns

    def stopped_s(self) -> float:
        return 0.0

    def make_header(self, run: str, seed: int) -> Header:
        now_ns = self._world.now_ns
        return Header(run=f"sim-{seed}", wall_s=(WALL_NS + now_ns) / 1e9, time_ns=now_ns)

    def wait(self, control: Control, duration_s: float) -> None:
        until_ns = self._world.now_ns + int(duration_s * 1e9)
        self.run_nodes(lambda: self._world.run_until(lambda: control.stopped, until_ns))

    def run_nodes[T](self, act: Callable[[], T]) -> T:
        """Call a function that runs the simulation.

        The simulation calls users' nodes, clients and generators too often to put a timeout on each
        call. Instead, a watchdog reports a hang if virtual time stands still for too long.
        """
        if not self._has_users_code:
            return act()
        return call_plugin("code in the simulator", act, step=self._get_step)

    def on_nodes[T](self, nodes: Iterable[str], act: Callable[[str], T]) -> dict[str, T]:
        return on_nodes_in_turn(nodes, act)

    def choose_pause_s(self, usual_s: float, waited_s: float) -> float:
        """Return the usual pause, since waiting costs nothing here."""
        return usual_s

    def _get_step(self) -> Step | None:
        """Return the virtual time, as the watchdog's measure of progress.

        While the simulation waits for a test, return None, which suspends the timeout.
        """
        return None if self._awaits_test() else Step(self._world.now_ns)

    def run_phase(
        self, workers: Workers, generator: Generator, limit_s: float, stopped: Callable[[], bool]
    ) -> None:
        try:
            self.run_nodes(partial(workers.run, generator, limit_s=limit_s, stopped=stopped))
        except BaseException:
            workers.close()  # or the generator would be asked again while the faults are healed
            raise

    def choose_clock_interval_s(self, nodes: int) -> float:
        return CLOCK_SAMPLE_S

    @contextmanager
    def detecting_pauses(
        self,
        report: Callable[[int, int], None],
        add_note: Callable[[Note], None],
    ) -> Iterator[None]:
        """Do nothing: virtual time does not pass while the controller is paused."""
        yield

    def deploy(self, experiment: Experiment) -> Specs:
        """Deploy the system to the simulator. Raises: UsageError when it cannot be simulated."""
        return self._world.deploy(require_simulated(experiment.system), experiment.plan.seed)

    def make_workers(
        self, experiment: Experiment, journal: Journal, clients: ClientFactory | None
    ) -> Workers:
        system = require_simulated(experiment.system)
        topology = experiment.cluster.topology
        return VirtualInterpreter(
            world=self._world,
            journal=journal,
            core_factory=client_cores(system, experiment.vocabulary, topology),
            nodes=topology.client_nodes,
            concurrency=experiment.plan.worker_count,
            operation_timeout_s=experiment.plan.operation_timeout_s * topology.pace,
            values=experiment.values,
        )

    @property
    def make_scheduler(self) -> Callable[..., Scheduler | VirtualScheduler]:
        return partial(VirtualScheduler, world=self._world)

    def wrap_leader_query(
        self, query: Callable[[], tuple[str, ...]]
    ) -> Callable[[], tuple[str, ...]]:
        return query

    def start_query[T](self, query: Callable[[], T]) -> Future[T]:
        """Ask at once: a thread would make the run depend on real time."""
        answer: Future[T] = Future()
        try:
            answer.set_result(query())
        except Exception as error:  # noqa: BLE001 - raised again for whoever takes the answer
            answer.set_exception(error)
        return answer

    def messages(self) -> tuple[Message, ...] | None:
        return self._world.messages()

    def _call_later(self, duration_s: float, act: Callable[[], None]) -> None:
        self._world.after(int(duration_s * 1e9), act)


def make_timing(experiment: Experiment) -> Timing:
    """Return the timing for a run: virtual on a simulated cluster, else real."""
    if not implements(experiment.cluster, SimulatedCluster):
        return Timing(has_users_workload=experiment.has_users_workload)
    plugins = (experiment.system, *experiment.nemeses.values())
    has_users_code = experiment.has_users_workload or any(map(is_users, plugins))
    return VirtualTiming(
        experiment.cluster, has_users_code=has_users_code, awaits_test=experiment.awaits_test
    )
