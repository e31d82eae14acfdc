"""Decides which failures of a kind of operation, such as `write`, show that it is not served.

A healthy system refuses some operations ("fail"), and lets others wait until they time out
("info"). The `Function` that describes a kind of operation declares which of these is normal:

    declaration       example            a healthy system may    signs of an outage
    neither           write              only perform it         fail, info
    may_be_refused    compare-and-set    refuse it               info
    takes             dequeue            refuse it, or wait      none

An operation whose meaning is not known is treated like the last row, to assume the least.

A client that has returned `Ok(applied=False)` evidently tells refusals from errors. Then both
outcomes count in all three cases, unless the operation takes a lock.
"""

from splitbrain.core.operation import Function
from splitbrain.core.rules import Rule

MIN_ATTEMPTS = int(Rule.UNPROVED_OUTAGE["attempts"])
"""The least number of failed attempts that shows that something fails."""
MIN_FAILURES_IN_A_ROW = 10
"""Fewer failures in a row during the load say nothing about a kind of operation."""
LEAST_SAMPLE = 20
"""The number of operations that is enough to estimate the usual share of failures."""
EVEN_SHARE = 0.02
"""If at most this share of a kind's operations failed before the faults, every node is assumed to
serve every key."""
UNUSUAL_CHANCE = 1e-3
"""A series of failures that is more likely than this is usual for its kind."""
PROOF_CHANCE = Rule.UNPROVED_OUTAGE["chance"]
"""A series of failures during the load proves an outage only if it is less likely than this."""


def takes_lock(function: Function) -> bool:
    """Return whether an operation takes a lock or the like, which a dead client may keep."""
    # A dequeue `takes` something too, but it also `reads`: its result shows what was stored.
    return function.is_declared and function.takes and not function.reads


def list_outage_outcomes(function: Function, *, marks_refusals: bool) -> tuple[str, ...]:
    """Return the outcomes that a healthy system does not give to a kind of operation for long.

    marks_refusals: whether the client has returned `Ok(applied=False)` for this kind. Otherwise its
    `Fail` may be a compare-and-set that did not match, and its timeout a wait at an empty queue.
    """
    if not function.may_be_refused or (marks_refusals and not takes_lock(function)):
        return ("fail", "info")
    # `Fail` may be a proper refusal here. An operation that takes a job or a lock may also wait for
    # it until it times out.
    return () if function.takes else ("info",)


def are_attempts_conclusive(function: Function, unanswered: int, *, marks_refusals: bool) -> bool:
    """Return whether so many attempts without an answer mean that a kind is not served now."""
    can_show_outage = bool(list_outage_outcomes(function, marks_refusals=marks_refusals))
    return can_show_outage and unanswered >= MIN_ATTEMPTS
