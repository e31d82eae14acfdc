"""Makes a run unknown if the user's own code failed in it."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.core.evidence import Evidence
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.verdict import Status, Verdict

PLUGINS = "plug-ins"
"""The name of the verdict; there is no such checker."""


def with_failed_plugins(
    verdicts: Mapping[str, Verdict], evidence: Evidence, failure: object
) -> Mapping[str, Verdict]:
    """Add a verdict with the failures in a run's journal. failure: one that is shown anyway."""
    recorded = recorded_gaps(evidence.notes, GapKind.FAILED_PLUGIN)
    gaps = [gap for gap in recorded if gap.text != failure]
    if not gaps:
        return verdicts
    return {PLUGINS: Verdict(status=Status.VALID).with_gaps(gaps), **verdicts}


def first_mistake(verdicts: Mapping[str, Verdict], evidence: Evidence) -> str | None:
    """Return how the user's code failed first, during the run or as one of its checkers."""
    of_checkers = (gap for verdict in verdicts.values() for gap in verdict.gaps)
    gaps = (*recorded_gaps(evidence.notes, GapKind.FAILED_PLUGIN), *of_checkers)
    return next((gap.text for gap in gaps if gap.kind is GapKind.FAILED_PLUGIN), None)
