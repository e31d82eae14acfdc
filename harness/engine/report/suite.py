"""The results of a pytest suite, which its table in the terminal and its HTML index share.

A test has an *outcome*, which pytest decides, and runs, each with a *verdict*. The two need not
agree: a test may expect an anomaly, or fail after a valid run. Reports therefore show both.
The texts here quote tests and systems, so they need escaping.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.objectives import ObjectiveResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.objectives import select_worst_results
from splitbrain.util.plurals import count_text

OUTCOMES = ("failed", "interrupted", "passed", "xfailed", "skipped")
NO_HISTORY = "no history"
"""Stands among the guarantees of a run that was judged only by its test, logs and daemons."""
_WORST_FIRST = (Status.INVALID, Status.UNKNOWN, Status.VALID)
_ROUTINE_CHECKERS = ("stats", "faults", "logs")
"""Checkers that every run has, and that test no guarantee of the system. The report lists them only
if their verdict is invalid or unknown."""


class SuiteEntry(msgspec.Struct, frozen=True, kw_only=True):
    """Something that a test did and that has a page: a run, a simulated series, or a hunt."""

    status: Status
    counts: Mapping[Status, int]
    """The number of runs with each verdict."""
    title: str = ""
    """The system and the workload, with the seed and the options."""
    summary: str = ""
    """A line that the table shows below its test, whatever the verdict."""
    reason: str = ""
    """A sentence that explains the verdict."""
    anomalies: Sequence[str] = ()
    is_expected: bool = False
    """Whether the run showed the anomalies that the test named with `expect`."""
    is_set_aside: bool = False
    """Whether the run found nothing, and is unknown because the test left or discarded it."""
    is_partial: bool = False
    """Whether it is a sweep that is unknown only because its budget has ended it."""
    guarantees: Mapping[str, Status] = {}
    """The verdicts by checker or consistency level."""
    own_checkers: Sequence[str] = ()
    """The checkers that the user wrote."""
    faults: Mapping[str, int] = {}
    """The number of faults that took hold, by kind."""
    outage_s: float | None = None
    """The longest outage; None without faults, and for a hunt."""
    objectives: Sequence[ObjectiveResult] = ()
    """The worst result of each limit."""
    warnings: Sequence[str] = ()
    path: str | None = None
    """The absolute path of the run's directory, or of the summary of many runs."""
    seed: int | None = None
    """Of the run, or of the first of many. A test's part of a shared cluster has none."""
    fixture: str | None = None
    """For the whole run of a shared cluster that has served its tests, the id of its own row."""
    part: int | None = None
    """For a test of a shared cluster, its position among the `parts` of the run's transcript."""

    @property
    def verdict(self) -> str:
        if self.is_set_aside:
            return "set aside"
        if self.is_partial:
            return "partial"
        return f"{self.status}, expected" if self.is_expected else self.status.value

    @property
    def injected_faults(self) -> Mapping[str, int]:
        """The `faults` without those that only record that a test has kept daemons down."""
        return {kind: count for kind, count in self.faults.items() if kind != KEPT_DOWN}

    @property
    def is_as_expected(self) -> bool:
        return self.status is Status.VALID or self.is_expected


class SuiteTest(msgspec.Struct, frozen=True, kw_only=True):
    """A test that used splitbrain, or anything else that failed in the same session."""

    id: str
    outcome: str
    """One of `OUTCOMES`."""
    error: str = ""
    """The first line of pytest's message if the test failed, or why it was skipped."""
    line: str = ""
    """The place and the code at which it failed."""
    traceback: str = ""
    """All that pytest prints for its failure."""
    duration_s: float = 0.0
    entries: Sequence[SuiteEntry] = ()
    warnings: Sequence[str] = ()
    """Warnings about the test itself. Those about a run are in its entry."""
    repeats: str = ""
    """For a test that ran with several seeds, how many of them failed."""
    is_fixture: bool = False
    """Whether this is no test, but the row of a shared cluster."""

    @property
    def has_failed_by_verdict(self) -> bool:
        """Whether the test's error only repeats the verdict of one of its runs."""
        # pytest words a failed `assert run` as "assert <Checked invalid: ...".
        message = self.error.removeprefix("assert <Checked ")
        return any(message.startswith((f"{it.status}: ", f"{it.verdict}: ")) for it in self.entries)

    def name_verdict(self, entry: SuiteEntry) -> str:
        """Return the word for an entry. One that is unknown because of how its test ended has that.

        The index shows these words, and the totals count them.
        """
        has_other_ending = self.outcome != "passed" and not self.has_failed_by_verdict
        return (
            self.outcome if has_other_ending and entry.status is Status.UNKNOWN else entry.verdict
        )

    @property
    def warning_count(self) -> int:
        of_runs = merge_entries(self.entries).warnings if self.entries else ()
        return len(self.warnings) + len(of_runs)

    @property
    def needs_attention(self) -> bool:
        """Whether the test failed or was interrupted, or passed despite a bad verdict.

        A verdict is bad if it is invalid or unknown, and the test did not expect it.
        """
        if self.outcome != "passed":
            return self.outcome in ("failed", "interrupted")
        return bool(self.entries) and not merge_entries(self.entries).is_as_expected


def merge_entries(entries: Sequence[SuiteEntry]) -> SuiteEntry:
    """Return the worst of some entries, with the runs, faults and warnings of them all.

    The verdicts of entries that were set aside do not count, unless there are no others.
    """
    counts = Counter[Status]()
    faults = Counter[str]()
    for entry in entries:
        counts.update(entry.counts)
        faults.update(entry.injected_faults)

    judged = [entry for entry in entries if not entry.is_set_aside] or entries
    guarantees: dict[str, Status] = {}
    for entry in judged:
        for name, status in entry.guarantees.items():
            guarantees[name] = min(status, guarantees.get(name, status), key=_WORST_FIRST.index)

    outages_s = [entry.outage_s for entry in entries if entry.outage_s is not None]
    return msgspec.structs.replace(
        min(judged, key=_rank_entry),
        counts=dict(counts),
        anomalies=list(dict.fromkeys(name for entry in judged for name in entry.anomalies)),
        guarantees=guarantees,
        own_checkers=list(dict.fromkeys(name for entry in judged for name in entry.own_checkers)),
        faults=dict(faults),
        outage_s=max(outages_s, default=None),
        objectives=select_worst_results(item for entry in judged for item in entry.objectives),
        warnings=list(dict.fromkeys(text for entry in entries for text in entry.warnings)),
    )


def _rank_entry(entry: SuiteEntry) -> tuple[bool, bool, int, bool]:
    """Sort key, the worst first. An expected anomaly must not hide an unknown run."""
    rank = _WORST_FIRST.index(entry.status)
    return entry.status is Status.VALID, entry.is_expected, rank, entry.is_partial


def drop_routine_checkers(statuses: Mapping[str, Status]) -> Mapping[str, Status]:
    """Return the verdicts that the report of a suite lists."""
    return {
        name: status
        for name, status in statuses.items()
        if name not in _ROUTINE_CHECKERS or status is not Status.VALID
    }


def sort_failures_first(tests: Iterable[SuiteTest]) -> list[SuiteTest]:
    """Return the tests in an order that does not depend on which worker finished first."""

    def rank(test: SuiteTest) -> tuple[bool, int, bool, str]:
        return test.is_fixture, OUTCOMES.index(test.outcome), not test.needs_attention, test.id

    return sorted(tests, key=rank)


def list_guarantees(entry: SuiteEntry, glyphs: Glyphs) -> list[tuple[str, Status]]:
    """Return the escaped names with their verdicts: the worst first, and the user's before ours."""
    signs = {
        Status.INVALID: f"{glyphs.fail_end} ",
        Status.UNKNOWN: f"{glyphs.unknown} ",
        Status.VALID: "",
    }

    def rank(name: str) -> tuple[int, bool]:
        return _WORST_FIRST.index(entry.guarantees[name]), name not in entry.own_checkers

    guarantees = []
    for name in sorted(entry.guarantees, key=rank):
        status = entry.guarantees[name]
        guarantees.append((signs[status] + glyphs.text(name, 40), status))
    return guarantees


def list_faults(entry: SuiteEntry, glyphs: Glyphs) -> list[str]:
    """Return the escaped kinds of fault with their counts, the most frequent first."""
    texts = []
    for kind, count in Counter(entry.injected_faults).most_common():
        # Of a plug-in's name such as "faults.py:Flood", show only "Flood".
        name = glyphs.text(kind.rpartition(":")[2], 40)
        texts.append(name if count == 1 else f"{name} {glyphs.times}{count:,}")
    return texts


def format_outage(outage_s: float | None) -> str:
    """Return the length of an outage, or a dash if none was measured."""
    return "-" if outage_s is None else f"{outage_s:,.1f} s"


def list_reasons(test: SuiteTest) -> list[str]:
    """Return a line or two that say why a test did not simply pass."""
    if test.outcome != "passed" and not test.has_failed_by_verdict:
        return [text for text in (test.line, test.error) if text]
    if not test.needs_attention:
        return []
    worst = merge_entries(test.entries)
    return [": ".join(filter(None, [", ".join(worst.anomalies), worst.reason]))]


def describe_outcomes(tests: Sequence[SuiteTest]) -> str:
    """Return a text such as "7 tests: 1 failed, 6 passed"."""
    tests = [test for test in tests if not test.is_fixture]
    if not tests:
        return "no tests"
    counts = Counter(test.outcome for test in tests)
    parts = [f"{counts[outcome]:,} {outcome}" for outcome in OUTCOMES if counts[outcome]]
    return f"{count_text(len(tests), 'test')}: {', '.join(parts)}"


def list_totals(tests: Sequence[SuiteTest]) -> list[str]:
    """Return the runs, faults, longest outage and warnings of a suite, each in a few words."""
    parts = ["no runs"]
    if entries := [entry for test in tests for entry in test.entries]:
        total = merge_entries(entries)
        parts = [_describe_runs(tests), count_text(sum(total.faults.values()), "fault")]
        if total.outage_s is not None:
            parts.append(f"longest outage {format_outage(total.outage_s)}")
    if warning_count := sum(test.warning_count for test in tests):
        parts.append(count_text(warning_count, "warning"))
    return parts


def _describe_runs(tests: Sequence[SuiteTest]) -> str:
    """Return a text such as "3 runs: 2 valid, 1 failed", with the words of the runs' rows."""
    counts = Counter(dict.fromkeys((status.value for status in Status), 0))
    for test in tests:
        for entry in test.entries:
            for status, count in entry.counts.items():
                is_unknown = status is entry.status is Status.UNKNOWN
                counts[test.name_verdict(entry) if is_unknown else status.value] += count
    runs = count_text(counts.total(), "run")
    verdicts = ", ".join(f"{count:,} {word}" for word, count in counts.items() if count)
    return f"{runs}: {verdicts}" if verdicts else runs
