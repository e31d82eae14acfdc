"""Finds the members and facts of a plug-in that seem misspelt, and so would be ignored.

Plug-ins may have any further members and facts, so these are only warnings. A name counts if it
resembles a known one that the plug-in does not define itself.
"""

import inspect
from collections.abc import Collection, Iterator, Mapping
from difflib import get_close_matches
from functools import lru_cache
from types import CodeType

from splitbrain.core.plugin import Member, is_harness_module
from splitbrain.core.type_checks import misfit

SIMILARITY = 0.85
"""From this ratio of `difflib` on, a name is taken for a misspelling: `guarantees`, `unsetled`."""


def misspelt_members(plugin: object, members: Mapping[str, Member]) -> Iterator[tuple[str, str]]:
    """Yield each name that seems misspelt, with the right one. plugin: an object or a class."""
    classes = (plugin if isinstance(plugin, type) else type(plugin)).__mro__
    user_namespaces = [vars(cls) for cls in classes if not is_harness_module(cls.__module__)]
    inherited = [name for cls in classes if is_harness_module(cls.__module__) for name in vars(cls)]
    valid_names = tuple(name for name in (*members, *inherited) if not name.startswith("_"))
    synonyms = {word: name for name, member in members.items() for word in member.spec.synonyms}
    called = names_used_by(classes[0])
    instance_attributes = {} if isinstance(plugin, type) else getattr(plugin, "__dict__", {})

    def guess_for_instance(name: str, value: object) -> str | None:
        # Attributes of the instance are often options. One counts only if its value fits the
        # member: `threshold=5` is no misspelling of the mapping `thresholds`.
        meant = _find_similar_name(name, valid_names)
        if meant is None or meant not in members or misfit(members[meant], value):
            return None
        return meant

    def guess_for_class(name: str, value: object) -> str | None:
        meant = _find_similar_name(name, valid_names)
        is_unknown_method = inspect.isfunction(value) and name not in valid_names
        if not is_unknown_method:
            return meant
        if name in called:
            return None  # it is a helper that the class calls itself
        return meant or synonyms.get(name)

    # Go from the instance up through the user's classes. A name is not suggested if the user has
    # defined it at that level or an earlier one, or if it has been suggested already.
    not_to_suggest = set(vars(classes[0]))
    for namespace in (instance_attributes, *user_namespaces):
        not_to_suggest.update(namespace)
        guess = guess_for_instance if namespace is instance_attributes else guess_for_class
        for name, value in namespace.items():
            meant = guess(name, value)
            if meant is not None and meant not in not_to_suggest:
                not_to_suggest.add(meant)
                yield name, meant


def misspelt_facts(facts: Collection[str], known: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    """Yield each fact that seems misspelt, with the right name."""
    for name in facts:
        if (meant := _find_similar_name(str(name), known)) is not None:
            yield name, meant


def names_used_by(kind: type) -> Collection[str]:
    """Return the attributes and globals that the methods of a user's class mention."""
    user_namespaces = [vars(cls) for cls in kind.__mro__ if not is_harness_module(cls.__module__)]
    functions = [
        value for names in user_namespaces for value in names.values() if inspect.isfunction(value)
    ]
    return {name for function in functions for name in names_in(function.__code__)}


def names_in(code: CodeType) -> Iterator[str]:
    """Yield the attributes and globals that a function and its inner functions mention."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


@lru_cache(maxsize=1024)
def _find_similar_name(name: str, known: tuple[str, ...]) -> str | None:
    if name.startswith("_") or name in known:
        return None
    return next(iter(get_close_matches(name.lower(), known, 1, SIMILARITY)), None)
