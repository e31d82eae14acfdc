"""Test the checker propagation: specimens, and a comparison with its definition."""

import random
import statistics
from collections import Counter

from scaling import scaled

from splitbrain.checkers.data_types.propagation import Propagation
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

FINAL = 1000
MS = 1_000_000


def operation(node, value, start, end, outcome="ok") -> Operation:
    """Return a read if the value is a list, else an add. Times are milliseconds and indexes."""
    is_read = isinstance(value, list)
    return Operation(
        process=start,
        session=start,
        node=node,
        f="read" if is_read else "broadcast",
        argument=None if is_read else value,
        result=value if is_read and outcome == "ok" else None,
        outcome=Outcome(outcome),
        invoke_index=start,
        complete_index=end,
        start_ns=start * MS,
        end_ns=end * MS,
    )


def judge(*operations: Operation, settled=True) -> Verdict:
    history = History.of(sorted(operations, key=lambda it: it.invoke_index))
    phases = ((FINAL, Phase(name="final", time_ns=FINAL * MS, settled=settled)),)
    return Propagation().check(Evidence(history=history, phases=phases))


ADD = operation("n1", 7, 0, 10)
HAS = operation("n1", [7], 1003, 1004)


def test_a_node_that_lacks_an_element_is_found_although_the_last_read_has_it():
    lacks = operation("n2", [], 1001, 1002)
    (found,) = judge(ADD, lacks, HAS).anomalies
    assert (found.name, found.operations) == ("lost-element", (ADD, lacks))
    assert "n2 lacks 1 of 1 element" in found.explanation
    assert judge(ADD, lacks, HAS, settled=False).status is Status.UNKNOWN


def test_a_node_that_was_not_read_at_the_end_leaves_it_unknown():
    verdict = judge(ADD, operation("n2", [], 1001, 1002, "fail"), HAS)
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("n2 could not be read at the end",)


def test_an_add_of_unknown_outcome_counts_once_it_was_read_before_the_end():
    rest = (ADD, operation("n1", 8, 20, 30, "info"), operation("n2", [7, 8], 1001, 1002), HAS)
    assert judge(*rest).valid
    assert judge(*rest, operation("n2", [8], 40, 50)).status is Status.INVALID


def test_latency_lasts_until_the_start_of_the_last_read_that_misses_the_element():
    reads = (operation("n2", [], 40, 45), operation("n1", [7], 50, 51), operation("n2", [], 90, 99))
    stats = judge(ADD, *reads, operation("n2", [7], 1001, 1002), HAS).stats
    assert stats["stable_latency_median_ms"] == stats["stable_latency_max_ms"] == 80


def random_operations(rng: random.Random) -> list[Operation]:
    nodes, elements = ["n1", "n2", "n3"][: rng.randint(1, 3)], range(rng.randint(1, 3))

    def outcome():
        return rng.choice(["ok"] * 8 + ["info", "fail"])

    def some(share):
        return [element for element in [*elements, 99] if rng.random() < share]

    values = [*elements, *(some(0.5) for _ in range(rng.randint(0, 4)))]
    times = iter(rng.sample(range(FINAL), 2 * len(values)))
    found = [
        operation(rng.choice(nodes), value, *sorted((next(times), next(times))), outcome())
        for value in values
    ]
    for number, node in enumerate(nodes * rng.randint(1, 2)):
        start = FINAL + 1 + 2 * number
        found.append(operation(node, some(0.9), start, start + 1, outcome()))
    return found


def by_definition(operations: list[Operation]) -> tuple[Status, list[int]]:
    """Return the status and the latencies, element by element and node by node."""
    ok = [it for it in operations if it.outcome is Outcome.OK]
    reads = [it for it in ok if it.f == "read"]
    ends = [
        [it.result for it in reads if it.node == node and it.invoke_index > FINAL]
        for node in {it.node for it in operations}
    ]
    latencies, is_lost = [], False
    for element in (it.argument for it in operations if it.f != "read"):
        shown = [it for it in ok if element in (it.result or [it.argument])]
        known = [it.complete_index for it in shown if it.invoke_index < FINAL]
        if known and any(results and element not in results[-1] for results in ends):
            is_lost = True
        elif known:
            missed = [it.invoke_index for it in reads if element not in it.result]
            latencies.append(max([*missed, min(known)]) - min(known))
    status = Status.VALID if latencies and all(ends) else Status.UNKNOWN
    return Status.INVALID if is_lost else status, latencies


def test_verdicts_and_latencies_match_the_definition():
    seen = Counter()
    for seed in range(scaled(500)):
        operations = random_operations(random.Random(seed))
        verdict, (status, latencies) = judge(*operations), by_definition(operations)
        assert verdict.status is status, seed
        assert verdict.stats.get("stable_latency_max_ms") == max(latencies, default=None), seed
        if latencies:
            assert verdict.stats["stable_latency_median_ms"] == statistics.median_low(latencies)
        seen[status] += 1
    assert len(seen) == 3
