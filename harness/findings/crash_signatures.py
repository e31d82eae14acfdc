"""Makes the checkers that see one crash agree on its signature."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from splitbrain.core.verdict import Verdict


def with_logged_signatures(verdicts: Mapping[str, Verdict]) -> Mapping[str, Verdict]:
    """Return verdicts in which a daemon that stays down has the signature of its `crash-in-log`.

    Only the checker of logs knows which lines a system declares as alarming or ordinary.
    """
    signatures: dict[tuple[str, str], str | None] = {}
    for crash in verdicts["logs"].anomalies if "logs" in verdicts else ():
        match crash.evidence:
            case [{"node": str(node), "daemon": str(log), "stays_down": True}]:
                signatures.setdefault((node, log), crash.signature)
                signatures.setdefault((node, log.rpartition(".")[0]), crash.signature)
    if not signatures or "recovery" not in verdicts:
        return verdicts
    anomalies = []
    for anomaly in verdicts["recovery"].anomalies:
        match anomaly.evidence:
            case [{"node": str(node), "daemon": str(daemon)}] if (node, daemon) in signatures:
                anomalies.append(replace(anomaly, signature=signatures[node, daemon]))
            case _:
                anomalies.append(anomaly)
    return {**verdicts, "recovery": replace(verdicts["recovery"], anomalies=tuple(anomalies))}
