"""Sequential consistency: one total order of all operations that keeps each session's order.

Lamport, "How to make a multiprocessor computer that correctly executes multiprocess programs",
1979. A single key is decided exactly. For all keys together the problem is NP-complete (Gibbons and
Korach 1997): most violations are found by necessary conditions, most correct histories are
confirmed by guessing the order of the writes, and a bounded search decides the rest.

`Accesses` holds the reads and writes as parallel arrays, and an *entry* is an index into them. The
*source* of a read is the entry that wrote its value. `Past` is their causal order: each entry
follows its source, and the earlier operations of its session (*program order*).
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count

import numpy as np

from splitbrain.checkers.registers.causal_order.bad_patterns import (
    check_causal_order,
    find_conflicting_orders,
)
from splitbrain.checkers.registers.causal_order.causal_past import Past, approximate_order
from splitbrain.checkers.registers.causal_order.graphs import find_cyclic_components
from splitbrain.checkers.registers.causal_order.reads_from import Accesses, match_reads
from splitbrain.checkers.registers.real_time import estimate_write_order, measure_spans
from splitbrain.checkers.registers.register_checker import RegisterChecker, RegisterHistory
from splitbrain.checkers.registers.total_order.search import find_refutation
from splitbrain.checkers.registers.total_order.single_key import add_single_key_violations
from splitbrain.checkers.registers.version_order import verify_versions
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.checkers.transactions.serial_order import GaveUpError
from splitbrain.core.columns import Integers
from splitbrain.core.errors import UsageError
from splitbrain.core.verdict import Anomaly
from splitbrain.util.delta_debugging import reduced

_REDUCTION_TRIES = 400
"""The limit on attempts to remove operations from a counterexample."""
_REDUCTION_LIMIT = 2000
"""A counterexample with more operations than this is not shrunk."""
_OPERATIONS_SHOWN = 30
_STEPS_PER_ENTRY = 10
"""The steps that a search gets for each entry, whatever its budget."""
_NO_WRITE = -1
_NO_VERSION = 2**62
"""The rank of an operation without a version, which is greater than all others."""


@dataclass(frozen=True, slots=True)
class _Decision:
    """Whether a total order exists."""

    in_order: bool | None
    """None if unknown."""
    route: str
    """The method that decided it, for the statistics of the verdict."""
    proof: Integers | None = None
    """A subset of the entries that is enough to show that no total order exists. None if no such
    subset is known."""


@dataclass(frozen=True)
class Sequential(RegisterChecker):
    """Checker for sequential consistency of registers."""

    budget: int = 1_000_000
    """Limit on search steps, beyond ten for each operation; a million take about a second."""

    name = "sequential"

    def __post_init__(self) -> None:
        if self.budget < 0:
            raise UsageError("sequential needs a budget of 0 steps or more")

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        findings.stats["route"] = "none" if len(case.accesses) else "nothing to order"
        if not len(case.accesses):
            return

        decision = _decide(case, findings, self.budget)
        findings.stats["route"] = decision.route
        if decision.in_order is None:
            findings.reasons.append(
                f"the search for one order of all keys gave up after {self.budget} steps; each "
                "key by itself is in order, and so is causality (causal, model ccv)"
            )
        elif not decision.in_order and not findings.anomalies:
            findings.extend([_explain_missing_order(case, decision.proof, self.budget)])


def _decide(case: RegisterHistory, findings: AnomalyCollector, budget: int) -> _Decision:
    """Decide whether a total order exists; add the anomalies that prove there is none."""
    past = Past(case.accesses)
    for name, rank in _guess_write_orders(past):
        if fits_write_order(past, rank):
            return _Decision(in_order=True, route=f"a guess by {name}")

    # No guess fits. A short search confirms most other correct histories.
    searched = _search(past, budget=0)
    if searched.in_order:
        return searched

    # The necessary conditions are cheaper than a long search, and name a violation more precisely.
    missed = check_causal_order(case, past, findings)
    # None means that the history is not even causally consistent. Otherwise `missed` has the writes
    # that precede a read causally, but that the read did not return.
    if missed is None:
        return _Decision(in_order=False, route="causal order")
    if add_single_key_violations(case, past, findings):
        return _Decision(in_order=False, route="orders of writes")
    if conflicts := find_conflicting_orders(case, past, missed):
        findings.extend(conflicts)
        return _Decision(in_order=False, route="orders of writes")
    return _search(past, budget) if searched.in_order is None else searched


def _search(past: Past, budget: int) -> _Decision:
    """Search for a total order, with `budget` steps beyond those that the history's size needs."""
    try:
        proof = find_refutation(past, budget + _STEPS_PER_ENTRY * len(past.accesses))
    except GaveUpError:
        return _Decision(in_order=None, route="search")
    return _Decision(in_order=proof is None, route="search", proof=proof)


def _guess_write_orders(past: Past) -> Iterator[tuple[str, Integers]]:
    """Yield guesses at the order of the writes, the most likely first.

    Each guess has a name, and a sort key for each entry.
    """
    by_version = _order_by_version(past.accesses)
    if by_version is not None:
        yield "versions", by_version
    yield "real time", estimate_write_order(measure_spans(past.accesses))


def _order_by_version(accesses: Accesses) -> Integers | None:
    """Return the order by versions; None if the position of some write remains unknown.

    A write with an unknown outcome has no reply, and so no version. It is placed directly before
    the first version at which it was seen.
    """
    # Doubling leaves the odd numbers free for the writes without a version.
    rank = verify_versions(accesses).rank * 2
    rank[rank < 0] = _NO_VERSION
    reads = np.flatnonzero((rank < _NO_VERSION) & (accesses.source >= 0))
    first_seen = np.full(len(accesses), _NO_VERSION, np.int64)
    np.minimum.at(first_seen, accesses.source[reads], rank[reads] - 1)
    order = np.where(rank < _NO_VERSION, rank, first_seen)
    return order if (order[accesses.writes] < _NO_VERSION).all() else None


def fits_write_order(past: Past, rank: Integers) -> bool:
    """Return whether the history is explained if each key's writes take effect by rising `rank`.

    That is the case exactly if the graph with these edges has no cycle: program order, from each
    write to its reads, from each write to the next write of its key, and from each read to the
    write that overwrote its value.
    """
    accesses = past.accesses
    writes = np.flatnonzero(accesses.writes)
    by_key_and_rank = writes[np.lexsort((rank[writes], accesses.key[writes]))]
    same_key = np.diff(accesses.key[by_key_and_rank]) == 0
    older_writes = by_key_and_rank[:-1][same_key]
    newer_writes = by_key_and_rank[1:][same_key]

    next_write_by_entry = np.full(len(accesses), _NO_WRITE, np.int64)
    next_write_by_entry[older_writes] = newer_writes
    first_write_by_key = _find_first_writes(accesses, by_key_and_rank)
    reads, overwriters = _find_overwriters(accesses, next_write_by_entry, first_write_by_key)

    any_cost = 1  # costs do not matter for whether there is a cycle
    edges = past.build_graph((older_writes, newer_writes, any_cost), (reads, overwriters, any_cost))

    # An approximate time for each entry speeds up the search for cycles, without changing its
    # result.
    moment = np.where(accesses.writes, measure_spans(accesses).visible, approximate_order(accesses))
    return not find_cyclic_components(edges, moment)


def _find_first_writes(accesses: Accesses, ordered_writes: Integers) -> Integers:
    """Return the first write of each key, or `_NO_WRITE`."""
    first_write_by_key = np.full(int(accesses.key.max()) + 1, _NO_WRITE, np.int64)

    # If an index occurs several times, numpy keeps the last value assigned. Going backwards
    # therefore leaves the first write of each key.
    backwards = ordered_writes[::-1]
    first_write_by_key[accesses.key[backwards]] = backwards
    return first_write_by_key


def _find_overwriters(
    accesses: Accesses, next_write_by_entry: Integers, first_write_by_key: Integers
) -> tuple[Integers, Integers]:
    """Return the reads whose value another entry overwrote, and that entry for each."""
    reads = np.flatnonzero(accesses.reads)
    source = accesses.source[reads]
    is_initial = source < 0
    overwriter = np.where(
        is_initial, first_write_by_key[accesses.key[reads]], next_write_by_entry[source]
    )

    # A compare-and-set overwrites the value that it read itself.
    is_overwritten = (overwriter != _NO_WRITE) & (overwriter != reads)
    return reads[is_overwritten], overwriter[is_overwritten]


def _explain_missing_order(case: RegisterHistory, proof: Integers | None, budget: int) -> Anomaly:
    """Return an anomaly with few operations that no order explains."""
    if proof is not None:
        case = _restrict_to_rows(case, case.accesses.row[proof])
    operations = tuple(case.history.take(_shrink_counterexample(case, budget)))
    described = "; ".join(case.phrases.describe(item) for item in operations[:_OPERATIONS_SHOWN])
    return Anomaly(
        name="no-sequential-order",
        explanation=f"no order explains these {len(operations)} operations together, although each "
        f"key by itself is in order: {described}",
        operations=operations[:_OPERATIONS_SHOWN],
    )


def _shrink_counterexample(case: RegisterHistory, budget: int) -> Integers:
    """Remove reads, and writes with all their readers, while no order explains the rest."""
    row = case.accesses.row
    source = case.accesses.source
    if len(row) > _REDUCTION_LIMIT:
        return row
    tries = count()

    def try_removing(kept: tuple[int, ...], dropped: range) -> tuple[int, ...] | None:
        removed = {kept[index] for index in dropped}
        # Repeat, since a removed reader may be a compare-and-set that has readers of its own.
        while readers := {entry for entry in kept if int(source[entry]) in removed} - removed:
            removed |= readers
        rest = tuple(entry for entry in kept if entry not in removed)

        # There are many attempts, so each gets only a part of the budget.
        if rest and _has_no_order(_restrict_to_rows(case, row[list(rest)]), budget // 20):
            return rest
        return None

    def may_go_on() -> bool:
        return next(tries) < _REDUCTION_TRIES

    # `reduced` is delta debugging: it calls `try_removing` with ranges of the entries that are
    # left.
    return row[list(reduced(range(len(row)), try_removing, may_go_on))]


def _has_no_order(case: RegisterHistory, budget: int) -> bool:
    """Return whether a shrunk history is certainly still a counterexample.

    One with a read of an unwritten value (`thin_air`) does not count: that is another anomaly.
    """
    if not len(case.accesses) or case.accesses.thin_air:
        return False
    return _decide(case, AnomalyCollector(), budget).in_order is False


def _restrict_to_rows(case: RegisterHistory, rows: Integers) -> RegisterHistory:
    return replace(case, accesses=match_reads(case.history.take(rows), case.initial))
