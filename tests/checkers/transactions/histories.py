"""Small histories of transactions, written as lists of micro-operations."""

import random
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parent.parent))

from disguise import Disguise

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

Micro = Sequence[Any]


def txn(*micro: Micro, process: int | None = None, outcome: str = "ok") -> dict[str, Any]:
    """Return one transaction; each micro-operation as ("r", key, value)."""
    return {"micro": [list(item) for item in micro], "process": process, "outcome": outcome}


def together(*txns: dict[str, Any]) -> History:
    """Return a history in which all transactions overlap."""
    return History.of(_operation(n, item, n, len(txns) + n) for n, item in enumerate(txns))


def one_by_one(*txns: dict[str, Any]) -> History:
    """Return a history in which each transaction begins when the one before it has ended."""
    return History.of(_operation(n, item, 2 * n, 2 * n + 1) for n, item in enumerate(txns))


def _operation(number: int, item: dict[str, Any], begun: int, done: int) -> Operation:
    process = number if item["process"] is None else item["process"]
    outcome = Outcome(item["outcome"])
    return Operation(
        process=process,
        session=process,
        f="txn",
        outcome=outcome,
        invoke_index=begun,
        complete_index=None if outcome is Outcome.INFO else done,
        argument=[[f, key, None if f == "r" else value] for f, key, value in item["micro"]],
        result=item["micro"] if outcome is Outcome.OK else None,
    )


def disguised(history: History, rng: random.Random) -> History:
    """Return the history with its keys and values replaced one to one."""
    values, keys = Disguise(rng), Disguise(rng)
    return changed(history, lambda f, key, value: [f, keys.value(key), values.value(value)])


def merged(history: History, one: int, other: int | None) -> History:
    """Return the history with one element replaced by another, or by null in registers."""

    def value(found: Any) -> Any:
        if isinstance(found, list):
            return [value(item) for item in found]
        return other if found == one else found

    return changed(history, lambda f, key, found: [f, key, value(found)])


def changed(history: History, micro: Callable[[str, Any, Any], Micro]) -> History:
    """Return the history with other micro-operations."""

    def all_of(found: Any) -> Any:
        return found and [list(micro(*one)) for one in found]

    return History.of(
        replace(item, argument=all_of(item.argument), result=all_of(item.result))
        for item in history
    )
