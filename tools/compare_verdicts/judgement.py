"""What one commit made of one case, in a form that does not depend on the commit."""

from collections import Counter
from collections.abc import Mapping
from typing import Any

import msgspec

CRASHED = "crashed"


class Judgement(msgspec.Struct, frozen=True):
    """A verdict, and what led to it."""

    verdict: str
    """valid, unknown, invalid, refused or crashed."""
    anomalies: tuple[str, ...] = ()
    """Each as "checker: anomaly", with its count if it occurs more than once."""
    rules: tuple[str, ...] = ()
    explanation: str = ""
    """One line for people. It is not compared, so rewording a message is no difference."""


def summarize(result: Mapping[str, Any]) -> Judgement:
    """Return the judgement of a result that has the form of a stored run's result.json."""
    if result.get("failure") or result.get("interrupted"):
        return Judgement(CRASHED, explanation=result.get("failure") or "it was interrupted")

    anomaly_counts: Counter[str] = Counter()
    rules = {record["rule"] for record in result.get("rules", ())}
    explanations: list[str] = []
    reasons: list[str] = []
    for checker, verdict in result["verdicts"].items():
        for anomaly in verdict.get("anomalies", ()):
            anomaly_counts[f"{checker}: {anomaly['name']}"] += 1
            explanations.append(anomaly["explanation"])
        rules.update(record["rule"] for record in verdict.get("rules", ()))
        if verdict["status"] == "unknown":
            reasons += verdict["reasons"]

    anomalies = (
        name if count == 1 else f"{name} ({count} times)" for name, count in anomaly_counts.items()
    )
    return Judgement(
        verdict=result["status"],
        anomalies=tuple(sorted(anomalies)),
        rules=tuple(sorted(rules)),
        explanation=[*explanations, *reasons, ""][0],
    )
