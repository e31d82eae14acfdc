"""Records which messages were sent and what happened to each, for diagrams."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from splitbrain.cluster.sim.clocks import NodeClock
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.evidence import Message

MESSAGE_LIMIT = 1_000_000
"""How many messages a run keeps; later ones are left out."""

UNDER_WAY = "under way"
DELIVERED = "delivered"


@dataclass(slots=True)
class Recorder:
    """Records messages. A number of None stands for a message that is not recorded."""

    time: VirtualTime
    kind_of: Callable[[bytes], str]
    """Returns the kind of a message between nodes."""
    clocks: Mapping[str, NodeClock]
    """The clocks of the nodes."""
    enabled: bool = False
    """Whether this run records messages."""
    _messages: list[Message] = field(default_factory=list)

    def sent(self, sender: str, receiver: str, payload: bytes, kind: str = "") -> int | None:
        """Record that a message was sent; return its number, None beyond the limit."""
        if not self.enabled:
            return None
        clock = self.clocks.get(sender)
        reading = None if clock is None else clock.moment()
        return self._keep(
            Message(
                # `_keep` assigns the real number.
                number=0,
                sender=sender,
                receiver=receiver,
                kind=kind or self.kind_of(payload),
                sent_ns=self.time.now_ns,
                arrived_ns=None,
                fate=UNDER_WAY,
                boot_ns=None if reading is None else reading.now_ns,
                wall_ns=None if reading is None else reading.wall_ns,
            )
        )

    def add_duplicate(self, number: int | None) -> int | None:
        """Record that a pending message will arrive twice; return the number of the copy."""
        if number is None:
            return None
        return self._keep(replace(self._messages[number], fate=f"{UNDER_WAY} a second time"))

    def _keep(self, message: Message) -> int | None:
        number = len(self._messages)
        if number >= MESSAGE_LIMIT:
            return None
        self._messages.append(replace(message, number=number))
        return number

    def mark_arrived(self, number: int | None) -> None:
        if number is not None:
            message = self._messages[number]
            fate = message.fate.replace(UNDER_WAY, DELIVERED)
            self._messages[number] = replace(message, arrived_ns=self.time.now_ns, fate=fate)

    def lost(self, number: int | None, fate: str) -> None:
        if number is not None:
            self._messages[number] = replace(self._messages[number], fate=fate)

    def all(self) -> tuple[Message, ...]:
        return tuple(self._messages)
