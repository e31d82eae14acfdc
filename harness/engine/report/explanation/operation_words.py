"""An operation as a sentence, which names the node that answered only if that is known."""

from collections.abc import Callable

from splitbrain.core.meanings import BUILT_IN_MEANINGS, Meanings
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.result_text import result_text
from splitbrain.engine.report.glyphs import UNICODE

VALUE_LIMIT = 32
ERROR_LIMIT = 60
_PREPOSITIONS = {
    **dict.fromkeys(("write", "add", "append", "send", "enqueue", "broadcast"), "to"),
    **dict.fromkeys(("read", "delete"), "of"),
}
"""The word before the key, for functions whose names are nouns. Others are written like calls."""


def is_change(operation: Operation, meanings: Meanings) -> bool:
    """Return whether an operation is a write of any kind, other than a transaction."""
    function = meanings[operation.f]
    if not function.is_declared:
        return operation.argument is not None
    return not function.is_transaction and meanings.stores_data(operation.f, operation.argument)


def operation_sentence(
    operation: Operation,
    server: str | None,
    name: str | None = None,
    meanings: Meanings = BUILT_IN_MEANINGS,
    label: Callable[[str], str] = str,
) -> str:
    """Return "n2 answered the read with 5", or "the read by a client of n2 returned 5".

    server: who answered, if that is known. name: instead of its function and its key.
    label: returns what to call a node.
    """
    function = meanings[operation.f]
    name = name or ("a transaction" if function.is_transaction else operation_name(operation))
    subject = f"{name} by a client of {label(operation.node)}" if operation.node else name
    if operation.outcome is not Outcome.OK:
        error = f": {UNICODE.text(operation.error, ERROR_LIMIT)}" if operation.error else ""
        ending = "failed" if operation.outcome is Outcome.FAIL else "had an unknown outcome"
        return f"{subject} {ending}{error}"
    if not operation.applied:
        return f"{server} did not apply {name}" if server else f"{subject} was not applied"
    if not function.is_transaction and (operation.result is not None or function.only_reads):
        result = result_text(operation, value_text(operation.result))
        return (
            f"{server} answered {name} with {result}" if server else f"{subject} returned {result}"
        )
    done = "committed" if function.is_transaction else "acknowledged"
    return f"{server} {done} {name}" if server else f"{subject} was {done}"


def value_text(value: Value) -> str:
    """Return a value, or the length of a long list."""
    is_long = len(UNICODE.value(value, VALUE_LIMIT + 1)) > VALUE_LIMIT
    if is_long and isinstance(value, list) and len(value) > 1:
        return f"a list of {len(value):,} items"
    return UNICODE.value(value, VALUE_LIMIT)


def operation_name(operation: Operation) -> str:
    """Return "the write of 5 to key 2", "the read of key 2" or "confirm(34) on key seat8"."""
    f = operation.f
    preposition = _PREPOSITIONS.get(operation.f, "on")
    match f, operation.argument:
        case "leased", None:
            return "the read of the leased items"
        case "lease", [item, bool(is_revoked)]:
            return f"the lease{' and revocation' * is_revoked} of item {value_text(item)}"
        case "cas", [old, new]:
            name = f"the compare-and-set from {value_text(old)} to {value_text(new)}"
        case _, None:
            name = f"the {f}" if f in _PREPOSITIONS else f"{f}()"
        case _, argument:
            shown = value_text(argument)
            name = f"the {f} of {shown}" if f in _PREPOSITIONS else f"{f}({shown})"
    if operation.key is None:
        return name
    return f"{name} {preposition} key {UNICODE.key(operation.key, VALUE_LIMIT)}"
