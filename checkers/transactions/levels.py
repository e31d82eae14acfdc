"""Consistency levels for transactions: which anomalies each forbids, and which levels still hold.

Names and lattice are those of Adya (1999), Cerone and Gotsman (2018) and Elle. An anomaly that
depends on process order ("-process") or real-time order ("-realtime") is forbidden only by the
levels that guarantee this order.

A level is represented by the set of anomalies that it forbids, so it implies the levels whose sets
are subsets of its own. `LEVELS` is the table for transactions that append to lists, and
`REGISTER_LEVELS` is the table for transactions that overwrite registers. The functions at the end
of this module turn cycles and other violations into anomalies for the report.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import decide_status, limit_per_name
from splitbrain.checkers.shared.phrases import listed, shown
from splitbrain.checkers.transactions.accesses import Accesses
from splitbrain.checkers.transactions.cycles import EDGE_NAMES, PROCESS, REALTIME, Cycle, Step
from splitbrain.core.columns import Integers
from splitbrain.core.errors import UsageError
from splitbrain.core.history import History
from splitbrain.core.names import did_you_mean
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict

Levels = Mapping[str, frozenset[str]]
"""Forbidden anomalies by level, weaker levels first."""

# Most names with a G are cycles of transactions, in which each must precede the next. The next one
# may have overwritten its write (ww), read its write (wr), or overwritten what it read (rw).
#
#     G0                  a cycle of only ww
#     G1a, G1b            no cycles: a read of an aborted write, or of an intermediate one
#     G1c                 a cycle of wr, and perhaps ww
#     G-single-item       a cycle with one rw
#     G-nonadjacent-item  a cycle with several rw, of which no two are adjacent
#     G2-item             a cycle with two adjacent rw, such as write skew
#
# docs/reference/checkers/transactions.md explains the other names.
_UNCOMMITTED = frozenset({"G0", "duplicate-elements", "phantom-element"})
_COMMITTED = _UNCOMMITTED | {
    *("G1a", "G1b", "G1c", "dirty-update", "incompatible-order", "future-read"),
}
_ATOMIC = _COMMITTED | {"internal", "fractured-read"}
_MONOTONIC = _COMMITTED | {"G-monotonic"}
_CONSISTENT = _ATOMIC | _MONOTONIC | {"lost-update", "G-single-item"}
_SNAPSHOT = _CONSISTENT | {"G-nonadjacent-item"}
_SERIALIZABLE = _SNAPSHOT | {"G2-item"}

_BASE_LEVELS: Levels = {
    "read-uncommitted": _UNCOMMITTED,
    "read-committed": _COMMITTED,
    "monotonic-view": _MONOTONIC,  # PL-2L of Adya
    "read-atomic": _ATOMIC,
    "consistent-view": _CONSISTENT,  # PL-2+
    "snapshot-isolation": _SNAPSHOT,
    # This differs from serializable only for predicate reads, which these histories do not have.
    "repeatable-read": _SERIALIZABLE,
    "serializable": _SERIALIZABLE,
}

_CYCLE_PREFIXES = ("G", "no-")
"""Prefixes of the anomalies that get variants with "-process" and "-realtime": the cycles, and
"no-serial-order" and "no-snapshot-order"."""


def _with_orders(base: frozenset[str], *orders: str) -> frozenset[str]:
    """Return the anomalies of `base`, plus a variant of each cycle for each of the `orders`.

    For example, with "process", a level that forbids G1c also forbids G1c-process: a cycle that is
    closed only by the order of transactions within a process.
    """
    cycles = [name for name in base if name.startswith(_CYCLE_PREFIXES)]
    return base | {f"{name}-{order}" for name in cycles for order in orders}


LEVELS: Levels = {
    **_BASE_LEVELS,
    "strong-session-snapshot-isolation": _with_orders(_SNAPSHOT, "process"),
    "strong-snapshot-isolation": _with_orders(_SNAPSHOT, "process", "realtime"),
    "strong-session-serializable": _with_orders(_SERIALIZABLE, "process"),
    "strict-serializable": _with_orders(_SERIALIZABLE, "process", "realtime"),
}
"""The anomalies that each level forbids for transactions on lists."""

SNAPSHOTS: Sequence[tuple[str, str]] = (
    ("serializable", "snapshot-isolation"),
    ("strong-session-serializable", "strong-session-snapshot-isolation"),
    ("strict-serializable", "strong-snapshot-isolation"),
)
"""Levels of serializability, each with the snapshot level that it implies."""

WRITE_ORDER_DEPENDENT: Sequence[tuple[str, str]] = (
    ("serializable", "monotonic-view"),
    ("serializable", "consistent-view"),
    *SNAPSHOTS,
)
"""Pairs (stronger level, weaker level) for which the order of unread writes matters. If the
stronger level holds, so does the weaker. If only the stronger level is ruled out, the weaker one
needs a further check, since it may hold for some orders of the unread writes and fail for
others."""

# Reads of registers do not show the order of writes. So their weak levels are defined by what a
# transaction has seen: see `registers.py`.
_SEEN_UNCOMMITTED = frozenset({"thin-air-read"})
_SEEN_COMMITTED = _SEEN_UNCOMMITTED | {
    *("G1a", "G1b", "future-read", "G1c", "G1c-process", "non-monotonic-read"),
}
_SEEN_ATOMIC = _SEEN_COMMITTED | {"internal", "fractured-read"}
_SEEN_CAUSAL = _SEEN_ATOMIC | {"stale-read"}
_REGISTER_CONSISTENT = _CONSISTENT - {"fractured-read"} | {"thin-air-read"}
_REGISTER_SNAPSHOT = _REGISTER_CONSISTENT | {"G-nonadjacent-item", "no-snapshot-order"}
_REGISTER_SERIALIZABLE = _REGISTER_SNAPSHOT | {"G2-item", "no-serial-order"}

REGISTER_LEVELS: Levels = {
    "read-uncommitted": _SEEN_UNCOMMITTED,
    "read-committed": _SEEN_COMMITTED,
    "read-atomic": _SEEN_ATOMIC,
    "causal": _SEEN_CAUSAL,
    "consistent-view": _REGISTER_CONSISTENT,
    "snapshot-isolation": _REGISTER_SNAPSHOT,
    "serializable": _REGISTER_SERIALIZABLE,
    "strong-session-snapshot-isolation": _SEEN_CAUSAL | _with_orders(_REGISTER_SNAPSHOT, "process"),
    "strong-snapshot-isolation": _SEEN_CAUSAL
    | _with_orders(_REGISTER_SNAPSHOT, "process", "realtime"),
    "strong-session-serializable": _SEEN_CAUSAL | _with_orders(_REGISTER_SERIALIZABLE, "process"),
    "strict-serializable": _SEEN_CAUSAL
    | _with_orders(_REGISTER_SERIALIZABLE, "process", "realtime"),
}
"""The anomalies that each level forbids for registers. The levels in `DECIDED_BY_READS` include
session order (Biswas and Enea)."""

DECIDED_BY_READS = ("read-committed", "read-atomic", "causal")
"""The levels of registers that are defined by which writes each transaction has read, and so can be
checked without knowing the order of the writes."""

REAL_TIME_LEVELS = ("strong-snapshot-isolation", "strict-serializable")
"""Levels that need real-time order."""


DEFAULT_LEVEL = "strict-serializable"


def find_ruled_out(anomalies: Iterable[str], table: Levels = LEVELS) -> Sequence[str]:
    """Return the levels that anomalies with these names rule out."""
    names = set(anomalies)
    return [level for level, forbidden in table.items() if names & forbidden]


def find_strongest_remaining(excluded: Iterable[str], table: Levels = LEVELS) -> Sequence[str]:
    """Return the strongest remaining levels: those that no other remaining level implies.

    Of two levels that forbid the same anomalies, only the later one in the table is returned.
    """
    without = set(excluded)
    left = [level for level in table if level not in without]
    strongest = []
    for index, level in enumerate(left):
        has_stronger = any(table[level] < table[other] for other in left)
        has_later_equal = any(table[level] == table[other] for other in left[index + 1 :])
        if not has_stronger and not has_later_equal:
            strongest.append(level)
    return strongest


EdgeExplainer = Callable[[Step, str, str], str]
"""Returns why one transaction precedes another, given the names of the two."""

_WHY = {
    "G0": "each replaced what the other wrote",
    "G1c": "each saw, or replaced, what the other wrote",
    "G-single-item": "one read a state from before the other, and had seen it or replaced it",
    "G-nonadjacent-item": "they read states that did not exist at any single moment",
    "G2-item": "each read what the next one replaced, and did not see it",
}


@dataclass(frozen=True)
class LevelChecker(HistoryChecker):
    """The base class of checkers for a consistency level of transactions."""

    consistency: str = DEFAULT_LEVEL

    known_levels: ClassVar[Levels] = LEVELS

    def __post_init__(self) -> None:
        if self.consistency not in self.known_levels:
            near = did_you_mean(self.consistency, self.known_levels)
            raise UsageError(f"there is no consistency level {self.consistency!r}; {near}")

    def verdict(
        self,
        history: History,
        anomalies: Sequence[Anomaly],
        undecided: Iterable[str] = (),
        *,
        has_time: bool,
        reasons: Sequence[str],
    ) -> Verdict:
        """Return the verdict on a level, with the strongest levels that still hold.

        undecided: levels that may or may not hold.
        has_time: whether the history has real-time order, without which some levels are undecided.
        reasons: what could not be checked. They leave every level undecided that is not ruled out.
        """
        level = self.consistency
        table = self.known_levels
        names = [item.name for item in anomalies]
        excluded = find_ruled_out(names, table)

        # Each level is ruled out by an anomaly, or else undecided, or else it holds.
        unproved = set(table) if reasons else set(undecided)
        if not has_time:
            unproved.update(REAL_TIME_LEVELS)
        undecided_levels = [name for name in table if name in unproved and name not in excluded]
        strongest = find_strongest_remaining([*excluded, *undecided_levels], table)
        stats: dict[str, Value] = {
            "consistency": level,
            "transactions": len(history),
            "anomalies": {name: names.count(name) for name in dict.fromkeys(names)},
            "ruled_out": list[Value](excluded),
            "undecided": list[Value](undecided_levels),
            "still_holds": list[Value](strongest),
        }
        notes = [*reasons]
        if level in undecided_levels and level in REAL_TIME_LEVELS and not has_time:
            notes.append(f"{level} requires real-time order, which this history does not have")
        elif level in undecided_levels and not reasons:
            notes.append(
                f"whether {level} holds depends on the order of writes, which no read shows"
            )
        if excluded or undecided_levels:
            notes.append(f"levels that hold: {listed([*strongest]) if strongest else 'none'}")
        if excluded:
            notes.append(f"ruled out: {', '.join(excluded)}")

        # Only anomalies that the checked level forbids make the verdict invalid.
        forbidden = tuple(limit_per_name(item for item in anomalies if item.name in table[level]))
        status = decide_status(forbidden, is_in_doubt=level in undecided_levels)
        return Verdict(status=status, anomalies=forbidden, reasons=tuple(notes), stats=stats)


def describe_repeated_change(accesses: Accesses, ambiguous: Integers, what: str) -> str:
    """Name two transactions that made the same change to one key.

    ambiguous: the changes that were made more than once, as indexes in `Accesses.appends`. The last
        one serves as the example.
    what: the change in words, such as "append the same element".
    """
    appends = accesses.appends
    last = int(ambiguous[-1])
    is_same_change = (appends.key == appends.key[last]) & (appends.element == appends.element[last])
    invoke_indexes = accesses.history.invoke_index[appends.txn[np.flatnonzero(is_same_change)[:2]]]
    return f"the transactions {invoke_indexes[0]} and {invoke_indexes[1]} {what} to one key"


def transaction_names(txns: Iterable[int]) -> dict[int, str]:
    """Return the names T1, T2 and so on for transactions, in the order of the history."""
    return {txn: f"T{number}" for number, txn in enumerate(sorted(set(txns)), start=1)}


def build_anomaly(
    history: History, name: str, text: str, txns: Sequence[int], **values: Value
) -> Anomaly:
    """Return an anomaly whose explanation is made from the format string `text`.

    In it, {0}, {1} and so on stand for the names of `txns`, and a field such as {key} stands for
    the keyword argument of that name.
    """
    names = transaction_names(map(int, txns))
    texts = {key: shown(value) for key, value in values.items()}
    return Anomaly(
        name=name,
        explanation=text.format(*(names[int(txn)] for txn in txns), **texts),
        operations=tuple(history[txn] for txn in names),
    )


def build_cycle_anomaly(
    history: History, cycle: Cycle, reason: EdgeExplainer, name: str | None = None
) -> Anomaly:
    """Return the anomaly of a cycle, with a sentence for each of its edges.

    Each `Step` is an edge from the transaction `txn`, a row of the history, to the next one.

    reason: explains the edges that come from reads and writes.
    name: defaults to the cycle's own.
    """
    names = transaction_names(step.txn for step in cycle.steps)
    rows = [*names]

    # Rotate the cycle so that it starts at T1.
    first = cycle.steps.index(min(cycle.steps, key=lambda step: step.txn))
    steps = [*cycle.steps[first:], *cycle.steps[:first]]
    reasons = tuple(
        (rows.index(step.txn), _explain_edge(step, names[step.txn], names[after.txn], reason))
        for step, after in zip(steps, [*steps[1:], steps[0]], strict=True)
    )
    why = _WHY[cycle.name.removesuffix("-process").removesuffix("-realtime")]
    return Anomaly(
        name=name or cycle.name,
        explanation=f"no order of these {len(rows)} transactions is possible: {why}",
        operations=tuple(history[txn] for txn in rows),
        cycle=reasons,
        edges=tuple(EDGE_NAMES[step.kind] for step in steps),
    )


def _explain_edge(step: Step, first: str, second: str, reason: EdgeExplainer) -> str:
    if step.kind == PROCESS:
        return f"the process of {first} continued with {second}"
    if step.kind == REALTIME:
        return f"{first} had ended when {second} began"
    return reason(step, first, second)
