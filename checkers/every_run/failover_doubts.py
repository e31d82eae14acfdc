"""Finds failures during an absence that prove no outage, but leave the failover unproved.

The problem: `failover.py` reports an anomaly only for failures that a healthy system never
produces, and `failover_keys.py` only if they repeat on one key. A system would pass both if it
answered each write with "not applied", sent replies that the client cannot parse, or had a dead
shard under a load that uses each key once.

The method: take the operations with one name that began after the recovery bound, and count those
that failed on a key on which no such operation succeeded during the absence. Conflicts, followers
and load balancers cause failures in a healthy system too. So the count is compared with the failure
rate before the first fault, and with the rate on the keys that are served. If it is too high for
both, the verdict becomes unknown. This module never makes a run invalid.

An absence is a time in which some nodes are away. The other nodes, called the rest, must serve.
The *kind* of an operation is its name, such as `write`. An operation is *late* if a client of the
rest began it after the recovery bound.

For example, 30 of 100 late writes time out on keys that no write reached during the absence. Before
the first fault, and on the other keys, at most 1 % timed out. Chance does not explain the 30.

Every mask has one element for each operation of the history. Arrays of `Integers` hold its rows.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS, UNUSUAL_CHANCE
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.checkers.every_run.failover_outages import to_period
from splitbrain.checkers.every_run.unrelated_failures import UnrelatedFailures
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.value import Value, canonical

LEAST_FAILURE_RATE = 0.002
"""The failure rate that is assumed to be usual even if the control groups had no failures."""
_CERTAIN = 10**6
"""The size of a baseline whose rate is taken as known."""


def find_unexplained_failures(
    service: Service,
    absence: Absence,
    in_absence: Integers,
    election_ns: float,
) -> Iterator[Outage]:
    """Yield the failures of each kind that went on after the bound.

    in_absence: the rows of the operations during the absence.
    election_ns: how long an election may take. To count, failures must go on for that long, or for
        half of the absence's time after the bound if that is less.
    """
    late_ns = absence.find_bound_start_ns(service.bound_ns) + service.bound_ns
    client_masks = [
        is_client for node, is_client in service.node_masks.items() if node in absence.rest
    ]
    if not (absence.is_tolerance_declared and client_masks and absence.until_ns > late_ns):
        return

    is_late = service.select_clients(absence.rest) & (service.started_ns >= late_ns)
    late_rows = _filter_rows(in_absence, is_late)
    has_failed = _mark_failures(service, in_absence)
    if has_failed[late_rows].sum() < MIN_ATTEMPTS:
        return

    least_ns = min(election_ns, (absence.until_ns - late_ns) / 2)
    never_served, served_earlier = _mark_keys(service, in_absence, has_failed)
    # Leave out failures that have another cause, such as a key that is still broken after healing.
    is_on_suspect_key = never_served & ~UnrelatedFailures(service).mark(absence)
    served_key_rows = _filter_rows(late_rows, served_earlier)

    for kind, is_kind in service.kind_masks.items():
        had_worked = (is_kind & service.is_ok & (service.ended_ns <= absence.from_ns)).any()
        if not had_worked:
            continue

        attempt_rows = _filter_rows(late_rows, is_kind)
        # Frequent aborts do not explain timeouts, so each outcome has its own rate.
        for outcome in np.unique(service.history.outcome[attempt_rows]):
            has_failed_alike = has_failed & (service.history.outcome == outcome)
            suspect_rows = _filter_rows(attempt_rows, has_failed_alike & is_on_suspect_key)
            failed_at_every_node = all(is_client[suspect_rows].any() for is_client in client_masks)
            if not (failed_at_every_node and _are_persistent(service, suspect_rows, least_ns)):
                continue

            usual_rate = _estimate_usual_rate(service, has_failed_alike, is_kind, served_key_rows)
            baseline = Tally(round(usual_rate * _CERTAIN), _CERTAIN)
            chance = estimate_chance(Tally(len(suspect_rows), len(attempt_rows)), baseline)
            if chance <= UNUSUAL_CHANCE:
                yield service.build_outage(
                    kind,
                    None,
                    suspect_rows,
                    to_period(absence),
                    from_ns=int(service.started_ns[suspect_rows[0]]),
                    chance=chance,
                    keys=_list_distinct_keys(service, suspect_rows) or None,
                )


def _filter_rows(rows: Integers, mask: Booleans) -> Integers:
    """Return those of the rows for which a mask is true."""
    selected: Integers = rows[mask[rows]]
    return selected


def _are_persistent(service: Service, failed_rows: Integers, least_ns: float) -> bool:
    """Return whether there are enough failures, with `least_ns` from the first to the last."""
    return len(failed_rows) >= MIN_ATTEMPTS and bool(
        np.ptp(service.started_ns[failed_rows]) >= least_ns
    )


def _estimate_usual_rate(
    service: Service, has_failed: Booleans, is_kind: Booleans, served_key_rows: Integers
) -> float:
    """Return the highest rate of failures in three control groups."""
    first_fault_ns = service.quiet_periods[0].until_ns
    kind_before_faults = np.flatnonzero(is_kind & (service.ended_ns <= first_fault_ns))
    kind_on_served_keys = _filter_rows(served_key_rows, is_kind)
    groups = (kind_before_faults, served_key_rows, kind_on_served_keys)
    rates = [float(has_failed[rows].mean()) for rows in groups if len(rows)]
    return max([LEAST_FAILURE_RATE, *rates])


def _mark_failures(service: Service, in_absence: Integers) -> Booleans:
    """Return the operations that ended in a way that is not to be expected of a healthy system."""
    # A slow error may be a timeout.
    is_slow = service.ended_ns - service.started_ns > service.fast_reply_limit_ns
    # An operation that takes a job or a lock is refused, or waits, if there is nothing to take.
    may_have_found_nothing = (service.is_fail | is_slow) & ~_mark_refilled_keys(service, in_absence)
    takes_something = service.meanings.rows(service.history, lambda f: f.takes and f.is_declared)
    is_excusable: Booleans = np.where(takes_something, may_have_found_nothing, service.is_fail)

    # A proper reply is an `Ok` that a healthy system gives. Some kinds may also be refused, except
    # with the failures that `shows_outage` marks.
    may_be_refused = service.meanings.rows(service.history, lambda f: f.may_be_refused)
    is_expected = service.is_proper_reply | (may_be_refused & is_excusable & ~service.shows_outage)
    return ~is_expected


def _mark_refilled_keys(service: Service, in_absence: Integers) -> Booleans:
    """Return a mask of the operations on keys to which something was added during the absence.

    An attempt to take something may rightly wait or be refused, for example if an absent node holds
    the lock. But if jobs were added to a queue, its being empty does not explain failed dequeues.
    """
    adds = service.meanings.rows(
        service.history, lambda function: function.writes and not function.may_be_refused
    )
    added = _filter_rows(in_absence, adds & service.history.took_effect)
    return np.isin(service.key_codes, service.key_codes[added])


def _mark_keys(
    service: Service, in_absence: Integers, failed: Booleans
) -> tuple[Booleans, Booleans]:
    """Return two masks about the successes of an operation's kind on its keys during an absence.

    `never_served`: some key of the operation had none in the whole absence.
    `served_earlier`: each key had had one before the operation.

    Operations without a key all share the key None.
    """
    never_served = np.zeros_like(failed)
    served_earlier = np.zeros_like(failed)
    for is_kind in service.kind_masks.values():
        served: set[str] = set()
        keys_by_row = {}
        for row in _filter_rows(in_absence, is_kind).tolist():
            keys = service.name_all_keys(row) or {canonical(None)}
            keys_by_row[row] = keys
            served_earlier[row] = keys <= served
            if service.is_ok[row] and not failed[row]:
                served |= keys

        for row, keys in keys_by_row.items():
            never_served[row] = not keys <= served
    return never_served, served_earlier


def _list_distinct_keys(service: Service, rows: Integers) -> tuple[Value, ...]:
    keys = {canonical(key): key for row in rows.tolist() for key in service.list_keys(row)}
    return tuple(keys.values())
