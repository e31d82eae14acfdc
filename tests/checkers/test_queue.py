"""Test the checker for queues: examples, and each model against its definition."""

from collections import Counter
from itertools import permutations
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from queue_definitions import histories, is_fifo

from splitbrain.checkers.data_types import queue
from splitbrain.checkers.data_types.queue import Queue, order
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict


def at(begin: int, end: int | None, f: str, value: Any = None, **fields: Any) -> Operation:
    """Return an operation. value: the result of a dequeue, None if it was refused."""
    is_put = f == "enqueue"
    return Operation(
        **{
            "process": begin,
            "session": begin,
            "f": f,
            "invoke_index": begin,
            "complete_index": end,
            "outcome": Outcome.INFO if end is None else Outcome.OK,
            "argument": value if is_put else None,
            "result": None if is_put else value,
            "applied": is_put or end is None or value is not None,
            **fields,
        }
    )


def judge(*operations: Operation, model: str = "fifo-queue") -> Verdict:
    return Queue(model).check(from_history(History.of(operations)))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


@pytest.mark.parametrize(
    ("drains", "repeated"), [(False, False), (True, False), (False, True), (True, True)]
)
def test_fifo_order_matches_brute_force(monkeypatch, drains, repeated):
    monkeypatch.setattr(order, "SHOWN", 1000)
    monkeypatch.setattr(queue, "SHOWN", 1000)
    seen = set()

    @given(st.integers(0, 2**40))
    def agrees(seed):
        batch = histories(Random(seed), 6 if repeated else 12, drains=drains, repeated=repeated)
        verdict = judge(*(item for rows in batch for item in rows))
        wrong = {item.key for anomaly in verdict.anomalies for item in anomaly.operations}
        for key, rows in enumerate(batch):
            expected = is_fifo(rows)
            seen.add(expected)
            # It is unknown when a drain took its elements if other operations were concurrent.
            assert (key not in wrong) is expected or (expected is False and is_mixed(rows)), rows

    agrees()
    assert seen == {True, False}


def is_mixed(rows: list[Operation]) -> bool:
    """Return whether another operation began or ended during a drain."""
    moments = {item.invoke_index for item in rows}
    moments |= {item.complete_index for item in rows if item.outcome is not Outcome.INFO}
    drains = [item for item in rows if item.f == "drain" and item.outcome is Outcome.OK]
    return any(item.invoke_index < m < item.complete_index for item in drains for m in moments)


def counted(rows: list[Operation]) -> tuple[int, int, int]:
    """Count the elements that are lost, duplicated and phantom, one by one."""
    puts = [item for item in rows if item.f == "enqueue"]
    sure = Counter(item.argument for item in puts if item.took_effect)
    tried = Counter(item.argument for item in puts if item.may_take_effect)
    taken = Counter[Any]()
    for item in rows:
        if item.f == "dequeue" and item.took_effect:
            taken[item.result] += 1
        if item.f == "drain" and item.took_effect:
            taken.update(item.result)
    last = rows[-1]
    crashed = sum(item.outcome is Outcome.INFO and item.f == "dequeue" for item in rows)
    missing = sum((sure - taken).values()) if last.f == "drain" and last.took_effect else 0
    lost = missing if missing > crashed else 0
    too_often = sum(taken[item] > tried[item] > 0 for item in taken)
    return lost, too_often, sum(tried[item] == 0 for item in taken)


@given(st.integers(0, 2**40))
def test_total_queue_counts(seed):
    rng = Random(seed)
    rows: list[Operation] = []
    for number in range(rng.randint(1, 12)):
        f = rng.choice(["enqueue", "enqueue", "dequeue"])
        outcome = rng.choice([Outcome.OK] * 4 + [Outcome.INFO, Outcome.FAIL])
        value = rng.choice([1, 2, 3, 4, 5])
        fields = {"outcome": outcome, "applied": rng.random() < 0.9}
        rows.append(at(2 * number, 2 * number + 1, f, value, **fields))
    rows.append(at(100, 101, "drain", rng.sample([1, 2, 3, 4, 5], rng.randint(0, 3))))
    verdict = judge(*rows, model="total-queue")
    stats = verdict.stats
    early = {a.operations[0].result for a in verdict.anomalies if "before" in a.explanation}
    lost, doubled, strange = counted(rows)
    assert stats["lost"] == lost
    if not early:
        assert (stats["duplicated"], stats["unexpected"]) == (doubled, strange)


def test_stronger_models_forbid_more():
    puts = [at(0, 1, "enqueue", 1), at(2, 3, "enqueue", 2)]
    twice = [*puts, at(4, 5, "dequeue", 1), at(6, 7, "dequeue", 1), at(8, 9, "drain", [2])]
    turned = [*puts, at(4, 5, "dequeue", 2), at(6, 7, "dequeue", 1)]
    lost = [*puts, at(4, 5, "dequeue", 1), at(6, 7, "drain", [])]
    for rows, found, holds in (
        (twice, "duplicate-delivery", "total-queue"),
        (turned, "reordered-delivery", "unordered-queue"),
        (lost, "lost-message", "none"),
    ):
        for position, model in enumerate(queue.MODELS):
            verdict = judge(*rows, model=model)
            kept = holds != "none" and position <= queue.MODELS.index(holds)
            assert names(verdict) == ([] if kept else [found])
            assert verdict.stats["holds"] == holds


def test_phantom_elements():
    verdict = judge(at(0, 1, "dequeue", 7), model="total-queue")
    assert names(verdict) == ["spurious-delivery"]
    assert "but was never enqueued" in verdict.anomalies[0].explanation
    early = judge(at(0, 1, "dequeue", 7), at(2, 3, "enqueue", 7), model="total-queue")
    assert "before it was enqueued" in early.anomalies[0].explanation
    failed = at(0, 1, "enqueue", 7, outcome=Outcome.FAIL)
    assert names(judge(failed, at(2, 3, "dequeue", 7))) == ["failed-write-observed"]


def test_false_empty():
    rows = [at(0, 1, "enqueue", 1), at(2, 3, "dequeue"), at(4, 5, "dequeue", 1)]
    assert names(judge(*rows)) == ["false-empty"]
    assert judge(*rows, model="unordered-queue").valid


def test_dequeue_with_unknown_outcome_explains_one_element():
    puts = [at(2 * n, 2 * n + 1, "enqueue", n) for n in range(3)]
    crashes = [at(10 + n, None, "dequeue") for n in range(3)]
    drain = at(20, 21, "drain", [])
    for model in queue.MODELS:
        assert judge(*puts, *crashes, drain, model=model).valid
        assert "`only_reads`" in judge(*puts, *crashes, drain, model=model).reasons[0]
        few = judge(*puts, *crashes[:2], drain, model=model)
        assert names(few) == ["lost-message"]
        assert "only 2 dequeues with an unknown outcome" in few.anomalies[0].explanation
        dark = at(10, None, "drain")
        assert judge(*puts, dark, drain, model=model).valid


def test_loss_is_reported_only_for_emptied_queues():
    rows = [at(0, 1, "enqueue", 1), at(2, 3, "dequeue"), at(6, 7, "dequeue")]
    history = History.of(rows)
    checker = Queue("total-queue")
    for settled, began, status in (
        (True, 4, Status.INVALID),
        (None, 4, Status.INVALID),
        (False, 4, Status.UNKNOWN),
        (True, 8, Status.UNKNOWN),
    ):
        phases = ((began, Phase(name="final", time_ns=0, settled=settled)),)
        assert checker.check(Evidence(history=history, phases=phases)).status is status
    assert checker.check(from_history(history)).status is Status.UNKNOWN


def test_duplicate_values_need_search():
    puts = [at(0, 1, "enqueue", 1), at(2, 3, "enqueue", 2), at(4, 5, "enqueue", 1)]
    right = [at(6 + 2 * n, 7 + 2 * n, "dequeue", value) for n, value in enumerate([1, 2, 1])]
    assert judge(*puts, *right).valid
    wrong = [at(6 + 2 * n, 7 + 2 * n, "dequeue", value) for n, value in enumerate([1, 1, 2])]
    assert names(judge(*puts, *wrong)) == ["nonlinearizable"]
    assert judge(*puts, *wrong, model="unordered-queue").valid


def test_model_from_system_fact():
    rows = [at(0, 1, "enqueue", 1), at(2, 3, "enqueue", 2), at(4, 5, "dequeue", 2)]
    history = History.of(rows)
    assert Queue().check(from_history(history, queue="fifo-queue")).status is Status.INVALID
    assert Queue().check(from_history(history)).stats["model"] == "total-queue"


@pytest.mark.parametrize(
    "rows",
    [
        [at(0, 1, "read", 1)],
        [at(0, 1, "enqueue", None), at(2, 3, "enqueue", 1), at(4, 5, "dequeue", 1)],
        [at(0, 1, "enqueue", 1)],
    ],
)
def test_unsupported_history_is_unknown(rows):
    assert judge(*rows).status is Status.UNKNOWN


def test_enqueued_null_does_not_hide_anomalies():
    null = at(0, 1, "enqueue", None)
    assert names(judge(null, at(2, 3, "dequeue", 7, key="b"))) == ["spurious-delivery"]
    rows = [null, at(2, 3, "enqueue", 1), at(4, 5, "enqueue", 2)]
    turned = [at(6, 7, "dequeue", 2), at(8, 9, "dequeue", 1)]
    assert names(judge(*rows, *turned)) == ["reordered-delivery"]
    given = at(6, 7, "dequeue", None, applied=True)
    verdict = judge(*rows, given, at(8, 9, "dequeue", 1), at(10, 11, "dequeue", 2))
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons[0].startswith("null was enqueued 1 times")


def test_concurrent_drain_takes_elements_one_by_one():
    puts = [at(2 * n + 1, 2 * n + 2, "enqueue", value) for n, value in enumerate([1, 2, 2])]
    under_way = at(0, None, "drain")
    assert judge(under_way, *puts, at(8, 9, "drain", [1])).valid
    assert judge(under_way, *puts, at(8, 9, "drain", [2])).valid
    wrong = judge(*puts, at(8, None, "drain"), at(10, 11, "dequeue", 2), at(12, 13, "dequeue", 1))
    assert names(wrong) == ["nonlinearizable"]


def test_figures_count_each_element_by_its_fate():
    """Each fate has another number of elements, so that no figure can stand in for another."""
    ok, failed, unknown = ({"outcome": it} for it in (Outcome.OK, Outcome.FAIL, Outcome.INFO))
    fates = [  # how many elements, their enqueues, and how often each comes out
        (1, [ok], 1),
        (2, [ok], 0),
        (4, [ok], 2),
        (8, [unknown], 1),
        (3, [unknown], 0),
        (5, [failed], 1),
        (6, [failed], 0),
        (7, [], 2),
        (1, [failed, ok], 1),
        (1, [ok, ok, ok], 1),
    ]
    puts, taken = [], []
    for fate, (count, enqueues, times) in enumerate(fates):
        for element in range(100 * fate, 100 * fate + count):
            puts += [(element, fields) for fields in enqueues]
            taken += [element] * times
    rows = [at(2 * n, 2 * n + 1, "enqueue", it, **fields) for n, (it, fields) in enumerate(puts)]
    stats = judge(*rows, at(500, 501, "drain", taken), model="total-queue").stats
    expected = {"attempted": 34, "acknowledged": 11, "dequeued": 38, "recovered": 8}
    expected |= {"lost": 4, "duplicated": 4, "unexpected": 12}
    assert {name: stats[name] for name in expected} == expected


@pytest.mark.parametrize("form", [list, lambda elements: {"#set": elements}])
def test_an_invented_element_is_named_wherever_it_is_in_a_drain(form):
    puts = [at(2 * n, 2 * n + 1, "enqueue", n) for n in range(5)]
    taken = [at(20 + 2 * n, 21 + 2 * n, "dequeue", n) for n in range(3)]
    drain = at(30, 31, "drain", form([3, None, 4, 777]))
    (invented,) = judge(*puts, *taken, drain, model="total-queue").anomalies
    assert invented.explanation.startswith("777 ")


def test_equal_elements_of_different_queues_are_different():
    for key, other in permutations([None, "a", "b", "c"], 2):
        rows = [at(2 * n, 2 * n + 1, "enqueue", n, key=key) for n in range(3)]
        rows += [at(10, 11, "drain", [0, 1, 2], key=other), at(12, 13, "drain", [], key=key)]
        stats = judge(*rows, model="total-queue").stats
        assert (stats["lost"], stats["unexpected"]) == (3, 3)
