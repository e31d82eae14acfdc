"""Names the messages of a test, so that a fault finds each of them again in another run.

The problem: no two runs send the same bytes. Ids are random, and polls come more or less often.

The method: compare several recordings. A word is *steady* if all of them have it, and it does not
look like an id or a date. Messages with the same steady words are of one *kind*. A kind's pattern
begins with its first words, and gets further ones until it matches no other kind, as far as words
can tell them apart. The rest is left to counting. Each pattern is then tried on the recordings, as
a trap would do it, and kept only if it finds its message in all of them. Secrets are never steady.

A kind that comes a few times, and equally often in all recordings, has a point for each time. Any
other is taken for a poll, and has one. So is a kind that comes at equal intervals.
"""

import calendar
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, pairwise

from msgspec import structs

from splitbrain.cluster.agent.network.conversation import (
    ABSENT,
    DIGEST,
    PAUSE_NS,
    has_words,
    list_words,
)
from splitbrain.cluster.message_secrets import learn_from_messages, list_public_words
from splitbrain.core.facets import CLIENTS
from splitbrain.core.tcp_messages import ANY, Message, Pattern, Point, Points, Recording, Shape

_MOST_REPEATS = 3
_FIRST_WORDS = 3
"""A name has so many words of its request, even if fewer would do, so that people can read it."""
_LABEL_WORDS = 8
_MOST_NAMED = 4
_ID = re.compile(r"^\d|\d{3}|\d[^\W\d]+\d|^(?=.*\d)[\da-f]+$|^\w{0,2}$")
_NO_ID = re.compile(rf"OK|[A-Z]+_\d{{3}}|{DIGEST}\w+")
"""A status, or a digest that is steady, as when it names a script."""
_DATE_WORDS = frozenset({*calendar.day_abbr, *calendar.month_abbr})
_PARTS = ("request", "reply", "after")

Words = Mapping[str, Sequence[str]]
"""By each of `_PARTS`."""


@dataclass(frozen=True, slots=True)
class _Kind:
    client: str
    server: str
    is_reply: bool
    is_encrypted: bool
    words: tuple[frozenset[str], ...]
    """The steady ones, for each of `_PARTS`."""


@dataclass(frozen=True, slots=True, eq=False)
class _Seen:
    """A message of one recording."""

    message: Message
    index: int
    kind: _Kind
    words: Mapping[str, frozenset[str]]
    steady_words: Words

    def matches(self, words: Words) -> bool:
        return all(has_words(words[part], self.words[part]) for part in words)


def find_points(recordings: Sequence[Recording]) -> Points:
    """Return the points of some runs of one test. Three recordings are enough as a rule."""
    learn_from_messages(recordings)
    steady = _find_steady_words(recordings)
    runs = [[*_read_messages(recording, steady)] for recording in recordings]
    by_kind: dict[_Kind, list[list[_Seen]]] = defaultdict(lambda: [[] for _ in runs])
    for number, run in enumerate(runs):
        for seen in run:
            by_kind[seen.kind][number].append(seen)

    points: dict[tuple[str, bool], Point] = {}
    named: set[_Seen] = set()
    missed: dict[str, None] = {}
    # A kind that some runs lack may be there in other pieces, so its pattern is tried too.
    for kind, members in sorted(by_kind.items(), key=lambda item: not all(item[1])):
        rivals = [[it for it in run if _is_rival(it.kind, kind)] for run in runs]
        # Another kind that some runs lack may be this very message, with a word more or less.
        foreign = [[it for it in run if all(members) or all(by_kind[it.kind])] for run in rivals]
        words = _choose_words(members, foreign)
        matches = [[it for it in run if it.matches(words)] for run in rivals]
        usual = _find_usual_words([it for it in by_kind if _is_rival(it, kind)])
        for nth, repeats in _choose_occurrences(members, matches):
            found = [_find_nth(run, nth) for run in matches]
            if found[0] is None or None in found:
                missed[_make_label(next(chain(*members)), words, usual, nth)] = None
            elif not named.issuperset(found) and (all(members) or named.isdisjoint(found)):
                named.update(filter(None, found))
                label = _make_label(found[0], words, usual, nth)
                point = _make_point(found[0], words, nth, repeats, label)
                points.setdefault((point.name, kind.is_reply), point)

    ordered = tuple(sorted(points.values(), key=lambda point: point.index))
    return Points(ordered, _list_notes(recordings, by_kind, [*missed]))


def _find_steady_words(recordings: Sequence[Recording]) -> frozenset[str]:
    def collect(recording: Recording) -> set[str]:
        texts = {text for it in recording.messages for text in (it.text, it.request, it.after)}
        return {word for text in texts for word in list_words(text)}

    shared = set.intersection(*map(collect, recordings)) - _DATE_WORDS
    return frozenset(it for it in shared if not _ID.search(it) or _NO_ID.fullmatch(it))


def _read_messages(recording: Recording, steady: frozenset[str]) -> Iterator[_Seen]:
    for index, message in enumerate(recording.messages):
        texts = (message.request, message.text) if message.is_reply else (message.text, "")
        words = dict(zip(_PARTS, map(list_words, (*texts, message.after)), strict=True))
        public = dict(zip(_PARTS, map(list_public_words, (*texts, message.after)), strict=True))
        steady_words = {part: [it for it in public[part] if it in steady] for part in _PARTS}
        # A request such as COMMIT says too little, and is told apart by the one before it.
        if len(steady_words["request"]) > 1:
            steady_words["after"] = []
        client, server = (recording.parties.get(it, it) for it in (message.client, message.server))
        kind_words = tuple(map(frozenset, steady_words.values()))
        kind = _Kind(client, server, message.is_reply, message.is_encrypted, kind_words)
        word_sets = {part: frozenset(words[part]) for part in _PARTS}
        yield _Seen(message, index, kind, word_sets, steady_words)


def _is_rival(other: _Kind, kind: _Kind) -> bool:
    """Return whether a trap for one kind also looks at another."""
    is_of_client = kind.client in (other.client, ANY)
    return is_of_client and kind.server in (other.server, ANY) and other.is_reply == kind.is_reply


def _choose_words(members: Sequence[Sequence[_Seen]], rivals: Sequence[Sequence[_Seen]]) -> Words:
    """Return words that all members of a kind match, and as few other messages as possible."""
    own = [*chain(*members)]
    example = own[0]
    words: dict[str, list[str]] = {part: [] for part in _PARTS}
    readable = [it for it in example.steady_words["request"] if not it.startswith(DIGEST)]
    words["request"] = readable[:_FIRST_WORDS]

    # In each run, one message stands for each other kind.
    kinds_by_run = [{it.kind: it for it in run if it.matches(words)} for run in rivals]
    others = [it for kinds in kinds_by_run for it in kinds.values() if it.kind != example.kind]
    present = [(part, word) for part in _PARTS for word in example.steady_words[part]]
    absent = [
        (part, f"{ABSENT}{word}")
        for part in _PARTS
        for word in dict.fromkeys(word for it in others for word in it.steady_words[part])
        if all(members) and not any(word in it.words[part] for it in own)
    ]
    for candidates in (present, absent):
        candidates.sort(key=lambda candidate: DIGEST in candidate[1])  # among equals, the last
        while others and candidates:
            left = {(p, w): [it for it in others if it.matches({p: [w]})] for p, w in candidates}
            part, word = min(left, key=lambda candidate: len(left[candidate]))
            if len(left[part, word]) == len(others):
                break
            words[part].append(word)
            others = left[part, word]
    return words


def _choose_occurrences(
    members: Sequence[Sequence[_Seen]], matches: Sequence[Sequence[_Seen]]
) -> list[tuple[int, int]]:
    """Return the `nth` of each point of a kind, and for how many messages it stands."""
    counts = {len(run) for run in members}
    # Encrypted messages are all of one kind, and have nothing but their numbers.
    is_encrypted = any(run and run[0].message.is_encrypted for run in members)
    is_frequent = len(counts) > 1 or max(counts) > _MOST_REPEATS or any(map(_is_periodic, members))
    is_poll = is_frequent and not is_encrypted
    numbers = [dict(_number(run)) for run in matches]

    def find_number(position: int) -> int:
        runs = zip(members, numbers, strict=True)
        return min(number[run[position]] for run, number in runs if run)

    if is_poll:
        return [(find_number(0), max(counts))]
    return [(nth, 1) for nth in dict.fromkeys(map(find_number, range(min(counts))))]


def _is_periodic(run: Sequence[_Seen]) -> bool:
    """Return whether messages came at long and about equal intervals, as by a timer."""
    gaps_ns = [second.message.at_ns - first.message.at_ns for first, second in pairwise(run)]
    return len(gaps_ns) > 1 and min(gaps_ns) > max(PAUSE_NS, 0.7 * max(gaps_ns))


def _number(matches: Sequence[_Seen]) -> Iterator[tuple[_Seen, int]]:
    """Yield each message with its number, as a trap counts: for each pair of nodes."""
    counts = Counter[tuple[str, str]]()
    for seen in matches:
        pair = seen.message.client, seen.message.server
        counts[pair] += 1
        yield seen, counts[pair]


def _find_nth(matches: Sequence[_Seen], nth: int) -> _Seen | None:
    return next((seen for seen, number in _number(matches) if number == nth), None)


def _make_point(seen: _Seen, words: Words, nth: int, repeats: int, label: str) -> Point:
    kind = seen.kind
    parts = {part: tuple(words[part]) for part in _PARTS}
    pattern = structs.replace(Pattern(kind.client, kind.server, nth=nth), **parts)
    shapes = tuple(
        shape
        for shape in Shape
        if shape.is_at_reply == kind.is_reply
        and not (shape.kills_client and kind.client == CLIENTS)
    )
    return Point(
        name=str(pattern),
        label=label,
        shapes=shapes,
        message=seen.message,
        index=seen.index,
        repeats=repeats,
    )


def _find_usual_words(kinds: Sequence[_Kind]) -> frozenset[str]:
    """Return the words that most kinds have, such as the names of headers. Labels omit them."""
    counts = Counter(word for kind in kinds for word in frozenset().union(*kind.words))
    return frozenset(word for word, count in counts.items() if count > max(2, len(kinds) * 0.7))


def _make_label(seen: _Seen, chosen: Words, usual: Collection[str], nth: int) -> str:
    def quote(part: str, count: int) -> str:
        words = seen.steady_words[part]
        telling = [it for at, it in enumerate(words) if at < 2 or it not in usual][:count]
        return " ".join(it for it in words if it in telling or it in chosen[part])

    kind = seen.kind
    if seen.message.is_encrypted:
        text = "(encrypted)"
    else:
        text = quote("request", _LABEL_WORDS) or "(no words)"
    if after := quote("after", _FIRST_WORDS):
        text += f", after {after}"
    if reply := quote("reply", _FIRST_WORDS):
        text += f": {reply}"
    arrow = "<-" if kind.is_reply else "->"
    return f"{kind.client} {arrow} {kind.server}  {text}{f' #{nth}' * (nth > 1)}"


def _list_notes(
    recordings: Sequence[Recording], kinds: Collection[_Kind], missed: Sequence[str]
) -> tuple[str, ...]:
    notes = [note for recording in recordings for note in recording.notes]
    notes += [
        f"TLS hides what {kind.client} and {kind.server} say, so their messages are only counted"
        for kind in kinds
        if kind.is_encrypted
    ]
    notes += [f"not in every recording: {label}" for label in missed[:_MOST_NAMED]]
    if len(missed) > _MOST_NAMED:
        notes.append(f"not in every recording: {len(missed) - _MOST_NAMED} more messages")
    if any(kind.client == CLIENTS for kind in kinds):
        notes.append("the test's own process is never killed")
    return tuple(dict.fromkeys(notes))
