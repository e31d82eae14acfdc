"""Keeps explanations from naming a node that need not have seen the operation.

Checkers write "the read of key 3 on n2" from the history alone. Unless clients say who answered, n2
is only the node that the client was given: it may have asked any other.
"""

from dataclasses import replace

from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.evidence import Evidence
from splitbrain.core.verdict import Anomaly, Verdict


def reword_unconfirmed_servers(verdict: Verdict, evidence: Evidence) -> Verdict:
    """Return a verdict that says "(client of n2)" where "on n2" is not known."""
    has_one_node = evidence.expected is not None and len(evidence.expected.nodes) == 1
    if evidence.knows_servers or has_one_node or not verdict.anomalies:
        return verdict
    return replace(verdict, anomalies=tuple(map(_reword, verdict.anomalies)))


def _reword(anomaly: Anomaly) -> Anomaly:
    text = anomaly.explanation
    describe = Phrases().name
    for operation in anomaly.operations:
        if operation.node is not None:
            without_node = describe(replace(operation, node=None))
            text = text.replace(describe(operation), f"{without_node} (client of {operation.node})")
    return replace(anomaly, explanation=text)
