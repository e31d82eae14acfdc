"""Faults at one message, and recordings of messages. Each is a layer of this node's tap.

The tap (`network/message_tap.py`) is a process that runs for as long as there is any layer.
"""

from __future__ import annotations

import contextlib
import json
import socket
import time
from collections.abc import Mapping
from typing import Any

from .. import background, daemon_records, paths, processes
from ..layers import Layers
from ..network import tap_device, tap_routes
from ..tool import RefusedError, errors_as, scale_by_pace

INTENT = "messages"
PROGRAM = paths.VOLATILE / "tap.json"
_SOCKET = paths.VOLATILE / "tap.socket"
_LIMIT_S = 10.0


def reason(_request: dict[str, Any]) -> dict[str, Any]:
    """Return why messages cannot be seen here, or null: {"reason": ...}."""
    try:
        if background.running(PROGRAM) is None:
            tap_device.require_support()
    except RefusedError as error:
        return {"reason": str(error)}
    return {"reason": None}


def add(request: dict[str, Any]) -> dict[str, Any]:
    """Add a layer unless it is there, and answer as `act` does.

    request: "layer"; "action", which is "arm", "record" or "watch"; "wanted", as for a `Trap`;
        and "node", "names" and "clients", as for a `Tap`.
    """
    if request["layer"] not in _LAYERS.all():
        _LAYERS.add(request["layer"], request["wanted"])
        if background.running(PROGRAM) is None:
            _start_tap(request["node"], request["names"], request["clients"])
    return act(request)


def act(request: dict[str, Any]) -> dict[str, Any]:
    """Pass a request on to the tap, and return its answer."""
    return _ask(request["action"], request["layer"], request.get("wanted"))


COMMANDS = {
    "tap-reason": reason,
    "tap-add": add,
    "tap": act,
    "kill-commands": lambda _: {"killed": processes.kill_all(processes.COMMANDS, _LIMIT_S)},
    "tap-now": lambda _: {"now_ns": time.monotonic_ns()},
}


def _ask(action: str, layer: str, wanted: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Have the tap carry out one of the actions of `tap_process._act`. Raises: RefusedError."""
    with (
        errors_as(RefusedError, "the tap does not answer", (OSError, ValueError)),
        socket.socket(socket.AF_UNIX) as process,
    ):
        process.settimeout(scale_by_pace(_LIMIT_S))
        process.connect(str(_SOCKET))
        process.sendall(json.dumps([action, layer, wanted]).encode() + b"\n")
        with process.makefile("rb") as lines:
            answer: dict[str, Any] = json.loads(lines.readline())
    return answer


def _start_tap(node: str, names: dict[str, str], clients: list[str]) -> None:
    from ..network import tap_process  # noqa: PLC0415 - a seventh of the agent's start

    _stop_tap()  # an earlier one may have died
    _SOCKET.unlink(missing_ok=True)
    outer, mtu = tap_routes.find_outer_devices([it for it in names if names[it] == node])
    device = tap_device.Device(mtu)
    with socket.socket(socket.AF_UNIX) as control:
        control.bind(str(_SOCKET))
        control.listen()
        background.start(
            PROGRAM,
            lambda: tap_process.serve(device, control, node, names, clients),
            keep=(device.fileno(), control.fileno()),
        )
    tap_routes.divert(outer)


def _stop_tap() -> None:
    tap_routes.restore()
    with contextlib.suppress(RefusedError):
        _ask("watch", "")  # it first passes on the packets that it has got
    background.stop(PROGRAM)
    tap_device.remove()


def _remove_ended(remaining_layers: dict[str, Any]) -> None:
    for layer, wanted in _LAYERS.all().items():
        if layer not in remaining_layers:
            with contextlib.suppress(RefusedError):  # it has died, and so holds nothing
                _ask("remove", layer)
            if wanted and wanted["kills"]:
                _resume_processes()
    if not remaining_layers:
        _stop_tap()


def _resume_processes() -> None:
    """Resume what a trap has stopped, if it was not killed after all."""
    processes.continue_all(processes.COMMANDS)
    for name in daemon_records.known():
        if not daemon_records.pause_mark(name).exists():
            processes.continue_all(daemon_records.identity(name))


_LAYERS = Layers(INTENT, _remove_ended)


def heal(layer: str | None) -> list[str]:
    """Remove a layer, or all. Only traps are reported, since the other layers are no faults."""
    had_trap = any(_LAYERS.all().values())
    undone = _LAYERS.heal(layer)
    return undone if had_trap else []
