"""Wraps a user's system, workload, nemesis or checker when it is loaded.

A user's class may inherit from the base class, or be a plain class with some of its members. Either
may have members of the wrong type, and methods that hang. The adapter reads each member once,
checks it against its declaration (`core/plugin.py`), and guards each method (`calls.py`). What is
missing comes from the base class. So the rest of the harness can use any member unchecked.

A member is an attribute or method that the base class declares. A strict member must have the right
type, unless its name was once free (`core/added_names.py`); any other member with a wrong type is
ignored with a warning. A promise is a member that states a guarantee, such as `recovery_bound_s`,
and that checkers get as a fact.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Self, cast

from splitbrain.core.added_names import describe_ignored_name, find_release
from splitbrain.core.errors import ContractError, HarnessError
from splitbrain.core.member_values import explain_other_use, promise_to_facts, read_builtin_value
from splitbrain.core.plugin import (
    Member,
    find_base_class,
    implemented,
    is_harness_module,
    list_user_defined_names,
    members_of,
)
from splitbrain.core.type_checks import misfit
from splitbrain.core.value import Value
from splitbrain.user_code.calls import guard
from splitbrain.user_code.near_misses import misspelt_facts, misspelt_members
from splitbrain.user_code.tracebacks import located_error


class Adapter:
    """Stands for a user's object. Each base class has one: `class SystemAdapter(Adapter, System)`.

    source: the plug-in's name as the user gave it.
    Raises: ContractError if a required member is missing, a strict one has another type, or a
    property fails.
    """

    __wrapped__: Any
    _source: str
    _base: type
    _role: str
    """The kind of plug-in, such as "system"."""
    _inherits: bool
    """Whether the user's class inherits from `_base`, instead of being a plain class."""
    _warnings: list[str]

    def __init__(self, plugin: object, source: str) -> None:
        base = find_base_class(type(self))

        # Write to the instance's dictionary directly: `__setattr__` forwards to the plug-in, and
        # then calls this constructor again.
        state = vars(self)
        state.clear()
        state.update(__wrapped__=plugin, _source=source, _base=base, _role=base.__name__.lower())
        state.update(_inherits=isinstance(plugin, base), _warnings=[])

        members = members_of(base)
        provided = self._read_members(members)
        self._require_members(members, provided)
        usable = {
            name: value for name, value in provided.items() if self._fits(members[name], value)
        }
        guarded = {name: self._guard_method(members[name], value) for name, value in usable.items()}
        self._override_defaults(members, self._completed(guarded))

        for name, meant in misspelt_members(plugin, members):
            self._warn(f"{name!r} is not used: did you mean {meant!r}?")

    def _read_members(self, members: Mapping[str, Member]) -> dict[str, Any]:
        """Return the values of those members that the plug-in provides, by name."""
        values = {name: self._read_member(member) for name, member in members.items()}
        return {name: value for name, value in values.items() if value is not None}

    def _require_members(self, members: Mapping[str, Member], provided: Mapping[str, Any]) -> None:
        required = [name for name, member in members.items() if member.spec.required]
        required += self._also_required(provided)
        if missing := [name for name in required if name not in provided]:
            message = f"{self._source} is not a {self._role}: it lacks {', '.join(missing)}"
            raise ContractError(message)

    def _guard_method(self, member: Member, value: Any) -> Any:  # noqa: ANN401
        """Return a method with a time limit and a check of its result; other values unchanged."""
        is_method = member.parameters is not None
        if is_method and member.spec.is_guarded:
            return guard(self._role, self.__wrapped__, member, value)
        return value

    def _override_defaults(self, members: Mapping[str, Member], values: Mapping[str, Any]) -> None:
        """Store values as attributes of this instance, where they hide those of the base class."""
        for name, value in values.items():
            prerequisite = members[name].spec.needs
            if prerequisite is None or prerequisite in values:
                vars(self)[name] = value
            else:
                self._warn(f"{name!r} is not used without {prerequisite!r}")

    @classmethod
    def of(cls, plugin: object, source: str) -> Self:
        """Return a plug-in for the harness to use; one that is built in or adapted is unchanged."""
        is_ready = is_harness_module(type(plugin).__module__) and isinstance(
            plugin, find_base_class(cls)
        )
        return cast("Self", plugin) if is_ready else cls(plugin, source)

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        """Return the members that this plug-in needs, beside those that all need."""
        return ()

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        """Return the members that override the defaults; subclasses may add or convert some.

        own: the checked members that the plug-in provides.
        """
        return own

    def _read_member(self, member: Member) -> Any:  # noqa: ANN401
        """Return a member as the plug-in has it; None if it has none, or only the default."""
        if self._inherits and self._inherits_default(member.name):
            return None

        # An `only_own` member counts only if the user's code defines it. What a built-in parent
        # class declares may be untrue of the user's subclass.
        if member.spec.only_own and member.name not in list_user_defined_names(self):
            return None

        # An `only_inherited` member counts only in a subclass of the base class. A plain class may
        # have been written before the member existed, and use its name for something else.
        if member.spec.only_inherited and not self._inherits:
            if hasattr(type(self.__wrapped__), member.name):
                base = f"splitbrain.{self._base.__name__}"
                self._warn(f"{member.name!r} counts only in a class that inherits from {base}")
            return None

        # The user's code may be older than the member. It then keeps the name for itself, and the
        # harness goes on as if that code did not define it.
        if problem := explain_other_use(self.__wrapped__, self._base, member):
            self._warn(describe_ignored_name(self._base.__name__, member.name, problem))
            inherited = read_builtin_value(self.__wrapped__, member.name)
            return None if member.spec.only_own else implemented(inherited)

        try:
            value: Any = getattr(self.__wrapped__, member.name, None)
        except HarnessError:
            raise
        except Exception as error:
            raise ContractError(f"{self._source}: {member.name}: {located_error(error)}") from error
        # This is None for a method that is merely the default of the base class.
        return implemented(value)

    def _inherits_default(self, name: str) -> bool:
        """Return whether the plug-in inherits a member unchanged from the base class."""
        owners = (self.__wrapped__, *type(self.__wrapped__).__mro__)
        return next((owner for owner in owners if name in vars(owner)), None) is self._base

    def _fits(self, member: Member, value: object) -> bool:
        """Return whether a value can be used, and warn if not. Raises: ContractError if strict."""
        # None means that the value fits. Otherwise this describes the type that it should have.
        expected_type = misfit(member, value)
        is_method = member.parameters is not None
        if expected_type is None and member.name == "name" and not value:
            expected_type = "a string"
        if expected_type is None:
            return True
        if member.spec.strict or member.spec.required:
            actual = "" if is_method and callable(value) else f", not {value!r}"
            raise ContractError(f"{self._source}: {member.name!r} must be {expected_type}{actual}")

        # A constructor may store an option under a method's name: `self.version = "1.2"`.
        is_option = is_method and member.name in getattr(self.__wrapped__, "__dict__", ())
        if not is_option:
            self._warn(f"{member.name!r} is ignored: it is not {expected_type}")
        return False

    def _warn(self, text: str) -> None:
        self._warnings.append(f"the {self._role}'s {text}")

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.__wrapped__, self._source)

    # Hidden from type checkers, which would accept any attribute if they saw `__getattr__`.
    if not TYPE_CHECKING:

        @property
        def __class__(self) -> type:
            """The user's class, so that `isinstance` holds for it too."""
            return type(self.__wrapped__)

        def __getattr__(self, name: str) -> object:
            return getattr(vars(self).get("__wrapped__"), name)

        def __setattr__(self, name: str, value: object) -> None:
            """Set an attribute of the plug-in, and reread its members, which may depend on it."""
            setattr(self.__wrapped__, name, value)
            self.__init__(self.__wrapped__, self._source)


class AdapterWithFacts(Adapter):
    """The adapter of a plug-in that makes promises, by typed members or as keys of `facts`."""

    _known_facts: ClassVar[tuple[str, ...]] = ()
    """The facts that the harness reads, beside the promises of the base class."""

    def __init__(self, plugin: object, source: str) -> None:
        super().__init__(plugin, source)
        facts = self._all_facts()
        members = members_of(self._base)
        promises = [name for name in members if members[name].spec.is_promise]
        for name, meant in misspelt_facts(facts, (*promises, *self._known_facts)):
            self._warn(f"fact {name!r} is not known: did you mean {meant!r}?")
        space = self._base.__name__
        for name in promises:
            is_added = facts.get(name) is not None and find_release(space, name)
            if is_added and (expected_type := misfit(members[name], facts[name])):
                problem = f"it is not {expected_type}"
                self._warn(f"fact {describe_ignored_name(space, name, problem)}")
        for name, value in self._own_promises():
            if facts[name] != value:
                self._warn(f"{name!r} is ignored: its `facts` has {facts[name]!r} instead")

    def _all_facts(self) -> Mapping[str, Value]:
        """Return the facts; they are read anew, since a system may learn some from its hosts."""
        return {**dict(self._own_promises()), **(getattr(self.__wrapped__, "facts", None) or {})}

    if not TYPE_CHECKING:
        facts = property(lambda self: self._all_facts())

    def _own_promises(self) -> Iterator[tuple[str, Value]]:
        """Yield as facts the promises that the user's class defines itself.

        Those inherited from a built-in class are left out, so that the user's `facts` replace them.
        """
        user_defined = list_user_defined_names(self)
        for name, member in members_of(self._base).items():
            if member.spec.is_promise and name in user_defined:
                yield from promise_to_facts(member, getattr(self, name)).items()


def warnings_of(*plugins: object) -> tuple[str, ...]:
    """Return one line for each member or fact of these plug-ins that is ignored or misspelt."""
    return tuple(line for plugin in plugins for line in getattr(plugin, "_warnings", ()))
