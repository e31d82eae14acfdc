"""What all reports say about a checker: its anomalies with their counts, and its figures.

A figure is an entry of a verdict's `stats`, such as the number of keys that were checked. The short
report shows only `MEASUREMENTS`, and the HTML page shows `FIGURES_FOR_ALL`, which are those
that all readers can understand.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

from splitbrain.core.objectives import RESULTS
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict
from splitbrain.engine.report.figure_text import drop_empty, format_all_figures, format_figure
from splitbrain.engine.report.glyphs import Glyphs

REASON_LIMIT = 400
LEAST_DISPLAY_LIMIT = 5
"""Checkers stop describing anomalies of one name at a limit, which is never lower than this. So if
a checker gives no total and describes fewer than this, it has described all that it found."""
FIGURES_SHOWN = 6
ALL_FIGURES_LIMIT = 40
"""How many figures of one checker the full report shows."""
FIGURES_FOR_ALL: Mapping[str, Sequence[str]] = {
    **dict.fromkeys(("linearizable", "sequential", "causal", "regular", "deletions"), ("keys",)),
    "linearizable-writes": ("keys",),
    **dict.fromkeys(("read-your-writes", "monotonic-reads"), ("sessions",)),
    **dict.fromkeys(("monotonic-writes", "writes-follow-reads"), ("sessions",)),
    **dict.fromkeys(("eventual", "durability", "siblings", "vector-clocks"), ("keys",)),
    "convergence": ("keys", "replicas"),
    **dict.fromkeys(("quorum", "ring", "faults", "logs", "values"), ()),
    "staleness": ("stale_reads", "delta_ms"),
    "final-state": ("keys",),
    "cart": ("carts",),
    "raft": ("elections",),
    "membership": ("detection_ms", "mistakes", "query_accuracy"),
    **dict.fromkeys(("list-append", "rw-register"), ("transactions",)),
    "set": ("elements", "stale", "stale_for_ms"),
    "counter": ("reads",),
    "accounts": ("banks",),
    **dict.fromkeys(("bank", "long-fork", "comments"), ("reads",)),
    "g2": ("inserts",),
    "unique-ids": ("generated",),
    "monotonic": ("seen",),
    "queue": ("model", "acknowledged", "dequeued"),
    "log": ("sent", "polled"),
    "watch": ("events",),
    "leases": ("leases",),
    "mutex": ("held",),
    "echo": ("pings",),
    "propagation": ("stable_latency_median_ms", "stable_latency_max_ms"),
    "availability": ("succeeded",),
    "messages": ("msgs_per_op", "sent", "lost", "delay_median_ms"),
    "actors": ("failures", "dead_letters"),
    "delivery": ("published", "delivered"),
    "stream": ("published", "fetched"),
    "assertions": ("commands", "assertions"),
    "recovery": ("not_compared", "recovery_s", "slowest_failover_s"),
    "stats": (
        *("overlapping_operations", "availability_during_faults", "outage_s"),
        *("keys_written", "keys_read_back", "reads_of_writes_during_faults"),
    ),
}
"""The figures of built-in checkers that need no knowledge of their internals.

Their remaining figures are shown only with --verbose. For a checker that is not in this table, the
first `FIGURES_SHOWN` scalar figures are shown.
"""
MEASUREMENTS: Mapping[str, Sequence[str]] = {
    **dict.fromkeys(FIGURES_FOR_ALL, ()),
    **{name: FIGURES_FOR_ALL[name] for name in ("staleness", "propagation")},
    "messages": ("msgs_per_op",),
    "recovery": ("not_compared", "slowest_failover_s"),
}
"""The figures for which people run a built-in checker. Only these are in the short report."""


def sort_worst_first(verdicts: Mapping[str, Verdict]) -> Sequence[tuple[str, Verdict]]:
    """Return the verdicts with their checkers: invalid ones first, and mere statistics last."""
    order = [Status.INVALID, Status.UNKNOWN, Status.VALID]

    def rank(checker: str) -> tuple[bool, int]:
        return not verdicts[checker].judges, order.index(verdicts[checker].status)

    return [(checker, verdicts[checker]) for checker in sorted(verdicts, key=rank)]


def checker_lines(checker: str, verdict: Verdict, glyphs: Glyphs) -> Sequence[str]:
    """Return the lines of a checker: its anomalies, its reasons if unknown, and its figures."""
    lines = [anomaly_names(checker, verdict, glyphs)] if verdict.anomalies else []
    lines += [glyphs.text(reason, REASON_LIMIT) for reason in verdict.reasons]
    names = FIGURES_FOR_ALL.get(checker, _list_first_scalars(verdict.stats))
    if figures := _format_figures(names, verdict.stats, glyphs):
        lines.append(f" {glyphs.dot} ".join(figures))
    return [*lines, *_describe_rare_errors(verdict, glyphs)]


def describe_all_stats(checker: str, verdict: Verdict, glyphs: Glyphs) -> list[str]:
    """Return the lines of the full report with a checker's figures and rare errors.

    Empty figures are left out, and so are those that the report shows elsewhere. The zeros of a
    built-in checker count what did not happen, so only those in `FIGURES_FOR_ALL` are kept. A zero
    of any other checker is kept, since it may be a key or a measurement.
    """
    kind = checker.partition("#")[0]  # a second checker of one kind is named "kind#2"
    figures = {}
    for name, value in verdict.stats.items():
        drops_zeros = kind in FIGURES_FOR_ALL and name not in FIGURES_FOR_ALL[kind]
        kept = drop_empty(value, drops_zeros=drops_zeros)
        if kept is not None and not _is_shown_elsewhere(checker, verdict, name):
            figures[name] = kept

    lines = format_all_figures(dict(islice(figures.items(), ALL_FIGURES_LIMIT)), glyphs)
    if len(figures) > ALL_FIGURES_LIMIT:
        lines.append(f"and {len(figures) - ALL_FIGURES_LIMIT:,} more figures; --json has all")
    return [*lines, *_describe_rare_errors(verdict, glyphs)]


def _is_shown_elsewhere(checker: str, verdict: Verdict, name: str) -> bool:
    """Return whether the full report has a table or lines of their own for a figure."""
    value = verdict.stats[name]
    if name == "found" and isinstance(value, dict):  # the counts follow the names of the anomalies
        return value.keys() <= {anomaly.name for anomaly in verdict.anomalies}
    if name == "rare_errors":
        return isinstance(value, dict)
    tables = [(table.checker, table.figure) for table in FIGURE_TABLES]
    return (checker, name) in (*tables, ("availability", RESULTS), ("faults", "faults"))


def _describe_rare_errors(verdict: Verdict, glyphs: Glyphs) -> list[str]:
    errors = verdict.stats.get("rare_errors")
    return [
        glyphs.text(f"rare error {glyphs.times}{count}: {error}", REASON_LIMIT)
        for error, count in (errors.items() if isinstance(errors, dict) else ())
    ]


def name_status(verdict: Verdict) -> str:
    """Return a checker's status as one word, which is "statistics" if it judges nothing."""
    return verdict.status.value if verdict.judges else "statistics"


@dataclass(frozen=True, slots=True)
class CheckerMark:
    """A checker as the top of a report lists it."""

    name: str
    status: Status
    sign: str
    """A tick, a cross or a question mark; a dot if the checker judges nothing."""
    anomalies: Sequence[str]
    measurements: Sequence[str]


def list_checker_marks(verdicts: Mapping[str, Verdict], glyphs: Glyphs) -> list[CheckerMark]:
    """Return a mark for each checker, the worst first.

    If any checker has found an anomaly, the measurements of all checkers are left out.
    """
    signs = {
        Status.VALID: glyphs.passed,
        Status.UNKNOWN: glyphs.unknown,
        Status.INVALID: glyphs.fail_end,
    }
    has_anomalies = any(verdict.anomalies for verdict in verdicts.values())
    marks = []
    for name, verdict in sort_worst_first(verdicts):
        figure_names = MEASUREMENTS.get(name, _list_first_scalars(verdict.stats))
        measurements = () if has_anomalies else _format_figures(figure_names, verdict.stats, glyphs)
        anomalies = list(anomaly_counts(name, verdict, glyphs).values())
        if verdict.judges or anomalies or measurements:
            sign = signs[verdict.status] if verdict.judges else glyphs.dot
            label = glyphs.text(name, 30)
            marks.append(CheckerMark(label, verdict.status, sign, anomalies, measurements))
    return marks


def anomaly_names(checker: str, verdict: Verdict, glyphs: Glyphs) -> str:
    """Return the names of a verdict's anomalies with their counts: "stale-read x2"."""
    return ", ".join(anomaly_counts(checker, verdict, glyphs).values())


def anomaly_counts(checker: str, verdict: Verdict, glyphs: Glyphs) -> Mapping[str, str]:
    """Return, by the name of each anomaly of a verdict, that name with its count.

    A built-in checker describes only the first few. Unless it counts the rest, "+" is added.
    """
    texts = {}
    for name, described in Counter(anomaly.name for anomaly in verdict.anomalies).items():
        total = _get_total(verdict, name)
        if total is not None:
            count = f"{max(described, total):,}"
        elif _may_have_more(checker, verdict, described):
            count = f"{described:,}+"
        else:
            count = f"{described:,}"
        texts[name] = glyphs.text(name, 40) + ("" if count == "1" else f" {glyphs.times}{count}")
    return texts


def _get_total(verdict: Verdict, name: str) -> int | None:
    """Return how many anomalies of one name a checker has counted, if it counts them by name.

    These counts are in the figure "found", or are figures of their own, as in the checker `log`.
    """
    counts = verdict.stats.get("found")
    total = counts.get(name) if isinstance(counts, dict) else verdict.stats.get(name)
    return total if isinstance(total, int) else None


def _may_have_more(checker: str, verdict: Verdict, described: int) -> bool:
    """Return whether a checker may have found more anomalies of a name than it has described."""
    total_of_all_names = verdict.stats.get("found")
    if isinstance(total_of_all_names, int):
        return total_of_all_names != len(verdict.anomalies)

    left_out = verdict.stats.get("anomalies_not_shown")
    if left_out is not None:
        return bool(left_out)

    is_built_in = checker in FIGURES_FOR_ALL
    return is_built_in and described >= LEAST_DISPLAY_LIMIT


def _format_figures(
    names: Iterable[str], stats: Mapping[str, Value], glyphs: Glyphs
) -> Sequence[str]:
    def format_one(name: str) -> str:
        if name == "not_compared":  # a phrase, which must not be cut like a value
            return f"not compared: {glyphs.text(str(stats[name]), REASON_LIMIT)}"
        return format_figure(name, stats[name], glyphs)

    return [format_one(name) for name in names if stats.get(name) is not None]


def _list_first_scalars(stats: Mapping[str, Value]) -> Sequence[str]:
    names = [name for name, value in stats.items() if not isinstance(value, dict | list | None)]
    return names[:FIGURES_SHOWN]


_COUNTS = ("count", "mistakes")
"""The columns that are whole numbers."""


@dataclass(frozen=True, slots=True)
class FigureTable:
    """The source of a table's figures, and its layout.

    name, about: its heading. checker, figure: the checker and the key in its `stats`; the value is
    an object with one entry per row, which has the columns.
    """

    name: str
    about: str
    checker: str
    figure: str
    columns: Sequence[str] = ("count", "p50", "p95", "p99", "max")

    def rows(self, verdicts: Mapping[str, Verdict], glyphs: Glyphs) -> Sequence[Sequence[str]]:
        """Return the cells of each row, its name first; empty if the checker has no figures."""
        verdict = verdicts.get(self.checker)
        figures = None if verdict is None else verdict.stats.get(self.figure)
        return [
            [glyphs.text(row_name, 20), *(_cell(name, row.get(name)) for name in self.columns)]
            for row_name, row in (figures.items() if isinstance(figures, dict) else ())
            if isinstance(row, dict)
        ]


def _cell(column: str, value: Value) -> str:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return "-"
    if column in _COUNTS:
        return f"{value:,.0f}"
    return f"{value:,.2f}" if abs(value) < 10 else f"{value:,.1f}"


FIGURE_TABLES = (
    FigureTable("latency", "in ms, with failures and timeouts", "stats", "latency_ms"),
    FigureTable("delivery", "in ms, from publishing to delivery", "delivery", "latency_ms"),
    FigureTable(
        "phi",
        "effect of each threshold: times in ms, mistakes per hour and pair",
        "membership",
        "thresholds",
        # "longest" is the longest detection time, "an hour" the number of mistakes per hour, and
        # "mistake" the mean duration of a mistake.
        ("detection", "longest", "mistakes", "an hour", "mistake"),
    ),
)
"""The tables of the report, in order."""
