"""The `taps` facet: the controller's side of the nodes' taps."""

import socket
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any

import msgspec
from msgspec import structs

from splitbrain.cluster.agent import processes
from splitbrain.cluster.agent.network.message_tap import MOST_RECORDED, POLL_MARK
from splitbrain.cluster.agent_client import AgentChannel, ask
from splitbrain.cluster.host_facets import HostFacet
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import CLIENTS
from splitbrain.core.tcp_messages import Hit, Message, MessageTrap, Recording
from splitbrain.core.value import Value
from splitbrain.util.own_polls import IS_OWN_POLL

_WATCH = "watch"
_CLOCK_READINGS = 3


class AgentTaps(HostFacet[Mapping[str, Value]]):
    """A layer is a trap, a recording, or only keeps the taps running."""

    kind = "messages"
    _after_reboot = "its reboot are lost: kill it instead"

    def __init__(self, host: Callable[[str], AgentChannel], addresses: Mapping[str, str]) -> None:
        super().__init__(host, addresses)
        self._rebooted: set[tuple[str, str]] = set()
        """Each node that has rebooted under a layer, with that layer."""

    def apply_again(self, node: str) -> None:
        with self._lock:
            self._rebooted.update((node, layer) for layer in self._layers.on(node))
            super().apply_again(node)

    def cannot_tap(self) -> str | None:
        return self._reason("tap-reason")

    def watch(self) -> None:
        self.apply_layer(_WATCH, {node: {"action": "watch"} for node in self._addresses})

    def is_running(self) -> bool:
        return bool([*self._layers])

    def record(self, layer: str) -> None:
        self.apply_layer(layer, {node: {"action": "record"} for node in self._addresses})

    def list_recorded(self, layer: str) -> Recording:
        gaps = {}

        def fetch(node: str) -> list[Message]:
            try:
                recorded = self._act(node, "list", layer)["recorded"]
            except RemoteError as error:
                gaps[f"{node}/messages"] = f"the messages that {node} has got are lost: {error}"
                return []
            if (node, layer) in self._rebooted:
                gaps[f"{node}/reboot"] = f"the messages that {node} got before {self._after_reboot}"
            if sum(not it["write"] for it in recorded) >= MOST_RECORDED:
                gaps[f"{node}/many-messages"] = (
                    f"only the first {MOST_RECORDED:,} messages of {node} were recorded: "
                    "shorten the test, or put what matters into attempt()"
                )
            clock = self._compare_clock(node)
            return [_read_message(fields, *clock) for fields in recorded]

        by_node = on_nodes(self._layers.targets(layer), fetch)
        messages = sorted((it for some in by_node.values() for it in some), key=lambda it: it.at_ns)
        return Recording(tuple(messages), gaps=gaps)

    def arm(self, layer: str, nodes: Sequence[str], trap: MessageTrap) -> tuple[str | None, int]:
        wanted = {**msgspec.to_builtins(trap), "strikes_itself": len(nodes) == 1}
        answers = self.apply_layer(
            layer, {node: {"action": "arm", "wanted": wanted} for node in nodes}
        )
        catcher = next((node for node in nodes if answers[node]["caught"]), None)
        return catcher, max(answer["matched"] for answer in answers.values())

    def disarm(self, layer: str) -> None:
        on_nodes(self._layers.targets(layer), lambda node: self._act(node, "disarm", layer))

    def strike(self, layer: str, node: str) -> Hit:
        caught = self._act(node, "strike", layer)["caught"]
        ahead_ns, error_ns = self._compare_clock(node)
        message = _read_message(caught["message"], ahead_ns, error_ns)
        return Hit(message=message, struck_ns=caught["struck_ns"] - ahead_ns)

    def mark_command(self, argv: Sequence[str], parent: Sequence[str]) -> Sequence[str]:
        return (*parent, "env", f"{processes.MARK}={processes.COMMANDS.mark}", *argv)

    def kill_commands(self, node: str) -> int:
        return len(ask(self._host(node), "kill-commands", {})["killed"])

    def has_replied_since(self, since_ns: int) -> bool:
        def has_replied(node: str) -> bool:
            with suppress(RemoteError):  # the node is down
                if replied_ns := self._act(node, "last-reply", _WATCH)["replied_ns"]:
                    ahead_ns, error_ns = self._compare_clock(node)
                    return bool(replied_ns - ahead_ns - error_ns > since_ns)
            return False

        return any(on_nodes(self._layers.targets(_WATCH), has_replied).values())

    def _apply(self, node: str, layer: str) -> Value:
        _mark_own_polls()
        setting: dict[str, Value] = {
            "node": node,
            "names": self._name_all(),
            "clients": self._list_client_addresses(),
        }
        request = {"layer": layer, "wanted": None, **setting, **self._layers.on(node)[layer]}
        return ask(self._host(node), "tap-add", request)

    def _name_all(self) -> dict[str, Value]:
        return {**dict(self._list_addresses()), "": CLIENTS}

    def _list_addresses(self) -> Sequence[tuple[str, str]]:
        """Return each address of a node, with that node."""
        return [(address, node) for node, address in self._addresses.items()]

    def _list_client_addresses(self) -> list[Value]:
        """Return the addresses of the clients, or none if all that is no node is a client."""
        return []

    def _act(self, node: str, action: str, layer: str) -> Any:  # noqa: ANN401 - any JSON value
        return ask(self._host(node), "tap", {"action": action, "layer": layer})

    def _compare_clock(self, node: str) -> tuple[int, int]:
        """Return how far a node's monotonic clock is ahead of this one, and the largest error."""
        readings = []
        for _ in range(_CLOCK_READINGS):
            before_ns = time.monotonic_ns()
            now_ns = ask(self._host(node), "tap-now", {})["now_ns"]
            after_ns = time.monotonic_ns()
            if before_ns <= now_ns <= after_ns:  # it is the same clock
                return 0, 0
            readings.append((now_ns - (before_ns + after_ns) // 2, (after_ns - before_ns) // 2))
        return min(readings, key=lambda reading: reading[1])


@cache
def _mark_own_polls() -> None:
    """Have the taps ignore the connections of the harness's questions, from now on."""

    def mark(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "socket.connect" and IS_OWN_POLL.get():
            with suppress(OSError):  # it is no Internet socket
                arguments[0].setsockopt(socket.IPPROTO_IP, socket.IP_TOS, POLL_MARK)

    sys.addaudithook(mark)


def _read_message(fields: Value, ahead_ns: int, error_ns: int) -> Message:
    message = msgspec.convert(fields, Message)
    return structs.replace(message, at_ns=message.at_ns - ahead_ns, error_ns=error_ns)
