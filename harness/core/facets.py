"""The facets of a cluster, through which faults act, and the testbed that nemeses receive.

A facet is the interface to one thing that can fail, such as the network or the disks. A nemesis
decides what to break, and the facet knows how to do that on its kind of cluster.

A layer is the set of changes that one fault has made, named by the fault's id. The state of a node
is the union of its layers, so overlapping faults never heal each other. A method that injects a
fault returns a proof: JSON that shows that the fault is active.

For example, the fault "partition-1" calls `network.cut("partition-1", grudge)`, and later
`network.heal("partition-1")`. Links that another fault has cut meanwhile stay cut.

Each facet is a protocol below, preceded by the structs that its methods take. `Testbed`, at the
end, holds them all.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Literal, Protocol

import msgspec

from splitbrain.core.builds import Move
from splitbrain.core.errors import UsageError
from splitbrain.core.file_operations import FilePoint, FileRecord
from splitbrain.core.forced_stop import ForcedStop
from splitbrain.core.host import Host
from splitbrain.core.optional_members import with_defaults
from splitbrain.core.places import EVERYWHERE, Pause
from splitbrain.core.roles import Roles
from splitbrain.core.tcp_messages import Hit, MessageTrap, Recording
from splitbrain.core.value import Value

if TYPE_CHECKING:
    from splitbrain.core.code_coverage import CodeCoverage
    from splitbrain.core.system import System

Grudge = Mapping[str, frozenset[str]]
"""victim -> the peers whose packets it drops; one-way unless both directions are listed."""

CLIENTS = "clients"
"""A name that stands for all clients. A network fault may use it like the name of a node, if the
network has `hits_clients` set."""


class _Fault(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Base class of the structs that describe what a fault does to a node.

    Stored runs hold them as JSON objects. Reading one that has an unknown field is an error.
    """


class Skew(_Fault, frozen=True):
    """The error of a wall clock: fake = real + offset + rate * (real - start)."""

    offset_ns: int = 0
    rate_ppb: int = 0
    """How fast the clock runs, in parts per billion."""
    strobe_ns: int = 0
    """If not 0, the offset is switched on and off, each for this long."""


DISTRIBUTIONS = ("normal", "uniform", "pareto")


class PacketFault(_Fault, frozen=True, kw_only=True):
    """What happens to packets on their way from one node to another."""

    delay_ms: float = 0.0
    """Average delay."""
    jitter_ms: float = 0.0
    """Variation of the delay; for "normal" it is the standard deviation."""
    distribution: str = "normal"
    """The distribution of the delay, one of `DISTRIBUTIONS`."""
    loss: float = 0.0
    """Share of lost packets, from 0 to 1."""
    duplicate: float = 0.0
    """Share of duplicated packets."""
    corrupt: float = 0.0
    """Share of corrupted packets."""
    reorder: float = 0.0
    """Share of packets that are not delayed and so overtake others."""
    rate_kbit: float = 0.0
    """Bandwidth in kbit/s; 0 means unlimited."""


PacketFaults = Mapping[str, Mapping[str, PacketFault]]
"""sender -> receiver -> the fault of its packets there; one-way unless both are listed."""


class _Layered(Protocol):
    """A facet whose state is the union of its layers."""

    def heal(self, layer: str) -> None:
        """Remove this layer; idempotent."""


class NetworkDefaults(Protocol):
    """The optional members of `Network`."""

    hits_clients: bool = False
    """Whether `CLIENTS` may take the place of a node."""
    reject: Callable[[str, Grudge], Value] | None = None
    """If supported, a method like `cut` after which sends fail at once."""
    hold: Callable[[str, Mapping[str, Sequence[str]]], Value] | None = None
    """An optional method `hold(layer, receivers_by_sender)`. It holds back the data of one TCP
    connection between these nodes until the layer is healed, and returns the proof. If it has seen
    no data yet, it returns None, and must be called again."""

    def cannot_silence(self) -> str | None:
        """Return why `silence` does not work on the running hosts, or None if it does."""
        return "this cluster cannot silence a node"

    def silence(self, layer: str, nodes: Sequence[str], *, through_reboot: bool = False) -> None:
        """Let the daemons of nodes die unnoticed: no connection is closed, and none is refused.

        through_reboot: the nodes also stay silent while they boot.
        """
        raise NotImplementedError

    def end_silence(self, nodes: Collection[str]) -> None:
        """Take nodes out of all layers of `silence`, since their daemons are about to start."""
        return

    def cannot_reject(self) -> str | None:
        """Return why the running hosts cannot do what `reject` asks, or None if they can."""
        return None

    def leak(self, layer: str) -> str | None:
        """Return how packets got around a partition that is healed; None if none were seen to."""
        return None

    def unwatched(self, layer: str) -> str | None:
        """Return why a leak of a healed partition may have gone unseen, or None."""
        return None


class Network(_Layered, NetworkDefaults, Protocol):
    """Partitions and packet faults between nodes; the controller's own connections are exempt."""

    def cut(self, layer: str, grudge: Grudge) -> Value:
        """Make each victim drop all packets from its peers; return the proof once all do."""

    def cannot_shape(self) -> str | None:
        """Return why packet faults are not supported here, or None if they are."""

    def shape(self, layer: str, faults: PacketFaults) -> Value:
        """Delay, drop or change packets between nodes; layers add up. Return the proof.

        Raises: HarnessError if `cannot_shape` returns a reason.
        """


class ResourceUsage(msgspec.Struct, frozen=True, kw_only=True):
    """What a running daemon holds."""

    incarnation: str
    """Changes when the daemon is restarted."""
    descriptors: int
    """The number of open file descriptors, not counting the first one for each existing file."""
    threads: int


KEPT_DOWN = "kept-down"
"""The layer that holds the daemons which a test keeps down. No fault heals it."""


class SignalOutcome(StrEnum):
    """What became of a process that got a signal."""

    WENT_ON = "went on"
    STOPPED = "stopped"
    """The daemon's other processes go on."""
    DAEMON_STOPPED = "stopped, as the whole daemon"
    CHILD_ENDED = "ended, and the daemon went on"
    FIRST_ENDED = "ended, and left processes behind"
    DAEMON_ENDED = "ended, with the whole daemon"


class DaemonsDefaults(Protocol):
    """The optional members of `Daemons`."""

    marks_exits: bool = True
    """Whether only the harness restarts daemons, and says in their logs when they exit."""
    starts_specs: bool = False
    """Whether daemons are started from their specs, so that a test can change and signal them."""

    def starting(self, nodes: Collection[str]) -> str | None:
        """Return the daemons on these nodes that were restarted and are not ready yet, as text."""
        return None

    def why_not_started(self, node: str) -> str | None:
        """Return why a node's daemons did not get ready after their last restart, or None."""
        return None

    def list_start_exits(self, node: str) -> Sequence[str]:
        """Return a node's daemons that exited after their last restart, before they were ready."""
        return ()

    def retry_start(self, node: str) -> None:
        """Start once more those of a node's daemons that did not get ready, without waiting."""
        return

    def is_launching(self, nodes: Collection[str]) -> bool:
        """Return whether a daemon on these nodes is yet to start, although its fault is healed.

        That happens only in the simulator, where healing takes no time and starting does.
        """
        return False

    def last_start_ns(self) -> int | None:
        """Return when the last restarted daemon begins to run, if healing does not wait for it."""
        return None

    # This describes a policy, not a past restart. The "specs" are the daemons' `DaemonSpec`s.
    def is_restarted(self, node: str) -> bool:
        """Return whether a node's daemons may be restarted when they exit, whatever their specs."""
        return False

    def why_over(self, layer: str) -> Mapping[str, str]:
        """Return by node why a fault has ended early, as when others have restarted a daemon."""
        return {}

    def take_forced_stops(self, layer: str) -> Sequence[ForcedStop]:
        """Return the daemons that `terminate` had to kill for a layer since the last call."""
        return ()

    def stop_last(self, find_nodes: Callable[[], Collection[str]]) -> None:
        """Have the next stop of the cluster end the daemons of some nodes after all others."""
        return

    def count_resources(self, node: str) -> Mapping[str, ResourceUsage]:
        """Return what each running daemon of a node holds, if known. Raises: HarnessError."""
        return {}

    def last_lines(self, node: str, name: str) -> str | None:
        """Return the end of a daemon's output on one line, if it is known. Raises: HarnessError."""
        return None


class Daemons(_Layered, DaemonsDefaults, Protocol):
    """The system's daemons; a daemon runs only if no layer keeps it stopped or paused."""

    def kill(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        """Kill with SIGKILL and keep down; None means all daemons.

        Return the proof: what was killed.
        """

    def terminate(
        self,
        layer: str,
        nodes: Sequence[str],
        daemon: str | None = None,
        *,
        grace_s: float | None = None,
    ) -> Value:
        """Stop with SIGTERM, after the grace period with SIGKILL, and keep down.

        grace_s: replaces the daemons' own period. It is passed only if a fault sets it.
        Return the proof: which daemons were signalled, and which had to be killed.
        """

    def pause(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        """Pause with SIGSTOP; return the proof: what is paused."""

    def heal(self, layer: str) -> None:
        """Remove this layer; start or resume daemons that no other layer holds; idempotent."""

    def running(self, node: str) -> Mapping[str, bool]:
        """Return for each daemon of a node whether it runs."""


class UpgradeNode(Protocol):
    """Replaces the daemons of a node by those of another build, on the same data."""

    def __call__(self, layer: str, node: str, system: System, move: Move | None = None) -> Value:
        """Restart a node with the new build, and return the proof.

        system: the system, configured for the new build.
        move: the old and the new build. None stands for a change to another release.
        """


class Clocks(_Layered, Protocol):
    """The wall clocks that daemons see."""

    def skew(self, layer: str, skews: Mapping[str, Skew]) -> Value:
        """Skew the clocks of these nodes; layers add up. Return the proof: measured offsets."""

    def sample(self, node: str) -> tuple[int, int]:
        """Measure (offset_ns, uncertainty_ns) of a node's wall clock against the controller's."""


class StressLoad(_Fault, frozen=True, kw_only=True):
    """Load that is put on a host beside the system's own."""

    cpu_workers: int = 0
    """Processes that compute without end."""
    memory_mb: int = 0
    """Memory that is allocated and touched."""
    io_workers: int = 0
    """Processes that repeatedly write and sync files."""
    io_mb: int = 16
    """The size of each file."""
    limit_s: float = 600.0
    """Time after which the load ends by itself in any case."""


class HostStress(_Layered, Protocol):
    """Artificial load on hosts."""

    def stress(self, layer: str, loads: Mapping[str, StressLoad]) -> Value:
        """Put load on these nodes; layers add up. Return the proof: resources used so far."""


HANG_MS = 86_400_000.0
"""The value of `DiskFault.slow_ms` that means that the disk hangs until it is healed. A cluster
that does not treat this value specially applies it as an ordinary delay of one day."""


class DiskFault(_Fault, frozen=True, kw_only=True):
    """How the disk that holds a node's data fails."""

    full: bool = False
    """A write that needs room is cut short, or fails with ENOSPC."""
    read_only: bool = False
    """Changes fail with EROFS."""
    slow_ms: float = 0.0
    """Extra time for each read, write and sync."""
    error: float = 0.0
    """Share of writes and syncs that fail with EIO, from 0 to 1."""

    @property
    def hangs(self) -> bool:
        """Whether no sync returns until the disk is healed."""
        return self.slow_ms >= HANG_MS


class SyncFault(DiskFault, frozen=True, kw_only=True):
    """A disk whose errors show only when a file is synced."""

    drops_unsynced: bool = True
    """`error` spares writes, and a sync that fails drops the file's unsynced writes."""


class FileCorruption(_Fault, frozen=True, kw_only=True):
    """Corruption of a file among a node's data; it is permanent."""

    what: str
    """"bitflip" (flips random bits), "truncate" (drops the end), "copy" (writes one chunk over
    another) or "rollback" (saves half of the chunks and writes them back later)."""
    files: str = "*"
    """A pattern of names below the data directories."""
    daemon: str | None = None
    """Whose data; None means that of any daemon."""
    bits: int = 1
    """Number of bits to flip."""
    bytes: int = 16
    """Number of bytes to drop."""
    chunk_bytes: int = 4096
    """Size of a chunk."""
    wait_s: float = 1.0
    """Time until a rollback writes the chunks back."""
    seed: int = 0
    """Selects one of the matching files, and the position in it."""
    by_size: bool = False
    """Whether a file's chance grows with the space that it takes, as on a real disk."""


class Disks(_Layered, Protocol):
    """The disks below the data directories of the daemons; traces and logs are never affected."""

    def cannot_fail(self) -> str | None:
        """Return why disk faults are not supported here, or None if they are."""

    def arm(self) -> None:
        """Prepare for `fail`, before daemons start; adds a small cost to each access to data."""

    def fail(self, layer: str, faults: Mapping[str, DiskFault]) -> Value:
        """Make the disks of these nodes fail; layers add up.

        Return the proof: the result of a write to each data directory. Raises: HarnessError if no
        daemon's data is on a disk that was armed.
        """

    def heal(self, layer: str) -> None:
        """Remove this layer; idempotent. Daemons that died of the fault stay dead."""

    def corrupt(self, corruptions: Mapping[str, FileCorruption]) -> Value:
        """Corrupt a file on each of these nodes permanently; return the proof: what was changed."""


FileCall = Literal["any", "create", "mkdir", "write", "sync", "rename", "truncate", "delete"]


def _check_point(wanted: FileTrap | FailedFileCall) -> None:
    """Raise ValueError if a call is named by a point that is invalid, or in two ways."""
    if wanted.point is None:
        return
    if (wanted.call, wanted.files, wanted.nth, wanted.daemon) != ("any", "*", 1, None):
        raise ValueError("`point` names the call, so leave out `call`, `files`, `nth` and `daemon`")
    try:
        FilePoint.parse(wanted.point)
    except UsageError as error:
        raise ValueError(str(error)) from error


class FileTrap(_Fault, frozen=True, kw_only=True):
    """A trap: it waits for a daemon's system call on a data file, and the daemon dies there."""

    call: FileCall = "any"
    files: str = "*"
    """A pattern of names below the data directories."""
    # The trap fires at the nth matching call. With `rare_s`, only rare calls are counted: those
    # that have seldom been seen on such a file. The call is *held*, which means that its thread is
    # blocked there.
    nth: Annotated[int, msgspec.Meta(ge=1)] = 1
    rare_s: Annotated[float, msgspec.Meta(ge=0, le=10)] = 0.0
    """For this many seconds, only a rare call fires the trap. After that, any matching call
    does."""
    at_start: bool = False
    """Whether the daemon is restarted first, and calls count from its start."""
    hold_ms: Annotated[float, msgspec.Meta(ge=0, le=10_000)] = 30.0
    """How long the other threads go on while the call is held."""
    daemon: str | None = None
    """Whose calls; None means all daemons."""
    after: bool = False
    """Whether the call takes effect, and is held before it returns."""
    wait_s: Annotated[float, msgspec.Meta(gt=0, le=15)] | None = None
    """The fault is missed if the call has not come by then."""
    point: str | None = None
    """The name of a `FilePoint`. Its calls count from when the trap is set."""

    def __post_init__(self) -> None:
        _check_point(self)


class FailedFileCall(_Fault, frozen=True, kw_only=True):
    """A trap that lets one call fail. It is chosen as by `FileTrap`."""

    error: Literal["EIO", "ENOSPC"] = "EIO"
    call: FileCall = "any"
    files: str = "*"
    nth: Annotated[int, msgspec.Meta(ge=1)] = 1
    daemon: str | None = None
    point: str | None = None
    drops_data: bool = False
    """Whether a failed sync loses what was written to its file since the trap was set."""

    def __post_init__(self) -> None:
        _check_point(self)


class DataFiles(_Layered, Protocol):
    """The files below the data directories, as the daemons use them."""

    def cannot_trap(self) -> str | None:
        """Return why calls cannot be held here, or None if they can."""

    def cannot_fail_calls(self) -> str | None:
        """Return why a trap cannot let its call fail here, or None if it can."""

    def trap(
        self, layer: str, nodes: Sequence[str], trap: FileTrap | FailedFileCall, seed: int
    ) -> Value:
        """Set a trap on these nodes, unless this layer has already set one.

        Return by node the call that is held until the layer is healed, or {"waits": reason}.
        """

    def begin_recording(
        self, nodes: Sequence[str], places: Mapping[str, Sequence[str]] | None = None
    ) -> None:
        """Record what the daemons of these nodes do to their data files, also from a first start.

        places: by daemon, the data folders of those that declare none.
        """

    def end_recording(self) -> Mapping[str, FileRecord]:
        """Return the record of each node. Raises: RemoteError if one is lost, as by a reboot."""

    def write_back(self, node: str, seed: int) -> Value:
        """Write random pages of a node's unsynced data to its disk; return how many."""

    def wipe(self, node: str, kept: Sequence[str]) -> Value:
        """Delete the files of a node whose daemons are down; return the proof: how many.

        kept: patterns of paths below the data directories that stay.
        """


_PAUSED_SHARE = 0.12
"""The default share of the time during which threads are paused."""


class ThreadPause(_Fault, frozen=True, kw_only=True):
    """Where the threads of a daemon pause, and for how long."""

    # A *place* is a point at which a thread can pause, such as "store.go:141" or "before send".
    at: str | list[str] = EVERYWHERE
    """Places, files or functions; see `core/places.py`."""
    prefer: tuple[str, ...] = ()
    """Patterns of functions or files that replace the default `at`, if a program has any."""
    least_ms: Annotated[float, msgspec.Meta(ge=0.1, le=60_000)] = 1.0
    most_ms: Annotated[float, msgspec.Meta(ge=0.1, le=60_000)] = 30.0
    share: Annotated[float, msgspec.Meta(gt=0, le=1)] | None = None
    """The share of a node's time that its pauses take together. For None, see `share_among`."""
    once: bool = False
    """Whether just one thread pauses, until the fault is healed."""
    rare_s: Annotated[float, msgspec.Meta(ge=0, le=10)] = 0.0
    """For this many seconds, a single pause waits for a rarely reached place. Then any will do."""
    daemon: str | None = None
    """Whose threads; None means those of all daemons."""

    def __post_init__(self) -> None:
        if self.least_ms > self.most_ms:
            raise ValueError(f"least_ms is more than most_ms, which is {self.most_ms:g}")
        if not (self.patterns and all(self.patterns)):
            raise ValueError('at: name a pause point, such as "store.go:141" or "before send"')

    @property
    def patterns(self) -> Sequence[str]:
        return [self.at] if isinstance(self.at, str) else self.at

    def share_among(self, node_count: int) -> float:
        """Return the share of its time for which each of `node_count` nodes is paused.

        A pause on one node also holds up the clients of the others, so the default share is divided
        among the nodes. It is not divided if `at` names particular places in the program, since
        often only the leader reaches them.
        """
        if self.share is not None:
            return self.share
        return _PAUSED_SHARE / (node_count if EVERYWHERE in self.patterns else 1)


class Threads(_Layered, Protocol):
    """The threads of the daemons, and the places in their programs."""

    counts: Counter[str]
    """How many pauses there have been at each place. The places with the fewest are chosen next."""
    failure: str | None
    """How pausing went wrong, so that the daemons may have been harmed."""
    packages: Sequence[str]
    """The system's `code_packages`, to be set before the first pause."""

    def cannot_pause(self) -> str | None:
        """Return why threads cannot be paused here, or None if they can."""

    def pause(self, layer: str, nodes: Sequence[str], pause: ThreadPause, seed: int) -> Value:
        """Begin to pause threads on these nodes, unless this layer already does.

        Return by node {"at": the first place at which one has paused}, or {"waits": reason}.
        Raises: HarnessError for a place that does not exist; NotInjectedYetError or
        StillInjectingError if it is to be called again.
        """

    def collect(self, node: str) -> None:
        """Fetch what a node has done so far, which a power cut would lose."""

    def pauses(self) -> Sequence[Pause]:
        """Return the pauses of all layers that are healed, in order of time."""

    def coverage(self, calm_ns: int | None) -> CodeCoverage | None:
        """Return which code has run, or None if that was not measured.

        calm_ns: when faults other than thread pauses began; None if there were none. Lines that ran
        before then are also listed separately.
        """


class Resets(_Layered, Protocol):
    """Resets of the TCP connections that daemons have accepted."""

    def cannot_reset(self) -> str | None:
        """Return why replies cannot be changed here, or None if they can."""

    def reset(self, layer: str, nodes: Sequence[str], every: int, *, spares_nodes: bool) -> Value:
        """Replace some replies of these nodes by TCP resets. It may be called repeatedly.

        every: how seldom; with 10, one reply in ten is replaced.
        spares_nodes: whether only replies to clients are hit, and not those to other nodes.

        Return by node the number of "resets" so far.
        """


class Taps(_Layered, Protocol):
    """Single messages on TCP connections. A *tap* on each node sees them while it has a layer."""

    def cannot_tap(self) -> str | None:
        """Return why messages cannot be seen here, or None if they can."""

    def watch(self) -> None:
        """Keep all taps running until the run ends, so that they see connections from the start."""

    def is_running(self) -> bool:
        """Return whether any node has a tap."""

    def record(self, layer: str) -> None:
        """Begin to record the messages of all connections to nodes."""

    def list_recorded(self, layer: str) -> Recording:
        """Return the messages so far."""

    def arm(self, layer: str, nodes: Sequence[str], trap: MessageTrap) -> tuple[str | None, int]:
        """Let nodes wait for a message, and hold it back. It may be called repeatedly.

        Return a node that has caught it, if any, and how many messages have matched.
        """

    def disarm(self, layer: str) -> None:
        """Let a layer catch nothing more."""

    def strike(self, layer: str, node: str) -> Hit:
        """Drop the message that a node has caught, and end its connection."""

    def mark_command(self, argv: Sequence[str], parent: Sequence[str]) -> Sequence[str]:
        """Return a command of the test in a form that `kill_commands` finds.

        parent: a program that runs the command, and is not to be killed with it.
        """

    def kill_commands(self, node: str) -> int:
        """Kill the marked commands of a node, and return how many processes that has ended."""

    def has_replied_since(self, since_ns: int) -> bool:
        """Return whether a node is known to have sent the clients data since a `Hit.struck_ns`."""


class Cancels(_Layered, Protocol):
    """Requests that the run's clients give up before the reply."""

    def cannot_cancel(self) -> str | None:
        """Return why clients would ignore a short timeout, or None if that is not known."""

    def cancel(self, layer: str, nodes: Sequence[str], every: int) -> int:
        """Give one of `every` requests to these nodes a short timeout; may be called again.

        Return how many have been given up so far.
        """


class DnsFault(_Fault, frozen=True, kw_only=True):
    """How name resolution fails on a node, for every name."""

    silent: bool = False
    """No answers."""
    delay_ms: float = 0.0
    """Extra time for each answer."""
    address: str | None = None
    """The IPv4 address that every name resolves to."""


class Dns(_Layered, Protocol):
    """Name resolution, as the programs of a node see it."""

    def cannot_fail(self) -> str | None:
        """Return why DNS faults are not supported here, or None if they are."""

    def fail(self, layer: str, faults: Mapping[str, DnsFault]) -> Value:
        """Make name resolution fail on these nodes; layers add up.

        Return the proof: a lookup's result.
        """


class Hosts(Protocol):
    """The machines themselves."""

    def reboot(self, node: str) -> Value:
        """Reboot a node and restart its daemons (those that no layer holds); return when done."""

    def cannot_cut_power(self) -> str | None:
        """Return why a power cut would prove nothing here, or None if disks can lose data."""

    def cut_power(self, nodes: Sequence[str]) -> Value:
        """Cut the power of these nodes at the same moment and start them again.

        Writes that were not synced are lost unless the disk had already stored them. Return the
        proof once the nodes and their daemons (those that no layer holds) are back.
        Raises: HarnessError if `cannot_cut_power` returns a reason.
        """


class Pods(Protocol):
    """The pods of Kubernetes that are the nodes."""

    def remove(self, node: str, *, evict: bool, grace_s: int | None) -> dict[str, Value]:
        """Delete or evict a node's pod, and return a proof that identifies the pod.

        If the pod was not removed, the proof has the reason under the key "unproved".
        """

    def is_ending(self, node: str) -> bool:
        """Return whether a pod that was removed still has processes."""


class Members(Protocol):
    """The system's members, queried and changed through its own requests."""

    def current(self) -> tuple[str, ...]:
        """Return the members; empty if they are unknown or a change is in progress."""

    def change(self, wish: str, node: str) -> str | None:
        """Ask the system to "add" or "remove" a node, or to make it leader ("transfer").

        Return why the system refuses, or None if it accepted; the change need not be complete then.
        """


CallLater = Callable[[float, Callable[[], None]], None]
"""Calls a function after this many seconds."""


class Branches(Protocol):
    """Saves the state of the whole cluster, so that several runs can continue from it."""

    def branch(self) -> int:
        """Save the current state, continue with a new seed, and return that seed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Facets:
    """The facets that faults may act on; None if the cluster does not support one."""

    network: Network | None = None
    clocks: Clocks | None = None
    hosts: Hosts | None = None
    stress: HostStress | None = None
    disks: Disks | None = None
    dns: Dns | None = None
    branches: Branches | None = None
    data_files: DataFiles | None = None
    resets: Resets | None = None
    pods: Pods | None = None
    threads: Threads | None = None
    taps: Taps | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Testbed(Facets):
    """What a nemesis acts on: the cluster's facets, and the system's optional interfaces.

    network, clocks, hosts, stress, disks, dns, branches, data_files, resets, pods, threads,
    taps: a facet of the cluster; None if it is not supported.
    """

    __test__ = False  # keeps pytest from collecting it

    nodes: tuple[str, ...]
    host: Callable[[str], Host]
    """Returns the `Host` of a node."""
    daemons: Daemons
    """Controls the system's daemons."""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """The address of each node."""
    primaries: Callable[[], tuple[str, ...]] | None = None
    """Asks the system which nodes lead; None if it cannot tell."""
    hub: Callable[[], str | None] | None = None
    """Set if `primaries` only guesses: returns the node that stands out by its traffic, if any."""
    members: Members | None = None
    """Queries and changes the membership; None if not supported."""
    facts: Mapping[str, Value] = field(default_factory=dict)
    """Guarantees and bounds of the system."""
    later: CallLater | None = None
    """Schedules a call in virtual time, where every call takes effect at once and threads are not
    allowed; None in real time."""
    to_restart: Callable[[str], Sequence[str]] | None = None
    """Returns the daemons of a node that need a restart after a disk fault; None if all recover by
    themselves."""
    upgrade: UpgradeNode | None = None
    """Moves a node to another build. None if the harness does not start programs."""
    admin: Mapping[str, Callable[[str], object]] | None = None
    """The system's commands of administration by name; each takes a node. None if it has none."""
    # The fault `wipe` deletes a node's data except for these files. None disables that fault.
    kept_by_wipe: Sequence[str] | None = None
    """Patterns of the files that a node's new disk has; None if the system may not survive that."""
    can_transfer_leadership: bool = True
    """False if `members` can only add and remove."""
    unsettled: Callable[[], str | None] = lambda: None
    """Asks the system what has not settled yet."""
    settle_limit_s: float | None = None
    """How long the system may take to settle on plain hardware, if it declares that."""
    all_rejoined: Callable[[], bool] | None = None
    """Asks the system whether every node could vote and take over. None if it cannot tell, and in
    the simulator."""
    failpoints: Mapping[str, tuple[str, int]] | None = None
    """The address and port at which gofail listens, by node; None if the system has none."""
    cancels: Cancels | None = None
    """Makes clients give up requests; None in the simulator."""
    pace: float = 1.0
    """How many times slower than plain hardware the cluster is."""
    roles: Roles = field(default_factory=dict)
    """The roles by name, each with its `nodes`; empty if all nodes are alike."""
    daemon_names: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The names of each node's daemons."""

    def __post_init__(self) -> None:
        # The facets of a user's cluster may lack the optional members, so their defaults are added.
        object.__setattr__(self, "daemons", with_defaults(self.daemons, DaemonsDefaults))
        if self.network is not None:
            object.__setattr__(self, "network", with_defaults(self.network, NetworkDefaults))
