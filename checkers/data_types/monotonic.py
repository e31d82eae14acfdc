"""Monotonic numbers: a later operation never sees a smaller value.

Examples are counters without decrements, sequence numbers and timestamps. An operation returns the
number that it saw, or several numbers seen at one moment as a map by key, as in Jepsen's
`monotonic` for TiDB. Operations are ordered by real time, and by the version or timestamp that the
system gave them, as in Jepsen's `monotonic` for CockroachDB.

A *sighting* is one number that one operation saw. A read in row 3 that returns {"x": 5, "y": 2} has
two sightings with that row, one for each key.

A single key can show a decrease. Several keys can also show a cycle: if one read returns x=1, y=0
and another x=0, y=1, then each must precede the other.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.counter.reads import NO_EARLIER_READ, find_best_earlier_reads
from splitbrain.checkers.data_types.counter.tally import Reads
from splitbrain.checkers.registers.causal_order import graphs
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.numbering import compact_integers, number_values, rank_densely
from splitbrain.checkers.shared.numbers import parse_number, rank_numbers
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.checkers.shared.positions import KeyWindows, compute_positions
from splitbrain.checkers.transactions.cycles import ONWARD, WW, GraphBuilder
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import (
    Column,
    IntegerColumn,
    Integers,
    build_column,
)
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text

GENERATE = "generate"
"""The operation whose results must never repeat."""

REALTIME = "realtime"
SESSION = "session"


@dataclass(frozen=True)
class Monotonic(HistoryChecker):
    """Checker for monotonic numbers by key, whichever operation returned them."""

    order: str = REALTIME
    """"realtime" compares each operation with all that had completed before it began; "session"
    compares only operations of one session, for replicas that may lag."""

    name = "monotonic"
    functions = frozenset({"read", "increment", "inc", "add", GENERATE})
    unchecked = "numbers that are too large, and increments that were lost before they were seen"
    choices: ClassVar = {"order": (REALTIME, SESSION)}

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        sightings = _Sightings.of(history)
        reasons = list[str]()
        if sightings.malformed:
            first = history[sightings.malformed[0]]
            how_many = count_text(len(sightings.malformed), "operation")
            example = f"{Phrases().name(first)} returned {shown(first.result)}"
            reasons.append(f"{how_many} returned something other than numbers: {example}")
        if not len(sightings.row):
            return build_vacuous_verdict(evidence, "no number was seen", reasons)

        by_session = self.order == SESSION
        decreased = [
            *sightings.decreased_in_time(by_session=by_session),
            *sightings.decreased_by_version(),
            *sightings.find_repeats(by_session=by_session),
        ]

        # Cycles rely on real-time order, and a decrease would be reported again as a cycle.
        cycles = [] if by_session or decreased else [*sightings.cycles()]
        findings = [
            Violations("nonmonotonic-value", decreased, sightings.describe_decrease),
            Violations("long-fork", cycles, sightings.describe_cycle),
        ]
        return build_verdict(findings, {"seen": len(sightings.row)}, reasons)


@dataclass(frozen=True, slots=True)
class _Decrease:
    """A number that contradicts an earlier one. Both are given as sightings."""

    earlier: int
    later: int
    how: str
    """The words that end the explanation and name the violated order, such as "before it began"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Sightings:
    """All sightings as columns. Methods refer to a sighting by its index in them."""

    history: History
    row: Integers
    key: Integers
    """Number of the key; `names` has the keys themselves."""
    names: Column
    value: Column
    value_rank: Integers
    """Rank of the value among all. A result of `generate` ranks just below equal values seen by
    others, since it must be greater than everything seen before it."""
    malformed: Sequence[int]
    """Rows that returned something other than numbers."""

    @classmethod
    def of(cls, history: History) -> _Sightings:
        rows = np.flatnonzero(history.took_effect)
        result = history.result.take(rows)
        malformed: Sequence[int] = ()
        value: Column
        if isinstance(result, IntegerColumn):
            # Every result is one integer or null, so nothing needs to be parsed.
            rows = rows[result.present]
            value = result.take(np.flatnonzero(result.present))
            names = history.key.take(rows)
        else:
            parsed, malformed = _parse_results(history, rows, result)
            rows = np.array([row for row, _, _ in parsed], np.int64)
            names = build_column([name for _, name, _ in parsed])
            value = build_column([seen for _, _, seen in parsed])

        # Results of `generate` get even ranks, and equal values of other operations get the next
        # odd rank. So a `generate` that returns 5 after a read saw 5 counts as a decrease.
        value_rank = 2 * rank_numbers(value).rank + 1
        value_rank[history.is_f(GENERATE)[rows]] -= 1
        return cls(
            history=history,
            row=rows,
            key=number_values([names]).singles[0],
            names=names,
            value=value,
            value_rank=value_rank,
            malformed=malformed,
        )

    def _group(self, *, by_session: bool) -> Integers:
        """Return each sighting's group number. Only sightings of one group are compared.

        A group has the sightings of one key, or with `by_session` those of one key in one session.
        """
        if not by_session:
            return self.key

        # `compact_integers` replaces integers by small ones, and also returns a bound on those.
        all_present = np.ones(len(self.row), np.bool_)
        session, session_limit = compact_integers(self.history.session[self.row], all_present)
        group, _ = compact_integers(self.key * session_limit + session, all_present)
        return group

    def decreased_in_time(self, *, by_session: bool) -> Iterator[_Decrease]:
        """Yield numbers smaller than one seen by an operation that had ended before."""
        # A time here is a position in the order of all invocations and completions.
        windows = KeyWindows.for_single_key(*compute_positions(self.history))
        group = self._group(by_session=by_session)

        # Shift the times of each group into a range (a window) that no other group uses, so that
        # one pass over all sightings can handle all groups.
        window_start = windows.first(group)
        begun = windows.begun[self.row]
        ended = windows.ended[self.row]
        yield from self._find_decreases(
            group, window_start + begun, window_start + ended, "before it began"
        )

    def decreased_by_version(self) -> Iterator[_Decrease]:
        """Yield numbers smaller than one with an earlier version from the system."""
        version = self.history.version.take(self.row)

        # Use the order of versions as the time, with a separate range for each key.
        version_rank = rank_densely(version.items)
        moment = self.key * (int(version_rank.max()) + 1) + version_rank
        moment = np.where(version.present, moment, -1)
        yield from self._find_decreases(self.key, moment, moment, "at an earlier version")

    def find_repeats(self, *, by_session: bool) -> Iterator[_Decrease]:
        """Yield numbers that `generate` returned twice, in any order."""
        generated = np.flatnonzero(self.history.is_f(GENERATE)[self.row])
        group = self._group(by_session=by_session)

        earlier, later = pair_neighbours(group[generated], self.value_rank[generated])
        for first, second in zip(generated[earlier], generated[later], strict=True):
            yield _Decrease(int(first), int(second), "as well")

    def _find_decreases(
        self, group: Integers, begun: Integers, ended: Integers, how: str
    ) -> Iterator[_Decrease]:
        """Yield the numbers that are smaller than an earlier one of their group.

        begun, ended: by sighting, when it was seen; -1 leaves it out. Each group must have its own
        range of times.
        how: as in `_Decrease`.
        """
        with_time = np.flatnonzero(ended >= 0)
        # Reuse the counter checker's search. For each sighting it finds the greatest one of the
        # same group that had ended before this one began, or `NO_EARLIER_READ` if there is none.
        reads = Reads(row=self.row, key=group, value=self.value_rank, begun=begun, ended=ended)
        greatest_earlier, earlier = find_best_earlier_reads(
            reads, with_time, self.value_rank[with_time]
        )
        has_earlier = (begun >= 0) & (earlier != NO_EARLIER_READ)
        is_less = has_earlier & (greatest_earlier > self.value_rank)
        for later in np.flatnonzero(is_less).tolist():
            yield _Decrease(int(earlier[later]), later, how)

    def cycles(self) -> Iterator[Sequence[int]]:
        """Yield cycles of operations that must all precede each other, one per component.

        An operation that saw less of a key precedes one that saw more; also, an operation that
        ended precedes one that began later. If every operation sees a single key,
        `decreased_in_time` finds the same.
        """
        if len(np.unique(self.row)) == len(self.row):
            return

        edges = GraphBuilder(len(self.history))
        self._add_value_order(edges)
        rows = np.unique(self.row)
        edges.add_realtime(self.history, rows, ended=rows)

        # The nodes below `len(history)` are rows, and the others are auxiliary. `ONWARD` edges
        # leave auxiliary nodes and cost nothing, so the shortest cycle has the fewest operations.
        graph = edges.build()
        for component in graphs.find_strong_components(graph.with_costs(graph.kind != ONWARD)):
            yield [node for node in graphs.shortest_cycle(component) if node < len(self.history)]

    def _add_value_order(self, edges: GraphBuilder) -> None:
        """Order the operations that saw a value of a key before those that saw the next one.

        An auxiliary node after each value saves an edge for each pair of operations. A `WW` edge
        leads into it, and an `ONWARD` edge, which adds nothing to the length of a cycle, leads out.

        If A and B saw x=1, and C and D saw x=2, the edges are A, B -> (after x=1) -> C, D.
        """
        # Number the distinct pairs of key and value in ascending order.
        order = np.lexsort((self.value_rank, self.key))
        key = self.key[order]
        row = self.row[order]
        is_new_value = (np.diff(key) != 0) | (np.diff(self.value_rank[order]) != 0)
        value_number = np.append(0, np.cumsum(is_new_value))

        node_after = edges.add_nodes(int(value_number[-1]) + 1)
        edges.add(WW, row, node_after[value_number])
        first_of_key = np.searchsorted(key, key)
        has_smaller = value_number > value_number[first_of_key]
        edges.add(ONWARD, node_after[value_number[has_smaller] - 1], row[has_smaller])

    def describe_decrease(self, decrease: _Decrease) -> Description:
        earlier, later = (
            self.history[int(self.row[at])] for at in (decrease.earlier, decrease.later)
        )
        name = self.names.value(decrease.later)
        of = "" if name is None else f" of {shown(name)}"
        text = (
            f"{Phrases().name(later)} returned {self._shown(decrease.later)}{of}, although "
            f"{Phrases().name(earlier)} had returned {self._shown(decrease.earlier)} {decrease.how}"
        )
        return text, [earlier, later]

    def describe_cycle(self, rows: Sequence[int]) -> Description:
        steps = [self._explain_step(*pair) for pair in zip(rows, [*rows[1:], rows[0]], strict=True)]
        text = f"no order of these {len(rows)} operations lets every number grow: {listed(steps)}"
        return text, [self.history[row] for row in rows]

    def _explain_step(self, first_row: int, second_row: int) -> str:
        """Explain why the operation in row `first_row` must precede that in row `second_row`."""
        first = self.history[first_row]
        second = self.history[second_row]
        sighting_by_key = {
            int(self.key[at]): at for at in np.flatnonzero(self.row == first_row).tolist()
        }
        for at in np.flatnonzero(self.row == second_row).tolist():
            before = sighting_by_key.get(int(self.key[at]))
            if before is not None and self.value_rank[before] < self.value_rank[at]:
                name = shown(self.names.value(at))
                return (
                    f"{Phrases().name(first)} saw {name} at {self._shown(before)} and "
                    f"{Phrases().name(second)} at {self._shown(at)}"
                )
        return f"{Phrases().name(first)} had ended when {Phrases().name(second)} began"

    def _shown(self, at: int) -> str:
        return shown(self.value.value(at))


def _parse_results(
    history: History, rows: Integers, result: Column
) -> tuple[Sequence[tuple[int, Value, Value]], Sequence[int]]:
    """Return each number with its row and key, and the rows that returned something else."""
    all_numbers: list[tuple[int, Value, Value]] = []
    malformed = []
    for index, row in enumerate(rows.tolist()):
        value = result.value(index)
        key = history.key.value(row)
        parts = [(key, value)]
        if isinstance(value, dict):
            parts = [(name if key is None else [key, name], item) for name, item in value.items()]
        numbers = [(row, name, item) for name, item in parts if parse_number(item) is not None]
        all_numbers += numbers
        if len(numbers) < sum(item is not None for _, item in parts):
            malformed.append(row)
    return all_numbers, malformed
