"""Values: every text that a client read is, byte for byte, one that was written to its key.

The texts are verified when they arrive (`value_sizes/translation.py`), and are not stored. An
operation that returned a corrupt one has the description as its `error`.
"""

from collections.abc import Iterator
from itertools import islice

import numpy as np

from splitbrain.analysis.recovery.model import select_errors
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import SHOWN, anomaly
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import OK_CODE, OPEN, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import Rule
from splitbrain.core.value_sizes.recorded import sent_values, settings_in
from splitbrain.core.value_sizes.translation import CORRUPT
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid, unknown

LEAST_REFUSED = Rule.REFUSED_VALUES["values"]
"""How many writes of large values must fail before a size limit is suspected."""
MOST_CHANCE = 0.0001
"""A size limit is suspected only if the probability that those writes all failed by coincidence is
below this."""
FIRST_OPERATIONS = 5000
"""How many operations are examined: enough to meet a system's limit on sizes."""


class Values(HistoryChecker):
    """Checker that no value was cut, mixed with other bytes, or returned for another key."""

    name = "values"
    judges_retries = True

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        if not len(history):
            return unknown("the history has no operations")
        rows = np.flatnonzero(select_corrupt_reads(history))
        if not len(rows):
            verdict = figures(corrupt=0)  # intact values alone make no run valid
            return Rule.REFUSED_VALUES.apply(verdict, *_warn_of_refused_sizes(history, evidence))

        # Show the first read of each different corruption.
        _, firsts = np.unique(history.error.items[rows], return_index=True)
        shown = rows[np.sort(firsts)[:SHOWN]].tolist()
        return invalid((_build_anomaly(history[row]) for row in shown), corrupt=len(rows))


def select_corrupt_reads(history: History, kind: str = "") -> Booleans:
    """Return which operations returned a corrupt value, of this kind or of any."""
    is_corrupt = select_errors(history, lambda error: error.startswith(CORRUPT + kind))
    rows: Booleans = is_corrupt & (history.outcome == OK_CODE)
    return rows


def _warn_of_refused_sizes(history: History, evidence: Evidence) -> Iterator[str]:
    """Yield a warning if the system seems to limit the size of values.

    The sign of a limit is that, before any fault, all writes above some size failed.
    """
    begun = [life.begun_index for life in fault_lives(evidence.faults) if life.begun_index]
    # `OPEN` is an index greater than any in the journal.
    first_fault_index = min(begun, default=OPEN)
    settings = settings_in(evidence.facts)
    before_faults = history.complete_index < first_fault_index
    if settings is None or (before_faults & (history.outcome != OK_CODE)).sum() < LEAST_REFUSED:
        return

    first_values = sent_values(settings, islice(history, FIRST_OPERATIONS))
    sent = [
        value
        for value in first_values
        if (value.operation.complete_index or OPEN) < first_fault_index
    ]
    accepted_sizes = [value.size for value in sent if value.operation.took_effect]
    failed = [value for value in sent if value.operation.outcome is not Outcome.OK]
    largest = max(accepted_sizes, default=0)
    too_large = [value for value in failed if value.size > largest]
    # If failures were independent of size, each write would fail at the overall failure rate. The
    # power is then the probability that all the writes in `too_large` fail.
    if (
        len(too_large) >= LEAST_REFUSED
        and (len(failed) / len(sent)) ** len(too_large) < MOST_CHANCE
    ):
        smallest = min(too_large, key=lambda value: value.size)
        yield (
            f"before any fault, {len(too_large):,} writes of {smallest.size:,} bytes or more "
            f"failed with {str(smallest.operation.error)[:100]!r}, and none succeeded: "
            "if the system has such a limit, lower `max_value_bytes`"
        )


def _build_anomaly(read: Operation) -> Anomaly:
    kind, _, description = str(read.error).removeprefix(CORRUPT).partition(": ")
    article = "an" if kind == "unrecognized" else "a"
    text = f"process {read.process} read {article} {kind} value: {description}"
    return anomaly("corrupt-value", text, [read])
