"""Delivery: what a broker guarantees for each message and subscriber.

- *lost-message*: the publish succeeded after a matching subscribe had succeeded, and the message
  never reached the subscriber, although it stayed connected and the system had settled;
- *duplicate-delivery*: a subscriber got the message more often than it had matching subscriptions;
- *reordered-delivery*: of two messages from one publisher, the later one arrived first;
- *delivery-after-unsubscribe*: the message was published after the subscriber's last matching
  unsubscribe had succeeded;
- *spurious-delivery*: the message was never published, or no subscription of the receiver matches.

Messages in flight at an unsubscribe may still arrive, and so may messages published shortly before
a subscribe. A message is identified by its topic and value, which must be published once.

A subscriber has not stayed connected if it lost its broker without finding another one, or had
an operation of unknown outcome, which ends its session. The order is judged only for first
deliveries, and only if a single subscription can have delivered both messages.

`Record` collects the publishes, subscriptions and arrivals. `Received` matches each arrival with
its publish and with the subscriptions that *explain* it, that is, that may have delivered it.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.topic_filters import matches as matches_topic
from splitbrain.checkers.every_run.stats import percentiles
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import anomaly, final_phase, has_settled, limit_per_name
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, Verdict, invalid, unknown, valid
from splitbrain.util.plurals import count_text

DELIVER = "deliver"
LISTENING = "listening"
AWAY = "away"
"""Events at subscribers: a message arrived, they are listening, or they have lost their broker."""


@dataclass(frozen=True)
class Delivery(HistoryChecker):
    """Checker for deliveries of a broker."""

    promise: str = "exactly-once"
    """"exactly-once", as seen by a subscriber that drops duplicates; "at-least-once" allows
    duplicates; "at-most-once" allows losses but no duplicates."""
    order: str = "publisher"
    """Which messages of a publisher keep their order: all ("publisher"), those of one topic
    ("topic"), or "none"."""

    name = "delivery"
    functions = frozenset({"publish", "subscribe", "unsubscribe", "subscribers", DELIVER})
    choices: ClassVar = {
        "promise": ("exactly-once", "at-least-once", "at-most-once"),
        "order": ("publisher", "topic", "none"),
    }

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        record = Record.of(evidence)
        received = Received.of(record)
        anomalies = [*received.unexpected]
        if self.promise != "at-least-once":
            anomalies += received.find_duplicates()
        if self.order != "none":
            anomalies += received.find_reorderings(by_topic=self.order == "topic")
        missing = [] if self.promise == "at-most-once" else [*received.find_missing()]
        if has_settled(evidence):
            anomalies += [_lost(*item) for item in missing]

        stats = {**received.stats(), "missing": len(missing)}
        if anomalies:
            return invalid(limit_per_name(anomalies), **stats, found=len(anomalies))
        reasons = [*_reasons(record, len(missing), is_empty=not received.first_deliveries)]
        return unknown(*reasons, **stats) if reasons else valid(**stats)


@dataclass(frozen=True, slots=True)
class Arrival:
    """A message reached a subscriber."""

    index: int
    """When, as an index in the journal."""
    session: int
    topic: str
    value: Value
    time_ns: int


@dataclass(slots=True, eq=False)
class Subscription:
    """A subscription, from the subscribe to the unsubscribe of the same session and filter."""

    subscribe: Operation
    unsubscribe: Operation | None = None
    """The unsubscribe that ended the subscription. One that certainly had no effect does not
    count."""

    @property
    def filter(self) -> str:
        return str(self.subscribe.key)

    @property
    def has_valid_filter(self) -> bool:
        """Whether its filter is valid, so that its topics are known."""
        try:
            matches_topic(self.filter, "")
        except ValueError:
            return False
        return True

    def matches(self, published: Operation, index: int) -> bool:
        """Return whether the filter matches a message, and the subscribe began before `index`.

        `index` is a position in the journal. An invalid filter may match any message. Unlike
        `explains`, this ignores the unsubscribe.
        """
        if self.subscribe.invoke_index >= index:
            return False
        return not self.has_valid_filter or matches_topic(self.filter, str(published.key))

    def explains(self, published: Operation, index: int) -> bool:
        """Return whether this subscription may have delivered a message that arrived at `index`.

        It cannot have done so if its unsubscribe had succeeded before the publish began.
        """
        if self.unsubscribe and self.unsubscribe.took_effect:
            end_index = self.unsubscribe.complete_index
            if end_index is not None and end_index <= published.invoke_index:
                return False
        return self.matches(published, index)

    def select_owed(self, publishes: Sequence[Operation]) -> Sequence[Operation]:
        """Return the matching publishes that began after the subscribe had completed.

        publishes: those of one topic, sorted by their start. They all match the filter or none
        does, so only the latest one is tested.
        """
        subscribed_index = self.subscribe.complete_index
        assert subscribed_index is not None
        latest = publishes[-1]
        if not self.matches(latest, latest.invoke_index):
            return ()
        first = bisect_right(publishes, subscribed_index, key=attrgetter("invoke_index"))
        return publishes[first:]


@dataclass(slots=True)
class Record:
    """The messages and subscriptions of a history."""

    published: dict[tuple[str, str], Operation] = field(default_factory=dict)
    """By topic and value."""
    repeated: set[tuple[str, str]] = field(default_factory=set)
    """Messages that were published several times, so that deliveries are ambiguous."""
    subscriptions: dict[int, list[Subscription]] = field(default_factory=dict)
    """By session."""
    arrivals: list[Arrival] = field(default_factory=list)
    lost_sessions: set[int] = field(default_factory=set)
    """Sessions that an operation with an unknown outcome ended, and those that were not listening
    when the final phase began."""

    @classmethod
    def of(cls, evidence: Evidence) -> Record:
        """Collect the publishes, subscriptions and arrivals from the evidence.

        An arrival is recorded either as an event in `evidence.observations` or as a `deliver`
        operation in the history. Both are collected.
        """
        record = cls()
        for operation in evidence.history or ():
            record._add(operation)

        # Collect the deliveries, and the sessions that had no broker when the final phase began.
        final = final_phase(evidence)
        away: set[int] = set()
        for index, event in evidence.observations or ():
            # `final[0]` is the journal index at which the final phase began.
            is_in_final_phase = final is not None and index > final[0]
            if event.f == AWAY and not is_in_final_phase:
                away.add(event.session)
            elif event.f == LISTENING and not is_in_final_phase:
                away.discard(event.session)
            elif event.f == DELIVER:
                record.arrivals.append(
                    Arrival(index, event.session, str(event.key), event.value, event.time_ns)
                )
        record.lost_sessions |= away
        record.arrivals.sort(key=attrgetter("index"))
        return record

    def _add(self, operation: Operation) -> None:
        if operation.outcome is Outcome.INFO:
            self.lost_sessions.add(operation.session)
        if operation.f == "publish":
            message = (str(operation.key), canonical(operation.argument))
            if message in self.published:
                self.repeated.add(message)
            self.published[message] = operation
        elif operation.f == DELIVER and operation.complete_index is not None:
            value = operation.result if operation.argument is None else operation.argument
            time_ns = operation.end_ns or operation.start_ns
            self.arrivals.append(
                Arrival(
                    operation.complete_index, operation.session, str(operation.key), value, time_ns
                )
            )
        elif operation.f == "subscribe" and operation.may_take_effect:
            self.subscriptions.setdefault(operation.session, []).append(Subscription(operation))
        elif operation.f == "unsubscribe" and operation.may_take_effect:
            for subscription in self.subscriptions.get(operation.session, ()):
                if subscription.unsubscribe is None and subscription.filter == str(operation.key):
                    subscription.unsubscribe = operation


@dataclass(frozen=True, slots=True)
class _Explained:
    """A delivery of a message to a subscriber, and the subscriptions that may explain it."""

    arrival: Arrival
    published: Operation
    explained_by: Sequence[Subscription]


@dataclass(slots=True)
class Received:
    """Deliveries, matched with publishes and subscriptions."""

    record: Record
    first_deliveries: dict[tuple[int, int], _Explained] = field(default_factory=dict)
    """The first delivery, by the subscriber's session and the `invoke_index` of the publish."""
    redeliveries: dict[tuple[int, int], list[_Explained]] = field(default_factory=dict)
    """Every further delivery."""
    unexpected: list[Anomaly] = field(default_factory=list)
    """The anomalies of deliveries that nothing explains."""

    @classmethod
    def of(cls, record: Record) -> Received:
        received = cls(record)
        anomalies = map(received._add, record.arrivals)
        received.unexpected += [item for item in anomalies if item is not None]
        return received

    def _add(self, arrival: Arrival) -> Anomaly | None:
        """Add a delivery; return an anomaly if nothing explains it."""
        topic_and_value = (arrival.topic, canonical(arrival.value))
        published = self.record.published.get(topic_and_value)
        what = f"session {arrival.session} received {shown(arrival.value)} of {arrival.topic!r}"
        if topic_and_value in self.record.repeated:
            return None
        if published is None or not published.may_take_effect:
            why = "was never published" if published is None else "certainly failed to be published"
            return anomaly("spurious-delivery", f"{what}, which {why}", [published])
        if published.invoke_index > arrival.index:
            return anomaly("spurious-delivery", f"{what} before it was published", [published])

        subscriptions = self.record.subscriptions.get(arrival.session, ())
        explaining = [item for item in subscriptions if item.explains(published, arrival.index)]
        if explaining:
            delivery = _Explained(arrival, published, explaining)
            session_and_publish = (arrival.session, published.invoke_index)
            if session_and_publish in self.first_deliveries:
                self.redeliveries.setdefault(session_and_publish, []).append(delivery)
            else:
                self.first_deliveries[session_and_publish] = delivery
            return None

        # A subscription that matches the message but does not explain it was unsubscribed.
        ended = [item for item in subscriptions if item.matches(published, arrival.index)]
        if not ended:
            text = f"{what} without a matching subscription"
            return anomaly("spurious-delivery", text, [published])
        text = (
            f"{what}, which was published after the unsubscribe from {ended[-1].filter!r} had "
            "succeeded"
        )
        return anomaly("delivery-after-unsubscribe", text, [published, ended[-1].unsubscribe])

    def find_duplicates(self) -> Iterator[Anomaly]:
        """Yield the messages that were delivered more often than there were subscriptions."""
        for (session, _), repeats in self.redeliveries.items():
            last = repeats[-1]
            if len(repeats) + 1 > len(last.explained_by):
                text = (
                    f"session {session} received {shown(last.arrival.value)} of "
                    f"{last.arrival.topic!r} {len(repeats) + 1} times, by "
                    f"{count_text(len(last.explained_by), 'subscription')}"
                )
                yield anomaly(
                    "duplicate-delivery", text, [last.published, last.explained_by[-1].subscribe]
                )

    def find_reorderings(self, *, by_topic: bool) -> Iterator[Anomaly]:
        """Yield the messages that a later one of their publisher overtook.

        Each subscription has its own order. So only deliveries that a single subscription explains
        are compared.
        """
        newest_by_stream: dict[tuple[object, ...], _Explained] = {}
        for delivery in sorted(self.first_deliveries.values(), key=attrgetter("arrival.index")):
            if len(delivery.explained_by) > 1:
                continue
            published = delivery.published
            stream = (
                id(delivery.explained_by[0]),
                published.process,
                published.key if by_topic else None,
            )
            newest = newest_by_stream.get(stream)
            if newest is None or newest.published.invoke_index < published.invoke_index:
                newest_by_stream[stream] = delivery
                continue
            text = (
                f"session {delivery.arrival.session} received {shown(published.argument)} of "
                f"{published.key!r} after {shown(newest.published.argument)} of "
                f"{newest.published.key!r}, which process {published.process} published later"
            )
            proof = [published, newest.published, delivery.explained_by[0].subscribe]
            yield anomaly("reordered-delivery", text, proof)

    def find_missing(self) -> Iterator[tuple[int, Subscription, Operation]]:
        """Yield the session, subscription and publish of each message that failed to arrive."""
        publishes_by_topic = self._group_certain_publishes()
        for session, subscription in self._find_lasting_subscriptions():
            for publishes in publishes_by_topic.values():
                for published in subscription.select_owed(publishes):
                    if (session, published.invoke_index) not in self.first_deliveries:
                        yield session, subscription, published

    def _group_certain_publishes(self) -> dict[str, list[Operation]]:
        """Return by topic, in order, the successful publishes of values that were sent once."""
        by_topic: dict[str, list[Operation]] = {}
        for (topic, value), operation in self.record.published.items():
            if operation.took_effect and (topic, value) not in self.record.repeated:
                by_topic.setdefault(topic, []).append(operation)
        for publishes in by_topic.values():
            publishes.sort(key=attrgetter("invoke_index"))
        return by_topic

    def _find_lasting_subscriptions(self) -> Iterator[tuple[int, Subscription]]:
        """Yield (session, subscription) for each valid subscription that lasted until the end."""
        for session, subscriptions in self.record.subscriptions.items():
            if session in self.record.lost_sessions:
                continue
            for subscription in subscriptions:
                if subscription.unsubscribe is None and subscription.has_valid_filter:
                    yield session, subscription

    def stats(self) -> dict[str, Value]:
        """Return statistics. Latency runs from the start of the publish to the first delivery."""
        latencies = [
            (item.arrival.time_ns - item.published.start_ns) / 1e6
            for item in self.first_deliveries.values()
            if item.arrival.time_ns and item.published.start_ns
        ]
        stats: dict[str, Value] = {
            "published": len(self.record.published),
            "subscriptions": sum(map(len, self.record.subscriptions.values())),
            "delivered": len(self.first_deliveries),
            "again": sum(map(len, self.redeliveries.values())),
        }
        if latencies:
            stats["latency_ms"] = {"deliver": percentiles(np.array(latencies))}
        return stats


def _reasons(record: Record, missing: int, *, is_empty: bool) -> Iterator[str]:
    """Yield the reasons for an unknown verdict. missing: number of deliveries not seen."""
    if missing:
        yield f"{missing} deliveries are missing, but the system is not known to have settled"
    if record.repeated:
        yield (
            f"{len(record.repeated)} messages were published several times with the same topic and "
            "value: which of them was delivered is unknown"
        )
    subscriptions = (item for in_session in record.subscriptions.values() for item in in_session)
    malformed = [item for item in subscriptions if not item.has_valid_filter]
    if malformed:
        many = count_text(len(malformed), "subscription")
        yield f"{many} with an invalid filter, such as {shown(malformed[0].filter)}"
    if is_empty:
        yield "no message was delivered"


def _lost(session: int, subscription: Subscription, published: Operation) -> Anomaly:
    text = (
        f"{shown(published.argument)} was published to {published.key!r}, and acknowledged; "
        f"session {session} had subscribed to {subscription.filter!r} before, and never received it"
    )
    return anomaly("lost-message", text, [subscription.subscribe, published])
