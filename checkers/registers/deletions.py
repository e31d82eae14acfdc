"""Registers with deletes: a deleted value must not come back.

Regularity (Lamport 1986; Shao, Welch, Pierce and Lee 2011) extended with deletes: a read returns
the result of the newest change that completed before it began, or of a concurrent change. Writing
null counts as a delete. Values are unique, deletes are not: a read of nothing may have seen any
delete that began before the read ended, or the initial state if the key was initially absent. Such
a read is an anomaly only if none of these explains it.

If deletes leave no tombstone, or drop it too early, a replica that missed the delete restores the
value (DeCandia et al., "Dynamo", SOSP 2007, on anti-entropy; Cassandra calls such a value a
zombie).
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from splitbrain.checkers.registers.linearizability.lost_writes import LostWrite, find_lost_write
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.checkers.shared.other_form import describe_other_form
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, from_canonical, same
from splitbrain.core.verdict import Verdict, unknown

FUNCTIONS = frozenset({"read", "write", "delete"})
_BEFORE_ALL = -(2**63) - 1
_AFTER_ALL = 2**63
"""Indexes below and above every index of a history."""

_NOTHING = canonical(None)


class Deletions(DataclassChecker):
    """Checker for registers with deletes. Judges each read by itself, key by key."""

    name = "deletions"
    relies_on_final_reads = True
    needs = frozenset({Need.HISTORY})

    def check(self, evidence: Evidence) -> Verdict:
        assert evidence.history is not None
        operations = list(evidence.history)
        unsupported = sorted(set(evidence.history.functions) - FUNCTIONS)
        if unsupported:
            reason = f"only read, write and delete are supported, not {', '.join(unsupported)}"
            return unknown(reason, operations=len(operations))

        findings = AnomalyCollector()
        phrases = Phrases(evidence.origin_ns or 0)
        keys: dict[str, list[Operation]] = defaultdict(list)
        for operation in operations:
            keys[canonical(operation.key)].append(operation)
        for key_operations in keys.values():
            _Key(key_operations, Facts(evidence.facts).initial, phrases, findings).judge()

        reads = sum(operation.f == "read" and operation.took_effect for operation in operations)
        deletes = sum(_is_delete(operation) and operation.took_effect for operation in operations)
        if not deletes:
            findings.reasons.append("nothing was deleted that could come back")
        return findings.verdict(
            reads,
            "no read succeeded: there was nothing to judge",
            operations=len(operations),
            keys=len(keys),
            reads=reads,
            deletes=deletes,
        )


class _Latest:
    """Answers queries such as "among the operations that ended before X, which began last?".

    The caller gives each operation two indexes. A query limits the first index, and asks for the
    maximum of the second. With (end, start), it answers the question above. With (start, end), it
    answers "among the operations that began before X, which ended last?".
    """

    def __init__(self, items: Iterable[tuple[int, int, Operation]]) -> None:
        """Build from (first index, second index, operation)."""
        self._indexes: list[int] = []
        self._latest: list[tuple[int, Operation]] = []
        for first_index, second_index, operation in sorted(items, key=lambda item: item[0]):
            # Only an operation that sets a new maximum can be the answer to a query.
            if not self._latest or second_index > self._latest[-1][0]:
                self._indexes.append(first_index)
                self._latest.append((second_index, operation))

    def before(self, index: int) -> tuple[int, Operation | None]:
        """Return the greatest second index among the operations whose first is below `index`.

        The operation is returned with it. If there is none, the result is (`_BEFORE_ALL`, None).
        """
        count = bisect_left(self._indexes, index)
        return self._latest[count - 1] if count else (_BEFORE_ALL, None)


class _Key:
    """Judges the reads of one key. A *change* is a write or a delete."""

    def __init__(
        self,
        operations: Sequence[Operation],
        initial: Value,
        phrases: Phrases,
        findings: AnomalyCollector,
    ) -> None:
        self._operations = operations
        self._phrases = phrases
        self._findings = findings
        self._initial = canonical(initial)
        self._writes_by_value: dict[str, list[Operation]] = defaultdict(list)
        for operation in operations:
            if operation.f == "write":
                self._writes_by_value[canonical(operation.argument)].append(operation)

        possible_changes = [
            operation
            for operation in operations
            if operation.f != "read" and operation.may_take_effect
        ]
        certain_changes = [
            (_get_end_index(operation), operation.invoke_index, operation)
            for operation in possible_changes
            if operation.took_effect
        ]

        # For finding the newest change, or delete, that had completed before a read began.
        self._completed_changes = _Latest(certain_changes)
        self._completed_deletes = _Latest(
            (end, start, change) for end, start, change in certain_changes if _is_delete(change)
        )

        # For finding the delete that ended last among those that a read may have seen.
        self._possible_deletes = _Latest(
            (operation.invoke_index, _get_end_index(operation), operation)
            for operation in possible_changes
            if _is_delete(operation)
        )
        self._lost = _find_lost_last_write(operations, initial)
        """The last write if the reads miss it until the end of the history, else None. It is
        reported once, instead of each of these reads."""

    def judge(self) -> None:
        if self._lost is not None:
            self._findings.extend([self._lost.anomaly(self._phrases)])
        for operation in self._operations:
            if operation.f == "read" and operation.took_effect:
                if canonical(operation.result) == _NOTHING:
                    self._judge_empty_read(operation)
                else:
                    self._judge_value(operation)

    def _add(self, name: str, read: Operation, why: str, *proof: Operation | None) -> None:
        explanation = f"{self._phrases.describe(read)}{self._phrases.at(read)}, {why}"
        self._findings.add(name, explanation, operations=[read, *proof])

    def _misses_lost_write(self, read: Operation) -> bool:
        """Return whether a stale read is already explained by the lost write."""
        return self._lost is not None and read.invoke_index >= self._lost.since

    def _judge_value(self, read: Operation) -> None:
        """Find the origin of the value that a read returned, and judge the read against it."""
        text = canonical(read.result)
        writers = [write for write in self._writes_by_value.get(text, ()) if write.may_take_effect]
        is_initial = text == self._initial

        # The initial state counts as one possible origin. With several, the read cannot be judged.
        if len(writers) + is_initial > 1:
            sources = "a write, or from the beginning" if is_initial else "several writes"
            self._findings.reasons.append(
                f"reads of key {shown(read.key)} cannot all be used: the value "
                f"{shown(read.result)} may be from {sources}"
            )
        elif not writers and not is_initial:
            self._add_unwritten(read)
        elif writers and _get_end_index(read) < writers[0].invoke_index:
            name = self._phrases.name(writers[0])
            why = f"and ended before {name} began: nobody else wrote that"
            self._add("future-read", read, why, writers[0])
        else:
            self._judge_source(read, writers[0] if writers else None)

    def _judge_source(self, read: Operation, source: Operation | None) -> None:
        """Check that no change ran entirely between the write of a value and its read.

        source: the write whose value the read returned, or None if it returned the initial value.
        """
        source_end = _BEFORE_ALL if source is None else _get_end_index(source)

        delete_start, delete = self._completed_deletes.before(read.invoke_index)
        if delete is not None and delete_start > source_end:
            self._add_replaced("resurrected-value", read, source, delete)
            return

        change_start, change = self._completed_changes.before(read.invoke_index)
        if change is not None and change_start > source_end and not self._misses_lost_write(read):
            self._add_replaced("stale-read", read, source, change)

    def _add_replaced(
        self, name: str, read: Operation, source: Operation | None, newer: Operation
    ) -> None:
        """Add a read of a value that a newer change had replaced."""
        older = "it is the initial value"
        if source is not None:
            older = f"{self._phrases.name(source)} had ended before that began"
        why = f"{self._describe_replacement(read, newer)}, and {older}"
        self._add(name, read, why, newer, source)

    def _describe_replacement(self, read: Operation, newer: Operation) -> str:
        gap = self._phrases.describe_gap(newer, read)
        return f"although {self._phrases.name(newer)} had completed {gap} it began"

    def _add_unwritten(self, read: Operation) -> None:
        """Add a read of a value that was never written, or only by operations without effect."""
        writers = self._writes_by_value.get(canonical(read.result), ())
        begun = [write for write in writers if write.invoke_index < _get_end_index(read)]
        if begun:
            why = f"but {self._phrases.describe_failure(begun[0])}"
            self._add("failed-write-observed", read, why, *begun)
            return

        hint = describe_other_form(read.result, map(from_canonical, self._writes_by_value))
        why = "but nobody had written that" + ("" if hint is None else f"; {hint}")
        self._add("thin-air-read", read, why)

    def _judge_empty_read(self, read: Operation) -> None:
        """Check a read of nothing against the delete that is most favourable to it.

        Among the deletes that began before the read ended, that is the one that ended last. The
        read is stale if a write ran entirely between that delete and the read.
        """
        delete_end, delete = self._possible_deletes.before(_get_end_index(read))
        if delete is None and self._initial != _NOTHING:
            why = "but nothing had been deleted by then, and it was not so in the beginning"
            self._add("thin-air-read", read, why)
            return

        newer_start, newer = self._completed_changes.before(read.invoke_index)
        if newer is None or newer_start <= delete_end or self._misses_lost_write(read):
            return

        why = "nothing had been deleted by then"
        if delete is not None:
            why = (
                f"{self._phrases.name(delete)} had ended before that began, and no later delete "
                "began in time"
            )
        self._add(
            "stale-read", read, f"{self._describe_replacement(read, newer)}; {why}", newer, delete
        )


def _find_lost_last_write(operations: Sequence[Operation], initial: Value) -> LostWrite | None:
    """Return the last change of a key if it was a write that was lost, else None."""
    done = [
        operation
        for operation in operations
        if operation.outcome is Outcome.OK and operation.applied
    ]
    last_change = next((operation for operation in reversed(done) if operation.f != "read"), None)
    last_read = next((operation for operation in reversed(done) if operation.f == "read"), None)
    if (
        last_change is None
        or last_read is None
        or _is_delete(last_change)
        or same(last_read.result, last_change.argument)
    ):
        return None  # the common case, decided without a search
    return find_lost_write(operations, _delete_as_write, initial)


def _delete_as_write(operation: Operation) -> Operation:
    return replace(operation, f="write", argument=None) if operation.f == "delete" else operation


def _is_delete(operation: Operation) -> bool:
    return operation.f == "delete" or (operation.f == "write" and operation.argument is None)


def _get_end_index(operation: Operation) -> int:
    """Return the index at which an operation succeeded, or `_AFTER_ALL` if it did not.

    An operation of unknown outcome may still take effect at any later time.
    """
    ended = operation.complete_index
    return ended if operation.outcome is Outcome.OK and ended is not None else _AFTER_ALL
