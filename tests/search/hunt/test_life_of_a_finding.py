"""Follows one failure of a planned hunt through every command that deals with it.

All outputs must agree with the journal on faults, nodes, times and counts. The system loses all its
data in each power cut, so nothing depends on luck. An overloaded machine can leave a passing run
without a verdict, so the test asserts what the outputs agree on, and not how many runs counted.
"""

import html
import json
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from splitbrain.cluster.embedded.disk import disk_reason
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.engine.store.journal_file import read_journal
from splitbrain.engine.store.needs_file import read_needs
from splitbrain.engine.store.summary_file import read_summary

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.skipif(disk_reason() is not None, reason=str(disk_reason())),
]
SETTINGS = """
system = "unsynced.py"
nodes = 1
nemesis = "power"
rate = 50
[hunt]
workload = "set"
time-limit = 4
workers = 1
fail-fast = true
no-shrink = true
"""
FILE = "/var/lib/unsynced/elements"


@dataclass(frozen=True)
class PowerCut:
    """A fault as the journal has it. Times count from the start of the load."""

    begun_s: float
    proved_s: float
    bytes_before: int | None


def power_cuts(run: Path) -> list[PowerCut]:
    records = read_journal(run / "journal")
    origin_ns = next(it.time_ns for it in records if isinstance(it, Phase) and it.name == "main")
    events = [record for record in records if isinstance(record, FaultEvent)]
    begun_ns = {it.fault: it.time_ns for it in events if it.state is FaultState.INJECTING}
    held = [event for event in events if event.state is FaultState.ACTIVE]
    assert {(event.kind, *event.proof) for event in held} == {("power", "n1")}
    return [
        PowerCut(
            (begun_ns[event.fault] - origin_ns) / 1e9,
            (event.time_ns - origin_ns) / 1e9,
            event.proof["n1"].get("shortened", {}).get(FILE, [None])[0],
        )
        for event in held
    ]


def call(*words: str, codes: tuple[int, ...] = (VALID,), cwd: str = ".") -> str:
    done = subprocess.run(
        [sys.executable, "-m", *words], capture_output=True, text=True, cwd=cwd, check=False
    )
    assert done.returncode in codes, done.stdout + done.stderr
    return done.stdout


def flat(text: str) -> str:
    """Return a report without its line breaks, and without the escapes of Markdown."""
    return " ".join(text.replace("\\", "").split())


def text_of_page(page: Path) -> str:
    return flat(html.unescape(re.sub("<[^>]*>", " ", page.read_text())))


def advised(report: str, purpose: str) -> list[str]:
    return shlex.split(re.search(f"^{purpose}  +(.*)$", report, re.MULTILINE)[1])


def newest_summary() -> Path:
    return max(Path("store").glob("*-hunt/seeds-*.json"), key=lambda file: file.stat().st_mtime)


def assert_tells_of_a_cut(report: str, cuts: list[PowerCut]) -> None:
    """Each time at which a report lets the power fail is within a fault of the journal."""
    told = re.findall(r"([\d.]+) (m?s) n1 lost power", report)
    assert told
    for number, unit in told:
        at_s = float(number) / (1000 if unit == "ms" else 1)
        assert any(cut.begun_s - 0.001 <= at_s <= cut.proved_s + 0.001 for cut in cuts)
    sizes = re.findall(rf"{FILE} had ([\d,]+) bytes before the power cut", report)
    assert sizes
    assert {int(size.replace(",", "")) for size in sizes} <= {cut.bytes_before for cut in cuts}


@pytest.mark.slow("CI has the outputs about findings one by one, and replays one on hosts")
def test_all_outputs_about_a_finding_agree_with_the_journal(tmp_path, monkeypatch, repository):
    monkeypatch.chdir(tmp_path)
    shutil.copy(repository / "tests/testdata/plugins/unsynced.py", ".")
    Path("splitbrain.toml").write_text(SETTINGS)

    # The hunt: its terminal, its page, and its files for CI.
    files = ("--summary", "hunt.md", "--junit", "hunt.xml")
    terminal = call("splitbrain", "hunt", "--for", "10m", *files, codes=(INVALID,))
    _, summary = read_summary(summary_file := newest_summary())
    (finding,) = summary.failures
    (run,) = map(Path, finding.stored.values())
    cuts = power_cuts(run)
    runs = [journal.parent for journal in Path("store").glob("*-set/*/journal")]
    assert json.loads((run / "plan.json").read_text())["scenarios"]
    assert (summary.runs, summary.faults) == (len(runs), {"power": len(cuts)})
    assert not re.search("design|leader|failover|partition", terminal)  # of a single node
    steps = call(*advised(terminal, "show"))
    page, folder = summary_file.with_suffix(".html"), Path(finding.claim)
    assert advised(terminal, "page") == [str(page)]
    assert advised(steps, "report") == [str(folder)]
    reports = {
        "show": flat(call("splitbrain", "show", str(summary_file))),
        "page": text_of_page(page),
        "markdown": flat(Path("hunt.md").read_text()),
        "junit": flat(ET.parse("hunt.xml").find("testcase/failure").text),
        "folder": flat((folder / "README.md").read_text()),
    }
    for name, report in reports.items():
        assert_tells_of_a_cut(report, cuts)
        for line in (finding.explanation, *finding.happened):
            assert flat(line) in report, name
        assert f"{finding.name}: in 1 of {len(runs)} run" in report or name == "folder"
        assert "no elements found (" in report, name
    # The terminal has a shorter sentence in place of the checker's explanation.
    lost_element = re.search(r"misses (\d+),", finding.explanation)[1]
    assert f"after the add of {lost_element} had been acknowledged" in flat(terminal)
    assert "n1 lost power" in terminal
    assert "not for production" not in terminal  # its banner
    assert 'class="bars"' in page.read_text()
    for link in re.findall('href="([^"#]*)"', page.read_text()):
        assert (page.parent / link).is_file()

    # The folder for maintainers.
    assert (folder / "run/journal").read_bytes() == (run / "journal").read_bytes()
    assert re.search(rf"and {len(cuts)} faults? took hold", reports["folder"])
    transcript = (folder / "transcript.txt").read_text()
    times_s = [*map(float, re.findall(r"([\d.]+) s  FAULT power on n1", transcript))]
    for at_s, cut in zip(times_s, cuts, strict=True):
        assert cut.begun_s - 0.001 <= at_s <= cut.proved_s + 0.001
        assert f"a power cut of n1 at {at_s:.3f}" in reports["folder"]
    assert "no elements found" in (folder / "logs/n1-set.log").read_text()

    # Shrinking, by the command that the hunt advises.
    limits = ("--workers", "2", "--time-limit", "55", "--verbose")
    shrinking = call(*advised(steps, "shrink"), *limits, codes=(INVALID,))
    *_, shrunk = advised(shrinking, "again")
    needs, (cut,) = read_needs(Path(shrunk)).needs, power_cuts(Path(shrunk))
    assert [(fault.kind, fault.nodes) for fault in needs.faults] == [("power", 1)]
    assert str(needs) in flat(shrinking)
    assert str(needs).startswith("needs") == (needs.is_decided and needs.without_faults.runs > 0)
    outcomes = re.findall(
        r"candidate \d+: (0 faults|1 fault \(power\)),.* of load: (.*)", shrinking
    )
    assert needs.with_faults.failed <= outcomes.count(("1 fault (power)", finding.anomaly))
    assert needs.without_faults.runs <= outcomes.count(("0 faults", f"no {finding.anomaly}"))
    assert needs.with_faults.failed == needs.with_faults.runs > needs.without_faults.failed == 0
    assert_tells_of_a_cut(
        flat(call("splitbrain", "show", shrunk, "--verbose", codes=(VALID, INVALID))), [cut]
    )

    # The written test fails, also from another directory.
    written = call(*advised(steps, "test"), "--to", "tests/found")
    assert str(needs) in written
    assert "shrinking" not in written  # the name of the finding now means its shrunk run
    tested = call("pytest", "-p", "no:cacheprovider", codes=(1,), cwd="tests/found")
    assert f"still there: {finding.failure}" in tested

    # `--known` repeats it until it is accepted.
    call("splitbrain", "hunt", "--known", "--for", "10m", codes=(INVALID,))
    _, summary = read_summary(newest_summary())
    (again,), (rechecked,) = summary.failures, summary.rechecked
    assert (again.name, again.known, rechecked.runs) == (finding.name, True, 1)
    assert_tells_of_a_cut(
        text_of_page(newest_summary().with_suffix(".html")),
        power_cuts(Path(*again.stored.values())),
    )
    call(*advised(steps, "accept"))
    call("splitbrain", "hunt", "--known", "--for", "1s", codes=(VALID, 2))
    _, summary = read_summary(newest_summary())
    assert not summary.rechecked
    assert {item.accepted for item in summary.failures} <= {"TEXT"}
