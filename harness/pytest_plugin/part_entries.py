"""Divides what a shared cluster's run has shown among the rows of its tests."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec import structs

from splitbrain.core.objectives import ObjectiveResult
from splitbrain.core.rules import AppliedRule
from splitbrain.core.script import CheckpointResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.suite import NO_HISTORY, SuiteEntry, drop_routine_checkers
from splitbrain.engine.report.warnings import format_warning
from splitbrain.pytest_plugin.suite_entries import list_own_checkers


@dataclass
class PartEntries:
    """Makes the entries of one run's tests, and remembers what they have shown."""

    _faults_by_part: dict[int | None, Counter[str]] = field(default_factory=dict)
    _objectives: list[ObjectiveResult] = field(default_factory=list)
    _warnings: set[str] = field(default_factory=set)
    _warning_rules: set[str] = field(default_factory=set)

    def summarize(self, result: CheckpointResult, fixture: str, run_path: str) -> SuiteEntry:
        """Return the entry of a test after which its cluster goes on. It counts as no run."""
        # A second checkpoint of a test judges its whole part again.
        faults = Counter(result.faults) - self._faults_by_part.get(result.part, Counter())
        self._faults_by_part.setdefault(result.part, Counter()).update(faults)
        warnings = [format_warning(text, UNICODE) for text in result.warnings]
        self._warnings.update(warnings)
        self._warning_rules.update(result.warning_rules)
        self._objectives += result.objectives

        passed = result.passed_checkers if result.has_history else [NO_HISTORY]
        status, reason = Status.VALID, "no anomaly up to the end of this test"
        if not passed:
            status, reason = Status.UNKNOWN, "only the final phase of the cluster can judge it"
        return SuiteEntry(
            status=status,
            counts={},
            title=f"the shared cluster of `{fixture}`",
            reason=reason,
            guarantees=drop_routine_checkers(dict.fromkeys(passed, Status.VALID)),
            own_checkers=list_own_checkers(result.passed_checkers),
            faults=dict(faults),
            outage_s=result.outage_s,
            objectives=result.objectives,
            warnings=warnings,
            path=run_path,
            part=result.part,
        )

    def drop_reported(self, entry: SuiteEntry, rules: Iterable[AppliedRule]) -> SuiteEntry:
        """Return the entry of the whole run without what those of its tests already have.

        rules: those of the run. A rule may word its warning differently for the whole run.
        """
        reworded = {
            format_warning(it.text, UNICODE) for it in rules if it.rule in self._warning_rules
        }
        faults = Counter(entry.faults) - sum(self._faults_by_part.values(), Counter())
        return structs.replace(
            entry,
            faults=dict(faults),
            outage_s=entry.outage_s if faults else None,
            objectives=[it for it in entry.objectives if it not in self._objectives],
            warnings=[it for it in entry.warnings if it not in self._warnings | reworded],
        )
