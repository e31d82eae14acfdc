"""The rows of the store's table, one for each run and campaign, cached until their files change.

A store has a folder, called a family, for each system and workload. It holds a directory for each
run, and a summary file for each campaign, which is a hunt or a series of seeds.

The browser asks for the table again and again. So each row is cached with the times and sizes of
its files, in memory and in an index file. The small structs below name only the fields of stored
files that the table needs.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from threading import Lock
from typing import Any, TypedDict

import msgspec

from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.cli.web.search import matcher
from splitbrain.core.errors import StoreError
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import chosen_settings
from splitbrain.engine.store.expected_files import SIZES, expected_files, lost_evidence
from splitbrain.engine.store.run_directory import COVERAGE, RunDirectory, is_under_way
from splitbrain.engine.store.summary_file import Summary

FileState = tuple[int, int] | None
"""The time of a file's last change, and its size; None if it is missing."""
Entry = os.DirEntry[str]

INDEX = ".index.json"
INDEX_FORMAT = 4
INDEX_OUTDATED_SHARE = 0.02
"""The index file is rewritten once more than this share of the rows is missing from it or outdated
in it."""
CALLS_PER_CHECK = 30
"""Each call of `rows` checks every run's directory for changes, but its files only once in this
many calls."""

_ITSELF = ""
"""Among the names of a row's files, this stands for the run's directory or the campaign's file."""

NOT_JUDGED = "not judged"
NAME_LIMIT = 80
LONG_TEXT_LIMIT = 300
FILE_LIMIT_BYTES = 256 * 1024 * 1024
ANOMALIES_SHOWN = 6


class _Anomaly(msgspec.Struct):
    name: str = ""


class _Verdict(msgspec.Struct):
    status: str = "unknown"
    judges: bool = True
    anomalies: list[_Anomaly] = []


class _Result(msgspec.Struct):
    """The fields of result.json that the table shows; the rest, which may be long, is skipped."""

    status: str = "unknown"
    label: str = ""
    failure: str | None = None
    verdicts: dict[str, _Verdict] = {}


class _Fault(msgspec.Struct):
    kind: str = ""


class _Schedule(msgspec.Struct):
    faults: list[_Fault] = []


class _ResolvedFault(msgspec.Struct):
    fault: _Fault


class _Script(msgspec.Struct):
    """The steps of a test, of which the table only needs to know that there are some."""


class _Plan(msgspec.Struct):
    system: str = ""
    workload: str = ""
    nemeses: list[str] = []
    cluster: str = ""
    node_count: int = 0
    time_limit_s: float = 0.0
    seed: int = 0
    bug: str | None = None
    test: str = ""
    options: dict[str, Any] = {}
    parameters: dict[str, Any] = {}
    cluster_options: dict[str, Any] = {}
    release: str | None = None
    schedule: _Schedule | None = None
    resolved: list[_ResolvedFault] | None = None
    script: _Script | None = None


class _Summary(Summary, frozen=True, kw_only=True):
    system: str | None = None
    """The name of a hunt's system."""


class _Campaign(msgspec.Struct):
    plan: _Plan = msgspec.field(default_factory=_Plan)
    summary: _Summary = _Summary(counts={}, failures=())


class Row(TypedDict):
    """A row of the table: a run, or a campaign of many seeds."""

    kind: str
    verdict: str
    counts: str
    """For a campaign: how many of its seeds have this verdict."""
    found: list[str]
    """The first few problems: missing evidence, an error of the harness, and anomalies."""
    system: str
    workload: str
    label: str
    """The system and workload as reports name them, separated by a space. The two fields above hold
    what the user typed, which may be file.py:Class."""
    test: str
    """pytest's id of the test that made the run, if any."""
    options: str
    faults: str
    bug: str
    cluster: str
    seed: str
    began: str
    family: str
    name: str
    matches: str
    """"yes", or "unknown" if it is not known whether a run matches the search."""


class _CachedRow(msgspec.Struct, array_like=True):
    """A row of the table, and the state of the files that it was made of.

    For a run the first of them is its directory, whose state changes when a file is added, replaced
    or deleted in it.
    """

    files: list[str]
    states: list[FileState]
    row: Row
    coverage: RunCoverage


class _Index(msgspec.Struct):
    """The rows of a store by their paths in it. Indexes of other formats are ignored."""

    format: int = 0
    rows: dict[str, _CachedRow] = {}


class Listing:
    """The rows of a store. A row is read again when one of its files has changed.

    The rows are also kept in a file, since reading them from thousands of runs takes seconds.
    """

    def __init__(self, store: Path) -> None:
        self._store = store
        self._cache: dict[str, _CachedRow] = {}
        self._lock = Lock()
        self._scan_count = 0
        self._unindexed_rows = 0
        """The number of rows that were read since the index was written."""

    def rows(self, search: str = "") -> Sequence[Row]:
        """Return a row for each run and each campaign that may match a search, the newest first."""
        matches = matcher(search)
        with self._lock:
            answers = [(row, matches(row, coverage)) for row, coverage in self._scan_store()]

        rows: list[Row] = []
        for row, is_match in answers:
            if is_match is None:
                rows.append({**row, "matches": "unknown"})
            elif is_match:
                rows.append(row)
        return sorted(rows, key=lambda row: str(row["began"]), reverse=True)

    def _scan_store(self) -> Iterable[tuple[Row, RunCoverage]]:
        """Return the row of each run and campaign, and what happened in it."""
        if not self._scan_count:
            index = _read_json(self._store / INDEX, _Index)
            self._cache = index.rows if index.format == INDEX_FORMAT else {}
        rows_by_path = {
            path: (row, coverage)
            for folder in self._families()
            for path, row, coverage in self._family_rows(folder)
        }
        self._scan_count += 1
        self._cache = {path: cached for path, cached in self._cache.items() if path in rows_by_path}
        if self._unindexed_rows > INDEX_OUTDATED_SHARE * len(rows_by_path):
            self._write_index()
        return rows_by_path.values()

    def run(self, family: str, name: str) -> Path | None:
        """Return the directory of a run in the store, None if there is no such run."""
        return self._find(_is_run, family, name)

    def campaign(self, family: str, name: str) -> Path | None:
        """Return the summary file of a campaign in the store, None if there is no such campaign."""
        return self._find(_is_campaign, family, name)

    def _find(self, is_wanted: Callable[[Entry], bool], family: str, name: str) -> Path | None:
        folders = (folder for folder in self._families() if folder.name == family)
        entries = (entry for folder in folders for entry in _scan(folder) if entry.name == name)
        return next((Path(entry) for entry in entries if is_wanted(entry)), None)

    def _families(self) -> Iterator[Entry]:
        if self._store.is_dir():
            yield from (entry for entry in _scan(self._store) if _is_folder(entry))

    def _family_rows(self, folder: Entry) -> Iterator[tuple[str, Row, RunCoverage]]:
        for number, entry in enumerate(_scan(folder)):
            path = f"{folder.name}/{entry.name}"
            cached = self._cache.get(path)

            # The first scan checks all files of every run. Each later scan does so for a different
            # one in `CALLS_PER_CHECK` runs, and checks only the directories of the others.
            is_check_due = (
                not self._scan_count or (number + self._scan_count) % CALLS_PER_CHECK == 0
            )
            if cached is None or not _is_current(cached, entry, is_due=is_check_due):
                cached = _read_row(entry)
                if cached is None:
                    continue
                self._cache[path] = cached

                # A run without a verdict may still change, and is no reason to rewrite the index.
                if cached.row["verdict"] != NOT_JUDGED:
                    self._unindexed_rows += 1
            row = cached.row
            if row["verdict"] == NOT_JUDGED and is_under_way(Path(entry)):
                row = {**row, "verdict": "running"}
            yield path, row, cached.coverage

    def _write_index(self) -> None:
        self._unindexed_rows = 0
        with suppress(StoreError):  # the index is only a cache, so the table works without it
            data = msgspec.json.encode(_Index(INDEX_FORMAT, self._cache))
            RunDirectory(self._store).write(INDEX, data)


def named(row: Row) -> Row:
    """Return a row for people to read, in which system and workload are named as in reports."""
    system, _, workload = row["label"].rpartition(" ")
    return {
        **row,
        "system": system or row["system"].rpartition(":")[2],
        "workload": workload or row["workload"].rpartition(":")[2],
    }


def _scan(folder: Path | Entry) -> Iterator[Entry]:
    with os.scandir(folder) as entries:
        yield from entries


def _is_folder(entry: Entry) -> bool:
    return entry.is_dir(follow_symlinks=False)


def _is_run(entry: Entry) -> bool:
    return _is_folder(entry) and Path(entry, "journal").is_file()


def _is_campaign(entry: Entry) -> bool:
    is_named = entry.name.startswith("seeds-") and entry.name.endswith(".json")
    return is_named and entry.is_file(follow_symlinks=False)


def _is_current(cached: _CachedRow, entry: Entry, *, is_due: bool) -> bool:
    """Return whether a row is up to date. is_due: check all of its files, not only the first."""
    files = cached.files if is_due else cached.files[:1]
    return all(
        _read_file_state(entry, file) == state
        for file, state in zip(files, cached.states, strict=False)
    )


def _read_file_state(entry: Entry, file: str) -> FileState:
    """Return the time of the last change of a file, and its size; None if it is missing."""
    path = entry.path if file == _ITSELF else f"{entry.path}/{file}"
    try:
        status = os.stat(path)  # noqa: PTH116 - called thousands of times
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size


def _read_row(entry: Entry) -> _CachedRow | None:
    """Read the row of a run or a campaign; return None for anything else."""
    path = Path(entry)
    if _is_campaign(entry):
        state = _read_file_state(entry, _ITSELF)
        return _CachedRow([_ITSELF], [state], _campaign_row(path), RunCoverage())
    if not _is_run(entry):
        return None
    expected = expected_files(path)
    names = [_ITSELF, "journal", "plan.json", "result.json", COVERAGE, SIZES]
    names += chain.from_iterable(expected)
    files = list(dict.fromkeys(names))

    # Take the states before reading, so that a change meanwhile is noticed next time.
    states = [_read_file_state(entry, file) for file in files]
    return _CachedRow(
        files, states, _run_row(path, expected), _read_json(path / COVERAGE, RunCoverage)
    )


def _run_row(run: Path, expected: Sequence[Sequence[str]]) -> Row:
    is_judged = (run / "result.json").is_file()
    result = _read_json(run / "result.json", _Result)
    plan = _read_json(run / "plan.json", _Plan)
    problems = [
        _shorten(f"{name}: {anomaly}")
        for name, verdict in result.verdicts.items()
        for anomaly in dict.fromkeys(item.name for item in verdict.anomalies)
    ]
    if result.failure:
        problems.insert(0, _shorten(result.failure))
    lost = [_shorten(line) for line in lost_evidence(run, expected)] if is_judged else []

    # A run whose evidence has gone missing can no longer be shown as valid.
    status = "unknown" if lost and result.status == "valid" else result.status
    return _row(
        run,
        plan,
        kind="run",
        verdict=_shorten(status) if is_judged else NOT_JUDGED,
        found=[*lost, *problems],
        seed=str(plan.seed),
        label=result.label,
    )


def _campaign_row(file: Path) -> Row:
    campaign = _read_json(file, _Campaign)
    summary = campaign.summary
    # Reversed, the statuses are ordered from the worst to the best.
    counts = {status.value: summary.counts.get(status, 0) for status in reversed(Status)}
    worst = next((word for word, count in counts.items() if count), "unknown")
    workload = campaign.plan.workload.rpartition(":")[2]
    total = sum(counts.values())
    first = campaign.plan.seed
    return _row(
        file,
        campaign.plan,
        kind="campaign",
        verdict=worst,
        label=f"{summary.system} {workload}" if summary.system else "",
        counts=f"{counts[worst]:,} of {total:,} {worst}",
        found=[_shorten(f"{kind.checker}: {kind.anomaly}") for kind in summary.failures],
        seed=f"{first} to {first + total - 1}" if total > 1 else str(first),
    )


def _row(
    path: Path,
    plan: _Plan,
    *,
    kind: str,
    verdict: str,
    found: list[str],
    seed: str,
    counts: str = "",
    label: str = "",
) -> Row:
    return {
        "kind": kind,
        "verdict": verdict,
        "counts": counts,
        "found": found[:ANOMALIES_SHOWN],
        "system": _shorten(plan.system),
        "workload": _shorten(plan.workload),
        "label": _shorten(label),
        "test": UNICODE.text(plan.test, LONG_TEXT_LIMIT),
        "options": UNICODE.text(" ".join(_list_options(plan)), LONG_TEXT_LIMIT),
        "faults": _shorten(", ".join(dict.fromkeys(_list_fault_kinds(plan, path)))),
        "bug": _shorten(plan.bug or ""),
        "cluster": _shorten(plan.cluster),
        "seed": seed,
        "began": _shorten(path.name.removeprefix("seeds-").partition("-")[0]),
        "family": path.parent.name,
        "name": path.name,
        "matches": "yes",
    }


def _list_options(plan: _Plan) -> Sequence[str]:
    """Return what the user has set, as NAME=VALUE.

    Nothing is listed for a run with a planted (deliberate) bug, since the bug sets many options.
    """
    if plan.bug is not None:
        return ()
    with_settings = Plan(
        system=plan.system,
        workload=plan.workload,
        options=plan.options,
        parameters=plan.parameters,
        cluster_options=plan.cluster_options,
    )
    release = [] if plan.release is None else [f"release={plan.release}"]
    return [*release, *chosen_settings(with_settings, UNICODE)]


def _list_fault_kinds(plan: _Plan, path: Path) -> Sequence[str]:
    """Return the kinds of a run's faults.

    They come from the first of these that the plan has: a test's steps (`script`), faults with
    their exact nodes (`resolved`), a schedule, or the nemeses from which faults are drawn.
    """
    if plan.script is not None:
        injected = _read_json(path / "resolved.json", list[_ResolvedFault])
        faults = [resolved.fault for resolved in injected]
    elif plan.resolved is not None:
        faults = [resolved.fault for resolved in plan.resolved]
    elif plan.schedule is not None:
        faults = plan.schedule.faults
    else:
        return plan.nemeses
    return [fault.kind.rpartition(":")[2] for fault in faults]


def _read_json[S](file: Path, kind: type[S]) -> S:
    """Read an untrusted file of the store; return an empty object if it is invalid."""
    try:
        if file.is_symlink() or file.stat().st_size > FILE_LIMIT_BYTES:
            return kind()
        return msgspec.json.decode(file.read_bytes(), type=kind)
    except OSError, msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return kind()


def _shorten(text: str) -> str:
    return UNICODE.text(text, NAME_LIMIT)
