import json
from dataclasses import replace

import pytest

from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.fault import At, Fault, ResolvedFault
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

MS = 1_000_000


def op(index, f="read", outcome="ok", process=None, length=1, ms=2):
    done = outcome != "info" or length
    return Operation(
        process=index if process is None else process, session=0, f=f, outcome=Outcome(outcome),
        invoke_index=index, complete_index=index + length if done else None,
        start_ns=index * MS, end_ns=(index + ms) * MS if done else None,
    )  # fmt: skip


def fault(index, state, name="p-1"):
    return index, FaultEvent(fault=name, kind="partition", state=state, time_ns=index * MS)


def phases(**starts):
    return tuple((index, Phase(name=name, time_ns=index * MS)) for name, index in starts.items())


RUN = phases(setup=1, main=10, heal=100, settle=101, final=110, collect=150)
FAULTS = (
    fault(11, "planned"),
    fault(20, "injecting"),
    fault(30, "active"),
    fault(60, "healing"),
    fault(65, "healed"),
)


def check(*operations, faults=FAULTS, when=RUN, **floors):
    evidence = Evidence(history=History.of(operations), faults=faults, phases=when)
    return Stats(**floors).check(evidence)


def test_only_statistics_if_enough_succeeded():
    verdict = check(
        op(12), op(32, ms=10), op(34, "write"), op(36, "write", "fail"), op(40, outcome="info"),
        op(112), op(114, "write"),
    )  # fmt: skip
    assert (verdict.status, verdict.judges, verdict.reasons) == (Status.VALID, False, ())
    stats = verdict.stats
    assert stats["by_f"] == {
        "read": {"ok": 3, "fail": 0, "info": 1},
        "write": {"ok": 2, "fail": 1, "info": 0},
    }
    assert stats["outcomes"] == {"ok": 5, "fail": 1, "info": 1}
    assert stats["during_faults"] == {"ok": 2, "fail": 1, "info": 1}
    assert stats["availability_during_faults"] == 0.5
    assert stats["final"] == {"ok": 2, "fail": 0, "info": 0}
    assert stats["latency_ms"]["read"] == {
        "p50": 2.0, "p95": 10.0, "p99": 10.0, "max": 10.0, "count": 4
    }  # fmt: skip
    assert stats["main"]["longest_outage_s"] == 0.006
    assert json.loads(json.dumps(stats)) == stats


def test_operation_that_never_succeeds_makes_the_run_unknown():
    verdict = check(op(32), op(112), op(40, "cas", "fail"), op(42, "cas", "info"))
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("no cas ever succeeded (2 were tried)",)


def test_operation_that_never_succeeds_is_reported_with_its_most_frequent_error():
    errors = ["ConnectionRefusedError: n1", "ValueError: oops", "ValueError: oops", None]
    tried = [
        replace(op(40 + 2 * number, "cas", "info"), error=error)
        for number, error in enumerate(errors)
    ]
    others = [replace(op(60, "write", "fail"), error="behind"), op(62, "write")]
    assert check(op(32), op(112), *tried, *others).reasons == (
        "no cas ever succeeded (4 were tried, 2 ended with: ValueError: oops)",
    )


@pytest.mark.parametrize(
    ("operations", "reason"),
    [
        ((op(12), op(112)), "0 operations succeeded while a fault was active, but 1 is required"),
        ((op(18, length=4, ms=4), op(63, length=4, ms=4), op(112)), "while a fault was active"),
        ((op(32),), "0 operations succeeded in the final phase, but 1 is required"),
    ],
)
def test_too_few_successes_make_the_run_unknown(operations, reason):
    verdict = check(*operations)
    assert (verdict.status, verdict.judges) == (Status.UNKNOWN, True)
    assert len(verdict.reasons) == 1
    assert reason in verdict.reasons[0]


def test_minimums_come_from_the_workload():
    assert check(op(12), floor_during=0, floor_after=0).status is Status.VALID
    assert check(op(32), op(112), floor_during=2).status is Status.UNKNOWN
    assert Stats(2, 3).parameters() == {"floor_during": 2, "floor_after": 3}


def outage(index, state, nodes, name="all"):
    struck = Fault(id=name, kind="kill", start=At(0.0), target=list(nodes))
    resolved = json.loads(json.dumps(ResolvedFault(fault=struck, nodes=nodes).to_value()))
    return index, FaultEvent(
        fault=name, kind="kill", state=state, time_ns=index * MS, resolved=resolved
    )


@pytest.mark.parametrize(
    ("down", "status"),
    [(("n1", "n2"), Status.VALID), (("n1",), Status.UNKNOWN), (("n2", "n3"), Status.UNKNOWN)],
)
def test_no_minimum_while_every_node_is_down(down, status):
    on = [replace(op(12 + 2 * n), node=f"n{n}") for n in (1, 2)]
    states = {11: "planned", 20: "injecting", 30: "active", 60: "healing", 65: "healed"}
    faults = tuple(outage(index, state, down) for index, state in states.items())
    failed = replace(op(40, outcome="fail"), node="n1")
    verdict = check(*on, failed, replace(op(112), node="n1"), faults=faults)
    assert verdict.status is status
    overlapping = (*faults, fault(70, "active", "later"), fault(80, "healing", "later"))
    assert check(*on, failed, op(112), faults=overlapping).status is Status.UNKNOWN


def test_no_minimum_during_faults_without_faults():
    verdict = check(op(32), op(112), faults=())
    assert verdict.status is Status.VALID
    assert verdict.stats["during_faults"] is None


def test_run_without_a_final_phase_is_unknown():
    verdict = check(op(32), when=RUN[:3])
    assert "which never began" in verdict.reasons[0]


def test_imported_history_needs_no_minimum():
    verdict = Stats().check(from_history(History.of([op(1), op(5, "write")])))
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert Stats().check(from_history(History.of([]))).status is Status.UNKNOWN


def test_no_times_no_latencies():
    timeless = Operation(
        process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=0, complete_index=1,
        start_ns=0, end_ns=0,
    )  # fmt: skip
    stats = Stats().check(from_history(History.of([timeless]))).stats
    assert stats["latency_ms"] == {}
    assert stats["main"] is None


def test_draining_and_restart_are_during_the_fault():
    in_flight = op(18, outcome="fail", length=3, ms=3)
    verdict = check(op(12), in_flight, op(22), op(61), op(70), op(112), floor_during=2)
    assert verdict.status is Status.VALID
    assert verdict.stats["during_faults"] == {"ok": 2, "fail": 1, "info": 0}
    assert verdict.stats["availability_during_faults"] == 0.6667
