"""Carts: an item that was added in time, and that was never removed, is in the cart in the end.

A system that merges concurrent versions of a cart by their union guarantees this (DeCandia et al.,
"Dynamo", SOSP 2007, section 4.4: "an add to cart operation is never lost"). "In time" means that
the addition succeeded before the last read began. Removed items may come back in such a union, so
they are not checked. If quorums need not overlap and nothing repairs replicas (the fact `mends` is
false), a read may miss a write, and no item is reported as lost.

An item may be any value. A read that returned a list of lists is therefore taken as one cart of
lists or as several concurrent carts, whichever favours the system.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.checkers.replicas.replica_evidence import quorums_overlap
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import anomaly, final_phase
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, Status, Verdict, invalid, unknown

SHOWN = 3
"""The maximum number of anomalies in a verdict."""
_MAY_MISS = (
    "missing items are not reported: quorums need not overlap, and without anti-entropy nothing "
    "repairs replicas that faults had separated"
)


@dataclass(frozen=True)
class Cart(HistoryChecker):
    """Checker for carts. Compares the last read of each cart with what was added and removed."""

    name = "cart"
    relies_on_final_reads = True
    needs = frozenset({Need.HISTORY, Need.PHASES})
    functions = frozenset({"read", "add", "remove"})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        final = final_phase(evidence)
        if final is None:
            return unknown("there is no final phase, in which carts would be read")
        final_index, phase = final
        is_settled = bool(phase.settled)
        carts: dict[str, list[Operation]] = {}
        for operation in history:
            carts.setdefault(canonical(operation.key), []).append(operation)

        anomalies: list[Anomaly] = []
        is_repaired = Facts(evidence.facts).repairs_replicas
        reads_may_miss_writes = not is_repaired and not quorums_overlap(evidence.facts)
        checks_losses = is_settled and not reads_may_miss_writes
        unread_carts = 0
        addition_count = 0
        late_item_count = 0
        for operations in carts.values():
            reads = [
                op
                for op in operations
                if op.f == "read" and op.took_effect and op.invoke_index > final_index
            ]
            if not reads:
                unread_carts += 1
                continue

            cart = _interpret_favourably(operations, reads[-1], checks_losses=checks_losses)
            anomalies += cart.find_anomalies(checks_losses=checks_losses)
            late_item_count += len(cart.late)
            addition_count += sum(map(len, cart.added.values()))

        stats: dict[str, Value] = {
            "carts": len(carts),
            "unread": unread_carts,
            "items": addition_count,
        }
        if anomalies:
            return invalid(anomalies[:SHOWN], **stats, found=len(anomalies))
        if not addition_count:
            return unknown("nothing was added to a cart that was read in the end", **stats)
        reasons = [f"{unread_carts} carts were not read in the end"] if unread_carts else []
        if not is_settled:
            reasons.append("the replicas had not settled when carts were read")
        elif late_item_count and not reads_may_miss_writes:
            reasons.append(
                f"items added too late to be in the last read of their cart: {late_item_count}"
            )
        if reasons:
            return unknown(*reasons, **stats)
        notes = (_MAY_MISS,) if reads_may_miss_writes else ()
        return Verdict(status=Status.VALID, reasons=notes, stats=stats)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Cart:
    """A cart and its last read, with items as canonical text."""

    read: Operation
    items: frozenset[str]
    """What the read returned."""
    added: Mapping[str, Sequence[Operation]]
    """Additions that had succeeded before the read began, by item."""
    possible: frozenset[str]
    """Items whose addition may have taken effect before the read ended."""
    removed: frozenset[str]
    """Items whose removal may have taken effect before the read ended."""
    late: frozenset[str]
    """Items that the read did not return, and whose addition succeeded only after the read began.
    The read cannot show whether they were lost. Items in `removed` are not included."""

    @classmethod
    def of(cls, operations: Sequence[Operation], read: Operation, items: Sequence[Value]) -> _Cart:
        """Sort the operations of a cart by whether the read must, or may, have seen them."""
        assert read.complete_index is not None
        added: dict[str, list[Operation]] = {}
        possible = set[str]()
        removed = set[str]()
        succeeded = set[str]()
        for change in operations:
            if change.f == "read" or not change.may_take_effect:
                continue
            item = canonical(change.argument)
            if change.invoke_index < read.complete_index:
                if change.f == "add":
                    possible.add(item)
                else:
                    removed.add(item)
            if change.f == "add" and change.took_effect:
                succeeded.add(item)
                if change.complete_index is not None and change.complete_index < read.invoke_index:
                    added.setdefault(item, []).append(change)
        returned = frozenset(map(canonical, items))
        return cls(
            read=read,
            items=returned,
            added=added,
            possible=frozenset(possible),
            removed=frozenset(removed),
            late=frozenset(succeeded - added.keys() - returned - removed),
        )

    @property
    def explained_item_count(self) -> int:
        """Number of items returned by the read that had been added."""
        return len(self.items & self.possible)

    def find_anomalies(self, *, checks_losses: bool) -> list[Anomaly]:
        losses = [*self.lost()] if checks_losses else []
        return [*losses, *self.phantoms()]

    def lost(self) -> Iterator[Anomaly]:
        for item, (add, *_) in self.added.items():
            if item not in self.items | self.removed:
                text = (
                    f"{add.argument!r} was added to {add.key!r} and never removed, but is missing"
                )
                yield anomaly("lost-item", f"{text} in the end", [add, self.read])

    def phantoms(self) -> Iterator[Anomaly]:
        """Yield the items that the read returned although no addition can have preceded it."""
        for item in sorted(self.items - self.possible):
            text = f"the cart {self.read.key!r} contains {item}, which was never added"
            yield anomaly("phantom-item", text, [self.read])


def _interpret_favourably(
    operations: Sequence[Operation], read: Operation, *, checks_losses: bool
) -> _Cart:
    """Return the interpretation of a read that has the fewest anomalies.

    In a tie, prefer the one in which more of the returned items had been added by a client.
    """
    carts = [_Cart.of(operations, read, items) for items in _list_interpretations(read)]
    if len(carts) == 1:
        return carts[0]
    return min(
        carts,
        key=lambda cart: (
            len(cart.find_anomalies(checks_losses=checks_losses)),
            -cart.explained_item_count,
        ),
    )


def _list_interpretations(read: Operation) -> Sequence[Sequence[Value]]:
    """Return the items that a read returned, in each possible interpretation.

    A list of lists is either several concurrent versions of a cart, or one cart whose items are
    lists.
    """
    value = read.result
    if not isinstance(value, list):
        return [[]]
    if value and all(isinstance(part, list) for part in value):
        return [[item for part in value for item in part], value]
    return [value]
