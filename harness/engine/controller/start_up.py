"""Starts the daemons of a system in their order, and sets the system up.

Daemons start in groups, each when the daemons that it names in `after` are ready. To *set up* a
system is to call its `after_start`, which creates what clients need, such as a schema.

A *role* is a named group of nodes. It may run a system of its own, which is set up as soon as all
of its daemons run, since later groups may need it. For example, Kafka with a role for ZooKeeper:

1. The ZooKeeper daemons start.
2. ZooKeeper is set up, and is asked whether it has settled until it says so.
3. The brokers start.
4. Kafka is set up.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from graphlib import CycleError, TopologicalSorter

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import (
    DaemonStartError,
    HarnessError,
    PluginSetupError,
    RemoteError,
    SetupError,
    UsageError,
)
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import Quorum
from splitbrain.core.start_order import awaited_daemons
from splitbrain.core.system import System
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.hosts import RunHosts, Specs
from splitbrain.engine.controller.mount_advice import advise_mount
from splitbrain.engine.controller.optional_probes import (
    GaveUpError,
    OptionalProbes,
    Probe,
    ProbeName,
)
from splitbrain.engine.controller.script.node_setup import NodeSetup
from splitbrain.user_code.calls import allowing, as_plugin_error
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.role_systems import parts_of
from splitbrain.user_code.tracebacks import step_error_text

_PAUSE_S = 0.5
_PERMANENT_ERRORS = (HarnessError, AttributeError, ImportError, NameError, TypeError)
"""Errors after which a step is not retried: those that the harness raises deliberately, and
mistakes in a system's code. `RemoteError`, a failed command on a node, is retried although it is a
`HarnessError`."""


@dataclass(frozen=True, slots=True)
class StartUp:
    """The steps from the installation to the first client.

    limit_s: the time limit of each step that is retried.
    show_wait: tells the user what the run is waiting for.
    on_group_start: called before each group starts, with its daemons and all earlier ones.
    nodes: has the nodes that a test keeps stopped. quorum: says how many of them may be missing.
    probes: may give up on the set-up of an included database.
    """

    cluster: Cluster
    hosts: RunHosts
    control: Control
    limit_s: float
    show_wait: Callable[[str], None]
    on_group_start: Callable[[Specs], None] = lambda _: None
    nodes: NodeSetup = field(default_factory=NodeSetup)
    quorum: Quorum = field(default_factory=Quorum)
    probes: OptionalProbes | None = None

    def perform(self, system: System, specs: Specs) -> Mapping[str, float]:
        """Start the system; return the seconds until each node was ready. Raises: SetupError."""
        topology = self.cluster.topology
        # The roles that are systems of their own, and have not been set up yet.
        pending_roles = {**parts_of(system)}
        # `DEBUG_CLOCK` is the monotonic clock, except that with --debug it stops at breakpoints.
        began_s = DEBUG_CLOCK.now_s()
        unstarted = [(node, spec.name) for node in specs for spec in specs[node]]
        ready_s: dict[str, float] = {}
        # An attached system was running before the run began, so its order does not matter.
        needs_order = not self.cluster.is_attached and bool(unstarted)
        groups = list(start_order(specs)) if needs_order else [unstarted]

        for group in groups:
            self.show_wait(_describe_daemons(group))
            unstarted = [daemon for daemon in unstarted if daemon not in group]
            # Pass this group and all earlier ones. The cluster leaves running daemons as they are.
            specs_so_far = _remove_daemons(specs, unstarted)
            self.on_group_start(specs_so_far)

            group_began_s = DEBUG_CLOCK.now_s() - began_s
            taken_s = self._start(specs_so_far) or {}
            for node, _ in group:
                if node in taken_s:
                    ready_s[node] = group_began_s + taken_s[node]
            self.nodes.slowest_start_s = max([self.nodes.slowest_start_s, *taken_s.values()])

            incomplete_roles = {topology.role_of(node) for node, _ in unstarted}
            incomplete_roles |= {topology.role_of(node) for node in self.nodes.stopped}
            for role in pending_roles.keys() - incomplete_roles:
                self._set_up_role(role, pending_roles.pop(role), topology.of(role))

        set_up = partial(self._set_up_rest, system, pending_roles)
        if self.nodes.can_set_up(self.quorum):
            set_up()
        else:
            self.nodes.postponed_set_up = set_up
        return {node: ready_s[node] for node in specs if node in ready_s}

    def _set_up_rest(self, system: System, pending_roles: Mapping[str, System]) -> None:
        """Set up the roles that have stopped nodes, and then the system, on the nodes that run."""
        topology = self.cluster.topology.without(self.nodes.stopped)
        for role, role_system in pending_roles.items():
            self._set_up_role(role, role_system, topology.of(role))
        self._set_up("after_start", system, topology)

    def _set_up_role(self, role: str, system: System, topology: Topology) -> None:
        """Set up a role that is a system of its own, and wait until it has settled."""
        self._set_up(f"after_start of {role}", system, topology)

        self.show_wait(role)
        if implemented(system.unsettled) is not None:
            with suppress(GaveUpError):
                self._retry(role, partial(self._watch(system, "unsettled"), topology))

    def _set_up(self, name: str, system: System, topology: Topology) -> None:
        """Call a system's `after_start` until it no longer raises. Its result is ignored."""
        after_start = self._watch(system, "after_start")

        def attempt() -> None:
            after_start(topology)

        self.show_wait(name)
        if implemented(system.after_start) is not None:
            with suppress(GaveUpError):
                self._retry(name, attempt)

    def _watch(self, system: System, name: ProbeName) -> Probe:
        return self.probes.watch(system, name) if self.probes else getattr(system, name)

    def _start(self, specs: Specs) -> Mapping[str, float] | None:
        try:
            return self.hosts.start(specs)
        except DaemonStartError as error:
            advice = advise_mount(self.cluster, error)
            if advice is None:
                raise
            raise DaemonStartError(str(error), advice=advice) from error

    def _retry(self, name: str, attempt: Callable[[], str | None]) -> None:
        """Repeat a call into the system until it returns None, for up to `limit_s`.

        name: what messages call the step.
        attempt: fails by raising, or by returning a reason to keep waiting.
        """
        deadline_s = DEBUG_CLOCK.now_s() + self.limit_s
        while True:
            self.control.raise_if_stopped()
            error_type: type[SetupError] = SetupError
            try:
                with allowing(self.limit_s):  # a single call may take the whole time
                    reason = attempt()
            except Exception as error:
                if isinstance(error, _PERMANENT_ERRORS) and not isinstance(error, RemoteError):
                    raise
                reason = one_line(step_error_text(error))
                if as_plugin_error(error) is not None:  # the user's own code has raised it
                    error_type = PluginSetupError

            if reason is None:
                return
            if DEBUG_CLOCK.now_s() > deadline_s:
                raise error_type(f"waited {self.limit_s:g} s for {name}: {reason}")
            self.show_wait(f"{name}: {reason}")
            self.control.wait(_PAUSE_S)


def _describe_daemons(daemons: list[tuple[str, str]]) -> str:
    return ", ".join(name if name == node else f"{name} on {node}" for node, name in daemons)


def _remove_daemons(specs: Specs, daemons: list[tuple[str, str]]) -> Specs:
    """Return a copy of `specs` without some daemons, which are given by node and name."""
    return {
        node: [spec for spec in specs[node] if (node, spec.name) not in daemons] for node in specs
    }


def start_order(specs: Specs) -> Iterator[list[tuple[str, str]]]:
    """Yield groups of daemons, by node and name, each of which starts when the last is ready.

    Raises: UsageError for a daemon that waits for one that does not exist, or in a circle.
    """
    awaited = awaited_daemons(specs)
    daemons = [*awaited]
    names = sorted({name for _, name in awaited})
    for spec in (spec for node in specs for spec in specs[node]):
        for name in spec.after:
            if name not in names:
                message = f"the daemon {spec.name} starts after {name!r}, which no node has"
                raise UsageError(message, advice=f"name one of {', '.join(names)}")

    order = TopologicalSorter(awaited)
    try:
        order.prepare()
    except CycleError as error:
        circle = " starts after ".join(name for _, name in reversed(error.args[1]))
        raise UsageError(f"the daemons wait for each other: {circle}") from error

    while ready := order.get_ready():
        yield sorted(ready, key=daemons.index)
        order.done(*ready)
