"""The shell of a node: performs a core's effects with TCP, a disk and real clocks.

It has one thread. All events that have arrived by the next iteration of the event loop form one
batch: one call of the core, one fsync, one write of the trace; only then are messages and replies
sent.

The *core* is the protocol's logic, which turns events into effects and does no I/O. It knows each
request of a client by a number, its *token*. A request stays in `_requests` until the core replies.
Before that, the core may *push* data to the client, as for a subscription. If such a client
disconnects, the core receives the event `Gone`, and need not reply any more.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import signal
import time
import traceback
from collections.abc import Mapping, Sequence
from typing import Protocol

from .canonical import Json
from .config import Config, NodeOptions
from .durable import DurableLog
from .effects import (
    Core,
    Effect,
    Event,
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
from .errors import NodeError, RequestError, io_error, refusal
from .inbound import Inbound
from .link import Link
from .trace import TraceFile
from .wire import WireError, encode_frame

_LOG = logging.getLogger(__name__)

CHECK_S = 0.2
"""Interval between checks of the links."""

CLOCK_S = 1.0
"""Interval between clock records in the trace."""

FLUSH_S = 0.5
"""How long a stopping node waits for its last replies to be sent."""


class Service(Protocol):
    """The interface of a protocol to the shell."""

    @property
    def core(self) -> Core:
        """The node without I/O."""

    def decode_message(self, value: Mapping[str, Json]) -> object:
        """Decode a message of another node. Raises: WireError."""

    def encode_message(self, message: object) -> Mapping[str, Json]:
        """Return a message as a JSON object."""

    def decode_request(self, value: Mapping[str, Json]) -> object:
        """Decode a client's request. Raises: RequestError."""

    def admin(self, name: str) -> Mapping[str, Json]:
        """Answer an admin request. Raises: RequestError."""


class Shell:
    """Runs one service until a signal stops it or the disk fails. stall_s: see `Link`."""

    def __init__(
        self,
        service: Service,
        config: Config[NodeOptions],
        log: DurableLog,
        trace: TraceFile,
        stall_s: float,
    ) -> None:
        self._service = service
        self._node = config.options.node
        self._addresses = config.addresses
        self._log = log
        self._trace = trace
        self._admin_token = config.admin_token
        hello = {"hello": "peer", "node": self._node}
        self._links = {
            name: Link(name, address, hello, stall_s)
            for name, address in self._addresses.items()
            if name != self._node
        }
        self._clients: set[Inbound] = set()
        self._peers: dict[str, Inbound] = {}
        self._events: list[Event] = []
        """The events of the next batch."""
        self._requests: dict[int, tuple[Inbound, Json]] = {}
        """By the core's token of each open request: its connection, and the client's id for it."""
        self._push_connections: dict[int, Inbound] = {}
        """By token, the connections of open requests for which the core has pushed data."""
        self._gone_tokens: set[int] = set()
        """The tokens for which a Gone is waiting in the next batch."""
        self._last_token = 0
        self._is_batch_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._core_wakeup_ns: int | None = None
        self._exit_status: asyncio.Future[int] | None = None

    async def run(self) -> int:
        """Run until the end, and return the exit status: 0 stopped by a signal, 1 failed.

        Raises: NodeError when the address cannot be listened on.
        """
        loop = asyncio.get_running_loop()
        self._exit_status = loop.create_future()
        for signal_number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signal_number, self._on_stop_signal)

        self._perform_until_done(self._service.core.start())
        server = await self._listen(loop)
        loop.call_later(CHECK_S, self._check_links)
        loop.call_later(CLOCK_S, self._trace_clocks)
        print("ready", flush=True)

        status = await self._exit_status
        server.close()
        await self._flush()
        for link in self._links.values():
            link.close()
        return status

    async def _listen(self, loop: asyncio.AbstractEventLoop) -> asyncio.Server:
        host, port = self._addresses[self._node]
        try:
            return await loop.create_server(lambda: Inbound(self), host, port, backlog=512)
        except OSError as error:
            raise io_error(what=f"cannot listen on {host} port {port}", error=error) from error

    # -- incoming messages

    def on_client(self, connection: Inbound, value: Mapping[str, Json]) -> None:
        """Handle a client's request, or an admin request. Raises: WireError."""
        self._clients.add(connection)
        request_id = value.get("id")
        if not isinstance(request_id, int | str | None):
            raise WireError("the id of a request must be a number or a string")

        try:
            if "admin" in value:
                self._reply(connection, request_id, {"ok": True, **self._answer_admin(value)})
                return
            request = self._service.decode_request(value)
        except RequestError as error:
            self._reply(connection, request_id, refusal(error))
            return
        if self._is_exiting:
            self._reply(connection, request_id, refusal(RequestError("stopping")))
            return

        self._last_token += 1
        self._requests[self._last_token] = (connection, request_id)
        self._enqueue(Requested(self._last_token, request))

    def on_peer(self, node: str, value: Mapping[str, Json]) -> None:
        self._enqueue(Received(node, self._service.decode_message(value)))

    def on_hello(self, connection: Inbound, node: str) -> None:
        """Handle a new connection of another node; it replaces an older one, which may be dead."""
        if node not in self._links:
            raise WireError(f"the node {node!r} is not a peer")
        older = self._peers.get(node)
        self._peers[node] = connection
        if older is not None:
            older.close()

    def on_closed(self, connection: Inbound) -> None:
        self._clients.discard(connection)
        if connection.node is not None and self._peers.get(connection.node) is connection:
            del self._peers[connection.node]
        tokens = [token for token, client in self._push_connections.items() if client is connection]
        for token in tokens:
            self._report_gone(token)

    def _report_gone(self, token: int) -> None:
        """Report to the core, once, that a client to which it pushes data has disconnected."""
        if token not in self._gone_tokens:
            self._gone_tokens.add(token)
            self._enqueue(Gone(token))

    def _answer_admin(self, value: Mapping[str, Json]) -> Mapping[str, Json]:
        """Answer an admin request. Its "token" is a password, unrelated to the core's tokens.

        Raises: RequestError, also for a wrong password.
        """
        if self._admin_token is not None:
            client_token = str(value.get("token")).encode(errors="surrogatepass")
            if not hmac.compare_digest(client_token, self._admin_token.encode()):
                raise RequestError(code="forbidden")
        return self._service.admin(str(value["admin"]))

    # -- batches

    def _enqueue(self, event: Event) -> None:
        """Add an event to the batch that the next iteration of the event loop handles."""
        self._events.append(event)
        if not self._is_batch_scheduled:
            self._is_batch_scheduled = True
            asyncio.get_running_loop().call_soon(self._run_batch)

    def _run_batch(self) -> None:
        """Pass all waiting events to the core as one batch, and perform its effects."""
        self._is_batch_scheduled = False
        events = [Tick(time.monotonic_ns(), time.time_ns()), *self._events]
        self._events = []
        if self._is_exiting:
            return

        try:
            self._perform_until_done(self._service.core.handle_batch(events))
        except NodeError as error:
            self._exit(1, str(error))
        except Exception:  # noqa: BLE001
            # A core that failed half-way may be in any state: it must not continue.
            self._exit(1, traceback.format_exc())

        # The requests of disconnected clients were kept until now, because the core could still
        # reply to them in this batch.
        for event in events:
            if isinstance(event, Gone):
                self._gone_tokens.discard(event.token)
                self._push_connections.pop(event.token, None)
                self._requests.pop(event.token, None)

    def _perform_until_done(self, effects: list[Effect]) -> None:
        """Perform effects, tell the core which writes are durable, and repeat with its reaction."""
        while effects:
            confirmations = self._perform(effects)
            effects = self._service.core.handle_batch(confirmations) if confirmations else []

    def _perform(self, effects: Sequence[Effect]) -> list[Event]:
        """Perform effects, the disk first; return the events that confirm durability."""
        persists = [effect for effect in effects if isinstance(effect, Persist)]
        for persist in persists:
            if persist.replaces:
                self._log.replace(*persist.records)
            else:
                self._log.append(*persist.records)
        self._log.sync()

        traces = [effect for effect in effects if isinstance(effect, Trace)]
        if traces:
            self._trace.write(traces)

        self._send_all(effects)
        # The core asks for the confirmation of a write by giving it a `mark`, which it gets back.
        return [Persisted(persist.mark) for persist in persists if persist.mark is not None]

    def _send_all(self, effects: Sequence[Effect]) -> None:
        """Send messages, replies and pushes, and set the timer. The disk must be synced first."""
        messages: dict[str, list[bytes]] = {}
        for effect in effects:
            if isinstance(effect, Send):
                frame = encode_frame(self._service.encode_message(effect.message))
                messages.setdefault(effect.to, []).append(frame)
            elif isinstance(effect, Reply):
                client, request_id = self._requests.pop(effect.token)
                self._push_connections.pop(effect.token, None)
                self._reply(client, request_id, effect.body)
            elif isinstance(effect, Push):
                self._push(effect)
            elif isinstance(effect, SetTimer):
                self._set_timer(effect.at_ns)

        for name, frames in messages.items():
            self._links[name].send(b"".join(frames))

    def _push(self, push: Push) -> None:
        connection, request_id = self._requests[push.token]
        self._push_connections[push.token] = connection
        connection.send(encode_frame({"id": request_id, "push": push.body, "node": self._node}))
        if not connection.is_open:
            self._report_gone(push.token)

    def _reply(self, connection: Inbound, request_id: Json, body: Mapping[str, Json]) -> None:
        answer = {"id": request_id, **body, "node": self._node}
        try:
            frame = encode_frame(answer)
        except WireError as error:
            too_large = refusal(RequestError("too-large", str(error)))
            frame = encode_frame({"id": request_id, **too_large, "node": self._node})
        connection.send(frame)

    # -- time

    def _set_timer(self, at_ns: int | None) -> None:
        """Arrange to wake the core at a time, or never if that is None.

        A timer of the event loop that fires earlier is kept, which is cheaper than replacing it.
        `_on_timer` then sets a new one for the remaining time.
        """
        self._core_wakeup_ns = at_ns
        if at_ns is None:
            return
        at_s = at_ns / 1e9
        if self._timer is not None:
            if self._timer.when() <= at_s:
                return
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(at_s, self._on_timer)

    def _on_timer(self) -> None:
        """Handle the timer: wake the core if its time has come, and set the timer again."""
        self._timer = None
        if self._core_wakeup_ns is None or self._is_exiting:
            return
        if time.monotonic_ns() >= self._core_wakeup_ns:
            self._run_batch()
        if self._timer is None:
            self._set_timer(self._core_wakeup_ns)

    def _check_links(self) -> None:
        for link in self._links.values():
            link.check()
        asyncio.get_running_loop().call_later(CHECK_S, self._check_links)

    def _trace_clocks(self) -> None:
        if self._is_exiting:
            return
        try:
            self._trace.write([Trace("clock", {})])
        except NodeError as error:
            self._exit(1, str(error))
        asyncio.get_running_loop().call_later(CLOCK_S, self._trace_clocks)

    # -- shutdown

    @property
    def _is_exiting(self) -> bool:
        return self._exit_status is not None and self._exit_status.done()

    def _on_stop_signal(self) -> None:
        if self._is_exiting:
            return
        self._events.append(Stop())
        self._run_batch()
        self._exit(0, "stopping")

    def _exit(self, status: int, reason: str) -> None:
        if self._exit_status is not None and not self._exit_status.done():
            _LOG.log(logging.ERROR if status else logging.INFO, "%s", reason)
            self._exit_status.set_result(status)

    async def _flush(self) -> None:
        """Wait briefly until the last replies are sent."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + FLUSH_S
        while any(client.unsent_bytes for client in self._clients) and loop.time() < deadline:
            await asyncio.sleep(0.01)
