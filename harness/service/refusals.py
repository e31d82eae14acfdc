"""Tells failures that may be proper answers, such as "sold out" or "no such key", from errors.

A client may return `Fail` for both, and the text of an error proves nothing. So this module looks
at what the operation declares, at when the failures began, and at how the client has answered
elsewhere in the run. `exemptions` decides what follows from that.

An `Outage` is a series of failed operations (its `rows`), usually of one *kind*, such as `read`. It
is a *relapse* if there was a success between healing and its start.

A *refusal* here is either `Fail` or `Ok(applied=False)`. With the latter, the client states that
the reply was a proper answer. The methods gather evidence for three harmless explanations:

- Sold out: `order` succeeded 100 times, and has been refused since. That is plausible if it
  `takes_from_finite_stock`, and suspicious if the refusals `began_with_fault`.
- No such key: reads of key 7 fail after a `delete` of it. `is_removed` checks the order of the
  key's changes, and `seems_removed` whether this client fails for removed keys in general.
- Empty: `dequeue` fails once the final reads have drained the queue (`seems_empty`).

`meanings[kind]` is what the workload *declares* about a kind, such as that it `removes` its key.
For an undeclared kind, `writes`, `takes`, `removes` and `may_be_refused` are all assumed true.

`Service` has arrays with one element for each operation. Its `shows_outage` marks the failures that
cannot be proper answers, and `shows_service` the replies that a stuck system would not give.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cache

import numpy as np

from splitbrain.core.columns import Integers
from splitbrain.core.history import FAIL_CODE, INFO_CODE
from splitbrain.service.kinds import MIN_ATTEMPTS, PROOF_CHANCE
from splitbrain.service.model import NEVER, Outage, Service

_NEVER_REMOVED_NS = -1
"""A time before all writes."""


class Refusals:
    """The refusals in one run."""

    def __init__(self, service: Service) -> None:
        self._service = service
        # Thousands of keys may ask the same questions.
        self._cached_fails_for_removed_keys = cache(self._fails_for_removed_keys)
        self._cached_fails_once_empty = cache(self._fails_once_empty)

    def ends_with_proper_refusals(self, outage: Outage) -> bool:
        """Return whether each node's last reply is one that a healthy system may give."""
        service = self._service
        if outage.kind is not None and not service.meanings[outage.kind].may_be_refused:
            return False

        # Earlier replies are ignored, because the node may still have been starting then.
        rows = _keep_last_of_each_group(outage.rows, service.history.node.items.astype(np.int64))
        is_reply = service.is_ok[rows] | (service.history.outcome[rows] == FAIL_CODE)
        return bool(
            (is_reply & service.ended_without_client_bug[rows] & ~service.shows_outage[rows]).all()
        )

    def ends_with_not_applied(self, outage: Outage) -> bool:
        """Return whether the last `MIN_ATTEMPTS` replies are all `Ok(applied=False)`.

        Such a reply does not count on a key that no other operation can have changed. For example,
        a lock that nobody has taken should not be refused.
        """
        service = self._service
        rows = outage.rows[-MIN_ATTEMPTS:]
        return bool((service.is_ok[rows] & ~service.on_unused_keys[rows]).all())

    def began_with_fault(self, outage: Outage) -> bool:
        """Return whether the refusals began with a fault, and so may be its result.

        A shop sells out at any time. It is suspicious if it does so just when a fault comes.
        """
        service = self._service
        attempts = service.select(outage.kind, outage.node)
        successes = attempts & service.shows_service
        last_success_ns = int(service.ended_ns[successes].max(initial=0))
        if outage.is_relapse:
            return self._stopped_when_node_returned(last_success_ns)

        # Take the period without faults that has the last success, or else the next one.
        period = next(
            period for period in service.quiet_periods if period.until_ns > last_success_ns
        )
        if last_success_ns < period.from_ns:
            return True  # the last success came during a fault

        # Count the refusals between the last success and the next fault. If they are few enough to
        # be a coincidence, the outage is taken to have begun only with that fault.
        refused = (
            attempts & (service.started_ns > last_success_ns) & (service.ended_ns < period.until_ns)
        )
        chance = service.estimate_chance(
            int(refused.sum()), successes, attempts & ~successes, last_success_ns
        )
        return chance > PROOF_CHANCE

    def _stopped_when_node_returned(self, last_success_ns: int) -> bool:
        """Return whether successes went on after healing only until the last node was back.

        That return is still part of the fault. The margin is the time that a quick reply may take.
        """
        service = self._service
        margin_ns = service.fast_reply_limit_ns
        return service.had_faults and last_success_ns <= service.rejoined_ns + margin_ns

    def takes_from_finite_stock(self, outage: Outage) -> bool:
        """Return whether a kind takes from a stock that nothing refills, so that it must run out.

        Another kind of write may refill it. So may time, as with leases: then a key is granted
        again after it was refused.
        """
        service = self._service
        if outage.kind is None or not service.meanings[outage.kind].takes:
            return False

        is_kind = service.kind_masks[outage.kind]
        after_setup = service.started_ns >= service.quiet_periods[0].from_ns
        writes = service.meanings.rows(service.history, lambda function: function.writes)
        has_other_writes = (writes & ~is_kind & after_setup).any()
        return not has_other_writes and not self._grants_after_refusal(outage.kind)

    def _grants_after_refusal(self, kind: str) -> bool:
        """Return whether a kind took effect on a key on which it had been refused before."""
        service = self._service
        is_kind = service.kind_masks[kind]
        # Count only refusals that met no fault. During a fault, a shop may refuse an
        # order although the item is in stock.
        refusals = is_kind & service.is_ok & ~service.history.took_effect & service.met_no_fault
        grants = is_kind & service.history.took_effect

        distinct_keys, key_indexes = np.unique(service.key_codes, return_inverse=True)
        first_refusal_ns_by_key = np.full(len(distinct_keys), NEVER)
        np.minimum.at(first_refusal_ns_by_key, key_indexes[refusals], service.ended_ns[refusals])
        return bool(
            (service.started_ns[grants] > first_refusal_ns_by_key[key_indexes[grants]]).any()
        )

    def is_removed(self, outage: Outage) -> bool:
        """Return whether a key's last change may be an operation that is declared to remove it."""
        service = self._service
        history = service.history
        rows_of_key = np.flatnonzero(service.key_codes == service.key_codes[outage.rows[0]])
        last_write_ns = 0
        last_removal_ns = _NEVER_REMOVED_NS
        for kind, is_kind in service.kind_masks.items():
            function = service.meanings[kind]
            attempts = rows_of_key[is_kind[rows_of_key]]
            changes = attempts[service.is_ok[attempts] & history.applied[attempts]]
            if function.is_declared and function.removes:
                if (history.outcome[attempts] == INFO_CODE).any():
                    return True  # it may take effect at any time
                last_removal_ns = int(service.ended_ns[changes].max(initial=last_removal_ns))
            elif function.writes:
                last_write_ns = int(service.started_ns[changes].max(initial=last_write_ns))

        # A removal may have come last unless it ended before the last write began.
        return last_removal_ns >= last_write_ns

    def seems_removed(self, outage: Outage) -> bool:
        """Return whether the failures may just be the client's answer for a removed key.

        This is inferred from the client's other replies, whereas `is_removed` relies on
        declarations.
        """
        kind = str(outage.kind)
        return any(
            self._fails_when_healthy(kind) or self._cached_fails_for_removed_keys(kind, removal)
            for removal in self.find_removing_kinds(outage)
        )

    def seems_empty(self, outage: Outage) -> bool:
        """Return whether the refusals may just mean that the key is empty, like a drained queue."""
        kind = str(outage.kind)
        if not self.ends_with_proper_refusals(outage):
            return False
        return self._fails_when_healthy(kind) or self._cached_fails_once_empty(kind)

    def find_removing_kinds(self, outage: Outage) -> Collection[str]:
        """Return the kinds that may have removed a key whose reads end with `Fail`."""
        service = self._service
        is_fail = service.history.outcome == FAIL_CODE
        if not (service.meanings[str(outage.kind)].only_reads and is_fail[outage.rows].all()):
            return ()

        is_on_key = service.key_codes == service.key_codes[outage.rows[0]]
        first_row_by_kind = self._find_first_writes(np.flatnonzero(is_on_key & ~is_fail))
        creating_kind = min(first_row_by_kind, key=first_row_by_kind.__getitem__, default=None)

        removing_kinds = []
        for kind in first_row_by_kind:
            # An undeclared kind may be a removal, unless it was the first to write the key.
            function = service.meanings[kind]
            if function.removes and (function.is_declared or kind != creating_kind):
                removing_kinds.append(kind)
        return removing_kinds

    def _find_first_writes(self, rows: Integers) -> dict[str, int]:
        """Return the first of these rows for each kind that writes."""
        first_row_by_kind = {}
        for kind, is_kind in self._service.kind_masks.items():
            rows_of_kind = rows[is_kind[rows]]
            if self._service.meanings[kind].writes and len(rows_of_kind):
                first_row_by_kind[kind] = int(rows_of_kind[0])
        return first_row_by_kind

    def _fails_when_healthy(self, kind: str) -> bool:
        return self._service.measure_usual_failure_share(kind, at_serving_nodes=True) > 0

    def _fails_for_removed_keys(self, read_kind: str, removing_kind: str) -> bool:
        """Return whether the final reads suggest that the client fails for removed keys.

        They do if at least `MIN_ATTEMPTS` keys were last changed by `removing_kind`, and final
        reads succeeded only on other keys.
        """
        service = self._service
        read_keys = service.key_codes[
            service.kind_masks[read_kind] & service.is_ok & service.is_final
        ]
        writes = service.meanings.rows(service.history, lambda function: function.writes)
        last_writes = _keep_last_of_each_group(
            np.flatnonzero(writes & service.history.took_effect), service.key_codes
        )
        is_removal = service.kind_masks[removing_kind][last_writes]
        removed_keys = service.key_codes[last_writes[is_removal]]

        has_examples = len(read_keys) > 0 and len(removed_keys) >= MIN_ATTEMPTS
        return has_examples and not np.isin(removed_keys, read_keys).any()

    def _fails_once_empty(self, kind: str) -> bool:
        """Return whether a key's final reads succeeded and then failed, as on an emptied queue."""
        service = self._service
        final_reads = (
            service.kind_masks[kind]
            & service.is_final
            & (service.started_ns < service.retry_start_ns)
        )
        read_keys = set()
        for row in np.flatnonzero(final_reads).tolist():
            key = int(service.key_codes[row])
            if service.is_ok[row]:
                read_keys.add(key)
            elif service.history.outcome[row] == FAIL_CODE and key in read_keys:
                return True
        return False


def _keep_last_of_each_group(rows: Integers, column: Integers) -> Integers:
    """Return the last of these rows for each value that they have in a column."""
    latest_first = rows[::-1]
    _, positions = np.unique(column[latest_first], return_index=True)
    return latest_first[positions]
