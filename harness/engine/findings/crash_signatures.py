"""Makes the checkers that see one crash agree on its signature and its message.

A signature is a short text that identifies a crash across runs. A daemon that crashes and stays
down is reported twice, by the checkers `logs` and `recovery`. With different signatures, a hunt
would count two findings.
"""

from collections.abc import Mapping
from dataclasses import replace

from splitbrain.core.findings import (
    FORMER_SIGNATURE,
    OTHER_SIGNATURES,
    former_signature,
    list_signatures,
)
from splitbrain.core.verdict import Anomaly, Verdict


def with_logged_signatures(verdicts: Mapping[str, Verdict]) -> Mapping[str, Verdict]:
    """Return verdicts in which a daemon that stays down has the signature of its `crash-in-log`.

    Only the checker of logs knows which lines a system declares as alarming or ordinary.
    """
    crashes: dict[tuple[str, str], Anomaly] = {}
    for crash in verdicts["logs"].anomalies if "logs" in verdicts else ():
        match crash.evidence:
            case [{"node": str(node), "daemon": str(log), "stays_down": True}]:
                crashes.setdefault((node, log), crash)

                # The name of a log may be that of its daemon plus a suffix.
                crashes.setdefault((node, log.rpartition(".")[0]), crash)
    if not crashes or "recovery" not in verdicts:
        return verdicts
    anomalies = []
    for anomaly in verdicts["recovery"].anomalies:
        match anomaly.evidence:
            case [{"node": str(node), "daemon": str(daemon)}] if (node, daemon) in crashes:
                anomalies.append(_signed_as(crashes[node, daemon], anomaly))
            case _:
                anomalies.append(anomaly)
    return {**verdicts, "recovery": replace(verdicts["recovery"], anomalies=tuple(anomalies))}


def _signed_as(crash: Anomaly, anomaly: Anomaly) -> Anomaly:
    """Return a copy of `anomaly` with the log message and all signatures of `crash`."""
    [details] = anomaly.evidence
    assert isinstance(details, dict)
    details = {key: value for key, value in details.items() if key != FORMER_SIGNATURE}
    if former := former_signature(crash):
        details[FORMER_SIGNATURE] = former
    if others := [text for text in list_signatures(crash) if text not in (crash.signature, former)]:
        details[OTHER_SIGNATURES] = [*others]

    explanation = anomaly.explanation
    if anomaly.signature != crash.signature:
        # Both say who and when, and then quote the log after a colon.
        explanation = f"{explanation.partition(': ')[0]}: {crash.explanation.partition(': ')[2]}"
    return replace(anomaly, explanation=explanation, signature=crash.signature, evidence=(details,))
