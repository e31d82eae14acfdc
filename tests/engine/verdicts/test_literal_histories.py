"""`judge` on lists of `op(...)` and on stored runs."""

import pytest

from splitbrain import UsageError, judge, load_evidence, op
from splitbrain.core.literal_history import literal_history


@pytest.mark.parametrize(
    ("write", "read", "status"),
    [
        ({}, {"result": 1}, "valid"),
        ({}, {}, "invalid"),
        ({"outcome": "info"}, {}, "valid"),
        ({"outcome": "fail"}, {"result": 1}, "invalid"),
        ({"during": (0, 3)}, {"during": (1, 2)}, "valid"),
        ({"during": (0, 3)}, {"during": (3, 4)}, "invalid"),
        ({"during": (5, 6)}, {"during": (1, 2), "result": 1}, "invalid"),
    ],
)
def test_outcomes_and_times_decide(write, read, status):
    operations = [op("write", "y", 5), op("write", "x", 1, **write), op("read", "x", **read)]
    assert judge(operations, "linearizable").status == status
    assert judge([*literal_history(operations)], "linearizable").status == status


def test_an_operation_gets_the_first_free_process():
    operations = [op("a"), op("a", outcome="info"), op("a"), op("a", process=1)]
    assert [it.process for it in literal_history(operations)] == [0, 0, 2, 1]


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda: op("read", outcome="unknown"), "'ok', 'fail' or 'info'"),
        (lambda: op("read", during=(2, 1)), "a later end"),
        (lambda: op("read", result={1}), "set is not"),
        (lambda: judge([("read", 1)], "linearizable"), "like splitbrain.op"),
        (lambda: judge(__file__, "linearizable"), "not the directory of a run"),
        (lambda: load_evidence("no/such/run"), "no/such/run"),
    ],
)
def test_mistakes_are_explained(mistake, message):
    with pytest.raises(UsageError, match=message):
        mistake()


@pytest.mark.thorough
def test_a_stored_run_is_judged(splitbrain):
    run = splitbrain.run(bug="stale-read", cluster="sim")
    assert [*load_evidence(run.result.path).history] == [*run.history]
    assert judge(str(run.result.path), "linearizable").status == "invalid"
