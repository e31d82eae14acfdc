"""Names the messages of a test, so that a fault finds each of them again in another run.

The problem: no two runs send the same bytes. Ids are random, and polls come more or less often.

The method: compare several recordings, whose messages `message_index.py` sorts into *kinds*. A
kind's pattern begins with its first words, and gets further ones until it matches no other kind, as
far as words can tell them apart. The rest is left to counting. Each pattern is then tried on the
recordings, as a trap would do it, and kept only if it finds its message in all of them.

`message_series.py` chooses among the messages of one kind. If a request consists of several writes,
its pattern strikes at one of them. The others are named in the same way, among all writes.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from functools import cache
from itertools import chain

from splitbrain.cluster.agent.network.conversation import ABSENT, DIGEST, MOST_WRITES
from splitbrain.cluster.message_index import PARTS, Index, Seen, View, Words, join_messages
from splitbrain.cluster.message_secrets import learn_from_messages
from splitbrain.cluster.message_series import choose_in_loop, seems_poll
from splitbrain.core.facets import CLIENTS
from splitbrain.core.tcp_messages import Pattern, Point, Points, Recording, Shape
from splitbrain.util.plurals import count_text

_FIRST_WORDS = 3
"""A name has so many words of its request, even if fewer would do, so that people can read it."""
_MOST_ABSENT_WORDS = 32
_LABEL_WORDS = 8
_MOST_NAMED = 4


def find_points(recordings: Sequence[Recording]) -> Points:
    """Return the points of some runs of one test. Three recordings are enough as a rule."""
    learn_from_messages(recordings)
    index = Index(recordings)
    find_usual_words = cache(lambda view: _find_usual_words(index, view))
    points: dict[tuple[str, bool], Point] = {}
    named: set[Seen] = set()
    missed: list[str] = []
    left_out: dict[object, str] = {}  # by the kind of request, since its replies add nothing
    # A kind that some runs lack may be there in other pieces, so its pattern is tried too.
    for kind, members in sorted(
        index.by_kind.items(), key=lambda item: (item[0].view.counts_writes, not all(item[1]))
    ):
        words = _choose_words(index, members)
        matches = index.select(kind.view, words)
        usual = find_usual_words(kind.view)
        example = next(chain(*members))
        positions, repeats, omission = _choose_occurrences(members)
        if omission:
            note = f"{omission}: {_make_label(example, words, usual, 1)}"
            left_out.setdefault(kind if example.message.write else example.exchange.kind, note)
        is_distinct = all(members) or kind.view.counts_writes  # TCP may have joined a write once
        for position in positions:
            nth = min(
                index.count_until(run[position], number, matches)
                for number, run in enumerate(members)
                if run
            )
            found = [it for run in range(len(members)) if (it := index.find_nth(run, matches, nth))]
            if len(found) < len(members):
                missed.append(_make_label(example, words, usual, nth))
            elif not named.issuperset(found) and (is_distinct or named.isdisjoint(found)):
                struck = [_find_struck_write(index, it, words) for it in found]
                named.update(found, struck)
                label = _make_label(found[0], words, usual, nth)
                point = _make_point(
                    found[0], words, nth, label, repeats=repeats, at=struck[0].place
                )
                points.setdefault((point.name, kind.view.is_reply), point)

    ordered = tuple(sorted(points.values(), key=lambda point: point.index))
    notes = dict.fromkeys(note for recording in recordings for note in recording.notes)
    return Points(ordered, (*notes, *_list_notes(index, missed, [*left_out.values()])))


def _choose_words(index: Index, members: Sequence[Sequence[Seen]]) -> Words:
    """Return words that all members of a kind match, and as few other messages as possible."""
    own = [*chain(*members)]
    example = own[0]
    words: dict[str, list[str]] = {part: [] for part in PARTS}
    readable = [it for it in example.steady_words["request"] if not it.startswith(DIGEST)]
    words["request"] = readable[:_FIRST_WORDS]

    rivals = index.select(example.kind.view, words) & ~join_messages(own)
    # Another kind that some runs lack may be this very message, with a word more or less.
    others = rivals & index.examples & (rivals if all(members) else index.regular)

    def exclude_others(candidates: list[tuple[str, str]], most: int) -> None:
        nonlocal others
        candidates.sort(key=lambda candidate: DIGEST in candidate[1])  # among equals, the last
        for _ in range(min(most, len(candidates))):
            part, word = min(candidates, key=lambda it: index.narrow(others, *it).bit_count())
            if (left := index.narrow(others, part, word)) == others:
                break
            words[part].append(word)
            others = left

    present = [(part, word) for part in PARTS for word in example.steady_words[part]]
    exclude_others(present, len(present))
    if others and all(members):
        absent = []
        for part in ("request",) if example.message.write else PARTS:
            useful = {word for it in index.list_members(others) for word in it.words[part]}
            useful -= {word for it in own for word in it.words[part]}
            absent += [(part, f"{ABSENT}{word}") for word in index.sort_words(useful, part, rivals)]
        exclude_others(absent, _MOST_ABSENT_WORDS)
    return words


def _choose_occurrences(members: Sequence[Sequence[Seen]]) -> tuple[Sequence[int], int, str]:
    """Return which of a kind are points, for how many each stands, and what that leaves out."""
    counts = {len(run) for run in members}
    count, kind = max(counts), next(chain(*members)).kind
    # Encrypted messages are all of one kind, and have nothing but their numbers.
    if kind.is_encrypted and not kind.view.counts_writes:
        return range(min(counts)), 1, ""
    if len(counts) > 1 or count == 1:
        return [0], count, ""
    if seems_poll([[(it.message, it.exchange) for it in run] for run in members]):
        return (
            [0],
            count,
            f"{count_text(count - 1, 'like request')} after the first of a likely poll",
        )
    positions = choose_in_loop([[it.message for it in run] for run in members])
    between = count - len(positions)
    return positions, 1, f"{count_text(between, 'like request')} within a loop" * bool(between)


def _find_struck_write(index: Index, seen: Seen, words: Words) -> Seen:
    """Return the write with which a request has got the words of its name, if it has several."""
    if not (seen.message.is_reply or seen.message.write):
        lacking = {word for word in words["request"] if not word.startswith(ABSENT)}
        for place in seen.exchange.writes:
            lacking -= index.seen[place].words["request"]
            if not lacking:
                return index.seen[place]
    return seen


def _make_point(seen: Seen, words: Words, nth: int, label: str, *, repeats: int, at: int) -> Point:
    view = seen.kind.view
    request, reply, after = (tuple(words[part]) for part in PARTS)
    pattern = Pattern(view.client, view.server, request, after, reply, nth, view.counts_writes)
    shapes = tuple(
        shape
        for shape in Shape
        if shape.is_at_reply == view.is_reply
        and not (shape.kills_client and view.client == CLIENTS)
    )
    return Point(
        name=str(pattern),
        label=label,
        shapes=shapes,
        message=seen.message,
        index=at,
        repeats=repeats,
        is_handshake=seen.exchange.is_handshake,
    )


def _find_usual_words(index: Index, view: View) -> frozenset[str]:
    """Return the words that most kinds have, such as the names of headers. Labels omit them."""
    kinds = {it.kind for it in index.list_members(index.select(view, {}) & index.examples)}
    counts = Counter(word for kind in kinds for word in frozenset().union(*kind.words))
    return frozenset(word for word, count in counts.items() if count > max(2, len(kinds) * 0.7))


def _make_label(seen: Seen, chosen: Words, usual: Collection[str], nth: int) -> str:
    def quote(part: str, count: int) -> str:
        words = seen.steady_words[part]
        telling = [it for at, it in enumerate(words) if at < 2 or it not in usual][:count]
        return " ".join(it for it in words if it in telling or it in chosen[part])

    view = seen.kind.view
    if seen.message.is_encrypted:
        text = "(encrypted)"
    else:
        text = quote("request", _LABEL_WORDS) or "(no words)"
    if after := quote("after", _FIRST_WORDS):
        text += f", after {after}"
    if reply := quote("reply", _FIRST_WORDS):
        text += f": {reply}"
    if seen.message.write:
        text += " (one write)"
    arrow = "<-" if view.is_reply else "->"
    return f"{view.client} {arrow} {view.server}  {text}{f' #{nth}' * (nth > 1)}"


def _list_notes(index: Index, missed: Sequence[str], left_out: Sequence[str]) -> tuple[str, ...]:
    notes = [
        f"TLS hides what {view.client} and {view.server} say, so their messages are only counted"
        for view, is_encrypted, _ in index.by_kind
        if is_encrypted
    ]
    missed = [*dict.fromkeys(missed)]
    notes += [f"not in every recording: {label}" for label in missed[:_MOST_NAMED]]
    if len(missed) > _MOST_NAMED:
        notes.append(f"not in every recording: {len(missed) - _MOST_NAMED} more messages")
    notes += left_out[:_MOST_NAMED]
    if len(left_out) > _MOST_NAMED:
        notes.append(f"some like requests of {len(left_out) - _MOST_NAMED} more loops or polls")
    if any(it.message.write == MOST_WRITES for it in index.seen):
        notes.append(f"the writes of a request after its first {MOST_WRITES}")
    return tuple(dict.fromkeys(notes))
