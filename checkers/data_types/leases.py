"""Leases: an item exists until its lease is revoked or expires, and never after that.

`lease` creates an item. Its result is the lease's duration in seconds, or None if the client
revoked it. `leased` reads the items that exist.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from splitbrain.checkers.shared.checker import HistoryChecker, UnsupportedHistoryError
from splitbrain.checkers.shared.findings import AnomalyCollector, final_phase, has_settled
from splitbrain.checkers.shared.observations import precedes
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Verdict

_CLOCK_SHARE = 0.9
"""An item must exist for only this share of its lease, since a node's clock may run fast."""


_Item = tuple[str, str]
"""A key and an item in it, both as canonical text."""


@dataclass(frozen=True)
class Leases(HistoryChecker):
    """Checker for `lease` and `leased`."""

    expiry_s: float = 30
    """Within how many seconds after a run has settled all leases must have expired."""

    name = "leases"
    functions = frozenset({"lease", "leased"})
    unchecked = "items that nobody created, and late expiry before the system has settled"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        findings = AnomalyCollector()
        succeeded = [operation for operation in history if operation.took_effect]
        leases = {_parse_created_item(lease): lease for lease in succeeded if lease.f == "lease"}
        reads = [(read, _parse_read_items(read)) for read in succeeded if read.f == "leased"]

        # Sweep over the reads in order. A lease moves from `upcoming` to `active` when it has been
        # requested, and leaves `active` when it may have expired.
        active = dict[_Item, Operation]()
        upcoming = deque(leases)
        # A changed clock can make a lease expire early. With `upcoming` empty, no lease becomes
        # active, so only revoked and leftover items are reported.
        if any(Effect.CHANGES_CLOCKS in life.effects for life in fault_lives(evidence.faults)):
            upcoming.clear()
            findings.notes.append("early expiry was not checked, since a fault changed clocks")

        for read, items in reads:
            while upcoming and leases[upcoming[0]].invoke_index < read.invoke_index:
                item = upcoming.popleft()
                active[item] = leases[item]
            active = {
                item: lease
                for item, lease in active.items()
                if read.start_ns < _earliest_expiry_ns(lease)
            }
            _report_early_expiry(read, items, active, findings)
            _report_revoked_items(read, items, leases, findings)

        if (final := final_phase(evidence)) is not None:
            final_index, _ = final
            final_reads = [read for read, _ in reads if read.invoke_index >= final_index]
            self._check_end(final_reads, findings, is_settled=has_settled(evidence))
        reason_if_empty = "no item was created and read"
        return findings.verdict(min(len(leases), len(reads)), reason_if_empty, leases=len(leases))

    def _check_end(
        self, reads: Sequence[Operation], findings: AnomalyCollector, *, is_settled: bool
    ) -> None:
        """Report nodes that still have items `expiry_s` after the first final read.

        If the run waited less than that, or the system had not settled, the leases may still
        expire. The remaining items are then noted as a reason for doubt, and not as an anomaly.
        """
        last_read_by_node = {read.node: read for read in reads}
        for read in last_read_by_node.values():
            waited_s = (read.start_ns - reads[0].start_ns) / 1e9
            text = f"{read.node} still has the items {shown(read.result)} after {waited_s:.0f} s"
            if read.result and is_settled and waited_s >= self.expiry_s:
                findings.add("outlived-lease", f"{text} without faults and renewals", (), (read,))
            elif read.result:
                findings.reasons.append(f"{text}, and their leases may still expire")


def _report_early_expiry(
    read: Operation,
    items: set[_Item],
    active: Mapping[_Item, Operation],
    findings: AnomalyCollector,
) -> None:
    """Report the items that a read lacks although their leases lasted throughout it."""
    for (key, item), lease in active.items():
        is_within_lease = precedes(lease, read) and (read.end_ns or 0) < _earliest_expiry_ns(lease)
        if is_within_lease and key == canonical(read.key) and (key, item) not in items:
            text = f"{Phrases().name(read)} lacks item {item}, whose lease had not expired"
            findings.add("early-expiry", text, operations=(lease, read))


def _report_revoked_items(
    read: Operation,
    items: set[_Item],
    leases: Mapping[_Item, Operation],
    findings: AnomalyCollector,
) -> None:
    """Report the items that a read has although their leases were revoked before it."""
    for key, item in sorted(items & leases.keys()):
        lease = leases[key, item]
        if lease.result is None and precedes(lease, read):
            text = f"{Phrases().name(read)} has item {item}, whose lease had been revoked"
            findings.add("outlived-lease", text, operations=(lease, read))


def _parse_created_item(lease: Operation) -> _Item:
    """Return the key and the item that a `lease` created, both as canonical text."""
    if not isinstance(lease.argument, list) or not lease.argument:
        raise UnsupportedHistoryError(f"a lease has [item, revoke], not {shown(lease.argument)}")
    return canonical(lease.key), canonical(lease.argument[0])


def _parse_read_items(read: Operation) -> set[_Item]:
    """Return the pairs of key and item that a `leased` found, as canonical text."""
    if not isinstance(read.result, list):
        raise UnsupportedHistoryError(f"leased returns a list, not {shown(read.result)}")
    return {(canonical(read.key), canonical(item)) for item in read.result}


def _earliest_expiry_ns(lease: Operation) -> float:
    """Return the time before which a lease cannot have expired.

    A revoked lease has no duration, so its item may be gone at any time after the request began.
    """
    lasts_s = lease.result if isinstance(lease.result, int | float) else 0
    return lease.start_ns + lasts_s * _CLOCK_SHARE * 1e9
