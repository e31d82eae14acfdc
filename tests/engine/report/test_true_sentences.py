"""Test that reports claim no more than the evidence has: of nodes, values, times and counts."""

import io
import json
from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console

from splitbrain.analysis.coverage.unusual_lines import comparable, log_forms
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.cli.web.listing import Listing, named
from splitbrain.core.clues import LogForms, OtherRuns
from splitbrain.core.evidence import LOG_LENGTHS, Evidence, ExpectedEvidence, Log
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.history import History
from splitbrain.core.journal import FaultState, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan
from splitbrain.core.value_sizes.translation import CORRUPT
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.clues import clues_of
from splitbrain.engine.report.explanation.operation_words import operation_sentence
from splitbrain.engine.report.explanation.what_happened import what_happened
from splitbrain.engine.report.fault_text import fault_cells
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.operation_text import counts_text
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.brief import brief_run
from splitbrain.engine.report.terminal.story import clue_blocks
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.runs.execute import execute

S = 10**9
PHASES = ((0, Phase(name="main", time_ns=0)), (99, Phase(name="collect", time_ns=20 * S)))
RUN = Evidence(phases=PHASES, faults=(), epoch_ns=1_767_225_600 * S)
ANY = Anomaly(name="x", explanation="x")
KILL = FaultLife(id="k", kind="kill", state=FaultState.HEALED, nodes=("n1",), begun_ns=S)


def op(second, f="read", **fields):
    return Operation(
        process=second,
        session=second,
        f=f,
        node="n2",
        invoke_index=2 * second,
        complete_index=2 * second + 1,
        start_ns=second * S,
        end_ns=second * S + 1000,
        **{"outcome": Outcome.OK, "key": 3, **fields},
    )


def logged(*lines):
    text = "".join(f"2026-01-01T00:00:{second:02}.500Z {line}\n" for second, line in lines)
    return replace(RUN, logs=(Log(node="n1", daemon="db", text=text),))


@pytest.mark.parametrize(("is_known", "where"), [(True, "on n2"), (False, "(client of n2)")])
def test_an_explanation_has_the_known_node_and_the_time_since_the_load_began(is_known, where):
    history = History.of([op(2, "write", argument=1), op(5, result=7)])
    evidence = replace(RUN, history=history, knows_servers=is_known)
    (found,) = judge_all([Linearizable()], evidence)["linearizable"].anomalies
    assert f"read of key 3 {where} returned 7 at 5.000 s" in found.explanation


def test_mostly_means_more_than_half():
    failed = [op(at, outcome=Outcome.FAIL, error=error) for at, error in enumerate("aabc")]
    history = History.of([*failed, op(5, error=f"{CORRUPT}cut"), op(6), op(7)])
    assert counts_text(history, UNICODE) == "7 operations: 3 ok, 4 refused (2 of them: a)"


def test_errors_are_counted_by_the_part_that_is_shown():
    errors = [f"{status} {'x' * 60} {at}" for at, status in enumerate([503, 503, 500, 502])]
    failed = [op(at, outcome=Outcome.FAIL, error=error) for at, error in enumerate(errors)]
    assert "(2 of them: 503 " in counts_text(History.of(failed), UNICODE)


def test_times_keep_their_origin_if_the_first_operation_of_a_file_is_not_checked(tmp_path):
    operations = [("wrte", 1, 0.5), ("write", 2, 0.75), ("read", 2, 2.0), ("read", 7, 4.0)]
    events = [
        {
            "process": 0,
            "type": kind,
            "f": f,
            "key": int(f == "wrte"),
            "value": value,
            "time": int(at_s * S) + after_ns,
        }
        for f, value, at_s in operations
        for kind, after_ns in (("invoke", 0), ("ok", 10**6))
    ]
    file = tmp_path / "history.jsonl"
    file.write_text("\n".join(map(json.dumps, events)))
    report = " ".join(brief_run(check_path(file, CheckOptions()), 100).split())
    assert "returned 7 at 3.500 s" in report
    assert "at 3.5 s" in report
    assert "times count from the first operation" in report


def test_the_number_that_stands_for_corrupt_bytes_was_not_returned():
    read = op(1, result=-1, error=f"{CORRUPT}unrecognized: key 3 has 9 bytes")
    for text in (Phrases().describe(read), operation_sentence(read, None)):
        assert text.endswith("returned corrupt data (recorded as -1)")


def test_operations_on_leases_are_told_in_words():
    revoked, read = op(1, "lease", argument=[4, True]), op(2, "leased", key="leased", result=[4])
    assert operation_sentence(revoked, "n1") == "n1 acknowledged the lease and revocation of item 4"
    assert "the lease of item 4" in operation_sentence(replace(revoked, argument=[4, False]), "n1")
    assert operation_sentence(read, "n1") == "n1 answered the read of the leased items with [4]"
    assert Phrases().name(read) == "process 2's read of the leased items on n2"


def test_a_missed_fault_was_only_attempted():
    assert Account(RUN, [KILL]).fault_text(KILL) == "a crash of n1 that was attempted at 1.000 s"


def test_a_leader_that_nobody_reported_is_assumed():
    kill = replace(KILL, shape="leader", active_ns=S, active=(1, 2))
    evidence = replace(RUN, expected=ExpectedEvidence(nodes=("n1", "n2")))
    assert "assumed leader" in fault_cells(kill, Account(evidence, [kill]), UNICODE)


def test_what_daemons_log_when_the_harness_stops_them_is_no_clue():
    evidence = logged((5, "FATAL bad page"), (20, "FATAL terminating connection"))
    assert [clue.text for clue in clues_of(evidence, ANY).logs] == ["FATAL bad page"]


def test_undated_lines_after_the_recorded_end_of_a_log_are_no_clue():
    flushed_late = "2026-01-01T00:00:05.500Z invalid index block"
    text = f"FATAL bad page\n{flushed_late}\n\nBusError: peer has left\n"
    evidence = replace(RUN, logs=(Log(node="n1", daemon="db", text=text),))
    assert len(clues_of(evidence, ANY).logs) == 3

    evidence = replace(evidence, facts={LOG_LENGTHS: {"n1/db": 1}})
    kept = ["FATAL bad page", "invalid index block"]
    assert [clue.text for clue in clues_of(evidence, ANY).logs] == kept
    assert [line.text for line, _ in Account.of(evidence).logs_before_teardown["n1"]] == kept


GRUMBLER = """
class Grumbler(MemorySystem):
    def daemons(self, node, topology):
        script = "trap 'echo BusError: gone; exit' TERM; echo invalid index; sleep 999 & wait"
        return [DaemonSpec(name="db", argv=("/bin/sh", "-c", script))]
"""


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_run_records_where_the_teardown_begins_in_an_undated_log(tmp_path):
    memory = Path(__file__).parents[2] / "testdata/plugins/memory.py"
    (tmp_path / "grumbler.py").write_text(memory.read_text() + GRUMBLER)
    plan = Plan(system=f"{tmp_path}/grumbler.py:Grumbler", workload="register", nemeses=())
    plan = replace(plan, cluster="embedded", node_count=1, time_limit_s=0.5)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    for evidence in (result.evidence, show_path(result.path).evidence):
        assert "BusError" in evidence.logs[0].text
        assert [clue.text for clue in clues_of(evidence, ANY).logs] == ["invalid index"]


def test_lines_are_not_compared_with_those_that_another_release_has_masked():
    evidence = logged((5, "FATAL bad page"))
    current = OtherRuns(failing=log_forms(evidence))
    assert comparable(evidence, current) == current
    assert comparable(evidence, OtherRuns(failing=LogForms(runs=2, later={1: 2}))) == OtherRuns()


@pytest.mark.parametrize("length", [60, 65, 66, 67, 120])
def test_a_path_in_a_log_line_is_never_broken(length):
    path = "/var/".ljust(length, "x")
    scene = Scene(Account.of(logged((5, f"FATAL cannot open {path} now"))), UNICODE, 80)
    console = Console(file=io.StringIO(), width=80)
    console.print(*clue_blocks(ANY, scene), crop=False)
    assert path in console.file.getvalue()


def test_a_wrong_total_comes_with_the_interrupted_changes_of_its_key():
    cut = {"outcome": Outcome.INFO, "argument": 4}
    audit = op(5, "audit", result=1)
    orders = [op(1, "order", key=9, **cut), op(2, "order", **cut), op(3, "order", **cut)]
    evidence = replace(RUN, history=History.of([*orders, audit, op(6, "order", **cut)]))
    assert what_happened(Account.of(evidence), replace(ANY, operations=(audit,)))[-1].text == (
        "2 earlier operations on that key had an unknown outcome, first order(4) at 2 s"
    )


def test_an_account_has_both_sides_of_a_conflict_between_records():
    records = tuple(
        {"node": node, "event": "commit", "wall_ns": RUN.epoch_ns + at * S}
        for at, node in enumerate(["n1", "n2", "n2", "n1"])
    )
    steps = what_happened(Account.of(RUN), replace(ANY, evidence=records))
    assert [step.node for step in steps if step.record] == ["n1", "n2", "n1"]


def test_the_list_of_runs_names_a_system_as_its_report_does(tmp_path):
    run = tmp_path / "a-a" / "20260101T000000-0000"
    run.mkdir(parents=True)
    (run / "journal").touch()
    (run / "plan.json").write_text(json.dumps({"system": "a.py:S", "workload": "a.py:W"}))
    (run / "result.json").write_text(json.dumps({"label": "shop checkout"}))
    (row,) = Listing(tmp_path).rows("system:shop")
    assert (row["system"], named(row)["system"]) == ("a.py:S", "shop")
