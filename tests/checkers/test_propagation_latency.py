"""An element is stable from the start of the last read that missed it."""

from dataclasses import replace

from timed_runs import op, timed_run

from splitbrain.checkers.data_types.propagation import Propagation
from splitbrain.core.journal import Phase


def judge(*operations):
    run = timed_run(operations, phases={"main": 0, "final": 20})
    index, final = run.phases[-1]
    settled = Phase(name="final", time_ns=final.time_ns, settled=True)
    return Propagation().check(replace(run, phases=((index, settled),)))


def add(at_s, element, outcome="ok"):
    return op(at_s, outcome, f="add", argument=element, took_s=0.5)


def test_latencies_count_from_the_acknowledgement_to_the_last_miss():
    adds = [add(1, 1), add(2, 2), add(3, 3)]
    reads = [op(4, result=[1]), op(5, result=[1, 2, 3]), op(9, result=[1, 2])]
    stats = judge(*adds, *reads, op(21, result=[1, 2, 3])).stats
    assert (stats["stable_latency_median_ms"], stats["stable_latency_max_ms"]) == (1500, 5500)


def test_a_miss_before_the_acknowledgement_is_no_delay():
    stats = judge(op(1, result=[]), add(2, 1), op(21, result=[1])).stats
    assert stats["stable_latency_max_ms"] == 0


def test_an_element_with_an_unknown_outcome_is_required_once_a_read_of_the_load_has_shown_it():
    adds = [add(1, 1), add(2, 2, "info"), add(3, 3, "info")]
    late = op(21, result=[1, 2, 3], node="n2")
    (lost,) = judge(*adds, op(4, result=[1, 2, 99]), late, op(22, result=[1])).anomalies
    assert "misses 2 at the end" in lost.explanation
    assert lost.explanation.endswith("had returned it; n1 lacks 1 of 2 elements")
