"""Judges the daemons that did not run at the end, although every fault was healed."""

from __future__ import annotations

from dataclasses import replace

from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives, nodes_hit
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.verdict import Anomaly, Verdict, invalid


def with_down_daemons(verdict: Verdict, history: History, evidence: Evidence) -> Verdict:
    """Add to a verdict on recovery an anomaly for each that should have survived, else its gap."""
    lives = fault_lives(evidence.faults)
    gaps = [*recorded_gaps(evidence.notes, GapKind.RESTARTED_DAEMON, GapKind.ENDED_DAEMON)]
    accused = []
    ok = history.outcome == OK_CODE
    # Kubernetes may delay a restart for minutes; a system that never worked may be set up wrongly.
    is_certain = evidence.expected is not None and evidence.expected.marks_exits and ok.any()
    for gap in recorded_gaps(evidence.notes, GapKind.DOWN_DAEMON):
        if gap.node in nodes_hit(lives, Effect.DAMAGES_FILES):
            text = f"after a fault damaged its files, {gap.text}"
            gaps.append(replace(gap, kind=GapKind.ENDED_DAEMON, text=text))
        elif is_certain and gap.node not in nodes_hit(lives, Effect.LOSES_ALL_DATA):
            accused.append(gap)
        else:
            gaps.append(gap)
    if accused:
        name = "daemon-down" if verdict.stats.get("recovery_s", 0) is not None else "no-recovery"
        found = [
            Anomaly(name=name, explanation=gap.text, evidence=({"node": gap.node},))
            for gap in accused
        ]
        verdict = invalid([*found, *verdict.anomalies], **verdict.stats)
    return verdict.with_gaps(gaps)
