"""The process of the tap: moves packets, and answers the agent's requests on a Unix socket.

The engine removes a container's network soon after its last process has ended. A trap that waited
for the controller could then tell nobody of the broken connection, so it strikes at that end.
"""

from __future__ import annotations

import contextlib
import json
import select
import socket
import time
from collections.abc import Collection, Mapping
from typing import Any

from .. import daemon_records, pidfd, processes
from . import listener
from .message_tap import Tap
from .tap_device import Device

_BATCH = 1000
_LIMIT_S = 10.0


def serve(
    device: Device,
    control: socket.socket,
    node: str,
    names: Mapping[str, str],
    clients: Collection[str],
) -> None:
    """Work until the process is ended. The last arguments are those of `Tap`."""
    outlet = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    outlet.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 22)
    outlet.setblocking(False)

    def send(packet: bytes) -> None:
        destination = socket.inet_ntoa(packet[16:20])
        with contextlib.suppress(OSError):  # a firewall rule may refuse it
            if tap.names.get(destination) == node:
                device.write(packet)
            elif packet[0] >> 4 == 4:
                outlet.sendto(packet, (destination, 0))

    tap = Tap(
        node, names, send, time.monotonic_ns, _is_listening, _stop_processes, device.mtu, clients
    )
    container = _watch_container(node)
    while True:
        readable, _, _ = select.select([device.fileno(), control.fileno(), *container], [], [])
        # Packets come first, so that a request applies to all that was sent before it.
        with contextlib.suppress(BlockingIOError):
            for _ in range(_BATCH):
                tap.handle(device.read())
        if container and container[0] in readable:
            container.clear()
            for layer in tap.traps:
                tap.strike(layer)
        if control.fileno() in readable:
            with (
                contextlib.suppress(OSError, ValueError),
                control.accept()[0] as agent,
                agent.makefile("rb") as lines,
            ):
                answer = _act(tap, *json.loads(lines.readline()))
                agent.sendall(json.dumps(answer).encode() + b"\n")


def _act(tap: Tap, action: str, layer: str, wanted: Mapping[str, Any]) -> dict[str, Any]:
    """Carry out an action, and return what the layer has "caught", "matched" or "recorded"."""
    if action == "arm":
        tap.arm(layer, wanted)
    elif action == "disarm" and layer in tap.traps:
        tap.traps[layer].is_armed = False
    elif action == "strike" and layer in tap.traps:
        tap.strike(layer)
    elif action == "record":
        tap.record(layer)
    elif action == "remove":
        tap.remove(layer)
    elif action == "rename":
        tap.names = wanted
    elif action == "list":
        return {"recorded": tap.list_recorded(layer)}
    elif action == "last-reply":
        return {"replied_ns": tap.replied_ns}
    trap = tap.traps.get(layer)
    return {"caught": trap.caught, "matched": max([0, *trap.counts.values()])} if trap else {}


def _watch_container(node: str) -> list[int]:
    """Return a descriptor that is readable once the node's container has ended, if it has one."""
    with contextlib.suppress(KeyError, OSError):
        return [pidfd.open_process(daemon_records.record(node)["stop"]["first"])]
    return []


def _is_listening(port: int) -> bool:
    return bool(listener.listening(port))


def _stop_processes() -> None:
    with contextlib.suppress(TimeoutError):  # they are killed anyway
        processes.stop_all(processes.COMMANDS, _LIMIT_S)
        for name in daemon_records.known():
            processes.stop_all(daemon_records.identity(name), _LIMIT_S)
