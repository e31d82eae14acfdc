"""Locks and semaphores: never more holders than permits, and increasing fencing tokens.

A client certainly holds a lock from the completion of its `acquire` to the invocation of its
`release`, or of the operation with an unknown outcome that ends the client. A history is valid if
these intervals never add up to more than the permits at any moment, and each holder has a greater
fencing token than the one before. In that case each acquire can take effect at its completion and
each release at its invocation, which is a linearization. The check is therefore exact, in time n
log n, except for failed acquires: refusing a free lock is not reported. `lock_lease.py` says which
overlaps are allowed for locks that expire.

For example, A acquires a lock, then B acquires it, and then A releases it. `Holds` has these three
*changes*, +1, +1 and -1, with the totals 1, 2 and 1. The second total exceeds the single permit.

A *fencing token* is a number that an acquire returns, with which other services can reject an
earlier holder. A lock with a *lease* expires after a set time, even if its holder has not noticed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.lock_lease import (
    ASSUMED_LEASE_S,
    FENCED,
    LEASE,
    LOCK_LEVELS,
    Lease,
)
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import Description, Violations, build_verdict
from splitbrain.checkers.shared.numbering import compact_integers
from splitbrain.checkers.shared.numbers import parse_number, rank_numbers
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.checkers.shared.positions import Clients, compute_positions, running_maximum
from splitbrain.core.arrays import find_group_starts
from splitbrain.core.columns import Booleans, Integers, order_by
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import FAIL_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Verdict, unknown
from splitbrain.util.plurals import count_text

SEMAPHORE = "a semaphore may have several holders: set their number with --parameter permits=N"
UNDECLARED_LEASE = (
    f"a lock was allowed to expire after {ASSUMED_LEASE_S} s: declare `lock_lease_s` to check that "
    "it lasts its whole lease"
)
HOLDERS = 5
"""Limit on the holders of a semaphore that are named."""


@dataclass(frozen=True)
class Mutex(HistoryChecker):
    """Checker for locks and semaphores, one per key."""

    permits: int = 1
    """How many may be held at a time. From 2 on each key is a semaphore: a client may hold several
    permits, and acquires or releases as many at once as the argument, by default 1."""
    reentrant: bool = field(default=False, kw_only=True)
    """Whether a lock is free only after as many releases as its holder had acquired it. Otherwise
    one release is enough, and a second acquire by its holder has no effect."""
    level: str | None = field(default=None, kw_only=True)
    """When a lock may have two holders: never (exclusive), after its lease if it has fencing tokens
    (fenced), or always after its lease (lease). None takes the run's level, or else exclusive."""
    lease_s: float | None = field(default=None, kw_only=True)
    """The length of a lease. None takes the system's `lock_lease_s`."""

    name = "mutex"
    functions = frozenset({"acquire", "release"})
    unchecked = "an acquire that was refused although the lock was free"
    choices: ClassVar = {"level": (None, *LOCK_LEVELS)}

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.permits != 1 and self.level in (FENCED, LEASE):
            raise UsageError(f"mutex: the level {self.level} is for locks, so permits must be 1")
        if type(self.permits) is not int or not 1 <= self.permits < 2**31:
            raise UsageError(f"mutex: permits must be a number from 1 on, not {self.permits!r}")
        if type(self.reentrant) is not bool or (self.reentrant and self.permits > 1):
            message = "mutex: reentrant must be true or false, and false if permits is more than 1"
            raise UsageError(message)

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        if not (history.is_f("acquire") & history.took_effect).any():
            return unknown("no lock was acquired")
        phrases = Phrases(evidence.origin_ns or 0)
        holds = Holds.of(history, phrases, self.permits, reentrant=self.reentrant)
        tokens = _Tokens.of(holds) if self.permits == 1 else None

        # Find the acquires after which more is held than the permits allow.
        excess_acquires = np.flatnonzero((holds.change > 0) & (holds.total > self.permits))
        stats: dict[str, Value] = {
            "held": int((holds.change > 0).sum()),
            "shared": len(excess_acquires),
            "tokens": 0 if tokens is None else len(tokens.row),
        }
        # `Violations` has an anomaly's name, its cases, and a function that describes one case.
        overlaps = Violations(
            "mutual-exclusion-violation", excess_acquires, holds.describe_excess_acquire
        )
        decreased = () if tokens is None else tokens.find_decreases()
        notes = []

        # If locks expire, drop the overlaps and lower tokens that an expired lease explains.
        if self.permits == 1 and (lease := Lease.of(evidence, self.level, self.lease_s)):
            forbidden = [*holds.find_forbidden_overlaps(excess_acquires, lease)]
            overlaps = Violations(overlaps.name, forbidden, partial(holds.describe_pair, lease))
            decreased = [
                (first, second)
                for first, second in decreased
                if not lease.explains_lower_token(history[first], history[second])
            ]
            stats["expired"] = len(excess_acquires) - len(forbidden)
            if stats["expired"] and lease.declared_s is None:
                notes.append(UNDECLARED_LEASE)
        findings = [overlaps]
        if tokens is not None:
            findings.append(Violations("nonmonotonic-token", decreased, holds.describe_decrease))
            if tokens.non_numeric_count:
                notes.append(
                    f"{count_text(tokens.non_numeric_count, 'token')} not compared: not a number"
                )

            # Evidence without phases comes from a history file, not from a run. A file does not
            # state its permits, so its lock may really be a semaphore.
            if len(overlaps.items) and evidence.phases is None:
                notes.append(SEMAPHORE)
        return build_verdict(findings, stats, notes=notes)


@dataclass(frozen=True, slots=True, kw_only=True)
class Holds:
    """Changes in who holds which lock, sorted by lock and time.

    Keys and clients are numbered. In methods, `at` is the index of a change in these columns.

    For example, A crashes while it holds a lock, which B then acquires. That is valid:

        at  operation at `row`       client  held  change  total
        0   acquire                  A       1     +1      1
        1   outcome unknown (crash)  A       0     -1      0
        2   acquire                  B       1     +1      1
    """

    history: History
    phrases: Phrases
    permits: int
    row: Integers
    """The acquire, the release, or the operation that ended the client."""
    key: Integers
    client: Integers
    held: Integers
    """How much of the lock its client certainly holds from then on."""
    change: Integers
    """The difference from what the client held before."""
    total: Integers
    """What all clients hold together."""

    @classmethod
    def of(cls, history: History, phrases: Phrases, permits: int, *, reentrant: bool) -> Holds:
        """Follow each client's acquires and releases of each lock."""
        # By row, the positions of each operation's start and end in the order of all events.
        began, ended = compute_positions(history)
        # `clients.number` has the client of each row. `clients.crash` has, by client, the row of
        # the operation with an unknown outcome that ended it, or -1.
        clients = Clients.of(history)

        # Only what is certainly held counts: take the acquires that succeeded, and all releases
        # that may have. Group them by lock and client, each group in the order of time.
        is_acquire = history.is_f("acquire")
        row = np.flatnonzero(
            np.where(is_acquire, history.took_effect, history.outcome != FAIL_CODE)
        )
        codes = history.key.codes().items.astype(np.int64)
        key = compact_integers(codes, codes >= 0)[0]  # by row, a small number for its lock
        row = row[order_by((row, clients.number[row], key[row]))]  # by lock, client, row
        client = clients.number[row]
        row_is_acquire = is_acquire[row]
        starts_group = find_group_starts(key[row], client)
        ends_group = np.append(starts_group, True)[1:]

        held = _count_held(history, row, starts_group, permits, reentrant=reentrant)
        change = np.where(starts_group, held, np.diff(held, prepend=0))

        # An operation of unknown outcome (a crash) ends its client, whose locks may then be free.
        # Add a change that releases whatever the client held after its last operation.
        has_crashed = clients.crash[client] >= 0
        before_crash = np.flatnonzero(ends_group & has_crashed & (held > 0))
        crash_row = clients.crash[client[before_crash]]
        held_after_crash = np.zeros(len(crash_row), np.int64)

        # Sort all changes by lock and time. An acquire counts at its end, a release at its start.
        moment = np.concatenate(
            [np.where(row_is_acquire, ended[row], began[row]), began[crash_row]]
        )
        key = np.concatenate([key[row], key[row][before_crash]])
        order = order_by((moment, key))
        key = key[order]
        change = np.concatenate([change, -held[before_crash]])[order]
        return cls(
            history=history,
            phrases=phrases,
            permits=permits,
            row=np.concatenate([row, crash_row])[order],
            key=key,
            client=np.concatenate([client, client[before_crash]])[order],
            held=np.concatenate([held, held_after_crash])[order],
            change=change,
            total=_sum_by_key(change, key),
        )

    def find_forbidden_overlaps(self, shared: Integers, lease: Lease) -> Iterator[tuple[int, int]]:
        """Yield the pairs of changes that gave a lock two holders, where a lease forbids that.

        shared: the changes at which a lock got a further holder.
        """
        # By lock and present holder, the change by which that client got the lock.
        holders_by_key: dict[int, dict[int, int]] = {}
        for at in np.flatnonzero(np.isin(self.key, self.key[shared])).tolist():
            holders = holders_by_key.setdefault(int(self.key[at]), {})
            if self.change[at] < 0:
                holders.pop(int(self.client[at]), None)
            elif self.change[at] > 0:
                for other in reversed(holders.values()):
                    if not lease.allows_overlap(self._operation(other), self._operation(at)):
                        yield other, at
                        break
                holders[int(self.client[at])] = at

    def _operation(self, at: int) -> Operation:
        return self.history[int(self.row[at])]

    def describe_pair(self, lease: Lease, pair: tuple[int, int]) -> Description:
        """Describe two holders of a lock that can expire. pair: the changes of their acquires."""
        first, second = map(self._operation, pair)
        releases = filter(None, (self._next_release(acquired, pair[1]) for acquired in pair))
        # Show only the first release, which ends the overlap. Showing the second would extend the
        # anomaly in time, so that faults after the overlap would look like causes.
        ended = sorted(releases, key=lambda release: release.invoke_index)[:1]
        name = "" if second.key is None else f" {shown(second.key)}"
        text = f"process {first.process} and process {second.process} both held the lock{name}"
        return f"{text}: {lease.why_not_allowed(first, second)}", [first, second, *ended]

    def describe_excess_acquire(self, at: int) -> Description:
        """Describe an acquire that exceeded the permits, where no lease applies."""
        others = self._find_other_holders(at)
        second = self._operation(at)
        holders = [self._operation(other) for other in others]
        releases = [self._next_release(acquired, at) for acquired in (*others, at)]
        ended = [item for item in releases if item is not None]
        until_ns = min((item.start_ns for item in ended), default=None)
        when = self.phrases.describe_period(second.end_ns, until_ns)
        proof = [*holders, second, *ended]
        name = "" if second.key is None else f" {shown(second.key)}"
        if self.permits > 1:
            text = (
                f"{self.phrases.name(second)} succeeded, so that {self.total[at]} permits "
                f"of the semaphore{name} were held{when}, which has {self.permits}"
            )
            who = listed([f"process {item.process}" for item in holders])
            return f"{text}: {who} still held some" if holders else text, proof
        first = holders[0]
        text = (
            f"process {first.process} and process {second.process} both held the lock{name}{when}: "
            f"{self.phrases.name(second)} succeeded before process {first.process}, which held "
            "it, began to release it"
        )
        return text, proof

    def _find_other_holders(self, at: int) -> Sequence[int]:
        """Return the changes by which other clients got what they held at a change.

        For a lock this is only the most recent other holder, and for a semaphore up to `HOLDERS`.
        """
        # A client is a holder if its last change of this lock before `at` left it holding some.
        first_of_lock = int(np.searchsorted(self.key, self.key[at]))
        newest_first = np.arange(first_of_lock, at)[::-1]
        client = self.client[newest_first]
        _, newest_of_client = np.unique(client, return_index=True)
        last_changes = np.sort(newest_first[newest_of_client])
        holders = self.client[last_changes[self.held[last_changes] > 0]]
        holders = holders[holders != self.client[at]]

        # Return the latest acquire of each of these holders.
        limit = 1 if self.permits == 1 else HOLDERS
        is_acquire = self.change[newest_first] > 0
        return [
            int(newest_first[is_acquire & (client == holder)][0]) for holder in holders[-limit:]
        ]

    def _next_release(self, acquired: int, at: int) -> Operation | None:
        """Return the first release after change `at` by the client that made change `acquired`."""
        after = slice(at + 1, int(np.searchsorted(self.key, self.key[at], "right")))
        is_release = (self.client[after] == self.client[acquired]) & (self.change[after] < 0)
        releases = np.flatnonzero(is_release)
        return self.history[int(self.row[after][releases[0]])] if len(releases) else None

    def describe_decrease(self, pair: tuple[int, int]) -> Description:
        """Describe a token that did not grow. pair: the rows of two acquires in the history."""
        first, second = (self.history[row] for row in pair)
        text = (
            f"{self.phrases.name(second)} got the fencing token {shown(second.result)}, after "
            f"{self.phrases.name(first)} had got {shown(first.result)}"
        )
        return text, [first, second]


def _count_held(
    history: History, rows: Integers, starts_group: Booleans, permits: int, *, reentrant: bool
) -> Integers:
    """Return how much its client holds after each row. Rows are grouped by lock and client."""
    is_acquire = history.is_f("acquire")[rows]
    if permits > 1:
        counts = _parse_permit_counts(history, rows, permits)
        return _sum_clamped(np.where(is_acquire, counts, -counts), starts_group)
    if reentrant:
        # The lock counts once, however often its holder has acquired it.
        depth = _sum_clamped(np.where(is_acquire, 1, -1), starts_group)
        return (depth > 0).astype(np.int64)
    return is_acquire.astype(np.int64)


def _sum_by_key(steps: Integers, sorted_key: Integers) -> Integers:
    """Return the running sum of the steps, which restarts with each key."""
    sums = np.cumsum(steps)
    first_of_key = np.searchsorted(sorted_key, sorted_key)
    sum_of_earlier_keys: Integers = (sums - steps)[first_of_key]
    return sums - sum_of_earlier_keys


def _sum_clamped(steps: Integers, starts_group: Booleans) -> Integers:
    """Return the running sum of each group, which never falls below 0: -1, 1, 1 gives 0, 1, 2."""
    group = np.cumsum(starts_group, dtype=np.int64)
    sums = _sum_by_key(steps, group)
    deepest_deficit = running_maximum(np.maximum(-sums, 0), group)
    return sums + deepest_deficit


def _parse_permit_counts(history: History, rows: Integers, permits: int) -> Integers:
    """Return how many permits each operation acquires or releases: its argument, or 1."""
    column = history.argument.take(rows).codes()
    numbers = [parse_number(from_canonical(text)) for text in column.dictionary]

    # Any count above `permits` is a violation, so capping it loses nothing and prevents overflow.
    counts = [1 if n is None or n < 0 or n % 1 else int(min(n, permits + 1)) for n in numbers]
    # A missing argument has the code -1, which selects the 1 that is appended here.
    return np.array([*counts, 1], np.int64)[column.items]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Tokens:
    """Fencing tokens in the order in which they were given, sorted by lock."""

    row: Integers
    key: Integers
    rank: Integers
    """An integer that stands for the token, and sorts in the same order."""
    hold: Integers
    """Identifies the uninterrupted period in which one client held the lock. If the holder acquires
    the lock again within that period, both tokens have the same `hold`."""
    non_numeric_count: int
    """How many tokens were left out of these columns because they are not numbers."""

    @classmethod
    def of(cls, holds: Holds) -> _Tokens:
        acquires = np.flatnonzero(holds.history.is_f("acquire")[holds.row] & (holds.held > 0))
        tokens = rank_numbers(holds.history.result.take(holds.row[acquires]))
        # Number each client's holds by the changes from holding nothing to holding something.
        order = order_by((np.arange(len(holds.row)), holds.client, holds.key))
        hold = np.empty(len(order), np.int64)
        hold[order] = np.cumsum(holds.change[order] > 0)
        acquires = acquires[tokens.is_number]
        return cls(
            row=holds.row[acquires],
            key=holds.key[acquires],
            rank=tokens.rank[tokens.is_number],
            hold=hold[acquires],
            non_numeric_count=int(tokens.is_other.sum()),
        )

    def find_decreases(self) -> Sequence[tuple[int, int]]:
        """Return pairs of acquires of one lock, the later of which has no greater token."""
        if not len(self.row):
            return ()

        # Shift the ranks of each lock above those of the previous one, so that the running maximum
        # restarts with it.
        lifted = self.rank + self.key * (int(self.rank.max()) + 1)
        greatest = np.maximum.accumulate(lifted)

        # Compare each token with the greatest one before it. They may be equal only if a holder
        # acquired the lock again without having released it.
        # `greatest` is sorted, so searching it finds the token that first reached each maximum.
        greatest_at = np.searchsorted(greatest, greatest[:-1])
        is_not_greater = (self.key[1:] == self.key[:-1]) & (lifted[1:] <= greatest[:-1])
        is_reentry = (lifted[1:] == greatest[:-1]) & (self.hold[greatest_at] == self.hold[1:])
        wrong = np.flatnonzero(is_not_greater & ~is_reentry)
        earlier_rows = self.row[greatest_at[wrong]].tolist()
        later_rows = self.row[wrong + 1].tolist()
        return [*zip(earlier_rows, later_rows, strict=True)]
