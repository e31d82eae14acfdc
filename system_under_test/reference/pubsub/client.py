"""A client of the reference brokers: it publishes at one of them, and listens at any.

The client does no I/O: an operation yields each `Request`, and receives its response. Messages
arrive through one *standing request*, which stays open and covers all subscriptions. The caller
gets that request from `standing`, passes what the broker pushes to `pushed`, and calls `ended` when
the request is over.

Each broker numbers the messages that it accepts, and that number is a message's *position*.

A response is an `Answer` from the broker, `NoReply` if the request was sent and may have taken
effect, or `Unreachable` if it was never sent.
"""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.client import (
    Answer,
    Conversation,
    Fail,
    Info,
    NoReply,
    Observation,
    Ok,
    Request,
    Response,
    Unreachable,
)
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.conversation import reply_of

TRIES = 10
"""Maximum number of attempts of a request."""

PAUSE_S = 0.1
"""Pause before a retry."""

PATIENCE_S = 0.5
"""Time to wait for an answer before a retry."""


@dataclass(slots=True)
class Subscription:
    """A subscription."""

    name: str
    filter: str
    epoch: int
    """Increases with each attempt to subscribe or listen, so that brokers know the latest one."""
    cursor: dict[str, int]
    """The position up to which it has the messages of each broker."""
    leaving: bool = False
    """An unsubscribe was sent, and has not been answered yet."""


@dataclass(slots=True, kw_only=True)
class PubSubClient:
    """Publishes and subscribes on behalf of one session.

    It publishes only at its own broker, since only one broker keeps the order of a publisher's
    messages; a publish without an answer is retried with the same sequence number, which the broker
    deduplicates. It listens there too, and moves to the next broker when that one is lost.
    """

    nodes: Sequence[str]
    _publish_broker: str = ""
    _listen_broker: str = ""
    _session: int | None = None
    _publish_sequence: int = 0
    _subscription_count: int = 0
    _subscriptions: dict[str, Subscription] = field(default_factory=dict)
    _standing: Request | None = None
    """The standing request. Setting it to None makes `standing` build a new one."""
    _listen_delay_s: float = 0.0
    _is_away: bool = False
    """Whether the loss of a broker was recorded, and no broker has confirmed listening since."""

    def open(self, node: str, session: int) -> None:
        """Choose the first broker; a new session has no subscriptions."""
        self._publish_broker = self._listen_broker = node
        self._session = session

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        """Perform one operation; the key is the topic or the filter."""
        match f:
            case "publish":
                return self._publish(str(key), argument)
            case "subscribe":
                return self._subscribe(str(key))
            case "unsubscribe":
                return self._unsubscribe(str(key))
            case _:
                return self._ask_once({"f": f, "topic": key})

    # -- operations

    def _ask_once(self, request: Mapping[str, Value]) -> Conversation:
        return reply_of((yield Request(self._publish_broker, request)))

    def _publish(self, topic: str, value: Value) -> Conversation:
        self._publish_sequence += 1
        request: dict[str, Value] = {
            "f": "publish",
            "topic": topic,
            "value": value,
            "publisher": f"p{self._session}",
            "sequence": self._publish_sequence,
        }
        response = yield Request(self._publish_broker, request, within_s=PATIENCE_S)
        if isinstance(response, NoReply):
            response = yield from self._retry(response, request)
        return reply_of(response)

    def _retry(
        self, unanswered: NoReply, request: Mapping[str, Value]
    ) -> Generator[Request, Response, Response]:
        """Retry a request that got no reply; return a successful response, or else `unanswered`.

        The first attempt may have been executed, so the outcome stays unknown if a retry is
        refused.
        """
        for _ in range(TRIES):
            response = yield Request(
                self._publish_broker, request, after_s=PAUSE_S, within_s=PATIENCE_S
            )
            if _is_success(response):
                return response
        return unanswered

    def _subscribe(self, topic_filter: str) -> Conversation:
        """Try the brokers in turn, and from then on listen at the one that accepts."""
        if topic_filter in self._subscriptions:
            return Fail("the session has this subscription already")
        self._subscription_count += 1
        name = f"s{self._session}-{self._subscription_count}"
        node = self._listen_broker
        last_error = "no broker was asked"
        may_have_subscribed = False
        for epoch in range(1, TRIES + 1):
            request: dict[str, Value] = {
                "f": "subscribe",
                "name": name,
                "filter": topic_filter,
                "epoch": epoch,
            }
            pause_s = PAUSE_S if epoch > 1 else 0.0
            response = yield Request(node, request, after_s=pause_s, within_s=PATIENCE_S)
            reply = reply_of(response)
            if isinstance(reply, Ok):
                cursor = _parse_cursor(reply.value)
                self._subscriptions[topic_filter] = Subscription(name, topic_filter, epoch, cursor)
                self._listen_broker = node
                self._standing = None
                return Ok(served_by=node)
            last_error = reply.error
            may_have_subscribed |= isinstance(reply, Info)  # `Info`: the outcome is unknown
            if isinstance(response, Answer) and response.body.get("error") == "bad-request":
                return reply
            node = self._get_next_broker(node)
        return Info(last_error) if may_have_subscribed else Fail(last_error)

    def _unsubscribe(self, topic_filter: str) -> Conversation:
        """Unsubscribe at the broker where it listens, so that all pushes precede the answer."""
        subscription = self._subscriptions.get(topic_filter)
        if subscription is None:
            return Fail("the session has no such subscription")
        subscription.leaving = True
        unanswered: Response | None = None
        response: Response = Unreachable("no broker was asked")
        for attempt in range(TRIES):
            request: dict[str, Value] = {
                "f": "unsubscribe",
                "name": subscription.name,
                "epoch": subscription.epoch,
            }
            node = self._listen_broker if self._standing is None else self._standing.node
            pause_s = PAUSE_S if attempt > 0 else 0.0
            response = yield Request(node, request, after_s=pause_s, within_s=PATIENCE_S)
            if _is_success(response):
                del self._subscriptions[topic_filter]
                return reply_of(response)
            if isinstance(response, NoReply):
                unanswered = response

        if unanswered is not None:
            # That attempt may have taken effect, so the outcome is unknown.
            return reply_of(unanswered)

        # No attempt took effect, so listen for this subscription again.
        subscription.leaving = False
        self._standing = None
        return reply_of(response)

    # -- pushed messages

    def standing(self) -> Request | None:
        """Return one listen request for all subscriptions."""
        active = [
            subscription
            for subscription in self._subscriptions.values()
            if not subscription.leaving
        ]
        if self._standing is None and active:
            for subscription in active:
                subscription.epoch += 1
            rows: list[Value] = [
                {
                    "name": subscription.name,
                    "filter": subscription.filter,
                    "epoch": subscription.epoch,
                    "cursor": dict(subscription.cursor),
                }
                for subscription in active
            ]
            request: dict[str, Value] = {"f": "listen", "subscriptions": rows}
            self._standing = Request(self._listen_broker, request, self._listen_delay_s)
        return self._standing

    def pushed(self, body: Mapping[str, Value]) -> Sequence[Observation | Request]:
        """Record pushed messages, and acknowledge them.

        The first push says that the broker has started to listen for the client.
        """
        messages = body.get("messages")
        broker = str(body.get("broker"))
        if not isinstance(messages, list):  # the first push, which has no messages
            self._listen_delay_s = 0.0
            self._is_away = False
            return [Observation("listening", None, body.get("listening"))]

        deliveries: list[Observation | Request] = []
        last_position = 0
        for message in messages:
            position, topic, value = _parse_message(message)
            deliveries.append(Observation("deliver", topic, value))
            last_position = max(last_position, position)

        name = body.get("subscription")
        subscription = next(
            (item for item in self._subscriptions.values() if item.name == name), None
        )
        if subscription is not None:
            subscription.cursor[broker] = max(subscription.cursor.get(broker, 0), last_position)
        acknowledgement: dict[str, Value] = {
            "f": "acknowledge",
            "name": name,
            "epoch": body.get("epoch"),
            "broker": broker,
            "position": last_position,
        }
        return [*deliveries, Request(self._listen_broker, acknowledgement)]

    def ended(self, response: Response) -> Sequence[Observation]:
        """Listen at the next broker, unless this one ended the request successfully."""
        previous = self._standing
        self._standing = None
        if previous is None or _is_success(response):
            return ()
        self._listen_broker = self._get_next_broker(previous.node)
        self._listen_delay_s = PAUSE_S
        was_away = self._is_away
        self._is_away = True
        return () if was_away else [Observation("away", None, previous.node)]

    def _get_next_broker(self, node: str) -> str:
        return self.nodes[(self.nodes.index(node) + 1) % len(self.nodes)]


def _is_success(response: Response) -> bool:
    return isinstance(response, Answer) and response.body.get("ok") is True


def _parse_cursor(value: Value) -> dict[str, int]:
    positions = value if isinstance(value, dict) else {}
    return {broker: position for broker, position in positions.items() if isinstance(position, int)}


def _parse_message(message: Value) -> tuple[int, Value, Value]:
    """Return the position, topic and value of a pushed message, with placeholders if malformed."""
    if not isinstance(message, list) or len(message) < 3:
        return 0, None, None
    position, topic, value = message[:3]
    return (position if isinstance(position, int) else 0), topic, value
