"""The proofs of the checker for queues, and queues with many dequeues of unknown outcome."""

from dataclasses import replace
from random import Random

import pytest
from queue_definitions import is_fifo
from scaling import scaled
from timed_operations import at, draw_spans, end_of, evidence_of, list_anomalies, name

from splitbrain.checkers.data_types import queue
from splitbrain.checkers.data_types.queue import Queue, order
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status


def judge(*rows, model="fifo-queue"):
    return Queue(model).check(evidence_of(rows))


def draw(rng, key):
    """Return operations on a queue that often seems empty, or drops its oldest element."""
    rows, waiting = [], []
    for begin, end in draw_spans(rng, 7, rng.choice([1, 3])):
        span, kind = (20 * key + begin, 20 * key + end), rng.choice("pppttec")
        if kind == "p" or not rows:
            waiting.append(begin)
            rows.append(at(*span, "enqueue", begin, key=key))
        elif kind == "c":
            rows.append(at(*span, "dequeue", key=key, outcome=Outcome.INFO))
        else:
            taken = waiting.pop(rng.randrange(len(waiting))) if waiting and kind == "t" else None
            rows.append(at(*span, "dequeue", None, taken, key=key))
    return rows


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize("seed", range(scaled(40)))
def test_a_proof_and_the_dequeues_of_unknown_outcome_have_no_order(seed, monkeypatch):
    monkeypatch.setattr(order, "SHOWN", 1000)
    monkeypatch.setattr(queue, "SHOWN", 1000)
    rng = Random(seed)
    queues = [draw(rng, key) for key in range(80)]
    verdict = judge(*(row for rows in queues for row in rows))
    blamed = {it.operations[0].key for it in verdict.anomalies}
    assert blamed == {key for key, rows in enumerate(queues) if not is_fifo(rows)}
    for anomaly in verdict.anomalies:
        crashes = [it for it in queues[anomaly.operations[0].key] if it.outcome is Outcome.INFO]
        (wrong,) = (it for it in anomaly.operations if anomaly.explanation.startswith(name(it)))
        assert wrong.f == "dequeue"
        assert (wrong.result is None) is (anomaly.name != "reordered-delivery")
        if "can have taken one" in anomaly.explanation:
            begun = sum(it.invoke_index < end_of(wrong) for it in crashes)
            assert f"only {begun} dequeue" in anomaly.explanation
        elif not crashes or wrong.result is not None:
            assert not is_fifo([*anomaly.operations, *crashes])


def put(*values, begin=0, **fields):
    return [
        at(begin + 2 * n, begin + 2 * n + 1, "enqueue", value, **fields)
        for n, value in enumerate(values)
    ]


def take(*values, begin=40, **fields):
    return [
        at(begin + 2 * n, begin + 2 * n + 1, "dequeue", None, value, **fields)
        for n, value in enumerate(values)
    ]


def drain(*values, begin=60, end=61, **fields):
    return at(begin, end, "drain", None, [*values], **fields)


CRASH = at(30, 31, "dequeue", outcome=Outcome.INFO)


@pytest.mark.parametrize(
    ("rows", "anomaly", "proof", "text"),
    [
        (
            [*put(*range(7)), drain(begin=20, end=21), drain(), drain(begin=70, end=71, key="b")],
            "lost-message",
            [0, 2, 4, 6, 8, 60],
            "0, 1, 2, 3, 4 and 2 more went into the queue, acknowledged, and never came out",
        ),
        (
            [*put(1), *put(7, 7, begin=50, key="q"), *take(7, 7, key="q")],
            "spurious-delivery",
            [40, 50],
            '7 came out of the queue "q" before it was enqueued',
        ),
        (
            [*put(7, 7, outcome=Outcome.FAIL), *take(7, 7)],
            "failed-write-observed",
            [0, 40],
            "7 came out of the queue, although process 0's enqueue of 7 had failed",
        ),
        (
            [*put(7, 7), *take(*[7] * 6)],
            "duplicate-delivery",
            [0, 40, 42, 44, 46, 48],
            "7 went into the queue 2 times and came out 6 times: process 40's dequeue at 0.040 s,",
        ),
        (
            [*put(1, 2, 3), *take(2, 3, 1)],
            "reordered-delivery",
            [0, 2, 40, 44],
            "40's dequeue returned 2, although 1 had been enqueued before it and not dequeued",
        ),
        (
            [*put(1, 2, 3, 4), CRASH, *take(4)],
            "reordered-delivery",
            [0, 2, 6, 40],
            "returned 4, although 1 and 2 had been enqueued before it and not dequeued, and only 1",
        ),
        (
            [*put(1, 2, 3, 4, 5), drain(1, 2, 4, 5, 3, end=70), *take(None, begin=62)],
            "reordered-delivery",
            [4, 6, 60],
            "60's drain returned 4, although 3 had been enqueued before it",
        ),
        (
            [*put(1, 2), drain(2, 1, end=70), *take(None, begin=62)],
            "reordered-delivery",
            [0, 2, 60],
            "60's drain returned 2, although 1 had been enqueued before it",
        ),
        (
            [*put(1, 2), drain(1, begin=20, end=21), *take(2)],
            "false-empty",
            [2, 20, 40],
            "20's drain found nothing more, although 2 was in the queue all the time",
        ),
        (
            [
                *put(1),
                at(4, 45, "dequeue"),
                *put(2, begin=10),
                *take(1, begin=20),
                *take(2, begin=50),
            ],
            "false-empty",
            [0, 4, 10, 20, 50],
            "4's dequeue found nothing, although 1 and 2 were in the queue all the time",
        ),
        (
            [*put(1, 2), CRASH, *take(None), *put(3, begin=50)],
            "lost-message",
            [0, 2, 40],
            "all the time, and only 1 dequeue with an unknown outcome can have taken one; it never",
        ),
        (
            [*put(1, 2, 1), drain(1, 1, 2)],
            "nonlinearizable",
            [0, 2, 4, 60],
            "",
        ),
    ],
)
def test_an_anomaly_names_its_elements_and_lists_their_operations(rows, anomaly, proof, text):
    (found,) = (it for it in list_anomalies(judge(*rows)) if it[0] == anomaly)
    assert found[1] == proof
    assert text in found[2]


def test_five_anomalies_of_a_kind_are_shown():
    rows = [*put(*range(14)), *take(*(n ^ 1 for n in range(14)))]
    assert len(judge(*rows).anomalies) == len(judge(*take(*range(7))).anomalies) == 5


@pytest.mark.parametrize("model", queue.MODELS)
@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        ([*put(1, 2), replace(drain(), result={"#set": [2, 1]})], queue.DRAINED_SETS),
        (
            [*put(1, 1), drain(1, 1, end=70), *take(None, begin=62)],
            queue.CONCURRENT_DRAINS.format(1),
        ),
    ],
)
def test_a_drain_that_hides_the_order_leaves_only_the_order_in_doubt(rows, reason, model):
    verdict = judge(*rows, model=model)
    assert verdict.reasons == (reason,) * (model == "fifo-queue")
    assert verdict.stats["holds"] == "unordered-queue"
    assert judge(*put(1), replace(drain(), result={"#set": [1]})).stats["holds"] == "fifo-queue"


@pytest.mark.parametrize("model", queue.MODELS)
def test_missing_elements_are_counted_by_their_excuse(model):
    rows = [*put(1, 1), CRASH, replace(CRASH, invoke_index=32, complete_index=33, process=32)]
    rows += [drain(), *put(1, 1, 2, begin=10, key="b")]
    verdict = judge(*rows, model=model)
    assert verdict.status is (Status.VALID if model == "fifo-queue" else Status.UNKNOWN)
    assert verdict.reasons[0].startswith("3 acknowledged elements were never dequeued")
    assert "may have taken 2 missing elements" in verdict.reasons[1]
    assert verdict.stats["holds"] == (model if model == "fifo-queue" else "unordered-queue")
