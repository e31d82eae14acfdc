"""Keeps users' code working with classes that were dataclasses and are now msgspec structs."""

import dataclasses

import msgspec


def allow_dataclass_functions(struct: type[msgspec.Struct]) -> None:
    """Make `dataclasses.replace`, `fields` and `asdict` accept instances of a struct."""
    fields = [(name, object) for name in struct.__struct_fields__]
    equivalent_dataclass = dataclasses.make_dataclass(struct.__name__, fields)
    struct.__dataclass_fields__ = equivalent_dataclass.__dataclass_fields__  # type: ignore[attr-defined]
