"""Decide which isolation levels transactions over registers satisfy, by searching for an order.

For serializability each transaction is one step of a serial order. For snapshot isolation it is
two: its start reads, its end writes, and in between it locks the keys that it writes (Biswas and
Enea, OOPSLA 2019, section 4).

This module translates transactions into such steps, and `serial_order` searches for their order.
The source of a read is the transaction that wrote its value. The problem is NP-complete, so each
search has a budget of work, counted in visits to steps.

For example, take two transactions under snapshot isolation. The first becomes the steps 0 and 1,
and the second the steps 2 and 3. An extra step 4 stands for the writer of the initial values.
"""

import itertools
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.shared.positions import compute_positions
from splitbrain.checkers.transactions import levels
from splitbrain.checkers.transactions.registers import Registers
from splitbrain.checkers.transactions.serial_order import (
    GaveUpError,
    SerialOrder,
    Steps,
    split_by_group,
)
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import Integers, order_by
from splitbrain.core.history import OPEN
from splitbrain.core.verdict import Anomaly
from splitbrain.util.delta_debugging import reduced

WORK = 300_000
"""The fixed part of a search's budget, in visits to steps."""

WORK_EACH = 50
"""What each transaction adds to the budget, at the level that the history is required to
satisfy."""

OTHER_WORK_EACH = 10
"""What each transaction adds to the budget at other levels, which are only checked for
information."""

_SET_UP_WORK = 100
"""The work that it takes to begin a search, however small."""

SOURCES = 64
"""Limit on the combinations of sources for reads whose value several transactions wrote."""

_READER, _KEY, _SOURCE = range(3)
"""The columns of an array of reads."""

_INITIAL = -1
"""The source of a read that returned the initial value."""


@dataclass(frozen=True, slots=True)
class _Answer:
    """The result of a search. If both fields have their defaults, the search gave up."""

    has_order: bool = False
    """Whether an order was found, so that the level holds."""
    stuck: frozenset[int] = frozenset()
    """Transactions that are proved to have no order."""


_HAS_ORDER = _Answer(has_order=True)
_GAVE_UP = _Answer()


@dataclass(frozen=True, slots=True)
class Order:
    """The order that a level requires."""

    are_snapshots: bool
    """Whether snapshots are ordered, not whole transactions."""
    kept: str = ""
    """The order of the history that it must keep: "process", "realtime" or none."""

    @property
    def steps_per_txn(self) -> int:
        return 2 if self.are_snapshots else 1


ORDERS: Mapping[str, Order] = {
    "snapshot-isolation": Order(are_snapshots=True),
    "serializable": Order(are_snapshots=False),
    "strong-session-snapshot-isolation": Order(are_snapshots=True, kept="process"),
    "strong-session-serializable": Order(are_snapshots=False, kept="process"),
    "strong-snapshot-isolation": Order(are_snapshots=True, kept="realtime"),
    "strict-serializable": Order(are_snapshots=False, kept="realtime"),
}
"""The levels that are decided here."""


@dataclass(frozen=True, slots=True)
class _StepNumbers:
    """The steps at which each row starts and ends. Without snapshots the two are the same."""

    start: Integers
    end: Integers
    initial: int
    """The extra last step. `_INITIAL` and the rows outside the search are mapped to it."""


def _number_steps(txns: Integers, row_count: int, steps_per_txn: int) -> _StepNumbers:
    initial = steps_per_txn * len(txns)
    # As an index, `_INITIAL` selects the extra item at the end.
    start = np.full(row_count + 1, initial)
    end = np.full(row_count + 1, initial)
    start[txns] = np.arange(0, initial, steps_per_txn)
    end[txns] = start[txns] + steps_per_txn - 1
    return _StepNumbers(start, end, initial)


@dataclass(frozen=True, slots=True)
class _Values:
    """Which steps write and read which values.

    The initial value of key k has the number k, and the value of write n has `key_count + n`.
    """

    key_count: int
    write_key: Integers
    write_step: Integers
    read_value: Integers
    read_step: Integers


class OrderSearch:
    """Search for an order of the transactions that took effect.

    A read whose value several transactions wrote is tried with each of them as its source. The
    caller must have ruled out the anomalies that a single read shows.

    registers: the reads and writes as arrays (`accesses`), and the source of each read (`sources`).
        A transaction is identified by its row in the history.
    required: the level that the history must satisfy. Its search gets the largest budget.
    has_time: whether the levels that depend on real-time order can be checked.
    """

    def __init__(self, registers: Registers, required: str, *, has_time: bool) -> None:
        self._registers = registers
        self._required = required
        self._levels = [name for name in ORDERS if has_time or name not in levels.REAL_TIME_LEVELS]
        accesses = registers.accesses
        # Select the reads that have a known source and are their transaction's first access to the
        # key. `_source_choices` covers the reads whose source is ambiguous.
        sure = np.flatnonzero(registers.sources.is_clear_first_access)
        columns = accesses.reads.txn[sure], accesses.reads.key[sure], registers.sources.writer[sure]
        self._sure_reads = np.stack(columns, 1)
        """One row [reader, key, source] for each of these reads."""
        self._source_choices = self._list_source_choices()
        self._version_pairs = registers.consecutive_writes[:, :2]
        """Pairs of transactions that wrote consecutive versions of a key, as the system says."""
        self._times = compute_positions(accesses.history)
        """When each transaction began, and when it ended (`OPEN` if its outcome is unknown)."""
        self._answers: dict[str, _Answer] = {}
        """By level, the cached result of `_decide`."""
        self._work_left = 0
        """What is left of the current search's budget."""

    def has_strongest_order(self) -> bool:
        """Return whether the strongest level is proved, and with it all others."""
        return self._decide(self._levels[-1]).has_order

    def decide_levels(
        self, earlier: Iterable[Anomaly], unclear: Iterable[str]
    ) -> tuple[Sequence[Anomaly], Sequence[str]]:
        """Return the anomalies of levels that do not hold, and the levels that remain unclear.

        earlier: anomalies found before, which rule out levels.
        unclear: levels that may or may not hold.
        """
        undecided = _drop_ruled_out(
            [name for name in levels.REGISTER_LEVELS if name in {*unclear}], earlier
        )
        # Try to prove the serializable levels first: they need half as many steps, and each implies
        # the matching level of snapshot isolation. Within both families, begin with the strongest
        # level.
        strongest_first = self._levels[::-1]
        for name in sorted(strongest_first, key=lambda name: ORDERS[name].are_snapshots):
            if name in undecided and self._decide(name).has_order:
                undecided = [other for other in undecided if not _implies(name, other)]

        # Refute the remaining levels from the weakest on: one anomaly also rules out stronger ones.
        anomalies: list[Anomaly] = []
        for name in self._levels:
            if name in undecided and (txns := self._decide(name).stuck):
                anomalies.append(self._minimize_anomaly(txns, ORDERS[name]))
                undecided = _drop_ruled_out(undecided, anomalies)
        return anomalies, undecided

    def _decide(self, level: str) -> _Answer:
        """Search for an order of all transactions at a level, with a fresh budget."""
        if level not in self._answers:
            size = len(self._registers.accesses.history)
            work_each = WORK_EACH if level == self._required else OTHER_WORK_EACH
            self._work_left = WORK + size * work_each
            self._answers[level] = self._search(ORDERS[level], np.arange(size), self._sure_reads)
        return self._answers[level]

    def _minimize_anomaly(self, stuck: frozenset[int], order: Order) -> Anomaly:
        """Return the anomaly with as few of these transactions as possible."""
        reads = self._sure_reads[np.isin(self._sure_reads[:, _READER], [*stuck])]

        def without(current: tuple[int, ...], removed: range) -> tuple[int, ...] | None:
            """Drop the positions `removed`; return the transactions still stuck, or None."""
            rest = np.array([txn for at, txn in enumerate(current) if at not in removed], np.int64)
            still_stuck = self._search(order, rest, reads).stuck
            return tuple(sorted(still_stuck)) if still_stuck else None

        self._work_left = WORK

        # `reduced` is delta debugging: it tries `without` on ever smaller ranges.
        txns = sorted(set(reduced(sorted(stuck), without, lambda: self._work_left > 0)))
        kind = "snapshot" if order.are_snapshots else "serial"
        kept = f" that keeps {order.kept} order" if order.kept else ""
        suffix = f"-{order.kept}" if order.kept else ""
        return Anomaly(
            name=f"no-{kind}-order{suffix}",
            explanation=f"no {kind} order of these {len(txns)} transactions{kept} "
            "explains what they read, whatever the order of their writes",
            operations=tuple(self._registers.accesses.history[txn] for txn in txns),
        )

    def _search(self, order: Order, among: Integers, sure_reads: Integers) -> _Answer:
        """Search for an order of some transactions.

        among: the transactions. Reads from any others are ignored.
        sure_reads: the reads whose source is unambiguous.
        """
        if self._source_choices is None:
            return _GAVE_UP

        # The level holds if any choice of sources for the ambiguous reads has an order.
        stuck: set[int] = set()
        for guessed_reads in itertools.product(*self._source_choices):
            reads = np.concatenate([sure_reads, np.array(guessed_reads, np.int64).reshape(-1, 3)])
            has_reader = np.isin(reads[:, _READER], among)
            has_source = np.isin(reads[:, _SOURCE], np.append(among, _INITIAL))
            reads = reads[has_reader & has_source]
            # A transaction of unknown outcome takes part only if another one read its write.
            was_read = np.isin(among, reads[:, _SOURCE])
            txns = among[self._registers.accesses.committed[among] | was_read]

            # The search returns the steps that have no order, or None if it finds an order. All
            # choices of sources share one budget, so carry over what it has left.
            steps, goals = self._build_steps(order, txns, reads)
            search = SerialOrder(steps, self._work_left - _SET_UP_WORK - len(txns))
            try:
                stuck_steps = search.find_refutation(goals)
            except GaveUpError:
                return _GAVE_UP
            finally:
                self._work_left = search.work
            if stuck_steps is None:
                return _HAS_ORDER
            stuck.update(txns[np.array([*stuck_steps]) // order.steps_per_txn].tolist())

        witnesses = self._find_witnesses([*stuck], among, sure_reads)
        return _Answer(stuck=frozenset(stuck | witnesses))

    def _find_witnesses(self, stuck: list[int], among: Integers, reads: Integers) -> set[int]:
        """Return the readers that prove that stuck transactions of unknown outcome took effect.

        Each such transaction gets one reader, unless one of its readers is stuck itself.

        Without that reader, the reported transactions alone might show no anomaly, because the
        writer could simply have been aborted.
        """
        source = reads[:, _SOURCE]
        needs_witness = np.isin(source, stuck) & ~self._registers.accesses.committed[source]
        candidates = reads[needs_witness & np.isin(reads[:, _READER], among)]

        witnessed = candidates[np.isin(candidates[:, _READER], stuck), _SOURCE]
        candidates = candidates[~np.isin(candidates[:, _SOURCE], witnessed)]
        _, first_of_source = np.unique(candidates[:, _SOURCE], return_index=True)
        return set(candidates[first_of_source, _READER].tolist())

    def _build_steps(
        self, order: Order, txns: Integers, reads: Integers
    ) -> tuple[Steps, list[int]]:
        """Return the steps of sorted transactions, and the order in which they end."""
        step = _number_steps(txns, len(self._registers.accesses.history), order.steps_per_txn)
        step_count = step.initial + 1
        values = self._number_values(order, txns, reads, step)
        value_count = values.key_count + len(values.write_key)
        written_values = np.arange(values.key_count, value_count)
        earlier_step, later_step = self._find_forced_pairs(order, txns, reads, step)

        # At every level, the search tries to place the steps in the order in which they really
        # ended (`goals`). Only real-time levels must keep real-time order. For the others, all
        # steps are made concurrent: they begin at 0 and never end (`OPEN`).
        begun, ended = (np.repeat(times[txns], order.steps_per_txn) for times in self._times)
        goals = np.argsort(ended, kind="stable")
        latest_first = order_by((-begun[values.read_step],))
        if order.kept != "realtime":
            begun = np.zeros(step.initial, np.int64)
            ended = np.full(step.initial, OPEN)

        # The first four lists are indexed by step, and the last three by value. `SerialOrder`
        # expects the readers of a value with the latest start first.
        initial_time = -1
        steps = Steps(
            begun=[*begun.tolist(), initial_time],
            ended=[*ended.tolist(), initial_time],
            predecessors=split_by_group(earlier_step, later_step, step_count),
            writes=split_by_group(written_values, values.write_step, step_count),
            key=[*range(values.key_count), *values.write_key.tolist()],
            writer=[step.initial] * values.key_count + values.write_step.tolist(),
            readers=split_by_group(
                values.read_step[latest_first], values.read_value[latest_first], value_count
            ),
        )
        return steps, goals.tolist()

    def _number_values(
        self, order: Order, txns: Integers, reads: Integers, step: _StepNumbers
    ) -> _Values:
        """Number the keys and values of sorted transactions, with locks if they have snapshots.

        For example, with snapshots, one transaction (steps 0 and 1) writes x, and another (steps 2
        and 3) reads that value:

            value  key            written by step  read by step
            0      0 (x)          4 (initial)
            1      1 (lock of x)  4 (initial)
            2      0              1                2
            3      1              0                1
        """
        writer, written_key = self._registers.list_written_keys(txns)
        keys, key_numbers = np.unique(np.append(written_key, reads[:, _KEY]), return_inverse=True)
        write_key, read_key = np.split(key_numbers, [len(writer)])
        key_count = 2 * len(keys) if order.are_snapshots else len(keys)

        # The writes are sorted by writer and key, so a binary search finds that of each read.
        source = reads[:, _SOURCE]
        write_index = np.searchsorted(writer * key_count + write_key, source * key_count + read_key)
        read_value = np.where(source == _INITIAL, read_key, key_count + write_index)
        read_step = step.start[reads[:, _READER]]
        write_step = step.end[writer]

        # Each key has a second key as its lock. A writer's start writes the lock and its end reads
        # that value, so no other writer of the key can start in between.
        if order.are_snapshots:
            lock_values = key_count + len(writer) + np.arange(len(writer))
            write_key = np.append(write_key, write_key + len(keys))
            write_step = np.append(write_step, step.start[writer])
            read_value = np.append(read_value, lock_values)
            read_step = np.append(read_step, step.end[writer])
        return _Values(key_count, write_key, write_step, read_value, read_step)

    def _find_forced_pairs(
        self, order: Order, txns: Integers, reads: Integers, step: _StepNumbers
    ) -> tuple[Integers, Integers]:
        """Return two columns of steps: each step in the first must precede that in the second."""
        # A read follows its source, and writes follow each other in the order of their versions.
        pairs = [(step.end[reads[:, _SOURCE]], step.start[reads[:, _READER]])]
        version_steps = step.end[self._version_pairs]
        are_both_searched = (version_steps != step.initial).all(axis=1)
        pairs.append((version_steps[are_both_searched, 0], version_steps[are_both_searched, 1]))

        if order.are_snapshots:
            pairs.append((step.start[txns], step.end[txns]))
        if order.kept == "process":
            earlier, later = pair_neighbours(self._registers.accesses.history.process[txns])
            pairs.append((step.end[txns[earlier]], step.start[txns[later]]))

        earlier_step, later_step = map(np.concatenate, zip(*pairs, strict=True))
        return earlier_step, later_step

    def _list_source_choices(self) -> list[list[tuple[int, int, int]]] | None:
        """Return the possible sources of each ambiguous read; None if there are too many."""
        choices = []
        for txn, key, sources in self._find_possible_sources():
            # If nobody else wrote the value, make the transaction its own source. It would then
            # have to precede itself, so the search finds no order.
            choices.append([(txn, key, source) for source in sources or [txn]])
            if math.prod(map(len, choices)) > SOURCES or len(choices) > SOURCES:
                return None
        return choices

    def _find_possible_sources(self) -> Iterator[tuple[int, int, list[int]]]:
        """Yield the reads with an ambiguous source, and their possible sources."""
        accesses = self._registers.accesses
        # `accesses` stores registers like lists: a write is an append, and a read returns one
        # element, or none for null.
        writes = accesses.appends
        reads = accesses.reads
        ambiguous_reads = self._registers.sources.ambiguous_reads.tolist()
        if not ambiguous_reads:
            return

        # Others can see only a transaction's last write to a key.
        is_last = self._registers.is_last_write
        for read in ambiguous_reads:
            txn = int(reads.txn[read])
            key = int(reads.key[read])
            is_null = bool(reads.length[read] == 0)
            value = accesses.null_element if is_null else reads.elements[reads.begin[read]]
            matches = (
                (writes.key == key) & (writes.element == value) & (writes.txn != txn) & is_last
            )
            initial = [_INITIAL] if is_null else []
            yield txn, key, initial + writes.txn[matches].tolist()


def _drop_ruled_out(names: Sequence[str], anomalies: Iterable[Anomaly]) -> Sequence[str]:
    excluded = levels.find_ruled_out((item.name for item in anomalies), levels.REGISTER_LEVELS)
    return [name for name in names if name not in excluded]


def _implies(level: str, other: str) -> bool:
    """Return whether `level` forbids every anomaly that `other` forbids."""
    return levels.REGISTER_LEVELS[other] <= levels.REGISTER_LEVELS[level]
