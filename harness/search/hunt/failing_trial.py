"""Stores and shrinks a failing run of a hunt.

Simulated runs are not stored as they happen, so a failing one is first repeated to get its files.
Other runs are in the store already. Either way the result is a `StoredFailure`: the shrunk run, or
else the original one, with the reason in `why_not` if shrinking has failed.

A `Failure` is just the names of a checker and an anomaly. An `Incident` groups the anomalies of one
run that seem to have one cause, each as a `Symptom`. Shrinking performs many runs, and those that
fail in another way are returned as `other_failures`.
"""

from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Failure
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.findings.matching import find_recurring_symptom
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs.execute import execute
from splitbrain.shrinking.stored_run import shrink


def record_and_shrink(plan: Plan, symptom: Symptom, limit_s: float) -> StoredFailure:
    """Repeat a failing simulated run, and shrink it within a time limit.

    Both runs are returned as copies: the store may be on another machine.
    """
    with TemporaryDirectory(prefix="splitbrain-hunt-") as folder:
        original = execute(plan, store=Path(folder), monitor=NullMonitor())
        shrunk = shrink_stored(plan, symptom, limit_s, original.path)
        # The two paths are the same if the run could not be shrunk.
        paths = dict.fromkeys((original.path, shrunk.path))
        return replace(shrunk, copies=tuple(map(RunCopy.of, paths)))


def record_unshrunk(plan: Plan) -> StoredFailure:
    """Repeat a failing simulated run, and return it as a copy for the store."""
    with TemporaryDirectory(prefix="splitbrain-hunt-") as folder:
        path = execute(plan, store=Path(folder), monitor=NullMonitor()).path
        return StoredFailure(plan=plan, path=path, copies=(RunCopy.of(path),))


def shrink_stored(
    plan: Plan, symptom: Symptom, limit_s: float, path: Path, pool: Pool | None = None
) -> StoredFailure:
    """Shrink a stored run that failed, within a time limit. plan: the plan of the run."""
    if not symptom.checker:  # no checker has reported it, so it is an error of the run itself
        return StoredFailure(plan=plan, path=path, why_not="the harness itself failed")

    other_failures: list[Path] = []
    try:
        shrunk = shrink(
            path,
            store=path.parents[1],
            monitor=NullMonitor(),
            symptom=symptom,
            pool=pool,
            time_limit_s=limit_s,
            other_failure=other_failures.append,
        )
    except UsageError as error:
        # `shrink` has refused the run. Its message becomes the reason, without the long path.
        why_not = str(error).replace(str(path), "it")
        return StoredFailure(
            plan=plan, path=path, why_not=why_not, other_failures=tuple(other_failures)
        )
    except KeyboardInterrupt:
        return StoredFailure(plan=plan, path=path, why_not="interrupted", interrupted=True)

    assert shrunk.result.plan is not None
    # Each count is a pair of the numbers before and after shrinking.
    counts = {"faults": shrunk.faults}
    # On real nodes the clients are not reproducible, so the plan has no list of their operations.
    if shrunk.result.plan.operations is not None:
        counts |= {"operations": shrunk.operations, "nodes": shrunk.nodes}

    preserved = Failure(shrunk.checker, shrunk.anomaly)
    return StoredFailure(
        needs=shrunk.needs,  # which faults the failure was shown to need
        incident=_find_incident(shrunk.result, preserved, symptom),
        other_failures=tuple(other_failures),
        plan=shrunk.result.plan,
        path=shrunk.result.path,
        counts=counts,
        interrupted=shrunk.interrupted,
    )


def _find_incident(shrunk: RunResult, preserved: Failure, original: Symptom) -> Incident | None:
    """Return the incident of a shrunk run that has the failure which shrinking has preserved.

    If there are several, prefer one that shows the original symptom again.
    """
    candidates = [
        incident
        for incident in split_into_incidents(shrunk)
        if any(symptom.failure == preserved for symptom in incident.symptoms)
    ]
    for incident in candidates:
        if find_recurring_symptom(original, triggers=(), seen=incident) is not None:
            return incident
    return candidates[0] if candidates else None
