"""Runs a node in the simulator, in place of the shell that runs it on a host (node/shell.py).

A *service* is the core of a node, which does no I/O, together with the codecs of its messages. This
module passes the simulator's events to the core, and converts the core's effects to a `Step`: the
bytes to write and to send.

The log has the same bytes as a real one, messages go through the real codec, and the trace has the
real format, so that their readers notice no difference.

`SimulatedNodes` is the base of a whole system. Each time the simulator starts a node, its `boot`
reads the node's log and creates a `ServiceLife`, which runs that node until it stops or crashes.
The log consists of numbered *frames*: the first identifies the node, and each other holds the
records of one write. An `Image` is a decoded log. Any exception of a node's code
becomes `NodeDied`, as it would end a real daemon.
"""

import json
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import cast

from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.evidence import Trace as NodeTrace
from splitbrain.core.host import Topology
from splitbrain.core.simulated import (
    Booted,
    ClientGone,
    ClockReading,
    Event,
    NodeDied,
    ReceivedBytes,
    RequestedBytes,
    Step,
)
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference import quick_json
from splitbrain.system_under_test.reference.node import effects
from splitbrain.system_under_test.reference.node.canonical import Json, compact_bytes
from splitbrain.system_under_test.reference.node.durable import (
    NOTHING,
    Image,
    encode_log_frame,
    log_identity,
    read_image,
)
from splitbrain.system_under_test.reference.node.effects import (
    Gone,
    Persist,
    Persisted,
    Push,
    Received,
    Reply,
    Requested,
    Send,
    SetTimer,
    Stop,
    Tick,
    Trace,
)
from splitbrain.system_under_test.reference.node.errors import NodeError, RequestError, refusal
from splitbrain.system_under_test.reference.node.main import load_service
from splitbrain.system_under_test.reference.node.shell import Service
from splitbrain.system_under_test.reference.node.trace import TraceEncoder, read_pieces, read_trace
from splitbrain.system_under_test.reference.node.wire import WireError
from splitbrain.system_under_test.reference.node_client import AsksNodes
from splitbrain.system_under_test.reference.quick_json import decode

MessageCache = dict[bytes, object]
Encode = Callable[[Json], bytes]
MAX_CACHED_MESSAGES = 256
"""Maximum number of decoded messages that are cached by their bytes."""

LOG_PATH = Path("/var/lib/splitbrain/node.log")
"""The path of the log in error messages."""


@dataclass(frozen=True, slots=True)
class _Codec:
    """How JSON is encoded."""

    encode: Encode
    """For the network."""
    compact: Encode
    """For the log."""


def _encode_strictly(value: Json) -> bytes:
    """Encode a value as a node on a host does. Raises: ValueError for an unpaired surrogate."""
    text = compact_bytes(value)
    may_have_surrogates = b"\\ud" in text
    if may_have_surrogates:
        # Encoding as UTF-8 fails if one of them is unpaired.
        try:
            json.dumps(value, ensure_ascii=False).encode()
        except UnicodeEncodeError as error:
            raise ValueError(f"unpaired surrogate: {error}") from None
    return text


_STRICT = _Codec(_encode_strictly, _encode_strictly)
"""Rejects values that are not JSON."""

_QUICK = _Codec(quick_json.encode, quick_json.compact)
"""Faster, but does not check values. It is for systems with `is_well_behaved`."""


class SimulatedNodes(AsksNodes, ABC):
    """What the simulator needs of a system whose nodes are services, besides its client cores.

    The nodes' traces are evidence for checkers. `ask_all` sends them admin requests, on which a
    system builds further features, such as reporting the leader.
    """

    name: str
    ordered_links = True
    """Whether links keep the order of messages, as TCP does."""
    is_well_behaved = False
    """Whether nodes are trusted to write and send only JSON, and never to modify their records.

    The simulator then skips its checks and reuses decoded logs, which is several times as fast.
    """
    messages_are_values = False
    """Whether messages are immutable and equal ones have equal bytes, so nodes can share them."""

    @cached_property
    def _codec(self) -> _Codec:
        return _QUICK if self.is_well_behaved else _STRICT

    @cached_property
    def _message_cache(self) -> MessageCache | None:
        return {} if self.messages_are_values else None

    @cached_property
    def _images(self) -> dict[str, tuple[bytes, Image]]:
        """For each node, the bytes of its log at its last start, and their decoded content."""
        return {}

    @abstractmethod
    def make(self, node: str, topology: Topology, records: Sequence[Json], now_ns: int) -> Service:
        """Create a node from the records in its log. Raises: NodeError."""

    def boot(
        self, node: str, topology: Topology, disk: bytes, moment: ClockReading, number: int
    ) -> Booted:
        """Start a node from the bytes of its log.

        Raises: NodeDied when the log is damaged, or the node refuses it.
        """
        identity = log_identity(self.name, node)
        try:
            image = self._read_log(node, disk, identity)
            service = self.make(node, topology, image.records, moment.now_ns)
            core = service.core
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error

        # As on a host, a torn tail is cut off, and a new log begins with its identity.
        torn_bytes = len(disk) - image.end
        notes = (f"the log had a torn tail: {torn_bytes} bytes cut off",) if torn_bytes else ()
        intact_log = disk[: image.end]
        frames = image.frames
        if not frames:
            intact_log = encode_log_frame(0, [identity])
            frames = 1

        life = ServiceLife(
            service,
            core,
            node=node,
            boot=f"{node}-{number}",
            identity=identity,
            frames=frames,
            codec=self._codec,
            message_cache=self._message_cache,
        )
        return Booted(life=life, disk=intact_log, notes=notes)

    def _read_log(self, node: str, disk: bytes, identity: Mapping[str, Json]) -> Image:
        """Read a node's log; frames that were read in an earlier life are cached."""
        if not self.is_well_behaved:
            return read_image(LOG_PATH, disk, identity, parse=quick_json.parse)
        cached_bytes, cached_image = self._images.get(node, (b"", NOTHING))
        if not disk.startswith(cached_bytes):
            cached_image = NOTHING
        image = read_image(LOG_PATH, disk, identity, known=cached_image, parse=quick_json.parse)
        self._images[node] = disk[: image.end], image
        return image

    def encode_request(self, request: Mapping[str, Value]) -> bytes:
        return self._codec.encode(request)

    def decode_reply(self, payload: bytes) -> Mapping[str, Value]:
        value: Mapping[str, Value] = decode(payload)
        return value

    def message_kind(self, payload: bytes) -> str:
        value = decode(payload)
        return str(value.get("type", "?")) if isinstance(value, dict) else "?"

    def trace_path(self, node: str) -> str:
        return f"/var/lib/splitbrain/trace/{self.name}.jsonl"

    def read_trace(self, node: str, data: bytes) -> NodeTrace:
        records, gaps = read_trace(data, quick_json.parse_lines)
        objects = cast("list[dict[str, Value]]", records)
        return NodeTrace(node=node, records=tuple(objects), gaps=tuple(gaps))

    def read_trace_pieces(
        self,
        node: str,
        pieces: Iterable[bytes],
    ) -> Iterator[Mapping[str, Value] | str]:
        return cast(
            "Iterator[Mapping[str, Value] | str]", read_pieces(pieces, quick_json.parse_lines)
        )


class SimulatedService(SimulatedNodes):
    """Simulates a reference system, whose nodes run the node program on real hosts."""

    is_well_behaved = True
    node_protocol: str
    """Which service the node program runs; separate from `name`, which a subclass may change."""

    @abstractmethod
    def configuration(self, node: str, topology: Topology) -> Mapping[str, Value]:
        """Return the content of a node's configuration file."""

    def make(self, node: str, topology: Topology, records: Sequence[Json], now_ns: int) -> Service:
        """Create a node as the program does. Raises: NodeError."""
        text = json.dumps(self.configuration(node, topology)).encode()
        return load_service(self.node_protocol, text, records, now_ns)


class ServiceLife:
    """One life of a service, from a start to its end.

    boot: the id of this life in the trace, such as "n1-2".
    identity: the first frame of its log.
    frames: the number of frames in its log.
    codec: encodes its JSON.
    message_cache: all nodes' decoded messages by their bytes; None without `messages_are_values`.
    """

    def __init__(
        self,
        service: Service,
        core: effects.Core,
        *,
        node: str,
        boot: str,
        identity: Mapping[str, Json],
        frames: int,
        codec: _Codec,
        message_cache: MessageCache | None,
    ) -> None:
        self._service = service
        self._core = core
        self._node = node
        self._identity = identity
        self._frame_count = frames
        self._codec = codec
        self._encode = codec.encode
        self._message_cache = message_cache
        self._trace_times = 0, 0
        """The monotonic and the wall-clock time for the next trace records.

        `encode_traces` sets them, and the encoder reads them through the callback below.
        """
        self._trace_encoder = TraceEncoder(node, boot, lambda: self._trace_times, codec.encode)

    def start(self, moment: ClockReading) -> Step:
        try:
            return self._make_step(self._core.start())
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error

    def handle(self, moment: ClockReading, events: Sequence[Event]) -> Step:
        """Pass all events to the core, as one batch."""
        batch: list[effects.Event] = [Tick(moment.now_ns, moment.wall_ns)]
        refused: list[tuple[int, bytes]] = []
        for event in events:
            if type(event) is ReceivedBytes:
                message = self._decode_message(event.payload)
                if message is not None:
                    batch.append(Received(event.sender, message))
            elif isinstance(event, RequestedBytes):
                try:
                    request = self._service.decode_request(decode(event.payload))
                except RequestError as error:
                    refused.append((event.token, self._encode_reply(refusal(error))))
                except ERRORS_AND_EXITS as error:
                    raise _convert_to_node_died(error) from error
                else:
                    batch.append(Requested(event.token, request))
            elif isinstance(event, ClientGone):
                batch.append(Gone(event.token))

        step = self._handle_batch(batch)
        if refused:
            step.replies = [*refused, *step.replies]
        return step

    def persisted(self, moment: ClockReading, marks: Sequence[object]) -> Step:
        """Notify the core that writes are durable.

        marks: the labels that the core attached to those writes, in `Persist.mark`.
        """
        return self._handle_batch([Persisted(mark) for mark in marks])

    def stop(self, moment: ClockReading) -> Step:
        return self._handle_batch([Tick(moment.now_ns, moment.wall_ns), Stop()])

    def encode_traces(self, moment: ClockReading, traces: Sequence[object]) -> bytes:
        """Return the lines of the trace, with sequence numbers and times as on a host."""
        self._trace_times = moment.now_ns, moment.wall_ns
        try:
            return self._trace_encoder.encode(cast("Sequence[Trace]", traces))
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error

    def answer(self, question: str) -> Mapping[str, Value] | None:
        """Answer an admin request, with a copy of the values."""
        try:
            answer = self._service.admin(question)
            value: Mapping[str, Value] = decode(self._encode_reply({"ok": True, **answer}))
        except RequestError:
            return None
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error
        return value

    def _handle_batch(self, batch: Sequence[effects.Event]) -> Step:
        """Pass a batch of events to the core. Raises: NodeDied if the core raises."""
        try:
            return self._make_step(self._core.handle_batch(batch))
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error

    def _decode_message(self, payload: bytes) -> object | None:
        """Decode a message; an invalid one closes a real node's connection, but is ignored here."""
        cache = self._message_cache
        if cache is not None and payload in cache:
            return cache[payload]
        try:
            message = self._service.decode_message(decode(payload))
        except WireError:
            return None
        except ERRORS_AND_EXITS as error:
            raise _convert_to_node_died(error) from error

        if cache is not None:
            if len(cache) >= MAX_CACHED_MESSAGES:
                cache.clear()
            cache[payload] = message
        return message

    def _encode_reply(self, body: Mapping[str, Json]) -> bytes:
        return self._encode({**body, "node": self._node})

    def _make_step(self, core_effects: Sequence[effects.Effect]) -> Step:
        """Sort a core's effects by kind, and encode them for the simulator."""
        step = Step()
        persists: list[Persist] = []
        traces: list[object] = []
        sends: list[tuple[str, bytes]] = []
        pushes: list[tuple[int, bytes]] = []
        replies: list[tuple[int, bytes]] = []
        messages_are_values = self._message_cache is not None
        last_message = None
        payload = b""

        is_trusted = self._codec is _QUICK
        valid_effects = core_effects if is_trusted else map(_validate_effect, core_effects)
        for effect in valid_effects:
            if isinstance(effect, Trace):
                traces.append(effect)
            elif isinstance(effect, Send):
                message = effect.message
                # A message that goes to several nodes in a row is encoded only once.
                if not messages_are_values or message != last_message:
                    payload = self._encode(self._service.encode_message(message))
                    last_message = message
                sends.append((effect.to, payload))
            elif isinstance(effect, SetTimer):
                step.timer_ns = effect.at_ns
                step.sets_timer = True
            elif isinstance(effect, Persist):
                persists.append(effect)
            elif isinstance(effect, Reply):
                replies.append((effect.token, self._encode_reply(effect.body)))
            elif isinstance(effect, Push):
                pushes.append((effect.token, self._encode(effect.body)))
            else:
                text = f"unknown effect {effect!r}"
                raise TypeError(text)

        if persists:
            self._persist(step, persists)
        step.traces = traces
        step.sends = sends
        step.pushes = pushes
        step.replies = replies
        return step

    def _persist(self, step: Step, persists: Sequence[Persist]) -> None:
        """Append the records to the log as one frame, or write a new log with them."""
        records: list[Json] = []
        for persist in persists:
            if persist.replaces:
                records.clear()
                step.rewrites = True
            records.extend(persist.records)
        step.marks = [persist.mark for persist in persists if persist.mark is not None]

        if step.rewrites:
            step.writes = self._encode_frame(0, [self._identity]) + self._encode_frame(1, records)
            self._frame_count = 2
        elif records:
            step.writes = self._encode_frame(self._frame_count, records)
            self._frame_count += 1

    def _encode_frame(self, number: int, records: Sequence[Json]) -> bytes:
        return encode_log_frame(number, records, self._codec.compact)


def _validate_effect(effect: effects.Effect) -> effects.Effect:
    """Return an effect of a user's node unchanged, after checking the types of its fields.

    Raises: TypeError if its receiver, token or time has the wrong type.
    """
    match effect:
        case Send(to=str()) | Push(token=int()) | Reply(token=int()) | SetTimer(at_ns=int() | None):
            return effect
        case Send() | Push() | Reply() | SetTimer():
            raise TypeError(f"invalid effect: {effect!r}")
    return effect


def _convert_to_node_died(error: BaseException) -> NodeDied:
    """Return the NodeDied for an exception that ends a daemon, with the text of its log."""
    if isinstance(error, NodeError):
        return NodeDied(str(error))
    if isinstance(error, SystemExit):
        return NodeDied(f"exit: {error.code}")
    # A core that failed half-way may be in any state: it must not continue.
    return NodeDied("".join(traceback.format_exception(error)))
