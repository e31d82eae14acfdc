"""Tells failures that may be proper answers, such as "sold out" or "no such key", from errors.

A client may return `Fail` for both, and the text of an error proves nothing. So this module looks
at what the operation declares, at when the failures began, and at how the client has answered
elsewhere in the run. `exemptions` decides what follows from that.

An `Outage` is a series of failed operations (its `rows`), usually of one *kind*, such as `read`. It
is a *relapse* if there was a success between healing and its start.

A *refusal* here is either `Fail` or `Ok(applied=False)`. With the latter, the client states that
the reply was a proper answer. The functions gather evidence for two harmless explanations:

- Sold out: `order` succeeded 100 times, and has been refused since. That is plausible if it
  `takes_from_finite_stock`, and suspicious if the refusals `began_with_fault`.
- No such key: reads of key 7 fail after a `delete` of it. `select_removed` checks the order of
  the key's changes, and `select_no_such_key` whether this client can mean that by a failure.

`meanings[kind]` is what the workload *declares* about a kind, such as that it `removes` its key.
For an undeclared kind, `writes`, `takes`, `removes` and `may_be_refused` are all assumed true.

`Service` has arrays with one element for each operation. Its `shows_outage` marks the failures that
cannot be proper answers, and `shows_service` the replies that a stuck system would not give.
"""

import numpy as np

from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS, PROOF_CHANCE
from splitbrain.analysis.recovery.model import (
    NEVER,
    Outage,
    Service,
    find_by_group,
    keep_last_of_each,
)
from splitbrain.core.columns import Booleans
from splitbrain.core.operation import Function


def ends_with_proper_refusals(service: Service, outage: Outage) -> bool:
    """Return whether each node's last reply is one that a healthy system may give."""
    if outage.kind is not None and not service.meanings[outage.kind].may_be_refused:
        return False

    # Earlier replies are ignored, because the node may still have been starting then.
    rows = keep_last_of_each(outage.rows, service.history.node.items)
    is_reply = service.is_ok[rows] | service.is_fail[rows]
    return bool(
        (is_reply & service.ended_without_client_bug[rows] & ~service.shows_outage[rows]).all()
    )


def ends_with_not_applied(service: Service, outage: Outage) -> bool:
    """Return whether the last `MIN_ATTEMPTS` replies are all `Ok(applied=False)`.

    Such a reply does not count on a key that no other operation can have changed. For example,
    a lock that nobody has taken should not be refused.
    """
    rows = outage.rows[-MIN_ATTEMPTS:]
    return bool((service.is_ok[rows] & ~service.on_unused_keys[rows]).all())


def began_with_fault(service: Service, outage: Outage) -> bool:
    """Return whether the refusals began with a fault, and so may be its result.

    A shop sells out at any time. It is suspicious if it does so just when a fault comes.
    """
    attempts = service.select(outage.kind, outage.node)
    successes = attempts & service.shows_service
    last_success_ns = int(service.ended_ns[successes].max(initial=0))
    if outage.is_relapse:
        return _stopped_when_node_returned(service, last_success_ns)

    # Take the period without faults that has the last success, or else the next one.
    period = next(period for period in service.quiet_periods if period.until_ns > last_success_ns)
    if last_success_ns < period.from_ns:
        return True  # the last success came during a fault

    # Count the refusals between the last success and the next fault. If they are few enough to
    # be a coincidence, the outage is taken to have begun only with that fault.
    refused = (
        attempts & (service.started_ns > last_success_ns) & (service.ended_ns < period.until_ns)
    )
    chance = service.estimate_chance(np.flatnonzero(refused), attempts, last_success_ns)
    return chance > PROOF_CHANCE


def _stopped_when_node_returned(service: Service, last_success_ns: int) -> bool:
    """Return whether successes went on after healing only until the last node was back.

    That return is still part of the fault. The margin is the time that a quick reply may take.
    """
    margin_ns = service.fast_reply_limit_ns
    return service.had_faults and last_success_ns <= service.rejoined_ns + margin_ns


def takes_from_finite_stock(service: Service, outage: Outage) -> bool:
    """Return whether a kind takes from a stock that nothing refills, so that it must run out.

    Another kind of write may refill it. So may time, as with leases: then a key is granted
    again after it was refused.
    """
    if outage.kind is None or not service.meanings[outage.kind].takes:
        return False

    is_kind = service.kind_masks[outage.kind]
    after_setup = service.started_ns >= service.quiet_periods[0].from_ns
    has_other_writes = (service.is_write & ~is_kind & after_setup).any()
    return not has_other_writes and not _grants_after_refusal(service, outage.kind)


def _grants_after_refusal(service: Service, kind: str) -> bool:
    """Return whether a kind took effect on a key on which it had been refused before."""
    is_kind = service.kind_masks[kind]
    # Count only refusals that met no fault. During a fault, a shop may refuse an
    # order although the item is in stock.
    refusals = is_kind & service.is_ok & ~service.history.took_effect & service.met_no_fault
    grants = is_kind & service.history.took_effect

    first_refusal_ns = find_by_group(
        service.key_codes, np.minimum, service.ended_ns, among=refusals
    )
    return bool((grants & (service.started_ns > first_refusal_ns)).any())


def select_no_such_key(service: Service) -> Booleans:
    """Return the refused reads, unless the client reports a missing key as an empty result."""
    is_refused_read = service.is_read & service.is_fail
    read_rows = np.flatnonzero(service.is_read & service.is_ok)
    results = map(service.history.result.value, read_rows.tolist())
    if is_refused_read.any() and any(result in (None, []) for result in results):
        return np.zeros_like(is_refused_read)
    return is_refused_read


def select_on_removed_keys(service: Service) -> Booleans:
    """Return those of `select_no_such_key` whose key got an operation that declares `removes`."""
    is_removal = service.meanings.rows(service.history, _is_declared_removal)
    return select_no_such_key(service) & np.isin(service.key_codes, service.key_codes[is_removal])


def select_removed(service: Service) -> Booleans:
    """Return those of `select_on_removed_keys` whose key's last change may be that removal."""
    is_removal = service.meanings.rows(service.history, _is_declared_removal)
    is_write = service.is_write & ~is_removal
    # A removal with an unknown outcome may take effect at any time.
    applied_by_ns = np.where(service.has_unknown_outcome, NEVER, service.ended_ns)
    may_have_removed = is_removal & service.history.may_take_effect
    removed_ns = find_by_group(service.key_codes, np.maximum, applied_by_ns, among=may_have_removed)
    written_ns = find_by_group(
        service.key_codes,
        np.maximum,
        service.started_ns,
        among=is_write & service.history.took_effect,
    )
    return select_on_removed_keys(service) & (removed_ns > written_ns)


def may_be_removed(service: Service, outage: Outage) -> bool:
    """Return whether the reads of a key are refused, and some operation may have removed it.

    An undeclared kind may be a removal, unless it was the first to write the key.
    """
    if not (service.meanings[str(outage.kind)].only_reads and service.is_fail[outage.rows].all()):
        return False

    writes = (
        service.is_write
        & ~service.is_fail
        & (service.key_codes == service.key_codes[outage.rows[0]])
    )
    return any(
        function.removes and (function.is_declared or not is_kind[writes.argmax()])
        for kind, is_kind in service.kind_masks.items()
        if (is_kind & writes).any() and (function := service.meanings[kind])
    )


def _is_declared_removal(function: Function) -> bool:
    return function.is_declared and function.removes
