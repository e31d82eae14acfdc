"""Checks a user's workload class, and fills in the members that it leaves out.

The phases of a workload are its methods `setup`, `main` and `final`. Their defaults read other
members: the default `main` calls `process`, for example. If a phase is overridden, by the user or
by a built-in parent class, those members silently lose their effect. The adapter warns about that.

For example, a user's class defines `process`:

- If it inherits from the built-in `Register`, whose `main` never calls `process`, the warning says
  how to get the default `main` back.
- If it also defines `main`, the warning says to remove one of the two.
- If one of its methods mentions `process`, it presumably calls that itself, and gets no warning.

The base class of the adapter collects the members that replace a default of `Workload`. It passes
them to `_also_required` as `given`, and after checking them to `_completed` as `members`. They
include those of a built-in parent, such as `Register.main`. In contrast, `list_user_defined_names`
has only what the user's own code defines.
"""

import inspect
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.core.plugin import is_harness_module, list_user_defined_names
from splitbrain.user_code.adapter import AdapterWithFacts
from splitbrain.user_code.near_misses import names_in
from splitbrain.workloads.shared.workload import Workload


class _PhaseInput(NamedTuple):
    """A member that the default of a phase reads, and the warning if the phase is overridden."""

    name: str
    phase: str
    consequence: str
    advice: str


_PHASE_INPUTS = (
    _PhaseInput(
        "process", "main", "is not used", "add `main = splitbrain.Workload.main` to the class"
    ),
    _PhaseInput("rate_hz", "main", "is used only by hunts", "pass --rate to `run`"),
    _PhaseInput(
        "final_read", "final", "is not used", "add `final = splitbrain.Workload.final` to the class"
    ),
)


class WorkloadAdapter(AdapterWithFacts, Workload):
    """Wraps a user's workload, which is available as `__wrapped__`.

    `_inherits` says whether its class inherits from `Workload`. If not, it is a *plain* class, and
    must define all three phases itself.
    """

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        """Return the members that the user's class must define, given those that it does define.

        A class that inherits from `Workload` gets defaults for most of them. A plain class gets
        none.
        """
        if not self._inherits:
            return ("name", "vocabulary", "facts", "setup", "main", "final", "checkers")
        return ("checkers",) if "main" in given else ("process", "checkers")

    def _completed(self, members: dict[str, Any]) -> dict[str, Any]:
        """Return the user's members that the harness should use, and warn of ineffective ones."""
        if self._inherits:
            self._warn_of_unread(members)
        return members

    def _warn_of_unread(self, members: Mapping[str, Any]) -> None:
        """Warn of members that have no effect, since the phase that reads them was replaced."""
        classes = type(self.__wrapped__).__mro__
        used_by_user = {
            name for cls in classes if not _is_built_in(cls) for name in _find_used_names(cls)
        }
        for member in _PHASE_INPUTS:
            is_defined_by_user = member.name in list_user_defined_names(self)
            is_phase_overridden = member.phase in members
            if is_defined_by_user and is_phase_overridden and member.name not in used_by_user:
                if _is_built_in(getattr(self.__wrapped__, member.phase)):
                    self._warn_of_parents_phase(member)
                else:
                    self._warn_of_users_phase(member, used_by_user)

    def _warn_of_parents_phase(self, member: _PhaseInput) -> None:
        """Warn that a built-in parent has overridden the phase, which the user may not know."""
        parent = next(filter(_is_built_in, type(self.__wrapped__).__mro__))
        # A built-in workload that defines a member also uses it.
        if member.name not in vars(parent):
            why = f"{parent.__name__} has its own {member.phase!r}"
            self._warn(f"{member.name!r} {member.consequence}, since {why}: {member.advice}")

    def _warn_of_users_phase(self, member: _PhaseInput, used_by_user: Collection[str]) -> None:
        """Warn if the user has written `process`, and a `main` that never calls it."""
        # If the user's code mentions the phase, assume that it calls `super().main()` or the like.
        calls_inherited_phase = member.phase in used_by_user
        if member.name == "process" and not calls_inherited_phase:
            why = f"it also has {member.phase!r}"
            self._warn(f"{member.name!r} is not used, since {why}: remove one of them")


def _is_built_in(definition: object) -> bool:
    return is_harness_module(getattr(definition, "__module__", None) or "")


def _find_used_names(cls: type) -> Iterator[str]:
    """Yield the attributes and globals that the methods of a class use, except its constructor.

    `names_in` also counts assignments, and `self.rate_hz = 5` in a constructor is not a use.
    """
    for name, method in vars(cls).items():
        if inspect.isfunction(method) and name != "__init__":
            yield from names_in(inspect.unwrap(method).__code__)
