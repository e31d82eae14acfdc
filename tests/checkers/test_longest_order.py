"""Compare the longest legal order with all orders of small histories, and look at its drawing."""

import random
from itertools import permutations
from pathlib import Path

import msgspec
import pytest

from splitbrain.checkers.registers.linearizability.longest_order import find_longest_order
from splitbrain.checkers.registers.models import CasRegister
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.terminal.legal_order import order_lines
from splitbrain.engine.store.result_file import result_from_value
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path, judge

SPECIMENS = Path(__file__).parents[1] / "testdata" / "linearizable"
MODEL = CasRegister()


def operation(number: int, begin: int, end: int | None, f: str, **fields: object) -> Operation:
    outcome = Outcome.INFO if end is None else Outcome.OK
    times = {"invoke_index": begin, "complete_index": end}
    return Operation(process=number, session=number, f=f, outcome=outcome, **times, **fields)


def random_history(rng: random.Random) -> list[Operation]:
    count = rng.randint(2, 5)
    positions = rng.sample(range(2 * count), 2 * count)
    history = []
    for number in range(count):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        f, one, other = rng.choice(["read", "write", "cas"]), rng.randrange(3), rng.randrange(3)
        fields = (
            {"result": one} if f == "read" else {"argument": [one, other] if f == "cas" else one}
        )
        is_unknown = f != "read" and rng.random() < 0.2
        history.append(operation(number, begin, None if is_unknown else end, f, **fields))
    return history


def states_of(order, history) -> list[str] | None:
    """Return the states of an order, or None unless a linearization may begin with it."""
    states = [MODEL.state_of(0)]
    for at, item in enumerate(order):
        ends = [other.complete_index for other in history if other not in order[:at]]
        if any(end is not None and end < item.invoke_index for end in ends):
            return None
        if (after := MODEL.step(states[-1], item)) is None:
            return None
        states.append(after)
    return states[1:]


def reach(order, history) -> tuple[float, int]:
    """Return the first completion that an order does not explain, and how many it does."""
    ends = [item.complete_index for item in history if item.outcome is Outcome.OK]
    left = {*ends} - {item.complete_index for item in order}
    return min(left, default=float("inf")), len(ends) - len(left)


def test_no_legal_order_gets_further():
    illegal = 0
    for seed in range(150):
        history = random_history(random.Random(seed))
        orders = (o for size in range(len(history) + 1) for o in permutations(history, size))
        best = max(reach(o, history) for o in orders if states_of(o, history) is not None)
        found = find_longest_order(history, MODEL, 0)
        assert (found is None) == (best[0] == float("inf")), seed
        if found is not None:
            illegal += 1
            order = [step.operation for step in found.steps]
            assert [step.state for step in found.steps] == states_of(order, history), seed
            assert reach(order, history) == best, seed
            assert found.blocked.complete_index == best[0], seed
    assert illegal > 50


@pytest.mark.parametrize("name", ["ambiguous", "refusal"])
def test_a_violation_without_a_name_has_its_order_also_when_stored(name):
    result = check_path(SPECIMENS / f"nonlinearizable.{name}.jsonl", CheckOptions())
    (verdict,) = result.verdicts.values()
    (anomaly,) = verdict.anomalies
    ordered = [*(step.operation for step in anomaly.order.steps), anomaly.order.blocked]
    assert all(item in anomaly.operations for item in ordered)
    stored = {"status": "invalid", "verdicts": {"x": msgspec.to_builtins(verdict)}}
    assert result_from_value(stored).verdicts["x"].anomalies[0].order == anomaly.order
    assert "Longest legal order" in page(result)
    assert "no certain outcome" not in anomaly.explanation  # both have only completed operations


def test_the_end_of_a_long_order_is_drawn_with_the_states_of_its_model():
    history = [operation(0, 2 * n, 2 * n + 1, ("acquire", "release")[n % 2]) for n in range(13)]
    history.append(operation(1, 30, 31, "acquire"))
    (anomaly,) = judge(History.of(history), "linearizable", model="mutex").anomalies
    lines = [line.plain for line in order_lines(anomaly.order, 78, UNICODE)]
    assert lines[1].split() == ["after", "3", "more", "0"]
    assert [line.split()[-1] for line in lines[2:-1]] == ["'free'", "0"] * 5
    assert lines[-1].startswith("p1 acquire")
    assert lines[-1].endswith("not possible")
    marks = [line.index("◆") for line in lines[2:-1]]
    assert marks == sorted(marks)
    assert max(map(len, lines)) <= 78
