"""The summary of many runs, which the terminal, the browser and `--json` share, and its file.

Fields have defaults, since the summaries of earlier releases lack some of them.

A *campaign* runs one plan with a series of seeds.
"""

import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from splitbrain.analysis.coverage.code_summary import CodeSummary
from splitbrain.analysis.coverage.summary import CoverageSummary, Tested
from splitbrain.core.clues import Clues
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.exit_code import VALID
from splitbrain.core.findings import NeededFault, Needs, Trigger
from splitbrain.core.run import MatchedFinding, Plan
from splitbrain.core.value import Value
from splitbrain.core.verdict import Failure, Status
from splitbrain.engine.store.run_directory import (
    RunDirectory,
    family_of,
    now_for_names,
    plan_to_value,
)
from splitbrain.util.masking import mask_value
from splitbrain.util.untrusted_files import read_json_file

NO_FAULTS = "faults were wanted, and none took hold"
FAILED_FAST = "something failed"
"""The value of `ended` after `--fail-fast`. Scripts compare it; people read `ended_text`."""
NO_SHRINK = "it was not asked for"
"""The value of `why_not_shrunk` after `--no-shrink`. Reports give the command instead."""
WRITE_INTERVAL_S = 5.0
"""Minimum time between two updates during the runs."""


class UnknownGroup(msgspec.Struct, frozen=True, kw_only=True):
    """The runs that are unknown for one reason."""

    checker: str = ""
    reason: str = ""
    seeds: Sequence[int] = ()


RARE_ERROR = "rare-error"


class WarningGroup(msgspec.Struct, frozen=True, kw_only=True):
    """The runs of a hunt that have one warning."""

    rule: str
    """The name of its rule, `RARE_ERROR`, or a name from `hunt/run_warnings.py`."""
    text: str
    run: str | None = None
    """The directory of the first of them."""
    seeds: list[int] = []


class FailureGroup(msgspec.Struct, frozen=True, kw_only=True):
    """The runs with one kind of failure."""

    checker: str = ""
    anomaly: str = ""
    seeds: Sequence[int] = ()
    reasons: Mapping[int, str] = {}
    """What proves the failure, by seed."""
    stored: Mapping[int, str] = {}
    """The paths of stored runs, by seed."""

    @property
    def failure(self) -> Failure:
        return Failure(self.checker, self.anomaly)


class HuntedFailure(FailureGroup, frozen=True, kw_only=True):
    """A finding of a hunt. It quotes one *reported run*: the shrunk one, if there is one."""

    name: str = ""
    """Its name in reports and commands, such as "stale-read"."""
    explanation: str = ""
    happened: Sequence[str] = ()
    """The events that led to the anomaly in the reported run, one on each line."""
    clues: Clues = Clues()
    """That run's unusual log lines and damaged files."""
    signatures: Sequence[str] = ()
    """The texts that identify its crashes, if it has any."""
    runs: Mapping[int, str] = {}
    """The paths of all its stored runs, by seed. `stored` has only the reported run."""
    run_count: int = 0
    triggers: Sequence[Trigger] = ()
    suspects: Sequence[NeededFault] = ()
    """The faults that may have caused it. These are guesses, unlike `needs`."""
    suspect_ids: Sequence[str] = ()
    """The ids of the suspected faults in the reported run."""
    needs: Needs | None = None
    """The faults that it needs, as shrinking has tested."""
    accepted: str | None = None
    """The reason for which the user has accepted it, if they have."""
    workload: str = ""
    also: Sequence[str] = ()
    """The other failures that were grouped into it, as texts for `Failure.parse`."""
    known: bool = False
    """Whether an earlier hunt had already stored this finding."""
    finding: str | None = None
    """The name of the documented or accepted finding that explains this one."""
    known_finding: MatchedFinding | None = None
    """The details of that documented finding, such as how to avoid it."""
    claim: str | None = None
    """The folder with a report for the maintainers of the system."""
    shrunk: Mapping[str, tuple[int, int]] | None = None
    """The counts before and after shrinking, by what was counted."""
    why_not_shrunk: str | None = None
    variants: Sequence[HuntedFailure] = ()
    """The finding's runs by suspected trigger. The finding quotes the first variant."""


class Rechecked(msgspec.Struct, frozen=True, kw_only=True):
    """What `hunt --known` found out about the finding in a file of STORE/known."""

    file: str
    status: Status
    """Invalid if it is still there, valid if it is gone, unknown if that is undecided."""
    runs: int
    """How many had a verdict, and faults that took hold."""
    text: str


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """What campaigns and hunts have in common."""

    counts: Mapping[Status, int]
    failures: Sequence[FailureGroup]
    unknown_reasons: Sequence[UnknownGroup] = ()
    """The most frequent one first."""
    rules: Mapping[str, int] = {}
    """To how many runs each rule applied."""
    rule_examples: Mapping[str, str] = {}
    """For each of these rules, what it first applied to."""
    elapsed_s: float = 0.0
    coverage: CoverageSummary = CoverageSummary(runs=0)

    def to_value(self) -> Value:
        value: Value = msgspec.json.decode(msgspec.json.encode(self))
        return mask_value(value)


class CampaignSummary(Summary, frozen=True, kw_only=True):
    """The summary of `run --test-count`."""

    command: str | None = None
    """What repeats a run, if "--seed" and its seed are added."""
    seeds: tuple[int, int] = (0, 0)
    """The first and the last."""
    done: int = 0
    interrupted: bool = False
    failure: str | None = None
    """One line if the harness itself failed."""
    unknown: Sequence[int] = ()

    @property
    def status(self) -> Status:
        """The worst verdict of its runs. It is valid only if all seeds were run."""
        if self.counts.get(Status.INVALID):
            return Status.INVALID
        first, last = self.seeds
        return Status.VALID if self.counts.get(Status.VALID) == last - first + 1 else Status.UNKNOWN


class HuntSummary(Summary, frozen=True, kw_only=True):
    """The summary of a hunt. As a boolean, it is true only if the hunt is valid."""

    failures: Sequence[HuntedFailure]
    ended: str | None
    """Why the hunt ended; None while it is under way."""
    runs: int = 0
    branched: int = 0
    """How many runs saved, or continued from, a snapshot of an emulated machine."""
    cut_short: int = 0
    """How many runs the hunt's end stopped before their verdict. `runs` excludes them."""
    stopped_serving: int = 0
    """How many runs had a long outage that no checker reported as an anomaly."""
    overloaded: int = 0
    """In how many runs the machine was overloaded."""
    setup_s: float = 0.0
    """The time spent on installing packages and reading symbols."""
    version: str | None = None
    """The version that the system reports."""
    operations: int = 0
    faults: Mapping[str, int] = {}
    """How many faults of each kind took hold in runs with a verdict."""
    known_and_gone: Sequence[str] = ()
    """The files of those findings in `rechecked` that are gone."""
    rechecked: Sequence[Rechecked] = ()
    exit_code: int | None = None
    unsettled: Sequence[UnknownGroup] = ()
    """The runs without a failure in which the system settled late or not at all."""
    warnings: Sequence[WarningGroup] = ()
    no_faults: bool = False
    """Whether faults were wanted, and none took hold."""
    doubts: Sequence[str] = ()
    """Why the hunt may have missed a failure, each in one line."""
    hunt_rules: Sequence[str] = ()
    """The rules that keep the hunt itself from exiting with 0."""
    tested: Tested | None = None
    """Which situations the hunts of this store have covered on real nodes."""
    code: CodeSummary | None = None
    """How much of the system's own code has run."""
    system: str = ""
    passed: Mapping[str, int] = {}
    """For each checker, how many runs it found valid."""

    @property
    def status(self) -> Status:
        """The verdict of the hunt as a whole. One that is still under way is not valid yet."""
        # A finding without a checker is an error, such as a failure of the harness. It says nothing
        # about the system.
        if any(finding.checker and finding.accepted is None for finding in self.failures):
            return Status.INVALID
        return Status.VALID if self.exit_code == VALID and self.ended else Status.UNKNOWN

    def __bool__(self) -> bool:
        return self.status is Status.VALID

    @property
    def judged(self) -> int:
        """How many runs have a verdict."""
        return self.runs - self.counts.get(Status.UNKNOWN, 0)

    @property
    def by_urgency(self) -> Sequence[HuntedFailure]:
        """The new findings, the worst first, then known ones, errors, and accepted ones."""
        # False sorts before True, and findings with equal keys keep their order.
        return sorted(
            self.failures,
            key=lambda finding: (
                finding.accepted is not None,
                not finding.checker,
                finding.finding is not None,
            ),
        )

    @property
    def ended_text(self) -> str:
        if self.ended == FAILED_FAST:
            return "stopped at the first finding"
        return self.ended or "not finished"

    @property
    def held(self) -> Mapping[str, int]:
        """The checkers that no finding involves, each with the number of runs that passed it."""
        broken = {finding.checker for finding in self.failures}
        for finding in self.failures:
            broken.update(Failure.parse(text).checker for text in finding.also)
        return {name: runs for name, runs in self.passed.items() if name not in broken}

    @property
    def all_doubts(self) -> Sequence[str]:
        """The doubts, also of releases that stored only `no_faults`."""
        if self.doubts:
            return self.doubts
        return [NO_FAULTS] if self.no_faults else []


def page_of(file: Path) -> Path:
    """Return where the page of a summary is written."""
    return file.with_suffix(".html")


def lcov_of(file: Path) -> Path:
    """Return where the code coverage of a hunt is written, beside its summary."""
    return file.with_suffix(".lcov")


def read_summary(file: Path) -> tuple[Mapping[str, Value], Summary]:
    """Return the plan and the summary in a file. Raises: UsageError for any other file."""
    value = read_json_file(file)
    plan = value.get("plan") if isinstance(value, dict) else None
    summary = value.get("summary") if isinstance(value, dict) else None
    if isinstance(plan, dict) and isinstance(summary, dict):
        kind = HuntSummary if "ended" in summary else CampaignSummary  # the file does not name it
        with suppress(msgspec.ValidationError):
            return plan, msgspec.convert(summary, kind, str_keys=True)
    raise UsageError(f"{file} is no summary of many runs")


class SummaryFile:
    """Writes the summary of the runs of one plan. path: None until it was written."""

    def __init__(self, store: Path, plan: Plan) -> None:
        self.path: Path | None = None
        self._family = family_of(store, plan)
        self._plan = plan
        self._written_s = time.monotonic()

    def write_periodically(self, summary: Callable[[], Summary], *, is_due: bool = False) -> None:
        """Write the current summary if `WRITE_INTERVAL_S` has passed, or at once with `is_due`.

        This keeps the results so far if the program is killed. Errors are ignored here and reported
        by the last `write`.
        """
        if is_due or time.monotonic() - self._written_s > WRITE_INTERVAL_S:
            with suppress(StoreError):
                self.write(summary())

    def write(self, summary: Summary) -> None:
        """Write the summary in place of an earlier one. Raises: StoreError if that fails."""
        self._written_s = time.monotonic()
        name = f"seeds-{now_for_names()}-{secrets.token_hex(2)}.json"
        file = self.path or self._family / name
        value: dict[str, Value] = {"plan": plan_to_value(self._plan), "summary": summary.to_value()}
        RunDirectory(file.parent).write_concealed(file.name, value)
        self.path = file
