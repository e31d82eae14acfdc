"""Recovers fields that the stored runs of earlier releases lack, from the words of their reports.

These phrases are those of 0.9.0 and before, and do not change with today's wording.
"""

from splitbrain.core.verdict import Anomaly, OutageScope


def infer_outage_scope(anomaly: Anomaly) -> OutageScope:
    """Return the scope of an outage that has operations, but no `scope`."""
    text = anomaly.explanation
    f = anomaly.operations[0].f
    return OutageScope(
        kind=f if text.startswith(f"no {f} succeeded") else None,
        is_of_one_key=" succeeded on the key " in text,
        is_since_healing=text.startswith("nothing succeeded"),
    )
