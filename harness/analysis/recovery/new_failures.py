"""Notices failures during an absence that the healthy system did not have, while the run goes on.

In an absence, a fault keeps some nodes away, and the rest must take over their work. A hunt asks
this module whether to wait before it heals that fault. A single new failure proves nothing, but if
the fault were healed at once, no checker could see such failures outlast the recovery bound.

For example, n1 is down, and no write had failed before the faults:

- Writes are refused on the keys 7 and 8, where none has succeeded since n1 went down. That is a new
  failure: perhaps nobody has taken over these keys.
- If a write on key 9 succeeds, and another one on key 9 is then refused, refusals also hit keys
  that are served. From then on, no refused write counts as a new failure.
"""

from collections.abc import Collection, Iterable

from splitbrain.core.journal import Complete
from splitbrain.core.operation import Function
from splitbrain.core.value import Value, canonical

FailureType = tuple[str, str]
"""The kind of an operation (usually its name) and its outcome, such as ("write", "fail")."""


def is_failure(function: Function, reply: Complete) -> bool:
    """Return whether a reply is an error, or leaves undone a write that has no precondition.

    function: what the workload declares about the operation. `may_be_refused` is true for one with
        a precondition, such as a compare-and-set.
    """
    if reply.outcome != "ok":
        return True
    return not reply.applied and function.writes and not function.may_be_refused


class NewFailures:
    """Follows the replies that the clients of the remaining nodes get in one absence."""

    def __init__(self) -> None:
        self._served_targets: set[tuple[str, str]] = set()
        """The pairs of a kind and a key that have had a success."""
        self._on_served_keys: set[FailureType] = set()
        """The failures that also hit such pairs, and so do not point to a missing failover."""
        self._last_failure_ns: dict[FailureType, int] = {}
        """When each type of failure last hit a pair that had not had a success."""

    def add(self, kind: str, function: Function, keys: Iterable[Value], reply: Complete) -> None:
        """Take note of a reply. All operations without a key count as being on the same one."""
        targets = {(kind, canonical(key)) for key in keys} or {(kind, "")}
        if not is_failure(function, reply):
            self._served_targets |= targets
        elif targets <= self._served_targets:
            self._on_served_keys.add((kind, reply.outcome))
        else:
            self._last_failure_ns[kind, reply.outcome] = reply.time_ns

    def has_any_since(self, since_ns: float, usual: Collection[FailureType]) -> bool:
        """Return whether there was a new failure at or after `since_ns`.

        usual: the types of failure that also occurred before the first fault, and so are not new.
        """
        return any(
            at_ns >= since_ns and failure not in usual and failure not in self._on_served_keys
            for failure, at_ns in self._last_failure_ns.items()
        )
