"""Encode the operations of one key as the columns that the searches read.

Both `RegisterSearch` and Porcupine take a *partition*: parallel lists of integers with the kind,
start, end and values of each operation. Each distinct value gets an integer *code*. Operations that
constrain nothing, such as failed ones, are left out and counted.

The lists `call` and `return_` hold the start and the end. The end is `PENDING` if the outcome is
unknown.

For example, a key starts as null, which gets the code 0. A client writes "a" and reads it, and then
its write of "b" times out:

    kind     WRITE  READ  WRITE
    call     0      2     4
    return_  1      3     PENDING
    value    1      1     2
"""

from collections import Counter
from collections.abc import Container, Sequence
from dataclasses import dataclass, field

import numpy as np

from splitbrain.checkers.registers.models import KeyedStore, Model, State, choose_key_model
from splitbrain.checkers.registers.porcupine.process import (
    APPEND,
    CAS,
    MISMATCHED_CAS,
    PENDING,
    READ,
    WRITE,
    Partition,
)
from splitbrain.checkers.shared.observations import split_cas_argument
from splitbrain.core.history import FAIL_CODE, INFO_CODE, History
from splitbrain.core.value import Value, canonical

UNSEEN = "unseen operations of unknown outcome"
"""Why an operation that may have taken effect is not used: no other can have seen its value."""

_KINDS = {"read": READ, "write": WRITE, "cas": CAS, "append": APPEND}


@dataclass(frozen=True, slots=True, kw_only=True)
class EncodedKey:
    """One key as a partition for a search."""

    key: Value
    history: History
    model: Model
    """The model that the key is checked against."""
    partition: Partition
    rows: Sequence[int]
    """By operation of the partition, its row in the key's history."""
    unused: Counter[str] = field(default_factory=Counter)
    """Number of operations that constrain nothing, by reason."""
    problem: str | None = None
    """Why this key cannot be checked at all."""

    @property
    def used_history(self) -> History:
        """The operations of the partition."""
        return self.history.take(np.array(self.rows, np.int64))

    @property
    def has_observation(self) -> bool:
        """Whether any operation revealed something about the value of the key."""
        return any(
            kind in (READ, MISMATCHED_CAS) or (kind == CAS and end != PENDING)
            for kind, end in zip(self.partition.kind, self.partition.return_, strict=True)
        )


class Encoder:
    """Encodes values as integers. Equal values get the same code in all keys of a history.

    The model `KeyedStore` supports appends, so a search must be able to look inside values. There,
    each code stands for a sequence of integer *tokens*: one for each element of a list, or each
    character of a string. Any other value is a single token. Whether a key holds lists or strings
    is decided for each key, since keys are never compared.
    """

    def __init__(self, model: Model) -> None:
        self._is_store = isinstance(model, KeyedStore)
        self._model = model
        self._codes: dict[object, int] = {}
        self._elements: dict[str, int] = {}
        """The token of each list element or character."""
        self._tokens: list[list[int]] = []
        """The tokens of each code."""

    @property
    def tokens(self) -> list[list[int]] | None:
        """The tokens of every code so far; None unless the model is a `KeyedStore`."""
        return self._tokens if self._is_store else None

    def encode(
        self, key: Value, history: History, initial: Value, unseen: Container[int] = ()
    ) -> EncodedKey:
        """Encode one key. unseen: operations to leave out, by their `invoke_index`."""
        self._model = choose_key_model(self._model, history, initial)
        partition = Partition(initial=self._encode_state(self._model.state_of(initial)))
        unused: Counter[str] = Counter()
        rows: list[int] = []
        problem = None

        for row in range(len(history)):
            try:
                is_unseen = history.invoke_index[row] in unseen
                reason = UNSEEN if is_unseen else self._add(partition, history, row)
            except ValueError as error:
                problem = f"operation {history.invoke_index[row]}: {error}"
                break
            if reason is None:
                rows.append(row)
            else:
                unused[reason] += 1

        if problem is None and APPEND in partition.kind:
            problem = self._find_append_to_scalar(history, initial)
        return EncodedKey(
            key=key,
            history=history,
            model=self._model,
            partition=partition,
            rows=rows,
            unused=unused,
            problem=problem,
        )

    def _add(self, partition: Partition, history: History, row: int) -> str | None:
        """Add one operation and return None, or return the reason why it constrains nothing.

        Here, *refused* means that the operation was answered, but not applied. A refused
        compare-and-set is kept, since it shows that the value was not the expected one.
        """
        outcome = int(history.outcome[row])
        f = str(history.f.value(row))
        if outcome == FAIL_CODE:
            return "failed"

        # Indexes are relative to the first one, so that none can be mistaken for `PENDING`. That is
        # -1, and stands for the end of an operation with an unknown outcome.
        first_index = int(history.invoke_index[0])
        argument = history.argument.value(row)
        call = int(history.invoke_index[row]) - first_index
        ended = int(history.complete_index[row])
        return_ = PENDING if outcome == INFO_CODE else ended - first_index

        if f == "cas":
            old, new = (
                self._encode_state(self._model.state_of(operand))
                for operand in split_cas_argument(argument)
            )
            is_refused = return_ != PENDING and not history.applied[row]
            if is_refused:
                partition.add(MISMATCHED_CAS, call, return_, value=old, expected=old)
            else:
                partition.add(CAS, call, return_, value=new, expected=old)
            return None

        if f == "read" and return_ == PENDING:
            return "reads of unknown outcome"
        if return_ != PENDING and not history.applied[row]:
            return f"refused {f}s"

        if f == "append":
            state = self._get_appended(argument)
        else:
            state = self._model.state_of(history.result.value(row) if f == "read" else argument)
        partition.add(_KINDS[f], call, return_, value=self._encode_state(state))
        return None

    def _get_appended(self, argument: Value) -> State:
        """Return what an append adds.

        Raises: ValueError if it cannot be appended.
        """
        store = self._model
        added = store.appends(argument) if isinstance(store, KeyedStore) else None
        if added is None:
            raise ValueError(f"an append of {canonical(argument)[:80]}, which is not a string")
        return added

    def _encode_state(self, state: State) -> int:
        """Return the code of a state, which is the hashable form that the model gives a value."""
        if state not in self._codes:
            self._codes[state] = len(self._codes)
            if self._is_store:
                self._tokens.append(self._tokenize(state))
        return self._codes[state]

    def _tokenize(self, state: State) -> list[int]:
        """Return the tokens of a keyed store's state.

        Lists and strings are tuples here, and their tokens are 0 or greater. Any other value gets a
        negative token, so that it differs from a list with only that element.
        """
        if isinstance(state, tuple):
            return [self._encode_element(element) for element in state]
        return [-1 - self._encode_element(str(state))]

    def _encode_element(self, text: str) -> int:
        return self._elements.setdefault(text, len(self._elements))

    def _find_append_to_scalar(self, history: History, initial: Value) -> str | None:
        """Return a problem if the key may have held a scalar, to which nothing can be appended."""
        values = [initial, *_list_arguments(history, "write")]
        values += [split_cas_argument(argument)[1] for argument in _list_arguments(history, "cas")]
        for value in values:
            if not isinstance(self._model.state_of(value), tuple):
                return f"an append to {canonical(value)[:80]}, which is neither a list nor a string"
        return None


def _list_arguments(history: History, f: str) -> list[Value]:
    rows = history.is_f(f) & (history.outcome != FAIL_CODE)
    return [history.argument.value(int(row)) for row in rows.nonzero()[0]]
