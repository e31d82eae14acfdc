"""Sequential specifications: how an object behaves when operations run one at a time.

There are two kinds. A `Model` describes a register, for which the checker has fast methods. A
`Specification` describes any other object, such as a lock or a queue, and is checked by a general
search. Both have a `step` function from a state and an operation to the next state.
"""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

import numpy as np

from splitbrain.checkers.shared.observations import split_cas_argument
from splitbrain.core.errors import CheckerError, UsageError
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, from_canonical, quoted_value

CAUSAL_MODELS = ("cc", "ccv", "cm")
"""Causal consistency, causal convergence, causal memory: see `causal`."""

State = Hashable
"""A state of an object. Equal states are equal Python values, and never None."""


class Specification(Protocol):
    """A sequential specification, which a linearizable history must match.

    It may also have a `name`, and `functions`: the supported operations. A history with other
    operations is then not checked.
    """

    initial: Any
    """The initial state of each key. States are values that can be compared and hashed, such as
    strings, numbers and tuples, and never None."""

    def step(self, state: Any, operation: Operation) -> Any:  # noqa: ANN401 - any type
        """Return the state after an operation, None if it cannot have ended like this here.

        `operation.returned(value)` returns whether that can be its result, and `operation.applied`
        is false if its condition did not hold. An operation with an unknown outcome is passed as
        one that took effect; if this returns None, it did not.
        """


def get_model_name(specification: Specification) -> str:
    """Return the name of a specification, or else of its class."""
    name = getattr(specification, "name", None)
    return name if isinstance(name, str) else type(specification).__name__


@dataclass(frozen=True, slots=True)
class Model:
    """An object with one value, whose initial value depends on the history.

    It supports read, write and `cas [old, new]`, which applies only if the value equals `old`.
    `step` has the same contract as `Specification.step`.
    """

    name: str
    functions: frozenset[str]
    """The supported operations."""

    def state_of(self, value: Value) -> State:
        """Return the state of an object that holds this value."""
        return canonical(value)

    def step(self, state: State, operation: Operation) -> State | None:
        """Return the next state, None if the operation cannot have ended like this."""
        f = operation.f
        argument = operation.argument

        # An operation with an unknown outcome is tried as if it had been applied.
        applied = operation.applied or operation.outcome is not Outcome.OK

        if f == "cas":
            old, new = map(self.state_of, split_cas_argument(argument))

            # A compare-and-set is applied exactly if it finds the expected value.
            if (state == old) != applied:
                return None
            return new if applied else state

        if not applied:
            return state
        if f == "read":
            return state if state == self.state_of(operation.result) else None
        return self.state_of(argument) if f == "write" else self._apply_append(state, f, argument)

    def _apply_append(self, state: State, f: str, argument: Value) -> State | None:
        """Return None, since a plain register has no append. `KeyedStore` overrides this."""
        return None


@dataclass(frozen=True, slots=True)
class Register(Model):
    """A register whose reads return the last value written."""

    name: str = "register"
    functions: frozenset[str] = frozenset({"read", "write"})


@dataclass(frozen=True, slots=True)
class CasRegister(Register):
    """A register with cas [old, new], which applies only if the value is old."""

    name: str = "cas-register"
    functions: frozenset[str] = frozenset({"read", "write", "cas"})


@dataclass(frozen=True, slots=True)
class KeyedStore(Model):
    """Read, write, cas and append of one value.

    Null equals the empty value, since systems differ in what they return for a missing key.
    """

    text: bool = False
    """Whether append concatenates strings; otherwise it adds one element to a list."""
    name: str = "keyed-store"
    functions: frozenset[str] = frozenset({"read", "write", "cas", "append"})

    def state_of(self, value: Value) -> State:
        """Return a tuple of characters or elements if the value allows appends, else its JSON."""
        if value is None:
            return ()
        if self.text and isinstance(value, str):
            return tuple(value)
        if not self.text and isinstance(value, list):
            return tuple(canonical(item) for item in value)
        return canonical(value)

    def appends(self, argument: Value) -> tuple[str, ...] | None:
        """Return what an append adds to the state; None if this model cannot append it."""
        if not self.text:
            return (canonical(argument),)
        return tuple(argument) if isinstance(argument, str) else None

    def may_contain(self, result: Value, argument: Value) -> bool:
        """Return whether the result of a read can contain what an append added.

        If the result does not have the expected type, nothing can be ruled out, and this is True.
        """
        if self.text:
            return not isinstance(result, str) or str(argument) in result
        state = self.state_of(result)
        added = self.appends(argument)
        return not isinstance(state, tuple) or added is None or added[0] in state

    def _apply_append(self, state: State, f: str, argument: Value) -> State | None:
        added = self.appends(argument) if f == "append" else None
        return state + added if isinstance(state, tuple) and added is not None else None


def choose_keyed_store(history: History, initial: Value) -> KeyedStore:
    """Choose between lists and strings by what the reads of a history, or of one key, returned."""
    return KeyedStore(text=isinstance(initial, str) or _is_text(history))


def _is_text(history: History) -> bool:
    """Return whether there are appends, all of strings, and some read returned a string."""
    appends = np.flatnonzero(history.is_f("append")).tolist()
    if not appends or not all(isinstance(history.argument.value(row), str) for row in appends):
        return False
    reads = np.flatnonzero(history.is_f("read") & (history.outcome == OK_CODE)).tolist()
    return any(isinstance(history.result.value(row), str) for row in reads)


class MapEntry:
    """A key of a map: a keyed store with `delete`, whose result may say whether the key existed."""

    name = "map-entry"
    functions = frozenset({"read", "write", "cas", "append", "delete"})

    def __init__(self, model: Model | None = None, initial: Value = None) -> None:
        self._model = model or CasRegister()
        self._absent = self._model.state_of(None)
        self.initial = self._model.state_of(initial)

    def step(self, state: State, operation: Operation) -> State | None:
        """Return the next state, None if the operation cannot have ended like this."""
        if operation.f != "delete":
            return self._model.step(state, operation)
        if not operation.applied:
            return state

        reports_existence = operation.outcome is Outcome.OK and isinstance(operation.result, bool)
        existed = state != self._absent
        if reports_existence and operation.result != existed:
            return None
        return self._absent


Registers = frozenset[tuple[str, str]]
"""The state of a `MultiRegister`: pairs of a written key and its value, both as canonical JSON."""

_READS = frozenset({"r", "read"})
_WRITES = frozenset({"w", "write"})


class MultiRegister:
    """Registers with the operation `txn`.

    Its micro-operations are ["r", key, value] and ["w", key, value], or "read" and "write".

    unwritten: the canonical text of a register's initial value.

    Linearizability of this object is also called strict serializability.
    """

    name = "multi-register"
    functions = frozenset({"txn"})
    initial: Registers = frozenset()

    def __init__(self, unwritten: str = "null") -> None:
        self._unwritten = unwritten

    def step(self, registers: Registers, operation: Operation) -> Registers | None:
        """Return what the registers hold after a transaction.

        Raises: CheckerError for a micro-operation that registers do not support.
        """
        values = dict(registers)
        has_results = operation.outcome is Outcome.OK
        for micro in _parse_micro_operations(operation):
            f, key, value = micro
            # Also accept the spelling of Clojure keywords, such as ":r".
            f = f.removeprefix(":") if isinstance(f, str) else f
            key_json = canonical(key)
            value_json = canonical(value)
            if f in _WRITES:
                values[key_json] = value_json
            elif f not in _READS:
                supported = "multi-register supports reads (r) and writes (w)"
                message = (
                    f"operation {operation.invoke_index}: {supported}, not {quoted_value(micro)}"
                )
                raise CheckerError(message)
            elif has_results and values.get(key_json, self._unwritten) != value_json:
                return None
        return frozenset(values.items())


def _parse_micro_operations(operation: Operation) -> list[Any]:
    """Return the micro-operations of a transaction: its result, or else its argument.

    Raises: CheckerError if that is not a list of [f, key, value].
    """
    steps = operation.argument
    if operation.outcome is Outcome.OK and operation.result is not None:
        steps = operation.result
    if not isinstance(steps, list) or not all(
        isinstance(step, list) and len(step) == 3 for step in steps
    ):
        problem = f"a transaction is a list of [f, key, value], not {quoted_value(steps)}"
        raise CheckerError(f"operation {operation.invoke_index}: {problem}")
    return steps


class Mutex:
    """Lock with `acquire` and `release`. One session holds it at a time; others do not get it."""

    name = "mutex"
    functions = frozenset({"acquire", "release"})
    initial = "free"

    def step(self, holder: str | int, operation: Operation) -> str | int | None:
        """Return the new holder, None if the operation cannot have ended like this."""
        is_holder = holder == operation.session
        if not operation.applied:
            # An acquire may be denied only if the lock is held, and a release only if this session
            # does not hold it.
            may_be_denied = holder != "free" if operation.f == "acquire" else not is_holder
            return holder if may_be_denied else None
        if operation.f == "acquire":
            return operation.session if holder == "free" else None
        return "free" if is_holder else None


Elements = tuple[str, ...]


class FifoQueue:
    """Queue with `enqueue`, `dequeue`, and `drain`, which takes all elements at one instant."""

    name = "fifo-queue"
    functions = frozenset({"enqueue", "dequeue", "drain"})
    initial: Elements = ()

    def step(self, queue: Elements, operation: Operation) -> Elements | None:
        """Return the remaining elements, None if the operation cannot have ended like this."""
        if operation.f == "enqueue":
            return (*queue, canonical(operation.argument)) if operation.applied else queue
        if operation.f == "drain":
            return () if operation.returned(list(map(from_canonical, queue))) else None

        # The operation is a dequeue. It must return the head, or null if the queue is empty.
        if not queue:
            return queue if operation.returned(None) else None
        is_head = operation.applied and operation.returned(from_canonical(queue[0]))
        return queue[1:] if is_head else None


MODELS: Mapping[str, Callable[[History, Value], Model]] = {
    "register": lambda _history, _initial: Register(),
    "cas-register": lambda _history, _initial: CasRegister(),
    "keyed-store": choose_keyed_store,
}
"""How to build each model, given the history to check and the initial value."""

SPECIFICATIONS: Mapping[str, Callable[[], Specification]] = {
    "mutex": Mutex,
    "fifo-queue": FifoQueue,
    "multi-register": MultiRegister,
    "map-entry": MapEntry,
}
"""Models of other objects, written with the interface for users' own specifications."""


def find_smallest_model(history: History, initial: Value = None) -> Model | None:
    """Return the smallest model that supports every `f` of a history; None if there is none."""
    used = set(history.functions)
    for make in MODELS.values():
        model = make(history, initial)
        if used <= model.functions:
            return model
    return None


def model_named(name: str, history: History, initial: Value = None) -> Model:
    """Return a model by its name.

    Raises: UsageError if there is no such model.
    """
    if name not in MODELS:
        names = ", ".join((*MODELS, *SPECIFICATIONS))
        raise UsageError(f"there is no model {name!r}; there are {names}")
    return MODELS[name](history, initial)


def choose_key_model(model: Model, history: History, initial: Value = None) -> Model:
    """Return the model with which to check the history of one key.

    In a keyed store, some keys may hold lists and others strings, so the choice between the two is
    made again for each key. Any other model is returned unchanged.
    """
    return choose_keyed_store(history, initial) if isinstance(model, KeyedStore) else model
