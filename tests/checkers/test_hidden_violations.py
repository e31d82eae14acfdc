"""Test that unsupported values of other keys do not hide a proved violation."""

from collections.abc import Sequence
from random import Random
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain import judge
from splitbrain.checkers.data_types import echo, log, queue
from splitbrain.checkers.data_types.queue import order
from splitbrain.checkers.shared import findings
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

ODD: Sequence[Any] = (
    *(None, True, False, 0, 1, -1, 1.0, 0.5, -0.0, 1e300, 2**62, 2**63, -(2**63), 2**70, -(2**70)),
    *("", "x", "1", "1.5M", "5-1", [], [1], [None], [[1, 2]], [["x", 1, 2]], [0.5, "x"]),
    *([[0, 1], [1, [2]]], [[2**63, None]], {}, {"a": 1}, {"a": 2.5, "b": "x"}, {"#set": [1, "x"]}),
    {"from": 1, "to": 2, "amount": 3},
)

Step = tuple[str, Any, Any]

VIOLATIONS: Sequence[tuple[str, str, Sequence[str], Sequence[Step]]] = (
    # checker, anomaly, the operations that prove it
    ("set", "phantom-element", ("add", "read", "broadcast"), [("read", None, [7])]),
    ("set", "stale-read", ("add", "remove", "read"), [("add", 7, None), ("read", None, [])]),
    ("counter", "out-of-bounds", ("increment", "decrement", "add", "read"), [("read", None, 7)]),
    ("queue", "spurious-delivery", ("enqueue", "dequeue", "drain"), [("dequeue", None, 7)]),
    ("log", "thin-air-read", ("send", "poll"), [("poll", None, [[0, 7]])]),
    ("log", "inconsistent-offsets", ("send", "poll"), [("send", 7, 0), ("send", 8, 0)]),
    ("mutex", "mutual-exclusion-violation", ("acquire", "release"), [("acquire", None, None)] * 2),
    (
        "monotonic",
        "nonmonotonic-value",
        ("read", "inc", "generate"),
        [("read", None, 7), ("read", None, 6)],
    ),
    ("unique-ids", "duplicate-id", ("generate",), [("generate", None, "own")] * 2),
    ("stream", "spurious-delivery", ("publish", "fetch", "next-message"), [("fetch", None, [7])]),
    ("delivery", "spurious-delivery", ("publish", "subscribe", "deliver"), [("deliver", 7, None)]),
    ("echo", "foreign-answer", ("ping", "echo"), [("ping", 7, 8)]),
)


def rows(steps: Sequence[tuple[Any, str, Any, Any, str]]) -> list[Operation]:
    """Return operations of different processes, each of which ends immediately."""
    return [
        Operation(
            process=index,
            session=index,
            f=f,
            key=key,
            argument=argument,
            result=result if outcome == "ok" else None,
            outcome=Outcome(outcome),
            invoke_index=2 * index,
            complete_index=None if outcome == "info" else 2 * index + 1,
        )
        for index, (key, f, argument, result, outcome) in enumerate(steps)
    ]


@pytest.mark.thorough(after=4)
@pytest.mark.parametrize(
    ("checker", "anomaly", "functions", "proof"),
    VIOLATIONS,
    ids=[f"{v[0]}-{v[1]}" for v in VIOLATIONS],
)
@settings(max_examples=scaled(25), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(seed=st.integers(0, 2**40))
def test_unsupported_values_of_other_keys_do_not_hide_anomalies(
    checker: str, anomaly: str, functions: Sequence[str], proof: Sequence[Step], seed: int
) -> None:
    rng = Random(seed)
    keys = rng.sample(ODD, 3)
    steps = [
        (rng.choice(keys), rng.choice(functions), rng.choice(ODD), rng.choice(ODD), outcome)
        for outcome in rng.choices(["ok", "ok", "ok", "info", "fail"], k=rng.randint(0, 12))
    ]
    own = [("the one that is wrong", *step, "ok") for step in proof]
    at = rng.randint(0, len(steps))
    history = History.of(rows([*steps[:at], *own, *steps[at:]]))
    verdict = judge(history, checker)
    found = [
        item
        for item in verdict.anomalies
        if item.name == anomaly and all(o.key == "the one that is wrong" for o in item.operations)
    ]
    assert found, (steps, verdict)


@pytest.fixture(autouse=True)
def show_all_anomalies(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (findings, log, echo, queue, order):
        monkeypatch.setattr(module, "SHOWN", 10**6)
