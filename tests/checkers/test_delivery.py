"""Test the checker for deliveries: an example of each anomaly, and comparisons with definitions."""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.checkers.data_types.delivery import Delivery
from splitbrain.cli.main import run_command
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Observe, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

Line = tuple[Any, ...]
"""(session, f, key, value, outcome): an operation that ends immediately, or a delivery."""


def evidence(*lines: Line, settled: bool | None = True) -> Evidence:
    """Return evidence with these lines in order."""
    operations, pushes = [], []
    for index, (session, f, key, *rest) in enumerate(lines):
        value = rest[0] if rest else None
        if f in ("deliver", "away", "listening"):
            push = Observe(session=session, f=f, key=key, value=value, time_ns=1 + index)
            pushes.append((2 * index, push))
            continue
        outcome = Outcome(rest[1] if len(rest) > 1 else "ok")
        operation = Operation(
            process=session,
            session=session,
            f=f,
            key=key,
            argument=value,
            outcome=outcome,
            invoke_index=2 * index,
            complete_index=2 * index + 1,
            start_ns=1 + index,
            end_ns=1 + index,
        )
        operations.append(operation)
    final = Phase(name="final", time_ns=0, settled=settled)
    return Evidence(
        history=History.of(operations),
        observations=tuple(pushes),
        phases=((2 * len(lines), final),),
    )


def check(*lines: Line, settled: bool | None = True, **parameters: str) -> Verdict:
    return Delivery(**parameters).check(evidence(*lines, settled=settled))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


SUBSCRIBED: Line = (1, "subscribe", "a/#", None)
GOOD: Sequence[Line] = (
    SUBSCRIBED,
    (2, "publish", "a/x", 1),
    (1, "deliver", "a/x", 1),
    (2, "publish", "a/y", 2),
    (1, "deliver", "a/y", 2),
    (2, "publish", "b", 3),
)
EXAMPLES: dict[str, Sequence[Line]] = {
    "lost-message": (*GOOD, (2, "publish", "a/x", 4)),
    "duplicate-delivery": (*GOOD, (1, "deliver", "a/x", 1)),
    "reordered-delivery": (
        SUBSCRIBED,
        (2, "publish", "a/x", 1),
        (2, "publish", "a/y", 2),
        (1, "deliver", "a/y", 2),
        (1, "deliver", "a/x", 1),
    ),
    "delivery-after-unsubscribe": (
        *GOOD,
        (1, "unsubscribe", "a/#"),
        (2, "publish", "a/x", 5),
        (1, "deliver", "a/x", 5),
    ),
    "spurious-delivery": (*GOOD, (1, "deliver", "b", 3)),
}


def test_correct_deliveries_are_valid() -> None:
    verdict = check(*GOOD)
    assert verdict.valid, verdict
    assert verdict.stats["delivered"] == 2
    assert verdict.stats["latency_ms"] == {
        "deliver": {"p50": 0.0, "p95": 0.0, "p99": 0.0, "max": 0.0, "count": 2}
    }


@pytest.mark.parametrize("name", EXAMPLES)
def test_each_anomaly_is_found_with_proof(name: str) -> None:
    verdict = check(*EXAMPLES[name])
    assert names(verdict) == [name]
    assert verdict.anomalies[0].operations


@pytest.mark.parametrize(
    ("lines", "why"),
    [
        ([(1, "deliver", "a/x", 9)], "which was never published"),
        ([(2, "publish", "a/x", 9, "fail"), (1, "deliver", "a/x", 9)], "certainly failed"),
        ([(1, "deliver", "a/x", 9), (2, "publish", "a/x", 9)], "before it was published"),
        ([(3, "publish", "a/x", 9), (4, "deliver", "a/x", 9)], "without a matching subscription"),
    ],
)
def test_spurious_deliveries(lines: list[Line], why: str) -> None:
    found = [a for a in check(*GOOD, *lines).anomalies if a.name == "spurious-delivery"]
    assert len(found) == 1
    assert why in found[0].explanation


@pytest.mark.parametrize(
    "lines",
    [
        ((2, "publish", "a/x", 4, "info"),),  # unknown whether it was published
        ((2, "publish", "a/x", 4, "fail"),),
        ((1, "unsubscribe", "a/#"), (2, "publish", "a/x", 4)),
        ((2, "publish", "a/x", 4), (1, "unsubscribe", "a/#")),  # it may have been in flight
        ((2, "publish", "a/x", 4), (1, "publish", "c", 1, "info")),  # its session has ended
        ((2, "publish", "a/x", 4), (1, "unsubscribe", "a/#"), (1, "deliver", "a/x", 4)),
        ((2, "publish", "a/x", 4), (1, "listening", None), (1, "away", None)),
    ],
)
def test_correct_broker_is_valid(lines: tuple[Line, ...]) -> None:
    assert check(*GOOD, *lines).valid


def test_reconnected_subscriber_must_get_everything() -> None:
    back: Sequence[Line] = ((1, "away", None), (1, "listening", None))
    assert names(check(*EXAMPLES["lost-message"], *back)) == ["lost-message"]


def test_loss_is_not_reported_before_settling() -> None:
    for settled in (False, None):
        verdict = check(*EXAMPLES["lost-message"], settled=settled)
        assert verdict.status is Status.UNKNOWN
        assert "1 deliveries are missing" in verdict.reasons[0]


def test_overlapping_subscriptions() -> None:
    both: Sequence[Line] = (
        SUBSCRIBED,
        (1, "subscribe", "+/x"),
        *EXAMPLES["reordered-delivery"][1:],
    )
    assert check(*both, (1, "deliver", "a/x", 1)).valid
    third = check(*both, (1, "deliver", "a/x", 1), (1, "deliver", "a/x", 1))
    assert names(third) == ["duplicate-delivery"]


def test_promises() -> None:
    assert check(*EXAMPLES["duplicate-delivery"], promise="at-least-once").valid
    assert check(*EXAMPLES["lost-message"], promise="at-most-once").valid
    assert not check(*EXAMPLES["duplicate-delivery"], promise="at-most-once").valid
    assert check(*EXAMPLES["reordered-delivery"], order="topic").valid
    assert check(*EXAMPLES["reordered-delivery"], order="none").valid
    with pytest.raises(UsageError, match="promise is exactly-once"):
        Delivery(promise="perhaps")


def test_ambiguous_messages_are_unknown() -> None:
    verdict = check(*GOOD, (2, "publish", "a/x", 1))
    assert verdict.status is Status.UNKNOWN
    assert "published several times" in verdict.reasons[0]
    assert check(SUBSCRIBED).status is Status.UNKNOWN
    unreadable = (1, "subscribe", "regex:(", None)
    verdict = check(unreadable, *GOOD)
    assert verdict.status is Status.UNKNOWN
    assert "1 subscription with an invalid filter" in verdict.reasons[0]
    assert "lost-message" in names(check((9, *unreadable[1:]), *EXAMPLES["lost-message"]))
    assert "not purge" in check((1, "purge", "a/x", None), *GOOD).reasons[0]


@pytest.mark.parametrize(
    ("facts", "lines", "code", "message"),
    [
        ({"settled": True}, GOOD, 0, "VALID"),
        ({"settled": True}, EXAMPLES["lost-message"], 1, "lost-message"),
        ({}, EXAMPLES["lost-message"], 2, "not known to have settled"),
        ({}, EXAMPLES["duplicate-delivery"], 1, "duplicate-delivery"),
    ],
)
def test_deliveries_as_operations(
    facts: dict[str, Any],
    lines: Sequence[Line],
    code: int,
    message: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """As in reference/pubsub/README.md, a delivery is an operation of its receiver."""
    header = {"splitbrain": 1, "facts": facts, "checkers": [{"name": "delivery", "parameters": {}}]}
    rows: list[Any] = [header]
    for session, f, key, *rest in lines:
        event = {"process": session, "f": f, "key": key, "value": rest[0] if rest else None}
        rows += [{**event, "type": "invoke"}, {**event, "type": "ok"}]
    path = tmp_path / "broker.jsonl"
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    assert run_command(["check", str(path)]) == code
    assert message in " ".join(capsys.readouterr().out.split())


# Definitions for histories of operations that end immediately.

_TOPICS = ("a/x", "a/y")
_FILTERS = ("a/x", "a/y", "a/#")


def _matches(wanted: str, topic: str) -> bool:
    return wanted in (topic, "a/#")


def _periods(lines: Sequence[Line], session: int) -> list[tuple[str, int, int]]:
    """Return (filter, begin, end) of each subscription."""
    found = []
    for index, (who, f, key, *_) in enumerate(lines):
        if who == session and f == "subscribe":
            ends = [
                at
                for at in range(index, len(lines))
                if lines[at][:3] == (session, "unsubscribe", key)
            ]
            found.append((key, index, min(ends, default=len(lines))))
    return found


def _expected(lines: Sequence[Line]) -> set[str]:
    """Return the expected anomalies, for each message and subscriber."""
    found = set()
    published = {line[3]: index for index, line in enumerate(lines) if line[1] == "publish"}
    for session in {line[0] for line in lines if line[1] in ("subscribe", "deliver")}:
        periods = _periods(lines, session)
        first: dict[int, int] = {}
        why: dict[int, list[int]] = {}
        for value, at in published.items():
            topic = lines[at][2]
            means = [period for period in periods if _matches(period[0], topic)]
            brought = []
            for index, line in enumerate(lines):
                if line[:2] != (session, "deliver") or line[3] != value:
                    continue
                requested = [period for period in means if period[1] < index]
                able = [period[1] for period in requested if at < period[2]]
                if index < at or not requested:
                    found.add("spurious-delivery")
                elif not able:
                    found.add("delivery-after-unsubscribe")
                else:
                    brought.append((index, able))
            if brought:
                first[value], why[value] = brought[0]
                if len(brought) > len(brought[-1][1]):
                    found.add("duplicate-delivery")
            elif any(begin < at and end == len(lines) for _, begin, end in means):
                found.add("lost-message")
        for one, other in ((a, b) for a in first for b in first if published[a] < published[b]):
            is_same = why[one] == why[other] and len(why[one]) == 1
            if is_same and first[other] < first[one]:
                found.add("reordered-delivery")
    return found


@st.composite
def _lines(draw: Callable[..., Any]) -> list[Line]:
    """Generate the lines of one publisher and one subscriber."""
    lines: list[Line] = []
    open_: set[str] = set()
    topics: dict[int, str] = {}
    for _ in range(draw(st.integers(1, 9))):
        kind = draw(st.sampled_from(["publish", "publish", "change", "deliver", "deliver"]))
        if kind == "publish":
            value = len(topics) + 1
            topics[value] = draw(st.sampled_from(_TOPICS))
            lines.append((2, "publish", topics[value], value))
        elif kind == "change":
            wanted = draw(st.sampled_from(_FILTERS))
            lines.append((1, "unsubscribe" if wanted in open_ else "subscribe", wanted))
            open_ ^= {wanted}
        elif topics:
            value = draw(st.sampled_from(sorted(topics)))
            lines.append((1, "deliver", topics[value], value))
    return lines


@given(_lines())
def test_deliveries_match_definitions(lines: list[Line]) -> None:
    assert set(names(check(*lines))) == _expected(lines)
