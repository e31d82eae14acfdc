"""Kinds of operation, and which of their failures show that a system does not serve them.

A failure is an unknown outcome, or a `Fail` of an operation that has no condition. Where a
condition may not hold, as for a compare-and-set, `Fail` counts only if the client has shown by
`Ok(applied=False)` that it tells the two apart. Without that, even the unknown outcomes of
operations that may block, and of users' own ones, do not count. Those of locks never do.

A system serves when something succeeds, and each kind that once worked is answered. One success is
not enough: a node that is cut off, or whose disk has failed, may go on answering reads.
"""

from __future__ import annotations

from splitbrain.core.operation import TXN
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value

READ_ONLY_TXN, WRITING_TXN = "read-only txn", "writing txn"
MICRO_READS = ("r", "read")
READS = frozenset({"read", "poll", READ_ONLY_TXN, "watch", "receive", "leased"})

ATTEMPTS = int(Rule.UNPROVED_OUTAGE["attempts"])
"""What was tried less often has not been seen to fail."""
LEAST_FAILURES = int(Rule.UNPROVED_OUTAGE["failures"])
"""Fewer failures in a row say nothing about a kind of operation."""

_UNCONDITIONAL = frozenset(
    {
        *("read", "write", "append", "add", "increment", "generate", READ_ONLY_TXN, WRITING_TXN),
        *("enqueue", "send", "poll", "publish", "broadcast", "update", "lease", "leased"),
    }
)
"""A healthy system performs these whatever data it holds."""
_NEVER_BLOCKING = frozenset({"cas", "transfer", "delete", "remove", "decrement"})
"""A healthy system may refuse these, but it answers."""
_OF_LOCKS = frozenset({"acquire", "release"})
"""A client that died may hold a lock forever, so these may fail or block forever."""
CONDITIONAL = _NEVER_BLOCKING | _OF_LOCKS | {"dequeue"}
"""The built-in kinds that a healthy system may refuse."""


def kind_of(f: str, argument: Value) -> str:
    """Return the name of an operation; for a transaction, also whether it writes."""
    if f != TXN.name:
        return f
    steps = argument if isinstance(argument, list) else []
    writes = any(isinstance(step, list) and step and step[0] not in MICRO_READS for step in steps)
    return WRITING_TXN if writes else READ_ONLY_TXN


def outage_outcomes(kind: str, *, marks_refusals: bool) -> tuple[str, ...]:
    """Return the outcomes that a healthy system does not give to a kind of operation for long.

    marks_refusals: whether the client has returned `Ok(applied=False)` for this kind. Otherwise its
    `Fail` may be a compare-and-set that did not match, and its timeout a wait at an empty queue.
    """
    if kind in _UNCONDITIONAL or (marks_refusals and kind not in _OF_LOCKS):
        return ("fail", "info")
    return ("info",) if kind in _NEVER_BLOCKING else ()


def is_awaited(kind: str, unanswered: int, *, marks_refusals: bool) -> bool:
    """Return whether so many attempts without an answer mean that a kind is not served now."""
    return unanswered >= ATTEMPTS and bool(outage_outcomes(kind, marks_refusals=marks_refusals))
