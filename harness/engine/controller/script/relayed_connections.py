"""Notices when the relay between a test's driver and a node makes a difference to the test.

A relayed driver's peer is the relay, which is never cut off. So under a fault on clients it sees
less than it would on a real network, and a test of its timeouts may pass wrongly.
"""

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from splitbrain.engine.controller.script.relay_process import RELAYED, Event

_ADVICE = "use a driver that has Python's sockets, or pytest --cluster embedded"
_RESETS = {
    Event.OTHER_USER: "it came from another user of this machine; connect as the test's user",
    Event.UNKNOWN_USER: "it was closed before its user could be checked, so its data was lost; "
    "let the program wait for a reply",
}


class RelayedConnections:
    """Follows the relay's file. folder: the test's, or None in a replay."""

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder
        self._read_bytes = 0
        self._open: Counter[str] = Counter()
        self._faults: Mapping[str, frozenset[str]] = {}
        self._reported_faults: set[str] = set()

    def collect_guards(self, faults: Mapping[str, frozenset[str]]) -> list[str]:
        """Return what has gone wrong since the last call. Call it before and after each step.

        faults: by id, those that are active now, with the nodes whose links to clients they hit.
        """
        guards = []
        relayed = set(+self._open)
        for event, node in self._read_events():
            if event is Event.OPENED:
                relayed.add(node)
                self._open[node] += 1
            elif event is Event.CLOSED:
                self._open[node] -= 1
            else:
                guards.append(f"splitbrain has reset a connection to {node}: {_RESETS[event]}")

        for fault, nodes in self._faults.items():
            if nodes & relayed and fault not in self._reported_faults:
                self._reported_faults.add(fault)
                guards.append(
                    f"{fault} met a relayed connection to {min(nodes & relayed)}, as of a driver "
                    "in C or another program: there connect succeeds, keepalive never fires, and "
                    f"an abandoned request may arrive later; to test these, {_ADVICE}"
                )
        self._faults = faults
        return [*dict.fromkeys(guards)]

    def _read_events(self) -> list[tuple[Event, str]]:
        new = b""
        if self._folder is not None:
            with suppress(FileNotFoundError), (self._folder / RELAYED).open("rb") as file:
                file.seek(self._read_bytes)
                new = file.read()
        whole = new[: new.rfind(b"\n") + 1]
        self._read_bytes += len(whole)
        lines = (line.partition(" ") for line in whole.decode().splitlines())
        return [(Event(event), node) for event, _, node in lines]
