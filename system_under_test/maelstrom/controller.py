"""The controller's connection to each node: it sends `init`, and answers for the services.

Maelstrom is a workbench whose nodes are programs that exchange JSON on their standard streams.
Its services are in the controller so that no fault of a node reaches them, as in Maelstrom.

*Services* are the stores that Maelstrom offers to nodes. *Greetings* are the requests `init` and
`topology`, which a node gets after each start. The other end of a connection is the node's
`bridge`, a program that starts the node and carries its messages. It sends lines of JSON:

    {"dest": ..., ...}   the node's request to a service, which gets a reply
    {"answer": body}     the node's answer to its next greeting
    {"log": text}        a line that the node has logged
    {"failure": text}    why the node has failed
"""

import contextlib
import json
import logging
import socket
import threading
from collections.abc import Mapping, Sequence

from splitbrain.system_under_test.maelstrom.bridge import PORT, Message, line_of
from splitbrain.system_under_test.maelstrom.services import Services
from splitbrain.util.linux import TCP_KEEP_IDLE

NODE_LOGS = logging.getLogger("splitbrain.progress.nodes")
"""If this logger is set to DEBUG, nodes forward their logs to it. The switch is not an option in
the plan, because that would also apply to every rerun of `shrink`."""
_RETRY_S = 0.1


class Controller:
    """Keeps a connection to each node until `close`.

    addresses: by a node's id, the address of its host.
    greetings: by a node's id, the requests that it gets after each start.
    """

    def __init__(
        self, addresses: Mapping[str, str], greetings: Mapping[str, Sequence[Message]]
    ) -> None:
        self._greetings = greetings
        self._services = Services()
        self._changed = threading.Condition()
        """Guards the services, `_unanswered` and `_failures`, and wakes `await_nodes`."""
        self._closed = threading.Event()
        self._sockets: dict[str, socket.socket] = {}
        self._unanswered = {id_: [*requests] for id_, requests in greetings.items()}
        """By node, the greetings still to be answered. Only the first start is checked."""
        self._failures: dict[str, str] = {}
        for id_, address in addresses.items():
            threading.Thread(
                target=self._stay_connected, args=(id_, address), name=id_, daemon=True
            ).start()

    def await_nodes(self, limit_s: float) -> tuple[str, str] | None:
        """Wait until all nodes have answered; else return the id of one that has not, and why."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._failures or not any(self._unanswered.values()), limit_s
            )
            late = {
                id_: f"{id_} did not answer `{pending[0]['body']['type']}` within {limit_s:g} s: "
                "end each message with a newline, and flush standard output"
                for id_, pending in self._unanswered.items()
                if pending
            }
            return next(iter((self._failures or late).items()), None)

    def close(self) -> None:
        self._closed.set()
        for connection in [*self._sockets.values()]:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _stay_connected(self, id_: str, address: str) -> None:
        """Serve a node, and connect again whenever a fault has broken the connection."""
        while not self._closed.is_set():
            with contextlib.suppress(OSError, ValueError):
                self._serve(id_, address)
            self._closed.wait(_RETRY_S)

    def _serve(self, id_: str, address: str) -> None:
        with socket.create_connection((address, PORT), 1) as link, link.makefile("rb") as lines:
            self._sockets[id_] = link
            if self._closed.is_set():
                return
            link.settimeout(None)
            # A host that loses its power does not close the connection. Keep-alive probes, one a
            # second, reveal that, so that we reconnect and greet the restarted node.
            link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in (socket.TCP_NODELAY, TCP_KEEP_IDLE, socket.TCP_KEEPINTVL):
                link.setsockopt(socket.IPPROTO_TCP, option, 1)
            wants_log = NODE_LOGS.isEnabledFor(logging.DEBUG)
            link.sendall(line_of({"greetings": self._greetings[id_], "wants_log": wants_log}))
            for line in lines:
                with self._changed:
                    reply = self._handle(id_, json.loads(line))
                if reply is not None:
                    link.sendall(line_of(reply))

    def _handle(self, id_: str, message: Message) -> Message | None:
        """Handle a request to a service, a log line, a failure, or the answer to a greeting.

        Only a request to a service has a reply, which is returned.
        """
        if "dest" in message:
            return self._services.reply(message)
        if "log" in message:
            NODE_LOGS.debug("%s: %s", id_, message["log"])
        elif "failure" in message:
            self._failures[id_] = message["failure"]
        elif self._unanswered[id_]:
            request = self._unanswered[id_].pop(0)["body"]
            answer = message["answer"]
            expected = {"type": f"{request['type']}_ok", "in_reply_to": request["msg_id"]}
            if any(answer.get(name) != value for name, value in expected.items()):
                wrong = f"{json.dumps(answer):.200} instead of {json.dumps(expected)}"
                self._failures[id_] = f"{id_} answered `{request['type']}` with {wrong}"
        self._changed.notify_all()
        return None
