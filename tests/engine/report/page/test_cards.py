"""Test the cards of anomalies on the page: what is merged, and whether time is drawn truly."""

import re
from dataclasses import replace

import pytest
from rich.console import Console

from splitbrain import catalog
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import Needs, Symptom, Tally
from splitbrain.core.journal import FaultState
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly, found_anomalies, invalid
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.page.cycle_graph import cycle_graph
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.page.drawing import Drawing
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.engine.store.needs_file import write_needs
from splitbrain.runs.simulate import simulate

MS = 1_000_000


def operation(number: int, begin_ms: int, end_ms: int | None, **fields: object) -> Operation:
    given: dict[str, object] = {"outcome": Outcome.OK, "f": "write", "argument": number}
    return Operation(
        process=number,
        session=number,
        invoke_index=10 * begin_ms,
        complete_index=None if end_ms is None else 10 * end_ms,
        start_ns=begin_ms * MS,
        end_ns=None if end_ms is None else end_ms * MS,
        **(given | fields),  # type: ignore[arg-type]
    )


def fault(begin_ms: int, end_ms: int) -> FaultLife:
    return FaultLife(
        id="f",
        kind="kill",
        state=FaultState.HEALED,
        begun_ns=begin_ms * MS,
        active_ns=begin_ms * MS,
        healed_ns=end_ms * MS,
    )


def test_faults_are_drawn_where_and_as_long_as_they_were():
    drawing = Drawing([operation(1, 0, 1000), operation(2, 7000, 8000)], 0)
    first, second, long = (
        drawing.fault(fault(*times)) for times in ((2000, 3000), (4000, 5000), (2000, 5000))
    )
    assert first["left"] + first["width"] <= second["left"]
    assert first["width"] == pytest.approx(second["width"], abs=1)
    assert long["width"] == pytest.approx(3 * first["width"], abs=2)
    assert drawing.fault(fault(9000, 9500)) is None


def test_a_long_gap_is_shortened_and_marked():
    drawing = Drawing([operation(1, 0, 1), operation(2, 2, 3), operation(3, 9000, 9001)], 0)
    texts = [mark["text"] for mark in drawing.axis()]
    assert len(drawing.breaks) == 1
    assert texts[:3] == ["0.000 s", "9.001 s", "≈"]
    assert drawing.operation(operation(1, 0, 1))["width"] > 3


@pytest.mark.parametrize("end_ms", [5, None])
def test_an_unknown_outcome_has_an_open_end(end_ms):
    unknown = operation(1, 1, end_ms, outcome=Outcome.INFO)
    drawing = Drawing([unknown, operation(2, 6, 9)], 0)
    place = drawing.operation(unknown)
    assert place["is_open"]
    assert place["left"] + place["width"] < 90
    assert not drawing.operation(operation(2, 6, 9))["is_open"]


def test_a_history_without_times_is_drawn_in_order():
    first = replace(operation(1, 1, 2), start_ns=0, end_ns=0)
    second = replace(operation(2, 3, 4), start_ns=0, end_ns=0)
    drawing = Drawing([first, second], None)
    assert drawing.operation(first)["left"] < drawing.operation(second)["left"]
    assert "no times" in drawing.axis()[0]["text"]


def test_a_shrunk_run_leads_with_its_kept_anomaly_its_picture_and_its_needs(samples, tmp_path):
    proof = {"node": "n2", "positions": {"<i>n1": 90, "n2": 9}}
    stuck = Anomaly(name="stuck-replica", explanation="n2 stays behind", evidence=(proof,))
    result = samples.found_invalid()
    result = replace(result, path=tmp_path, verdicts={**result.verdicts, "own": invalid([stuck])})
    write_needs(tmp_path, Symptom("own", stuck.name), Needs((), Tally(3, 3)))
    first = page(result).partition("<article")[2].partition("</article>")[0]
    assert "stuck, 81 behind</td>" in first
    assert "<i>" not in first
    assert "needs no fault" in first
    assert "suspected" not in first


@pytest.fixture(scope="module")
def skewed():
    return simulate(catalog.plan_of_bug(catalog.bug("write-skew"), seed=1))


@pytest.mark.thorough
def test_anomalies_that_are_alike_share_a_card(skewed):
    text = page(skewed)
    found = found_anomalies(skewed.verdicts)
    assert len(re.findall('<(?:article|section) class="card">', text)) == len(found)
    assert len(re.findall('<article class="card">', text)) == len({item.name for _, item in found})
    assert "<h3>G2-item (5 examples) " in text


@pytest.mark.thorough
def test_a_terminal_draws_the_cycle_too(skewed, capsys):
    show_result(Console(width=100), skewed)
    printed = capsys.readouterr().out
    assert re.search(r"╭▸ T1 .*\n.*↓ T1 read .*\n.*│  T2 .*\n.*╰── T2 read ", printed)


@pytest.mark.thorough
def test_edges_of_a_cycle_have_their_types(skewed):
    found = next(item for _, item in found_anomalies(skewed.verdicts) if item.name == "G2-item")
    assert found.edges == ("rw", "rw")
    graph = cycle_graph(found)
    assert [edge["type"] for edge in graph["edges"]] == ["rw", "rw"]
    assert [node["name"] for node in graph["nodes"]] == ["T1", "T2"]
    shown = result_as_json(skewed)["checkers"]["list-append"]["anomalies"]
    assert {step["type"] for item in shown for step in item["cycle"]} <= {
        "rw",
        "wr",
        "ww",
        "process",
        "realtime",
    }


@pytest.mark.thorough
def test_cycles_of_earlier_releases_are_drawn_without_types(skewed):
    found = next(item for _, item in found_anomalies(skewed.verdicts) if item.cycle)
    old = replace(found, edges=())
    text = page(replace(skewed, verdicts={"list-append": invalid([old])}))
    assert 'class="graph"' in text
