"""Test the checker for actors: an example of each anomaly, and each rule against its definition."""

from collections.abc import Mapping, Sequence
from typing import Any

import hypothesis.strategies as st
import pytest
from actor_definitions import DEFINITIONS
from hypothesis import given, settings
from scaling import scaled

from splitbrain.checkers.protocols.actors import Actors
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.journal import Phase
from splitbrain.core.verdict import Status, Verdict

BOOT = {
    "event": "boot",
    "start": 1,
    "mailbox": 2,
    "restart_limit": 1,
    "restart_within_ns": 100,
    "persisted": ["counter"],
}


def name(number: int, start: int = 1, node: str = "n1") -> list[Any]:
    return [node, start, number]


A = {"path": "family/a", "life": name(1)}
CHILD = {"path": "family/a/worker", "life": name(2)}
COUNTER = {"path": "counter/a", "life": name(3)}


def event(kind: str, *fields: Mapping[str, Any], **more: Any) -> dict[str, Any]:
    return {"event": kind, **{k: v for part in fields for k, v in part.items()}, **more}


def started(who: Mapping[str, Any], version: int = 0) -> dict[str, Any]:
    return event("started", who, version=version)


def begin(message: int, who: Mapping[str, Any] = A, at_ns: int = 0) -> dict[str, Any]:
    return event("begin", who, id=name(message), at_ns=at_ns)


def end(message: int, who: Mapping[str, Any] = A, version: int = 0) -> dict[str, Any]:
    return event("end", who, id=name(message), version=version)


def failed(failure: str, directive: str, at_ns: int = 0) -> dict[str, Any]:
    return event("failed", A, failure=failure, directive=directive, at_ns=at_ns)


def sent(message: int, sender: str) -> dict[str, Any]:
    return event("sent", id=name(message), sender=sender)


def delivered(message: int, who: Mapping[str, Any] = A, *, own: bool = False) -> dict[str, Any]:
    return event("delivered", who, id=name(message), own=own)


def watch(kind: str, number: int = 50, target: list[Any] | None = None) -> dict[str, Any]:
    target_life = target or name(1, node="n2")
    return event(kind, A, watch=name(number), target="family/b", target_life=target_life)


def judge(
    *records: Mapping[str, Any], other: Sequence[Mapping[str, Any]] = (), settled: bool = True
) -> Verdict:
    """Check the traces of n1 and n2."""
    traces = {
        "n1": Trace(node="n1", records=(BOOT, *records)),
        "n2": Trace(node="n2", records=(BOOT, *other)),
    }
    final = Phase(name="final", time_ns=0, settled=settled)
    return Actors().check(Evidence(traces=traces, phases=((9, final),)))


def found(*records: Mapping[str, Any], **how: Any) -> list[str]:
    return [anomaly.name for anomaly in judge(*records, **how).anomalies]


EXAMPLES: Mapping[str, Sequence[Mapping[str, Any]]] = {
    "handled-twice": [started(A), begin(5), end(5), begin(5), end(5)],
    "reordered": [
        *(started(A), sent(5, "family/b"), sent(6, "family/b")),
        *(begin(6), end(6), begin(5), end(5)),
    ],
    "overlapping-handling": [started(A), begin(5), begin(6), end(5), end(6)],
    "handled-after-stop": [started(A), event("stopped", A), begin(5), end(5)],
    "two-under-one-name": [started(A), started({**A, "life": name(9)})],
    "parent-stopped-first": [started(A), started(CHILD), event("stopped", A)],
    "mailbox-overflow": [started(A), delivered(5), delivered(6), delivered(7)],
    "answered-twice": [
        event("asked", ask=name(5), due_ns=9),
        event("resolved", ask=name(5), by="answer"),
        event("resolved", ask=name(5), by="timeout"),
    ],
    "unanswered-ask": [event("asked", ask=name(5), due_ns=9), started(A), begin(6, at_ns=10)],
    "wrong-directive": [started(A), failed("resume", "stop"), event("stopped", A)],
    "restart-limit-ignored": [
        *(started(A), failed("x", "restart", 0), event("restarted", A)),
        *(failed("x", "restart", 99), event("restarted", A)),
    ],
    "directive-ignored": [started(A), failed("x", "restart"), begin(5), end(5)],
    "forgotten-state": [
        *(started(COUNTER), begin(5, COUNTER), end(5, COUNTER, 3), {**BOOT, "start": 2}),
        started({**COUNTER, "life": name(1, 2)}, 2),
    ],
    "notified-twice": [started(A), watch("watched"), watch("notified"), watch("notified")],
}


@pytest.mark.parametrize("anomaly", EXAMPLES)
def test_example_has_only_its_anomaly(anomaly: str) -> None:
    assert found(*EXAMPLES[anomaly]) == [anomaly]


GOOD = (
    *(started(A), started(CHILD), sent(5, "family/b"), sent(6, "family/b")),
    *(delivered(5), delivered(6), delivered(7, own=True), begin(5, at_ns=1), end(5), begin(6)),
    *(failed("x", "restart", 0), end(6), event("restarted", A)),
    *(failed("x", "restart", 100), event("restarted", A), failed("resume", "resume", 101)),
    *(begin(7), end(7), event("stopped", CHILD), event("stopped", A)),
)


def test_valid_trace() -> None:
    verdict = judge(*GOOD)
    assert verdict.valid, verdict
    assert verdict.stats["handled"] == 3


LIVES = [started({"path": "family/b", "life": name(1, node="n2")})]
GONE = [*LIVES, event("stopped", path="family/b", life=name(1, node="n2"))]
CRASHED = [*LIVES, {**BOOT, "start": 2}]


def test_termination_notices() -> None:
    seen = (*GOOD[:2], begin(5), end(5), watch("watched"))
    for gone in (GONE, CRASHED):
        assert judge(*seen, watch("notified"), other=gone).valid
        assert found(*seen, other=gone) == ["missing-notice"]
        assert judge(*seen, other=gone, settled=False).valid
        assert judge(*seen, event("stopped", CHILD), event("stopped", A), other=gone).valid
    assert judge(*seen, other=LIVES).valid
    assert found(*seen, watch("notified"), other=LIVES) == ["false-notice"]


def test_missing_evidence_is_unknown() -> None:
    assert judge().status is Status.UNKNOWN, "no message was handled"
    whole = {"n1": Trace(node="n1", records=(BOOT, *GOOD))}
    cut = Trace(node="n2", records=(BOOT,), gaps=("line 3: cannot be read",))
    verdict = Actors().check(Evidence(traces={**whole, "n2": cut}))
    assert verdict.status is Status.UNKNOWN
    assert "n2" in verdict.reasons[0]


PATHS = ("family/a", "family/a/worker", "family/b")


@st.composite
def traces(draw: st.DrawFn) -> list[dict[str, Any]]:
    """Generate traces, correct or not. Records only name lives that have started."""
    records: list[dict[str, Any]] = [dict(BOOT)]
    start, lives = 1, list[dict[str, Any]]()
    kinds = ["started", "stopped", "asked", "resolved", *["delivered", "begin", "end"] * 3, "boot"]
    for number in range(draw(st.integers(4, 16))):
        kind = draw(st.sampled_from(kinds)) if lives else "started"
        message = name(draw(st.integers(1, 4)))
        if kind == "boot":
            start, lives = start + 1, []
            records.append({**BOOT, "start": start})
        elif kind == "started":
            lives.append({"path": draw(st.sampled_from(PATHS)), "life": name(100 + number, start)})
            records.append(started(lives[-1]))
        elif kind in ("asked", "resolved"):
            records.append(event(kind, ask=message, due_ns=1, by="answer"))
        else:
            who, own = draw(st.sampled_from(lives)), message[2] == 4
            records.append(event(kind, who, id=message, version=0, at_ns=0, own=own))
    return records


@pytest.mark.thorough
@settings(max_examples=scaled(500))
@given(traces(), st.lists(st.sampled_from(["", "family/c", "family/d"]), min_size=4, max_size=4))
def test_every_rule_matches_its_definition(
    records: list[dict[str, Any]], senders: list[str]
) -> None:
    known = {("n1", 1, number): sender for number, sender in enumerate(senders, 1)}
    messages = [sent(number, sender) for number, sender in enumerate(senders, 1)]
    trace = Trace(node="n1", records=(*records, *messages))
    counted = Actors().check(Evidence(traces={"n1": trace})).stats["found"]
    assert isinstance(counted, dict)
    assert set(counted) == {
        rule for rule, is_broken in DEFINITIONS.items() if is_broken(records, known)
    }
