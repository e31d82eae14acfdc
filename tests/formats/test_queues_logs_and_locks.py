"""Jepsen's histories of queues, of locks, and of its kafka workload; and ours, written for it."""

from pathlib import Path

import pytest

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history

QUEUE = """
{:process 0, :type :invoke, :f :enqueue, :value 1}
{:process 0, :type :ok, :f :enqueue, :value 1}
{:process 1, :type :invoke, :f :enqueue, :value 2}
{:process 1, :type :info, :f :enqueue, :value 2, :error :timeout}
{:process 0, :type :invoke, :f :dequeue, :value nil}
{:process 0, :type :fail, :f :dequeue, :value nil, :error :exhausted}
{:process 0, :type :invoke, :f :drain, :value nil}
{:process 0, :type :ok, :f :drain, :value [%s]}
"""

KAFKA = """
{:process 0, :type :invoke, :f :assign, :value [0 1]}
{:process 0, :type :ok, :f :assign, :value [0 1]}
{:process 1, :type :invoke, :f :send, :value [[:send 0 5]]}
{:process 1, :type :ok, :f :send, :value [[:send 0 [3 5]]]}
{:process 1, :type :invoke, :f :txn, :value [[:send 0 6] [:poll] [:send 1 7]]}
{:process 1, :type :ok, :f :txn, :value [[:send 0 [4 6]] [:poll {}] [:send 1 [0 7]]]}
{:process 0, :type :invoke, :f :poll, :value [[:poll]]}
{:process 0, :type :ok, :f :poll, :value [[:poll {0 [[3 5]], 1 [[0 7]]}]]}
{:process 0, :type :invoke, :f :%s, :value [0 1]}
{:process 0, :type :ok, :f :%s, :value [0 1]}
{:process 0, :type :invoke, :f :poll, :value [[:poll]]}
{:process 0, :type :ok, :f :poll, :value [[:poll {0 [[%s]]}]]}
"""


def judged(tmp_path: Path, text: str, model: str | None = None) -> RunResult:
    path = tmp_path / "history.edn"
    path.write_text(text)
    return check_path(path, CheckOptions(model=model))


@pytest.mark.parametrize(
    ("drained", "status", "figure"),
    [
        ("1", Status.VALID, "attempted"),
        ("2 1", Status.VALID, "recovered"),
        ("1 1", Status.VALID, "duplicated"),
        ("2", Status.INVALID, "lost"),
        ("1 3", Status.INVALID, "unexpected"),
    ],
)
def test_a_queue_is_judged_as_jepsens_total_queue(tmp_path, drained, status, figure):
    result = judged(tmp_path, QUEUE % drained)
    verdict = result.verdicts["queue"]
    assert verdict.status is status
    assert verdict.stats[figure]
    assert "judged by queue: these are operations on queues" in result.notes


def test_the_model_says_what_a_queue_promises(tmp_path):
    assert judged(tmp_path, QUEUE % "1 1", "fifo-queue").status is Status.INVALID


@pytest.mark.parametrize(
    ("change", "entry", "names"),
    [
        ("poll", "4 6", []),
        ("poll", "3 5", ["nonmonotonic-poll"]),
        ("assign", "3 5", []),
        ("poll", "4 8", ["inconsistent-offsets", "thin-air-read"]),
    ],
)
def test_micro_operations_of_kafka_are_sends_and_polls(tmp_path, change, entry, names):
    text = KAFKA % (change, change, entry)
    if change == "poll":
        text = "\n".join(line for line in text.splitlines() if ":f :poll, :value [0 1]" not in line)
    verdict = judged(tmp_path, text).verdicts["log"]
    assert sorted(anomaly.name for anomaly in verdict.anomalies) == names
    assert verdict.stats["sent"] == 3


def test_locks_are_known_by_their_operations(tmp_path):
    steps = [(0, "acquire"), (1, "acquire")]
    text = "".join(
        f"{{:process {process}, :type :{kind}, :f :{f}, :value nil}}\n"
        for process, f in steps
        for kind in ("invoke", "ok")
    )
    assert [*judged(tmp_path, text).verdicts] == ["mutex"]
    assert judged(tmp_path, text).status is Status.INVALID
    assert [*judged(tmp_path, text, "mutex").verdicts] == ["linearizable"]


@pytest.mark.parametrize("suffix", ["edn", "jsonl", "parquet"])
def test_what_is_written_is_read_as_the_same(tmp_path, suffix):
    steps = [
        ("enqueue", 5, None, True),
        ("dequeue", None, 5, True),
        ("dequeue", None, None, False),
        ("drain", None, [], True),
    ]
    history = History.of(
        Operation(
            process=0,
            session=0,
            f=f,
            key="queue/0",
            outcome=Outcome.OK,
            invoke_index=2 * place,
            complete_index=2 * place + 1,
            argument=argument,
            result=result,
            applied=applied,
        )
        for place, (f, argument, result, applied) in enumerate(steps)
    )
    path = tmp_path / f"history.{suffix}"
    write_history(history, path, {})
    found = [(o.f, o.argument, o.result, o.applied) for o in read_history(path).history]
    assert found == steps


def kafka(*steps: tuple[int, str, str, str, str]) -> str:
    """Give events: process, type and f of the end, and the value of the beginning and the end."""
    return "".join(
        f"{{:process {process}, :type :invoke, :f :{f}, :value {asked}}}\n"
        f"{{:process {process}, :type :{kind}, :f :{f}, :value {answer}}}\n"
        for process, kind, f, asked, answer in steps
    )


@pytest.mark.parametrize(
    ("steps", "names"),
    [
        ([(1, "ok", "txn", "[[:poll]]", "[[:poll {4 [[0 1]]}]]")], []),
        ([(1, "ok", "txn", "[[:poll]]", "[[:poll {4 [[0 1] [1 2] [5 9]]}]]")], ["thin-air-read"]),
        (
            [(1, "ok", "txn", "[[:poll] [:send 4 3]]", "[[:poll {4 [[1 2]]}] [:send 4 [2 3]]]")],
            ["lost-write"],
        ),
        (
            [
                (1, "fail", "txn", "[[:send 4 7]]", "[[:send 4 7]]"),
                (1, "ok", "txn", "[[:poll]]", "[[:poll {4 [[0 1] [1 2] [2 7]]}]]"),
            ],
            ["failed-write-observed"],
        ),
        (
            [
                (1, "ok", "txn", "[[:poll]]", "[[:poll {4 [[0 1] [1 2]]}]]"),
                (1, "info", "txn", "[[:poll]]", "[[:poll]]"),
                (1, "ok", "txn", "[[:poll]]", "[[:poll {4 [[0 1] [1 2]]}]]"),
            ],
            [],
        ),
    ],
)
def test_transactions_of_kafka_hold_sends_and_polls(tmp_path, steps, names):
    sent = (0, "ok", "txn", "[[:send 4 1] [:send 4 2]]", "[[:send 4 [0 1]] [:send 4 [1 2]]]")
    verdict = judged(tmp_path, kafka(sent, *steps)).verdicts["log"]
    found = sorted(anomaly.name for anomaly in verdict.anomalies)
    assert found == names
    assert verdict.status is (Status.INVALID if names else Status.VALID)
