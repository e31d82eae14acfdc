"""Recognises failures that the findings on a database already explain."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Collection, Mapping

from splitbrain import catalog
from splitbrain.core.bug import KnownFinding
from splitbrain.core.evidence import VERSION, Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import MatchedFinding, Plan
from splitbrain.core.value import Value
from splitbrain.core.verdict import Failure, Verdict, found_anomalies

_VERSION = re.compile(r"\d+(?:\.\d+)+")


def known_findings(
    plan: Plan | None, verdicts: Mapping[str, Verdict], evidence: Evidence
) -> tuple[MatchedFinding, ...]:
    """Return the known findings that explain anomalies of a run."""
    failures = dict.fromkeys(Failure(name, item.name) for name, item in found_anomalies(verdicts))
    if plan is None or not failures:
        return ()
    faults = {life.kind for life in fault_lives(evidence.faults) if life.took_hold}
    names = {failure: finding_of(failure, plan, faults, evidence) for failure in failures}
    return tuple(
        MatchedFinding(
            name=finding.name,
            failures=tuple(str(failure) for failure in names if names[failure] == finding.name),
            claim=finding.claim,
            source=finding.source,
            avoided=how_to_avoid(finding),
            repaired_in=finding.repaired_in,
        )
        for finding in (catalog.findings() if any(names.values()) else ())
        if finding.name in names.values()
    )


def how_to_avoid(finding: KnownFinding) -> str | None:
    """Return how the options of a control differ that is valid under the same faults, if any."""
    alike = [
        other
        for other in catalog.findings()
        if (other.system, other.workload) == (finding.system, finding.workload)
    ]
    related = [other for other in alike if {*other.anomalies} & {*finding.anomalies}]
    for control in alike:
        # With these options the anomalies occur too; a control that has them checks for less.
        affected = [other.options for other in related if _kinds(other) <= _kinds(control)]
        is_same = control.node_count == finding.node_count and _kinds(finding) <= _kinds(control)
        if control.checker is None and is_same and control.options not in affected:
            own, other = finding.options, control.options
            added = {name: value for name, value in other.items() if own.get(name) != value}
            needed = own.keys() - other.keys() - {*finding.helping_options}
            ways = {"with": added, "without": {name: own[name] for name in sorted(needed)}}
            if text := " and ".join(f"{how} {_flags(its)}" for how, its in ways.items() if its):
                return text
    return None


def _flags(options: Mapping[str, Value]) -> str:
    texts = {name: v if isinstance(v, str) else json.dumps(v) for name, v in options.items()}
    return " ".join(f"--option {shlex.quote(f'{name}={text}')}" for name, text in texts.items())


def _kinds(finding: KnownFinding) -> set[str]:
    return {*finding.nemeses, *(finding.schedule.kinds if finding.schedule else ())}


def finding_of(
    failure: Failure, plan: Plan, faults: Collection[str], evidence: Evidence
) -> str | None:
    """Return the name of the known finding that explains a failure, or None.

    faults: the kinds of fault that were active in its run.
    """
    if not catalog.is_builtin("system", plan.system):
        return None
    found = [
        finding
        for finding in catalog.findings()
        if finding.system == plan.system
        and _is_affected(finding, str(evidence.facts.get(VERSION, "")))
        and not _is_prevented(finding, plan)
        and _is_logged(finding, evidence)
        and _explains(finding, failure, plan, faults)
    ]
    found.sort(key=lambda finding: finding.workload != plan.workload)
    return found[0].name if found else None


def _is_affected(finding: KnownFinding, version: str) -> bool:
    """Return whether a version may have the defect of a finding; an unknown one may."""
    if _is_at_least(version, finding.introduced_in) is False:
        return False
    for release in reversed(finding.repaired_in):
        series = release.rpartition(".")[0]
        if _is_at_least(version, series):
            return not _is_at_least(version, release)
    return True


def _is_at_least(version: str, release: str | None) -> bool | None:
    """Compare a reported version with a release, as "3.4.42" or "PostgreSQL 18.4", if possible."""
    if release is None:
        return None
    name, _, number = release.rpartition(" ")
    tested = _VERSION.search(version.partition(name)[2] if name else version)
    if tested is None:
        return None
    return [*map(int, tested[0].split("."))] >= [*map(int, number.split("."))]


def _is_prevented(finding: KnownFinding, plan: Plan) -> bool:
    """Return whether a plan has the options with which a control of the finding is valid."""
    return any(
        _has_options(plan.options, control) and not _has_options(finding.options, control)
        for control in catalog.findings()
        if control.checker is None
        and (control.system, control.workload) == (finding.system, finding.workload)
    )


def _has_options(options: Mapping[str, Value], finding: KnownFinding) -> bool:
    needed = finding.options.keys() - finding.helping_options
    return all(options.get(name) == finding.options[name] for name in needed)


def _is_logged(finding: KnownFinding, evidence: Evidence) -> bool:
    """Return whether the logs of a run show the cause of a finding, if it is one that is logged."""
    pieces = (piece for log in evidence.logs or () for piece in log.pieces())
    return finding.logged is None or any(finding.logged in piece for piece in pieces)


def _explains(finding: KnownFinding, failure: Failure, plan: Plan, faults: Collection[str]) -> bool:
    """Return whether a run with the options and faults of a finding failed in the same way."""
    if not _has_options(plan.options, finding):
        return False
    if finding.caused_by:
        if not {*finding.caused_by} & {*faults}:
            return False
    elif plan.node_count == 1 < finding.node_count:  # no replication and no failover
        return False
    kinds = _kinds(finding)
    if kinds and not faults:
        return False
    if {str(failure), f"{failure.checker}: *"} & {*finding.consequences}:
        return True
    is_same = (failure.checker, plan.workload) == (finding.checker, finding.workload)
    return is_same and failure.anomaly in finding.anomalies and kinds <= {*faults}
