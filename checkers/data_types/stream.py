"""Streams without offsets, as in NATS JetStream: every consumer gets every published message.

A consumer gets a stream in order. So it must also have got every message between two that it got,
or between its first fetch and something that it got.

A *fetch* is a `fetch` or a `next-message`. Times are integers from `KeyWindows`, which shifts them
so that each key has a separate range of times, called its *window*. The end of a window comes after
all operations of its key, and so stands for "never".

For example, a, b and c are published one after the other, and a consumer gets a and c. Its *span*
runs from the end of a's publish to the start of c's. All of b's publish lies in it, so b is lost.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
    has_settled,
)
from splitbrain.checkers.shared.numbering import number_values
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.checkers.shared.positions import Clients, KeyWindows
from splitbrain.checkers.shared.shapes import SCALAR, SCALARS, WRITE, Shape
from splitbrain.core.columns import (
    Booleans,
    Integers,
    build_column,
    order_by,
)
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import INFO_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text

OWN = "own"
SHARED = "shared"


@dataclass(frozen=True, slots=True, kw_only=True)
class Messages:
    """The streams of a history. A message is a value of a key, whoever published it.

    Messages are numbered. A *delivery* is one message in the result of one fetch.
    """

    history: History
    windows: KeyWindows
    """By row, the number of its `key`, and when it had `begun` and `ended`. `last(key)` is the
    end of a key's window."""
    fetches: Integers
    """Rows of successful fetches."""
    malformed: Integers
    """Rows of fetches that returned something other than a list."""
    delivery_row: Integers
    """By delivery, the row of its fetch."""
    delivered_message: Integers
    """By delivery, its message."""

    # The remaining arrays are by message.
    key: Integers
    publish_row: Integers
    """The first row that published it, or -1."""
    begun: Integers
    """When the first publish began; the end of the window if there is none."""
    acknowledged_at: Integers
    """When a publish was known to have succeeded; the end of the window if never."""
    fetch_count: Integers
    """How often it was fetched."""
    first_fetch_end: Integers
    """When the first fetch that returned it had ended."""

    @classmethod
    def of(cls, history: History) -> Messages:
        windows = KeyWindows.of(history)
        is_publish = history.is_f("publish")
        publish_rows = np.flatnonzero(is_publish)
        ok_fetch_rows = np.flatnonzero(~is_publish & history.took_effect)
        parsed_results = [
            _parse_fetch(str(history.f.value(row)), history.result.value(row))
            for row in ok_fetch_rows.tolist()
        ]
        is_list = np.array([item is not None for item in parsed_results], np.bool_)
        results = [item for item in parsed_results if item is not None]
        fetches = ok_fetch_rows[is_list]
        delivery_row = np.repeat(fetches, np.fromiter(map(len, results), np.int64, len(results)))

        # Give each distinct pair of key and value a message number. `number_values` numbers the
        # values (`singles`), all below `limit`, so a key and a value can be packed into one
        # integer. The "events" are all publishes, followed by all deliveries.
        values = build_column([value for item in results for value in item])
        numbered = number_values([history.argument.take(publish_rows), values])
        event_key = windows.key[np.concatenate([publish_rows, delivery_row])]
        key_and_value = np.concatenate(numbered.singles) + numbered.limit * event_key
        distinct_messages, event_message = np.unique(key_and_value, return_inverse=True)
        published_message = event_message[: len(publish_rows)]
        delivered_message = event_message[len(publish_rows) :]

        # For each message, find its key, its first publish and the earliest of each of its times.
        key = np.zeros(len(distinct_messages), np.int64)
        key[event_message] = event_key
        first_publish = np.full(len(distinct_messages), len(history))
        np.minimum.at(first_publish, published_message, publish_rows)
        # Each time starts as "never", and is lowered by the events of its message.
        begun = windows.last(key)
        acknowledged_at = windows.last(key)
        first_fetch_end = windows.last(key)
        may_apply = history.may_take_effect[publish_rows]
        succeeded = history.took_effect[publish_rows]
        np.minimum.at(begun, published_message[may_apply], windows.begun[publish_rows[may_apply]])
        np.minimum.at(
            acknowledged_at, published_message[succeeded], windows.ended[publish_rows[succeeded]]
        )
        np.minimum.at(first_fetch_end, delivered_message, windows.ended[delivery_row])
        return cls(
            history=history,
            windows=windows,
            fetches=fetches,
            malformed=ok_fetch_rows[~is_list],
            delivery_row=delivery_row,
            delivered_message=delivered_message,
            key=key,
            publish_row=np.where(first_publish < len(history), first_publish, -1),
            begun=begun,
            acknowledged_at=acknowledged_at,
            fetch_count=np.bincount(delivered_message, minlength=len(distinct_messages)),
            first_fetch_end=first_fetch_end,
        )

    @property
    def is_acknowledged(self) -> Booleans:
        """Whether each message was certainly published."""
        return self.acknowledged_at < self.windows.last(self.key)

    @property
    def may_be_published(self) -> Booleans:
        """Whether each message was published, or may have been."""
        return self.begun < self.windows.last(self.key)

    def looks_shared(self) -> bool:
        """Return whether several sessions got messages, and no two of them the same one."""
        session = self.history.session[self.delivery_row]
        order = order_by((session, self.delivered_message))
        message = self.delivered_message[order]
        session = session[order]
        reached_two_sessions = (np.diff(message) == 0) & (np.diff(session) != 0)
        return len(np.unique(session)) > 1 and not bool(reached_two_sessions.any())

    def count_redeliveries(self) -> int:
        """Return how often a consumer got a message that it had got before."""
        consumer = Clients.of(self.history).number[self.delivery_row]
        consumer_and_message = consumer * (len(self.key) + 1) + self.delivered_message
        return len(consumer_and_message) - len(np.unique(consumer_and_message))

    def has_unknown_fetch(self, key: int) -> bool:
        """Return whether a fetch of a key has an unknown outcome: it may have taken any message."""
        is_unknown_fetch = (self.history.outcome == INFO_CODE) & ~self.history.is_f("publish")
        return bool((is_unknown_fetch & (self.windows.key == key)).any())

    def group_by_consumer(self, *, shared: bool) -> Iterator[tuple[Integers, Integers]]:
        """Yield, for each consumer of each key, its messages and the rows of its fetches.

        shared: whether all consumers of a key count as one.

        A consumer with a malformed result may have got any message, and is left out.
        """
        key = self.windows.key
        # `Clients` numbers the connections. A session counts as a new consumer after an unknown
        # outcome or a malformed result, since its position in the stream is then not known.
        consumer = key if shared else Clients.of(self.history, self.malformed).number

        # A mark packs a consumer and a key into one integer. After sorting by mark, the fetches of
        # one consumer on one key are adjacent, and so are the messages that it received.
        mark = consumer * (int(key.max(initial=0)) + 1) + key
        fetches = self.fetches[np.argsort(mark[self.fetches], kind="stable")]
        order = np.argsort(mark[self.delivery_row], kind="stable")
        message_marks = mark[self.delivery_row][order]
        fetch_marks = mark[fetches]
        message = self.delivered_message[order]
        for consumer_mark in np.setdiff1d(fetch_marks, mark[self.malformed]).tolist():
            messages_start, messages_end = np.searchsorted(
                message_marks, [consumer_mark, consumer_mark + 1]
            )
            fetches_start, fetches_end = np.searchsorted(
                fetch_marks, [consumer_mark, consumer_mark + 1]
            )
            yield message[messages_start:messages_end], fetches[fetches_start:fetches_end]

    def first_fetch(self, message: int) -> tuple[Operation, str]:
        """Return the first fetch to end that returned a message, and the message as text."""
        deliveries = np.flatnonzero(self.delivered_message == message)
        delivery = int(deliveries[np.argmin(self.windows.ended[self.delivery_row[deliveries]])])
        fetch = self.history[int(self.delivery_row[delivery])]
        first_of_fetch = int(np.searchsorted(self.delivery_row, self.delivery_row[delivery]))
        return fetch, shown((_parse_fetch(fetch.f, fetch.result) or ())[delivery - first_of_fetch])

    def describe_lost(self, item: tuple[int, int]) -> Description:
        message, row = item
        published = self._get_publish(message)
        last = self.history[row]
        others = ", though others did" if self.fetch_count[message] else ""
        text = (
            f"{Phrases().name(published)} succeeded, and process {last.process}, which had "
            f"consumed before and went on after it, never received it{others}"
        )
        return text, [published, last]

    def describe_fetched(self, message: int) -> Description:
        fetch, value = self.first_fetch(message)
        text = f"{Phrases().name(fetch)} returned {value}"
        if self.publish_row[message] < 0:
            return f"{text}, which was never published", [fetch]
        published = self._get_publish(message)
        if self.may_be_published[message]:
            text += f" and ended before {Phrases().name(published)} began"
        else:
            text += f", although {Phrases().describe_failure(published)}"
        return text, [published, fetch]

    def _get_publish(self, message: int) -> Operation:
        return self.history[int(self.publish_row[message])]


def _parse_fetch(f: str, result: Value) -> Sequence[Value] | None:
    """Return the messages of a fetch; None if it returned anything else."""
    if result is None:
        return ()
    if f == "next-message":
        return (result,)
    return result if isinstance(result, list) else None


@dataclass(frozen=True)
class Stream(HistoryChecker):
    """Checker for streams, one per key, with `publish`, `fetch` and `next-message`."""

    consumers: str | None = None
    """"own" if each consumer gets all messages, "shared" if each message goes to one of them. None:
    shared if several consumers got messages and no two of them the same."""

    name = "stream"
    functions = frozenset({"publish", "fetch", "next-message"})
    shapes: ClassVar = {
        "publish": WRITE,
        "fetch": Shape(of_scalars=SCALARS),
        "next-message": Shape(of_scalars=SCALAR),
    }
    unchecked = "messages that are fetched twice or out of order"
    choices: ClassVar = {"consumers": (None, OWN, SHARED)}

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        messages = Messages.of(history)
        reasons = list[str]()
        if len(messages.malformed):
            first = history[int(messages.malformed[0])]
            many = count_text(len(messages.malformed), "fetch operation")
            reasons.append(f"{many} returned no list of messages: {Phrases().describe(first)}")
        if not len(messages.fetches) and not reasons:
            return build_vacuous_verdict(evidence, "nothing was fetched")

        is_shared = messages.looks_shared() if self.consumers is None else self.consumers == SHARED
        lost = [
            *_find_lost_messages(messages, is_shared=is_shared, is_settled=has_settled(evidence))
        ]

        # Messages that nobody fetched, but that are not proved lost, make the verdict unknown.
        unread = messages.is_acknowledged & (messages.fetch_count == 0)
        unread[[message for message, _ in lost]] = False
        if unread.any():
            reasons.append(
                f"{int(unread.sum())} acknowledged messages were never fetched, but the system is "
                "not known to have settled"
            )

        findings = [
            Violations("lost-message", lost, messages.describe_lost),
            *_find_unexpected_messages(messages),
        ]

        stats: dict[str, Value] = {
            "published": int(messages.is_acknowledged.sum()),
            "fetched": int((messages.fetch_count > 0).sum()),
            "again": messages.count_redeliveries(),
            "consumers": SHARED if is_shared else OWN,
        }
        return build_verdict(findings, stats, reasons)


def _find_unexpected_messages(messages: Messages) -> list[Violations]:
    """Return the fetched messages whose publish failed, never happened, or began too late."""
    is_fetched = messages.fetch_count > 0
    has_publish = messages.publish_row >= 0
    has_failed = has_publish & ~messages.may_be_published
    is_early = messages.may_be_published & (messages.first_fetch_end < messages.begun)
    describe = messages.describe_fetched
    return [
        Violations("failed-write-observed", np.flatnonzero(is_fetched & has_failed), describe),
        Violations("spurious-delivery", np.flatnonzero(~has_publish), describe),
        Violations("spurious-delivery", np.flatnonzero(is_fetched & is_early), describe),
    ]


def _find_lost_messages(
    messages: Messages, *, is_shared: bool, is_settled: bool
) -> Iterator[tuple[int, int]]:
    """Yield each message that a consumer missed, once, with the row of a later fetch."""
    is_reported = np.zeros(len(messages.key), np.bool_)
    by_begin = np.argsort(messages.begun, kind="stable")
    sorted_begins = messages.begun[by_begin]
    for received, fetches in messages.group_by_consumer(shared=is_shared):
        last_fetch, since, until = _find_consumed_span(
            messages, received, fetches, is_settled=is_settled
        )
        if is_shared and messages.has_unknown_fetch(int(messages.windows.key[last_fetch])):
            continue  # the fetch of unknown outcome may have taken messages unnoticed

        # A message is missing if its publish began and was acknowledged within the span, and the
        # consumer did not receive it.
        first, end = np.searchsorted(sorted_begins, [since, until])
        in_span = by_begin[first:end]
        is_missing = messages.is_acknowledged[in_span] & (messages.acknowledged_at[in_span] < until)
        is_missing &= ~is_reported[in_span] & ~np.isin(in_span, received)
        is_reported[in_span[is_missing]] = True
        yield from ((message, last_fetch) for message in in_span[is_missing].tolist())


def _find_consumed_span(
    messages: Messages, received: Integers, fetches: Integers, *, is_settled: bool
) -> tuple[int, int, int]:
    """Return the row of a consumer's last fetch, and the start and end of its span.

    The consumer must have received every message that was published entirely within the span.
    """
    windows = messages.windows

    # The consumer had joined the stream when its first fetch ended, or earlier if a message that it
    # received was already in the stream by then.
    since = int(windows.ended[fetches].min())
    if len(received):
        in_stream_since = np.minimum(
            messages.acknowledged_at[received], messages.first_fetch_end[received]
        )
        since = min(since, int(in_stream_since.min()))

    # It has read up to its newest message. If the system had settled, it has read everything that
    # was published before its last fetch.
    until = int(messages.begun[received].max(initial=-1))
    last = int(fetches[np.argmax(windows.begun[fetches])])
    if is_settled:
        until = max(until, int(windows.begun[last]))
    return last, since, until
