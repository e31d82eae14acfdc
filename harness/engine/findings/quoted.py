"""Finds the anomaly that a finding quotes in its stored run, so that all reports show the same."""

from splitbrain.analysis.suspects import earliest
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Failure, found_anomalies


def quoted_anomaly(run: RunResult, failure: Failure, explanation: str) -> Anomaly | None:
    """Return the anomaly with this explanation, or else the first with the name; None if none."""
    named = [
        anomaly
        for checker, anomaly in found_anomalies(run.verdicts)
        if Failure(checker, anomaly.name) == failure
    ]
    same = [anomaly for anomaly in named if anomaly.explanation == explanation]
    return earliest(same or named) if named else None
