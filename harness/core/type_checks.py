"""Checks the values and results of plug-ins against the types that the base classes declare.

The checks are lenient: they refuse only what the harness could not use. Any collection passes for
any other, a path for a string, and an object with the right attributes for a dataclass.

A `Member` is an attribute or method of a base class such as `System`. Its `type` is that of the
attribute, or of the method's result. For example, for an attribute of the type `Sequence[str]`,
`misfit` accepts {"a", "b"}, and answers "a" with the text "a list of strings".
"""

import dataclasses
from collections.abc import Callable, Collection, Iterable, Mapping
from enum import Enum
from os import PathLike
from types import NoneType
from typing import Any, Union, get_args, get_origin

from splitbrain.core.plugin import Member, Plugin, read_signature

ANYTHING = "anything"
_SIMPLE: Mapping[object, tuple[str, Callable[[object], bool]]] = {
    Any: (ANYTHING, lambda _: True),
    object: (ANYTHING, lambda _: True),
    NoneType: ("None", lambda value: value is None),
    bool: ("true or false", lambda value: isinstance(value, int)),
    int: ("a whole number", lambda value: isinstance(value, int) and type(value) is not bool),
    float: ("a number", lambda value: isinstance(value, int | float) and type(value) is not bool),
    str: ("a string", lambda value: isinstance(value, str | PathLike)),
    type: ("a class", callable),
    Callable: ("a function", callable),
}
"""For each simple type, its description in messages and the test of a value."""


def make_type_check(member: Member) -> tuple[str, Callable[[Any], bool]]:
    """Return what the value or result of a member must be, in words and as a test."""
    spec = member.spec
    is_method = member.parameters is not None

    # A member may bring its own words and test, for a condition that no type can express.
    if spec.check is not None:
        return spec.check

    # `spec.accepts`, if set, replaces the declared type. A method declared to return None or bool
    # may return anything, since its result is ignored or only tested for truth.
    if spec.accepts is object or (is_method and member.type in (None, bool)):
        return _SIMPLE[object]
    # Leave "None" out of the description of an attribute, since None means that it is not set.
    options = [
        option for option in _union_members(member.type) if is_method or option is not NoneType
    ]
    words = " or ".join(map(_describe_type, options))
    return words, lambda value: _fits(value, spec.accepts or member.type)


def misfit(member: Member, value: Any) -> str | None:  # noqa: ANN401
    """Return None if a value fits a member, and otherwise a description of what is expected."""
    # An attribute is checked by its type, and a method by whether it accepts the parameters.
    if member.parameters is None:  # an attribute
        words, fits = make_type_check(member)
        return None if fits(value) else words
    try:
        read_signature(value).bind(*member.parameters)
    except TypeError:
        return f"a method that takes ({', '.join(member.parameters)})"
    except ValueError:
        pass  # a builtin without a signature
    return None


def is_list(hint: object) -> bool:
    """Return whether a type hint allows an `Iterable`, or any collection except a mapping."""
    kinds: list[Any] = [
        kind for kind in map(get_origin, _union_members(hint)) if isinstance(kind, type)
    ]
    return any(
        kind is Iterable or (issubclass(kind, Collection) and not issubclass(kind, Mapping))
        for kind in kinds
    )


def _union_members(hint: object) -> tuple[Any, ...]:
    return get_args(hint) if get_origin(hint) is Union else (hint,)


def _fits(value: object, hint: object) -> bool:
    return any(_fits_option(value, option) for option in _union_members(hint))


def _fits_option(value: Any, hint: Any) -> bool:  # noqa: ANN401
    """Return whether a value fits a type that is not a union."""
    kind = get_origin(hint) or hint
    arguments = get_args(hint)
    if kind in _SIMPLE:
        _, fits = _SIMPLE[kind]
        return fits(value)
    if kind is Mapping:
        element_hint = arguments[1] if arguments else Any
        return isinstance(value, Mapping) and all(
            _fits(element, element_hint) for element in value.values()
        )
    if is_list(hint):
        is_collection = isinstance(value, Collection) and not isinstance(value, str | bytes)
        return is_collection and all(_fits(element, arguments[0]) for element in value)
    if dataclasses.is_dataclass(kind):
        return all(hasattr(value, field.name) for field in dataclasses.fields(kind))
    if getattr(kind, "_is_protocol", False):
        return all(hasattr(value, name) for name in vars(kind) if not name.startswith("_"))
    # Where a plug-in is expected, any value passes here, because its own adapter checks it.
    return issubclass(kind, Plugin) or isinstance(value, kind)


def _describe_type(hint: Any) -> str:  # noqa: ANN401
    kind = get_origin(hint) or hint
    arguments = get_args(hint)
    if kind in _SIMPLE:
        words, _ = _SIMPLE[kind]
        return words
    if kind is Mapping:
        return "a mapping" + _describe_items(" of names to ", arguments[1])
    if is_list(hint):
        return "a list" + _describe_items(" of ", arguments[0])
    article = "an" if kind.__name__[0] in "AEIOU" else "a"
    return f"{article} {kind.__name__}"


def _describe_items(prefix: str, hint: Any) -> str:  # noqa: ANN401
    """Return a suffix such as " of strings"; empty if the item type has no simple name."""
    if is_list(hint):
        return f"{prefix}lists"
    if hint is Any or not isinstance(hint, type):
        return ""
    if issubclass(hint, Enum):
        return prefix + ", ".join(f"{hint.__name__}.{item.name}" for item in hint)
    return prefix + {"str": "strings", "int": "whole numbers"}.get(hint.__name__, hint.__name__)
