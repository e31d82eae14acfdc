"""A pytest plug-in: for each run that a test stores, `check` must give the verdicts of the run.

After each test the new temporary folders are searched, so that runs of other processes count too.
Runs that the test has copied or damaged are left out, as are those whose checks were cut short.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from splitbrain.version import __version__

DEPTH = 5
LONGEST_JOURNAL = 10_000_000
"""In bytes. The tests of longer runs would take twice their time."""
LAST_FILE = "coverage.json"
JUDGED_FILES = ("journal", "plan.json", "checkers.json", "facts.json", "result.json")

_searched: set[str] = set()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item):
    """Compare before the fixtures end, while the test's patches still apply."""
    factory = getattr(item, "funcargs", {}).get("tmp_path_factory")
    if factory is None:
        return (yield)
    try:
        outcome = yield
    finally:
        with os.scandir(factory.getbasetemp()) as entries:
            new = {entry.path for entry in entries if not entry.is_symlink()} - _searched
        _searched.update(new)
    for folder in new:
        for run in filter(is_untouched, _runs_in(folder)):
            require_same_verdicts(run)
    return outcome


def is_untouched(run: Path) -> bool:
    """Return whether the files that are judged are still as the run has left them."""
    judged = [run / name for name in JUDGED_FILES]
    if not all(file.is_file() for file in (*judged, run / LAST_FILE)):
        return False
    judged += [*run.glob("*.jsonl"), *run.glob("dumps.json"), *run.glob("logs/**/*")]
    judged += run.glob("traces/*")
    ended_ns = (run / LAST_FILE).stat().st_mtime_ns
    return all(file.lstat().st_ctime_ns <= ended_ns for file in judged)


def require_same_verdicts(run: Path) -> None:
    """Assert that checking a run again gives the stored statuses, signatures and rules."""
    from splitbrain.engine.store.result_file import result_if_readable
    from splitbrain.formats.checking.check import CheckOptions, check_path

    stored = result_if_readable(json.loads((run / "result.json").read_bytes()))
    if stored is None or stored.version != __version__ or _was_cut_short(stored):
        return
    if (run / "journal").stat().st_size > LONGEST_JOURNAL:
        return
    checked = check_path(run, CheckOptions())
    if _under("missing-evidence", checked) > _under("missing-evidence", stored):
        return  # the test has deleted a file
    foreign = _under("foreign-checker", checked)
    before, now = _summary(stored, foreign), _summary(checked, foreign)
    assert now == before, f"check and run differ on {run}"
    assert foreign or checked.status == stored.status, f"check and run differ on {run}"


def _runs_in(top: str) -> Iterator[Path]:
    for folder, folders, files in os.walk(top):
        if "result.json" in files:
            yield Path(folder)
        if "pyvenv.cfg" in files or folder[len(top) :].count(os.sep) >= DEPTH:
            folders.clear()


def _was_cut_short(result) -> bool:
    texts = [one.text for one in result.rules if one.rule in ("not-checked", "undecided")]
    return any("interrupted" in text or "limit" in text for text in texts)


def _under(rule: str, result) -> set[str]:
    """Return the checkers to which a rule applied."""
    return {record.checker for record in result.rules if record.rule == rule}


def _summary(result, left_out: set[str]) -> dict[str, object]:
    return {
        name: (
            verdict.status,
            [(anomaly.name, anomaly.signature) for anomaly in verdict.anomalies],
            {record.rule for record in result.rules if record.checker == name},
        )
        for name, verdict in result.verdicts.items()
        if name.partition("#")[0] not in left_out
    }
