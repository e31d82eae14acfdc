"""Finds the locks that are declined although their last holder has released them.

An acquire is *declined* if the service answers that the lock is taken.

The problem: a service whose release frees nothing grants each lock once. That breaks no rule of
mutual exclusion, and new locks still work. But a correct service also declines a free lock for a
moment, when two clients race for it, and the load soon moves on to other locks.

The method: a lock is certainly free if each grant has a confirmed release, and no acquire has an
unknown outcome. If the clients' later attempts to acquire it were all declined, the lock is added
to the checklist of what must work again after healing.

The final phase then asks for that very lock until it is granted or the recovery bound has passed.
"""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.operation import ACQUIRE, RELEASE

_NO_ROWS: Integers = np.empty(0, np.int64)


def find_stuck_locks(service: Service) -> Iterator[Outage]:
    """Yield an outage for each lock that nobody has got since its confirmed release."""
    if not _uses_built_in_locks(service):
        return

    is_declined_outside_faults = _select_declined(service) & service.met_no_fault
    took_effect = service.history.took_effect
    for rows in service.group_by_key(np.arange(len(service.history))):
        attempts = _find_attempts_since_release(service, rows, took_effect)
        if is_declined_outside_faults[attempts].sum() < MIN_ATTEMPTS:
            continue
        # An acquire with an argument is not judged: it may ask for more permits than there are, or
        # name an owner.
        if service.get_invocation(int(attempts[0])).argument is None:
            yield _describe_outage(service, attempts)


def _uses_built_in_locks(service: Service) -> bool:
    """Return whether the history has acquires and releases, both with their built-in meaning.

    A user's own declarations do not say which operation gives back what another one takes.
    """
    return all(
        function.name in service.kind_masks and service.meanings[function.name] is function
        for function in (ACQUIRE, RELEASE)
    )


def _select_declined(service: Service) -> Booleans:
    """Return the operations with the outcome by which this client reports a declined acquire."""
    client_reports_not_applied = service.marks_refusals(ACQUIRE.name)
    if client_reports_not_applied:
        return service.is_ok & ~service.history.applied
    return service.is_fail


def _find_attempts_since_release(
    service: Service, rows: Integers, took_effect: Booleans
) -> Integers:
    """Return the acquires of one lock that began after its last release.

    rows: all operations on the lock. The result is empty if somebody may still hold it.
    """
    is_acquire = service.kind_masks[ACQUIRE.name][rows]
    is_release = service.kind_masks[RELEASE.name][rows]
    acquires = rows[is_acquire]
    grants = rows[is_acquire & took_effect[rows]]
    releases = rows[is_release & took_effect[rows]]
    if not len(releases) or len(releases) != len(grants):
        return _NO_ROWS

    # An acquire with an unknown outcome may hold the lock, so the lock is not certainly free. The
    # retries of the final phase, which begin at `retry_start_ns`, are an exception. If one of them
    # times out, the lock stays on the checklist, and `doubts.py` makes the verdict unknown.
    if (service.has_unknown_outcome[acquires] & ~service.is_retry[acquires]).any():
        return _NO_ROWS
    if service.ended_ns[grants].max() > service.started_ns[releases].max():
        return _NO_ROWS  # the last grant may have come after the last release

    attempts: Integers = acquires[service.started_ns[acquires] > service.ended_ns[releases].max()]
    return attempts


def _describe_outage(service: Service, attempts: Integers) -> Outage:
    """Return an outage that began with these attempts and is still open: it has not ended."""
    first_attempt_ns = int(service.started_ns[attempts[0]])
    # The lock is taken to have worked until the first attempt. `chance` is the probability that so
    # many failures in a row are a coincidence, which is ruled out for a free lock.
    outage = service.build_open_outage(
        ACQUIRE.name, node=None, rows=attempts, chance=0.0, worked_ns=first_attempt_ns
    )
    return replace(outage, keys=tuple(service.list_keys(int(attempts[0]))), is_stuck_lock=True)
