"""Test the Markdown summary, JUnit, plot and trace files."""

import itertools
import json
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from splitbrain.core.evidence import Evidence
from splitbrain.core.exit_code import FAILED, INVALID, UNKNOWN, VALID, code_by_policy
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.exports.ci_files import CiFiles
from splitbrain.engine.report.exports.plot import write_plot
from splitbrain.engine.report.exports.trace_file import trace_events, write_trace


@pytest.fixture
def files(tmp_path: Path, samples) -> CiFiles:
    found = CiFiles(tmp_path / "summary.md", tmp_path / "junit.xml")
    for result in (samples.found_valid(), samples.found_invalid(), samples.found_unknown()):
        found.take(result, result.path)
    found.write()
    return found


def test_summary_has_failures_and_commands_to_repeat_them(files, samples):
    text = files.summary.read_text()
    assert text.startswith("### ❌ splitbrain: 1 valid, 1 invalid, 1 unknown")
    assert "Process 3 read 4 from key 7" in text
    assert f"`splitbrain run --replay {samples.PATH}`" in text
    assert "├" in text  # the drawing
    assert "no fault of the kind 'pause'" in text


def test_junit_counts_invalid_as_failures_and_unknown_as_errors(files):
    suite = ET.parse(files.junit).getroot()
    assert suite.attrib | {"tests": "3", "failures": "1", "errors": "1"} == suite.attrib
    sorts = [[part.tag for part in case] for case in suite]
    assert sorts == [[], ["failure"], ["error"]]
    assert "stale-read" in suite[1][0].text
    assert "--replay" in suite[1][0].text


def test_histories_with_the_same_name_are_separate_junit_cases(samples, tmp_path):
    """CI systems take cases of the same name for one, and all of Jepsen's are history.edn."""
    files = CiFiles(None, tmp_path / "junit.xml")
    for folder in "ab":
        path = Path("store", folder, "history.edn")
        files.take(samples.result(samples.Status.VALID, plan=None, path=path), path)
    files.write()
    names = [case.attrib["name"] for case in ET.parse(files.junit).getroot()]
    assert names == ["store/a/history.edn", "store/b/history.edn"]


def test_foreign_markup_is_escaped(samples, tmp_path):
    files = CiFiles(tmp_path / "summary.md", tmp_path / "junit.xml")
    files.take(samples.result(samples.Status.UNKNOWN, label="<img src=x>\x00|*a*", plan=None), None)
    files.write()
    assert r"\<img src=x\>" in files.summary.read_text()
    assert ET.parse(files.junit).getroot()[0].attrib["classname"] == "<img src=x>\\x00|*a*"


@pytest.mark.parametrize(
    ("codes", "required", "code"),
    [
        ([VALID, VALID, INVALID], "all", INVALID),
        ([VALID, VALID, INVALID], "most", VALID),
        ([VALID, INVALID, UNKNOWN], "most", INVALID),
        ([VALID, INVALID], "most", INVALID),
        ([INVALID, VALID, INVALID], "any", VALID),
        ([INVALID, UNKNOWN], "any", INVALID),
        ([VALID, FAILED], "any", FAILED),
        ([], "any", UNKNOWN),
    ],
)
def test_required_number_of_valid_runs(codes, required, code):
    assert code_by_policy(codes, required) == code


def test_slices_of_one_track_never_overlap(samples):
    """Perfetto drops those that do."""
    tracks: dict[tuple, list] = {}
    for event in trace_events(samples.found_invalid()):
        if event["ph"] == "X":
            track = tracks.setdefault((event["pid"], event["tid"]), [])
            track.append((event["ts"], event["ts"] + event["dur"]))
    assert len(tracks) >= 5
    for slices in tracks.values():
        slices.sort()
        assert all(end <= begin for (_, end), (begin, _) in itertools.pairwise(slices))


@pytest.mark.thorough
def test_trace_and_plot_have_valid_formats(samples, tmp_path):
    write_trace(samples.found_invalid(), tmp_path / "run.json")
    names = {
        event["name"] for event in json.loads((tmp_path / "run.json").read_text())["traceEvents"]
    }
    assert "write 7 ← 4" in names
    write_plot(samples.found_invalid(), tmp_path / "run.svg")
    assert ET.parse(tmp_path / "run.svg").getroot().tag.endswith("svg")


def test_warnings_of_valid_runs_are_reported(tmp_path):
    result = RunResult(
        label="raft register",
        path=tmp_path,
        status=Status.VALID,
        verdicts={},
        evidence=Evidence(),
        warnings=("86 of 200 planned faults were missed",),
    )
    files = CiFiles(tmp_path / "s.md", tmp_path / "j.xml")
    files.take(result, None)
    files.write()
    for name in ("s.md", "j.xml"):
        assert result.warnings[0] in (tmp_path / name).read_text()
