"""Test the final terminal report against golden files and control characters."""

import cProfile
import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import msgspec
import numpy as np
import pytest
from msgspec import structs
from rich.cells import cell_len

from splitbrain.catalog import CHECKERS
from splitbrain.core.columns import IntegerColumn, build_coded_column, build_column
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import NO_PROOF, At, Fault, ResolvedFault, Schedule
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, Note
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, figures, invalid, unknown, valid
from splitbrain.engine.report.checker_text import FIGURES_FOR_ALL
from splitbrain.engine.report.terminal.console import show_result

GOLDEN = Path(__file__).parent / "golden"
NASTY = "[red]x[/red]\x1b[31m\x9b2J\n\r\t\u202eevil\u2066\x00 \ud800" + "\u0301" * 9


def compare(name: str, text: str) -> None:
    """Hold a report against its picture; SPLITBRAIN_WRITE_GOLDEN=1 draws the picture anew."""
    path = GOLDEN / f"{name}.txt"
    if os.environ.get("SPLITBRAIN_WRITE_GOLDEN"):
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")
    assert text == path.read_text(encoding="utf-8")


def shown(samples, result: RunResult, width: int = 80, **options) -> str:
    console = samples.plain_console(width)
    show_result(console, result, **options)
    return samples.written(console)


def in_full(samples, result: RunResult, width: int = 80) -> str:
    return shown(samples, result, width, verbose=True)


def test_the_full_report_matches_its_golden_file(samples):
    compare("found_invalid-verbose", in_full(samples, samples.found_invalid()))


@pytest.mark.parametrize("name", ["found_invalid", "found_valid", "found_unknown", "failed"])
@pytest.mark.parametrize("width", [60, 80, 120])
def test_reports_match_the_golden_files(samples, name, width):
    text = shown(samples, getattr(samples, name)(), width)
    compare(f"{name}-{width}", text)
    assert "\x1b" not in text
    lines = text.splitlines()
    assert all(line == line.rstrip() for line in lines)
    assert all(cell_len(line) <= width or "splitbrain " in line for line in lines)


def test_fault_kinds_of_a_schedule_are_listed(samples):
    result = samples.found_valid()
    cut = Fault(id="a", kind="partition", start=At(1.0))
    paused = ResolvedFault(fault=structs.replace(cut, kind="pause"), nodes=("n1",))

    def headline(**given) -> str:
        text = in_full(
            samples, replace(result, plan=replace(result.plan, nemeses=(), **given)), 120
        )
        return next(line for line in text.splitlines() if " clients " in line)

    assert headline().endswith("no faults")
    assert headline(schedule=Schedule((cut,))).endswith("clients · partition")
    assert headline(schedule=Schedule((cut,)), resolved=(paused,)).endswith("clients · pause")


def test_colours_on_a_terminal(samples):
    console = samples.terminal_console()
    show_result(console, samples.found_invalid())
    compare("found_invalid-colours", samples.written(console))


def test_no_color_is_respected(samples):
    console = samples.terminal_console(no_color=True)
    show_result(console, samples.found_invalid())
    text = samples.written(console)
    assert "INVALID" in text
    assert not any(f"\x1b[{code}m" in text for code in (31, 32, 33, 35, 36))
    assert "\x1b[1;7m INVALID" in text or "\x1b[1m INVALID" in text


@pytest.mark.parametrize("verbose", [False, True])
def test_ascii_terminals_get_ascii(samples, verbose):
    console = samples.ascii_console()
    found = samples.found_invalid()
    show_result(console, replace(found, label="grüße …"), verbose=verbose)
    text = samples.written(console)
    assert "gr\\xfc\\xdfe \\u2026" in text
    assert "|- write 7 <- 5 --" in text


def test_the_reason_is_in_the_first_lines(samples):
    assert "Process 3 read 4" in in_full(samples, samples.found_invalid())[:400]
    unclear = shown(samples, samples.found_unknown())[:400]
    assert "interrupted" in unclear
    assert "linearizable: key 17: out of its budget" in unclear
    assert "the run failed: n3 died" in shown(samples, samples.failed())[:300]


def test_one_anomaly_is_explained_and_the_others_are_named_unless_verbose(samples):
    found = samples.found_invalid()
    assert "✗ raft: two-leaders" in shown(samples, found)
    assert "both leader" not in shown(samples, found)
    verbose = shown(samples, found, verbose=True)
    assert verbose.count("stale-read  linearizable") == 3
    assert "both leader" in verbose


def test_last_fault_before_an_anomaly_is_named(samples):
    found = samples.found_invalid()
    history = found.evidence.history
    late = [
        replace(item, start_ns=item.start_ns + 20 * samples.S, end_ns=samples.at(28.2))
        for item in history
    ]
    anomaly = Anomaly(name="stale-read", explanation="No.", operations=tuple(late))
    events = tuple((i, e) for i, e in found.evidence.faults if e.fault != "clock-1")
    result = replace(
        found,
        evidence=replace(found.evidence, faults=events),
        verdicts={"linearizable": invalid([anomaly])},
    )
    expected = "no fault was active; kill-1 on n2 n4 was healed 14.6 s before"
    assert expected in shown(samples, result)


def test_empty_result(samples):
    bare = RunResult(
        label="x", path=Path("x"), status=Status.UNKNOWN, verdicts={}, evidence=Evidence()
    )
    text = in_full(samples, bare)
    assert "nothing was checked" in text
    assert "no history" in text


def test_equal_notes_are_shown_once(samples):
    valid = samples.found_valid()
    notes = tuple((n, Note(text="a reply came late", time_ns=n, node="n1")) for n in range(7))
    text = in_full(samples, replace(valid, evidence=replace(valid.evidence, notes=notes)))
    assert text.count("a reply came late") == 1
    assert "n1: a reply came late (7 times)" in text


def test_first_notes_of_nodes_are_shown(samples):
    def noted(number):
        text = f"the daemon raft had died by itself{NASTY if number == 1 else ''}"
        return number, Note(text=text, time_ns=1, level="warning", node=f"n{number}")

    valid = samples.found_valid()
    notes = (*(noted(number) for number in range(1, 9)), (9, Note(text="of no node", time_ns=1)))
    text = in_full(samples, replace(valid, evidence=replace(valid.evidence, notes=notes)))
    assert "n5: the daemon raft had died by itself" in text
    assert "n6" not in text.split("checkers")[0]
    assert "and 3 more notes, in run.log" in text
    assert "of no node" not in text


def test_control_characters_in_notes_are_escaped(samples):
    result = replace(samples.found_valid(), notes=("the journal ends in 3 torn bytes", NASTY))
    text = shown(samples, result)
    assert "note: the journal ends in 3 torn bytes\n" in text
    assert "[red]x[/red]\\x1b[31m" in text
    assert "\x1b" not in text


def test_singular_nouns(samples):
    result = samples.found_valid()
    plan = replace(result.plan, node_count=1, concurrency=1)
    text = shown(samples, replace(result, plan=plan))
    assert "1 embedded node " in text
    assert " 1 client " in text


def test_a_history_without_operations(samples):
    empty = replace(samples.found_valid(), evidence=Evidence(history=History.of([]), faults=()))
    text = in_full(samples, empty)
    assert "  0 operations\n" in text
    assert "\nfaults" not in text


def test_outcomes_have_their_most_frequent_error(samples):
    def requested(position: int, outcome: Outcome, error: str | None = None) -> Operation:
        positions, times = (2 * position, 2 * position + 1), (position, position + 0.5)
        return samples.operation(position, "read", positions, times, outcome=outcome, error=error)

    refused = [requested(n, Outcome.FAIL, "\x1b[2Jno leader") for n in range(3)]
    others = [
        requested(3, Outcome.FAIL, "busy"),
        requested(4, Outcome.INFO, "late"),
        requested(5, Outcome.OK),
    ]
    found = samples.found_valid()
    history = History.of([*refused, *others])
    text = in_full(samples, replace(found, evidence=replace(found.evidence, history=history)))
    counts = r"6 operations: 1 ok, 4 refused (mostly: \x1b[2Jno leader), 1 outcome unknown"
    assert f"{counts} (mostly: late)" in " ".join(text.split())


def test_internal_figures_are_shown_only_with_verbose(samples):
    found = samples.found_invalid()
    for inner in ("route porcupine", "failed within bound 3", "highest term 6"):
        assert inner not in shown(samples, found)
        assert inner in shown(samples, found, verbose=True)
    foreign = replace(samples.found_valid(), verdicts={"mine": valid(route="north", detours=3)})
    assert "✓ mine: route north, detours 3" in shown(samples, foreign)


def test_every_built_in_checker_has_public_figures():
    assert set(FIGURES_FOR_ALL) == set(CHECKERS)


def test_command_for_a_checked_file(samples, tmp_path):
    path = tmp_path / "a history.edn"
    path.write_text("")
    text = shown(samples, replace(samples.found_valid(), path=path, plan=None))
    assert f"splitbrain show --html '{path}'" in text


def nasty_result(samples) -> RunResult:
    operation = samples.operation(
        1, NASTY, (1, 2), (0, 1), key=NASTY, argument=[NASTY], result={NASTY: 1}, node=NASTY
    )
    other = samples.operation(2, "read", (3, 4), (2, 3), key=NASTY, result="y" * 100_000)
    anomaly = Anomaly(
        name=NASTY,
        explanation=NASTY * 50,
        operations=(operation, other),
        evidence=({NASTY: NASTY, "node": NASTY}, NASTY, {"deep": [[[[[[[[NASTY]]]]]]]]}),
    )
    resolved = {"fault": {"params": {"shape": NASTY}}, "nodes": [NASTY], "detail": None}
    events = [
        FaultEvent(fault=NASTY, kind=NASTY, state=state, time_ns=samples.at(0), resolved=resolved)
        for state in ("injecting", "active")
    ]
    missed = FaultEvent(fault="m", kind=NASTY, state="missed", time_ns=samples.at(1), error=NASTY)
    return RunResult(
        label=NASTY,
        path=Path("/tmp") / NASTY.replace("\x00", ""),
        status=Status.INVALID,
        verdicts={
            NASTY: invalid([anomaly], **{NASTY: NASTY}),
            "u": unknown(NASTY, NASTY),
            "stats": valid(latency_ms={NASTY: {"p50": NASTY, "p95": True}}, odd=[NASTY]),
        },
        evidence=Evidence(faults=tuple(enumerate([*events, missed]))),
        plan=replace(samples.PLAN, nemeses=(NASTY,), cluster=NASTY, bug=NASTY),
        failure=NASTY,
    )


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize("width", [20, 60, 80, 200])
@pytest.mark.parametrize("verbose", [False, True])
def test_control_characters_from_nodes_are_escaped(samples, width, verbose):
    for console in (samples.plain_console(width), samples.ascii_console(width)):
        show_result(console, nasty_result(samples), verbose=verbose)
        text = samples.written(console)
        assert not set(text) & set("\x1b\x9b\x00\r\t\u202e\u2066\ud800")
        assert "[red]x[/red]" in text.replace("\n", "").replace(" ", "")
        assert text.count("\u0301") == 0 or "\u0301" * 3 not in text


def test_figure_names_are_not_shortened(samples):
    verdicts = {"stats": figures(availability_during_faults=0.5, operations_late_replies=1)}
    text = in_full(samples, replace(samples.found_valid(), verdicts=verdicts), 120)
    assert "availability during faults 0.5" in text


def test_long_failures_are_not_shortened(samples):
    failure = "; ".join(f"n{number}: the program sshd is missing" for number in range(50))
    text = shown(samples, replace(samples.failed(), failure=f"{failure}; see the doctor"))
    assert "see the doctor" in " ".join(text.split())


def test_markup_keeps_its_brackets_on_a_terminal(samples):
    console = samples.terminal_console(200, color_system=None)
    show_result(console, replace(samples.found_valid(), label="[bold]label[/bold] :smile:"))
    assert "[bold]label[/bold] :smile:" in samples.written(console)


def large_history(count: int) -> History:
    positions = np.arange(count, dtype=np.int64)
    return History(
        process=positions % 50,
        session=positions % 50,
        f=build_coded_column("read" for _ in range(count)),
        key=build_column([1] * count),
        argument=build_column([None] * count),
        result=build_column([1] * count),
        version=IntegerColumn(positions, np.zeros(count, np.bool_)),
        applied=np.ones(count, np.bool_),
        outcome=np.zeros(count, np.int8),
        invoke_index=positions * 2,
        complete_index=positions * 2 + 1,
        start_ns=positions,
        end_ns=IntegerColumn(positions + 1, np.ones(count, np.bool_)),
        node=build_coded_column(None for _ in range(count)),
        error=build_coded_column(None for _ in range(count)),
    )


@pytest.mark.thorough
def test_the_operations_of_a_large_proof_are_counted_and_not_each_drawn(samples):
    def count_calls(result: RunResult) -> int:
        """Unlike processor time, this does not depend on what else the machine does."""
        profile = cProfile.Profile()
        profile.runcall(shown, samples, result)
        return sum(function.callcount for function in profile.getstats())

    found = samples.found_invalid()
    many = tuple(
        samples.operation(n % 50, "read", (n * 2, n * 2 + 1), (n, n + 1), result=n)
        for n in range(20_000)
    )
    anomaly = Anomaly(name="stale-read", explanation="No.", operations=many)
    large = replace(
        found,
        evidence=replace(found.evidence, history=large_history(100_000)),
        verdicts={"linearizable": invalid([anomaly])},
    )
    text = shown(samples, large)
    # Passes over the operations take about 60 calls for each.
    assert count_calls(large) - count_calls(found) < 100 * len(many)
    assert "100,000 operations" in text
    assert re.search(r"and 19,9\d\d more", text)


def test_many_faults_are_counted_and_the_missed_ones_explained(samples):
    events = []
    for number in range(40):
        events += list(samples.fault(f"kill-{number}", "one", ["n1"], number, number + 0.5))
    events += list(samples.missed("kill-40", "nobody leads"))
    faults = tuple(enumerate(event for _, event in events))
    found = samples.found_valid()
    result = replace(found, evidence=replace(found.evidence, faults=faults))
    text = shown(samples, result)
    assert "40 faults took hold, 1 missed" in text
    assert "kill-40 missed: nobody leads" in text
    assert text.count("kill-") < 20
    assert shown(samples, result, verbose=True).count("kill-") > 40


def test_fault_without_proof_is_shown_as_unproved(samples):
    events = [event for _, event in samples.fault("own-1", "one", ["n1"], 1, 2)]
    events[2] = msgspec.structs.replace(events[2], proof=NO_PROOF)
    found = samples.found_valid()
    evidence = replace(found.evidence, faults=tuple(enumerate(events)))
    text = shown(samples, replace(found, evidence=evidence))
    assert "own-1 unproved: its inject gave no proof" in text


def test_many_reasons_are_counted(samples):
    reasons = unknown(*(f"reason {number}" for number in range(99)))
    result = replace(samples.found_unknown(), verdicts={"x": reasons})
    assert "reasons not shown; see --verbose" in shown(samples, result)
    assert "reason 98" in shown(samples, result, verbose=True)


def test_many_reasons_of_one_checker_do_not_hide_another_checker(samples):
    many = unknown(*(f"reason {number}" for number in range(99)))
    result = replace(samples.found_unknown(), verdicts={"x": many, "y": unknown("the cause")})
    assert "y: the cause" in shown(samples, result)


def test_expired_lease_is_not_a_missed_fault(samples):
    event = FaultEvent(fault="lease-n1", kind="lease", state="expired", time_ns=samples.at(4))
    found = samples.found_valid()
    result = replace(found, evidence=replace(found.evidence, faults=((1, event),)))
    text = in_full(samples, result)
    assert "lease ran out" in text
    assert "missed" not in text


SHOW_TO_NOBODY = """
import os, sys
from pathlib import Path
from rich.console import Console
from splitbrain.core.evidence import Evidence
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.terminal.console import show_result

read_end, write_end = os.pipe()
os.close(read_end)
os.dup2(write_end, 1)
result = RunResult(
    label="x", path=Path("x"), status=Status.VALID, verdicts={}, evidence=Evidence()
)
try:
    show_result(Console(), result)
except BrokenPipeError:
    sys.exit(77)
"""


@pytest.mark.thorough
def test_closed_pipe_does_not_exit_with_the_code_of_invalid():
    done = subprocess.run([sys.executable, "-c", SHOW_TO_NOBODY], check=False, timeout=60)
    assert done.returncode == 77
