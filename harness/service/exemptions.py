"""The table of the reasons for which an item of the checklist need not pass.

The problem: even a correct system does not serve every request after healing. A former primary
refuses writes, a removed node refuses everything, and a shop refuses orders once its stock is sold
out. But each such exemption can also hide a system that has not recovered.

The method: every exemption is a row of `EXEMPTIONS`, with the outages that it can cover, the
evidence that it needs, and the rule under which it is reported. The first row that fits applies.
What an error says is never evidence: a broken node can call itself a replica, and a store can call
lost data "not found".

A row lets the run be valid only if it rests on a recorded event, a declaration, or an observation
that a broken system would not give. Any other row is a *guess*. If only a guess covers an outage,
the final phase keeps retrying the failing operations. If they never succeed, the verdict is
unknown, and the report says what the user can declare to settle the question.

An `Outage` is a series of failed operations, and a *kind* is the name of an operation, such as
`read`. A node is *replaced* if it has handed the role of primary over to another node. The evidence
often comes in pairs of a proof and a guess. For example, if n1 refuses all writes after healing:

- n2 refused writes at first, and serves them now: n1 `_is_provably_replaced`, and is excused.
- The others merely succeed more often than before: n1 `_looks_replaced`, which is a guess.
- The same, in a system that declares `followers_refuse`: `_is_declared_follower` excuses n1.

Older releases accepted guesses as proofs. The functions of `legacy` return True only for the plans
of those releases, so that they are still judged in the same way.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Flag, auto

from splitbrain.core.facts import Facts
from splitbrain.core.rules import Rule
from splitbrain.service import legacy
from splitbrain.service.failover import (
    has_handed_over,
    may_have_handed_over,
    refuses_like_follower,
    serves_leader_only_kind,
    still_writes_failing_keys,
)
from splitbrain.service.model import NEVER, Outage, Service
from splitbrain.service.node_events import NodeEvents
from splitbrain.service.refusals import Refusals


class Scope(Flag):
    """What is out of service."""

    KIND = auto()
    """A kind of operation, at all nodes."""
    NODE = auto()
    """One kind or all kinds, at one node."""
    KEY = auto()
    """A key, at all nodes."""
    KEY_AT_NODE = auto()
    FREE_LOCK = auto()
    """A lock that its last holder has released."""


class Circumstances:
    """What one run offers as evidence for exemptions and doubts."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.nodes = NodeEvents(service)
        """Sets of nodes. A daemon of those in `exited` ended by itself at some time. At the end of
        the run, one is `down_at_end` if it could not be restarted, and `down_without_blame` if its
        exit is excused, for example because a fault has `damaged` its files."""
        self.refusals = Refusals(service)
        """Tests whether failures may be proper answers, such as "sold out" or "no such key"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exemption:
    """A row of the table."""

    scope: Scope
    evidence: Callable[[Circumstances, Outage], bool]
    rule: Rule
    """What becomes of the outage. `EXPLAINED_OUTAGE` excuses it, `OUTAGE_AT_END` and `EXCUSED_KEYS`
    give a warning, and `UNPROVED_OUTAGE` makes the verdict unknown."""
    reason: str
    """The text for the report. It may name the outage's {node} and {kind}."""

    @property
    def is_guess(self) -> bool:
        return self.rule is Rule.UNPROVED_OUTAGE

    def explain(self, outage: Outage) -> str:
        return self.reason.format(node=outage.node, kind=outage.kind)


def find_exemption(run: Circumstances, outage: Outage) -> Exemption | None:
    """Return the first row that covers an outage, and for which the run has the evidence."""
    scope = _classify_outage(outage)
    for exemption in EXEMPTIONS:
        if scope in exemption.scope and exemption.evidence(run, outage):
            return exemption
    return None


def _classify_outage(outage: Outage) -> Scope:
    if outage.is_stuck_lock:
        return Scope.FREE_LOCK
    if outage.keys is None:
        return Scope.KIND if outage.node is None else Scope.NODE
    return Scope.KEY if outage.node is None else Scope.KEY_AT_NODE


# Evidence about nodes and daemons.


def _is_node_out(run: Circumstances, outage: Outage) -> bool:
    """Return whether the failing node is out of the cluster, damaged or down."""
    return outage.node not in run.nodes.expected_to_serve


def _is_provably_replaced(run: Circumstances, outage: Outage) -> bool:
    """Return whether the history proves that other nodes have replaced the failing one."""
    if _takes_writes_on_failing_keys(run, outage):
        return False
    return has_handed_over(run.service, str(outage.node), outage)


def _takes_writes_on_failing_keys(run: Circumstances, outage: Outage) -> bool:
    """Return whether the node still takes other writes on the failing keys, unlike a follower."""
    # An outage is open if it follows the last fault and has not ended.
    if not outage.is_open or legacy.trusts_guesses(run.service):
        return False
    return still_writes_failing_keys(run.service, str(outage.node), outage)


def _looks_replaced(run: Circumstances, outage: Outage) -> bool:
    """Return whether other nodes serve more than before, or this one refuses like a follower."""
    service = run.service
    node = str(outage.node)
    if may_have_handed_over(service, node, outage):
        return True
    return not legacy.trusts_guesses(service) and refuses_like_follower(service, node, outage)


def _looks_replaced_but_still_writes(run: Circumstances, outage: Outage) -> bool:
    """Return whether the node looks replaced, and yet takes other writes on the failing keys."""
    return _takes_writes_on_failing_keys(run, outage) and _looks_replaced(run, outage)


def _is_declared_follower(run: Circumstances, outage: Outage) -> bool:
    """Return whether the node looks replaced, in a system that declares `followers_refuse`."""
    if _takes_writes_on_failing_keys(run, outage):
        return False
    if legacy.trusts_guesses(run.service):
        return _looks_replaced(run, outage)

    if not Facts(run.service.evidence.facts).followers_refuse:
        return False
    still_leads = serves_leader_only_kind(run.service, str(outage.node))
    return not still_leads and _looks_replaced(run, outage)


def _is_explained_by_exit(run: Circumstances, outage: Outage) -> bool:
    """Return whether the exit of a daemon, which was not restarted at once, explains an outage.

    The exit counts only if it happened on the failing node itself, on a node that a later fault
    restarted before the outage ended, or on a node that was down at the end of the run.
    """
    if not _may_be_caused_by_exit(run, outage):
        return False
    if legacy.trusts_guesses(run.service):
        return True

    nodes = run.nodes
    suspects = {
        outage.node,
        *nodes.find_restarted(outage),
        *nodes.down_without_blame,
        *nodes.down_at_end,
    }
    return not suspects.isdisjoint(nodes.exited_without_restart)


def _may_be_caused_by_exit(run: Circumstances, outage: Outage) -> bool:
    """Return whether some daemon exited by itself, and the outage came before the last fault.

    After the last fault the run starts such a daemon again, so its exit explains nothing there.
    """
    # The quiet period of an outage lasts until the next fault, or until `NEVER` if none follows.
    is_before_last_fault = outage.period.until_ns != NEVER
    return is_before_last_fault and bool(run.nodes.exited)


def _is_daemon_down(run: Circumstances, _outage: Outage) -> bool:
    return bool(run.nodes.down_at_end)


def _is_replica_missing(run: Circumstances, _outage: Outage) -> bool:
    return bool(run.nodes.damaged or run.nodes.down_without_blame or run.nodes.down_at_end)


# Evidence about refusals. A kind is *declared* if the workload states what it does, as in
# `Function(name="buy", writes=True)`. An outage ends with *proper refusals* if each node's last
# reply is one that a healthy system may give, unlike a timeout.


def _is_sold_out(run: Circumstances, outage: Outage) -> bool:
    """Return whether a healthy system may keep refusing this kind, like a sold-out shop.

    The client must report the refusals as `Ok(applied=False)`. For an undeclared kind that is
    enough. A declared kind must also take from a stock that no operation refills.
    """
    if not (
        run.refusals.ends_with_proper_refusals(outage)
        and run.refusals.ends_with_not_applied(outage)
    ):
        return False
    return not _is_kind_declared(run, outage) or run.refusals.takes_from_finite_stock(outage)


def _is_declared_refusal(run: Circumstances, outage: Outage) -> bool:
    """Return whether the refusals began without a fault, and are known to be proper answers."""
    client_returned_ok = bool(run.service.is_ok[outage.rows[-1]])
    are_proper_answers = _is_kind_declared(run, outage) or client_returned_ok
    return are_proper_answers and _is_refused_without_fault(run, outage)


def _is_refused_without_fault(run: Circumstances, outage: Outage) -> bool:
    """Return whether proper refusals began by themselves. Selling out at a fault is suspicious."""
    refusals = run.refusals
    return refusals.ends_with_proper_refusals(outage) and not refusals.began_with_fault(outage)


def _is_legacy_refusal(run: Circumstances, outage: Outage) -> bool:
    return legacy.accepts_refusals(run.service) and run.refusals.ends_with_proper_refusals(outage)


def _follows_declared_removal(run: Circumstances, outage: Outage) -> bool:
    """Return whether the key was removed, and the client was seen to fail for such keys."""
    if not _looks_like_missing_key(run, outage):
        return False
    return legacy.trusts_guesses(run.service) or run.refusals.is_removed(outage)


def _looks_like_missing_key(run: Circumstances, outage: Outage) -> bool:
    """Return whether the failures may be the client's way to say "no such key" or "empty"."""
    # If the system itself reports that it has not settled, the keys may really be unavailable.
    if run.service.is_unsettled_but_serving:
        return False
    return run.refusals.seems_removed(outage) or run.refusals.seems_empty(outage)


def _is_kind_declared(run: Circumstances, outage: Outage) -> bool:
    """Return whether the failing kind is declared, or the outage covers all kinds."""
    return outage.kind is None or run.service.meanings[outage.kind].is_declared


DECLARE_REFUSALS = (
    "that may be a proper answer: if so, return `Ok(applied=False)`; if not, declare the "
    'operation, as in `Function(name="{kind}", writes=True)`'
)
_PROPER_REFUSALS = "these were taken for proper refusals"

EXEMPTIONS = (
    Exemption(
        scope=Scope.NODE | Scope.KEY_AT_NODE,
        evidence=_is_node_out,
        rule=Rule.EXPLAINED_OUTAGE,
        reason="{node} was removed or damaged, or its daemon is down",
    ),
    Exemption(
        scope=Scope.NODE,
        evidence=_is_provably_replaced,
        rule=Rule.EXPLAINED_OUTAGE,
        reason="other nodes have taken over",
    ),
    Exemption(
        scope=Scope.NODE,
        evidence=_is_declared_follower,
        rule=Rule.EXPLAINED_OUTAGE,
        reason="other nodes have taken over",
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_is_explained_by_exit,
        rule=Rule.EXPLAINED_OUTAGE,
        reason="a daemon had exited, and only a later fault started it",
    ),
    Exemption(
        scope=Scope.KIND,
        evidence=_is_daemon_down,
        rule=Rule.EXPLAINED_OUTAGE,
        reason="a daemon is down, which is reported by itself",
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_is_sold_out,
        rule=Rule.OUTAGE_AT_END,
        reason=_PROPER_REFUSALS,
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_is_legacy_refusal,
        rule=Rule.OUTAGE_AT_END,
        reason=_PROPER_REFUSALS,
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_is_declared_refusal,
        rule=Rule.OUTAGE_AT_END,
        reason=_PROPER_REFUSALS,
    ),
    Exemption(
        scope=Scope.KEY | Scope.KEY_AT_NODE | Scope.FREE_LOCK,
        evidence=_is_replica_missing,
        rule=Rule.EXCUSED_KEYS,
        reason="a fault had damaged or erased files, or a daemon is down",
    ),
    Exemption(
        scope=Scope.KEY | Scope.KEY_AT_NODE,
        evidence=_follows_declared_removal,
        rule=Rule.EXCUSED_KEYS,
        reason="that is how the client says that nothing is there",
    ),
    # The first row that fits applies, so the guesses must come after all rows with a proof.
    Exemption(
        scope=Scope.NODE,
        evidence=_looks_replaced_but_still_writes,
        rule=Rule.UNPROVED_OUTAGE,
        reason=(
            "{node} still takes other writes on these keys, so it seems broken and no follower: "
            "see its log"
        ),
    ),
    Exemption(
        scope=Scope.NODE,
        evidence=_looks_replaced,
        rule=Rule.UNPROVED_OUTAGE,
        reason=(
            "either {node} is broken, or other nodes have taken over: if only the primary of a "
            "key serves it, declare `followers_refuse = True`"
        ),
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_may_be_caused_by_exit,
        rule=Rule.UNPROVED_OUTAGE,
        reason=(
            "a daemon exited during the run, which may be the cause: see its log; if it exits by "
            "design, it needs `restarts=True`, and a recovery_bound_s that allows for that"
        ),
    ),
    Exemption(
        scope=Scope.KIND | Scope.NODE,
        evidence=_is_refused_without_fault,
        rule=Rule.UNPROVED_OUTAGE,
        reason=DECLARE_REFUSALS,
    ),
    Exemption(
        scope=Scope.KEY | Scope.KEY_AT_NODE,
        evidence=_looks_like_missing_key,
        rule=Rule.UNPROVED_OUTAGE,
        reason=(
            "that may be how the client says that nothing is there: if so, return `Ok(None)` from "
            "a read, or else `Ok(applied=False)`; if not, declare each operation as a `Function`"
        ),
    ),
)
