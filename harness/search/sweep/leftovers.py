"""Finds the trials whose result the data of earlier ones cannot change.

The problem: on a cluster that was kept, `assert redis.get("paid")` holds even if this trial's fault
has lost the write. So the trial would pass with the bug there.

The method: look for evidence that the test works on new data. It is recorded once more, on a
cluster that it has already used. A word of its requests that no other recording has is *new*, as a
random key is. A *step* is what the test sends from one line, a command, or a look at a file or log.
It cannot read leftovers if it has a new word, if its connection is to a new database of PostgreSQL,
or if it names nothing (COMMIT). A trial may have a used cluster if that holds for all steps from
its point on.
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import groupby

from msgspec import structs

from splitbrain.cluster.agent.network.conversation import list_words
from splitbrain.cluster.message_index import Index, Seen, View
from splitbrain.cluster.message_series import Exchange
from splitbrain.core.facets import CLIENTS
from splitbrain.core.tcp_messages import Message, Pattern, Point, Recording

_SHORTEST_NEW_WORD = 6
"""Shorter ones come up by chance in binary data."""
_DATABASE = re.compile(r"\buser \S+ database (\w+)")
_LOGIN = re.compile(rf"{_DATABASE.pattern}|SCRAM-SHA-|\bc=\S+,r=")
_NO_EVIDENCE = "the test sends no key that is new in each run"

type _Connection = tuple[str, int, str, int]


def find_leftover_readers(
    points: Sequence[Point], on_new: Sequence[Recording], on_used: Recording
) -> Iterator[tuple[Point, str]]:
    """Yield the points that also come on a used cluster.

    Each is followed by why its trials may read leftovers, or by "" if they cannot.
    """
    *on_new, on_used = map(_add_spared, (*on_new, on_used))
    index = Index([*on_new, on_used])
    run = index.seen[len(index.seen) - len(on_used.messages) :]
    old_words = _collect_words(it for recording in on_new for it in recording.messages)
    new_connections = {*_list_new_connections(on_used.messages, old_words)}
    own = [it for it in run if it.message.client == CLIENTS and not _is_opening(it.exchange)]
    new_words = _collect_words(it.message for it in own if not it.message.is_reply) - old_words

    has_new_step, last_reader = False, None
    for _, of_step in groupby(own, _identify_step):
        step = [it.message for it in of_step]
        if new_words & _collect_words(step) or new_connections >= {*map(_get_connection, step)}:
            has_new_step = True
        elif any(_may_name_data(it) for it in step if not it.is_reply):
            last_reader = step[-1]

    for point in points:
        if (message := _find_message(index, len(on_new), point)) is None:
            continue
        if last_reader is not None and message.at_ns <= last_reader.at_ns:
            place = last_reader.line or "a request of the test"
            yield point, f"{place} has no key that is new in each run"
        else:
            has_evidence = has_new_step or _get_connection(message) in new_connections
            yield point, "" if has_evidence else _NO_EVIDENCE


def _add_spared(recording: Recording) -> Recording:
    messages = sorted((*recording.messages, *recording.spared), key=lambda it: it.at_ns)
    return structs.replace(recording, messages=tuple(messages))


def _list_new_connections(run: Sequence[Message], old_words: set[str]) -> Iterator[_Connection]:
    """Yield those whose login names a new database."""
    for message in run:
        found = None if message.is_reply else _DATABASE.search(message.text)
        if found and len(found[1]) >= _SHORTEST_NEW_WORD and found[1] not in old_words:
            yield _get_connection(message)


def _identify_step(seen: Seen) -> Hashable:
    """A reply belongs to its request, even if the test has come to the next line meanwhile."""
    return (seen.exchange.request or seen.message).call_path or seen.exchange


def _is_opening(exchange: Exchange) -> bool:
    """Return whether an exchange only opens its connection. The nonce of a login is no new key."""
    request = exchange.request
    return exchange.is_handshake or request is None or bool(_LOGIN.search(request.text))


def _find_message(index: Index, run: int, point: Point) -> Message | None:
    pattern = Pattern.parse(point.name)
    view = View(pattern.client, pattern.server, point.message.is_reply, pattern.counts_writes)
    words = {"request": pattern.request, "reply": pattern.reply, "after": pattern.after}
    seen = index.find_nth(run, index.select(view, words), pattern.nth)
    return None if seen is None else seen.message


def _may_name_data(request: Message) -> bool:
    """Return whether a request has more than a verb, apart from the letters and sizes of frames."""
    words = [word for word in list_words(request.text) if not word.isdigit()]
    return request.is_encrypted or len(words[words[:1] == ["Q"] :]) > 1


def _collect_words(messages: Iterable[Message]) -> set[str]:
    words = (word for message in messages for word in list_words(message.text))
    return {word for word in words if len(word) >= _SHORTEST_NEW_WORD}


def _get_connection(message: Message) -> _Connection:
    return message.client, message.client_port, message.server, message.server_port
