"""The one anomaly that the reports of a run explain, and what shrinking has proved about it.

That anomaly is called the subject. Shrinking stores with its result which anomaly it preserved, and
which faults that anomaly needs.
"""

from splitbrain.core.errors import UsageError
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, found_anomalies
from splitbrain.engine.store.needs_file import StoredNeeds, read_needs


def subject_of(result: RunResult) -> Anomaly | None:
    """Return the worst anomaly, or for a shrunk run the one that shrinking has kept."""
    anomalies = [anomaly for _, anomaly in found_anomalies(result.verdicts)]
    stored = _stored_needs(result)
    kept = [item for item in anomalies if stored and item.name == stored.symptom.anomaly]
    return next(iter(kept or anomalies), None)


def subject_first(result: RunResult) -> list[tuple[str, Anomaly]]:
    """Return all anomalies with their checkers: the subject, and then the others by severity."""
    subject = subject_of(result)
    return sorted(found_anomalies(result.verdicts), key=lambda found: found[1] is not subject)


def needed_faults(result: RunResult, anomaly: Anomaly) -> str:
    """Return which faults an anomaly needs, in words; empty unless the run was shrunk for it."""
    stored = _stored_needs(result)
    return str(stored.needs) if stored and stored.symptom.anomaly == anomaly.name else ""


def _stored_needs(result: RunResult) -> StoredNeeds | None:
    try:
        return None if result.plan is None else read_needs(result.path)
    except UsageError:  # the report is still true without it
        return None
