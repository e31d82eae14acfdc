"""Members in virtual time: every message arrives at once, or never where a link is cut."""

from dataclasses import replace
from typing import Any

from splitbrain.system_under_test.reference.node.canonical import Json
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Persist,
    Received,
    Reply,
    Requested,
    Send,
    Tick,
    Trace,
)
from splitbrain.system_under_test.reference.node.membership.config import Options
from splitbrain.system_under_test.reference.node.membership.protocol import PROTOCOL
from splitbrain.system_under_test.reference.node.protocol import NodeService

MS = 1_000_000
STEP_MS = 10


class Members:
    """Nodes n1, n2, ...; paused ones and those without a service do nothing."""

    def __init__(self, size: int = 4, **options: Any) -> None:
        names = [f"n{number}" for number in range(1, size + 1)]
        self.now_ms = 0
        self.cut: set[tuple[str, str]] = set()
        self.paused: set[str] = set()
        self.traces: dict[str, list[Trace]] = {name: [] for name in names}
        self.services: dict[str, NodeService | None] = dict.fromkeys(names)
        self._options = {
            name: replace(
                Options(node=name, members=tuple(names)),
                **options,
            )
            for name in names
        }
        self._disks: dict[str, list[Json]] = {name: [] for name in names}
        self._inboxes: dict[str, list[Event]] = {name: [] for name in names}
        self._replies: list[Any] = []
        for name in names:
            self.start(name)

    def start(self, name: str) -> None:
        """Begin a node's life."""
        service = NodeService(PROTOCOL, self._options[name], self._disks[name], self.now_ms * MS)
        self.services[name] = service
        self._carry_out(name, service.core.start())

    def kill(self, name: str) -> None:
        """End it; its disk stays."""
        self.services[name] = None
        self._inboxes[name].clear()

    def run(self, length_ms: int) -> None:
        """Advance the time."""
        for _ in range(0, length_ms, STEP_MS):
            self.now_ms += STEP_MS
            for name, service in self.services.items():
                if service is not None and name not in self.paused:
                    self._hand(name, service, [])

    def ask(self, name: str, f: str, argument: Json = None) -> dict[str, Any]:
        """Ask a node as a client does, and return the answer."""
        service = self.services[name]
        assert service is not None
        request = service.decode_request({"f": f, "argument": argument})
        self._hand(name, service, [Requested(1, request)])
        body: dict[str, Any] = self._replies.pop()
        return body

    def view(self, name: str) -> dict[str, str]:
        """Return the status of each member that a node knows."""
        members = self.ask(name, "view")["value"]["members"]
        return {member: reported["status"] for member, reported in members.items()}

    def isolate(self, name: str) -> None:
        """Cut a node off from all others."""
        for other in self.services:
            self.cut |= {(name, other), (other, name)}

    def _hand(self, name: str, service: NodeService, events: list[Event]) -> None:
        waiting, self._inboxes[name] = self._inboxes[name], []
        batch = [Tick(self.now_ms * MS), *waiting, *events]
        self._carry_out(name, service.core.handle_batch(batch))

    def _carry_out(self, name: str, effects: list[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, Persist):
                assert effect.replaces
                self._disks[name] = list(effect.records)
            elif isinstance(effect, Trace):
                self.traces[name].append(effect)
            elif isinstance(effect, Reply):
                self._replies.append(effect.body)
            elif isinstance(effect, Send):
                self._deliver(name, effect)

    def _deliver(self, sender: str, send: Send) -> None:
        receiver = self.services[send.to]
        if receiver is not None and (sender, send.to) not in self.cut:
            message = receiver.decode_message(receiver.encode_message(send.message))
            self._inboxes[send.to].append(Received(sender, message))
