"""Decides whether the last failures of a run are normal for its system, and so need no retry.

The load may happen to end with a few failures, as when transactions conflict. They are given here
as an `Outage`: the failures (`rows`) of one *kind* of operation, such as `write`, at one node. None
stands for all kinds or all nodes. Its `chance` is the probability of so many failures in a row on
the healthy system. It is a *relapse* if there was a success between healing and its start.

Failures with a very low chance are never usual. For the others, the last reply decides:

    the last reply is           the failures are usual if
    a proper refusal            they are a relapse, or this node mostly refuses, like a follower
    an error before retries     they are a relapse
    an error of a retry         they are a relapse of all kinds together

A *proper* reply is one that a healthy system gives too. *Retries* are the operations with which the
end of a run tests what has not worked again. `legacy` concerns only the plans of older releases.
"""

from __future__ import annotations

from splitbrain.service import legacy
from splitbrain.service.kinds import UNUSUAL_CHANCE
from splitbrain.service.model import Outage, Service

_ASSUMED_FAILURE_SHARE = 0.5
"""The usual share of failures for a mix of all kinds, for which it is not measured."""


def are_failures_usual(service: Service, outage: Outage) -> bool:
    """Return whether the failures of an outage are normal for the system and need no retry.

    The healthy system must be likely enough to fail so often in a row. That alone is not
    sufficient, because the errors of a broken node look just like frequent aborts. So the
    operation must also have succeeded since healing, or be one that this node usually refuses.

    For example, a transaction commits after healing, and then the last two of the load abort. If
    the healthy system aborted every other one, that is usual. Without that commit, it needs a
    retry.

    service: the run's operations, as arrays such as `started_ns` with one item for each row.
    """
    mostly_fails = _measure_usual_failure_share(service, outage) > 1 / 2
    if legacy.retries_only_reads(service.evidence):
        return legacy.treats_failures_as_normal(outage, mostly_fails=mostly_fails)
    if _estimate_lowest_chance(service, outage) <= UNUSUAL_CHANCE:
        return False

    has_worked_since_healing = outage.is_relapse
    last_row = int(outage.rows[-1])
    if _is_proper_refusal(service, outage.kind, last_row):
        node_usually_refuses = outage.node is not None and mostly_fails
        return has_worked_since_healing or node_usually_refuses

    has_failed_retry = (
        outage.kind is not None and service.started_ns[last_row] >= service.retry_start_ns
    )
    return has_worked_since_healing and not has_failed_retry


def _measure_usual_failure_share(service: Service, outage: Outage) -> float:
    """Return the share of such operations that failed on the healthy system."""
    if outage.kind is None:
        return _ASSUMED_FAILURE_SHARE
    return service.measure_usual_failure_share(outage.kind, outage.node)


def _estimate_lowest_chance(service: Service, outage: Outage) -> float:
    """Return a low estimate of the probability that a healthy system has these failures.

    This is normally `outage.chance`. For a relapse without any proper reply, a second estimate
    treats the failures as independent: three failures at a usual share of 0.1 give 0.001. The
    lower estimate is used, since one that is too low only causes a needless retry.
    """
    if not outage.is_relapse or service.is_proper_reply[outage.rows].any():
        return outage.chance
    return min(outage.chance, _measure_usual_failure_share(service, outage) ** len(outage.rows))


def _is_proper_refusal(service: Service, kind: str | None, row: int) -> bool:
    """Return whether the operation in `row` was refused as a healthy system may refuse it.

    Either its function is declared as `may_be_refused`, or the function is undeclared and the
    client returned the refusal with the outcome ok.
    """
    if kind is None:
        return False
    # `shows_outage` marks the failures that a healthy system does not give for long, such as a
    # write that times out. An operation that never ended, or met a bug in the client, has no reply.
    if service.shows_outage[row] or not service.ended_without_client_bug[row]:
        return False

    # A function is declared if it is known whether it reads or writes.
    function = service.meanings[kind]
    client_returned_ok = bool(service.is_ok[row])
    return function.may_be_refused and (function.is_declared or client_returned_ok)
