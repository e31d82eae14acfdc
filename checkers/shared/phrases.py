"""Describe operations in words."""

from dataclasses import dataclass

from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.value_sizes.result_text import result_text

_TEXT_LIMIT = 60
_WITH_ARGUMENT = ("append", "add", "broadcast", "publish", "remove", "enqueue", "send", "write")
"""The operations whose description includes their argument, as in "write of 7"."""
# For each operation, the word before its key, as in "read of key 3" or "write of 7 to key 3".
_PREPOSITIONS = {
    **dict.fromkeys(("read", "delete", "drain", "acquire", "release"), "of"),
    **dict.fromkeys(("dequeue", "poll", "remove"), "from"),
    **dict.fromkeys(("append", "add", "broadcast", "publish", "enqueue", "send", "write"), "to"),
}


@dataclass(frozen=True, slots=True)
class Phrases:
    """Describes operations of a run that began at `origin_ns`."""

    origin_ns: int = 0

    def name(self, operation: Operation) -> str:
        """Return "process 4's read of key 3 on n2"."""
        action = _describe_action(operation)
        return f"process {operation.process}'s {action}{_describe_key_and_node(operation)}"

    def describe(self, operation: Operation) -> str:
        """Return "process 4's read of key 3 on n2 returned 7"."""
        name = self.name(operation)
        if operation.outcome is not Outcome.OK:
            return f"{name} had no certain outcome"
        if operation.f == "read" or operation.result is not None:
            return f"{name} returned {result_text(operation, shown(operation.result))}"
        if operation.f == "cas" and not operation.applied:
            return f"{name} was refused"
        return f"{name} succeeded"

    def describe_failure(self, operation: Operation) -> str:
        """Return "process 4's write of 7 to key 3 had failed for certain" or "... been refused"."""
        # Here "refused" means answered but not applied, like a compare-and-set that did not match.
        refused = operation.outcome is Outcome.OK
        return f"{self.name(operation)} had {'been refused' if refused else 'failed for certain'}"

    def at(self, operation: Operation) -> str:
        """Return " at 1.204 s", when the operation began, or "" if the history has no times."""
        if not _has_times(operation):
            return ""
        return f" at {(operation.start_ns - self.origin_ns) / 1e9:.3f} s"

    def describe_period(self, begin_ns: int | None, end_ns: int | None) -> str:
        """Return " from 1.204 s to 1.310 s", or "" if the history has no times."""
        if begin_ns is None:
            return ""
        until = "the end" if end_ns is None else f"{(end_ns - self.origin_ns) / 1e9:.3f} s"
        return f" from {(begin_ns - self.origin_ns) / 1e9:.3f} s to {until}"

    def describe_gap(self, first: Operation, second: Operation) -> str:
        """Return "0.80 s before", from the end of one operation to the start of another."""
        if first.end_ns is None or not (_has_times(first) and _has_times(second)):
            return "before"
        gap_ns = second.start_ns - first.end_ns
        return f"{format_duration(gap_ns)} before" if gap_ns > 0 else "before"


def _describe_action(operation: Operation) -> str:
    if operation.f in _WITH_ARGUMENT:
        return f"{operation.f} of {shown(operation.argument)}"
    match operation.f, operation.argument:
        case "cas", [old, new]:  # a user's own `cas` may have any argument
            return f"compare-and-set from {shown(old)} to {shown(new)}"
    return "read of the leased items" if operation.f == "leased" else operation.f


def _describe_key_and_node(operation: Operation) -> str:
    word = _PREPOSITIONS.get(operation.f, "for")
    # Leave out a key that would only repeat the name of the operation.
    key = "" if operation.key in (None, operation.f) else f" {word} key {shown(operation.key)}"
    return key + ("" if operation.node is None else f" on {operation.node}")


def _has_times(operation: Operation) -> bool:
    return operation.end_ns is not None or operation.start_ns != 0


def shown(value: Value) -> str:
    """Return a value as text, shortened if it is long."""
    text = canonical(value)
    if len(text) <= _TEXT_LIMIT:
        return text
    return f"{text[: _TEXT_LIMIT // 2]}...{text[-_TEXT_LIMIT // 3 :]} ({len(text)} characters)"


def format_duration(length_ns: int) -> str:
    """Return a duration in a suitable unit."""
    if length_ns < 1_000_000:
        return f"{length_ns / 1e3:.0f} us"
    if length_ns < 1_000_000_000:
        return f"{length_ns / 1e6:.1f} ms"
    return f"{length_ns / 1e9:.2f} s"


def listed(items: list[str], last: str = "and") -> str:
    """Return "a, b and c"."""
    return f" {last} ".join([", ".join(items[:-1]), items[-1]] if len(items) > 1 else items)
