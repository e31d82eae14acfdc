"""Completes a nemesis that has only `inject` and `heal`.

A nemesis of a few lines is enough: missing methods are added here, existing ones are used.
"""

from __future__ import annotations

import inspect
from collections.abc import Sequence
from dataclasses import replace
from typing import cast

from msgspec import json

from splitbrain.core.crash import definition_location
from splitbrain.core.effects import Effect, declared_effects
from splitbrain.core.errors import ContractError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    OPTIONAL_MEMBERS,
    ClusterView,
    DrawContext,
    Fault,
    Injection,
    Nemesis,
    ResolvedFault,
    SimpleNemesis,
)
from splitbrain.core.plugin_calls import Guarded
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import require_value
from splitbrain.nemeses.node_fault import nodes_of
from splitbrain.nemeses.slots import slots

_ARGUMENTS = {"inject": 2, "heal": 2, "unavailable": 1, "draw": 2, "resolve": 2}


def complete(thing: object, name: str) -> Nemesis:
    """Return a complete nemesis.

    thing: a nemesis, or a nemesis class that takes no arguments.
    name: the name under which it was requested; of `file.py:Name` only `Name` counts. It is the
        kind of its faults unless the nemesis has a `kind`.

    Raises: ContractError when it lacks `inject` or `heal`, or when a method takes other arguments
    than it must.
    """
    made = _instance(thing, name)
    missing = [method for method in ("inject", "heal") if not callable(getattr(made, method, None))]
    if missing:
        raise ContractError(
            f"{name} is not a nemesis: it lacks {' and '.join(missing)}; "
            "a nemesis has inject(testbed, resolved) and heal(testbed, injection)"
        )
    for method, count in {**_ARGUMENTS, "prepare": 1, "varied": 3}.items():
        _require_arguments(made, name, method, count)
    kind = getattr(made, "kind", None) or name.rpartition(":")[2]
    if not isinstance(kind, str):
        raise ContractError(f"{name}: the kind of a nemesis is a name, not {kind!r}")
    try:
        declared_effects(made)
    except (TypeError, ValueError) as error:
        message = f"{name}: `effects` must be a list of some of {', '.join(Effect)}"
        raise ContractError(message) from error
    whole = all(hasattr(made, method) for method in (*_ARGUMENTS, "kind"))
    if whole and not isinstance(made, Guarded):  # a user's proofs are checked in any case
        return cast("Nemesis", made)
    return _Completed(cast("SimpleNemesis", made), kind)


class _Completed:
    """A simple nemesis with the missing methods added; its own replace the defaults here."""

    def __init__(self, simple: SimpleNemesis, kind: str) -> None:
        self._simple = simple
        self.kind = kind
        for name in ("unavailable", "prepare", "draw", "resolve", *OPTIONAL_MEMBERS):
            if hasattr(simple, name):
                setattr(self, name, getattr(simple, name))

    def unavailable(self, testbed: Testbed) -> str | None:
        return None

    def prepare(self, testbed: Testbed) -> None:
        """Do nothing."""

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw faults of one random node each."""
        return [slot.fault(self.kind, "one") for slot in slots(rng, shape)]

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        """Resolve the fault's target to nodes."""
        return ResolvedFault(fault=fault, nodes=nodes_of(fault, view))

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Inject the fault; the nemesis may return an Injection, only a proof, or nothing."""
        result: object = self._simple.inject(testbed, resolved)
        injection = result if isinstance(result, Injection) else Injection(resolved=resolved)
        try:
            if injection is result:
                json.encode(injection.proof)
                return injection
            return replace(injection, proof=require_value(result))
        except (TypeError, ValueError) as error:  # the fault was injected all the same
            at = definition_location(self._simple.inject)
            reason = f"its inject must return a proof in JSON: {error} ({at})"
            return replace(injection, proof={"unproved": reason})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        self._simple.heal(testbed, injection)


def _instance(thing: object, name: str) -> object:
    if not inspect.isclass(thing):
        return thing
    try:
        return thing()
    except TypeError as error:
        raise ContractError(f"{name} cannot be created without arguments: {error}") from error


def _require_arguments(made: object, name: str, method: str, count: int) -> None:
    found = getattr(made, method, None)
    if found is None:
        return
    try:
        inspect.signature(found).bind(*range(count))
    except TypeError as error:
        message = f"{name}: {method} must take {count} arguments in addition to self ({error})"
        raise ContractError(message) from error
    except ValueError:
        return  # a builtin without a signature
