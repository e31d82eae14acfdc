"""The engine for many runs, such as those of `hunt` and of `run --test-count`.

A `Search` chooses the plans and decides what becomes of failures. A `Runner` performs the runs.
"""

import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from operator import itemgetter
from pathlib import Path

from splitbrain.core.errors import HarnessError, StoreError, UsageError
from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.failures import UnknownReason
from splitbrain.engine.store.run_directory import require_store
from splitbrain.engine.store.summary_file import Summary, SummaryFile
from splitbrain.parallel.calls.executor import keep_busy
from splitbrain.parallel.calls.job import ExecutorLostError
from splitbrain.runs.deadline import (
    cancelling_runs_when,
    interrupting_runs_when,
    stopping_runs_when,
)
from splitbrain.runs.hosts.kept_hosts import keeping_hosts
from splitbrain.search.hunt.runner import Runner
from splitbrain.search.hunt.trial import TrialResult


@dataclass(kw_only=True)
class Search(ABC):
    """The results of many runs so far, and the rules for the next ones."""

    store: Path
    say: Callable[[str], None] = lambda _: None
    """Called with lines that the user should see at once."""
    clock: Callable[[], float] = time.monotonic
    """Measures the duration, in seconds."""
    counts: Counter[Status] = field(default_factory=Counter)
    unknown_reasons: dict[UnknownReason, list[int]] = field(default_factory=dict)
    """For each reason why runs were unknown, their seeds."""
    rule_counts: Counter[str] = field(default_factory=Counter)
    """To how many runs each rule applied."""
    _rule_texts: dict[str, tuple[int, str]] = field(default_factory=dict)
    """For each rule, the lowest seed that it applied to, and its text there."""
    interrupted: bool = False
    error: str | None = None
    """Why the search could not go on, or its summary could not be written."""
    has_lost_workers: bool = False
    """Whether `error` is that all workers were lost."""
    mistake: str | None = None
    """How the user's own code failed. The search ends then, since each run would only repeat it."""
    summary_path: Path | None = None
    """Where the summary is stored, once the search is over."""

    def __post_init__(self) -> None:
        self._began_s = self.clock()
        self._ended_s: float | None = None

    @property
    def elapsed_s(self) -> float:
        return (self.clock() if self._ended_s is None else self._ended_s) - self._began_s

    def stop_clock(self) -> None:
        """Keep the duration as it is now, so that the stored and the printed summary agree."""
        self._ended_s = self.clock()

    @property
    def rule_examples(self) -> dict[str, str]:
        """An example text for each rule, taken from the run with the lowest seed.

        That keeps the choice independent of the order in which runs finish.
        """
        return {rule: text for rule, (_, text) in sorted(self._rule_texts.items())}

    @property
    def runs(self) -> int:
        return self.counts.total()

    @property
    @abstractmethod
    def plan_for_summary(self) -> Plan:
        """The plan that determines where in the store the summary is written."""

    def begin(self, runner: Runner) -> None:  # noqa: B027 - most searches need nothing here
        """Do what comes before the first of `plans`."""

    @abstractmethod
    def plans(self) -> Iterator[Plan]:
        """Yield plans until the search is over. Each is taken only when its run can start."""

    @abstractmethod
    def handle(self, result: TrialResult, runner: Runner) -> bool:
        """Count a run. If it shows a new failure, store or shrink it, and return True."""

    @abstractmethod
    def finish(self, pressed: Sequence[int]) -> None:
        """Do what is left once the runs are over. pressed: has one entry for each Ctrl-C."""

    @abstractmethod
    def progress(self) -> str:
        """Return the line that shows how far the search is."""

    @abstractmethod
    def summary(self) -> Summary:
        """Return what the terminal, the browser and `--json` show."""

    def write_extra_files(self, summary: Path) -> None:  # noqa: B027 - most searches have no such files
        """Write further files beside the summary, once all runs are over. Raises: StoreError."""

    def is_time_up(self) -> bool:
        """Return whether the search has a time limit, which has passed."""
        return False

    def is_late(self) -> bool:
        """Return whether the search is so short of time that unfinished runs must be stopped.

        This applies to all runs on hosts, including those that `finish` starts to shrink failures.
        """
        return False

    def is_decided(self) -> bool:
        """Return whether the search has its result, so that its unfinished runs are not needed."""
        return False

    def should_stop_runs(self) -> bool:
        """Return whether to stop the unfinished runs on hosts that came from `plans`.

        Unlike `is_late`, this does not affect the runs of `finish`. For example, a hunt with
        `fail_fast` returns True after its first failure.
        """
        return self.is_late() or self.is_decided()

    def to_value(self) -> Value:
        return self.summary().to_value()

    def count(self, result: TrialResult) -> None:
        """Count a run by its verdict."""
        self.counts[result.status] += 1
        self.rule_counts.update(result.rules)
        if result.run is not None:
            for record in result.run.rules:
                example = (result.plan.seed, record.text)
                earlier = self._rule_texts.get(record.rule, example)
                self._rule_texts[record.rule] = min(earlier, example, key=itemgetter(0))

        if result.mistake is not None:
            self.mistake = self.mistake or result.mistake
        elif result.unknown_reason is not None:
            self.unknown_reasons.setdefault(result.unknown_reason, []).append(result.plan.seed)


def search(
    series: Search,
    runner: Runner,
    *,
    pressed: Sequence[int] = (),
    on_progress: Callable[[], None] = lambda: None,
) -> None:
    """Perform the runs of a search until it is over, and write its summary.

    pressed: a list that gains an entry at each Ctrl-C. The first Ctrl-C ends the search after the
    current runs, the second one at once. on_progress: called a few times a second.
    Raises: UsageError for a store or a plan that cannot be used. Other errors are `series.error`,
    since the results so far are still wanted.
    """
    require_store(series.store, series.plan_for_summary)
    file = SummaryFile(series.store, series.plan_for_summary)
    with keeping_hosts(), ExitStack() as workers:
        try:
            workers.enter_context(runner)
            _perform_runs(series, runner, file, pressed, on_progress)
        except UsageError:
            raise
        except HarnessError as error:
            series.error = str(error)
            series.has_lost_workers = isinstance(error, ExecutorLostError)

        # Shrinking needs the workers, so it comes before they end.
        series.interrupted |= bool(pressed)
        with stopping_runs_when(series.is_late):
            series.finish(pressed)

    series.stop_clock()
    try:
        file.write(series.summary())
        assert file.path is not None
        series.write_extra_files(file.path)
    except StoreError as error:
        series.error = series.error or str(error)
    series.summary_path = file.path


def _perform_runs(
    series: Search,
    runner: Runner,
    file: SummaryFile,
    pressed: Sequence[int],
    on_progress: Callable[[], None],
) -> None:
    """Keep the runner busy with the plans of a search, and pass the results to that search."""
    # A run that is only stopped may first wait for its system to recover. One that is also
    # cancelled, or interrupted by Ctrl-C, skips that wait.
    with (
        stopping_runs_when(lambda: bool(pressed) or series.should_stop_runs()),
        cancelling_runs_when(series.is_decided),
        interrupting_runs_when(lambda: bool(pressed)),
    ):
        series.begin(runner)
        lost_message = None
        for results in keep_busy(runner, runner.start, series.plans(), pressed, series.say):
            has_new_failure = False
            for result in results:
                if series.handle(result, runner):
                    has_new_failure = True

            series.interrupted |= bool(pressed)
            on_progress()
            file.write_periodically(series.summary, is_due=has_new_failure)
            lost_message = _watch_workers(series, runner, lost_message)


def _watch_workers(series: Search, runner: Runner, last_message: str | None) -> str | None:
    """Tell the user when all workers are lost. Return that message; None if there are workers.

    last_message: the result of the previous call, so that a loss is reported only once.

    Raises: ExecutorLostError if there are no workers and the search is interrupted or out of time.
    It would otherwise wait for runs that cannot finish.
    """
    message = runner.lost_workers
    if message and (series.interrupted or series.is_time_up()):
        raise ExecutorLostError(message)
    if message and not last_message:
        series.say(message)
    return message
