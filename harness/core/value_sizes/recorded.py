"""Reconstructs which values a stored run has sent, and how large they were.

Clients store texts of many sizes, but the history has only the number that each text stands for.
Sizes are deterministic, so passing the history through `Sizes` again gives the same ones.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from splitbrain.core.errors import ContractError
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, convert_if_valid
from splitbrain.core.value_sizes.shapes import ARGUMENT, LISTS, RESULT, is_declaration, walks
from splitbrain.core.value_sizes.sizes import FACT, Sizes, ValueSettings
from splitbrain.core.value_sizes.texts import NO_NUMBER, SHORT

Name = tuple[str, int]
"""A value: the canonical text of its key, and its number."""


class Sent(NamedTuple):
    """A value in the argument of an operation."""

    operation: Operation
    name: Name
    size: int


def settings_in(facts: Mapping[str, Value]) -> ValueSettings | None:
    """Return the settings of a run; None if it wrote integers, or the fact is of no use."""
    settings = convert_if_valid(facts.get(FACT), ValueSettings)
    return settings if settings is not None and is_declaration(settings.opaque) else None


def sent_values(settings: ValueSettings, history: Iterable[Operation]) -> Iterator[Sent]:
    """Yield the values that operations wrote or tried to. history: from its beginning."""
    sizes = Sizes(settings)
    arguments = walks(settings.opaque, ARGUMENT, _collect)
    for operation in history:
        if operation.f not in arguments:
            continue
        names: list[Name] = []
        arguments[operation.f](operation.key, operation.argument, names)
        try:
            value_sizes = sizes.of(operation.f, operation.key, operation.argument)
        except ContractError:  # no run records such an operation
            return
        if value_sizes is None:
            value_sizes = [SHORT] * len(names)
        sent = [Sent(operation, name, size) for name, size in zip(names, value_sizes, strict=False)]

        # A compare-and-set has [expected, new], and writes only the latter.
        yield from sent[-1:] if operation.f == "cas" else sent


def has_read_any(settings: ValueSettings, history: Iterable[Operation]) -> bool:
    """Return whether an operation returned a recognizable value, other than its own argument."""
    parts = {part: walks(settings.opaque, part, _collect) for part in (ARGUMENT, RESULT)}

    def names(operation: Operation, part: str) -> set[Name]:
        collected: list[Name] = []
        if operation.f in parts[part]:
            parts[part][operation.f](operation.key, getattr(operation, part), collected)
        return {
            (key, number)
            for key, number in collected
            if number not in (NO_NUMBER, settings.initial)
        }

    return any(names(operation, RESULT) - names(operation, ARGUMENT) for operation in history)


def _collect(kind: str, key: Value, value: object, names: list[Name]) -> None:
    """Append the name of each number in a value to `names`. This is a `shapes.Change`."""
    if type(value) is int:
        names.append((canonical(key), value))
    elif isinstance(value, LISTS):
        for item in value:
            _collect(kind, key, item, names)
