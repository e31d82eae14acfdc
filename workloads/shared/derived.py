"""Wrappers that change the operations of a workload, but keep its checkers.

`Replayed` performs recorded operations instead of generating them. `NewKeys` renames every key on
its way to the system, and restores the name in events, so that the original workload notices
nothing. The phases of a workload are its methods `setup`, `main` and `final`.
"""

import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.meanings import (
    BUILT_IN_MEANINGS,
    Meanings,
)
from splitbrain.core.plugin import computed_default
from splitbrain.core.run import PlannedOperation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import DONE, Step, Wrapper
from splitbrain.generators.limits import TimeLimit, time_limit
from splitbrain.generators.replay import replay
from splitbrain.workloads.shared.workload import Workload

VALUES_PER_KEY = 100
"""If `NewKeys` adds N to the keys, it adds N times this factor to the unique values that the
workload writes, so that runs share neither keys nor values. The factor is small enough to keep the
values below 2**53, up to which a floating-point number holds integers exactly."""


@dataclass
class WorkloadWrapper(Workload):
    """A wrapper that takes everything but the phases from the original workload.

    Subclasses define the phases.
    """

    original: Workload
    # The attribute is computed, because the facts of the original may change.
    # It can also be read on the class itself, which has no original.
    facts = computed_default(
        lambda workload: {} if isinstance(workload, type) else workload.original.facts
    )

    def __post_init__(self) -> None:
        # Copy all other attributes that `Workload` declares, such as `name` and `vocabulary`.
        for name in inspect.get_annotations(Workload).keys() - {"facts"}:
            setattr(self, name, getattr(self.original, name))

    def level(self, load: Load) -> str | None:
        return self.original.level(load)

    def checkers(self, load: Load) -> Sequence[Checker]:
        return self.original.checkers(load)

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        return self.original.retry_steps(load, operation, number)


@dataclass
class Replayed(WorkloadWrapper):
    """Performs planned operations instead of those of the original workload."""

    operations: tuple[PlannedOperation, ...]

    def setup(self, load: Load) -> Generator | None:
        return replay(self._select_operations("setup"))

    def main(self, load: Load) -> Generator:
        # With `lasting`, the phase goes on until its time limit, even after the last operation.
        return time_limit(replay(self._select_operations("main"), lasting=True), load.time_limit_s)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return replay(self._select_operations("final"))

    def _select_operations(self, phase: str) -> list[PlannedOperation]:
        return [operation for operation in self.operations if operation.phase == phase]


class KeyRenaming(msgspec.Struct, frozen=True):
    """The mapping to new keys: integers are offset by `first`, strings get it as a suffix.

    With `first` = 1000, the key 7 becomes 1007, and "set/7" becomes "set/7-1000".
    """

    first: int

    def rename_key(self, key: Value) -> Value:
        """Return the new name of a key; keys of other types, such as null, stay as they are."""
        if isinstance(key, str):
            return f"{key}-{self.first}"
        return self.first + key if type(key) is int else key

    def restore_key(self, key: Value) -> Value:
        """Return the original name of a renamed key."""
        if isinstance(key, str):
            return key.removesuffix(f"-{self.first}")
        return key - self.first if type(key) is int else key


class Renamed(Wrapper, frozen=True):
    """The operations of another generator with new keys; it sees events with the original keys."""

    names: KeyRenaming
    meanings: Meanings = BUILT_IN_MEANINGS
    """Knows where the argument of each operation has further keys, as that of a transaction
    does."""

    def step(self, context: Context) -> Step:
        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        if type(step) is Invocation:
            step = _rename_keys(step, self.names.rename_key, self.meanings)
        return step, Renamed(generator, self.names, self.meanings)

    def update(self, context: Context, event: Event) -> Generator:
        restore_key = self.names.restore_key
        original = msgspec.structs.replace(
            event,
            key=restore_key(event.key),
            argument=self.meanings.with_keys(event.f, event.argument, restore_key),
            result=_rename_result(event.f, event.result, restore_key, self.meanings),
        )
        return super().update(context, original)


def _rename_keys(
    operation: Invocation, rename: Callable[[Value], Value], meanings: Meanings
) -> Invocation:
    argument = meanings.with_keys(operation.f, operation.argument, rename)
    return Invocation(operation.f, rename(operation.key), argument, operation.at_ns)


def _rename_result(
    f: str, result: Value, rename: Callable[[Value], Value], meanings: Meanings
) -> Value:
    """Rename the keys in a result, if it has any.

    `meanings[f].keys` says where an operation names its keys. With "steps", they are in the steps
    of a transaction, such as ["r", key, value], which the result repeats. With "argument", the
    argument names them, and the result has keys only if it is a map from keys to values.
    """
    key_location = meanings[f].keys
    if key_location == "steps" or (key_location == "argument" and isinstance(result, dict)):
        return meanings.with_keys(f, result, rename)
    return result


@dataclass
class NewKeys(WorkloadWrapper):
    """The original workload on unused keys, for a system that was in use before the run.

    Otherwise values of earlier runs would be read as values that were never written.
    """

    names: KeyRenaming

    def setup(self, load: Load) -> Generator | None:
        return self._rename_generator(self.original.setup(self._shift_unique_values(load)))

    def main(self, load: Load) -> Generator:
        main = self.original.main(self._shift_unique_values(load))
        if isinstance(main, TimeLimit):  # keep it outermost, so that a run can extend the load
            return msgspec.structs.replace(main, generator=self._rename_generator(main.generator))
        return Renamed(main, self.names, Meanings(self.vocabulary))

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        old_keys = [self.names.restore_key(key) for key in keys]
        return self._rename_generator(
            self.original.final(self._shift_unique_values(load), old_keys)
        )

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        original = _rename_keys(operation, self.names.restore_key, Meanings(self.vocabulary))
        steps = self.original.retry_steps(self._shift_unique_values(load), original, number)
        if not steps:
            return steps
        return [self.rename_operation(step) for step in steps]

    def rename_operation(self, operation: Invocation) -> Invocation:
        """Return an operation with the new keys."""
        return _rename_keys(operation, self.names.rename_key, Meanings(self.vocabulary))

    def restore_result(self, f: str, result: Value) -> Value:
        """Return the result of an operation with the original keys."""
        return _rename_result(f, result, self.names.restore_key, Meanings(self.vocabulary))

    def _shift_unique_values(self, load: Load) -> Load:
        """Return the load with a range of unique values that earlier runs have not written."""
        return replace(load, first_unique=load.first_unique + self.names.first * VALUES_PER_KEY)

    def _rename_generator(self, generator: Generator | None) -> Generator | None:
        meanings = Meanings(self.vocabulary)
        return None if generator is None else Renamed(generator, self.names, meanings)
