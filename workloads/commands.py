"""Runs the user's own programs as a workload.

A template is a set of commands, and each run uses one template. The start of a command's name is
its kind, which says when it runs:

- `first`: one of these runs before the load.
- `parallel_driver`: runs repeatedly, also beside other parallel drivers.
- `serial_driver`: runs repeatedly, but never beside another driver.
- `singleton_driver`: runs once, as the only driver of the run.
- `anytime`: runs repeatedly, beside any other command.
- `finally`, `eventually`: run after the faults are healed.

A *driver* is a command that puts load on the system. Each execution of a command is one operation,
whose `f` is the kind and whose argument is the name. Commands and daemons may also report
assertions, which the last operation of the run collects for the checker.

A run calls the workload in this order. `precheck` and `before_up` come before there are hosts.
`clients` is entered once they are up, and only then are the commands inside containers known. After
that, `setup`, `operations` and `final` supply the commands before, during and after the faults.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec
from msgspec import structs

from splitbrain.core.client import ClientFactory
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation
from splitbrain.core.host import SHARED
from splitbrain.core.names import did_you_mean
from splitbrain.core.operation import Function, Kind, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Floor, Load
from splitbrain.generators import once, phases
from splitbrain.generators.base import Step
from splitbrain.system_under_test.commands.assertions import OF_DAEMONS, variables
from splitbrain.system_under_test.commands.client import CommandClient, Runner
from splitbrain.system_under_test.commands.templates import (
    IN_CONTAINERS,
    KINDS,
    Command,
    find_commands,
    templates_of,
)
from splitbrain.workloads.keyed import KeyedWorkload, at_rate


class CommandsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the commands workload."""

    directory: str | None = None
    """The absolute path of the commands on this machine, which `--commands` sets."""
    template: str | None = None
    """The template to run; by default the seed chooses one."""
    setup_complete: bool = False
    """Whether the first command waits until a daemon has called `setup_complete`."""


class Drivers(msgspec.Struct, frozen=True):
    """Random commands, of which serial and singleton drivers run without other drivers.

    For example, a serial driver is drawn while two parallel ones run. It stays next in line, so no
    other driver starts, and free workers run `anytime` commands or wait (`PENDING`). It starts when
    both have ended, and the driver after it waits in the same way.

    The generator is immutable: `step` and `update` return its next state.
    """

    commands: tuple[Command, ...]
    rng: Keyed
    number: int = 0
    """Counts the draws. `rng` has no state: it chooses the same command until this number
    changes."""
    driving: frozenset[int] = frozenset()
    """The workers that run a driver."""
    is_alone: bool = False
    """Whether the driver that started last must run without other drivers."""

    def step(self, context: Context) -> Step:
        """Return the next command for a free worker, or PENDING, and the next state."""
        if not self.commands:
            return PENDING, self

        anytime_commands = tuple(command for command in self.commands if command.kind == "anytime")
        singletons = [command for command in self.commands if command.kind == "singleton_driver"]
        command = self.rng.choice(singletons or self.commands, self.number)
        if command.kind == "anytime":
            return _make_invocation(command), structs.replace(self, number=self.number + 1)

        needs_to_be_alone = command.kind != "parallel_driver"
        must_wait = bool(self.driving) and (needs_to_be_alone or self.is_alone)
        if must_wait:
            # `number` stays the same, so the same driver is drawn again next time.
            if not anytime_commands:
                return PENDING, self
            # Run an `anytime` command meanwhile. Draw it by the current time, because the unchanged
            # `number` would choose the same one throughout the wait.
            return _make_invocation(self.rng.choice(anytime_commands, context.time_ns)), self

        # A singleton runs only once, so afterwards only the `anytime` commands remain.
        remaining = anytime_commands if singletons else self.commands
        driving = self.driving | {context.worker}
        next_state = Drivers(remaining, self.rng, self.number + 1, driving, needs_to_be_alone)
        return _make_invocation(command), next_state

    def update(self, context: Context, event: Event) -> Generator:
        """Note that a worker's command has ended."""
        return structs.replace(self, driving=self.driving - {event.worker})


class Commands(KeyedWorkload[CommandsParameters]):
    """Runs [your own programs](../extend/commands.md), which must not fail."""

    name = "commands"
    vocabulary = Vocabulary.of(
        *(Function(name=kind, argument=Kind.VALUE, result=Kind.VALUE) for kind in KINDS),
        *(Function(name=name) for name in ("setup_complete", "assertions")),
        keyed=False,
    )
    parameters = CommandsParameters
    needs_contention = False  # the names of the commands say which may run together
    checker = "splitbrain.checkers.protocols.assertions:Assertions"
    # No operation has to succeed during faults, since a command may take longer than any fault.
    floor = Floor(during=0)
    _runner: Runner | None = None
    """Executes the commands. It is None until the hosts are up and `clients` has been entered."""
    _collects_daemon_assertions = False
    """Whether the daemons were told where to write their assertions."""

    def precheck(self, load: Load, cluster: Cluster) -> None:
        """Check the cluster, the directory and the template before there are hosts."""
        parameters = self.read_parameters(load)
        cluster_kind = cluster.cluster_kind
        if cluster_kind.is_simulated:
            raise UsageError("commands need real hosts", advice="use --cluster embedded")

        directory = parameters.directory or IN_CONTAINERS
        # Replaying a stored run that names paths needs --trust. A relative path could look like a
        # plain word, and so escape that check.
        if not Path(directory).is_absolute():
            raise UsageError(f"{directory!r} is not an absolute path", advice="use --commands")

        # Containers bring their own programs, so their commands need not be on this machine.
        has_containers = cluster_kind.has_programs
        is_in_containers = has_containers and directory == IN_CONTAINERS
        if not (Path(directory).is_dir() or is_in_containers):
            raise UsageError(f"there is no directory {directory}", advice="name one by --commands")
        if has_containers:
            return

        templates = self._find_templates(load)
        if len(templates) > 1 and cluster_kind.emulated:
            message = "emulated runs share their setup, so they need one template"
            raise UsageError(message, advice="add --parameter template=NAME")

    def before_up(self, cluster: Cluster) -> None:
        """Set the environment variables that tell daemons where to write their assertions."""
        self._collects_daemon_assertions = cluster.set_environment(variables(SHARED))

    @contextlib.contextmanager
    def clients(self, load: Load, cluster: Cluster) -> Iterator[ClientFactory]:
        """Find the commands, and provide clients that execute them until the run ends."""
        containers = cluster.containers()
        commands = find_commands(self.read_parameters(load).directory, containers)
        # Use the containers if the cluster has any, and otherwise the hosts of its nodes.
        hosts = [*(containers.values() or map(cluster.host, cluster.topology.nodes))]
        # Create the file for the daemons' assertions, writable for whichever user they run as.
        if self._collects_daemon_assertions and not containers:
            for host in hosts:
                host.put(b"", OF_DAEMONS, mode=0o666)

        self._runner = Runner(commands, cluster, hosts if self._collects_daemon_assertions else ())
        with contextlib.closing(self._runner):
            self._find_templates(load)  # rejects an unknown template before the load starts
            yield partial(CommandClient, self._runner)

    def setup(self, load: Load) -> Generator | None:
        if self._runner is None:  # the commands in containers are not known yet
            return None
        # Choose one of the `first` commands, if there are any.
        first = Keyed.of(load.seed, "first").shuffled(self._select_commands(load, "first"))[:1]
        waits = [once("setup_complete")] if self.read_parameters(load).setup_complete else []
        return phases(*waits, *(once(command.kind, None, command.name) for command in first))

    def operations(self, load: Load, parameters: CommandsParameters, rng: Keyed) -> Generator:
        commands = (*self._choose_drivers(load, rng), *self._select_commands(load, "anytime"))

        # `contended` starts operations in bursts, but commands last long enough to overlap without
        # that. In bursts they would also end together, and a fault could come while none runs.
        staggered = replace(load, contended=False)
        return at_rate(Drivers(commands, rng), staggered, rng, worker_rate_hz=1.0)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        last = [*self._select_commands(load, "finally"), *self._select_commands(load, "eventually")]
        return phases(
            *(once(command.kind, None, command.name) for command in last), once("assertions")
        )

    def _choose_drivers(self, load: Load, rng: Keyed) -> Sequence[Command]:
        """Choose either one singleton driver, or all parallel and serial drivers."""
        repeated = self._select_commands(load, "parallel_driver", "serial_driver")
        alternatives = [[command] for command in self._select_commands(load, "singleton_driver")]
        if repeated:
            alternatives.append([*repeated])
        if not alternatives:
            return []
        return rng.child("way").choice(alternatives)

    def _select_commands(self, load: Load, *kinds: str) -> Sequence[Command]:
        """Return the commands of these kinds in the run's template."""
        template = Keyed.of(load.seed, "template").choice([*self._find_templates(load).values()])
        return [command for command in template if command.kind in kinds]

    def _find_templates(self, load: Load) -> Mapping[str, Sequence[Command]]:
        """Return the templates that the run may use, by name. Raises: UsageError."""
        parameters = self.read_parameters(load)
        runner = self._runner
        commands = (
            [*runner.commands.values()] if runner else find_commands(parameters.directory, {})
        )
        templates = templates_of(commands, parameters.directory or IN_CONTAINERS)

        if (name := parameters.template) is not None and name not in templates:
            advice = did_you_mean(name, [*filter(None, templates)])
            raise UsageError(f"there is no template {name!r}", advice=advice)
        return templates if name is None else {name: templates[name]}


def _make_invocation(command: Command) -> Invocation:
    return Invocation(command.kind, None, command.name)
