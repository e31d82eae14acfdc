"""Rules that members must follow under any fault, checked by the order of each node's records.

A *claim* is what a member reports about itself, and its *view* is what it has learned about others.
The *incarnation* is a counter that orders a member's claims. *Phi* measures how unlikely a peer's
silence is (Hayashibara et al. 2004). When phi reaches the threshold, the member *doubts* the peer
and asks other members, the *helpers*, to probe it. A *life* here is one run of a member's process,
and a `Reading` holds all lives that were parsed from one node's trace.

The rules are those of SWIM (Das, Gupta, Motivala 2002), sections 4.1 and 4.2:

- Only a member itself may raise its incarnation.
- Of two reports about a member, the one with the greater incarnation wins. If the incarnations are
  equal, the worse status wins: for example, "suspected" replaces "alive".
- A member must ask helpers before it suspects a peer.
- A suspected member must get time to refute the suspicion before it is declared dead.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.protocols.members.life import Claim, Doubt, Learned, Life, Reading, Record
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly

PHI_TOLERANCE = 0.01
"""Allowed relative difference between a phi and its definition."""
GREATEST_PHI = 300.0
"""The cap on phi: a probability of 10^-300 is near the smallest that a float can hold."""

_RANKS = {"alive": 0, "suspected": 1, "dead": 2, "left": 3}


def phi_of(silence_ns: float, mean_ns: float, deviation_ns: float) -> float:
    """Return phi by its definition, with normally distributed intervals (Hayashibara, 4.3)."""
    tail_probability = math.erfc((silence_ns - mean_ns) / (deviation_ns * math.sqrt(2))) / 2
    if tail_probability > 0:
        return min(GREATEST_PHI, -math.log10(tail_probability))
    return GREATEST_PHI


def broken_rules(readings: Sequence[Reading]) -> Iterator[Anomaly]:
    """Yield the violations of all rules."""
    claims = {
        reading.node: _Claims(tuple(reading.claims))
        for reading in readings
        if not reading.gaps  # with a gap, a claim may be missing
    }
    for reading in readings:
        if not reading.gaps:
            yield from _check_claims(tuple(reading.claims))
        for life in reading.lives:
            yield from _check_view(life, claims)
            yield from _check_detection(life)


class _Claims:
    """What a member reported about itself, by incarnation."""

    def __init__(self, claims: Sequence[Claim]) -> None:
        self._claims = {claim.incarnation: claim for claim in claims}
        # A power cut may remove the record of a claim that others had already received.
        self._unrecorded_incarnations = [
            range(before.incarnation + 1, claim.incarnation)
            for before, claim in pairwise(claims)
            if claim.reason == "boot"
        ]

    def get(self, incarnation: int) -> Claim | None:
        return self._claims.get(incarnation)

    def may_have(self, incarnation: int) -> bool:
        """Return whether the member claimed this incarnation, or may have lost its record of it."""
        return incarnation in self._claims or any(
            incarnation in gap for gap in self._unrecorded_incarnations
        )


def _make_anomaly(name: str, explanation: str, *records: Record | None) -> Anomaly:
    proof = tuple(record.shown() for record in records if record is not None)
    return Anomaly(name=name, explanation=explanation, evidence=proof)


def _check_claims(claims: Sequence[Claim]) -> Iterator[Anomaly]:
    """Check that a member's incarnations increase and its metadata changes only on request."""
    for before, claim in pairwise(claims):
        if claim.incarnation <= before.incarnation:
            yield _make_anomaly(
                "reused-incarnation",
                f"{claim.node} has incarnation {claim.incarnation} after it had "
                f"{before.incarnation}: others ignore reports with a lower incarnation",
                before,
                claim,
            )

        # If an incarnation is skipped, a crash may have hidden the record of an update.
        is_next = claim.incarnation == before.incarnation + 1
        if is_next and claim.reason != "update" and not _has_same_metadata(claim, before):
            yield _make_anomaly(
                "lost-metadata",
                f"{claim.node} had the metadata {canonical(before.metadata)} and has "
                f"{canonical(claim.metadata)} since its {claim.reason}, without an update",
                before,
                claim,
            )


def _has_same_metadata(one: Learned | Claim, other: Learned | Claim) -> bool:
    return canonical(one.metadata) == canonical(other.metadata)


def _check_view(life: Life, claims: Mapping[str, _Claims]) -> Iterator[Anomaly]:
    """Check that a view only moves forward, and has only what members reported about themselves."""
    view: dict[str, Learned] = {}
    for record in life.records:
        if not isinstance(record, Learned):
            continue
        before = view.get(record.member)
        view[record.member] = record
        if before is not None and _precedence(record) <= _precedence(before):
            yield _describe_regression(before, record)
        if record.member in claims:
            yield from _compare_with_claim(record, claims[record.member])


def _precedence(record: Learned) -> tuple[int, int]:
    """Return a sort key by which a report supersedes those with a lower one."""
    return record.incarnation, _RANKS[record.status]


def _describe_regression(before: Learned, record: Learned) -> Anomaly:
    if before.status in ("suspected", "dead") and record.status == "alive":
        name = "revived-member"
    elif before.status == "left":
        name = "returned-leaver"
    else:
        name = "view-went-back"
    return _make_anomaly(
        name,
        f"{record.node} listed {record.member} as {before.status} in incarnation "
        f"{before.incarnation}, and then as {record.status} in {record.incarnation}, reported by "
        f"{record.source}: only a greater incarnation replaces that",
        before,
        record,
    )


def _compare_with_claim(record: Learned, claims: _Claims) -> Iterator[Anomaly]:
    """Check that a view's entry agrees with what the member claimed in that incarnation.

    Others may change the status to suspected or dead, but only the member can declare that it left.
    """
    claim = claims.get(record.incarnation)
    listed = f"{record.node} lists {record.member} as {record.status} in incarnation"
    if not claims.may_have(record.incarnation):
        yield _make_anomaly(
            "foreign-incarnation",
            f"{listed} {record.incarnation}, reported by {record.source}, but {record.member} "
            "never had it: only a member raises its own incarnation",
            record,
        )
    if claim is None:
        return

    agrees_on_leaving = (record.status == "left") == (claim.status == "left")
    if not (agrees_on_leaving and _has_same_metadata(record, claim)):
        yield _make_anomaly(
            "altered-account",
            f"{listed} {record.incarnation} with the metadata {canonical(record.metadata)}, but "
            f"{record.member} reported itself as {claim.status} with {canonical(claim.metadata)}",
            claim,
            record,
        )


class _Probe(NamedTuple):
    """A member's attempt to reach a peer that it doubts."""

    doubt: Doubt | None
    asked_helpers: int
    available_helpers: int


_NO_PROBE = _Probe(doubt=None, asked_helpers=0, available_helpers=1)
"""Used when a member suspects a peer without having doubted it first. It assumes that one helper
was available, so that `_check_suspicion` reports that none was asked."""


def _check_detection(life: Life) -> Iterator[Anomaly]:
    """Check each step by which a member gives up on a peer: doubt, suspicion, and death."""
    view: dict[str, Learned] = {}
    last_probes: dict[str, _Probe] = {}
    for record in life.records:
        if isinstance(record, Doubt):
            alive = {name for name, entry in view.items() if entry.status == "alive"}
            last_probes[record.peer] = _Probe(
                record,
                asked_helpers=len(record.helpers),
                available_helpers=len(alive - {record.peer}),
            )
            yield from _check_phi(record, life.boot.phi_threshold)
        elif isinstance(record, Learned):
            before = view.get(record.member)
            view[record.member] = record
            is_own_decision = record.source == life.node
            if not is_own_decision:
                continue
            if record.status == "suspected":
                probe = last_probes.get(record.member, _NO_PROBE)
                yield from _check_suspicion(record, probe, life.boot.helpers)
            elif record.status == "dead":
                yield from _check_death(life, before, record)


def _check_phi(doubt: Doubt, threshold: float) -> Iterator[Anomaly]:
    phi = phi_of(doubt.silence_ns, doubt.mean_ns, doubt.deviation_ns)
    is_miscalculated = abs(phi - doubt.phi) > PHI_TOLERANCE * max(1.0, phi)
    if is_miscalculated or doubt.phi < threshold:
        yield _make_anomaly(
            "wrong-phi",
            f"{doubt.node} doubted {doubt.peer} after {doubt.silence_ns / 1e6:.0f} ms of silence "
            f"at phi {doubt.phi:.2f}; the threshold is {threshold:g}, and phi was {phi:.2f} by its "
            "definition",
            doubt,
        )


def _check_suspicion(record: Learned, probe: _Probe, configured_helpers: int) -> Iterator[Anomaly]:
    """Check that a node asked enough helpers before it suspected a member."""
    if probe.asked_helpers < min(configured_helpers, probe.available_helpers):
        yield _make_anomaly(
            "lone-suspicion",
            f"{record.node} suspected {record.member} after it had asked {probe.asked_helpers} of "
            f"{probe.available_helpers} other members: one broken link is no reason to suspect a "
            "member",
            probe.doubt,
            record,
        )


def _check_death(life: Life, before: Learned | None, record: Learned) -> Iterator[Anomaly]:
    """Check that a member was suspected for long enough before it was declared dead."""
    suspected_ns = 0
    if before is not None and before.status == "suspected":
        # `awake_ns` leaves out the time in which the deciding node was paused.
        suspected_ns = life.awake_ns(record.at_ns) - life.awake_ns(before.at_ns)
    if suspected_ns < life.boot.suspicion_ns:
        yield _make_anomaly(
            "hasty-death",
            f"{record.node} declared {record.member} dead {suspected_ns / 1e6:.0f} ms after it was "
            f"suspected: it has {life.boot.suspicion_ns / 1e6:.0f} ms to refute that",
            before,
            record,
        )
