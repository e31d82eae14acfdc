"""Test the checker for streams: examples, and a comparison with its definition."""

from collections import defaultdict
from collections.abc import Sequence
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.checkers.data_types.stream import Stream
from splitbrain.checkers.shared import findings
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

VALUES: list[Any] = [0, None, 1.0, True, 1, [1], "1", 2**70, 0.5, {"a": 1}, "", []]


def at(
    begin: int, end: int, f: str, value: Any = None, process: int = 0, **fields: Any
) -> Operation:
    return Operation(
        **{
            "process": process,
            "session": process,
            "f": f,
            "argument": value if f == "publish" else None,
            "result": None if f == "publish" else value,
            "outcome": Outcome.OK,
            "invoke_index": begin,
            "complete_index": end,
            **fields,
        }
    )


def judge(*rows: Operation, consumers: str | None = "own", settled: bool = False) -> Verdict:
    return Stream(consumers).check(from_history(History.of(rows), settled=settled))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


SENT = [at(2 * n, 2 * n + 1, "publish", n) for n in range(3)]


@pytest.mark.parametrize(
    ("name", "rows"),
    [
        ("lost-message", [at(10, 11, "fetch", [0, 2], 1)]),
        ("lost-message", [at(10, 11, "next-message", 0, 1), at(12, 13, "next-message", 2, 1)]),
        ("spurious-delivery", [at(10, 11, "fetch", [0, 1, 2, 7], 1)]),
        ("spurious-delivery", [at(10, 11, "fetch", [0, 1, 2, 7], 1), at(12, 13, "publish", 7)]),
        (
            "failed-write-observed",
            [at(10, 11, "publish", 7, outcome=Outcome.FAIL), at(12, 13, "fetch", [0, 1, 2, 7], 1)],
        ),
    ],
)
def test_stream_anomalies(name: str, rows: list[Operation]) -> None:
    assert names(judge(*SENT, *rows)) == [name]


def test_missing_messages_at_end_need_settled_system() -> None:
    early = at(10, 11, "fetch", [0, 1], 1)
    assert judge(*SENT, early).status is Status.UNKNOWN
    assert names(judge(*SENT, early, at(12, 13, "fetch", [], 1), settled=True)) == ["lost-message"]
    assert judge(*SENT, at(10, 11, "fetch", [0, 1, 2], 1)).valid


def test_shared_stream() -> None:
    rows = [*SENT, at(10, 11, "fetch", [0, 2], 1), at(12, 13, "fetch", [1], 2)]
    assert judge(*rows, consumers=None).valid
    assert names(judge(*rows)) == ["lost-message"]
    gone = judge(*rows[:-1], consumers="shared")
    assert names(gone) == ["lost-message"]
    crash = at(14, 15, "fetch", None, 3, outcome=Outcome.INFO, complete_index=None)
    assert judge(*rows[:-1], crash, consumers="shared").status is Status.UNKNOWN
    with pytest.raises(UsageError, match="own or shared"):
        Stream("many")


def test_malformed_fetch_does_not_hide_anomalies() -> None:
    odd = at(10, 11, "fetch", "x", 1)
    verdict = judge(*SENT, odd, at(12, 13, "fetch", [0, 1, 2], 2))
    assert verdict.status is Status.UNKNOWN
    assert "1 fetch operation returned no list of messages" in verdict.reasons[0]
    assert names(judge(*SENT, odd, at(12, 13, "fetch", [0, 2], 2))) == ["lost-message"]


def drawn(rng: Random) -> tuple[list[Operation], bool]:
    """Generate operations on a stream, and return whether a consumer missed a message."""
    log: list[Any] = []
    position: dict[int, int] = {}
    rows, has_skipped, free = [], False, [0] * 4
    processes = [0, 1, 2, 3]
    for number in range(rng.randint(2, 12)):
        slot = rng.randrange(4)
        begin = 12 * number + slot  # and there it takes effect
        if free[slot] >= begin > slot:
            continue
        end = free[slot] = begin + 4 * rng.choice([1, 1, 5, 9])
        process = processes[slot]
        outcome = rng.choice([Outcome.OK] * 7 + [Outcome.INFO])
        fields: dict[str, Any] = {"process": process, "session": slot, "outcome": outcome}
        if outcome is Outcome.INFO:
            processes[slot] += 4
            fields["complete_index"] = None
        if slot < 2:
            if outcome is Outcome.OK or rng.random() < 0.5:
                log.append(VALUES[number])
            rows.append(at(begin, end, "publish", VALUES[number], **fields))
            continue
        first = position.get(process, rng.randint(0, len(log)))
        last = rng.randint(first, len(log))
        position[process] = last
        given_out = log[first:last]
        if given_out and rng.random() < 0.2:
            given_out.pop(rng.randrange(len(given_out)))
            has_skipped = True
        rows.append(at(begin, end, "fetch", given_out if outcome is Outcome.OK else None, **fields))
    return rows, has_skipped


def lost(rows: Sequence[Operation]) -> int:
    """Count the messages that a consumer missed although it received a later one."""
    published = {repr(o.argument): o for o in rows if o.f == "publish"}
    fetched = defaultdict(list)
    for o in rows:
        if o.f == "fetch" and o.outcome is Outcome.OK:
            fetched[o.process].append(o)
    ended = {
        name: min(
            [o.complete_index for o in rows if o.f == "fetch" and name in map(repr, o.result or [])]  # type: ignore[call-overload]
            + [o.complete_index if o.outcome is Outcome.OK else 10**9 for o in [published[name]]]
        )
        for name in published
    }
    found = set()
    for fetches in fetched.values():
        got = {repr(item) for o in fetches for item in o.result}  # type: ignore[union-attr]
        since = min([o.complete_index for o in fetches] + [ended[name] for name in got])  # type: ignore[type-var]
        until = max((published[name].invoke_index for name in got), default=-1)
        for name, o in published.items():
            is_due = (
                o.complete_index is not None and since < o.invoke_index and o.complete_index < until
            )  # type: ignore[operator]
            if o.outcome is Outcome.OK and name not in got and is_due:
                found.add(name)
    return len(found)


@given(st.integers(0, 2**40))
def test_streams_match_definition(seed: int) -> None:
    rng = Random(seed)
    for rows, has_skipped in (drawn(rng) for _ in range(6)):
        verdict = judge(*rows)
        if verdict.reasons != ("nothing was fetched",):
            found: Any = verdict.stats.get("found", {})
            assert found.get("lost-message", 0) == lost(rows), rows
            assert has_skipped or not verdict.anomalies, (rows, verdict)


@pytest.fixture(autouse=True)
def show_all_anomalies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(findings, "SHOWN", 10**6)
