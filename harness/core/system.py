"""The interface of a system under test, as the controller sees it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Trace
from splitbrain.core.former_names import former_names
from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.replica import Replica
from splitbrain.core.value import Value


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonSpec:
    """One daemon of a node, for the cluster to start, stop and signal.

    It is ready once every given condition holds: `ready_port`, `ready_line` and `ready`.
    """

    name: str
    """Unique on its node."""
    argv: tuple[str, ...]
    """The absolute path of the program, and its arguments."""
    env: Mapping[str, str] = field(default_factory=dict)
    """Environment variables."""
    data_dirs: tuple[str, ...] = ()
    """Absolute paths of directories that only this system uses. They are created before the start,
    and disk faults act on them."""
    logs: tuple[str, ...] = ()
    """Further log files to collect, beside standard output and error."""
    ports: tuple[int, ...] = ()
    """The TCP ports that it listens on."""
    ready_port: int | None = None
    """A port that must accept a connection."""
    ready_line: str | None = None
    """Text that its output must contain."""
    ready: Callable[[Host], bool] | None = None
    """Must return True. It is called on the controller with the node's `Host`, and may raise while
    the daemon is not ready."""
    ready_timeout_s: float = 30.0
    """The time limit for becoming ready."""
    restarts: bool = False
    """Whether it is restarted when it exits by itself, as by systemd's `Restart=always`. A daemon
    that a fault stopped stays down until the fault is healed."""
    after: tuple[str, ...] = ()
    """The names of daemons that must be ready, on all nodes, before this one starts, at first and
    when a fault has ended both. Its own name means those on the nodes before its own."""

    def __post_init__(self) -> None:
        given: object = self.after
        if isinstance(given, str):
            object.__setattr__(self, "after", (given,))
        self._check_data_dirs(self.data_dirs)

    def _check_data_dirs(self, folders: object) -> None:
        """Raises: UsageError unless they are absolute paths; a string would begin with "/"."""
        if isinstance(folders, str | Path):
            message = f"`data_dirs` of the daemon {self.name} is a single path, not a tuple"
            raise UsageError(message, advice=f'write data_dirs=("{folders}",), with the comma')
        for folder in self.data_dirs:
            if not (isinstance(folder, str) and folder.startswith("/")):
                message = f"the daemon {self.name} has {folder!r} in `data_dirs`"
                advice = f'give an absolute path as a string, such as "/var/lib/{self.name}"'
                raise UsageError(message, advice=advice)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLines:
    r"""The meaning of a system's log lines, as regular expressions (RE2) searched in each line.

    alarming: signs of a defect, in addition to crashes, which are recognised in any language.
    ordinary: lines that look like a crash but are not. An expression that contains \n is searched
        in the next five lines too.
    """

    alarming: tuple[str, ...] = ()
    ordinary: tuple[str, ...] = ()


class System(Protocol):
    """How to install, run and talk to a system; the protocols below are optional."""

    @property
    def name(self) -> str:
        """The system's name."""

    @property
    def default_workload(self) -> str:
        """The workload that runs by default."""

    @property
    def checkers(self) -> Sequence[str]:
        """The names of the checkers for its traces and dumps, whatever the workload."""

    @property
    def facts(self) -> Mapping[str, Value]:
        """Guarantees and bounds that checkers use: "initial", N/R/W, and "recovery_bound_s".

        The last is the time limit for recovery after all faults are healed. Default: 30 s.
        "failover_s" is how long the system needs to work again without a failed node.
        """

    def install(self, host: Host, topology: Topology) -> None:
        """Install the program and its configuration on one host; may be called again."""

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the daemons to run on a node."""

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a factory of clients for a workload's vocabulary.

        With several client processes, each creates a system of its own from the same name and
        options, which has seen no hosts: clients share state only within a process.
        Raises: UsageError if the system does not support the vocabulary.
        """


@runtime_checkable
class DeclaresOperations(Protocol):
    """Optional: declare the supported operations; clients are asked for no others."""

    @property
    def functions(self) -> frozenset[str]:
        """The names of its operations."""


@runtime_checkable
class DeclaresNodes(Protocol):
    """Optional: declare the default number of nodes."""

    @property
    def usual_nodes(self) -> int:
        """The default number of nodes; smaller than usual if each takes long to start."""


@runtime_checkable
class DeclaresMemory(Protocol):
    """Optional: declare how much memory it needs, so that hosts with less are refused."""

    @property
    def needed_memory_mb(self) -> int:
        """What the daemons of one node take together."""


@runtime_checkable
class DeclaresPackages(Protocol):
    """Optional: name the Debian packages that its hosts need; missing ones are installed."""

    @property
    def packages(self) -> Sequence[str]:
        """The names of the packages, without their dependencies."""


@runtime_checkable
class RunsFromHome(Protocol):
    """Optional: run programs that the user provides with `--home`, instead of installed ones.

    The attribute `home` is None, or the absolute path of a program or of a directory with `bin`. It
    is set right after the system is created, and hosts have it read-only at the same path.
    `system_under_test.client.home.program` finds the programs there. `packages_with_home` may name
    the Debian packages that are still needed then.
    """

    home: str | None


@runtime_checkable
class DeclaresReleases(Protocol):
    """Optional: name the place that has the releases for `--release`.

    `default_release` may name the version to test without `--release` and `--home`, for a database
    that Debian does not package.
    """

    @property
    def releases(self) -> ReleaseSource:
        """Where releases come from, such as `CondaPackage("postgresql")`."""


@runtime_checkable
class ReportsVersion(Protocol):
    """Optional: report which version is tested; each run records it."""

    def version(self, topology: Topology) -> str:
        """Return what a node says of its program and version, such as "PostgreSQL 18.6".

        Called when the system has come up. May raise anything: the version is then not known.
        """


@runtime_checkable
class DeclaresMounts(Protocol):
    """Optional: name files and directories of this machine that its hosts need."""

    @property
    def mounts(self) -> Sequence[str]:
        """Their paths. Hosts have them read-only, at the same paths."""


@runtime_checkable
class ClientsShareMemory(Protocol):
    """Optional: declare that clients share state and must run in one process."""

    def clients_share(self, vocabulary: Vocabulary) -> bool:
        """Return whether clients of these operations share state."""


@runtime_checkable
class DriverMayCrash(Protocol):
    """Optional: keep the clients out of a hunt's own process."""

    @property
    def driver_may_crash(self) -> bool:
        """Whether its client library may abort the process, as one that is written in C can."""


@runtime_checkable
class AfterStart(Protocol):
    """Optional: act once all daemons are ready, before there are clients."""

    def after_start(self, topology: Topology) -> None:
        """Create what clients need: a schema, a stream, a queue.

        While it raises it is called again, for as long as the system may take to settle.
        """


@runtime_checkable
class AfterEnd(Protocol):
    """Optional: end what the system keeps running in the controller, such as threads."""

    def after_end(self, topology: Topology) -> None:
        """Called before the hosts are removed, however the run went."""


@runtime_checkable
class DeclaresLogLines(Protocol):
    """Optional: declare which lines of its daemons' logs are alarming."""

    @property
    def log_lines(self) -> LogLines:
        """What the checker `logs` looks for, and what it ignores."""


@runtime_checkable
class DeclaresCheckers(Protocol):
    """Optional: choose checkers by workload and its parameters."""

    def judged_by(self, workload: str, params: Mapping[str, Value]) -> Sequence[str]:
        """Return the names of further checkers beside `checkers`. params: the workload's own."""


@runtime_checkable
class DeclaresGuarantees(Protocol):
    """Optional: declare what the system guarantees to a workload under its current settings."""

    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        """Return the level to check a workload for, or None to keep the workload's default.

        topology: the nodes, since a guarantee may depend on their number.
        """


@runtime_checkable
class DeclaresGoals(Protocol):
    """Optional: declare what runs should reach; what never happened was not tested."""

    @property
    def goals(self) -> Mapping[str, Value]:
        """The goals by name; each as the option `--goal` takes it."""


@runtime_checkable
class Thresholds(Protocol):
    """Optional: declare options that are thresholds, such as "a snapshot every 100 entries".

    Reaching such a threshold takes that many operations, so shrinking lowers these options first.
    """

    @property
    def thresholds(self) -> Mapping[str, int]:
        """The lowest useful value, by the option's name."""


@runtime_checkable
class DeclaresDrawableOptions(Protocol):
    """Optional: declare options that may vary between runs without changing a guarantee.

    A search for defects draws them: code that rarely runs under one setting runs often under
    another.
    """

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return values to try, by the option's name; all combinations must be valid.

        workload: its name, since some workloads rely on fewer options than others.
        """


@runtime_checkable
class Primaries(Protocol):
    """Optional: report which nodes lead."""

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that consider themselves leader, the most recent first; never raises."""


@runtime_checkable
class ChangesMembers(Protocol):
    """Optional: add and remove nodes while the system runs."""

    def members(self, topology: Topology) -> tuple[str, ...]:
        """Return the members; empty if they are unknown; never raises."""

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        """Ask to "add" or "remove" a node, or to "transfer" leadership to it.

        Return why the system refuses, or None.
        """


@runtime_checkable
class LimitsMemberChanges(Protocol):
    """Optional, with `ChangesMembers`: members can be changed only with some options or sizes."""

    def can_change_members(self, topology: Topology) -> bool:
        """Return whether members can be changed in this run."""


@runtime_checkable
class RestartsAfterDiskFault(Protocol):
    """Optional: report which daemons do not recover by themselves after a disk fault."""

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        """Return the names of a node's daemons that run, but work again only after a restart.

        Called when a disk fault of the node is healed, which then restarts them. May raise anything
        if the node does not answer; its daemons are then left alone.
        """


AdminCommand = str | Callable[[Topology, str], object]
"""A line for the shell of a node, or a function of the topology and a node that may raise."""


@runtime_checkable
class DeclaresAdminCommands(Protocol):
    """Optional: declare commands of administration, which the fault `admin` runs under load."""

    @property
    def admin_commands(self) -> Mapping[str, AdminCommand]:
        """The commands by name; none of them may weaken a guarantee."""


@runtime_checkable
class DeclaresFailpoints(Protocol):
    """Optional: allow the fault `failpoint`, for programs that were built with gofail."""

    @property
    def failpoint_port(self) -> int | None:
        """The port in the variable `GOFAIL_HTTP` of its daemons; None without failpoints."""


@runtime_checkable
class SurvivesWipe(Protocol):
    """Optional, with `Settled`: allow the fault `wipe`, which empties a node's data directories.

    `kept_by_wipe` may list patterns of the files that an operator would put on a new disk.
    """

    def survives_wipe(self, topology: Topology) -> bool:
        """Return whether a settled system loses nothing if one node comes back without data."""


@runtime_checkable
class SurvivesCorruption(Protocol):
    """Optional: let hunts flip bits in the data files of one follower."""

    def survives_corruption(self, topology: Topology) -> bool:
        """Return whether clients see no wrong data and lose none while the others are intact."""


@runtime_checkable
class Settled(Protocol):
    """Optional: report whether the system has settled after healing."""

    def unsettled(self, topology: Topology) -> str | None:
        """Return in one line what has not settled yet, or None if everything has."""


@runtime_checkable
class LimitsSettling(Protocol):
    """Optional: set how long to wait for the system to settle, see `Settled`.

    By default it is the recovery bound. A longer limit keeps a slow machine from ending the wait
    too early, and leaves the bound that the checker `recovery` enforces as it is.
    """

    @property
    def settle_limit_s(self) -> float:
        """The time limit, which is multiplied by the cluster's pace."""


@runtime_checkable
class Traces(Protocol):
    """Optional: provide the traces of nodes."""

    def trace_path(self, node: str) -> str:
        """Return the path of a node's trace on the node."""

    def read_trace(self, node: str, data: bytes) -> Trace:
        """Parse a trace and report its gaps; never raises because of its content."""


@runtime_checkable
class TracePieces(Traces, Protocol):
    """Optional: parse a trace piece by piece. Traces over 256 MiB are then not cut."""

    def read_trace_pieces(
        self, node: str, pieces: Iterable[bytes]
    ) -> Iterator[Mapping[str, Value] | str]:
        """Yield the records of a trace, and a line of text for each gap; never raises."""


@runtime_checkable
class Dump(Protocol):
    """Optional: provide the content of each replica."""

    def dump(self, topology: Topology) -> Mapping[str, Value]:
        """Return the content of each replica that answers, by node."""


@runtime_checkable
class ReadsReplicas(Protocol):
    """Optional: let the checker `convergence` compare the replicas after each run."""

    def read_replica(self, topology: Topology, node: str) -> Replica | Iterable[Replica]:
        """Return what this node holds, within a time limit; after an exception it is left out."""


class ReleaseSource(Protocol):
    """Has the releases of one program.

    All methods raise SetupError when the place cannot be reached or lacks what is asked for.
    """

    @property
    def program(self) -> str:
        """The program's name."""

    @property
    def origin(self) -> str:
        """Where releases come from, for people: "conda-forge"."""

    def versions(self) -> Sequence[str]:
        """Return the available versions, oldest first."""

    def size_bytes(self, version: str) -> int | None:
        """Return how much a release has to download, or None if that is not known beforehand."""

    def fetch(self, version: str, target: Path) -> None:
        """Install a release into an empty directory, so that it can be used as `--home`."""


DEFAULT_RECOVERY_BOUND_S = 30.0
"""The bound of a system whose facts have no `recovery_bound_s`."""


def recovery_bound_s(facts: Mapping[str, Value]) -> float:
    """Return the recovery bound of a run in seconds. facts: the run's, with the cluster's pace."""
    return _number(facts.get("recovery_bound_s"), DEFAULT_RECOVERY_BOUND_S) * _number(
        facts.get("pace"), 1.0
    )


def has_default_recovery_bound(facts: Mapping[str, Value]) -> bool:
    """Return whether the system declares no bound of its own."""
    return _number(facts.get("recovery_bound_s"), 0.0) == 0


def _number(value: Value, default: float) -> float:
    fits = isinstance(value, (int, float)) and not isinstance(value, bool)
    return float(value) if fits else default  # type: ignore[arg-type]


if not TYPE_CHECKING:
    __getattr__ = former_names(__name__)
