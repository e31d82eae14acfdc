"""The report of a loss: its size, the fault that lies between, outages, and unknown outcomes."""

from dataclasses import replace
from pathlib import Path

from splitbrain.checkers.data_types.log import Log
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status
from splitbrain.engine.report.checker_text import checker_lines
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.told_operations import missed_change, told_operations
from splitbrain.engine.report.explanation.what_happened import step_lines, what_happened
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import verdict_reasons
from splitbrain.engine.report.page.fates import Fate, fates
from splitbrain.engine.verdicts.warnings import list_warnings
from splitbrain.formats.checking.check import judge

MS = 1_000_000


def operation(at_ms: int, f: str, node: str = "n1", **fields: object) -> Operation:
    given = Operation(
        process=at_ms,
        session=at_ms,
        f=f,
        node=node,
        outcome=Outcome.OK,
        invoke_index=at_ms,
        complete_index=at_ms + 1,
        start_ns=at_ms * MS,
        end_ns=(at_ms + 1) * MS,
    )
    return replace(given, **fields)


def power_cut(node: str, begin_ms: int, end_ms: int) -> list[tuple[int, FaultEvent]]:
    states = {
        begin_ms: FaultState.INJECTING,
        end_ms: FaultState.ACTIVE,
        end_ms + 3: FaultState.HEALED,
    }
    known = {"fault": f"power-{begin_ms}", "kind": "power", "resolved": {"nodes": [node]}}
    return [(at, FaultEvent(**known, state=state, time_ns=at * MS)) for at, state in states.items()]


def run_of(operations: list[Operation], faults: list[tuple[int, FaultEvent]]) -> Evidence:
    phases = (
        (0, Phase(name="main", time_ns=0)),
        (9000, Phase(name="final", time_ns=9000 * MS, settled=True)),
    )
    return Evidence(history=History.of(operations), faults=tuple(faults), phases=phases)


def lost_set() -> RunResult:
    """1,200 elements survive a power cut of their node, and are gone after one of another."""
    operations = [operation(2 + 2 * number, "add", argument=number) for number in range(1200)]
    operations += [
        operation(3000, "read", "n2", result=list(range(1200))),
        operation(3010, "add", argument=5000),
        *(operation(at_ms, "read", "n2", result=[5000]) for at_ms in (4000, 5000, 9100)),
    ]
    faults = [*power_cut("n1", 2500, 2600), *power_cut("n3", 3500, 3600)]
    evidence = run_of(operations, [*faults, *power_cut("n2", 6000, 6100)])
    verdicts = {"set": judge(evidence, "set")}
    return RunResult(
        label="set", path=Path("run"), status=Status.INVALID, verdicts=verdicts, evidence=evidence
    )


def test_only_a_later_read_of_its_key_has_missed_a_write():
    write = operation(20, "write", key="x", argument=2, complete_index=25)
    before, during, after = (operation(at, "read", key="x", result=1) for at in (10, 22, 40))
    proof = (before, write, during, operation(30, "read", key="y", result=1), after)
    anomaly = Anomaly(name="stale-read", explanation="x was 2", operations=proof)
    told = told_operations(Account.of(run_of([*proof], [])), anomaly)
    assert [item.operation for item in told] == [write, after]


def test_a_read_of_another_key_is_no_witness_of_a_write():
    rival = operation(10, "write", key="x", argument=1, complete_index=25)
    write = operation(20, "write", key="x", argument=2)
    unrelated = operation(30, "read", key="y", result=2)
    witness = operation(40, "read", key="x", result=2)
    stale = operation(50, "read", key="x", result=1)
    told = missed_change((rival, write, unrelated, witness, stale), BUILT_IN_MEANINGS)
    assert [step.operation for step in told] == [write, witness, stale]


def test_a_write_to_another_key_does_not_explain_a_miss():
    write = operation(20, "write", key="x", argument=2)
    unrelated = operation(30, "write", key="y", argument=1)
    stale = operation(40, "read", key="x", result=1)
    told = missed_change((write, unrelated, stale), BUILT_IN_MEANINGS)
    assert [step.operation for step in told] == [write, stale]


def test_a_loss_is_shown_although_a_later_poll_has_an_empty_entry():
    """The report also covers the retries after the final reads, which the checker does not get."""
    sends = [operation(10 * offset, "send", argument=offset, result=offset) for offset in (1, 2, 3)]
    checked = [*sends, operation(9100, "poll", argument=1, result=[[1, 1], [3, 3]])]
    verdict = Log().check(run_of(checked, []))

    retry = operation(9200, "poll", argument=4, result=[[]])
    fate_by_row = fates(History.of([*checked, retry]), {"log": verdict}, final=9000)
    assert fate_by_row[:3].tolist() == [Fate.SEEN, Fate.LOST, Fate.SEEN]


def test_the_headline_has_the_size_of_a_loss():
    assert [reason.text for reason in verdict_reasons(lost_set(), UNICODE)] == [
        f"set: lost-element {UNICODE.times}1,200, long-fork",
        "1,200 of 1,201 acknowledged writes were lost",
    ]


def test_the_context_has_the_fault_between_the_last_sighting_and_the_first_miss():
    result = lost_set()
    account = Account.of(result.evidence)
    steps = what_happened(account, result.verdicts["set"].anomalies[0])
    lines = step_lines(account, steps)
    assert lines[0] == "0.003 s  the add of 0 by a client of n1 was acknowledged"
    seen, cut, started, missed = [line for line in lines if " s  " in line][-4:]
    assert seen.startswith("3.001 s  the read by a client of n2")
    assert seen.endswith("the last read with that value")
    assert cut.endswith("3.500 s  n3 lost power")
    assert started.endswith("3.600 s  n3 was allowed to start again")
    assert missed.startswith("4.001 s  the read by a client of n2")
    assert missed.endswith(", without 0")


def test_an_outage_is_shown_as_one():
    refused = [operation(at, "read", outcome=Outcome.FAIL) for at in range(200, 2800, 100)]
    operations = [operation(10, "read"), *refused, operation(2851, "read")]
    verdict = Stats().check(run_of(operations, power_cut("n1", 100, 2850)))
    assert checker_lines("stats", verdict, UNICODE)[-1] == (
        f"overlapping operations 0 {UNICODE.dot} "
        f"availability during faults 0.037 {UNICODE.dot} outage 2.5 s"
    )


def test_many_unknown_outcomes_without_a_fault_draw_a_warning():
    known = [operation(at, "read") for at in range(10, 1010, 10)]
    timeouts = [
        operation(at, "write", outcome=Outcome.INFO, error="timeout")
        for at in range(2000, 2200, 10)
    ]
    [warning] = list_warnings(run_of([*known, *timeouts], []))
    assert warning.startswith(
        "20 of 120 outcomes are unknown without any fault, 20 of them with 't"
    )
    assert not list_warnings(run_of([*known, *timeouts], power_cut("n1", 1500, 1600)))
    assert not list_warnings(run_of([*known, *timeouts[:3]], []))
