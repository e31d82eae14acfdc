"""Finds a hunt's finding and its stored run by name, for the commands that take a run.

Each hunt leaves a summary, STORE/SYSTEM-WORKLOAD/seeds-TIME-ID.json. Its `failures` are the
findings, and the field `stored` of each has the paths of its runs, by seed. A name leads to the
latest finding whose run still exists, and from there to the result of shrinking that run, if any.
"""

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Symptom
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.findings.quoted import quoted_anomaly
from splitbrain.engine.store.needs_file import finished_shrink
from splitbrain.engine.store.run_archive import is_run_archive, unpack_run
from splitbrain.engine.store.run_directory import find_run
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary, read_summary

NAMES_SUGGESTED = 10


@dataclass(frozen=True, slots=True)
class StoredFinding:
    """A finding in the summary of a hunt. system: as the hunt's plan names it."""

    finding: HuntedFailure
    hunt: HuntSummary
    system: str
    store: Path

    @property
    def run(self) -> Path | None:
        """The directory of the run that the finding's report shows, if it still exists.

        The store may have been moved since the hunt, so only the last two parts of a recorded path
        are used: SYSTEM-WORKLOAD/TIME.
        """
        paths = (Path(path).parts[-2:] for path in self.finding.stored.values())
        return next((run for parts in paths if (run := self.store.joinpath(*parts)).is_dir()), None)

    def anomaly_in(self, run: RunResult) -> Anomaly | None:
        """Return the finding's anomaly in its run, which may show other findings too."""
        return quoted_anomaly(run, self.finding.failure, self.finding.explanation)

    def symptom_in(self, run: RunResult) -> Symptom | None:
        """Return the checker, the name and the signature of the finding's anomaly in its run."""
        anomaly = self.anomaly_in(run)
        return None if anomaly is None else Symptom(*self.finding.failure, anomaly.signature)


def findings_named(store: Path, name: str) -> Iterator[StoredFinding]:
    """Yield the findings with this name, the latest first.

    Variants are included. A variant is the part of a finding's runs with one suspected trigger.
    """
    for system, hunt in _hunts(store):
        variants = (variant for finding in hunt.failures for variant in finding.variants)
        for finding in (*hunt.failures, *variants):
            if name and finding.name == name:
                yield StoredFinding(finding, hunt, system, store)


def format_latest_finding_names(store: Path) -> str:
    """Return the names of the latest findings that are not accepted, for an error message."""
    findings = (finding for _, hunt in _hunts(store) for finding in hunt.failures)
    # A finding without a checker is a failure of the harness itself.
    names = (
        finding.name
        for finding in findings
        if finding.name and finding.checker and finding.accepted is None
    )
    return ", ".join([*dict.fromkeys(names)][:NAMES_SUGGESTED])


def resolve_finding_argument(store: Path, name: str | None) -> StoredFinding | None:
    """Return the finding that a command's argument names; None if it is an existing path."""
    if name is None or os.path.lexists(name) or os.path.lexists(store / name):
        return None
    return _latest(store, name)


def resolve_run_argument(store: Path, name: str | None) -> Path:
    """Return the run that the argument of a command means. Raises: UsageError.

    A run in a ZIP file is unpacked into the store.
    """
    if name is not None and is_run_archive(Path(name)):
        return unpack_run(Path(name), store).resolve()
    if finding := resolve_finding_argument(store, name):
        return _require_run(finding).resolve()
    try:
        return find_run(store, name)
    except UsageError as error:
        if name and "/" not in name and (names := format_latest_finding_names(store)):
            raise UsageError(str(error), advice=f"the latest findings are {names}") from error
        raise


def run_of_finding(store: Path, name: str) -> Path | None:
    """Return the run that the latest hunt with this finding replays; None if no hunt has it.

    Raises: UsageError if hunts have it, but none of its runs is in the store.
    """
    finding = _latest(store, name)
    return None if finding is None else _require_run(finding)


def _latest(store: Path, name: str) -> StoredFinding | None:
    """Return the latest finding with this name whose run is still stored.

    Hunts of different systems may use the same name. The newest finding decides which system is
    meant. If no finding of that system has a stored run, the newest is returned without one.
    """
    latest = None
    for finding in findings_named(store, name):
        latest = latest or finding
        if finding.run and finding.system == latest.system:
            return _after_shrinking(finding, finding.run)
    return latest


def _after_shrinking(original: StoredFinding, run: Path) -> StoredFinding:
    """Return a finding with its shrunk run, if it has been shrunk since the hunt."""
    finding = original.finding
    # A shrink is stored under its symptom: the checker and the anomaly (`finding.failure`), and
    # perhaps a signature, which tells one crash from another.
    for signature in (*finding.signatures, None):
        if shrunk := finished_shrink(original.store, run, Symptom(*finding.failure, signature)):
            path, measured = shrunk
            finding = structs.replace(
                finding,
                checker=measured.symptom.checker,
                anomaly=measured.symptom.anomaly,
                stored=dict.fromkeys(finding.stored, str(path)),
                needs=measured.needs,  # the faults that the failure needs
                why_not_shrunk=None,
            )
            return replace(original, finding=finding)
    return original


def _require_run(stored: StoredFinding) -> Path:
    if (run := stored.run) is None:
        raise UsageError(
            f"no run of the finding {stored.finding.name} is in {stored.store}",
            advice="`splitbrain hunt --known` repeats the plans of earlier findings",
        )
    return run


def _hunts(store: Path) -> Iterator[tuple[str, HuntSummary]]:
    """Yield the system and the summary of each hunt in a store, the latest first."""
    for file in sorted(store.glob("*/seeds-*.json"), key=_creation_order, reverse=True):
        try:
            plan, summary = read_summary(file)
        except UsageError:  # another summary may have the finding
            continue
        if isinstance(summary, HuntSummary):
            yield str(plan.get("system")), summary


def _creation_order(file: Path) -> tuple[str, int]:
    """Return a sort key for a file seeds-TIME-ID.json. TIME has only whole seconds."""
    return file.stem.split("-")[1], file.lstat().st_mtime_ns
