"""Reports begin with the reason for a verdict, and stay short where people read only the end."""

import io
import os
import re
import shlex
import subprocess
import sys
from dataclasses import replace

import pytest
from failing_runs import LOCAL_READS, POWER, crash, hunted, run
from msgspec import structs
from rich.console import Console

from splitbrain.analysis.coverage import summary as coverage
from splitbrain.cli.main import run_command
from splitbrain.cli.web.summary_page import campaign_page
from splitbrain.core.code_coverage import CodeCoverage, CoveredFunction
from splitbrain.core.verdict import Status, unknown, valid
from splitbrain.engine.report.findings import entry_of
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.terminal.brief import ROWS, brief_hunt, brief_run, rows_of
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.engine.report.terminal.listing import show_runs
from splitbrain.engine.store.summary_file import SummaryFile

STALE = LOCAL_READS[0]
NOISY = replace(STALE, warnings=tuple(f"trace {number} {'x ' * 200}" for number in range(16)))


def printed(show, *values, **options):
    console = Console(file=io.StringIO(), width=80)
    show(console, *values, **options)
    return console.file.getvalue()


def crashes(count):
    return hunted([run(POWER, crash(f"panic, in f{number}", 21)) for number in range(count)])


def test_warnings_are_labelled_counted_and_follow_the_anomaly():
    for text in (printed(show_result, NOISY), page(NOISY), brief_run(NOISY, 80)):
        assert text.index("stale-read") < text.index("warning: trace 0") < text.index("trace 0")
    assert "warnings not shown; see --verbose" in printed(show_result, NOISY)
    assert "warning: trace 15" in printed(show_result, NOISY, verbose=True)


def test_a_warning_does_not_repeat_the_reason_and_no_path_is_broken():
    path = "/a-long/folder" * 9
    why = f"see {path} for more"
    result = replace(STALE, status=Status.UNKNOWN, verdicts={"a": unknown(why)}, warnings=(why,))
    for text in (printed(show_result, result), brief_run(result, 80)):
        assert (text.count(path), text.count("warning")) == (1, 0)


def test_the_runs_of_a_finding_need_not_all_have_its_anomaly():
    alone = structs.replace(crashes(1).summary().failures[0], run_count=3)
    joined = structs.replace(alone, also=("values: corrupt-value",))
    assert entry_of(alone, 4).title.endswith("in 3 of 4 runs")
    assert entry_of(joined, 4).title.endswith("in 3 of 4 runs, counting related anomalies")


def test_a_list_of_runs_breaks_no_path_or_name():
    name, found = "seeds-" + "1" * 80, "recovery: no-recovery"
    row = {"matches": "yes", "counts": "", "verdict": "invalid", "family": "a-hunt", "seed": "1000"}
    row |= {"test": "t.py::test_it", "options": "size=3", "bug": "", "faults": "kill"}
    lines = printed(show_runs, [row | {"name": name, "found": [found]}]).splitlines()
    plan = "t.py::test_it · size=3 · faults: kill"
    assert lines[1:] == [f"invalid  a-hunt/{name}  1000  {found}  {plan}"]


def test_a_brief_report_counts_what_it_leaves_out(tmp_path):
    text = brief_hunt(crashes(30).summary(), tmp_path, 66)
    assert rows_of(text.splitlines(), 66) <= ROWS
    assert "findings not shown" in text


def test_the_page_of_a_hunt_begins_with_verdict_findings_and_what_held(tmp_path):
    passing = replace(
        STALE, status=Status.VALID, verdicts={"set": valid(), "linearizable": valid()}
    )
    vacuous = replace(STALE, status=Status.UNKNOWN, verdicts={"bank": valid()})
    hunt = hunted([passing, passing, vacuous, STALE], tmp_path)
    situations = [coverage.Covered("crash", "the node", "serving", 1)]
    tested = coverage.Tested(situations=situations, may_have_leader=False)
    summary = structs.replace(hunt.summary(), tested=tested, system="shop")
    assert summary.held == {"set": 2}
    (file := SummaryFile(tmp_path, hunt.plan_for_summary)).write(summary)
    text = campaign_page(file.path).partition("<body>")[2]
    parts = (
        '"badge">invalid',
        "shop hunt",
        "stale-read",
        "set: in 2 runs",
        '"><summary>Situations',
    )
    assert sorted(parts, key=text.index) == [*parts]
    assert not [word for word in ("design", "leader", "failover") if word in text]


def test_a_hunt_that_has_not_ended_is_not_valid():
    summary = structs.replace(hunted([]).summary(), exit_code=0)
    assert summary.status is Status.UNKNOWN
    assert structs.replace(summary, ended="time is up").status is Status.VALID


def test_what_every_start_runs_is_not_listed_as_never_run():
    names = ("main", "main.main", "kv::main", "a.org/kv.init.0", "main.(*Log).init", "remain")
    functions = tuple(CoveredFunction(name, "", 9, frozenset({0})) for name in names)
    assert [it.name for it in CodeCoverage(functions).never_ran()] == [*names[-2:]]


@pytest.mark.thorough
def test_commands_take_the_name_of_a_finding(tmp_path, monkeypatch, capsys):
    def output(line, code):
        assert run_command(shlex.split(line)) == code
        return capsys.readouterr().out

    monkeypatch.chdir(tmp_path)
    hunt = (
        "hunt --workload register --nemesis kill --checker raft --nodes 3 --time-limit 4 --rate 40"
    )
    ending = output(
        f"""{hunt} --option 'bugs=["early-apply"]' --seed 1 --workers 1 --fail-fast --no-shrink""",
        1,
    )
    name = ending.split()[-1]
    assert f"splitbrain new test {name}\n" in output(f"show {name}", 0)
    for command in ("check", "run --replay", "shrink"):
        assert "INVALID" in output(f"{command} {name}", 1)
    assert "written" in output(f"export {name} --to history.edn", 0)
    assert "not tested" not in output(f"show {name}", 0)
    written = output(f"new test {name}", 0)
    assert "wrote test_" in written
    assert "shrinking" not in written
    run_command(["show", "misspelt"])
    assert f"the latest findings are {name}" in capsys.readouterr().err


FAILING_CASE = """
import logging

def test_it(splitbrain):
    for number in range(99):
        print("noise", number)
        logging.warning("noise")
    run = splitbrain.run(cluster="sim", bug="stale-read")
    assert run.valid, run.explanation
"""


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_failing_case_prints_35_lines_at_most_and_the_explanation_first(tmp_path):
    (tmp_path / "test_it.py").write_text(FAILING_CASE)
    command = [sys.executable, "-m", "pytest", "-q", "--color=no", "--basetemp=temporary"]
    variables = os.environ | {"COLUMNS": "80", "CI": "true"}
    done = subprocess.run(
        command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
    )
    suite_table = re.compile(r"^=+ splitbrain =+\n.*?index\.html\n", re.DOTALL | re.MULTILINE)
    lines = suite_table.sub("", done.stdout).splitlines()[1:]
    assert rows_of(lines, 80) <= 35
    assert lines[2].startswith("invalid: stale-read")
    assert "test_it.py:9: assert run.valid, run.explanation" in lines
    assert "noise 98" in (tmp_path / "temporary/failed0/output.txt").read_text()
