"""Counters: a read returns a sum that the increments and decrements around it allow.

A counter that only goes up, in steps of 1, is decided exactly: either some total order of all
operations explains all reads, or none does. Other counters are checked against bounds and against
the sums that a read may have seen. A read that passes both may still contradict several others
together. See `counter.reads`.

If reads may be stale, only the last reads must include every change. In a run, these are the reads
of the final phase. In an imported file, they are the reads marked as final, or else the last read
of each session, provided that they began after all changes had ended. Sums of fractions may be off
by rounding, a billionth of what was added, and are checked only against bounds.

A *change* is an increment or a decrement. A counter is *volatile* if a crash may reset it, so that
its reads need not include any earlier change. The *slack* is the allowed rounding error.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import ClassVar

import numpy as np

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.checkers.data_types.counter.reads import (
    NO_EARLIER_READ,
    Bounds,
    LowRead,
    are_impossible_sums,
    compute_bounds,
    find_low_reads,
)
from splitbrain.checkers.data_types.counter.tally import (
    DECREASES,
    INCREASES,
    Tally,
    extract_counters,
    to_exact_number,
)
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.final_reads import FINAL_READ, extract_final_marks
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
    final_phase,
    has_settled,
)
from splitbrain.checkers.shared.numbers import parse_number
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.shapes import NUMBER, Shape
from splitbrain.core.arrays import mark_last, pair_neighbours
from splitbrain.core.columns import Booleans, IntegerColumn, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text

VOLATILE_NOTE = (
    "counters that restart after a crash may have lost any number of changes: only values that no "
    "increments and decrements can produce are reported"
)
ONLY_BOUNDS_NOTE = (
    "counters that also go down, or change by other steps than 1, are checked against bounds and "
    "sums: a read that passes may still contradict others"
)
NO_FINAL_READ = "no final read succeeded: whether the counters converged was not checked"
_CHANGES_SHOWN = 8
"""The most changes that the proof of one anomaly shows."""

LINEARIZABLE = "linearizable"
EVENTUAL = "eventual"


@dataclass(frozen=True)
class Counter(HistoryChecker):
    """Checker for `read`, `increment` (or `add`) and `decrement` of each key.

    Counters start at 0, or at the fact `initial`.

    The fact `persisted` lists the prefixes (before the slash) of keys that survive crashes. Without
    it all do. Counters that do not survive may restart at any time.
    """

    consistency: str = LINEARIZABLE
    """"linearizable", or "eventual" if reads may lag and only the last ones must be right."""

    name = "counter"
    relies_on_final_reads = True
    # In actor systems, "fail" and "stop" end the actor that holds a counter. They are not changes.
    functions = frozenset({"read", FINAL_READ, *INCREASES, *DECREASES, "fail", "stop"})
    """An actor that fails or is stopped keeps its count if it is persistent."""
    shapes: ClassVar = {
        **dict.fromkeys((*INCREASES, *DECREASES), Shape(argument=NUMBER)),
        "read": Shape(result=NUMBER),
    }
    choices: ClassVar = {"consistency": (LINEARIZABLE, EVENTUAL)}

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        start = to_exact_number(parse_number(Facts(evidence.facts).initial))

        # `is_marked_final` has a flag for each row of the history. It is None if the file does not
        # mark its final reads.
        history, is_marked_final = extract_final_marks(history, evidence)

        # `counters.reads` has the successful reads, and `counters.changes` the changes that may
        # have taken effect. Both are parallel arrays: the `row` in the history, the number of the
        # `key`, the moments `begun` and `ended`, and the `value` (minus `start`) or the `amount`.
        counters = extract_counters(history, start)
        # Reasons keep the verdict from being valid, whereas the notes below only inform.
        reasons = _explain_unchecked_counters(history, counters)
        is_volatile_row = _are_volatile(history, Facts(evidence.facts).persisted_kinds)

        repeated_counts = []
        if self.consistency == LINEARIZABLE and not is_volatile_row.any():
            repeated_counts = _find_repeated_counts(history, counters, start)

        read_count = len(counters.reads.row) + len(counters.malformed_reads)
        if not read_count:
            if repeated_counts:
                return build_verdict(repeated_counts, {"reads": 0}, reasons)
            return build_vacuous_verdict(evidence, "no counter was read", reasons)

        is_volatile = is_volatile_row[counters.reads.row]
        notes = [VOLATILE_NOTE] if is_volatile.any() else []
        if self.consistency == EVENTUAL:
            must_be_complete = (
                _are_last(evidence, history, counters, is_marked_final) & ~is_volatile
            )
            findings, lag_reasons = _check_eventual(
                evidence, history, counters, must_be_complete, start
            )
            reasons = [*reasons, *lag_reasons]
            if is_marked_final is not None and not must_be_complete.any():
                notes.append(NO_FINAL_READ)
        else:
            findings, has_inexact_counters = _check_linearizable(
                history, counters, is_volatile, start
            )
            if has_inexact_counters:
                notes.append(ONLY_BOUNDS_NOTE)

        return build_verdict([*findings, *repeated_counts], {"reads": read_count}, reasons, notes)


def _count_keys(counters: Tally) -> int:
    """Return the length of an array that is indexed by the numbers of keys."""
    return int(counters.windows.key.max()) + 1


def _check_linearizable(
    history: History, counters: Tally, is_volatile: Booleans, start: int | Fraction
) -> tuple[Sequence[Violations], bool]:
    """Return the violations, and whether some counters could only be checked against bounds.

    Each `Violations` has the name of an anomaly, its cases, and a function that describes a case.

    is_volatile: a flag for each of `counters.reads`.
    """
    reads = counters.reads

    # By key, whether the exact check is impossible: it needs a whole start and steps of +1.
    is_inexact_key = np.full(_count_keys(counters), isinstance(start, Fraction))
    is_inexact_key[counters.changes.key[counters.changes.amount != 1]] = True
    has_inexact_counters = bool(is_inexact_key[reads.key].any())

    # Check all reads against their bounds, and those of inexact counters against the possible sums
    # too. The bounds of exact counters ignore other reads, which `find_low_reads` compares below.
    limits = compute_bounds(counters, is_volatile, is_checked_alone=~is_inexact_key[reads.key])
    is_outside = limits.are_exceeded_by(reads.value, counters.slack)
    without_sum = _find_impossible_sums(
        counters, ~is_outside & ~is_volatile & is_inexact_key[reads.key]
    )

    # The exact check assumes that reads are within their bounds and that nothing was reset. Run it
    # on the counters for which that holds.
    is_exact_key = ~is_inexact_key
    is_exact_key[reads.key[is_outside | is_volatile]] = False
    changes = counters.changes.take(is_exact_key[counters.changes.key])
    too_low = [*find_low_reads(reads.take(is_exact_key[reads.key]), changes)]

    describe = _Descriptions(history, counters, limits, start)
    findings = [
        Violations("out-of-bounds", counters.malformed_reads, describe.not_a_count),
        Violations("out-of-bounds", np.flatnonzero(is_outside), describe.outside_bounds),
        Violations("out-of-bounds", without_sum, describe.impossible_sum),
        Violations("out-of-bounds", too_low, describe.low_read),
    ]
    return findings, has_inexact_counters


def _check_eventual(
    evidence: Evidence,
    history: History,
    counters: Tally,
    must_be_complete: Booleans,
    start: int | Fraction,
) -> tuple[Sequence[Violations], Sequence[str]]:
    """Check counters whose reads may lag: each value must be reachable, and the last reads right.

    Also return why the verdict may be unknown.

    For example, after two successful increments by 1, a lagging read may return 0, 1 or 2, but 3
    is unreachable. A read that is flagged in `must_be_complete` has to return 2.
    """
    reads = counters.reads

    # A lagging read may miss any change, just like a read of a volatile counter, so it gets the
    # same bounds. `widest_limits` lets every read lag, and `limits` all but the last ones.
    all_reads = np.ones(len(reads.row), np.bool_)
    widest_limits = compute_bounds(counters, is_volatile=all_reads, is_checked_alone=all_reads)
    unreachable = widest_limits.are_exceeded_by(reads.value, counters.slack)
    limits = compute_bounds(counters, is_volatile=~must_be_complete, is_checked_alone=all_reads)
    outside = limits.are_exceeded_by(reads.value, counters.slack)
    wrong = np.union1d(
        np.flatnonzero(outside), _find_impossible_sums(counters, must_be_complete & ~outside)
    )
    reasons = []

    # If the system had not settled, even the last reads may lag.
    if not has_settled(evidence):
        lagging_count = len(wrong) - int(unreachable.sum())
        wrong = np.flatnonzero(unreachable)
        if lagging_count:
            what = f"{count_text(lagging_count, 'last read')} missed some changes"
            reasons.append(f"{what}, but the system is not known to have settled")
    describe = _Descriptions(history, counters, limits, start)
    findings = [
        Violations("out-of-bounds", counters.malformed_reads, describe.not_a_count),
        Violations("out-of-bounds", wrong, describe.impossible_value),
    ]
    return findings, reasons


def _find_repeated_counts(
    history: History, counters: Tally, start: int | Fraction
) -> list[Violations]:
    """Return pairs of increments that returned the same count of a counter that only goes up.

    Some systems answer an increment with the new count, and others with an acknowledgement or a
    timestamp. The results are taken to be counts only if they vary, differ from the amounts that
    were added, and lie within the range of the counter.
    """
    changes = counters.changes
    results = history.result.take(changes.row)
    if not isinstance(results, IntegerColumn) or results.is_blank or (changes.amount <= 0).any():
        return []

    has_result = results.present & changes.took_effect
    rows = changes.row[has_result]
    key = changes.key[has_result]
    count = results.items[has_result]
    only_echo_amounts = (count == changes.amount[has_result]).all()
    if only_echo_amounts or count.min() == count.max():
        return []
    if int(count.min()) < start or int(count.max()) > start + int(changes.amount.sum()):
        return []

    earlier, later = pair_neighbours(key, count)

    def describe(at: int) -> Description:
        pair = [history[int(rows[earlier[at]])], history[int(rows[later[at]])]]
        first, second = map(Phrases().name, pair)
        return f"{first} and {second} both returned the count {pair[0].result}", pair

    return [Violations("lost-update", range(len(earlier)), describe)] if len(earlier) else []


def _explain_unchecked_counters(history: History, counters: Tally) -> Sequence[str]:
    """Return which counters cannot be checked because a change is not a number."""
    if not len(counters.malformed_changes):
        return ()
    first = history[int(counters.malformed_changes[0])]
    count = len(np.unique(counters.windows.key[counters.malformed_changes]))
    what = "changed by something other than a number and not checked"
    return [f"{count_text(count, 'counter')} {what}: {Phrases().name(first)}"]


def _find_impossible_sums(counters: Tally, is_selected: Booleans) -> Integers:
    """Return the selected reads that no sum of changes explains, if all are whole numbers."""
    # Leave out counters with fractions, whose reads have a slack above 0. `slack` is an array by
    # read if such counters exist, and otherwise the integer 0.
    if not isinstance(counters.slack, int):
        is_selected = is_selected & (counters.slack == 0)
    selected_reads = np.flatnonzero(is_selected)
    keys = np.unique(counters.reads.key[selected_reads])
    changes = counters.changes.take(np.isin(counters.changes.key, keys))
    reads = counters.reads.take(selected_reads)
    return selected_reads[are_impossible_sums(reads, changes, counters.windows)]


def _are_last(
    evidence: Evidence, history: History, counters: Tally, is_marked_final: Booleans | None
) -> Booleans:
    """Return the reads of a run's final phase, or else those that are marked as final.

    Without either, they are the last read of each session. Outside a run, they must have begun
    after all changes of their counter had ended.
    """
    reads = counters.reads
    changes = counters.changes
    final = final_phase(evidence)
    if final:
        final_index, _ = final
        is_in_phase = history.invoke_index[reads.row] > final_index
        return is_in_phase & ~_are_superseded(evidence, history, counters)

    last_change_end = np.zeros(_count_keys(counters), np.int64)
    np.maximum.at(
        last_change_end, changes.key[changes.took_effect], changes.ended[changes.took_effect]
    )
    is_after_changes = reads.begun > last_change_end[reads.key]
    if is_marked_final is not None:
        return is_marked_final[reads.row] & is_after_changes
    return mark_last(reads.key, history.session[reads.row], by=reads.begun) & is_after_changes


def _are_superseded(evidence: Evidence, history: History, counters: Tally) -> Booleans:
    """Return the reads that a later read of the same counter at the same node replaces.

    A run may repeat its final reads to let nodes catch up, and then sets `last_reads_ns`. In other
    runs, no read is replaced.
    """
    reads = counters.reads
    if FinalRecord.from_facts(evidence.facts).last_reads_ns is None:
        return np.zeros(len(reads.row), np.bool_)
    return ~mark_last(reads.key, history.node.items[reads.row].astype(np.int64), by=reads.begun)


def _are_volatile(history: History, persisted: Sequence[Value] | None) -> Booleans:
    """Return which operations are on counters that may restart at any time."""
    if persisted is None:
        return np.zeros(len(history), np.bool_)
    codes = history.key.codes()
    kinds = [str(from_canonical(text)).partition("/")[0] for text in codes.dictionary]

    # The last item is for operations without a key, whose code is -1.
    table = np.array([*(kind not in persisted for kind in kinds), "None" not in persisted])
    return table[codes.items]


@dataclass(frozen=True, slots=True)
class _Descriptions:
    """Describes violations. The parameter `number` is an index in `counters.reads`."""

    history: History
    counters: Tally
    limits: Bounds
    start: int | Fraction
    """The initial value of counters."""

    def not_a_count(self, row: int) -> Description:
        read = self.history[row]
        return f"{Phrases().describe(read)}, which is not a count", [read]

    def outside_bounds(self, number: int) -> Description:
        reads = self.counters.reads
        limits = self.limits
        is_too_low = reads.value[number] < limits.low[number]
        proving_read = limits.read_proving_low if is_too_low else limits.read_proving_high
        read = self.history[int(reads.row[number])]
        text = (
            f"{Phrases().describe(read)}; the changes before and during it allow "
            f"{self._format_range(number)}"
        )
        if proving_read[number] == NO_EARLIER_READ:
            return text, [read]
        earlier = self.history[int(reads.row[proving_read[number]])]
        since = (
            f"{text}, since {Phrases().describe(earlier)} {Phrases().describe_gap(earlier, read)}"
        )
        return since, [earlier, read]

    def impossible_sum(self, number: int) -> Description:
        reads = self.counters.reads
        changes = self.counters.changes
        read = self.history[int(reads.row[number])]
        has_begun = (changes.key == reads.key[number]) & (changes.begun < reads.ended[number])
        is_uncertain = has_begun & ~(changes.took_effect & (changes.ended < reads.begun[number]))
        rows = changes.row[is_uncertain][:_CHANGES_SHOWN]
        text = (
            f"{Phrases().describe(read)}; this is within the bounds "
            f"({self._format_range(number)}), but it is not the sum of any of the increments and "
            "decrements that the read may have seen"
        )
        return text, [read, *(self.history[int(row)] for row in rows)]

    def impossible_value(self, number: int) -> Description:
        """Describe a read that is outside its bounds, or within them but not a possible sum."""
        value = self.counters.reads.value[number]
        limits = self.limits
        is_between = limits.low[number] <= value <= limits.high[number]
        return self.impossible_sum(number) if is_between else self.outside_bounds(number)

    def low_read(self, item: LowRead) -> Description:
        """Describe a read that returned too little, given an earlier one."""
        earlier = self.history[item.earlier]
        read = self.history[item.read]
        text = f"{Phrases().describe(read)}, although {Phrases().describe(earlier)} before"
        if len(item.between):
            many = count_text(len(item.between), "increment")
            text += f", and {many} came after that and ended before this read began"
        return text, [
            earlier,
            read,
            *(self.history[int(row)] for row in item.between[:_CHANGES_SHOWN]),
        ]

    def _format_range(self, number: int) -> str:
        low = _format_bound(self.limits.low[number] + self.start)
        high = _format_bound(self.limits.high[number] + self.start)
        return f"{low} to {high}"


def _format_bound(bound: int | Fraction) -> str:
    """Show a fraction as a decimal, unless it is too large for a float to have decimal places."""
    if bound % 1 and -(2**53) < bound < 2**53:
        return str(float(bound))
    return str(round(bound))
