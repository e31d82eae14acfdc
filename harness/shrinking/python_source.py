"""Writes values as the Python expressions that make them, laid out as a person would.

Text from a run only ever becomes a string literal, so it cannot add code.
"""

import dataclasses
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

WIDTH = 88
"""The line length that the common formatters use by default."""
INDENT = "    "

_Part = tuple[str, object]
"""An item between brackets: what stands before it, such as `name=`, and its value."""


class Expression(str):
    """Source text, which is written as it is."""

    __slots__ = ()


def literal(text: str) -> str:
    """Return the literal of a string, in double quotes if that needs no more escapes."""
    source = repr(str(text))
    return source if '"' in text else f'"{source[1:-1]}"'


@dataclass
class SourceWriter:
    """Writes expressions, and remembers the classes that they need."""

    rewrite: Callable[[Mapping[str, Any]], object] = lambda table: table
    """Called with each mapping that is a field of an object; returns what to write instead."""
    _classes: set[type] = field(default_factory=set)

    def imports(self) -> Sequence[str]:
        """Return the import statements for the classes of all values written so far."""
        statements = []
        for module in sorted({kind.__module__ for kind in self._classes}):
            names = sorted(kind.__name__ for kind in self._classes if kind.__module__ == module)
            statement = f"from {module} import {', '.join(names)}"
            if len(statement) > WIDTH:
                lines = "".join(f"{INDENT}{name},\n" for name in names)
                statement = f"from {module} import (\n{lines})"
            statements.append(statement)
        return statements

    def lines(self, before: str, value: object, indent: str = "") -> str:
        """Return a value in one line if it fits, or else with a line for each of its items.

        before: the text in front of the value, such as `name=`.
        """
        line = f"{indent}{before}{self._flat(value)}"
        opening, parts, closing = self._split(value)
        if len(line) < WIDTH or not parts:
            return line
        items = "".join(f"{self.lines(name, item, indent + INDENT)},\n" for name, item in parts)
        return f"{indent}{before}{opening}\n{items}{indent}{closing}"

    def _flat(self, value: object) -> str:
        """Return the source of a value on a single line."""
        opening, parts, closing = self._split(value)
        items = ", ".join(name + self._flat(item) for name, item in parts)
        comma = "," if isinstance(value, tuple) and len(value) == 1 else ""
        return f"{opening}{items}{comma}{closing}"

    def _split(self, value: object) -> tuple[str, Sequence[_Part], str]:
        """Return the opening text, the items and the closing text of a value's source.

        A scalar has no items, and its whole source is the opening text.
        """
        if isinstance(value, str):
            return value if isinstance(value, Expression) else literal(value), (), ""
        if isinstance(value, Mapping):
            return "{", [(f"{self._flat(key)}: ", item) for key, item in value.items()], "}"
        if isinstance(value, (tuple, list)):
            opening, closing = ("(", ")") if isinstance(value, tuple) else ("[", "]")
            return opening, [("", item) for item in value], closing
        if isinstance(value, msgspec.Struct) or dataclasses.is_dataclass(value):
            self._classes.add(type(value))
            arguments = [
                (name, self.rewrite(item) if isinstance(item, Mapping) else item)
                for name, item in _arguments(value)
            ]
            return f"{type(value).__name__}(", arguments, ")"
        return repr(value), (), ""


def _arguments(value: object) -> Iterator[_Part]:
    """Yield the fields that differ from their defaults."""
    if isinstance(value, msgspec.Struct):
        fields: Sequence[msgspec.structs.FieldInfo | dataclasses.Field[object]]
        fields = msgspec.structs.fields(value)
    else:
        assert dataclasses.is_dataclass(value)
        fields = dataclasses.fields(value)
    for definition in fields:
        field_value = getattr(value, definition.name)
        default = (
            definition.default_factory()
            if callable(definition.default_factory)
            else definition.default
        )
        if field_value != default:
            yield f"{definition.name}=", field_value
