"""Decides whether an expired lease allows a lock to have two holders.

A holder that stalls does not notice that its lease ends, so it overlaps with the next holder. That
is allowed if both have fencing tokens, or if the system promises only a lease. The server starts a
lease at some moment during the acquire, so it lasts at least its length from the start of that
operation, unless a fault changes a clock meanwhile.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from splitbrain.checkers.shared.numbers import parse_number
from splitbrain.checkers.shared.phrases import format_duration
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.guarantee import CheckedLevel
from splitbrain.core.operation import Operation

EXCLUSIVE = "exclusive"
"""The level at which a lock must never have two holders."""
FENCED = "fenced"
"""The level that allows two holders if a lease may have expired and both have fencing tokens."""
LEASE = "lease"
"""The level that allows two holders if a lease may have expired, even without tokens."""
LOCK_LEVELS = (EXCLUSIVE, FENCED, LEASE)
ASSUMED_LEASE_S = 0.5
"""The length of a lease if the system declares none. It is shorter than any usual lease, and longer
than the workload holds a lock without a stall."""
CERTAIN_SHARE = 0.95
"""Servers round their times, and their clocks drift, so only this share of a lease is certain."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lease:
    """What a system promises about locks that expire."""

    needs_tokens: bool
    declared_s: float | None
    """The length of a lease; None if it was not declared."""
    clock_faults: Sequence[tuple[int, float]]
    """The start and the end, in nanoseconds, of each fault that may have changed a clock."""

    @classmethod
    def of(cls, evidence: Evidence, level: str | None, lease_s: float | None) -> Lease | None:
        """Return the lease of a run's locks; None if two holders are never allowed.

        level, lease_s: if given, they replace what the run has recorded.
        """
        if level is None and (checked := CheckedLevel.from_facts(evidence.facts)):
            level = checked.level
        if level not in (FENCED, LEASE):
            return None
        declared = (
            parse_number(Facts(evidence.facts).raw_lock_lease_s) if lease_s is None else lease_s
        )
        return cls(
            needs_tokens=level == FENCED,
            declared_s=None if declared is None else float(declared),
            clock_faults=[
                (life.earliest_ns, life.healed_ns or math.inf)
                for life in fault_lives(evidence.faults or ())
                if life.hit(Effect.CHANGES_CLOCKS)
            ],
        )

    def may_have_expired(self, acquire: Operation, other: Operation) -> bool:
        """Return whether the lease of an acquire can have ended before another one completed."""
        if other.end_ns is None:
            return True  # the history has no times
        length_s = ASSUMED_LEASE_S if self.declared_s is None else self.declared_s
        return other.end_ns - acquire.start_ns >= CERTAIN_SHARE * length_s * 1e9 or any(
            begun_ns <= other.end_ns and acquire.start_ns <= healed_ns
            for begun_ns, healed_ns in self.clock_faults
        )

    def allows_overlap(self, first: Operation, second: Operation) -> bool:
        """Return whether two acquires, in the order of their replies, may both hold the lock."""
        if self.needs_tokens and not _have_tokens(first, second):
            return False
        # The server may have granted `second` before `first`, and its reply was delayed. In that
        # case it is the lease of `second` that must have expired.
        return self.may_have_expired(first, second) or self.may_have_expired(second, first)

    def explains_lower_token(self, first: Operation, second: Operation) -> bool:
        """Return whether `second` may rightly have a lower fencing token than `first`.

        `second` got its reply later. But if the two acquires overlap, the server may have granted
        `second` earlier, and then granted `first` after that lease had expired.
        """
        are_concurrent = second.invoke_index < (first.complete_index or 0)
        tokens_differ = parse_number(first.result) != parse_number(second.result)
        return are_concurrent and tokens_differ and self.may_have_expired(second, first)

    def why_not_allowed(self, first: Operation, second: Operation) -> str:
        """Return why two holders are wrong. Hunts show only four lines, so it must be short."""
        if second.end_ns is None or self.may_have_expired(first, second):
            return (
                "a lease may have expired unnoticed. That is safe only with fencing "
                "tokens, which let a resource reject the old holder. Return one from `acquire`, "
                'or promise only a lease: `consistency_levels = {"mutex": "lease"}`'
            )
        since = format_duration(second.end_ns - first.start_ns)
        asked = f"process {first.process} had asked for it only {since} earlier"
        if self.declared_s is not None:
            return f"{asked}, so its lease of {self.declared_s:g} s had not expired"
        return f"{asked}. If a lease can end so soon, declare `lock_lease_s`"


def _have_tokens(*acquires: Operation) -> bool:
    return all(parse_number(acquire.result) is not None for acquire in acquires)
