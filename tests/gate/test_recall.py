"""Test when a failure counts as a released bug, and the table of `make recall`."""

from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.gate import recall
from splitbrain.gate.released_bugs import BUGS, ReleasedBug
from splitbrain.runs.execute import execute

BUG = ReleasedBug(
    number=1,
    system="raft",
    title="stale reads",
    source="https://example.org/1",
    affected="1.0",
    repaired="1.1",
    failures=("linearizable: stale-*",),
    miss="it needs a partition",
)


@pytest.fixture(scope="module")
def stale(tmp_path_factory):
    """A stored run with a stale read, in the store of a hunt of the affected release."""
    store = tmp_path_factory.mktemp("recall") / "raft-1.0-1"
    plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim")
    run = execute(plan, store=store, monitor=NullMonitor())
    (store / "done").touch()
    return run


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("changes", "fits"),
    [
        ({}, True),
        ({"failures": ("set: lost-element",)}, False),
        ({"says": "no such words"}, False),
        ({"has": ("^fault partition ", "^workload register$")}, True),
        ({"has": ("^fault power ",)}, False),
        ({"has": ("!^fault partition ",)}, False),
    ],
)
def test_a_failure_counts_only_under_the_circumstances_of_the_report(stale, changes, fits):
    assert replace(BUG, **changes).fits(stale) == fits


def table_of(monkeypatch, capsys, stale, bug, *arguments):
    monkeypatch.setattr(recall, "BUGS", (bug,))
    code = recall.main(["--jobs", "0", "--store", str(stale.path.parents[2]), *arguments])
    return code, capsys.readouterr().out


@pytest.mark.thorough
def test_a_release_that_was_not_hunted_is_not_called_clean(monkeypatch, capsys, stale):
    code, text = table_of(monkeypatch, capsys, stale, BUG, "--expect", "1")
    assert code == VALID
    assert "Found: 1 of 1 bugs" in text
    assert text.rstrip().endswith(", seed 1 | 1.1: not run |  |")


@pytest.mark.thorough
def test_a_miss_keeps_its_reason(monkeypatch, capsys, stale):
    other = replace(BUG, failures=("set: *",))
    code, text = table_of(monkeypatch, capsys, stale, other, "--expect", "1")
    assert code == INVALID
    assert text.rstrip().endswith("| it needs a partition |")


def test_an_accused_repaired_release_fails_the_measurement(monkeypatch, capsys, stale, tmp_path):
    page = tmp_path / "recall.md"
    page.write_text(f"before\n{recall.BEGIN}\nold\n{recall.END}\nafter\n")
    swapped = replace(BUG, affected="0.9", repaired="1.0")
    code, text = table_of(monkeypatch, capsys, stale, swapped, "--page", str(page))
    assert code == INVALID
    assert "| not run | 1.0: **accused** |" in text
    assert page.read_text() == f"before\n{recall.BEGIN}\n\n{text}\n{recall.END}\nafter\n"


def test_an_unknown_bug_is_refused():
    with pytest.raises(UsageError, match="there is no bug or system '9'"):
        recall.main(["--only", "9"])


def test_every_bug_is_of_a_shipped_database_and_says_what_a_miss_needs():
    assert len({bug.number for bug in BUGS}) == len(BUGS) == 24
    assert all(catalog.is_builtin("system", bug.system) for bug in BUGS)
