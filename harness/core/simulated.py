"""Interfaces of systems that run in virtual time: nodes without I/O, and the simulator.

A node starts from the content of its disk, and runs until it crashes or is stopped. It receives
events, and returns a `Step` that lists the actions it wants. Nodes exchange only bytes, so nothing
is shared by reference. The simulator carries out the steps, with the delays, losses, duplicates and
torn writes of real networks, disks and crashes.

A node's disk holds a single data file, called *the node's log*. *The daemon's log* is something
else: the text output that people read. An *operator's question* asks a node about its state
directly, and is not a client's request. A *client core* is the logic of a client without its I/O.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NoReturn, Protocol

import msgspec

from splitbrain.core.client import ClientCoreFactory, ClientFactory, Pushed, Request, Response
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Message
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implements, unwrapped
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

WALL_NS = 1_767_225_600_000_000_000
"""The time of an accurate wall clock at virtual time 0: the beginning of 2026."""

AskAll = Callable[[str], Mapping[str, Mapping[str, Value]]]
"""Sends an operator's question to every node, and returns the answers by node. Nodes that do not
answer are left out."""


class ClockReading(msgspec.Struct, frozen=True, gc=False):
    """A node's clocks."""

    now_ns: int
    """Monotonic since its host's boot."""
    wall_ns: int
    """Since 1970."""


class ReceivedBytes(msgspec.Struct, frozen=True, gc=False):
    """A message from another node."""

    sender: str
    payload: bytes


class RequestedBytes(msgspec.Struct, frozen=True, gc=False):
    """A request from a client."""

    token: int
    """Identifies the request in the reply."""
    payload: bytes


class ClientGone(msgspec.Struct, frozen=True, gc=False):
    """The client of a request for which the node pushed messages has disconnected."""

    token: int


Event = ReceivedBytes | RequestedBytes | ClientGone


class Step(msgspec.Struct):
    """The actions of a node, carried out in the order of these fields."""

    writes: bytes = b""
    """Appended to the node's log and durable before anything is sent."""
    rewrites: bool = False
    """`writes` replace the whole log instead, atomically."""
    traces: Sequence[object] = ()
    """Records for the trace, as `encode_traces` takes them."""
    sends: Sequence[tuple[str, bytes]] = ()
    """Messages by receiver."""
    pushes: Sequence[tuple[int, bytes]] = ()
    """Messages to clients whose requests stay open, by token."""
    replies: Sequence[tuple[int, bytes]] = ()
    """Answers by token."""
    # Any objects by which the node can later recognize which of its writes have become durable.
    marks: Sequence[object] = ()
    """Passed back to `persisted` once all this is done."""
    timer_ns: int | None = None
    """On the node's monotonic clock, the latest time for the next call of `handle`; used only if
    sets_timer is true, and None cancels the timer."""
    sets_timer: bool = False


class NodeDied(Exception):  # noqa: N818 - named after the event that it reports
    """The node cannot start or continue; the message is written to the daemon's log."""


class NodeInstance(Protocol):
    """One life of a node, from start to crash or stop. Every method may raise NodeDied."""

    def start(self, moment: ClockReading) -> Step:
        """Start the node."""

    def handle(self, moment: ClockReading, events: Sequence[Event]) -> Step:
        """Process events in order; without events the timer has expired."""

    def persisted(self, moment: ClockReading, marks: Sequence[object]) -> Step:
        """Called once a step with these marks was carried out."""

    def stop(self, moment: ClockReading) -> Step:
        """Answer pending requests before the node stops."""

    def encode_traces(self, moment: ClockReading, traces: Sequence[object]) -> bytes:
        """Return the lines for the trace, each with its end of line."""

    def answer(self, question: str) -> Mapping[str, Value] | None:
        """Answer an operator's question; return None if it is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Booted:
    """A node that started."""

    life: NodeInstance
    disk: bytes
    """The node's log after any repairs that it made while starting."""
    notes: tuple[str, ...] = ()
    """Lines for the daemon's log."""


class Simulated(Protocol):
    """Optional interface of a system that can run in the simulator.

    ordered_links: whether its nodes use connections that keep the order and never duplicate, like
    TCP while connected; otherwise messages may be reordered and duplicated.
    """

    @property
    def ordered_links(self) -> bool:
        """Whether connections keep the order of messages."""

    def boot(
        self, node: str, topology: Topology, disk: bytes, moment: ClockReading, number: int
    ) -> Booted:
        """Start a node from the content of its disk. number: count of its boots, from 1.

        Raises: NodeDied when it cannot start.
        """

    def client_core(self, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
        """Return a factory of client cores. Raises: UsageError for an unsupported vocabulary."""

    def encode_request(self, request: Mapping[str, Value]) -> bytes:
        """Encode a client's request for a node."""

    def decode_reply(self, payload: bytes) -> Mapping[str, Value]:
        """Decode a node's reply."""

    def message_kind(self, payload: bytes) -> str:
        """Return the kind of a message between nodes, for people."""

    def ask_by(self, ask: AskAll) -> None:
        """Use this function for operators' questions from now on."""


def require_simulated(system: object) -> Simulated:
    """Return the system if it can be simulated. Raises: UsageError if it cannot."""
    instance = unwrapped(system)
    if not implements(instance, Simulated):
        name = getattr(system, "name", type(instance).__name__)
        raise UsageError(
            f"the system {name!r} cannot run in the simulator: it has no nodes and clients without "
            "I/O (`splitbrain manual simulator` says what that takes)"
        )
    return instance


def require_hosted(system: object) -> None:
    """Check that a system can run on hosts. Raises: UsageError if it runs only in the simulator."""
    if isinstance(system, OnlySimulated):
        _refuse_hosts(system)


class SimulatedCluster(Protocol):
    """A cluster in virtual time, as seen by the code that drives a run.

    Everything runs in one thread, from one queue of calls that is ordered by time.
    Faults injected through its facets take effect at once in virtual time.
    """

    @property
    def now_ns(self) -> int:
        """The current virtual time."""

    def after(self, delay_ns: int, act: Callable[..., None], *arguments: object) -> None:
        """Schedule a call; calls for the same time run in the order of scheduling."""

    def run_until(self, holds: Callable[[], bool], deadline_ns: int) -> bool:
        """Advance time until the condition holds or the deadline; return whether it holds."""

    def deploy(self, system: Simulated, seed: int) -> Mapping[str, Sequence[DaemonSpec]]:
        """Deploy a system; return the daemons of its nodes."""

    def ask(
        self, client: str, request: Request, deadline_ns: int, respond: Callable[[Response], None]
    ) -> None:
        """Send a client's request; `respond` gets exactly one response, by the deadline."""

    def listen(
        self, client: str, request: Request, respond: Callable[[Response | Pushed], None]
    ) -> Callable[[], None]:
        """Send a request that stays open; return a function that closes it.

        `respond` gets the pushed messages in order, then one response, unless the request was
        closed before.
        """

    def messages(self) -> tuple[Message, ...] | None:
        """Return the messages of the run; None if they were not recorded."""

    def fingerprint(self, journal: bytes) -> str:
        """Return a hash over the journal and the traces of all nodes."""


class OnlySimulated:
    """The base class of a system that runs only in the simulator."""

    name = "simulated"

    def install(self, host: Host, topology: Topology) -> None:
        _refuse_hosts(self)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        _refuse_hosts(self)

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        _refuse_hosts(self)


def _refuse_hosts(system: OnlySimulated) -> NoReturn:
    raise UsageError(f"the system {system.name!r} runs in the simulator alone: use --cluster sim")
