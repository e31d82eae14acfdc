"""How the base classes `System`, `Workload`, `Nemesis` and `Checker` declare their members.

A member is an annotated attribute or a public method of such a class. Its type, default and
docstring are written only there. `members_of` reads them for the checks of users' classes
(`user_code/adapter.py`) and for the tables of the manual. What a type cannot say, such as a time
limit, is in a `MemberSpec`.

For example, `name: Annotated[str, STRICT]` declares an attribute whose type is enforced, and
`@MemberSpec(required=True)` marks a method that every plug-in must define.

A plug-in is a user's or a built-in implementation of one of these classes. The harness may wrap it
in an adapter, which keeps the original as `__wrapped__`. A promise is an attribute that states a
guarantee, such as `recovery_bound_s`, and is stored as a fact for the checkers.

A user's `class Mine(System)` meets this module at three times:

1. When it is defined, `Plugin.__init_subclass__` notes which methods are the defaults of `System`.
2. When it is loaded, the adapter compares its members with `members_of(System)`.
3. During a run, the harness asks which optional features it has. For example,
   `implemented(mine.primaries)` is None unless `Mine` overrides that method.
"""

import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from typing import Annotated, Any, TypeIs, cast, get_args, get_origin, get_protocol_members


class Duration(Enum):
    """How long a method may take; `user_code/calls.py` has the numbers."""

    USUAL = auto()
    WHILE_COMPUTING = auto()
    """The method's work grows with the run, so it may take long while it uses the processor."""
    LONG = auto()
    """The method may take long, even while it only waits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberSpec:
    """How a member of a plug-in is checked and called, beyond what its type says.

    It decorates a method, or is the second argument of an attribute's `Annotated`.
    """

    required: bool = False
    """Whether every plug-in must define it."""
    strict: bool = False
    """Whether a plug-in is refused if this member has the wrong type. Otherwise the member is
    ignored with a warning: the plug-in may predate the member, and use the name for something
    else. That always holds for the members in `added_names.py`."""
    only_inherited: bool = False
    """Whether the member is read only from plug-ins that inherit from the base class. A plug-in
    that merely has the right methods, without inheriting, was written before the member existed."""
    only_own: bool = False
    """Whether the member is ignored if a user's class only inherits it from a built-in plug-in.
    What the built-in parent declares may be untrue of the subclass."""
    is_promise: bool = False
    """Whether it is stored among the facts of a run, under its name."""
    needs: str | None = None
    """Another member, without which it is of no use."""
    synonyms: tuple[str, ...] = ()
    """Names that users may give a method by mistake, although they do not resemble its own."""
    accepts: Any = None
    """The type that its value or result is checked against, if not the declared one."""
    check: tuple[str, Callable[[Any], bool]] | None = None
    """A condition on the value or result that no type can express: a description for error
    messages, and a function that tests it."""
    duration: Duration = Duration.USUAL
    may_raise: bool = False
    """Whether its exceptions reach the caller unchanged, because the caller expects them."""
    undoes_faults: bool = False
    """Whether it undoes faults, and so keeps its full time limit when the run is being stopped."""
    is_guarded: bool = True
    """Whether `user_code/calls.py` guards each call, that is, limits its time and checks its
    result. If not, the code that calls the method must itself run under such a guard."""

    def __call__[F: Callable[..., object]](self, function: F) -> F:
        """Register this spec for the decorated method, which stays unchanged."""
        _BASE_METHOD_SPECS[function] = self
        return function


REASON_TYPES = Collection | Exception | None  # type: ignore[type-arg]
"""The result types that are accepted from a method that returns the reason for a problem, or None
if there is no problem. `Collection` includes strings."""
STRICT = MemberSpec(strict=True)
PROMISE = MemberSpec(strict=True, only_inherited=True, is_promise=True)

_BASE_METHOD_SPECS: dict[object, MemberSpec] = {}
"""The spec of each public method of the base classes. `implemented` also uses the keys, to tell an
inherited default from a plug-in's own method."""


@dataclass(frozen=True, slots=True)
class Member:
    """An attribute or method of a base class."""

    name: str
    type: Any
    """The type of an attribute, or of a method's result."""
    spec: MemberSpec
    parameters: tuple[str, ...] | None = None
    """The parameter names of a method, without self; None for an attribute."""


class Plugin:
    """The parent of the base classes."""

    def __init_subclass__(cls, **arguments: object) -> None:
        super().__init_subclass__(**arguments)
        base = find_base_class(cls)
        _register_methods(base)
        _prefer_mixins(cls, base)


def _get_public_members(base: type) -> dict[str, object]:
    return {name: member for name, member in vars(base).items() if not name.startswith("_")}


def _register_methods(base: type) -> None:
    """Register the default spec for each method of a base class that has no `@MemberSpec`."""
    for member in _get_public_members(base).values():
        if inspect.isfunction(member):
            _BASE_METHOD_SPECS.setdefault(member, MemberSpec())


def _prefer_mixins(cls: type, base: type) -> None:
    """Let the members of a mixin override the defaults of the base class.

    In `class Mine(System, Mixin)`, Python looks in `Mine`, `System`, `Plugin`, `Mixin` and
    `object`. A default of `System` thus hides a member of `Mixin`, which is copied into `Mine`.
    """
    # If no mixin comes after `Plugin` in the lookup order, the base class hides nothing.
    last_before_object = cls.__mro__[-2]
    if last_before_object is Plugin:
        return

    for name in _get_public_members(base):
        visible_owner, *hidden_owners = [owner for owner in cls.__mro__ if name in vars(owner)]
        if visible_owner is base and hidden_owners:
            mixin = hidden_owners[0]
            setattr(cls, name, vars(mixin)[name])


def find_base_class(cls: type) -> type:
    """Return the base class from which a class inherits, such as `System`."""
    return next(owner for owner in cls.__mro__ if Plugin in owner.__bases__)


@cache
def members_of(base: type) -> Mapping[str, Member]:
    """Return the attributes and then the methods of a base class, by name."""
    members = [*_read_attributes(base), *_read_methods(base)]
    return {member.name: member for member in members if not member.name.startswith("_")}


def _read_attributes(base: type) -> Iterator[Member]:
    for name, hint in _read_annotations(base).items():
        if get_origin(hint) is Annotated:
            yield Member(name, *get_args(hint))
        else:
            yield Member(name, hint, MemberSpec())


def _read_methods(base: type) -> Iterator[Member]:
    for name, function in vars(base).items():
        if inspect.isfunction(function) and function in _BASE_METHOD_SPECS:
            return_type = _read_annotations(function)["return"]
            parameters = tuple(read_signature(function).parameters)[1:]  # without self
            yield Member(name, return_type, _BASE_METHOD_SPECS[function], parameters)


def _read_annotations(owner: Callable[..., object]) -> dict[str, Any]:
    """Return the annotations; a name that only type checkers import becomes a `ForwardRef`."""
    return get_annotations(owner, format=Format.FORWARDREF)


def read_signature(function: Callable[..., object]) -> inspect.Signature:
    """Return a signature, also if its annotations have names that only type checkers import.

    `inspect.signature` alone evaluates them, and so raises NameError.
    """
    return inspect.signature(function, annotation_format=Format.FORWARDREF)  # noqa: TID251


def implemented[F: Callable[..., object]](bound: F) -> F | None:
    """Return a method of a plug-in, or None if it is only the default of the base class."""
    function = getattr(bound, "__func__", bound)
    is_default = inspect.isfunction(function) and function in _BASE_METHOD_SPECS
    return None if is_default else bound


def implements[T](instance: object, protocol: Callable[..., T]) -> TypeIs[T]:
    """Return whether an object has all members of a protocol, and none of them is None.

    `isinstance` does not ask `__getattr__`, and so misses the members of a user's wrapper that
    forwards them. A client's `listen` would then never be called.
    """
    members = get_protocol_members(cast("type", protocol))
    return all(getattr(instance, name, None) is not None for name in members)


def is_harness_module(name: str) -> bool:
    """Return whether a module is a part of splitbrain."""
    return name.partition(".")[0] == "splitbrain"


def unwrapped(plugin: object) -> Any:  # noqa: ANN401
    """Return the object that a user's class has created, without adapters."""
    inner = getattr(plugin, "__dict__", {}).get("__wrapped__")
    return plugin if inner is None else unwrapped(inner)


def inherits_name(plugin: object, attribute: str) -> bool:
    """Return whether a plug-in is the built-in one of its name, or a subclass of that one.

    attribute: the one that holds the name, such as "kind".
    """
    return any(
        is_harness_module(cls.__module__) and vars(cls).get(attribute) == getattr(plugin, attribute)
        for cls in type(unwrapped(plugin)).__mro__
    )


def list_user_defined_names(adapted: object) -> set[str]:
    """Return the names that a user's object and classes define, without built-in parents."""
    plugin = vars(adapted).get("__wrapped__", adapted)
    classes = [cls for cls in type(plugin).__mro__ if not is_harness_module(cls.__module__)]
    return {name for owner in (plugin, *classes) for name in getattr(owner, "__dict__", ())}


@dataclass(frozen=True, slots=True)
class _ComputedDefault:
    """A descriptor without `__set__`, so that an instance's own attribute overrides it."""

    compute: Callable[[Any], object]

    def __get__(self, plugin: object, owner: type) -> object:
        # Python passes None for `plugin` if the attribute is read from the class, `owner`.
        return self.compute(owner if plugin is None else plugin)


def computed_default[T](compute: Callable[[Any], T]) -> T:
    """Return a default that is computed from a plug-in, or from its class if it is read there.

    Unlike a property, it can be assigned to.
    """
    return cast("T", _ComputedDefault(compute))


def class_name(plugin: object) -> str:
    """Return the name of a class, or of a plug-in's class."""
    return (plugin if isinstance(plugin, type) else type(unwrapped(plugin))).__name__


def hyphenated_name(plugin: object) -> str:
    """Return "durable-index" for the class `DurableIndex`, or for an instance of it."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "-", class_name(plugin)).lower()
