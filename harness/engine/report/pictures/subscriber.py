"""What a subscriber saw around a message that was lost, repeated or overtaken.

A subscriber observes three events: "deliver" for a message, "away" when it loses its connection,
and "listening" when it is connected. Here each is identified by its index in the journal.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from splitbrain.core.journal import Observe
from splitbrain.core.operation import Operation
from splitbrain.core.value import same
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.operation_words import value_text
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import ROWS_SHOWN, Cell, Picture, mark_cell

TOPIC_LIMIT = 24


class _Row(NamedTuple):
    time_ns: int
    journal_index: int
    """Orders the rows of one moment, such as the deliveries of one batch."""
    text: str
    is_of_proof: bool = False
    """Whether the row is about a message in the anomaly's proof, and is therefore highlighted."""


def subscriber_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the connections and deliveries of the session that subscribed in a proof."""
    sessions = [operation.session for operation in anomaly.operations if operation.f == "subscribe"]
    publishes = [operation for operation in anomaly.operations if operation.f == "publish"]
    if not sessions or not publishes:
        return None
    observations = account.evidence.observations or ()
    observed = {index: event for index, event in observations if event.session == sessions[0]}
    if not observed:
        return None

    # Rows are collected in order of importance, cut to `ROWS_SHOWN`, and only then sorted by time.
    first_publish = min(publishes, key=lambda publish: publish.start_ns)
    deliveries = {index: event for index, event in observed.items() if event.f == "deliver"}
    rows = [row for publish in publishes for row in _message_rows(account, publish, deliveries)]

    rows += _list_connection_rows(account, observed, first_publish.start_ns)

    # The other messages of the topic that arrived just before and after that publish.
    others = [
        index
        for index, event in deliveries.items()
        if same(event.key, first_publish.key)
        and not any(_delivers(event, sent) for sent in publishes)
    ]
    later = [index for index in others if observed[index].time_ns > first_publish.start_ns]
    earlier = others[: len(others) - len(later)]
    topic = glyphs.key(first_publish.key, TOPIC_LIMIT)
    for word, indexes in (("next", later[:1]), ("previous", earlier[-1:])):
        for index in indexes:
            text = f"received {value_text(observed[index].value)}, its {word} message on {topic}"
            rows.append(_Row(observed[index].time_ns, index, text))

    return Picture(
        headings=["time", f"the subscriber, session {sessions[0]}"],
        rows=[
            [Cell(account.seconds(row.time_ns)), mark_cell(row.text, is_wrong=row.is_of_proof)]
            for row in sorted(rows[:ROWS_SHOWN])
        ],
        caption=f"other messages on {topic} that it received after that publish: {len(later):,}",
    )


def _list_connection_rows(
    account: Account, observed: Mapping[int, Observe], time_ns: int
) -> Iterator[_Row]:
    """Yield the last change of the subscriber's connection before a time, and the next two."""
    changes = [index for index, event in observed.items() if event.f in ("away", "listening")]
    earlier_count = sum(observed[index].time_ns <= time_ns for index in changes)
    for index in changes[max(0, earlier_count - 1) : earlier_count + 2]:
        yield _Row(observed[index].time_ns, index, _connection_text(account, observed[index]))


def _delivers(delivery: Observe, publish: Operation) -> bool:
    return same(delivery.key, publish.key) and same(delivery.value, publish.argument)


def _message_rows(
    account: Account, publish: Operation, deliveries: Mapping[int, Observe]
) -> Iterator[_Row]:
    """Yield a row for a publish, and one for each of its first two deliveries."""
    value = value_text(publish.argument)
    indexes = [index for index, event in deliveries.items() if _delivers(event, publish)]
    text = f"{value} was published"
    if publish.took_effect and publish.node and account.evidence.knows_servers:
        text += f", and {account.label(publish.node)} acknowledged it"
    if not indexes:
        text += ": never received"
    yield _Row(publish.start_ns, publish.invoke_index, text, is_of_proof=True)
    for index, again in zip(indexes, ("", " again"), strict=False):
        yield _Row(deliveries[index].time_ns, index, f"received {value}{again}", is_of_proof=True)


def _connection_text(account: Account, change: Observe) -> str:
    if change.f == "away":
        broker = change.value if isinstance(change.value, str) else "its broker"
        return f"lost its connection to {broker}"
    return f"began to listen at {_home(account, change) or 'a broker'}"


def _home(account: Account, listening: Observe) -> str | None:
    """Return the broker that served the subscriber at a "listening" event; None if unknown.

    That is the last broker before the event whose trace has a "route" record with itself as the
    home of one of the subscriptions. The time of a record is known only as a span, so the whole
    span must precede the event.
    """
    nodes = account.evidence.traces or ()
    subscriptions = listening.value
    are_times_known = all(account.records.can_date(node, listening.time_ns) for node in nodes)
    if not are_times_known or not isinstance(subscriptions, list):
        return None
    homes = [
        (span.latest_ns, node)
        for node in nodes
        for span, record in account.records.list_dated(node, ["route"])
        if record.get("home") == node and record.get("subscription") in subscriptions
        if span.latest_ns <= listening.time_ns
    ]
    return max(homes)[1] if homes else None
