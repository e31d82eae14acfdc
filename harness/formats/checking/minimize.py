"""Stores, next to an invalid history, a minimal one that is invalid in the same way."""

import dataclasses
import time
from collections.abc import Sequence
from pathlib import Path

from splitbrain import catalog
from splitbrain.checkers.shared.compose import unwrap_limited
from splitbrain.checkers.shared.minimize import Minimum, minimize
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.run import MinimalHistory, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Checker, Status, Verdict
from splitbrain.formats.export import write_judged
from splitbrain.formats.header import Header
from splitbrain.user_code.calls import is_users

TIME_LIMIT_S = 60.0
"""Time limit for the search for one minimal history."""

CHECK_LIMIT_S = 10.0
"""Time limit for a single check during that search, for checkers that have a limit."""


def with_minimal_histories(result: RunResult, checkers: Sequence[Checker]) -> RunResult:
    """Return the result with a minimal history for each checker of histories with anomalies.

    Each is written as JSON Lines: into the directory of a run, or next to a file.
    """
    minimal_histories = []
    notes = list(result.notes)
    for checker in checkers:
        verdict = result.verdicts.get(checker.name)
        # `judges` is false for the verdicts of checkers that only collect statistics.
        if verdict is None or verdict.status is not Status.INVALID or not verdict.judges:
            continue

        obstacle = _explain_obstacle(checker)
        minimum = None if obstacle else _search(checker, verdict, result.evidence)
        if minimum is None:
            notes.append(
                obstacle
                or f"{checker.name}: not minimized: the history alone does not show the anomaly"
            )
            continue

        try:
            minimal_histories.append(_store_minimum(checker, minimum, result))
        except HarnessError as error:
            notes.append(f"{checker.name}: the minimal history was not stored: {error}")
    return dataclasses.replace(result, minimal=tuple(minimal_histories), notes=tuple(notes))


def _explain_obstacle(checker: Checker) -> str | None:
    """Return a note if a checker needs other evidence than the history, and else None."""
    other_needs = sorted(need.value for need in set(checker.needs) - {Need.HISTORY})
    if not other_needs:
        return None
    return (
        f"{checker.name}: not minimized: it needs more than the history: {', '.join(other_needs)}"
    )


def _search(checker: Checker, verdict: Verdict, evidence: Evidence) -> Minimum | None:
    deadline_s = time.monotonic() + TIME_LIMIT_S
    anomaly = _choose_smallest_anomaly(verdict.anomalies)
    return minimize(
        _with_shorter_limit(checker), evidence, anomaly, lambda: time.monotonic() < deadline_s
    )


def _choose_smallest_anomaly(anomalies: Sequence[Anomaly]) -> Anomaly:
    """Return the anomaly with the fewest operations among those named like the first one."""
    named = [anomaly for anomaly in anomalies if anomaly.name == anomalies[0].name]
    return min(named, key=lambda anomaly: len(anomaly.operations))


def _with_shorter_limit(checker: Checker) -> Checker:
    parameters = checker.parameters()
    limit = parameters.get("time_limit_s")
    is_builtin = catalog.is_builtin("checker", checker.name) and not is_users(
        unwrap_limited(checker)
    )
    if not isinstance(limit, (int, float)) or not is_builtin:
        return checker
    shorter: dict[str, Value] = {**parameters, "time_limit_s": min(limit, CHECK_LIMIT_S)}
    return catalog.checker(checker.name, shorter)


def _store_minimum(checker: Checker, minimum: Minimum, result: RunResult) -> MinimalHistory:
    path = _choose_path(result.path, checker.name)
    header = Header(facts=minimum.facts, checkers=((checker.name, checker.parameters()),))
    write_judged(path, minimum.history, header)
    assert result.evidence.history is not None
    return MinimalHistory(
        checker=checker.name,
        anomaly=minimum.anomaly,
        path=path,
        operations=tuple(minimum.history),
        total=len(result.evidence.history),
        is_minimal=minimum.is_minimal,
    )


def _choose_path(path: Path, checker: str) -> Path:
    name = "".join(char if char.isalnum() or char in "-_" else "_" for char in checker)
    if path.is_dir():
        return path / f"minimal.{name}.jsonl"
    return path.with_name(f"{path.stem}.minimal.{name}.jsonl")
