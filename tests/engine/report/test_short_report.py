"""The default report stays within its rows, whatever it has to tell, and says what to do next."""

import re
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.text import Text

from splitbrain.core.clues import Clue, Clues
from splitbrain.core.evidence import Evidence
from splitbrain.core.findings import Needs, Symptom, Tally
from splitbrain.core.history import History
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, Status, invalid, unknown, valid
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.brief import rows_of
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.engine.store.needs_file import write_needs

LONG = "several well-chosen words " * 60


def shown(samples, result, **options) -> str:
    console = samples.plain_console(80)
    show_result(console, result, **options)
    return samples.written(console)


def crowded(samples, status, verdict):
    """Return a result with too much of everything."""
    faults = [it for n in range(30) for _, it in samples.fault(f"k{n}-1", "one", ["n1"], n / 9, 9)]
    return samples.result(
        status,
        verdicts={"first": verdict} | {f"checker-{n}": valid(reads=n) for n in range(30)},
        evidence=replace(samples.evidence(), faults=tuple(enumerate(faults))),
        plan=replace(samples.PLAN, bug=None, options={f"option_{n}": LONG for n in range(20)}),
        warnings=tuple(f"careful {n} {LONG}" for n in range(20)),
        notes=tuple(f"assumed {n} {LONG}" for n in range(20)),
    )


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("proof", ["operations", "records", "cycle", "nothing"])
def test_any_anomaly_takes_32_rows_at_most(samples, proof):
    operations = tuple(
        samples.operation(n, "txn", (2 * n, 2 * n + 1), (n, n + 1), argument=[["w", n, LONG]])
        for n in range(40)
    )
    fields = {
        "operations": {"operations": operations},
        "records": {"evidence": tuple({"node": "n1", f"f{n}": LONG} for n in range(40))},
        "cycle": {"operations": operations, "cycle": tuple((n, LONG) for n in range(40))},
        "nothing": {},
    }
    anomalies = [Anomaly(name=f"odd-{n}", explanation=LONG, **fields[proof]) for n in range(20)]
    text = shown(samples, crowded(samples, Status.INVALID, invalid(anomalies)))
    assert rows_of(text.splitlines(), 80) <= 32
    parts = ("INVALID  odd-0", "\nseveral", "✗ first: odd-0, odd-1", "warning: careful 0", "\nnext")
    assert sorted(parts, key=text.index) == [*parts]


@pytest.mark.parametrize(
    ("verdict", "rows"), [(valid(), 15), (unknown(*(f"{n}, {LONG}" for n in range(20))), 32)]
)
def test_other_verdicts_keep_their_limit_and_their_warnings(samples, verdict, rows):
    text = shown(samples, crowded(samples, verdict.status, verdict))
    assert rows_of(text.splitlines(), 80) <= rows
    assert "warning: careful 0" in text
    assert "19 warnings not shown" in text


def test_the_worst_fault_takes_no_row_from_a_crowded_valid_report(samples, monkeypatch):
    result = crowded(samples, Status.VALID, valid())
    describe = "splitbrain.engine.report.terminal.short_report.describe_worst_fault"
    monkeypatch.setattr(describe, lambda *_: None)
    other_lines = shown(samples, result).splitlines()

    monkeypatch.setattr(describe, lambda *_: "worst fault kill-1")
    lines = shown(samples, result).splitlines()
    assert sorted(lines) == sorted([*other_lines, "worst fault kill-1"])


@settings(max_examples=40)
@given(st.lists(st.text("ab-/語", min_size=1, max_size=8)), st.integers(24, 50), st.integers(1, 4))
def test_a_paragraph_breaks_no_word_and_shows_where_it_was_cut(words, width, rows):
    lines = Screen(width, UNICODE).paragraph(" ".join(words), rows, label=Text("  "))
    assert rows_of([line.plain for line in lines], width) == len(lines) <= rows
    kept = " ".join(line.plain for line in lines).split()
    assert kept in (words, [*words[: len(kept) - 1], "…"])


def test_the_timeline_shows_an_outage_above_its_fault(samples):
    times_ms = [ms for ms in range(0, 32_000, 40) if not 8000 <= ms < 16_000]
    history = History.of(samples.operation(0, "read", (ms, ms + 1), (ms, ms)) for ms in times_ms)
    faults = tuple(enumerate(it for _, it in samples.fault("kill-1", "all", ["n1"], 8, 15.9)))
    evidence = Evidence(history=history, faults=faults, phases=samples.evidence().phases)
    text = shown(samples, replace(samples.found_valid(), evidence=evidence))
    bars, lane = re.search(r"(  throughput .*)\n(  kill .*)", text).groups()
    assert re.search("[▇█]( +)[▇█]", bars).span(1) == re.search("░+", lane).span()
    assert bars.endswith("max 26/s")


def test_a_story_keeps_its_fault_when_rows_are_scarce(samples):
    for rows in range(21, 26):
        assert re.search(
            "was hit by|were killed", shown(samples, samples.found_invalid(), rows=rows)
        )


def test_a_crowded_report_keeps_the_clue_about_a_truncated_file(samples, monkeypatch):
    clue = Clue(nodes=("n1",), text="/data/log shrank from 900 to 0 bytes", time_ns=None)
    monkeypatch.setattr(Scene, "clues", lambda *_: Clues(files=(clue,)))
    result = crowded(samples, Status.INVALID, samples.found_invalid().verdicts["linearizable"])
    text = shown(samples, result)
    assert clue.text in text
    assert rows_of(text.splitlines(), 80) <= 32


def test_the_title_has_options_and_parameters(samples):
    plan = replace(samples.PLAN, bug=None, options={"mode": "lazy"}, parameters={"held_ms": 2000})
    result = replace(samples.found_valid(), plan=plan)
    assert shown(samples, result).splitlines()[1].endswith("seed 42  mode=lazy  held_ms=2000")
    assert "mode=lazy held_ms=2000" in page(result)


def test_an_unknown_run_says_what_to_change(samples):
    verdict = Rule.TOO_LITTLE_LOAD.apply(valid(), "0 operations succeeded")
    result = samples.result(Status.UNKNOWN, verdicts={"stats": verdict}, rules=verdict.rules)
    assert "help  raise --time-limit or --rate" in shown(samples, result)
    assert "help " not in shown(samples, replace(result, rules=()))


def test_the_anomalies_of_a_users_checker_are_counted_exactly(samples):
    verdicts = {"jobs": invalid([Anomaly(name="lost-job", explanation="Gone.")] * 90)}
    text = shown(samples, samples.result(Status.INVALID, verdicts=verdicts))
    assert f"lost-job {UNICODE.times}90  raft" in text


def test_a_shrunk_run_explains_what_was_kept_and_suspects_nothing(samples, tmp_path):
    needs = Needs((), Tally(3, 3))
    write_needs(tmp_path, Symptom("raft", "two-leaders"), needs)
    result = replace(samples.found_invalid(), path=tmp_path)
    text = shown(samples, result)
    assert text.startswith("\n INVALID  two-leaders")
    assert "next  splitbrain new test" in text
    for report in (text, shown(samples, result, verbose=True), page(result)):
        assert str(needs) in " ".join(report.split()).partition("suspected, not tested")[0]


@pytest.mark.parametrize("shape", ["nodes", "majority"])
def test_a_fault_on_one_node_is_named_by_that_node(samples, shape):
    result = samples.found_invalid()
    faults = tuple(enumerate(it for _, it in samples.fault("kill-1", shape, ["n3"], 1, 20)))
    text = shown(samples, replace(result, evidence=replace(result.evidence, faults=faults)))
    assert re.search("kill-1 +░ n3 ░", text)
