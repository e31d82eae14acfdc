"""Decides what it means for a hunt that one of its runs ended with an error.

Such a run arrives with its error as a failure, and so would become a finding. Whether it should
depends on the runs before it. The first line that fits applies:

    the run                     the earlier runs           the error is
    had an overloaded machine   have performed operations  due to overload: the run is unknown
    could not start its system  have had no verdict        the user's `mistake`, which ends the hunt
    could not start its system  have had a verdict         a finding

In a trial's `run`, `failure` is the text of the error. `refused` marks a usage error, which
includes a daemon that did not start. A trial's `failures` and `incidents` are what the hunt groups
into findings.
"""

from collections import Counter
from dataclasses import replace

from splitbrain.core.verdict import Status
from splitbrain.engine.findings.failures import UnknownReason, without_numbers
from splitbrain.search.hunt.trial import TrialResult

FAILED_RUNS_LIMIT = 3
"""The hunt ends if the harness failed in all of its runs, and there were at least this many."""


class RunErrors:
    """The errors in the runs of one hunt."""

    def __init__(self) -> None:
        self._failed_starts: dict[str, TrialResult] = {}
        """The first run that did not start, for each error message without its numbers."""

    def reclassify(
        self, result: TrialResult, earlier_runs: Counter[Status], *, has_worked: bool
    ) -> TrialResult:
        """Return a result as the hunt should count it. One without an error is unchanged.

        has_worked: whether an earlier run with a verdict has performed any operations.
        """
        if result.run is None:
            return result

        if result.run.failure and result.overloaded and has_worked:
            # If the run has found an anomaly despite its error, it stays invalid.
            return _downgrade_to_unknown(result) if result.status is Status.UNKNOWN else result
        if result.run.refused and not result.mistake:
            return self._reclassify_failed_start(result, earlier_runs)
        return result

    def _reclassify_failed_start(
        self, result: TrialResult, earlier_runs: Counter[Status]
    ) -> TrialResult:
        """Return a run whose system did not start, as the user's mistake or as a finding.

        Until some run has had a verdict, the system is probably set up wrongly. Later it is a
        finding, the same one for all errors that differ only in numbers, such as times.
        """
        assert result.run is not None
        has_any_verdict = earlier_runs.total() > earlier_runs[Status.UNKNOWN]
        if not has_any_verdict:
            # On an overloaded machine the start may just have been slow, so allow a few attempts.
            attempts = earlier_runs.total() + 1
            may_be_slow = result.overloaded and attempts < FAILED_RUNS_LIMIT
            mistake = None if may_be_slow else result.run.failure
            return replace(_downgrade_to_unknown(result), mistake=mistake)

        first = self._failed_starts.setdefault(without_numbers(str(result.run.failure)), result)
        return replace(result, failures=first.failures, incidents=first.incidents)


def _downgrade_to_unknown(result: TrialResult) -> TrialResult:
    """Return a run that ended with an error as merely unknown, without a finding."""
    assert result.run is not None
    reason = UnknownReason("", f"on an overloaded machine: {result.run.failure}")
    return replace(result, failures=(), incidents=(), unknown_reason=reason, mistake=None)
