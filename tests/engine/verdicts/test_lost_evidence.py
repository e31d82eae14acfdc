"""A run that lost evidence is never valid: whatever is removed from it, and whoever looks at it."""

import json
import shutil
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

import pytest

from splitbrain import catalog
from splitbrain.cli.web.listing import Listing
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.exports.ci_files import CiFiles
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store import journal_file
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.runs import execute as execute_module
from splitbrain.runs.execute import execute

RANK = {Status.VALID: 0, Status.UNKNOWN: 1, Status.INVALID: 2}
QUIET = Plan(
    system="raft",
    workload="register",
    cluster="sim",
    node_count=3,
    time_limit_s=2.0,
    rate_hz=20.0,
    concurrency=3,
)
PLANS = {
    "raft": replace(QUIET, nemeses=("kill",), interval_s=2.0, time_limit_s=6.0, rate_hz=60.0),
    "store": replace(QUIET, system="store", workload="quorum-register"),
    "membership": replace(QUIET, system="membership", workload="membership"),
    "actors": replace(QUIET, system="actors", workload="ping-chains"),
    "stale-read": replace(
        catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim"), time_limit_s=4.0
    ),
    "forgotten-vote": catalog.plan_of_bug(catalog.bug("forgotten-vote"), seed=1, cluster="sim"),
}
IN_CI = {"raft", "store", "stale-read"}


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], RunResult]:
    """Return a function that gives a stored run of a plan; each is carried out once."""
    kept: dict[str, RunResult] = {}
    store = tmp_path_factory.mktemp("store")

    def find(name: str) -> RunResult:
        if name not in kept:
            kept[name] = execute(PLANS[name], store=store, monitor=NullMonitor())
        return kept[name]

    return find


def copy_without(run: Path, target: Path, *removed: str) -> Path:
    shutil.copytree(run, target)
    for name in removed:
        (target / name).unlink()
    return target


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(
            name,
            marks=[pytest.mark.slow("CI removes the files of three other runs")]
            * (name not in IN_CI),
        )
        for name in PLANS
    ],
)
def test_removing_a_file_never_makes_the_verdict_better(
    stored: Callable[[str], RunResult], tmp_path: Path, name: str
) -> None:
    whole = stored(name)
    expected = Status.INVALID if PLANS[name].bug else Status.VALID
    assert whole.status is expected, {k: v.reasons for k, v in whole.verdicts.items()}
    files = sorted(
        p.relative_to(whole.path).as_posix() for p in whole.path.rglob("*") if p.is_file()
    )
    assert {"journal", "checkers.json", "facts.json", "result.json"} <= {*files}
    for number, file in enumerate(files):
        run = copy_without(whole.path, tmp_path / str(number), file)
        if file == "journal":
            with pytest.raises(UsageError):
                check_path(run, CheckOptions())
            continue
        shown = show_path(run)
        assert shown.status is not Status.VALID or whole.status is Status.VALID, file
        checked = check_path(run, CheckOptions())
        assert RANK[checked.status] >= RANK[whole.status], file
        if file == "result.json":
            continue
        assert RANK[shown.status] >= RANK[whole.status], file
        is_evidence = file.startswith(("traces/", "logs/")) or file in (
            *("checkers.json", "facts.json"),
            *(["dumps.json"] if "dumps.json" in files else []),
        )
        if is_evidence and whole.status is Status.VALID:
            assert shown.status is Status.UNKNOWN, file
            assert checked.status is Status.UNKNOWN, file


@pytest.mark.thorough
@pytest.mark.parametrize("share", [0.2, 0.5, 0.99])
@pytest.mark.parametrize("name", ["store", "stale-read"])
def test_a_journal_that_was_cut_is_never_shown_as_valid(
    stored: Callable[[str], RunResult], tmp_path: Path, name: str, share: float
) -> None:
    whole = stored(name)
    run = copy_without(whole.path, tmp_path / "run")
    data = (run / "journal").read_bytes()
    (run / "journal").write_bytes(data[: int(len(data) * share)])
    shown = show_path(run)
    assert shown.status is (Status.INVALID if PLANS[name].bug else Status.UNKNOWN)
    reasons = [reason for verdict in shown.verdicts.values() for reason in verdict.reasons]
    assert "the end of the journal is missing" in reasons
    assert check_path(run, CheckOptions()).status is not Status.VALID


@pytest.mark.parametrize("share", [0.0, 0.5, 0.99])
def test_the_list_of_runs_never_shows_a_cut_journal_as_valid(
    stored: Callable[[str], RunResult], tmp_path: Path, share: float
) -> None:
    run = copy_without(stored("store").path, tmp_path / "family" / "run")
    assert [row["verdict"] for row in Listing(tmp_path).rows()] == ["valid"]
    data = (run / "journal").read_bytes()
    (run / "journal").write_bytes(data[: int(len(data) * share)])
    (row,) = Listing(tmp_path).rows()
    assert row["verdict"] == "unknown"
    assert row["found"] == ["missing: the end of the journal"]


@pytest.mark.thorough
@pytest.mark.parametrize("share", [0.3, 0.99])
@pytest.mark.parametrize("name", ["traces/n2.jsonl", "logs/n3/raft.log"])
def test_a_file_that_was_cut_between_two_lines_is_noticed(
    stored: Callable[[str], RunResult], tmp_path: Path, name: str, share: float
) -> None:
    run = copy_without(stored("raft").path, tmp_path / "family" / "run")
    lines = (run / name).read_bytes().splitlines(keepends=True)
    kept = lines[: int(len(lines) * share)]
    (run / name).write_bytes(b"".join(kept))
    before, after = (sum(map(len, part)) for part in (lines, kept))
    reason = f"{name} has {after} bytes instead of {before}"
    checker = "raft" if name.startswith("traces") else "logs"
    for result in (show_path(run), check_path(run, CheckOptions())):
        assert result.status is Status.UNKNOWN
        assert reason in result.verdicts[checker].reasons
        assert result.verdicts["linearizable"].status is Status.VALID
    (row,) = Listing(tmp_path).rows()
    assert row["verdict"] == "unknown"
    assert row["found"] == [reason]
    (run / "sizes.json").unlink()  # as in a run of an earlier release
    assert check_path(run, CheckOptions()).status is Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize("look", [show_path, lambda run: check_path(run, CheckOptions())])
def test_missing_evidence_is_named_in_every_output(
    stored: Callable[[str], RunResult], tmp_path: Path, look: Callable[[Path], RunResult]
) -> None:
    removed = ("traces/n2.jsonl", "logs/n3/raft.log")
    run = copy_without(stored("raft").path, tmp_path / "f" / "run", *removed)
    result = look(run)
    texts = "the trace of n2 is missing", "the log of raft on n3 is missing"
    files = CiFiles(tmp_path / "summary.md", tmp_path / "junit.xml")
    files.take(result, run)
    files.write()
    outputs = {
        "json": json.dumps(result_as_json(result)),
        "summary": (tmp_path / "summary.md").read_text(),
        "junit": (tmp_path / "junit.xml").read_text(),
        "page": execute_module_page(result),
    }
    for name, text in outputs.items():
        assert all(line in text for line in texts), name
    assert result.verdicts["raft"].status is Status.UNKNOWN
    assert result.verdicts["logs"].status is Status.UNKNOWN
    assert result.verdicts["linearizable"].status is Status.VALID
    (row,) = Listing(tmp_path).rows()
    assert row["verdict"] == "unknown"


def execute_module_page(result: RunResult) -> str:
    from splitbrain.engine.report.page.document import page

    return page(result)


@pytest.mark.thorough
def test_a_checker_that_does_not_need_lost_evidence_still_judges(
    stored: Callable[[str], RunResult], tmp_path: Path
) -> None:
    run = copy_without(stored("raft").path, tmp_path / "run", "traces/n2.jsonl")
    assert check_path(run, CheckOptions(checkers=("linearizable",))).status is Status.VALID
    assert check_path(run, CheckOptions(checkers=("raft",))).status is Status.UNKNOWN


@pytest.mark.thorough
@pytest.mark.parametrize("full_at", ["traces/n2.jsonl", "result.json", "report.html"])
def test_a_run_that_cannot_be_stored_is_not_valid_anywhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, full_at: str
) -> None:
    writing = RunDirectory.writing

    def refuse(run: RunDirectory, name: str) -> AbstractContextManager[BinaryIO]:
        if name == full_at:
            raise StoreError(f"cannot write {name}: No space left on device")
        return writing(run, name)

    with monkeypatch.context() as patch:
        patch.setattr(RunDirectory, "writing", refuse)
        result = execute(QUIET, store=tmp_path, monitor=NullMonitor())
    stored = json.loads((result.path / "result.json").read_text())
    checked, shown = check_path(result.path, CheckOptions()), show_path(result.path)
    for other in (result, checked, shown):
        assert other.status is Status.UNKNOWN
        assert full_at in (other.failure or "")
    assert stored["status"] == "unknown"
    assert result_as_json(result)["verdict"] == "unknown"
    (result.path / "result.json").unlink()
    assert check_path(result.path, CheckOptions()).status is Status.UNKNOWN
    assert {row["verdict"] for row in Listing(tmp_path).rows()} == {"unknown"}


@pytest.mark.thorough
@pytest.mark.parametrize("bug", [None, "stale-read"])
def test_a_journal_at_its_limit_is_judged_up_to_there(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bug: str | None
) -> None:
    monkeypatch.setattr(journal_file, "JOURNAL_LIMIT_BYTES", 400_000)
    plan = QUIET if bug is None else PLANS[bug]
    plan = replace(plan, time_limit_s=600.0, rate_hz=500.0)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    checked, shown = check_path(result.path, CheckOptions()), show_path(result.path)
    for found in (result, checked, shown):
        assert found.status is (Status.UNKNOWN if bug is None else Status.INVALID)
        assert "has reached its limit" in (found.failure or "")
        assert found.evidence.history is not None
        assert len(found.evidence.history) > 500
    assert bug or result.verdicts["linearizable"].status is Status.VALID


def test_evidence_is_stored_before_it_is_judged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def die(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(execute_module, "judge_outcome", die)
    with pytest.raises(KeyboardInterrupt):
        execute(QUIET, store=tmp_path, monitor=NullMonitor())
    (run,) = (path.parent for path in tmp_path.glob("*/*/journal") if not path.parent.is_symlink())
    assert check_path(run, CheckOptions()).status is Status.VALID
    assert show_path(run).verdicts["raft"].status is Status.VALID
