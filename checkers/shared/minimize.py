"""Reduce an invalid history to a minimal one that is invalid in the same way.

This works for any checker of histories: it is run again on each smaller history, which must have an
anomaly of the same name. Keys are removed first, then processes, then values with all operations
that saw them, then single operations. A removal must not create a new anomaly, as removing a write
but not its reads would. So `shared.effects` finds the dependent operations, which are removed too.

A history of transactions is treated differently. Only the transactions of the anomaly's proof are
kept, and what the others wrote is erased from their reads. For example, if only the transaction
that appended 2 is removed, a read of [1, 2, 3] becomes a read of [1, 3].
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np

from splitbrain.checkers.shared.effects import Effects
from splitbrain.checkers.shared.findings import MINIMUM_OK
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import History
from splitbrain.core.meanings import (
    READING_STEPS,
)
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, Checker, Status
from splitbrain.util.delta_debugging import reduced

REAL_TIME_CHECKERS = frozenset({"linearizable", "regular", "staleness"})
"""Checkers that never explain a read by a write that began after the read had ended."""

CALL_LIMIT = 2000
"""Limit on how often the checker is called for one minimisation."""
OPERATION_LIMIT = 20_000
"""Limit on operations that are tried one by one. From larger histories only keys are removed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Minimum:
    """A minimised history."""

    history: History
    anomaly: str
    facts: dict[str, Value]
    """The facts under which it must be checked."""
    calls: int
    """How often the checker was called."""
    is_minimal: bool
    """Whether the anomaly disappears if any one operation is removed, together with those that
    depend on it. False if a limit on time, calls or operations ended the search early."""


def minimize(
    checker: Checker, evidence: Evidence, anomaly: Anomaly, may_go_on: Callable[[], bool]
) -> Minimum | None:
    """Return a minimal history in which the checker finds an anomaly of the same name.

    may_go_on: called before each call of the checker. False ends the search with the smallest
    history so far.

    Returns None if the checker needs more than a history, or does not find the anomaly in the
    history alone.
    """
    history = evidence.history
    if history is None or checker.needs != {Need.HISTORY}:
        return None

    # A small history may have few successful operations, which must not make its verdict unknown.
    facts = {**evidence.facts, MINIMUM_OK: 0}
    test = _Test(checker, facts, anomaly.name, may_go_on)
    if not test.finds_anomaly(history):
        return None
    if history.functions == ("txn",):
        smallest = _minimize_transactions(history, anomaly, test)
    else:
        smallest = _minimize_keys(history, anomaly, test)
        if len(smallest) <= OPERATION_LIMIT:
            smallest = _minimize_operations(
                smallest, anomaly, test, is_timely=checker.name in REAL_TIME_CHECKERS
            )
    return Minimum(
        history=smallest,
        anomaly=anomaly.name,
        facts=facts,
        calls=test.calls,
        is_minimal=test.may_go_on() and len(smallest) <= OPERATION_LIMIT,
    )


@dataclass(slots=True)
class _Test:
    """Runs the checker on smaller histories, and counts the calls against the limit."""

    checker: Checker
    facts: dict[str, Value]
    anomaly: str
    has_time: Callable[[], bool]
    calls: int = 0

    def may_go_on(self) -> bool:
        return self.calls < CALL_LIMIT and self.has_time()

    def finds_anomaly(self, history: History) -> bool:
        """Return whether the checker finds the anomaly. A checker that crashes does not."""
        self.calls += 1
        try:
            verdict = self.checker.check(Evidence(history=history, facts=self.facts))
        except Exception:  # noqa: BLE001 - a crash is not a smaller failure
            return False
        return verdict.status is Status.INVALID and any(
            anomaly.name == self.anomaly for anomaly in verdict.anomalies
        )


def _minimize_keys(history: History, anomaly: Anomaly, test: _Test) -> History:
    """Keep only the keys of the anomaly, if the checker still finds it."""
    keys = {canonical(operation.key) for operation in anomaly.operations}
    codes = history.key.codes()
    wanted_codes = [code for code, text in enumerate(codes.dictionary) if text in keys]
    if "null" in keys:
        wanted_codes.append(-1)  # the code of operations without a key
    part = history.take(np.isin(codes.items, wanted_codes))
    return part if 0 < len(part) < len(history) and test.finds_anomaly(part) else history


def _minimize_operations(
    history: History, anomaly: Anomaly, test: _Test, *, is_timely: bool
) -> History:
    """Remove operations in ever smaller groups, first all that are not part of the proof."""
    effects = Effects(tuple(history), is_timely=is_timely)
    operations = effects.operations
    reducer = _OperationReducer(history, effects, test)

    proof_indexes = [operation.invoke_index for operation in anomaly.operations]
    proof_rows = np.flatnonzero(np.isin(history.invoke_index, proof_indexes))
    # First try just the proof, together with the writes of the values that it saw.
    reducer.try_keeping_only(effects.include_writers(proof_rows.tolist()))

    # Then remove whole keys, whole sessions, all operations of a value, and single operations.
    reducer.remove_groups(lambda row: [canonical(operations[row].key)])
    reducer.remove_groups(lambda row: [operations[row].session])
    reducer.remove_groups(effects.values)
    reducer.remove_groups(lambda row: [row])
    return _take_rows(history, reducer.kept_rows)


_RowGroups = tuple[frozenset[int], ...]


class _OperationReducer:
    """Shrinks `kept_rows`, the smallest set of rows that is known to show the anomaly."""

    def __init__(self, history: History, effects: Effects, test: _Test) -> None:
        self._history = history
        self._effects = effects
        self._test = test
        self.kept_rows = frozenset(range(len(history)))

    def try_keeping_only(self, rows: Collection[int]) -> bool:
        """Keep only these rows if they are fewer and show the anomaly. Return whether they do."""
        is_smaller = 0 < len(rows) < len(self.kept_rows)
        if is_smaller and self._test.finds_anomaly(_take_rows(self._history, rows)):
            self.kept_rows = frozenset(rows)
            return True
        return False

    def remove_groups(self, get_labels: Callable[[int], Iterable[Hashable]]) -> None:
        """Group the rows that share a label, and remove as many groups as delta debugging can."""
        rows_by_label: dict[Hashable, set[int]] = defaultdict(set)
        for row in sorted(self.kept_rows):
            for label in get_labels(row):
                rows_by_label[label].add(row)
        groups = [frozenset(rows) for rows in rows_by_label.values()]
        # The result is not needed, since each successful removal updates `kept_rows`.
        reduced(groups, self._try_removing, self._test.may_go_on)

    def _try_removing(self, groups: _RowGroups, indexes: range) -> _RowGroups | None:
        """Remove some groups and their dependents. Return the groups left, or None on failure."""
        chosen_rows = frozenset[int]().union(*(groups[index] for index in indexes)) & self.kept_rows
        if not chosen_rows:
            return None
        removed_rows = self._effects.include_dependents(self.kept_rows, chosen_rows)
        if not self.try_keeping_only(self.kept_rows - removed_rows):
            return None
        return tuple(group & self.kept_rows for group in groups if group & self.kept_rows)


def _take_rows(history: History, rows: Iterable[int]) -> History:
    return history.take(np.array(sorted(rows), np.int64))


Change = tuple[str, str]
"""A key, and a value that was written or appended to it, both as canonical text."""


def _minimize_transactions(history: History, anomaly: Anomaly, test: _Test) -> History:
    """Keep the transactions that prove the anomaly, and of these only the necessary ones.

    If some order explains the whole history, the same order explains a part whose reads lack the
    elements of removed transactions. So removing them creates no anomaly.
    """
    proof = sorted(anomaly.operations, key=lambda operation: operation.invoke_index)

    # First try to erase from the reads every value that the proof's transactions did not write.
    build: Callable[[Sequence[Operation]], History]
    build = partial(_build_subhistory, may_erase=lambda _: True)
    if not test.finds_anomaly(build(proof)):
        # The anomaly may be a read of a value that nobody wrote, so let such values stay.
        all_changes = {change for operation in history for change in _list_changes(operation)}
        build = partial(_build_subhistory, may_erase=lambda change: change in all_changes)
        if not test.finds_anomaly(build(proof)):
            return history

    def try_removing(kept: tuple[Operation, ...], indexes: range) -> tuple[Operation, ...] | None:
        rest = tuple(operation for index, operation in enumerate(kept) if index not in indexes)
        return rest if rest and test.finds_anomaly(build(rest)) else None

    return build(reduced(proof, try_removing, test.may_go_on))


def _build_subhistory(
    operations: Sequence[Operation], may_erase: Callable[[Change], bool]
) -> History:
    """Return a history of these transactions only.

    A value that none of them wrote is erased from their reads, if `may_erase` allows it.
    """
    own_changes = {change for operation in operations for change in _list_changes(operation)}

    def stays(key: Value, value: Value) -> bool:
        change = canonical(key), canonical(value)
        return change in own_changes or not may_erase(change)

    def erase_from_reads(operation: Operation) -> Operation:
        if operation.outcome is not Outcome.OK or not isinstance(operation.result, list):
            return operation
        # The read of a list loses single elements. The read of a register is left out as a whole.
        steps: list[Value] = []
        for f, key, value in _parse_steps(operation.result):
            if not _is_read(f) or value is None:
                steps.append([f, key, value])
            elif isinstance(value, list):
                steps.append([f, key, [element for element in value if stays(key, element)]])
            elif stays(key, value):
                steps.append([f, key, value])
        return replace(operation, result=steps)

    return History.of(map(erase_from_reads, operations))


def _list_changes(operation: Operation) -> Iterator[Change]:
    """Yield what a transaction appended or wrote."""
    steps = operation.argument if operation.result is None else operation.result
    for f, key, value in _parse_steps(steps):
        if not _is_read(f):
            yield canonical(key), canonical(value)


def _is_read(f: Value) -> bool:
    return f in READING_STEPS


def _parse_steps(steps: Value) -> Iterator[tuple[Value, Value, Value]]:
    for step in steps if isinstance(steps, list) else []:
        match step:
            case [f, key, value]:
                yield f, key, value
