"""Sets: an added element is visible to every later read until it is removed.

A read returns all elements of a key's set. Without removals the history is linearizable exactly if
no read misses an element that was certainly present, contains one that was not present yet, or is
part of a fork. With removals each element is checked separately. See `set.presence`.

A *fork* is a pair of reads each of which has an element that the other lacks. A *member* is the
number of one element of one key's set. An element is missing *for good* if no later read returns
it. It is then lost if the system had settled; any other miss is a stale read.

Throughout this module, `sets` is the `Contents` of the history. Reads are numbered, and
`sets.read_row[read]` is a read's row in the history.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.set.contents import ADDS, Contents, extract_sets
from splitbrain.checkers.data_types.set.presence import (
    Fork,
    Missed,
    Removals,
    Spans,
    Visibility,
    find_forks,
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
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.checkers.shared.shapes import COLLECTION, SCALARS, WRITE, Shape
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict, unknown
from splitbrain.util.plurals import count_text

REMOVALS_NOTE = (
    "elements of sets with removals are checked one by one: concurrent reads may still contradict "
    "each other, and so may reads of several elements"
)
LINEARIZABLE = "linearizable"
READ_AFTER_WRITE = "read-after-write"
EVENTUAL = "eventual"


@dataclass(frozen=True)
class Set(HistoryChecker):
    """Checker for sets, one per key, with `add` (or `broadcast`), `remove` and `read`.

    An element is reported as lost only if the system had settled.
    """

    consistency: str = LINEARIZABLE
    """"linearizable"; "read-after-write" if a read need only contain the elements that were
    acknowledged before it began; or "eventual" if only elements missing in the end are wrong."""

    name = "set"
    judges_retries = True
    relies_on_final_reads = True
    functions = frozenset({*ADDS, "remove", "read", FINAL_READ})
    shapes: ClassVar = {
        **dict.fromkeys(ADDS, WRITE),
        "read": Shape(result=COLLECTION, of_scalars=SCALARS),
    }
    choices: ClassVar = {"consistency": (LINEARIZABLE, READ_AFTER_WRITE, EVENTUAL)}

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        history, is_final = extract_final_marks(history, evidence)
        sets = extract_sets(history)
        reasons = list[str]()
        if len(sets.malformed):
            first = history[int(sets.malformed[0])]
            many = count_text(len(sets.malformed), "read")
            reasons.append(
                f"{many} returned something other than a set: {Phrases().describe(first)}"
            )
        if not len(sets.read_row):
            return build_vacuous_verdict(evidence, "no set was read", reasons)

        reasons += _explain_unread_sets(history, evidence)

        # If a file marks its final reads, only these count as made after the system had settled.
        is_settled = np.full(len(sets.read_row), has_settled(evidence))
        if is_final is not None:
            is_settled &= is_final[sets.read_row]

        # `visibility` has the time from which each member is known to be present, because its add
        # succeeded or a read returned it. `by_acknowledgement` counts only the adds.
        visibility = Visibility.of(sets)
        if history.is_f("remove").any():
            if self.consistency == READ_AFTER_WRITE:
                return unknown(f"{READ_AFTER_WRITE} is checked only for sets without `remove`")
            return self._check_with_removals(visibility, reasons, is_settled)
        if self.consistency == READ_AFTER_WRITE:
            visibility = visibility.by_acknowledgement()
        return self._check_without_removals(visibility, reasons, is_settled)

    def _check_without_removals(
        self, visibility: Visibility, reasons: list[str], is_settled: Booleans
    ) -> Verdict:
        """Check sets that only grow. is_settled: by read, whether the system had settled."""
        sets = visibility.sets
        # `missed` has parallel arrays, with an item for each member that a read wrongly lacks.
        missed = visibility.find_missed()
        is_lost = missed.for_good & _were_read_after_settling(sets, missed.member, is_settled)

        def missing(index: int) -> Description:
            return _describe_missing(visibility, missed, index)

        # `Violations` takes the anomaly's name, its cases, and a function that describes one.
        findings = [
            Violations("lost-element", np.flatnonzero(is_lost), missing),
            *_find_impossible_elements(visibility),
        ]
        if self.consistency == EVENTUAL:
            reasons += _explain_unsettled(int((missed.for_good & ~is_lost).sum()))
        else:
            findings.append(Violations("stale-read", np.flatnonzero(~is_lost), missing))
        if self.consistency == LINEARIZABLE:
            forked = [*find_forks(sets.windows.key[sets.read_row], sets.read_results)]
            findings.append(
                Violations("long-fork", forked, lambda fork: _describe_fork(sets, fork))
            )
        return build_verdict(findings, _compute_stats(visibility, missed), reasons)

    def _check_with_removals(
        self, visibility: Visibility, reasons: list[str], is_settled: Booleans
    ) -> Verdict:
        """Check sets from which elements are removed.

        `Removals` finds three kinds of violation. In these examples no operations overlap:

            add 1, remove 1, read {1}   read_after_removal
            add 1, read {}              missing
            add 1, read {}, read {1}    reappeared, and also missing

        The last two are `Spans`: times in which a `member` was certainly present, each with the
        `row` of the operation that shows this.

        Under eventual consistency, a missing element is reported only if no removal of it can have
        taken effect.
        """
        sets = visibility.sets
        removals = Removals.of(sets)
        describe = _RemovalDescriptions(sets, removals)
        is_lost = removals.for_good & _were_read_after_settling(
            sets, removals.missing.member, is_settled
        )

        stale_reads: list[Violations] = []
        if self.consistency == EVENTUAL:
            was_never_removed = ~np.isin(removals.missing.member, sets.member_by_remove)
            may_be_late = was_never_removed & removals.for_good & ~is_lost
            reasons += _explain_unsettled(int(may_be_late.sum()))
            is_lost &= was_never_removed
        else:
            reads_after_removal, _ = removals.read_after_removal
            stale_reads = [
                Violations("stale-read", np.flatnonzero(~is_lost), describe.missing),
                Violations(
                    "stale-read", range(len(reads_after_removal)), describe.read_after_removal
                ),
                Violations(
                    "stale-read", range(len(removals.reappeared.member)), describe.reappearance
                ),
            ]

        findings = [
            Violations("lost-element", np.flatnonzero(is_lost), describe.missing),
            *_find_impossible_elements(visibility),
            *stale_reads,
        ]
        stats: dict[str, Value] = {"reads": len(sets.read_row), "removed": len(sets.remove_rows)}
        return build_verdict(findings, stats, reasons, notes=[REMOVALS_NOTE])


def _were_read_after_settling(sets: Contents, members: Integers, is_settled: Booleans) -> Booleans:
    """Return which members' sets were read after the system had settled, and after their add."""
    if is_settled.all():
        return np.ones(len(members), np.bool_)
    # `sets.windows` has for each row the number of its key, and when it began and ended. These
    # times can be compared only within one key.
    settled_rows = sets.read_row[is_settled]
    last_read_begin_by_key = np.full(int(sets.windows.key.max()) + 1, -1)
    np.maximum.at(
        last_read_begin_by_key, sets.windows.key[settled_rows], sets.windows.begun[settled_rows]
    )
    member_key = sets.windows.key[sets.first_add_row[members]]
    is_read_later: Booleans = last_read_begin_by_key[member_key] > sets.add_begun[members]
    return is_read_later


def _explain_unread_sets(history: History, evidence: Evidence) -> Sequence[str]:
    """Return a reason if all reads of a set failed in the final phase of a run."""
    final = final_phase(evidence)
    if final is None:
        return ()
    final_start_index, _ = final
    is_final = history.is_f("read") & (history.invoke_index > final_start_index)
    tried_keys, read_keys = (
        {canonical(history.key.value(int(row))) for row in np.flatnonzero(rows)}
        for rows in (is_final, is_final & history.took_effect)
    )
    if tried_keys == read_keys:
        return ()
    unread_sets = count_text(len(tried_keys - read_keys), "set")
    return [f"{unread_sets} could not be read at the end, so elements may be lost"]


def _explain_unsettled(missing: int) -> Sequence[str]:
    if not missing:
        return ()
    what = "1 element is" if missing == 1 else f"{missing} elements are"
    return [f"{what} missing in the end, but the system is not known to have settled"]


def _compute_stats(visibility: Visibility, missed: Missed) -> Mapping[str, Value]:
    """Return statistics of elements.

    never_read: acknowledged elements that no read returned, and that no read had to return.
    recovered: elements that were read although the outcome of their add is unknown.
    stale_for_ms: the longest time for which one was present but missing in reads.
    """
    sets = visibility.sets
    history = visibility.sets.history
    # `add_acknowledged` has a time for each member, and `window_end` stands for "never".
    acked = sets.add_acknowledged < sets.window_end
    is_read = sets.read_results.reader_count > 0
    stats: dict[str, Value] = {
        "reads": len(sets.read_row),
        "elements": int(acked.sum()),
        # Subtract the unread elements that a read should have returned: they count as missed.
        "never_read": int((acked & ~is_read).sum()) - int((~is_read[missed.member]).sum()),
        "recovered": int((~acked & is_read & sets.may_be_added).sum()),
    }
    appeared_later = ~missed.for_good
    if appeared_later.any():
        witness = visibility.find_witness_rows(missed.member[appeared_later])
        spans_ns = (
            history.start_ns[sets.read_row[missed.last_missing_read[appeared_later]]]
            - history.end_ns.items[witness]
        )
        stats["stale"] = int(appeared_later.sum())
        stats["stale_for_ms"] = round(max(0, int(spans_ns.max())) / 1e6, 3)
    return stats


def _find_impossible_elements(visibility: Visibility) -> Sequence[Violations]:
    """Return the elements that were read although never added, twice, or before their add."""
    sets = visibility.sets

    def describe_future_read(member: int) -> Description:
        add = sets.get_add(member)
        read = sets.find_first_reader(member)
        text = f"{Phrases().name(read)} returned {sets.format_member(member)} and ended before "
        return f"{text}{Phrases().name(add)} began", [add, read]

    def describe_duplicate(location: tuple[int, int]) -> Description:
        read_number, index = location
        read = sets.get_read(read_number)
        item = sets.get_read_item(read_number, index)
        members = map(int, sets.read_results.get_members(read_number))
        adds = [
            sets.get_add(member) for member in members if sets.format_member(member) == shown(item)
        ]
        return f"{Phrases().name(read)} contains {shown(item)} twice", [*adds[:1], read]

    is_read_before_add = visibility.first_read_end < sets.add_begun
    is_early = (sets.read_results.reader_count > 0) & sets.may_be_added & is_read_before_add
    return [
        *find_never_added(sets),
        Violations("duplicate-elements", sets.repeated_items, describe_duplicate),
        Violations("future-read", np.flatnonzero(is_early), describe_future_read),
    ]


def find_never_added(sets: Contents) -> Sequence[Violations]:
    """Return the elements that reads returned although no add of them can have taken effect."""

    def describe_failed_add(member: int) -> Description:
        add = sets.get_add(member)
        read = sets.find_first_reader(member)
        text = f"{Phrases().name(read)} contains {sets.format_member(member)}, although "
        return text + Phrases().describe_failure(add), [add, read]

    def describe_phantom(location: tuple[int, int]) -> Description:
        read_number, index = location
        read = sets.get_read(read_number)
        item = shown(sets.get_read_item(read_number, index))
        return f"{Phrases().name(read)} contains {item}, which was never added", [read]

    is_failed = (sets.read_results.reader_count > 0) & ~sets.may_be_added
    return [
        Violations("failed-write-observed", np.flatnonzero(is_failed), describe_failed_add),
        Violations("phantom-element", sets.phantom_items, describe_phantom),
    ]


def _describe_fork(sets: Contents, fork: Fork) -> Description:
    first_read = sets.get_read(fork.first_read)
    second_read = sets.get_read(fork.second_read)
    first = sets.format_member(fork.only_in_first)
    second = sets.format_member(fork.only_in_second)
    text = (
        f"{Phrases().name(first_read)} contains {first} but not {second}, "
        f"{Phrases().name(second_read)} contains {second} but not {first}"
    )
    return text, [
        first_read,
        second_read,
        sets.get_add(fork.only_in_first),
        sets.get_add(fork.only_in_second),
    ]


def _describe_missing(visibility: Visibility, missed: Missed, index: int) -> Description:
    sets = visibility.sets
    phrases = Phrases()
    member = int(missed.member[index])
    last = int(missed.last_missing_read[index])

    # The witness is the add or read whose end proved that the element was present.
    witness = sets.history[int(visibility.find_witness_rows(np.array([member]))[0])]
    read = sets.get_read(last)
    proof = [witness, read]
    outcome = "succeeded" if witness.f != "read" else "returned that element"
    when = f"had {outcome} {phrases.describe_gap(witness, read)} it began"

    # If the witness had not ended when the read began, real time alone proves nothing. Then the
    # read contains another element whose add began after the witness had ended.
    if witness.complete_index is not None and witness.complete_index > read.invoke_index:
        members = sets.read_results.get_members(last)
        later = int(members[np.argmax(sets.add_begun[members])])
        proof.append(sets.get_add(later))
        when = (
            f"had {outcome} before any add of {sets.format_member(later)} began, which it contains"
        )
    text = f"{phrases.name(read)} misses {sets.format_member(member)}, although "
    text += f"{phrases.name(witness)} {when}"
    return (f"{text}; no later read contains it" if missed.for_good[index] else text), proof


@dataclass(frozen=True, slots=True)
class _RemovalDescriptions:
    """Describes violations in sets with removals, by their index in `removals`."""

    sets: Contents
    removals: Removals

    def read_after_removal(self, index: int) -> Description:
        sets = self.sets
        windows = self.sets.windows
        read_numbers, members = self.removals.read_after_removal
        number = int(read_numbers[index])
        member = int(members[index])
        row = int(sets.read_row[number])
        read = sets.get_read(number)

        # Name the last removal that had succeeded before the read began.
        removes = sets.remove_rows[sets.member_by_remove == member]
        is_over = windows.ended[removes] < windows.begun[row]
        removes = removes[sets.history.took_effect[removes] & is_over]
        remove = sets.history[int(removes[np.argmax(windows.begun[removes])])]
        text = (
            f"{Phrases().name(read)} contains {sets.format_member(member)}, although "
            f"{Phrases().name(remove)} had succeeded {Phrases().describe_gap(remove, read)}, "
            "and it was not added again"
        )
        return text, [sets.get_add(member), remove, read]

    def reappearance(self, index: int) -> Description:
        spans = self.removals.reappeared
        member = int(spans.member[index])
        read = self.sets.history[int(spans.row[index])]
        before = self._read_without(spans, index)
        text = (
            f"{Phrases().name(read)} contains {self.sets.format_member(member)}, although "
            f"{Phrases().name(before)} had ended without it "
            f"{Phrases().describe_gap(before, read)}, and it cannot have been added after that"
        )
        return text, [self.sets.get_add(member), before, read]

    def missing(self, index: int) -> Description:
        spans = self.removals.missing
        read = self._read_without(spans, index)
        witness = self.sets.history[int(spans.row[index])]
        item = self.sets.format_member(int(spans.member[index]))
        outcome = "returned that element" if witness.f == "read" else "succeeded"
        text = (
            f"{Phrases().name(read)} misses {item}, although {Phrases().name(witness)} "
            f"had {outcome} {Phrases().describe_gap(witness, read)}, "
            "and it cannot have been removed in between"
        )
        return text, [witness, read]

    def _read_without(self, spans: Spans, index: int) -> Operation:
        return self.sets.get_read(spans.last_read_without(self.sets, index))
