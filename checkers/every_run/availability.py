"""Availability: the service meets its declared objectives, during faults too.

Users can declare two kinds of limit. `check_objectives` checks *objectives* such as `max_outage_s`.
This module adds the fact `availability`: with 0.99, at least 99 % of all operations must succeed.
"""

from dataclasses import dataclass, replace

import msgspec
import numpy as np

from splitbrain.analysis.recovery.operation_errors import describe_top_error
from splitbrain.checkers.every_run.objectives import check_objectives
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import SHOWN, AnomalyCollector, anomaly
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.objectives import RESULTS, Attainment, ObjectiveResult
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict, unknown


@dataclass(frozen=True)
class Availability(HistoryChecker):
    """Checker for `Objectives`, and for the share of all operations in the fact `availability`."""

    name = "availability"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        if not len(history):
            return unknown("the history has no operations")
        findings = AnomalyCollector()
        results, guards = check_objectives(evidence, findings)

        share = int((history.outcome == OK_CODE).sum()) / len(history)
        required = Facts(evidence.facts).availability
        if required is not None:
            status: Attainment = "missed" if share < required else "met"
            results.append(
                ObjectiveResult(name="availability", limit=required, measured=share, status=status)
            )
            if share < required:
                findings.extend([_describe_low_availability(history, required)])

        stats: dict[str, Value] = {"succeeded": share}
        if results:
            stats[RESULTS] = msgspec.to_builtins(results)
        # Without any limit nothing could have failed. `judges=False` then marks the verdict as mere
        # statistics, which never make a run valid.
        judges = any(result.status != "not-applied" for result in results)
        verdict = replace(findings.verdict(), stats=stats, judges=judges)
        return Rule.PROBABLE_MISTAKE.apply(verdict, *guards)


def _describe_low_availability(history: History, required: float) -> Anomaly:
    failed = np.flatnonzero(history.outcome != OK_CODE)
    text = f"{required * 100:.6g} % of operations must succeed, but {len(failed):,} of "
    text += f"{len(history):,} did not{describe_top_error(history, failed)}"
    return anomaly("low-availability", text, [history[int(row)] for row in failed[:SHOWN]])
