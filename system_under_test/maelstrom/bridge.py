"""Runs on a host: starts a Maelstrom node, and carries its messages. Standard library only.

Messages between nodes cross the real network, so that its faults act on them. They use TCP, which
loses none on a busy machine and has no limit of size. A connection that gets no acknowledgement is
closed and its queued messages are dropped, so a partition loses messages instead of delaying them.

A connection begins with a line that says who calls: a peer, a client, or the controller, which
sends `init` and answers for the services.

A Maelstrom *node* is the user's program, which reads and writes JSON messages on its standard
streams. *Services* are the stores that Maelstrom offers to nodes (see `services`). *Greetings* are
the requests `init` and `topology`, which the node must answer before it gets those of clients.

Each line that the node writes goes to `_route_line`, and from there:

    to a peer     _send_with_latency -> TCP -> _from_peer -> _receive_when_due -> _write_to_node
    to a service  _send_with_latency -> _receive_when_due -> the controller -> _from_service
    to a client   _route_to_client -> _write_to_caller
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import random
import re
import signal
import socket
import sys
import time
from pathlib import Path
from typing import Any, NoReturn

PORT = 7470
SERVICES = ("lin-kv", "seq-kv", "lww-kv", "lin-tso")
FAILED = "*** splitbrain: "
"""Begins the line in the log that says how a node broke the protocol."""
STRIDE = 100
"""Keeps the ids of different nodes apart: the node with index 2 has the messages 2, 102, 202 and so
on, and the clients c2, c102, c202."""
TAIL_BYTES = 1 << 16
Message = dict[str, Any]

_LINE_LIMIT = 1 << 28
_LOST_AFTER_MS = 500
_CONTROLLER = ""
"""The controller's key among the callers, which no client has as its id."""
_CLIENT = re.compile(r"c\d+")
_ERROR_LINE = re.compile(r"^(?:panic|fatal error): |panicked at |(?:Error|Exception)[:)]")
_MISSING_FILE = re.compile(
    r"(?i)no such file|no module|cannot (?:find|load)|unable to access|not found"
)
_MOUNT_ADVICE = "; give hosts that file with --mount, and the directory that it links to, if any"
_encode = json.JSONEncoder(separators=(",", ":")).encode


def line_of(value: object) -> bytes:
    """Return a value as a line of JSON."""
    return f"{_encode(value)}\n".encode()


def last_words(log: bytes) -> str:
    """Return the line of a node's standard error that most likely says what went wrong."""
    lines = [line.strip() for line in log.decode(errors="replace").splitlines() if line.strip()]
    if not lines:
        return ""

    error_positions = [at for at, line in enumerate(lines) if _ERROR_LINE.search(line)]
    position = error_positions[-1] if error_positions else len(lines) - 1
    # A line that ends with a colon continues on the next.
    line_count = 2 if lines[position].endswith(":") else 1
    text = " ".join(lines[position : position + line_count])
    advice = _MOUNT_ADVICE if _MISSING_FILE.search(text) else ""
    return f"; its standard error: {text:.200}{advice}"


class Link:
    """The connection to another node; the first message opens it, also after it broke."""

    def __init__(self, address: str, pace: float) -> None:
        self._address = address
        self._pace = pace
        self._writer: asyncio.StreamWriter | None = None
        self._waiting: list[bytes] = []

    def send(self, line: bytes) -> None:
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(line)
            return
        # If lines are waiting already, an attempt to connect is under way.
        if not self._waiting:
            self._task = asyncio.create_task(self._connect())
        self._waiting.append(line)

    async def _connect(self) -> None:
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        sock.setblocking(False)
        limit_ms = int(_LOST_AFTER_MS * self._pace)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, limit_ms)
        try:
            await asyncio.get_running_loop().sock_connect(sock, (self._address, PORT))
            reader, writer = await asyncio.open_connection(sock=sock)
        except OSError:
            sock.close()
            self._waiting = []
            return
        writer.write(b"".join([line_of({"peer": True}), *self._waiting]))
        self._writer = writer
        self._waiting = []
        with contextlib.suppress(OSError), contextlib.closing(writer):
            await reader.read()  # returns when the peer has ended


class Bridge:
    """Serves a node from one start until its end.

    The settings are:

        id                          this node's id in Maelstrom's messages
        hosts, addresses            by id, each node's name in the harness, and its address
        argv, data                  the node's command and working directory
        trace                       the file that records the messages
        pace                        the factor for timeouts
        latency_ms, latency_dist    the mean and the distribution of the simulated latency
        log_net_send, log_net_recv  whether to log the messages in that direction
    """

    def __init__(self, settings: dict[str, Any]) -> None:
        self._settings = settings
        self._id: str = settings["id"]
        self._host_by_node_id: dict[str, str] = settings["hosts"]
        self._node_ids = [*self._host_by_node_id]
        self._links = {id_: Link(at, settings["pace"]) for id_, at in settings["addresses"].items()}
        self._callers: dict[str, asyncio.StreamWriter] = {}
        """The connections of clients by their ids, and that of the controller."""
        self._trace = Path(settings["trace"]).open("ab", buffering=1 << 16)  # noqa: SIM115
        self._trace.write(b"\n")  # a kill may have cut the last record
        # Message ids must not repeat those in the trace from before a restart. Each record has more
        # than 50 bytes, so start counting above the number of records.
        first = self._trace.tell() // 50
        self._message_ids = itertools.count(first * STRIDE + self._node_ids.index(self._id), STRIDE)
        self._has_controller = asyncio.Event()
        self._is_ready = asyncio.Event()
        self._pending_greetings: list[Message] = []
        """`init` and `topology`, as far as the node has not answered them."""
        # Standard error is a log file, which the node shares with this process.
        self._log_file = Path("/proc/self/fd/2").open("rb")  # noqa: SIM115
        self._log_file.seek(0, os.SEEK_END)
        self._wants_log = False
        self._boot_id = Path("/proc/sys/kernel/random/boot_id").read_text()[:8]
        """Hosts with the same boot id have the same monotonic clock."""

    async def run(self) -> NoReturn:
        """Start the node, and carry its messages until it fails; then report that, and exit."""
        argv = self._settings["argv"]
        pipe = asyncio.subprocess.PIPE
        try:
            self._node = await asyncio.create_subprocess_exec(
                *argv, stdin=pipe, stdout=pipe, cwd=self._settings["data"], limit=_LINE_LIMIT
            )
        except OSError as error:
            sys.exit(f"{argv[0]} cannot be started: {error.strerror}; check its #! line")
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._exit, 0)
        await asyncio.start_server(self._serve, "0.0.0.0", PORT, limit=_LINE_LIMIT)
        self._flush_periodically()
        await self._has_controller.wait()
        failure = f"{self._id} {await self._await_failure()}"
        os.write(2, f"\n{FAILED}{failure}\n".encode())
        self._forward_log()
        self._write_to_caller(_CONTROLLER, line_of({"failure": failure}))
        with contextlib.suppress(ProcessLookupError):
            self._node.kill()
        self._exit(1)

    async def _route_node_output(self) -> str | None:
        """Send the messages of the node until its output ends; return what was wrong with one."""
        assert self._node.stdout is not None
        async for line in self._node.stdout:
            if line.strip() and (mistake := self._route_line(line)) is not None:
                shown = line.decode(errors="replace").strip()[:120]
                return f"wrote {shown!r} to standard output, {mistake}"
        return None

    async def _await_failure(self) -> str:
        """Route the node's output until it breaks the protocol or exits; return what it did."""
        routing = asyncio.create_task(self._route_node_output())
        # Poll, since `wait` would also wait for the end of the output, which a child may hold open.
        while (status := self._node.returncode) is None:
            if routing.done() and (mistake := routing.result()):
                return mistake
            await asyncio.sleep(0.1)

        # If a fault has ended the node, it is about to end this process too. Wait for that, so that
        # the exit is not reported as a failure of the node.
        await asyncio.sleep(0.5)
        # Being killed is not the node's mistake, so report no failure.
        if status == -signal.SIGKILL:
            self._exit(128 + signal.SIGKILL)
        if routing.done() and (mistake := routing.result()):
            return mistake
        return self._describe_exit(status)

    def _describe_exit(self, status: int) -> str:
        how = f"exited with status {status}" if status >= 0 else f"ended by signal {-status}"
        log = os.pread(
            self._log_file.fileno(), TAIL_BYTES, max(0, os.fstat(2).st_size - TAIL_BYTES)
        )
        return how + (last_words(log) or ", but a node must run until its input ends")

    def _route_line(self, line: bytes) -> str | None:
        """Send a line of the node on its way; return what is wrong with it, if anything."""
        try:
            envelope = json.loads(line)
            src = envelope.get("src")
            dest = envelope["dest"]
            body = {**envelope["body"]}
        except (ValueError, RecursionError):
            return "which is not a line of JSON: write logs to standard error"
        except (AttributeError, KeyError, TypeError):
            return 'which is not like {"src": "n1", "dest": "c1", "body": {"type": "echo_ok"}}'
        # A request that is forwarded may keep its client as the source, which gets the reply.
        src = src if isinstance(src, str) and src else self._id
        message = {"id": next(self._message_ids), "src": src, "dest": dest, "body": body}
        self._log_message("send", message)
        if isinstance(dest, str) and (dest in self._host_by_node_id or dest in SERVICES):
            self._record_sending(self._id, message)
            self._send_with_latency(message)
        elif isinstance(dest, str) and _CLIENT.fullmatch(dest):
            self._route_to_client(message)
        else:
            return f"but there is no node, client or service {dest!r}"
        return None

    def _send_with_latency(self, message: Message) -> None:
        """Send a message to a node or service, marked with its simulated latency.

        The receiver does the waiting, so that the real travel time counts towards the latency.
        """
        if mean_s := self._settings["latency_ms"] / 1000:
            factor = {"uniform": random.uniform(0, 2), "exponential": random.expovariate(1)}
            delay_s = mean_s * factor.get(self._settings["latency_dist"], 1)
            message["latency"] = self._boot_id, time.monotonic(), delay_s
        if message["dest"] in (*SERVICES, self._id):
            self._receive_when_due(message)
        else:
            self._links[message["dest"]].send(line_of(message))

    def _receive_when_due(self, message: Message) -> None:
        """Receive a message once its simulated latency has passed.

        The latency counts from the sending if the sender shares this host's monotonic clock, and
        otherwise from now.
        """
        if "latency" not in message:
            self._receive(message, None)
            return
        sender_boot_id, sent_s, delay_s = message.pop("latency")
        due_s = (sent_s if sender_boot_id == self._boot_id else time.monotonic()) + delay_s
        asyncio.get_running_loop().call_at(due_s, self._receive, message, due_s)

    def _route_to_client(self, message: Message) -> None:
        """Pass a reply to its client, which may be connected to another node."""
        # A client's id, such as c302, encodes the index of its node: see `STRIDE`.
        node_index = int(message["dest"][1:]) % STRIDE
        client_node_id = self._node_ids[node_index % len(self._node_ids)]
        if client_node_id != self._id:
            self._links[client_node_id].send(line_of(message))
        elif self._pending_greetings and message["dest"] == self._pending_greetings[0]["src"]:
            # This answers the pending greeting, and the controller checks it.
            self._write_to_caller(_CONTROLLER, line_of({"answer": message["body"]}))
            del self._pending_greetings[0]
            self._greet()
        else:
            self._write_to_caller(message["dest"], line_of(message))

    def _greet(self) -> None:
        """Deliver the next greeting; if none is left, the node is ready."""
        if self._pending_greetings:
            self._write_to_node(self._pending_greetings[0])
        else:
            self._is_ready.set()

    def _write_to_caller(self, caller: str, line: bytes) -> None:
        """Write a line to a client, or to the controller, if it is connected."""
        if caller in self._callers and not self._callers[caller].is_closing():
            self._callers[caller].write(line)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle an incoming connection from a client, the controller or a peer."""
        with contextlib.suppress(OSError, ValueError), contextlib.closing(writer):
            hello = json.loads(await reader.readline())
            fields = hello if isinstance(hello, dict) else {}
            if "client" in fields:
                self._callers[hello["client"]] = writer
                await self._is_ready.wait()
                handle = self._write_to_node
            elif "greetings" in fields:
                self._accept_controller(hello, writer)
                handle = self._from_service
            else:
                await self._await_ready_for_peers()
                handle = self._from_peer
            async for line in reader:
                handle(json.loads(line))

    def _accept_controller(self, hello: Message, writer: asyncio.StreamWriter) -> None:
        """Note the controller's connection, and greet the node unless this is a reconnection."""
        self._wants_log = hello["wants_log"]
        self._callers[_CONTROLLER] = writer
        if not self._has_controller.is_set():
            self._has_controller.set()
            self._pending_greetings = hello["greetings"]
            self._greet()

    async def _await_ready_for_peers(self) -> None:
        """Wait until the node is ready, but briefly: it may need its peers to answer `init`."""
        await self._has_controller.wait()
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self._is_ready.wait(), 2 * self._settings["pace"])

    def _from_peer(self, message: Message) -> None:
        """Handle a message from another bridge, which is for this node or one of its clients."""
        if message["dest"] == self._id:
            self._receive_when_due(message)
        else:
            self._route_to_client(message)

    def _from_service(self, message: Message) -> None:
        """Send on the reply of a service, which the controller has computed."""
        message["id"] = next(self._message_ids)
        if message["dest"] not in self._host_by_node_id:
            self._route_to_client(message)
            return
        self._record_sending(message["src"], message)
        self._send_with_latency(message)

    def _receive(self, message: Message, due_s: float | None) -> None:
        late = {} if due_s is None else {"late_ms": round(1000 * (time.monotonic() - due_s))}
        self._write_trace_record({"event": "message-received", "id": message["id"], **late})
        if message["dest"] in SERVICES:
            self._write_to_caller(_CONTROLLER, line_of(message))
        else:
            self._write_to_node(message)

    def _write_to_node(self, message: Message) -> None:
        """Write a message to the node's standard input."""
        message.setdefault("id", next(self._message_ids))
        self._log_message("recv", message)
        if self._node.stdin is not None and not self._node.stdin.is_closing():
            self._node.stdin.write(line_of(message))

    def _record_sending(self, sender: str, message: Message) -> None:
        route = [self._host_by_node_id.get(name, name) for name in (sender, message["dest"])]
        fields = {"from": route[0], "to": route[1], "kind": str(message["body"].get("type"))[:40]}
        self._write_trace_record({"event": "message-sent", "id": message["id"], **fields})

    def _write_trace_record(self, record: Message) -> None:
        times = {"wall_ns": time.time_ns(), "boot_ns": time.monotonic_ns()}
        self._trace.write(line_of(record | times))

    def _log_message(self, direction: str, message: Message) -> None:
        if self._settings[f"log_net_{direction}"]:
            os.write(2, f"{direction} ".encode() + line_of(message))

    def _flush_periodically(self) -> None:
        asyncio.get_running_loop().call_later(0.2, self._flush_periodically)
        self._trace.flush()
        self._forward_log()

    def _forward_log(self) -> None:
        """Send the new lines of standard error to the controller, if it has asked for them."""
        if not self._wants_log:
            return
        for line in self._log_file:
            self._write_to_caller(
                _CONTROLLER, line_of({"log": line.decode(errors="replace").rstrip()})
            )

    def _exit(self, status: int) -> NoReturn:
        self._trace.flush()
        os._exit(status)


async def _main() -> None:
    # Before Python 3.10, events must be created within their loop.
    await Bridge(json.loads(sys.argv[1])).run()


if __name__ == "__main__":
    asyncio.run(_main())
