"""Test that all reports of a run tell the same, and that a small terminal ends with the reason."""

import html
import re
import shlex
from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest
from msgspec import structs
from rich.cells import cell_len

from splitbrain import catalog
from splitbrain.core.evidence import Log
from splitbrain.core.journal import FaultState
from splitbrain.core.verdict import Anomaly, found_anomalies, invalid
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.log_excerpt import LINES_SHOWN, log_excerpt
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.exports.ci_files import CiFiles
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.pytest_plugin import Checked
from splitbrain.runs.simulate import simulate


@pytest.fixture(scope="module")
def stale():
    return simulate(catalog.plan_of_bug(catalog.bug("stale-read"), seed=1))


def shown(samples, result, **options) -> str:
    console = samples.plain_console(80)
    show_result(console, result, **options)
    return samples.written(console)


def worst(result) -> Anomaly:
    return found_anomalies(result.verdicts)[0][1]


def with_logs(result, **texts: str):
    logs = tuple(Log(node=node, daemon="db", text=text) for node, text in texts.items())
    return replace(result, evidence=replace(result.evidence, logs=logs))


@pytest.mark.thorough
def test_every_report_has_the_fault_and_the_leader_as_the_journal_has_them(
    samples, stale, tmp_path
):
    events = [event for _, event in stale.evidence.faults]
    (victim,) = next(event.resolved["nodes"] for event in events if event.resolved)
    active_ns = next(event.time_ns for event in events if event.state == FaultState.ACTIVE)
    at = f"{(active_ns - stale.evidence.phase_start_ns('main')) / 1e9:.3f} s"
    files = CiFiles(tmp_path / "summary.md", tmp_path / "junit.xml")
    files.take(stale, stale.path)
    files.write()
    value = result_as_json(stale)
    texts = {
        "terminal": shown(samples, stale),
        "verbose": shown(samples, stale, verbose=True),
        "pytest": Checked(stale).explanation,
        "page": html.unescape(re.sub(r"<[^>]*>", " ", page(stale))),
        "summary": files.summary.read_text(),
        "junit": ET.parse(files.junit).find(".//failure").text,
        "json": value["checkers"]["linearizable"]["anomalies"][0]["context"],
    }
    for name, text in texts.items():
        words = " ".join(text.split())
        assert f"{at} {victim} (leader) was cut off from" in words, name
        assert re.search(r"\d s n5 became leader", words), name
    for name in ("verbose", "page"):  # as a suspect, as a step, and in the table
        assert texts[name].count(at) >= 3, name
    (fault,) = value["faults"]
    assert (fault["nodes"], f"{fault['at_s']:.3f} s") == ([victim], at)
    assert [term["node"] for term in value["leaders"]] == [victim, "n5"]


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["0-60"])
@pytest.mark.parametrize("words", [0, 60, 240])
@pytest.mark.parametrize("operations", [0, 12])
def test_one_screen_has_the_anomaly_what_happened_and_the_commands(
    samples, stale, words, operations
):
    first = worst(stale)
    proof = [*first.operations, *list(stale.evidence.history)[:operations]]
    anomaly = replace(
        first,
        explanation="This read is stale. " + "word " * words,
        operations=tuple(sorted(proof, key=lambda item: item.invoke_index)),
    )
    other = Anomaly(name="two-leaders", explanation="Two.")
    verdicts = {**stale.verdicts, "linearizable": invalid([anomaly]), "raft": invalid([other])}
    text = shown(samples, replace(stale, verdicts=verdicts))
    assert len(text.splitlines()) <= 32
    in_order = "INVALID stale-read .* was cut off .* became leader .* answered the read .*├.*"
    assert re.match(f"{in_order} two-leaders .* next splitbrain shrink", " ".join(text.split()))


def test_a_shortened_explanation_keeps_its_hint(samples, stale):
    anomaly = replace(worst(stale), explanation='it read "a; b"; only one connection saw this')
    text = shown(samples, replace(stale, verdicts={"linearizable": invalid([anomaly])}))
    assert re.search(r"writing \d+; only one connection saw this", " ".join(text.split()))


def test_a_slow_injection_is_drawn_differently(samples, stale):
    write, read = worst(stale).operations
    middle_ns = (write.end_ns + read.start_ns) // 2
    faults = tuple(
        (index, structs.replace(event, time_ns=middle_ns) if event.state == "active" else event)
        for index, event in stale.evidence.faults
    )
    slow = replace(stale, evidence=replace(stale.evidence, faults=faults))
    assert "····" not in shown(samples, stale)
    assert re.search("cut-leader .*·≈?░", shown(samples, slow))
    assert 'class="injecting"' in page(slow)
    assert 'class="injecting"' not in page(stale)


def test_pytest_gets_the_anomaly_in_the_first_line_and_a_report_of_its_width(stale):
    checked = Checked(stale, (stale,), width=50)
    first, *lines = checked.explanation.splitlines()
    assert first.startswith("invalid: stale-read")
    assert repr(checked) == f"<Checked {first}>"
    assert max(cell_len(line) for line in lines if "splitbrain " not in line) <= 50


def test_the_logs_of_the_nodes_are_interleaved_from_the_fault_to_the_anomaly(samples, stale):
    fault_s = Account.of(stale.evidence).held[0].at_ns / 1e9
    long = "x" * 700 + "<b>end"
    result = with_logs(
        stale,
        n1=f"{fault_s - 0.5:.6f} too early\n{fault_s + 0.02:.6f} second\n900.000000 too late\n",
        n2=f"{fault_s + 0.01:.6f} first\n{fault_s + 0.03:.6f} {long}\n",
        n3="a log without times\n",
    )
    rows = log_excerpt(Account.of(result.evidence), worst(result))
    assert "was cut off" in rows[0].text
    assert [(row.source, row.text) for row in rows if row.source] == [
        ("n2", "first"),
        ("n1", "second"),
        ("n2", long),
        ("n3", "a log without times"),
    ]
    assert html.escape(long) in page(result)
    assert "logs from the fault to the anomaly" in shown(samples, result, verbose=True)


def test_of_long_logs_both_ends_are_shown(stale):
    fault_s = Account.of(stale.evidence).held[0].at_ns / 1e9
    text = "".join(f"{fault_s + number / 1e4:.6f} line {number}\n" for number in range(1, 1001))
    result = with_logs(stale, n1=text)
    texts = [row.text for row in log_excerpt(Account.of(result.evidence), worst(result))]
    assert {"line 1", "line 1000"} <= {*texts}
    assert sum(text.startswith("line ") for text in texts) == LINES_SHOWN
    assert any(text.startswith(f"({1000 - LINES_SHOWN} lines are left out") for text in texts)


def test_the_advice_for_a_checked_file_has_its_options(samples, stale, tmp_path):
    (path := tmp_path / "a history.edn").touch()
    checked = replace(stale, plan=None, path=path, check_options=("--initial", '""'))
    *_, last = shown(samples, checked).splitlines()
    assert shlex.split(last)[1:] == [
        "splitbrain",
        "check",
        str(path),
        "--initial",
        '""',
        "--minimize",
    ]
