"""Makes a run unknown if the user's own code failed in it."""

from collections.abc import Mapping

from splitbrain.core.evidence import Evidence
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.verdict import Status, Verdict

PLUGINS = "plug-ins"
"""The name of the verdict; there is no such checker."""


def with_failed_plugins(
    verdicts: Mapping[str, Verdict], evidence: Evidence, failure: object
) -> Mapping[str, Verdict]:
    """Add a verdict with the failures of plug-ins that a run's journal records.

    failure: the error that ended the run. It is shown anyway, and so is left out.
    """
    recorded = recorded_rules(evidence.notes, Rule.FAILED_PLUGIN)
    records = [record for record in recorded if record.text != failure]
    if not records:
        return verdicts
    return {PLUGINS: Verdict(status=Status.VALID).with_rules(records), **verdicts}


def find_first_mistake(verdicts: Mapping[str, Verdict], evidence: Evidence) -> str | None:
    """Return how the user's code failed first, during the run or as one of its checkers."""
    checker_records = (record for verdict in verdicts.values() for record in verdict.rules)
    records = (*recorded_rules(evidence.notes, Rule.FAILED_PLUGIN), *checker_records)
    return next((record.text for record in records if record.rule == str(Rule.FAILED_PLUGIN)), None)
