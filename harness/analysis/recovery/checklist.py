"""The checklist of recovery: whatever worked before must work again after healing.

The problem: a system may recover only in part. It may serve reads and no writes, or fail at one
node, or on the keys of one shard. And the load may end before it has tried any of that.

The method: there is an item for each kind of operation that has worked, also at each node and on
each key. It passes once it succeeds. This module lists the items that are failing, and says for
each whether it is excused, has failed, or is unproved. The final phase retries the pending ones
until their recovery bound has passed, and the checker `recovery` reports what is left. Both ask
this module, so a run waits for exactly what it is judged by.

One success does not show that an item works as well as before. `comparison.py` decides that, and
what it finds are the `partial_items`. This module has no statistics: each outage comes with the
`chance` that the comparison's test gives it, as a sample in which everything has failed.

An outage between two faults is over before the final phase, and so cannot be retried. It becomes an
item only if enough operations of the load failed to prove it.

For example, say that writes at n2 have only failed since healing, and the bound is 10 s:

- The item is *excused* if `exemptions` has a reason, such as that n2 was removed from the cluster.
- Otherwise it is *pending* at first. If a retry succeeds, it disappears from the list.
- If retries still fail after 10 s, it has *failed*, and the system is to blame.
- But it is only *unproved* if `doubts` has an objection, such as that the client raised the errors.

`Service` has these times, in their usual order:

    healed_ns            The last fault is healed.
    rejoined_ns          The last node is back.
    final_start_ns       The final reads begin.
    retry_start_ns       The retries begin.
    last_retry_round_ns  Their last round begins.

Branches that ask `legacy_outages` concern only runs without retries.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import product

import numpy as np

from splitbrain.analysis.recovery import legacy_outages
from splitbrain.analysis.recovery.comparison import Comparer
from splitbrain.analysis.recovery.doubts import ENDED_EARLY, find_doubt, guess_cause
from splitbrain.analysis.recovery.exemptions import Circumstances, find_exemption
from splitbrain.analysis.recovery.keys import find_key_outages
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.locks import find_stuck_locks
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.analysis.recovery.servers import list_others
from splitbrain.core.columns import Booleans
from splitbrain.core.rules import Rule


@dataclass(frozen=True, slots=True)
class Item:
    """An entry of the checklist that has not passed: an outage, and how it is judged."""

    outage: Outage
    """A series of failures (`rows`) with no answer between them. Its `kind` or `node` is None if it
    concerns all of them. It `is_open` if it still goes on. Its `chance` is the probability of so
    many failures in a row on the healthy system, and it `is_significant` if their number and that
    chance rule out a coincidence."""
    rule: Rule | None = None
    """The rule that excuses the outage or leaves it unproved; None if the system is to blame."""
    why: str = ""
    is_pending: bool = False
    """Whether further attempts can still decide it."""

    @property
    def is_excused(self) -> bool:
        return self.rule not in (None, Rule.UNPROVED_OUTAGE) and not self.is_pending


class Checklist:
    """The items of a run that have not passed, by the evidence so far."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.circumstances = Circumstances(service)
        self.comparer = Comparer(self.circumstances)

    @cached_property
    def items(self) -> Sequence[Item]:
        """The judged outages: past ones, ongoing ones, those of single keys, and stuck locks."""
        outages = (
            *self._find_load_outages(),
            *self._find_open_outages(),
            *self._find_current_key_outages(),
            *find_stuck_locks(self.service),
        )
        return [self._judge(outage) for outage in outages]

    @cached_property
    def partial_items(self) -> Sequence[Item]:
        """What answers, but fails more often than before the faults."""
        return [*map(self._judge, self.comparer.find_partial_outages())]

    @property
    def are_failures_scattered(self) -> bool:
        """Whether a partial outage hits most keys. One that seems dead is then only unlucky."""
        return any(self.comparer.hits_most_keys(item.outage) for item in self.partial_items)

    @cached_property
    def failing_keys(self) -> Sequence[Outage]:
        """All outages of keys, including keys that the load no longer uses."""
        return [*find_key_outages(self.service)]

    @property
    def awaits_node(self) -> bool:
        """Whether a node serves nothing, and may still come back."""
        return any(item.is_pending and item.outage.kind is None for item in self.items)

    @property
    def open_items(self) -> Sequence[Item]:
        """The items that have not worked since healing, or have stopped again."""
        return [item for item in self.items if item.outage.is_open]

    @property
    def has_open_outage(self) -> bool:
        return not all(item.is_excused for item in self.open_items)

    def _judge(self, outage: Outage) -> Item:
        """Decide whether an outage is excused, the system's fault, unproved, or still pending."""
        service = self.service
        if exemption := find_exemption(self.circumstances, outage):
            return Item(outage, exemption.rule, exemption.reason)

        # Once the recovery bound has passed, the system is to blame unless there is a doubt.
        # A partial outage is never pending, since its sample is the last.
        is_due = outage.outlasts_bound and not legacy_outages.has_too_few_failures(service, outage)
        if is_due or outage.shares is not None:
            doubt = find_doubt(self.circumstances, outage)
            return Item(outage, Rule.UNPROVED_OUTAGE, doubt) if doubt else Item(outage)

        # More retries can still decide. The rule matters if the run ends before they do:
        # `UNPROVED_OUTAGE` makes that run unknown, and `OUTAGE_AT_END` only warns.
        was_retried = service.is_final[outage.rows[-1]]
        if (was_retried or outage.is_significant) and not legacy_outages.only_warns(
            service, outage
        ):
            why = guess_cause(self.circumstances, outage) or ENDED_EARLY
            return Item(outage, Rule.UNPROVED_OUTAGE, why, is_pending=True)
        return Item(outage, Rule.OUTAGE_AT_END, "it was not retried", is_pending=True)

    def _list_scopes(self) -> Iterator[tuple[str | None, str | None]]:
        """Yield each kind, each node, and each kind at each node. None stands for all."""
        service = self.service
        nodes = list(service.node_masks) if len(service.node_masks) > 1 else []
        for node, kind in product((None, *nodes), (None, *service.kind_masks)):
            # All kinds at all nodes are the whole system, which `recovery` judges itself.
            if kind or node:
                yield kind, node

    def _find_load_outages(self) -> Iterator[Outage]:
        """Yield the outages that outlasted the bound, and then ended or met another fault."""
        service = self.service
        for kind, node in self._list_scopes():
            for outage in service.find_outages(
                kind,
                node,
                service.quiet_periods,
                least_ns=service.bound_ns,
                until_ns=service.final_start_ns,
            ):
                if not outage.is_open and outage.outlasts_bound and self._is_proved_by_load(outage):
                    yield outage

    def _is_proved_by_load(self, outage: Outage) -> bool:
        """Return whether an outage that cannot be retried has enough evidence to become an item.

        An outage at all nodes must follow a fault, and be significant. At a single node, unusual
        failures are enough, provided that other nodes served the same kind of operation.
        """
        if outage.node is None:
            follows_fault = bool(outage.period.after_fault)
            return follows_fault and outage.is_significant
        return outage.is_unusual and bool(list_others(self.service, outage))

    def _find_open_outages(self) -> Iterator[Outage]:
        """Yield the kinds and nodes that have not worked since healing, or have stopped again."""
        # A kind that has worked nowhere since healing is not listed again for each node.
        failing_everywhere = set()
        for kind, node in self._list_scopes():
            if kind in failing_everywhere:
                continue
            outage = self._find_open_outage(kind, node)
            if outage is None:
                continue

            # In a *relapse*, the kind did work after healing, and then stopped again.
            if node is None and not outage.is_relapse:
                failing_everywhere.add(kind)
            # A whole node is singled out only if other nodes serve what fails there.
            is_whole_node = kind is None
            if not is_whole_node or list_others(self.service, outage):
                yield outage

    def _find_open_outage(self, kind: str | None, node: str | None) -> Outage | None:
        """Return the failures of a kind at a node since its last success, if any."""
        service = self.service
        attempts = service.select(kind, node) & service.has_ended
        # The system as a whole has not recovered if it only gives refusals such as "the lock is
        # held". For a single node such a refusal counts as a success, because its clients may lose
        # every race for the lock. `is_proper_reply` marks successes and the refusals that a healthy
        # system gives too; `shows_service` leaves out refusals to hand out something.
        successes = attempts & (service.shows_service if node is None else service.is_proper_reply)

        if not (successes.any() or self._is_untested_peer(kind, node)):
            return None  # what never worked need not recover

        # A success in the final phase, with all nodes back, lets the item pass. Later failures are
        # judged key by key.
        if service.started_ns[successes].max(initial=0) >= max(
            service.final_start_ns, service.rejoined_ns
        ):
            return None

        worked_ns = int(service.ended_ns[successes].max(initial=0))
        failed = attempts & (service.started_ns >= max(worked_ns, service.healed_ns))
        if node is not None:
            failed &= ~self._reads_of_unreadable_keys
        rows = np.flatnonzero(failed)
        if not len(rows):
            return None
        return service.build_open_outage(kind, node, rows, worked_ns=worked_ns)

    def _is_untested_peer(self, kind: str | None, node: str | None) -> bool:
        """Return whether a node got no such operation before the faults, and several others serve.

        Then the system has no single primary, so nothing suggests that this node may refuse.
        """
        service = self.service
        in_load = service.select(kind, None) & ~service.is_final
        was_asked = (service.select(kind, node) & service.is_before_faults).any()
        has_peers = kind is not None and len(service.find_serving_nodes(kind)) > 1
        return bool(service.had_faults and in_load.any() and has_peers and not was_asked)

    @cached_property
    def _reads_of_unreadable_keys(self) -> Booleans:
        """The final reads of the keys that no node serves. They say nothing about one node."""
        service = self.service
        unreadable_rows = [
            outage.rows[0]
            for outage in self.failing_keys
            if outage.keys and service.is_final_read_outage(outage)
        ]
        unreadable_keys = service.key_codes[unreadable_rows]
        return service.is_final & ~service.is_retry & np.isin(service.key_codes, unreadable_keys)

    def _find_current_key_outages(self) -> Iterator[Outage]:
        """Yield the outages of keys that failed in the final reads, or repeatedly in the retries.

        Failures that are scattered over many keys are left to `comparison.py`.
        """
        service = self.service
        for outage in self.failing_keys:
            failed_in_last_round = (
                service.started_ns[outage.rows[-1]] >= service.last_retry_round_ns
            )
            is_beyond_chance = len(outage.rows) >= MIN_ATTEMPTS and outage.is_unusual
            if (failed_in_last_round and is_beyond_chance) or service.is_final_read_outage(outage):
                yield outage
