"""The table of the reasons for which an item of the checklist need not pass.

The problem: even a correct system does not serve every request after healing. A former primary
refuses writes, a removed node refuses everything, and a shop refuses orders once its stock is sold
out. But each such exemption can also hide a system that has not recovered.

The method: an exemption rests only on what the test did, on what the user declared, or on a count
which shows that the system is no worse than before the faults. Whatever is merely inferred belongs
in `doubts.py`, where it can make a run unknown, but never valid. That includes damaged files, a
daemon that exited, and what an error says.

The first row of `EXEMPTIONS` that fits an outage applies.
"""

from collections.abc import Callable
from functools import cached_property
from typing import NamedTuple

from splitbrain.analysis.recovery import legacy, refusals
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.analysis.recovery.node_events import NodeEvents
from splitbrain.analysis.recovery.raising_clients import select_unexpected_exceptions
from splitbrain.analysis.recovery.servers import Servers
from splitbrain.core.columns import Booleans
from splitbrain.core.rules import Rule


class Circumstances:
    """What one run offers as evidence for exemptions and doubts."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.nodes = NodeEvents(service)
        """Which nodes were removed or damaged, and whose daemons exited."""
        self.servers = Servers(service)
        """How many nodes served before the faults, and do now."""
        self.has_raised = select_unexpected_exceptions(service)
        """The operations that failed in the client's own code."""

    @cached_property
    def has_failed(self) -> Booleans:
        """The operations that got no answer. A refusal that the workload declares is an answer."""
        service = self.service
        meanings = service.meanings
        may_be_refused = meanings.rows(
            service.history, lambda f: f.is_declared and f.may_be_refused
        )
        is_declared = may_be_refused & ~service.shows_outage & service.ended_without_client_bug
        is_declared |= refusals.select_on_removed_keys(service)
        return ~service.is_proper_reply & ~is_declared

    @cached_property
    def is_removed(self) -> Booleans:
        """The refused reads of keys that may not exist any more."""
        return refusals.select_removed(self.service)


class Exemption(NamedTuple):
    """A row of the table."""

    applies: Callable[[Circumstances, Outage], bool]
    rule: Rule
    """`EXPLAINED_OUTAGE` excuses the outage in silence. The other rules give a warning."""
    reason: str
    is_for_shares: bool = False
    """Whether it is for a higher share of failures, and not for an outage without any answer."""


def find_exemption(run: Circumstances, outage: Outage) -> Exemption | None:
    """Return the first row that covers an outage."""
    rows = (row for row in EXEMPTIONS if row.is_for_shares == (outage.shares is not None))
    return next((row for row in rows if row.applies(run, outage)), None)


def _is_node_exempt(run: Circumstances, outage: Outage) -> bool:
    return outage.node in run.nodes.exempt


def _has_swapped_parts(run: Circumstances, outage: Outage) -> bool:
    is_of_node = outage.node is not None and outage.keys is None
    return is_of_node and run.servers.has_swapped_parts(outage)


def _is_refused_by_workload(run: Circumstances, outage: Outage) -> bool:
    """Return whether the failures are refusals that the user has marked as answers.

    The mark is `Ok(applied=False)`, or `may_be_refused` in the operation's `Function`. A stuck
    system gives the same refusals, so those that began with a fault need more: the first mark, and
    a stock that no operation refills.
    """
    service = run.service
    if outage.keys is not None or not refusals.ends_with_proper_refusals(service, outage):
        return False
    if legacy.lacks_retries(service.evidence):
        return True  # there, every refusal counts as the answer of a healthy system

    is_declared = outage.kind is None or service.meanings[outage.kind].is_declared
    can_sell_out = not is_declared or refusals.takes_from_finite_stock(service, outage)
    if can_sell_out and refusals.ends_with_not_applied(service, outage):
        return True
    is_marked = is_declared or bool(service.is_ok[outage.rows[-1]])
    return is_marked and not refusals.began_with_fault(service, outage)


def _follows_declared_removal(run: Circumstances, outage: Outage) -> bool:
    """Return whether the key was removed, and the client has no other way to say so."""
    # If the system itself reports that it has not settled, the keys may really be unavailable.
    if outage.keys is None or run.service.is_unsettled_but_serving:
        return False
    return bool(run.is_removed[outage.rows[-1]])


EXEMPTIONS = (
    Exemption(
        _is_node_exempt,
        Rule.EXPLAINED_OUTAGE,
        "that node was removed or left stopped, or may stop because its files were damaged",
    ),
    Exemption(_has_swapped_parts, Rule.EXPLAINED_OUTAGE, "other nodes have taken over"),
    Exemption(_is_refused_by_workload, Rule.OUTAGE_AT_END, "these were taken for proper refusals"),
    Exemption(
        _follows_declared_removal,
        Rule.EXCUSED_KEYS,
        "that is how the client says that nothing is there",
    ),
    Exemption(
        lambda run, outage: not run.has_failed[outage.rows].any(),
        Rule.OUTAGE_AT_END,
        "the workload declares that these may be refused, so they count as answers",
        is_for_shares=True,
    ),
    Exemption(
        lambda run, _: run.service.may_need_stopped_nodes,
        Rule.OUTAGE_AT_END,
        "the test left more nodes stopped than `tolerates` covers",
        is_for_shares=True,
    ),
)
