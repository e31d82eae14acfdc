"""Msgspec structs that used to be dataclasses."""

from __future__ import annotations

import dataclasses

import msgspec


def allow_dataclass_functions(struct: type[msgspec.Struct]) -> None:
    """Let `replace`, `fields` and `asdict` of `dataclasses` take a struct, as before."""
    fields = [(name, object) for name in struct.__struct_fields__]
    twin = dataclasses.make_dataclass(struct.__name__, fields)
    struct.__dataclass_fields__ = twin.__dataclass_fields__  # type: ignore[attr-defined]
