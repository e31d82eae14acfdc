"""What the operations of a run mean: whether they read or write, and which keys they touch.

A history records only the name of each operation, its `f`. A `Function` says what a name means. It
is taken from the first of these sources that has the name:

- The workload's own declarations, which a run stores as a fact.
- The built-in functions, such as "read" and "cas".
- The name of the workload's final read, which is assumed to only read.

Any other operation may do anything, so nothing is concluded from it.

The argument of a transaction is a list of steps [f, key, value], such as ["r", "x", None].
`Function.keys` says where an argument has keys, beside the operation's own key:

    Function.keys    argument                            its keys
    "key"            7                                   none
    "steps"          [["r", "x", None], ["w", "y", 1]]   x, y
    "argument"       ["x", "y"] or {"x": 1, "y": 2}      x, y
    ("from", "to")   {"from": "x", "to": "y", "sum": 5}  x, y
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import msgspec

from splitbrain.core.facts import Facts, read_record
from splitbrain.core.operation import BUILT_IN, Function
from splitbrain.core.value import Value, from_canonical

if TYPE_CHECKING:
    from splitbrain.core.columns import Booleans, TransactionColumn
    from splitbrain.core.history import History

FUNCTIONS = "declared_functions"
"""The name of the fact with a workload's declarations, where they differ from the built-in ones."""
READING_STEPS = ("r", "read")
"""The steps of a transaction that read. All others write."""
_READ_ONLY_PREFIX = "read-only "
_WRITING_PREFIX = "writing "

# The positions in a step [f, key, value].
_STEP_NAME = 0
_STEP_KEY = 1


class _Undeclared(Function):
    """A function of which nothing is known."""

    @property
    def is_declared(self) -> bool:
        return False


class Meanings:
    """The function for each name, and for each kind of operation.

    The kind of an operation is normally its name. Transactions have two kinds, depending on their
    steps: for the name "txn", these are "read-only txn" and "writing txn".
    """

    def __init__(self, functions: Iterable[Function] = (), final_read: str = "read") -> None:
        # Later entries override earlier ones.
        self._functions = {
            final_read: Function(name=final_read, reads=True),
            **BUILT_IN,
            **{function.name: function for function in functions if function.is_declared},
        }
        self._add_transaction_kinds()

    def _add_transaction_kinds(self) -> None:
        """Add a function for the read-only kind and for the writing kind of each transaction."""
        transactions = [
            function for function in self._functions.values() if function.is_transaction
        ]
        for function in transactions:
            read_only = replace(function, reads=True, writes=False, takes=False, removes=False)
            self._functions[_READ_ONLY_PREFIX + function.name] = read_only
            self._functions[_WRITING_PREFIX + function.name] = replace(function, writes=True)

    @classmethod
    def of(cls, facts: Mapping[str, Value]) -> Meanings:
        """Return the meanings in a run with these facts."""
        declared = read_record(facts, FUNCTIONS, list[Function], default=[])
        return cls(declared, Facts(facts).final_read)

    def __getitem__(self, kind: str) -> Function:
        """Return the function of a name or kind; an undeclared one may do anything."""
        function = self._functions.get(kind)
        if function is None:
            # Assume as little as possible. `takes` (as in taking a job or a lock) means that the
            # operation may write, wait and be refused. `removes` means that it may delete its key.
            function = _Undeclared(name=kind, takes=True, removes=True)
            self._functions[kind] = function
        return function

    def kind(self, f: str, argument: Value) -> str:
        """Return the name of an operation; for a transaction, also whether it writes."""
        if not self[f].is_transaction:
            return f
        writes = any(step[_STEP_NAME] not in READING_STEPS for step in _list_steps(argument))
        return (_WRITING_PREFIX if writes else _READ_ONLY_PREFIX) + f

    def keys(self, f: str, key: Value, argument: Value) -> Sequence[Value]:
        """Return the keys that an operation touches: its own, and those in its argument."""
        key_location = self[f].keys
        if key_location == "key":
            return () if key is None else (key,)
        if key_location == "steps":
            argument_keys = [
                step[_STEP_KEY] for step in _list_steps(argument) if len(step) > _STEP_KEY
            ]
        elif key_location == "argument":
            argument_keys = [*argument] if isinstance(argument, list | dict) else [argument]
        else:
            argument_keys = [_get_field(argument, name) for name in key_location]
        return _deduplicate_keys([key, *argument_keys])

    def written_keys(self, f: str, key: Value, argument: Value) -> Sequence[Value]:
        """Return the keys that an operation may change."""
        function = self[f]
        if function.is_transaction:
            writes: list[Value] = [
                step for step in _list_steps(argument) if step[_STEP_NAME] not in READING_STEPS
            ]
            return self.keys(f, key, writes) if writes else ()
        return self.keys(f, key, argument) if function.writes else ()

    def with_keys(self, f: str, argument: Value, change: Callable[[Value], Value]) -> Value:
        """Return the argument of an operation, with each key in it replaced by `change(key)`."""
        key_location = self[f].keys
        if key_location == "key":
            return argument
        if key_location == "steps":
            if not isinstance(argument, list):
                return argument
            steps = [list(step) for step in _list_steps(argument)]
            for step in steps:
                if len(step) > _STEP_KEY:
                    step[_STEP_KEY] = change(step[_STEP_KEY])
            return steps
        if key_location == "argument":
            if isinstance(argument, dict):
                return {str(change(key)): value for key, value in argument.items()}
            return [*map(change, argument)] if isinstance(argument, list) else change(argument)
        return _change_fields(argument, key_location, change)

    def stores_data(self, f: str, argument: Value) -> bool:
        """Return whether an operation is known to leave something behind that could be lost.

        That is true of writes, except those that only take data out of the system. These are either
        declared with `takes`, or they also read and have no argument, such as `drain`.
        """
        function = self[self.kind(f, argument)]
        only_takes_out = function.takes or (function.reads and argument is None)
        return function.writes and not only_takes_out

    def kinds(self, history: History) -> Mapping[str, Booleans]:
        """Return the mask of the operations of each kind."""
        masks = {f: history.is_f(f) for f in sorted(history.functions)}
        transaction_names = [f for f in masks if self[f].is_transaction]
        for f in transaction_names:
            has_name = masks.pop(f)
            writes = self._find_writing_transactions(history, f)
            masks[_READ_ONLY_PREFIX + f] = has_name & ~writes
            masks[_WRITING_PREFIX + f] = has_name & writes
        return masks

    def rows(self, history: History, matches: Callable[[Function], bool]) -> Booleans:
        """Return the mask of the operations whose kind has a matching function."""
        import numpy as np  # noqa: PLC0415 - heavy, and clients do not need it

        mask = np.zeros(len(history), np.bool_)
        for kind, is_of_kind in self.kinds(history).items():
            if matches(self[kind]):
                mask |= is_of_kind
        return mask

    def _find_writing_transactions(self, history: History, f: str) -> Booleans:
        """Return a mask of the transactions that write. Only the rows named `f` are meaningful."""
        import numpy as np  # noqa: PLC0415

        from splitbrain.core.columns import TransactionColumn  # noqa: PLC0415

        column = history.argument
        writes = np.zeros(len(history), np.bool_)
        if isinstance(column, TransactionColumn):
            # This column has the steps of all rows in shared arrays, so no loop is needed.
            row_of_step = np.repeat(np.arange(len(column)), column.count)
            writes[row_of_step[mark_writing_steps(column)]] = True
        else:
            for row in np.flatnonzero(history.is_f(f)).tolist():
                writes[row] = self.kind(f, column.value(row)) == _WRITING_PREFIX + f
        return writes


BUILT_IN_MEANINGS = Meanings()
"""The meanings for a workload that declares nothing."""


def is_declared_by_workload(function: Function) -> bool:
    """Return whether a function has its meaning from a workload, not from a built-in name."""
    return function.is_declared and function is not BUILT_IN.get(function.name)


def mark_writing_steps(column: TransactionColumn) -> Booleans:
    """Return for each step of the transactions, in order, whether it writes."""
    import numpy as np  # noqa: PLC0415

    # Classify each distinct name of a step once, and then look each step up by its name's code.
    writes_by_code = [from_canonical(name) not in READING_STEPS for name in column.f.dictionary]
    code_of_step = column.f.items[column.indexes()]
    return np.array(writes_by_code, np.bool_)[code_of_step]


def declaration_facts(functions: Iterable[Function]) -> Mapping[str, Value]:
    """Return the facts from which `Meanings.of` gets these declarations back."""
    declared = [function for function in functions if is_declared_by_workload(function)]
    return {FUNCTIONS: msgspec.json.decode(msgspec.json.encode(declared))} if declared else {}


def _list_steps(argument: Value) -> list[list[Value]]:
    steps = argument if isinstance(argument, list) else []
    return [step for step in steps if isinstance(step, list) and step]


def _get_field(argument: Value, name: str | int) -> Value:
    if isinstance(name, str):
        return argument.get(name) if isinstance(argument, dict) else None
    return argument[name] if isinstance(argument, list) and name < len(argument) else None


def _change_fields(
    argument: Value, names: Sequence[str | int], change: Callable[[Value], Value]
) -> Value:
    if isinstance(argument, dict):
        return {name: change(value) if name in names else value for name, value in argument.items()}
    if isinstance(argument, list):
        return [
            change(value) if position in names else value for position, value in enumerate(argument)
        ]
    return argument


def _deduplicate_keys(keys: Iterable[Value]) -> Sequence[Value]:
    """Return each key but None once. Keys are compared by `repr`, as lists cannot be hashed."""
    return tuple({repr(key): key for key in keys if key is not None}.values())
