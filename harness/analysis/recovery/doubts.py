"""Says why an outage that has outlasted the recovery bound is still no proof against the system.

A doubt makes the run unknown, so its text says what would let the next run decide. Everything that
is inferred about an outage is in this module, and so none of it can make a run valid.

An `Outage` is a series of failed operations (its `rows`). It may be limited to one kind of
operation, such as `write`, to one node or to some keys; each of these fields is None if it is not
limited. Every `_doubt_` function returns the text of a doubt, or None if it has none.

A failure may be a proper *answer*, which a healthy system gives too, such as the refusal of a
compare-and-set. A failure that cannot be an answer is *clear*. `Service` has masks with one element
for each operation. `shows_outage` marks the clear failures.

`find_doubt` first asks whether the clear failures alone outlast the bound. With a bound of 10 s,
errors for 2 s and then possible answers for 20 s do not. It then looks for an innocent cause that
fits the extent of the outage: a key may be deleted, a node may only be slow to recover, and a kind
may be served only by a node that nobody asked.

A run ends with final reads of all keys, and then, from `retry_start_ns` on, with *retries* of what
has failed. `is_final` marks both. A system `is_unsettled_but_serving` if it answers some of them,
but has itself reported that it is not settled. That admission removes several doubts.
"""

import re

import numpy as np

from splitbrain.analysis.recovery.comparison import FALSE_ALARMS
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.kinds import EVEN_SHARE, MIN_ATTEMPTS, PROOF_CHANCE
from splitbrain.analysis.recovery.model import NEVER, Outage, Service, select_errors
from splitbrain.analysis.recovery.node_events import explain_failed_disks, suggest_restart
from splitbrain.analysis.recovery.onset import began_with_fault
from splitbrain.analysis.recovery.refusals import may_be_removed
from splitbrain.analysis.recovery.servers import may_have_swapped_parts
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.load_meter import NS
from splitbrain.core.meanings import is_declared_by_workload
from splitbrain.core.value import canonical

ENDED_EARLY = "the run could not go on trying for the recovery bound"
TEST_ENDED = "the test ended within that bound: go on recording calls until they succeed"
_DECLARE_REFUSALS = (
    "that may be a proper answer: if so, return `Ok(applied=False)`; if not, declare the "
    'operation, as in `Function(name="{kind}", writes=True)`'
)
AFTER_LOAD = (
    "that began only with the requests that splitbrain sends after the load: if the system has a "
    "quota or a rate limit, raise it, or let the client wait"
)
DRIFT = (
    "these refusals may have nothing to do with a fault, as when a quota runs out: if they also "
    "come in a run with `--nemesis none`, raise the limit or declare `may_be_refused=True`"
)
NO_BASELINE = "too few operations came before the first fault to be sure: start it later"
_SOON_S = 1.0
"""What begins so soon after a healing is still taken to come from the fault."""
_END_OF_LOAD = 60
"""So many operations show whether the load already met refusals whose texts all differ."""
_LIMIT = re.compile(
    r"\b429\b|too many requests|rate.?limit|throttl|quota|slow ?down", re.IGNORECASE
)
_DAEMON_EXITED = (
    "a daemon exited during the run, which may be the cause: see its log; if it exits by design, "
    "it needs `restarts=True`, and a recovery_bound_s that allows for that"
)
_CLIENT_RAISED = "the client raised that error, and may be at fault"
_REFUSED_OR_LATE = "the system may have refused these rightly, or answered after the timeout"
_NOTHING_LEFT_TO_TAKE = (
    "perhaps nothing was left to take: if that may last, declare "
    '`Function(name="{kind}", writes=True, may_be_refused=True)` instead of `takes=True`'
)


def guess_cause(run: Circumstances, outage: Outage) -> str | None:
    """Return an event of the run that may have caused an outage without the system being wrong."""
    nodes = run.nodes
    if too_many_stopped := nodes.explain_too_many_stopped():
        return too_many_stopped
    if outage.node in nodes.damaged:
        return "a fault had damaged its files, but the system has `stops_on_corruption = False`"
    if nodes.damaged and (outage.keys is not None or outage.shares is not None):
        return "a fault had damaged files, which may have been the only copy"

    # After the last fault the run starts a daemon again, so an earlier exit explains nothing there.
    is_before_last_fault = outage.period.until_ns != NEVER
    is_down = bool(nodes.down) if outage.node is None else outage.node in nodes.down
    return _DAEMON_EXITED if is_down or (is_before_last_fault and nodes.exited) else None


def _doubt_share(run: Circumstances, outage: Outage) -> str | None:
    """Return why a higher share of failures proves nothing, or None."""
    service = run.service
    if outage.chance > FALSE_ALARMS:
        return NO_BASELINE

    were_only_refused = not service.has_unknown_outcome[outage.rows].any()
    if were_only_refused and outage.shares and outage.shares.baseline.share > EVEN_SHARE:
        return (
            "these may be conflicts, as before the faults: if so, declare the operation with "
            "`may_be_refused=True`"
        )
    if run.has_raised[outage.rows].all():
        return _CLIENT_RAISED
    return _doubt_origin(run, outage) or explain_failed_disks(service)


def _doubt_origin(run: Circumstances, outage: Outage) -> str | None:
    """Return a doubt if the failures are mere refusals, which need not have come from a fault."""
    service = run.service
    rows = outage.rows
    # Many clients raise one exception for every status of HTTP, so a 429 has an unknown outcome.
    speaks_of_limit = select_errors(service.history, _LIMIT.search)[rows].mean() > 1 / 2
    are_errors = service.has_unknown_outcome[rows].mean() > EVEN_SHARE and not speaks_of_limit
    if are_errors or not service.had_faults:
        return None

    if not (speaks_of_limit or _may_be_taken(service, outage)) and _follows_fault(run, outage):
        return None

    # A run without faults sends little after its load, so it shows only what the load has met.
    is_load = service.select(outage.kind, outage.node) & service.is_undisturbed
    is_load &= service.started_ns < service.meter.load.end_ns
    errors = service.history.error.items
    was_met = errors[rows[-1]] in errors[is_load] or run.has_failed[is_load][-_END_OF_LOAD:].any()
    return DRIFT if was_met else AFTER_LOAD


def _may_be_taken(service: Service, outage: Outage) -> bool:
    """Return whether no key was ever written twice, and only second writes were refused."""
    is_write = service.is_write & service.select(outage.kind, None)
    taken = service.key_codes[is_write & service.history.took_effect]
    perhaps_taken = np.append(taken, service.key_codes[is_write & service.has_unknown_outcome])
    are_taken = is_write[outage.rows] & np.isin(service.key_codes[outage.rows], perhaps_taken)
    return len(np.unique(taken)) == len(taken) and bool(are_taken.all())


def _follows_fault(run: Circumstances, outage: Outage) -> bool:
    """Return whether the failures began with a fault, as far as the operations show."""
    service = run.service
    rows = outage.rows
    meanwhile = np.arange(rows[len(rows) // 2], rows[-1] + 1)
    # While dead keys are read again, nothing else may be sent. Later answers then count too.
    until_end = np.arange(meanwhile[0], len(service.history))
    if _has_all_stopped(service, meanwhile if outage.keys is None else until_end):
        return False

    # A limit for all clients singles out no key and no node.
    older_keys_ns = service.final_record.older_keys_ns or NEVER
    is_of_keys = outage.keys is not None or (
        service.started_ns[rows[0]] >= older_keys_ns and service.is_ok[meanwhile].any()
    )
    is_elsewhere = service.select(outage.kind, None) & ~service.select(outage.kind, outage.node)
    elsewhere = run.has_failed[meanwhile[is_elsewhere[meanwhile]]]
    is_of_node = len(elsewhere) >= MIN_ATTEMPTS and not elsewhere.any()
    # But a node that no fault has hit, and that served after healing, may have a limit of its own.
    was_spared = outage.is_relapse and not any(outage.node in life.nodes for life in service.faults)
    if is_of_keys or (is_of_node and not was_spared):
        return True

    is_compared = service.select(outage.kind, outage.node) & service.is_undisturbed
    is_compared &= service.is_before_faults | (service.ended_ns > service.quiet_periods[0].until_ns)
    earlier = np.flatnonzero(is_compared[: rows[-1] + 1])
    started_ns = service.started_ns[earlier]
    periods = service.period_indexes[earlier]
    healed_ns = np.array([period.from_ns for period in service.quiet_periods])[periods]
    is_soon = started_ns < healed_ns + _SOON_S * service.meter.pace * NS
    is_soon |= np.diff(periods, prepend=0) > 0
    return not is_compared[rows].any() or began_with_fault(
        run.has_failed[earlier], is_soon & (periods > 0)
    )


def _has_all_stopped(service: Service, rows: Integers) -> bool:
    """Return whether the system served after healing, and then refused all of these."""
    # Answers right after healing count only in the final phase, whose haste may have ended them.
    soon_ns = np.where(service.is_final, 0, _SOON_S * service.meter.pace * NS)
    answers = service.is_proper_reply & (service.started_ns >= service.rejoined_ns + soon_ns)
    has_reads = service.is_read[rows].any() or not service.is_read.any()
    is_of_one_key = np.ptp(service.key_codes[rows]) == 0 < np.ptp(service.key_codes)
    has_stopped = answers[: rows[0]].sum() >= MIN_ATTEMPTS and not answers[rows].any()
    return bool(has_stopped and has_reads and not is_of_one_key)


def find_doubt(run: Circumstances, outage: Outage) -> str | None:
    """Return why an outage proves nothing, or None if the system is to blame.

    run: has the classified operations (`service`), and what happened to the daemons and their files
    (`nodes`).
    """
    service = run.service
    if not outage.outlasts_bound:
        return TEST_ENDED if service.facts.has_own_clients else ENDED_EARLY
    if outage.is_stuck_lock:  # a lock is still refused after its confirmed release
        return guess_cause(run, outage) or _doubt_lock(service, outage)
    return (
        guess_cause(run, outage)
        or _doubt_takeover(run, outage)
        or _doubt_failures(service, outage)
        or _doubt_extent(run, outage)
    )


def _doubt_extent(run: Circumstances, outage: Outage) -> str | None:
    """Return an innocent cause that fits what has failed: a share, a key, a kind or a node."""
    if outage.shares is not None:
        return _doubt_share(run, outage)
    if outage.keys is not None:
        return _doubt_key(run, outage)
    if _may_be_chance(run.service, outage):
        return "too few were tried to be sure: raise --rate"
    if outage.node is None:
        return _doubt_kind(run, outage)
    return _doubt_node(run.service, outage, outage.node) or _doubt_origin(run, outage)


def _doubt_takeover(run: Circumstances, outage: Outage) -> str | None:
    """Return a doubt if the failing node may be a former primary."""
    is_of_node = outage.node is not None and outage.keys is None and outage.shares is None
    if not is_of_node or not may_have_swapped_parts(run.service, outage):
        return None
    if run.servers.still_leads(outage):
        return f"{outage.node} still serves as a primary, so it seems broken: see its log"
    return (
        f"either {outage.node} is broken, or other nodes have taken over: if only the primary of a "
        "key serves it, declare `followers_refuse = True`"
    )


def _doubt_failures(service: Service, outage: Outage) -> str | None:
    """Return a doubt unless the clear failures alone outlast the recovery bound."""
    is_clear = _mark_clear_failures(service, outage)
    if service.outlasts_bound(outage.rows[is_clear], outage.from_ns):
        return None
    return _explain_unclear_failures(service, outage, is_last_clear=bool(is_clear[-1]))


def _mark_clear_failures(service: Service, outage: Outage) -> Booleans:
    """Return for each failure of an outage whether it shows that the system did not serve."""
    rows = outage.rows
    is_clear: Booleans = service.shows_outage[rows]
    if service.is_final_read_outage(outage):
        # A final read has to succeed even if its function declares that it may be refused, so an
        # unknown outcome is a clear failure. A refusal (`is_fail`) is clear too if the system
        # itself reports that it has not settled.
        is_error = ~service.is_fail[rows] | service.is_unsettled_but_serving
        is_clear = is_clear | (is_error & service.ended_without_client_bug[rows])
    return is_clear


def _explain_unclear_failures(service: Service, outage: Outage, *, is_last_clear: bool) -> str:
    """Return why failures may have been answers, with advice if the user can settle that."""
    if not service.ended_without_client_bug[outage.rows].all():
        return _CLIENT_RAISED
    if outage.kind is None:
        return _REFUSED_OR_LATE

    # A `Function` declares what a kind of operation does, and whether it may be refused. Without a
    # declaration, any refusal may be proper, so the advice is to add one.
    function = service.meanings[outage.kind]
    if not function.is_declared:
        return _DECLARE_REFUSALS.format(kind=outage.kind)

    if not is_declared_by_workload(function):
        return _REFUSED_OR_LATE  # there is no advice for a built-in operation
    return _advise_on_declared_kind(service, outage, is_last_clear=is_last_clear)


def _advise_on_declared_kind(service: Service, outage: Outage, *, is_last_clear: bool) -> str:
    """Return how the user could mark the last failure of their own operation as an answer."""
    last_row = outage.rows[-1]
    if service.is_proper_reply[last_row]:
        # The client has returned a refusal such as "sold out" as `Ok(applied=False)`.
        return _NOTHING_LEFT_TO_TAKE.format(kind=outage.kind)
    if service.is_fail[last_row] and not is_last_clear:
        return "that may be a proper answer: if so, return `Ok(applied=False)`"
    return _REFUSED_OR_LATE


def _may_be_chance(service: Service, outage: Outage) -> bool:
    """Return whether a healthy system might have had so many failures in a row.

    `outage.chance` is the probability of that.
    """
    if not service.is_retry[outage.rows[-1]]:
        # The loads of a hunt have millions of series of failures, so improbable ones are bound to
        # occur. This threshold is therefore very low.
        return outage.chance > PROOF_CHANCE
    if service.must_retries_succeed(outage.kind):
        return False  # these retries were built so that a healthy system accepts them
    # There are few retries, so a higher threshold is enough.
    return not outage.is_unusual


def _doubt_kind(run: Circumstances, outage: Outage) -> str | None:
    """Return why the outage of a kind at all nodes proves nothing, or None."""
    service = run.service
    if not _fails_at_every_node(service, outage):
        return "not every node was asked, and perhaps only a primary serves that"
    if not service.had_faults:
        return "there was no fault, so the system may be full or set up wrongly"

    # After damage to files, the failures of the load must prove the outage by themselves.
    load_rows = outage.rows[~service.is_final[outage.rows]]
    if run.nodes.damaged and not service.outlasts_bound(load_rows, outage.from_ns):
        return "a fault had damaged files"
    return _doubt_origin(run, outage)


def _fails_at_every_node(service: Service, outage: Outage) -> bool:
    """Return whether an outage has a failure at each node that clients ask."""
    node_by_row = service.history.node.items
    # Take the nodes that clients ask from the failed operations only. A successful operation may be
    # recorded with a server that clients never contact themselves.
    asked_nodes = np.unique(node_by_row[~service.is_ok])
    return bool(np.isin(asked_nodes, node_by_row[outage.rows]).all())


def _doubt_node(service: Service, outage: Outage, node: str) -> str | None:
    """Return why the outage of one node proves nothing, or None."""
    # If the node served again by itself, it was only slow to recover. That excuse does not hold if
    # a later fault had restarted the node first. `period` is the time without faults in which the
    # outage lies.
    next_fault_ns = outage.period.until_ns
    served_again_ns = outage.served_again_ns
    if served_again_ns is not None and not _was_restarted(
        service, node, next_fault_ns, served_again_ns
    ):
        return (
            f"it served again after {(served_again_ns - outage.from_ns) / NS:.1f} s: if "
            "that is acceptable, raise recovery_bound_s"
        )

    # Some systems stop serving after a disk error by design, until they are restarted.
    had_disk_error = node in nodes_hit(service.faults, Effect.DENIES_WRITES)
    return suggest_restart([node]) if had_disk_error else None


def _was_restarted(service: Service, node: str, from_ns: int, until_ns: int) -> bool:
    """Return whether a fault that began between two times ended a node's process."""
    faults = (fault for fault in service.faults if from_ns <= (fault.begun_ns or 0) < until_ns)
    return node in nodes_hit(faults, Effect.ENDS_PROCESS)


def _doubt_lock(service: Service, outage: Outage) -> str | None:
    """Return why the refusal of a released lock proves nothing, or None."""
    if service.has_unknown_outcome[outage.rows].any():
        return "a retry with an unknown outcome may hold the lock: raise --operation-timeout"

    lease_s = service.facts.lock_lease_s
    if service.had_faults and lease_s is not None and lease_s >= service.bound_s:
        return "a fault may have undone the release: raise recovery_bound_s above lock_lease_s"
    return explain_failed_disks(service)


def _doubt_key(run: Circumstances, outage: Outage) -> str | None:
    """Return why the outage of one key proves nothing, or None."""
    service = run.service
    if doubt := _doubt_errors_of_key(run, outage):
        return doubt
    if service.is_unsettled_but_serving:
        return None  # the system itself says that something is wrong
    # The reads are refused, and some operation on this key may have removed it.
    if may_be_removed(service, outage):
        return "the key may have been deleted: return `Ok(None)` for such a key"
    if not (service.had_faults or service.is_final_read_outage(outage)):
        return "there was no fault, so the key may be full"
    return _doubt_origin(run, outage) or explain_failed_disks(service)


def _doubt_errors_of_key(run: Circumstances, outage: Outage) -> str | None:
    """Return a doubt if timeouts, or errors in the client, may explain why a key fails."""
    service = run.service
    rows = outage.rows
    key = outage.keys[0] if outage.keys else None

    # Requests for a key with much data may time out even on a healthy system. So count only the
    # errors that came too quickly to be timeouts. That caution is needless if the
    # system names the key in its own report of why it has not settled.
    is_named_by_system = isinstance(key, str) and canonical(key) in (service.unsettled_reason or "")
    if not is_named_by_system:
        rows = rows[
            service.ended_ns[rows] - service.started_ns[rows] <= service.fast_reply_limit_ns
        ]
        if len(rows) and run.has_raised[rows].all():
            return _CLIENT_RAISED

    # The errors that count must come from every node concerned, and outlast the bound.
    nodes = [outage.node] if outage.node else service.find_serving_nodes(str(outage.kind))
    have_all_failed = all(service.node_masks[node][rows].any() for node in nodes)
    if not (have_all_failed and service.outlasts_bound(rows, outage.from_ns)):
        return "not every node answered at once with an error: raise --operation-timeout"
    return None
