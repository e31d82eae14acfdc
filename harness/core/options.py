"""Conversion of user-supplied options to typed structs, with one-line errors.

A struct's fields are the options: their types and bounds (`msgspec.Meta`) are checked, and their
defaults apply to options that are not given. Rules across several fields are checked in
`__post_init__`, which raises ValueError.
"""

import dataclasses
import re
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, Union, get_args, get_origin, get_type_hints

import msgspec
from msgspec import inspect

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean

_NUMBER = re.compile(r" *-?[0-9]{1,18}(?:\.[0-9]+)? *")

_TYPE_DESCRIPTIONS: Mapping[type[inspect.Type], str] = {
    inspect.BoolType: "true or false",
    inspect.StrType: "a string",
    inspect.NoneType: "null",
    inspect.DictType: "an object",
}


def options_of[S: msgspec.Struct](
    kind: type[S],
    given: Mapping[str, object],
    *,
    owner: str,
    word: str = "option",
    is_lax: bool = False,
) -> S:
    """Convert a user's values to a struct, one field at a time, so that errors name the field.

    A field may be a struct itself, or a union of structs. From a union, the struct is chosen whose
    first field is named among the user's values.

    kind: the class of the struct.
    given: the user's values by name.
    owner, word: the nouns in error messages. In "the schedule has no field 'x'", the owner is "the
    schedule" and the word is "field".
    is_lax: whether a number may be given as text, as templates and spreadsheets write it.
    Raises: UsageError for an unknown option, an invalid value, or a missing option.
    """
    fields = _get_fields(kind)
    values: dict[str, object] = {}
    for name, value in given.items():
        if name not in fields:
            message = f"{owner} has no {word} {name!r}; {did_you_mean(name, sorted(fields))}"
            raise UsageError(message)

        field = fields[name]
        values[field.name] = _convert_field(field, value, owner=owner, word=word, is_lax=is_lax)

    missing = [name for name, item in fields.items() if item.required and item.name not in values]
    if missing:
        raise UsageError(f"{owner} needs the {word} {missing[0]}")
    try:
        return kind(**values)
    except ValueError as error:
        raise UsageError(f"{owner}: {error}") from error


def _convert_field(
    field: msgspec.structs.FieldInfo, value: object, *, owner: str, word: str, is_lax: bool
) -> object:
    """Convert the value of one field. The keyword arguments are those of `options_of`."""
    name = field.encode_name
    structs = _list_structs(field.type)
    if structs and isinstance(value, Mapping):
        path = f"{owner}, {name}"
        nested_struct = _choose_struct(structs, value, path)
        return options_of(nested_struct, value, owner=path, word=word, is_lax=is_lax)

    if structs:
        wanted = "an object"
    else:
        try:
            return _convert(value, field.type, is_lax=is_lax)
        except msgspec.ValidationError:
            wanted = describe_type(inspect.type_info(field.type))
    raise UsageError(f"{owner}: the {word} {name} must be {wanted}, not {value!r:.200}") from None


def check_options(system: Any, *, owner: str) -> None:  # noqa: ANN401 - any dataclass
    """Check the fields of a dataclass against their types. owner: its name in error messages.

    Raises: UsageError for an invalid value.
    """
    types = get_type_hints(type(system), include_extras=True)
    values = {
        field.name: getattr(system, field.name)
        for field in dataclasses.fields(system)
        if field.init
    }
    # Build a temporary struct with the same fields, to reuse the checks of `options_of`.
    kind = msgspec.defstruct("Options", [(name, types[name]) for name in values])
    options_of(kind, values, owner=owner)


def _convert(value: object, annotation: object, *, is_lax: bool) -> object:
    try:
        return msgspec.convert(value, annotation)
    except msgspec.ValidationError:
        if not is_lax or not isinstance(value, str) or not _NUMBER.fullmatch(value):
            raise
        return msgspec.convert(float(value) if "." in value else int(value), annotation)


@cache
def _get_fields(kind: type[msgspec.Struct]) -> Mapping[str, msgspec.structs.FieldInfo]:
    """Return the fields by the names that users write, which may differ from those in Python."""
    return {item.encode_name: item for item in msgspec.structs.fields(kind)}


@cache
def _list_structs(annotation: object) -> tuple[type[msgspec.Struct], ...]:
    """Return the struct classes in a type: `(A,)` for `A`, and `(A, B)` for `A | B | None`."""
    members = get_args(annotation) if get_origin(annotation) is Union else (annotation,)
    return tuple(
        member
        for member in members
        if isinstance(member, type) and issubclass(member, msgspec.Struct)
    )


def _choose_struct(
    structs: Sequence[type[msgspec.Struct]], values: Mapping[str, object], path: str
) -> type[msgspec.Struct]:
    """Return the struct of a union whose first field is among the values. Raises: UsageError."""
    if len(structs) == 1:
        return structs[0]

    by_first_field = {next(iter(_get_fields(struct))): struct for struct in structs}
    for name, struct in by_first_field.items():
        if name in values:
            return struct
    raise UsageError(f"{path}: needs one of {', '.join(by_first_field)}")


def describe_type(kind: inspect.Type) -> str:
    """Return a description of the values that a type accepts."""
    match kind:
        case inspect.LiteralType(values=values):
            words = "one of " + ", ".join(map(str, values))
        case inspect.EnumType(cls=members):
            words = "one of " + ", ".join(str(member.value) for member in members)
        case inspect.IntType() | inspect.FloatType():
            words = "a whole number" if isinstance(kind, inspect.IntType) else "a number"
            words += _describe_bounds(kind)
        case inspect.ListType(item_type=item) | inspect.VarTupleType(item_type=item):
            words = f"a list, each {describe_type(item)}"
        case inspect.TupleType(item_types=items):
            words = f"a list of {len(items)}, each {describe_type(items[0])}"
        case inspect.StrType(min_length=int()):
            words = "a non-empty string"
        case inspect.DictType(value_type=inspect.DictType() as item):
            words = f"an object, each {describe_type(item)}"
        case inspect.UnionType(types=kinds):
            words = " or ".join(map(describe_type, kinds))
        case _:
            words = _TYPE_DESCRIPTIONS.get(type(kind), "another value")
    return words


def _describe_bounds(kind: inspect.IntType | inspect.FloatType) -> str:
    if kind.ge is not None and kind.le is not None:
        return f" from {_format_number(kind.ge)} to {_format_number(kind.le)}"
    if kind.ge is not None:
        return f" from {kind.ge} on"
    if kind.gt is not None:
        return f" above {kind.gt}"
    return f" up to {kind.le}" if kind.le is not None else ""


def _format_number(number: float) -> str:
    return f"{int(number):,}" if number == int(number) else f"{number:g}"
