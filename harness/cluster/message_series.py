"""Tells what a request is for, by its place among the others: a poll, a handshake, or work.

The problem: no protocol is known. A sweep should try the work first and the end of each loop, but
must not wait for a fifth poll that may never come.

The method: a request and its reply form an *exchange*. Like messages are a poll if their number
differs between recordings. Equal numbers may be chance, so they are also taken for one if they come
as by a timer, or if a client that waits for news gets the same answer again. Any other series is a
loop. A handshake is what a new connection says before its work. That guess only orders the trials.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from splitbrain.cluster.agent.network.conversation import PAUSE_NS, list_words
from splitbrain.core.facets import CLIENTS
from splitbrain.core.tcp_messages import Message

_MOST_REPEATS = 3
"""Of a longer loop, only the ends are points."""
_REST_NS = 10_000_000
"""A client that polls sleeps at least this long."""
_LONGEST_HANDSHAKE = 8


@dataclass(slots=True, eq=False)
class Exchange:
    """A request and what has followed it. A server's greeting has no request."""

    request: Message | None = None
    kind: Hashable = None
    """The same for like requests."""
    reply: Message | None = None
    reply_kind: Hashable = None
    writes: list[int] = field(default_factory=list)
    """The numbers of the request's writes, if it has several."""
    is_waiting: bool = False
    """Whether it only repeats an earlier one, after a rest."""
    gets_news: bool = False
    """Whether the answers to such requests differ."""
    is_handshake: bool = False


def list_exchanges(
    messages: Sequence[Message], kinds: Sequence[Hashable], shared_words: set[str], first: int
) -> list[Exchange]:
    """Return the exchange of each message of a recording.

    shared_words: those that all recordings have.
    first: the number of its first message.
    """
    by_connection: dict[tuple[str, int, str, int], list[Exchange]] = defaultdict(list)
    exchanges = []
    for index, (message, kind) in enumerate(zip(messages, kinds, strict=True), first):
        ends = message.client, message.client_port, message.server, message.server_port
        connection = by_connection[ends]
        if not (message.is_reply or message.write):
            connection.append(Exchange(message, kind))
        elif not connection:
            connection.append(Exchange(is_handshake=message.is_reply and not message.request))
        exchanges.append(exchange := connection[-1])
        if message.write:
            exchange.writes.append(index)
        elif message.is_reply and exchange.reply is None:
            exchange.reply, exchange.reply_kind = message, kind
    _mark_waiting(dict.fromkeys(exchanges))
    _mark_handshakes(by_connection.values(), shared_words)
    return exchanges


def _mark_waiting(exchanges: Iterable[Exchange]) -> None:
    alike: dict[Hashable, list[tuple[Exchange, Message, Message]]] = defaultdict(list)
    for it in exchanges:
        if (request := it.request) and it.reply:
            for likeness in (it.kind, request.text):  # the first of a poll may have its own kind
                key = request.client, request.server, request.call_path, likeness
                alike[key].append((it, request, it.reply))
    for series in alike.values():
        gets_news = len({reply.text for *_, reply in series}) > 1
        # If the test goes on although no answer has changed, it was not waiting for one.
        may_wait = gets_news or series[0][1].client != CLIENTS
        # Ids may differ each time. Then the shortest of several kinds of answer means "no news".
        has_kinds = len({it.reply_kind for it, *_ in series}) > 1
        no_news = min(series, key=lambda it: it[2].size)[0].reply_kind
        for (before, asked, answered), (exchange, request, reply) in pairwise(series):
            is_same = may_wait and (asked.text, answered.text) == (request.text, reply.text)
            is_empty = has_kinds and before.reply_kind == exchange.reply_kind == no_news
            has_rested = request.at_ns - answered.at_ns > _REST_NS
            exchange.is_waiting |= has_rested and (is_same or is_empty)
            exchange.gets_news |= gets_news


def _mark_handshakes(connections: Iterable[list[Exchange]], shared_words: set[str]) -> None:
    """Mark first requests that connections with different work share, or that hold no data."""
    openings = []
    for connection in connections:
        asked = [(it, it.request) for it in connection if it.request][: _LONGEST_HANDSHAKE + 1]
        if asked and not asked[0][1].after:  # or it was open before the recording
            openings.append((asked, tuple(it.kind for it, _ in asked)))
    sequels = defaultdict(set)
    for _, kinds in openings:
        for length in range(1, len(kinds)):
            sequels[kinds[:length]].add(kinds[length:])

    for asked, kinds in openings:
        for length, ((exchange, request), (_, following)) in enumerate(pairwise(asked), 1):
            # A driver that connects when it is needed sends its handshake within that call.
            has_no_ids = shared_words.issuperset(list_words(request.text))
            is_prelude = has_no_ids and request.call_path == following.call_path
            is_shared = len(sequels[kinds[:length]]) > 1
            if not (is_prelude or is_shared) or exchange.kind in kinds[length:]:
                break
            exchange.is_handshake = True


def seems_poll(runs: Sequence[Sequence[tuple[Message, Exchange]]]) -> bool:
    """Return whether like messages are a poll, although each recording has equally many."""
    is_long = len(runs[0]) > _MOST_REPEATS
    waits = (any(it.is_waiting and (it.gets_news or is_long) for _, it in run) for run in runs)
    return all(waits) or any(_is_timer([message for message, _ in run]) for run in runs)


def _is_timer(run: Sequence[Message]) -> bool:
    """Return whether messages came at long and equal intervals, other than as a test's steps."""
    steps = {(it.request if it.is_reply else it.text, it.call_path) for it in run}
    if len(steps) > 1 and run[0].client == CLIENTS:
        return False
    gaps_ns = [second.at_ns - first.at_ns for first, second in pairwise(run)]
    return len(gaps_ns) > 1 and min(gaps_ns) > max(PAUSE_NS, 0.7 * max(gaps_ns))


def choose_in_loop(runs: Sequence[Sequence[Message]]) -> list[int]:
    """Return the positions of the points among like messages, of which each run has equally many.

    Those are the first and the last from each place in the test.
    """
    count = len(runs[0])
    if count <= _MOST_REPEATS:
        return [*range(count)]

    def find_ends(run: Sequence[Message]) -> set[int]:
        paths = [*enumerate(it.call_path for it in run)]
        return {at for order in (paths, paths[::-1]) for at in {p: at for at, p in order}.values()}

    return sorted(set.intersection(*map(find_ends, runs)))
