"""Carries requests from clients to simulated nodes, and their responses back.

A *call* is one request with all that comes back for it. A call made by `ask` gets exactly one
response, at its deadline at the latest. A call made by `listen` has no deadline, and may get
*pushes* before its response: interim messages, such as the events of a watch. Partitions and
packet faults do not affect calls.

A call goes through these steps, in virtual time:

1. `_begin` sends the request.
2. `_arrive` hands it to the node, with a *token* by which the node refers to it.
3. The node calls `send_push` any number of times, and then `send_reply`.
4. `_deliver_push` and `_deliver_reply` hand these to the client.

A call is *done* once its client has a response or has cancelled it; whatever arrives later is
dropped. Deadlines are kept in a heap, and one scheduled `_sweep` waits for the earliest.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from heapq import heappop, heappush
from typing import cast

from splitbrain.cluster.sim.node import SimNode
from splitbrain.cluster.sim.record import Recorder
from splitbrain.cluster.sim.swarm import Swarm
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.client import (
    Answer,
    NoReply,
    Pushed,
    Request,
    Response,
    Unreachable,
)
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import ClientGone, NodeDied, RequestedBytes, Simulated

OnResponse = Callable[[Response], None]
OnMessage = Callable[[Response | Pushed], None]

NEVER_NS = 1 << 62
_RETRANSMIT_NS = 1_000_000_000
"""How soon a client's kernel repeats an attempt to connect that got no answer."""
_KEEPALIVE_NS = 4_000_000_000
"""How soon a client gives up a half-open connection, as those of the reference systems do."""

# A call's random generator is keyed: the same draw number always gives the same value. So each
# message of a call uses a different number for its latency. Push n, counting from 1, uses
# `_PUSH_DRAW_BASE + n`.
_REQUEST_DRAW = 0
_REPLY_DRAW = 1
_CLOSE_DRAW = 2
_REFUSAL_DRAW = 3
_PUSH_DRAW_BASE = 3


@dataclass(slots=True)
class _Call:
    """A pending request."""

    client: str
    node: str
    payload: bytes
    on_response: OnMessage
    rng: Keyed
    done: bool = False
    # The recorder's number for the request, and later for the reply.
    record: int | None = None
    token: int = 0
    """Identifies the request at its node, once it has arrived there."""
    push_count: int = 0
    last_arrival_ns: int = 0
    """When the latest message that was sent to the client arrives there."""
    node_knows_client_is_gone: bool = False


@dataclass(slots=True, kw_only=True)
class SimCalls:
    """All pending requests."""

    time: VirtualTime
    nodes: Mapping[str, SimNode]
    system: Simulated
    seed: int
    swarm: Swarm  # the run's settings for links, of which calls use the latency and the jitter
    recorder: Recorder
    is_silent: Callable[[str], bool]
    """Returns whether a node has vanished, and so neither closes nor refuses connections."""
    _last_token: int = 0
    _request_count: int = 0
    # Entries are the deadline, a serial number that breaks ties, and the call.
    _deadlines: list[tuple[int, int, _Call]] = field(default_factory=list)
    # When the next `_sweep` is due. Sweeps that were scheduled for other times do nothing.
    _sweep_ns: int = NEVER_NS
    _requests_by_client: dict[str, int] = field(default_factory=dict)
    _rngs: dict[str, Keyed] = field(default_factory=dict)
    # The calls that have arrived and have no reply yet, by node and token.
    _open_calls: dict[str, dict[int, _Call]] = field(default_factory=dict)

    def ask(self, client: str, request: Request, deadline_ns: int, on_response: OnResponse) -> None:
        """Send a request after `request.after_s`; `request.within_s` may shorten the deadline."""
        if request.within_s is not None:
            own_deadline_ns = self.time.now_ns + int((request.after_s + request.within_s) * 1e9)
            deadline_ns = min(deadline_ns, own_deadline_ns)
        call = self._begin(client, request, cast("OnMessage", on_response))  # it never gets a push
        heappush(self._deadlines, (deadline_ns, self._request_count, call))
        if deadline_ns < self._sweep_ns:
            self._sweep_at(deadline_ns)

    def listen(self, client: str, request: Request, on_response: OnMessage) -> Callable[[], None]:
        """Send a request without a deadline; return the function that cancels it."""
        return partial(self._cancel, self._begin(client, request, on_response))

    def _begin(self, client: str, request: Request, on_response: OnMessage) -> _Call:
        self._request_count += 1
        number = self._requests_by_client[client] = self._requests_by_client.get(client, 0) + 1
        client_rng = self._rngs.get(client)
        if client_rng is None:
            client_rng = self._rngs[client] = Keyed.of(self.seed, "client", client)
        rng = Keyed(client_rng.bits(number))
        call = _Call(
            client, request.node, self.system.encode_request(request.request), on_response, rng
        )
        call.record = self.recorder.sent(client, request.node, b"", "request")
        delay_ns = int(request.after_s * 1e9) + self._latency_ns(call, _REQUEST_DRAW)
        self.time.after(delay_ns, self._arrive, call)
        return call

    def send_push(self, node: str, token: int, payload: bytes) -> None:
        """Deliver a node's push to its client.

        Raises: NodeDied for one about a request that was answered, or never made.
        """
        call = self._open_calls.get(node, {}).get(token)
        if call is None:
            raise NodeDied(f"fatal error: a push to request {token}, which is unknown or answered")
        call.push_count += 1
        if call.done:
            self._notify_gone(call)
            return
        record = self.recorder.sent(node, call.client, b"", "push")
        delay_ns = self._delay_to_client_ns(call, _PUSH_DRAW_BASE + call.push_count)
        self.time.after(delay_ns, self._deliver_push, call, payload, record)

    def send_reply(self, node: str, token: int, payload: bytes) -> None:
        """Deliver a node's reply to its client.

        Raises: NodeDied for a second reply, or one to a request that was never made.
        """
        call = self._open_calls.get(node, {}).pop(token, None)
        if call is None:
            raise NodeDied(f"fatal error: a reply to request {token}, which is unknown or answered")
        if call.done:
            return  # the client has stopped waiting
        call.record = self.recorder.sent(node, call.client, b"", "reply")
        delay_ns = self._delay_to_client_ns(call, _REPLY_DRAW)
        self.time.after(delay_ns, self._deliver_reply, call, payload)

    def close_connections(self, node: str) -> None:
        """Let clients of a node notice that it has died; only by keepalive if it is silent."""
        unnoticed_ns = _KEEPALIVE_NS if self.is_silent(node) else 0
        for call in self._open_calls.pop(node, {}).values():
            closed = NoReply(f"{call.node}: the connection was closed")
            delay_ns = self._delay_to_client_ns(call, _CLOSE_DRAW)
            self.time.after(unnoticed_ns + delay_ns, self._respond, call, closed)

    def _arrive(self, call: _Call) -> None:
        if call.done:
            return
        if self.is_silent(call.node):
            self.time.after(_RETRANSMIT_NS, self._arrive, call)
            return
        node = self.nodes.get(call.node)
        if node is None or node.life is None:  # no daemon runs there
            self.recorder.lost(call.record, "refused")
            reason = f"cannot connect to {call.node}: Connection refused"
            delay_ns = self._latency_ns(call, _REFUSAL_DRAW)
            self.time.after(delay_ns, self._respond, call, Unreachable(reason))
            return
        self.recorder.mark_arrived(call.record)
        self._last_token += 1
        call.token = self._last_token
        self._open_calls.setdefault(call.node, {})[self._last_token] = call
        node.take(RequestedBytes(self._last_token, call.payload))

    def _deliver_push(self, call: _Call, payload: bytes, record: int | None) -> None:
        if call.done:
            self.recorder.lost(record, "too late")
        else:
            self.recorder.mark_arrived(record)
            call.on_response(Pushed(self.system.decode_reply(payload)))

    def _cancel(self, call: _Call) -> None:
        """End a call because its client no longer listens.

        If the node has already sent a push for the call, it is notified with `ClientGone`.
        Otherwise `send_push` notifies it when it tries to send its first push.
        """
        if not call.done:
            call.done = True
            if call.push_count:
                self.time.after(self._latency_ns(call, _CLOSE_DRAW), self._notify_gone, call)

    def _notify_gone(self, call: _Call) -> None:
        if not call.node_knows_client_is_gone and call.token in self._open_calls.get(call.node, {}):
            call.node_knows_client_is_gone = True
            self.nodes[call.node].take(ClientGone(call.token))

    def _deliver_reply(self, call: _Call, payload: bytes) -> None:
        if call.done:
            self.recorder.lost(call.record, "too late")
            return
        self.recorder.mark_arrived(call.record)
        self._respond(call, Answer(self.system.decode_reply(payload)))

    def _sweep_at(self, at_ns: int) -> None:
        self._sweep_ns = at_ns
        self.time.after(at_ns - self.time.now_ns, self._sweep, at_ns)

    def _sweep(self, at_ns: int) -> None:
        """End the requests whose deadline has passed, and wait for the next deadline."""
        if at_ns != self._sweep_ns:
            return  # this sweep was superseded when an earlier deadline was added
        deadlines = self._deadlines
        while deadlines:
            deadline_ns, _, call = deadlines[0]
            if deadline_ns > self.time.now_ns and not call.done:
                self._sweep_at(deadline_ns)
                return
            heappop(deadlines)
            # Expire it in a separate event: its client may at once send another request, which
            # changes the heap.
            self.time.after(0, self._expire, call)
        self._sweep_ns = NEVER_NS

    def _expire(self, call: _Call) -> None:
        if call.done:
            return
        if call.token:  # it has reached the node
            self._respond(call, NoReply(f"{call.node}: timed out"))
        else:
            self._respond(call, Unreachable(f"cannot connect to {call.node}: timed out"))

    def _respond(self, call: _Call, response: Response) -> None:
        if not call.done:
            call.done = True
            call.on_response(response)

    def _delay_to_client_ns(self, call: _Call, draw_number: int) -> int:
        """Return the delay until something reaches the client; earlier pushes arrive first."""
        now_ns = self.time.now_ns
        call.last_arrival_ns = max(
            now_ns + self._latency_ns(call, draw_number), call.last_arrival_ns + 1
        )
        return call.last_arrival_ns - now_ns

    def _latency_ns(self, call: _Call, draw_number: int) -> int:
        """Draw the latency of one message of a call."""
        return self.swarm.latency_ns + call.rng.integer(self.swarm.jitter_ns + 1, draw_number)
