"""Sorts the messages of several recordings into kinds, and finds those that a pattern matches.

A word is *steady* if all recordings have it, and it does not look like an id or a date. Secrets are
never steady. Messages with the same steady words are of one *kind*.

The problem: there may be as many kinds as messages, and each kind's pattern must be tried on all.

The method: a set of messages is an integer with a bit for each, and each word has such a set.
"""

import calendar
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import NamedTuple

from splitbrain.cluster.agent.network.conversation import ABSENT, DIGEST, list_words
from splitbrain.cluster.message_secrets import list_public_words
from splitbrain.cluster.message_series import Exchange, list_exchanges
from splitbrain.core.tcp_messages import ANY, Message, Recording

_ID = re.compile(r"^\d|\d{3}|\d[^\W\d]+\d|^(?=.*\d)[\da-f]+$|^\w{0,2}$")
_NO_ID = re.compile(rf"OK|[A-Z]+_\d{{3}}|{DIGEST}\w+")
"""A status, or a digest that is steady, as when it names a script."""
_DATE_WORDS = frozenset({*calendar.day_abbr, *calendar.month_abbr})
PARTS = ("request", "reply", "after")

Words = Mapping[str, Sequence[str]]
"""By each of `PARTS`."""


class View(NamedTuple):
    """The messages that a trap looks at."""

    client: str
    server: str
    is_reply: bool
    counts_writes: bool


class Kind(NamedTuple):
    """What like messages have in common."""

    view: View
    is_encrypted: bool
    words: tuple[frozenset[str], ...]
    """The steady ones, for each of `PARTS`."""


@dataclass(frozen=True, slots=True, eq=False)
class Seen:
    """A message of one recording."""

    message: Message
    place: int
    """Its bit. Those of the first recording are its positions."""
    kind: Kind
    exchange: Exchange
    words: Mapping[str, frozenset[str]]
    steady_words: Words


class Index:
    """The messages of all recordings, and sets of them."""

    def __init__(self, recordings: Sequence[Recording]) -> None:
        self.seen: list[Seen] = []
        self.by_kind: dict[Kind, list[list[Seen]]] = defaultdict(lambda: [[] for _ in recordings])
        self._by_word: dict[tuple[str, str], int] = defaultdict(int)
        self._by_view: dict[View, int] = defaultdict(int)
        self._by_pair: list[dict[tuple[str, str], int]] = [defaultdict(int) for _ in recordings]
        for number, run in enumerate(_read_runs(recordings)):
            for seen in run:
                self._add(seen, number)
        series = [run for members in self.by_kind.values() for run in members if run]
        self._firsts_by_word: dict[tuple[str, str], int] = defaultdict(int)
        for first, *_ in series:
            for part, words in first.steady_words.items():
                for word in words:
                    self._firsts_by_word[part, word] |= 1 << first.place
        self.examples = join_messages(run[-1] for run in series)
        """One message of each kind and run."""
        self.regular = join_messages(it for it in self.seen if all(self.by_kind[it.kind]))
        """Those of the kinds that all runs have."""

    def _add(self, seen: Seen, run: int) -> None:
        self.seen.append(seen)
        self.by_kind[seen.kind][run].append(seen)
        bit, view = 1 << seen.place, seen.kind.view
        self._by_pair[run][seen.message.client, seen.message.server] |= bit
        for part in PARTS:
            for word in seen.words[part]:
                self._by_word[part, word] |= bit
        is_only_write = not (view.is_reply or seen.exchange.writes)
        for client in {view.client, ANY}:
            for server in {view.server, ANY}:
                for counts_writes in {view.counts_writes, view.counts_writes or is_only_write}:
                    self._by_view[View(client, server, view.is_reply, counts_writes)] |= bit

    def list_members(self, messages: int) -> list[Seen]:
        return [self.seen[it.start()] for it in re.finditer("1", f"{messages:b}"[::-1])]

    def select(self, view: View, words: Words) -> int:
        """Return the messages that a trap counts."""
        messages = self._by_view[view]
        for part, wanted in words.items():
            for word in wanted:
                messages = self.narrow(messages, part, word)
        return messages

    def narrow(self, messages: int, part: str, word: str) -> int:
        having = self._by_word[part, word.removeprefix(ABSENT)]
        return messages & (~having if word.startswith(ABSENT) else having)

    def sort_words(self, words: Iterable[str], part: str, messages: int) -> list[str]:
        """Return those words by which the kinds of some messages go, as they first come there."""
        places = {}
        for word in words:
            if having := messages & self._firsts_by_word[part, word]:
                first = self.seen[(having & -having).bit_length() - 1]
                example = next(run[-1] for run in self.by_kind[first.kind] if run[:1] == [first])
                places[word] = first.place, example.steady_words[part].index(word)
        return sorted(places, key=places.__getitem__)

    def count_until(self, seen: Seen, run: int, matches: int) -> int:
        """Return the number of a message, as a trap counts: for each pair of nodes."""
        pair = self._by_pair[run][seen.message.client, seen.message.server]
        return _count_until(matches & pair, seen.place)

    def find_nth(self, run: int, matches: int, nth: int) -> Seen | None:
        places = [
            bisect_left(range(len(self.seen)), nth, key=partial(_count_until, of_pair))
            for pair in self._by_pair[run].values()
            if (of_pair := matches & pair).bit_count() >= nth
        ]
        return self.seen[min(places)] if places else None


def join_messages(messages: Iterable[Seen]) -> int:
    """Return the set of some messages."""
    return sum(1 << it.place for it in messages)


def _count_until(messages: int, place: int) -> int:
    return (messages & ((2 << place) - 1)).bit_count()


def _collect_words(recording: Recording) -> set[str]:
    texts = {text for it in recording.messages for text in (it.text, it.request, it.after)}
    return {word for text in texts for word in list_words(text)}


def _read_runs(recordings: Sequence[Recording]) -> Iterator[list[Seen]]:
    shared = set.intersection(*map(_collect_words, recordings))
    steady = frozenset(
        it for it in shared - _DATE_WORDS if not _ID.search(it) or _NO_ID.fullmatch(it)
    )

    @cache
    def read_text(text: str) -> tuple[frozenset[str], list[str]]:
        public = [it for it in list_public_words(text) if it in steady]
        return steady.intersection(list_words(text)), public

    first_place = 0
    for recording in recordings:
        kinds, contents = [], []
        for message in recording.messages:
            texts = (message.request, message.text) if message.is_reply else (message.text, "")
            by_part = dict(zip(PARTS, map(read_text, (*texts, message.after)), strict=True))
            steady_words = {part: public for part, (_, public) in by_part.items()}
            # A request such as COMMIT says too little, and is told apart by the one before it.
            # Which request comes before a write depends on how fast the server is.
            if len(steady_words["request"]) > 1 or message.write:
                steady_words["after"] = []
            ends = (recording.parties.get(it, it) for it in (message.client, message.server))
            view = View(next(ends), next(ends), message.is_reply, bool(message.write))
            kinds.append(
                Kind(view, message.is_encrypted, (*map(frozenset, steady_words.values()),))
            )
            contents.append(({part: words for part, (words, _) in by_part.items()}, steady_words))
        exchanges = list_exchanges(recording.messages, kinds, shared, first_place)
        yield [
            Seen(message, first_place + at, kinds[at], exchanges[at], *contents[at])
            for at, message in enumerate(recording.messages)
        ]
        first_place += len(recording.messages)
