"""The released field `gaps` of verdicts and of JSON output, which repeats some applied rules.

It is derived from `Verdict.rules`, and decides nothing. New code reads the rules instead.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from splitbrain.core.rules import Action, AppliedRule, Rule

GAP_RULES = (
    Rule.MISSING_EVIDENCE,
    Rule.LOST_OBSERVATION,
    Rule.LOST_LOG,
    Rule.SKIPPED_COMMAND,
    Rule.NO_GOAL_REACHED,
    Rule.FAILING_OPERATION,
    Rule.UNFIT_CLIENT,
    Rule.HINDERED_OPERATION,
    Rule.TOO_LITTLE_LOAD,
    Rule.UNCONTENDED_LOAD,
    Rule.RESTARTED_DAEMON,
    Rule.ENDED_DAEMON,
    Rule.DOWN_DAEMON,
    Rule.FAILED_PLUGIN,
)
"""The rules that release 0.7.0 listed as gaps. New rules are not added here."""
GapKind = StrEnum("GapKind", {rule.name: str(rule) for rule in GAP_RULES})  # type: ignore[misc]
_KINDS = {str(kind): kind for kind in GapKind}


@dataclass(frozen=True, slots=True)
class Gap:
    """An `AppliedRule` in its earlier form. kind: the name of the rule."""

    kind: str
    text: str
    node: str | None = None
    daemon: str | None = None

    @property
    def allows_valid(self) -> bool:
        """Whether it is only a warning."""
        return Rule.named(self.kind).value.action is Action.WARN

    def to_record(self) -> AppliedRule:
        return AppliedRule(rule=str(self.kind), text=self.text, node=self.node, daemon=self.daemon)


def convert_to_gaps(records: Iterable[AppliedRule]) -> tuple[Gap, ...]:
    """Return the records that are also listed as gaps."""
    listed = (record for record in records if record.rule in _KINDS)
    gaps = (Gap(_KINDS[record.rule], record.text, record.node, record.daemon) for record in listed)
    return tuple(dict.fromkeys(gaps))
