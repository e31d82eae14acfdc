"""Test the checker for logs: an example of each anomaly, and a comparison with brute force."""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.data_types.log import Log, record
from splitbrain.checkers.data_types.log import entries as log_entries
from splitbrain.checkers.shared import numbering
from splitbrain.core.columns import build_coded_column, iterate
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict


def at(begin: int, end: int | None, f: str, process: int = 0, **fields: Any) -> Operation:
    outcome = Outcome.INFO if end is None else Outcome.OK
    own: dict[str, Any] = {"outcome": outcome, "session": process, **fields}
    return Operation(f=f, process=process, invoke_index=begin, complete_index=end, **own)


def judge(*operations: Operation, settled: bool = False) -> Verdict:
    return Log().check(from_history(History.of(operations), settled=settled))


def is_a_log(rows: Sequence[Operation]) -> bool:
    """Return whether one log explains operations whose last polls read to the end."""
    sent = {item.argument: item for item in rows if item.f == "send" and item.may_take_effect}
    log: dict[int, Any] = {}
    known: dict[int, int] = {}
    polls = [item for item in rows if item.f == "poll" and item.took_effect]
    with_offset = [item for item in sent.values() if item.took_effect and item.result is not None]
    shown = [(item, item.result, item.argument) for item in with_offset]
    shown += [(item, offset, value) for item in polls for offset, value in item.result]
    for item, offset, value in shown:
        if log.setdefault(offset, value) != value or value not in sent:
            return False
        if item.complete_index < sent[value].invoke_index:
            return False
        known[offset] = min(known.get(offset, 10**9), item.complete_index)
    if len(set(log.values())) < len(log):
        return False
    for first in with_offset:
        for second in with_offset:
            if first.complete_index < second.invoke_index and first.result > second.result:
                return False
    settled = max((item.complete_index for item in sent.values() if item.took_effect), default=-1)
    return all(_reads_on(log, known, mine, sent, settled) for mine in _by_consumer(rows))


def _by_consumer(rows: Sequence[Operation]) -> Sequence[Sequence[Operation]]:
    """Return the polls of each consumer. An operation with an unknown outcome ends a consumer."""
    found = defaultdict(list)
    crashes: Counter[int] = Counter()
    for item in rows:
        if item.f == "poll" and item.took_effect:
            found[item.session, crashes[item.session]].append(item)
        crashes[item.session] += item.outcome is Outcome.INFO
    return list(found.values())


def _reads_on(
    log: dict[int, Any],
    known: dict[int, int],
    polls: Sequence[Operation],
    sent: dict[Any, Any],
    settled: int,
) -> bool:
    """Return whether a consumer saw every entry between its position and its last entry."""
    position = None
    for item in polls:
        position = position if item.argument is None else item.argument
        offsets = [offset for offset, _ in item.result]
        if not offsets:
            if position is None or item is not polls[-1] or item.invoke_index < settled:
                continue
            if any(o >= position and since < item.invoke_index for o, since in known.items()):
                return False
            there = set(log.values())
            if any(
                one.took_effect and one.complete_index < item.invoke_index and value not in there
                for value, one in sent.items()
            ):
                return False
            continue
        start = offsets[0] if position is None else position
        if offsets != sorted(o for o in log if start <= o <= offsets[-1]):
            return False
        position = offsets[-1] + 1
    return True


def drawn(rng: Random) -> list[Operation]:
    """Generate sends to a mostly correct log and polls from it."""
    log: list[list[int]] = []
    lies = rng.random() < 0.6
    positions: dict[int, int] = {}
    gone: set[int] = set()
    rows = []
    for number in range(rng.randint(2, 9)):
        # After an operation with an unknown outcome a session continues as another process.
        slot = rng.randrange(3)
        process = next(item for item in range(slot, 40, 3) if item not in gone)
        outcome = rng.choice([Outcome.OK] * 7 + [Outcome.INFO, Outcome.FAIL])
        is_odd = lies and rng.random() < 0.3
        fields: dict[str, Any] = {"outcome": outcome}
        position = 4 * number, 4 * number + rng.choice([1, 1, 1, 6, 11])
        if outcome is Outcome.INFO:
            gone.add(process)
        if rng.random() < 0.5:
            offset = (log[-1][0] if log else 0) + rng.choice([1, 1, 2, 0 if is_odd else 1])
            happens = outcome is Outcome.OK or (outcome is Outcome.INFO and rng.random() < 0.5)
            if happens and not (is_odd and rng.random() < 0.5):
                log.append([offset, number])
            returned = offset if outcome is Outcome.OK and rng.random() < 0.8 else None
            fields |= {"f": "send", "argument": number, "result": returned}
        else:
            requested = rng.choice([None, None, None, 0, 2])
            start = positions.get(process, 0) if requested is None else requested
            found = [entry for entry in log if entry[0] >= start]
            if is_odd and found:
                found = rng.sample(found, rng.randint(0, len(found)))
            if outcome is Outcome.OK:
                positions[process] = found[-1][0] + 1 if found else start
            fields |= {"f": "poll", "argument": requested}
            fields["result"] = found if outcome is Outcome.OK else None
        rows.append((process, position, fields))
    return _in_sequence(rows, 3)


def _in_sequence(
    rows: Sequence[tuple[int, tuple[int, int], dict[str, Any]]], sessions: int
) -> list[Operation]:
    """Shorten operations so that they end before the next one of their process."""
    ends = {}
    for number, (process, (begin, end), _) in enumerate(rows):
        following = [at_ for other, (at_, _), _ in rows[number + 1 :] if other == process]
        ends[number] = min([end, *(item - 1 for item in following)]) + number / 100 + 0.001
        assert ends[number] > begin
    moments = sorted([*ends.values(), *(float(begin) for _, (begin, _), _ in rows)])
    return [
        at(
            moments.index(float(begin)),
            None if fields["outcome"] is Outcome.INFO else moments.index(ends[number]),
            process=process,
            session=process % sessions,
            **fields,
        )
        for number, (process, (begin, _), fields) in enumerate(rows)
    ]


@pytest.mark.thorough
@given(st.integers(0, 2**40))
def test_logs_match_brute_force(seed: int) -> None:
    rng = Random(seed)
    for rows in (drawn(rng) for _ in range(6)):
        verdict = judge(*rows, settled=True)
        assert (not verdict.anomalies) is is_a_log(rows), rows
        assert judge(*disguised(rng, rows), settled=True).stats == verdict.stats, rows


FORMS: Sequence[Callable[[int], Any]] = (
    lambda offset: 2**63 - 3 + offset,
    lambda offset: offset / 4,
    lambda offset: offset if offset % 2 else float(offset),
    lambda offset: f"{offset // 3}-{10 + offset % 3}",
)
"""Functions that convert small integers to offsets in the same order."""
VALUES = [0, None, 1.0, True, 1, [1], "1", 2**70, 0.5, {"a": 1}]


def disguised(rng: Random, rows: Sequence[Operation]) -> list[Operation]:
    """Return the same history with other offsets and values."""
    form = rng.choice(FORMS)

    def changed(item: Operation) -> Operation:
        if item.f == "send":
            result = None if item.result is None else form(item.result)  # type: ignore[arg-type]
            return replace(item, argument=VALUES[item.argument], result=result)  # type: ignore[call-overload]
        entries: Any = item.result
        if entries is not None:
            entries = [[form(offset), VALUES[value]] for offset, value in entries]
        requested = None if item.argument is None else form(item.argument)  # type: ignore[arg-type]
        return replace(item, argument=requested, result=entries)

    return [*map(changed, rows)]


def send(position: int, value: Any, offset: int | None, **fields: Any) -> Operation:
    return at(position, position + 1, "send", argument=value, result=offset, **fields)


def poll(position: int, *entries: list[Any], process: int = 1, **fields: Any) -> Operation:
    return at(position, position + 1, "poll", process=process, result=[*entries], **fields)


SENT = [send(0, "a", 5), send(2, "b", 6), send(4, "c", 8)]
A, B, C = [5, "a"], [6, "b"], [8, "c"]


@pytest.mark.parametrize(
    ("name", "rows"),
    [
        ("inconsistent-offsets", [poll(10, A, B, C), poll(12, [5, "b"], process=2)]),
        ("duplicate", [poll(10, A, B, C, [9, "a"])]),
        ("thin-air-read", [poll(10, A, B, C, [9, "z"])]),
        ("failed-write-observed", [send(10, "f", None, outcome=Outcome.FAIL), poll(12, [9, "f"])]),
        ("future-read", [poll(10, A, B, C, [9, "d"]), send(12, "d", 9)]),
        ("nonmonotonic-send", [send(10, "d", 7), poll(12, A, B, [7, "d"], C)]),
        ("int-nonmonotonic-poll", [poll(10, A, C, B)]),
        ("nonmonotonic-poll", [poll(10, A, B, C), poll(12, B, C)]),
        ("int-poll-skip", [poll(10, A, C), poll(12, A, B, C, process=2)]),
        ("poll-skip", [poll(10, A), poll(12, C), poll(14, A, B, C, process=2)]),
        ("poll-skip", [poll(10, B, C, argument=0), poll(14, A, B, C, process=2)]),
        ("lost-write", [poll(10, A, C)]),
        ("lost-write", [poll(10, A), poll(12)]),
        ("lost-write", [send(10, "d", None), poll(12, A, B, C), poll(14)]),
        ("unseen", [poll(10, A), poll(12), poll(14, A, B, C, process=2)]),
    ],
)
def test_log_anomalies(name, rows):
    verdict = judge(*SENT, *rows, settled=True)
    assert name in {anomaly.name for anomaly in verdict.anomalies}, verdict
    assert verdict.anomalies[0].operations


def test_log_with_offset_gaps_is_valid():
    verdict = judge(*SENT, poll(10, A, B), poll(12, C), poll(14), settled=True)
    assert verdict.valid
    assert verdict.stats["polled"] == 3


def test_loss_needs_poll_to_the_end():
    verdict = judge(*SENT, poll(10, A, B))
    assert verdict.status is Status.UNKNOWN
    assert "1 acknowledged values were never polled" in verdict.reasons[0]


def test_new_consumer_may_begin_anywhere():
    crashed = at(10, None, "poll", process=1)
    assert judge(*SENT, crashed, poll(12, C, process=2), poll(14, A, B, C, process=3)).valid


def test_malformed_polls_do_not_hide_anomalies():
    strange = at(10, 11, "poll", process=1, result=["a"])
    verdict = judge(*SENT, strange, poll(12, C), poll(14), settled=True)
    assert verdict.status is Status.UNKNOWN
    assert "instead of a list of [offset, value]" in verdict.reasons[0]
    other = poll(12, [0, "z"], key="b")
    wrong = judge(*SENT, strange, other)
    assert [a.name for a in wrong.anomalies] == ["thin-air-read"]
    assert "1 poll returned" in wrong.reasons[0]


def test_a_poll_of_one_number_does_not_shift_other_entries():
    verdict = judge(send(1, 10, 0), poll(3, 5, process=2), poll(5, [0, 10]))
    assert verdict.status is Status.UNKNOWN
    assert "returned [5] instead of a list" in verdict.reasons[0]


def test_two_sends_at_one_offset():
    verdict = judge(send(0, "a", 0), send(2, "b", 0))
    assert [anomaly.name for anomaly in verdict.anomalies] == ["inconsistent-offsets"]
    assert judge(send(0, "a", 0), send(2, "b", 1)).status is Status.UNKNOWN


def test_poll_may_lag_until_settled():
    rows = [send(0, "a", 0), poll(2, argument=0), send(4, "b", 1)]
    assert judge(*rows, poll(6, [0, "a"], [1, "b"], argument=0), settled=True).valid
    repeated = [poll(6, argument=0), poll(8, [0, "a"], [1, "b"], argument=0)]
    assert judge(*rows, *repeated, settled=True).valid
    assert not judge(*rows, repeated[0], settled=True).valid


def test_session_restarts_after_unknown_outcome():
    crashed = at(12, None, "poll", process=1)
    rows = [*SENT, poll(10, A, B, C), crashed]
    assert judge(*rows, poll(14, A, B, C, process=4, session=1)).valid
    assert not judge(*rows, poll(14, A, B, C, process=4), poll(16, A, process=4)).valid


def test_skipped_entry_is_lost_with_earliest_offset_reset():
    rows = [*SENT, poll(10, C)]
    assert judge(*rows).status is Status.UNKNOWN
    verdict = Log("earliest").check(from_history(History.of(rows)))
    assert [anomaly.name for anomaly in verdict.anomalies] == ["lost-write", "lost-write"]
    behind = Log("earliest").check(from_history(History.of([*SENT, poll(10, A)])))
    assert behind.valid
    assert "no consumer had read that far" in behind.reasons[0]
    with pytest.raises(UsageError, match="offset_reset is earliest or latest"):
        Log("first")


@pytest.mark.parametrize(("sent_at", "words"), [(2, "skipped it"), (20, "before the send began")])
def test_a_poll_is_not_said_to_skip_what_was_sent_after_it(sent_at, words):
    sends = [send(0, "a", 0), send(4, "c", 2), send(sent_at, "b", 1)]
    rows = sorted([*sends, poll(10, [0, "a"], [2, "c"])], key=lambda row: row.invoke_index)
    [loss] = [anomaly for anomaly in judge(*rows).anomalies if anomaly.name == "lost-write"]
    assert loss.explanation.endswith(words)


def test_results_are_parsed_in_parts(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(record, "_TEXTS_AT_ONCE", 2)
    polls = [[], None, [[1, 2]], [[3, -4], [5, 6]], [], [[1, 2]], [[7, 2**62]]]
    found = record.PollResults.of(build_coded_column(polls))
    assert found.is_valid.all()
    assert found.counts.tolist() == [0, 0, 1, 2, 0, 1, 1]
    assert list(iterate(found.offsets)) == [1, 3, 5, 1, 7]
    assert list(iterate(found.values)) == [2, -4, 6, 2, 2**62]


@pytest.mark.parametrize("value", [2**63, -(2**63), -(2**70), 1.5, "3", [1, 2], True])
def test_values_that_are_no_small_integers_are_kept(value: Value):
    found = record.PollResults.of(build_coded_column([[], [[1, 2], [3, value]]]))
    assert list(iterate(found.offsets)) == [1, 3]
    assert list(iterate(found.values)) == [2, value]


@pytest.mark.parametrize("seed", range(scaled(200)))
def test_results_are_parsed_as_one_by_one(seed: int, monkeypatch: pytest.MonkeyPatch):
    rng = Random(seed)
    numbers = [0, 7, -12, 10_000, 123_456_789, 2**63 - 1, -(2**63), 2**63]
    odd = [[], [1], [1, 2, 3], [[1, 2]], [1, 1.0], [1, "2"], [None, 1], 5, "[1,2]"]
    polls: list[Any] = [
        [rng.choices(numbers, [9] * 6 + [1, 1], k=2) for _ in range(rng.randrange(3))]
        for _ in range(rng.randrange(5))
    ]
    for result in polls:
        result += [rng.choice(odd)] if rng.random() < 0.1 else []
    polls += [rng.choice([None, *odd])] if rng.random() < 0.3 else []

    def parsed() -> str:
        found = record.PollResults.of(build_coded_column(polls))
        entries = [*iterate(found.offsets)], [*iterate(found.values)]
        return repr((found.is_valid.tolist(), found.counts.tolist(), entries))

    quick = parsed()
    monkeypatch.setattr(record, "_integer_pairs", lambda _: None)
    assert quick == parsed()


@pytest.mark.parametrize("seed", range(scaled(200)))
def test_parts_do_not_change_the_verdict(seed: int, monkeypatch: pytest.MonkeyPatch):
    rows = drawn(Random(seed))
    whole = judge(*rows, settled=True)
    monkeypatch.setattr(log_entries, "_AT_ONCE", 2)
    monkeypatch.setattr(numbering, "_AT_ONCE", 2)
    assert judge(*rows, settled=True) == whole


@pytest.mark.thorough
def test_a_committed_offset_may_skip_only_entries_that_a_poll_had_reached():
    seen = set()
    for seed in range(scaled(1000)):
        rng, offsets = Random(seed), (0, 2, 4)
        rows = [
            at(base + n, base + n + 1, "send", key=key, argument=n, result=n)
            for key, base in (("a", 0), ("b", 6))
            for n in offsets
        ]
        for process in (1, 2, 3):
            own = {"key": rng.choice("ab"), "result": [[n, n] for n in offsets[: rng.randrange(4)]]}
            rows.append(at(20 * process, 20 * process + 30, "poll", process, **own))
        begin, told = rng.randrange(13, 99, 2), rng.choice([None, *range(-1, 7)])
        earlier = [it for it in rows[6:] if it.key == "b" and it.invoke_index < begin + 8]
        unpolled = {*offsets} - {n for it in earlier for n, _ in it.result}
        is_wrong = any(n < (told or 0) for n in unpolled)
        query = at(begin, begin + 8, "committed", 9, key="b", result=told)
        assert [it.name for it in judge(*rows, query).anomalies] == ["thin-air-read"] * is_wrong
        seen.add(is_wrong)
    assert seen == {True, False}
