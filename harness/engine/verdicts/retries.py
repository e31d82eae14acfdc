"""Points out that a user's client may have sent requests twice, if that would explain an anomaly.

Many client libraries retry after a connection breaks. The history then has one operation where the
server applied two. Nothing in the evidence proves that, so the verdict stays as it is.
"""

from collections.abc import Iterator

from splitbrain import catalog
from splitbrain.core.anomalies import anomaly_kind
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import found_anomalies


def warn_of_client_retries(result: RunResult) -> Iterator[str]:
    """Yield a warning if the worst anomaly is of a kind that retries cause, and follows a fault."""
    anomalies = found_anomalies(result.verdicts)
    if not anomalies or result.plan is None or catalog.is_builtin("system", result.plan.system):
        return
    _, anomaly = anomalies[0]
    if not (anomaly.operations and anomaly_kind(anomaly.name).from_retries):
        return

    seen_ns = max(operation.end_ns or operation.start_ns for operation in anomaly.operations)
    lives = fault_lives(result.evidence.faults)
    if any(life.took_hold and life.earliest_ns <= seen_ns for life in lives):
        yield (
            f"a request that is sent twice after a fault can also cause {anomaly.name}: if the "
            "client's library or a proxy retries, switch that off"
        )
