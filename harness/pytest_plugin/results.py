"""The results that the fixture returns to a test: `Checked` for runs, and `Hunted` for hunts.

Their reports are rendered only on demand, which usually means that an assertion has failed.
"""

import io
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.core.exit_code import VALID
from splitbrain.util.watched import Watched

if TYPE_CHECKING:  # these modules import numpy, which takes a while and starts threads
    import pandas as pd
    from rich.console import Console

    from splitbrain.core.history import History
    from splitbrain.core.run import RunResult
    from splitbrain.core.verdict import Status, Verdict
    from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary


MARGIN = 14
"""The columns that pytest needs: it begins each line of a failure with "E", and indents it."""
USUAL_WIDTH = 80 - MARGIN


@dataclass(frozen=True, slots=True)
class Checked(Watched):
    """The result of a run in a test. It is true only if it is valid."""

    # With `test_count`, the fixture's argument `require` decides how the verdicts of the runs
    # combine. `result` is then a run whose own verdict equals the combined one.
    result: RunResult
    """The run. Of several runs, it is one whose verdict `require` gives to the whole series."""
    results: tuple[RunResult, ...] = ()
    """All runs: there are several if the test passed `test_count`."""
    width: int = USUAL_WIDTH
    """The width of `explanation` and `report`, in columns."""

    @property
    def valid(self) -> bool:
        """Whether all checkers returned valid."""
        return self.result.valid

    def __bool__(self) -> bool:
        return self.valid

    @property
    def status(self) -> Status:
        return self.result.status

    @property
    def verdicts(self) -> Mapping[str, Verdict]:
        return self.result.verdicts

    @property
    def history(self) -> History:
        """All operations of the run; `history.frame()` has them as a pandas frame."""
        history = self.result.evidence.history
        assert history is not None, "every run records one"
        return history

    @property
    def impact(self) -> pd.DataFrame:
        """Failures, outages, throughput and latency: a row before, during and after each fault."""
        return self.result.impact

    @property
    def anomalies(self) -> tuple[str, ...]:
        """The names of all anomalies found. Each of `verdicts` has the `Anomaly` objects."""
        names: set[str] = set()
        for verdict in self.verdicts.values():
            names.update(anomaly.name for anomaly in verdict.anomalies)
        return tuple(sorted(names))

    @property
    def explanation(self) -> str:
        """A short report that explains the verdict. pytest's summary quotes the first line."""
        from splitbrain.engine.report.terminal.brief import brief_run  # noqa: PLC0415 - only if a test fails
        from splitbrain.pytest_plugin.checker_crash import split_tracebacks  # noqa: PLC0415

        result, traceback_lines = split_tracebacks(self.result)
        report = brief_run(result, self.width, rows_taken=len(traceback_lines))
        return "\n".join([self._headline, *traceback_lines, report])

    @property
    def report(self) -> str:
        """The whole report as plain text."""
        from splitbrain.engine.report.terminal.console import show_result  # noqa: PLC0415 - only if a test fails
        from splitbrain.pytest_plugin.checker_crash import split_tracebacks  # noqa: PLC0415

        result, traceback_lines = split_tracebacks(self.result)
        report = _capture_report(partial(show_result, verbose=True), result, self.width)
        return "\n".join([self._headline, *traceback_lines, report])

    @property
    def _headline(self) -> str:
        from splitbrain.engine.report.glyphs import UNICODE  # noqa: PLC0415
        from splitbrain.engine.report.run_overview import why  # noqa: PLC0415 - only if a test fails

        reason = why(self.result, UNICODE)
        return f"{self.status.value}: {reason}" if reason else self.status.value

    def __repr__(self) -> str:
        return f"<Checked {self._headline}>"


@dataclass(frozen=True, slots=True)
class Hunted(Watched):
    """The result of a hunt in a test. It is true only if it is valid."""

    summary: HuntSummary
    """The summary, which has the fields of `hunt --json`."""
    width: int = USUAL_WIDTH
    """The width of `explanation` and `report`, in columns."""
    store: Path = Path("store")

    @property
    def valid(self) -> bool:
        """Whether `splitbrain hunt` would exit with 0."""
        return self.summary.exit_code == VALID

    def __bool__(self) -> bool:
        return self.valid

    @property
    def findings(self) -> tuple[HuntedFailure, ...]:
        """The findings that are not accepted, the worst first."""
        return tuple(finding for finding in self.summary.failures if finding.accepted is None)

    @property
    def explanation(self) -> str:
        """A short report of the findings. pytest's summary quotes the first line."""
        from splitbrain.engine.report.terminal.brief import brief_hunt  # noqa: PLC0415 - only if it fails

        return f"{self._headline}\n{brief_hunt(self.summary, self.store, self.width)}"

    @property
    def report(self) -> str:
        """The whole report as plain text."""
        from splitbrain.engine.report.terminal.many_runs import show_many_runs  # noqa: PLC0415 - only if it fails

        return f"{self._headline}\n{_capture_report(show_many_runs, self.summary, self.width)}"

    @property
    def _headline(self) -> str:
        from splitbrain.engine.report.findings import add_caveats  # noqa: PLC0415 - keeps pytest quick

        if names := [finding.name or finding.anomaly for finding in self.findings]:
            return add_caveats(f"found {', '.join(names)}", self.summary)
        return f"{add_caveats('no findings', self.summary)}; {self.summary.ended}"

    def __repr__(self) -> str:
        return f"<Hunted {self._headline}>"


def _capture_report[T](show: Callable[[Console, T], None], value: T, width: int) -> str:
    """Return the report that a function prints."""
    from rich.console import Console  # noqa: PLC0415 - only a failing test needs it

    text = io.StringIO()
    show(Console(file=text, width=width, markup=False, emoji=False), value)
    return text.getvalue()
