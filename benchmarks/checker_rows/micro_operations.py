"""Generates histories of transactions that read and write registers."""

import numpy as np

from checker_rows.registers import Integers, acting_in_order, names, nothing
from splitbrain.core.columns import Booleans, Column, IntegerColumn, TransactionColumn
from splitbrain.core.evidence import Evidence, from_history


def transactions(
    rng: np.random.Generator,
    concurrency: int,
    count: Integers,
    *,
    key: Integers,
    is_write: Booleans,
    value: Integers,
    is_there: Booleans,
    crashed: float = 0.0,
) -> Evidence:
    """Return transactions that take effect in their order.

    count: number of micro-operations of each transaction; the other columns have one row for each
        micro-operation.
    value: what is written or read.
    is_there: whether a read finds a value.
    crashed: the share of transactions that time out.
    """
    size = len(count)
    every, none = np.ones(size, np.bool_), np.zeros(len(key), np.bool_)

    is_lost = rng.random(size) < crashed if crashed else ~every

    def column(*, is_result: bool) -> Column:
        present = is_write | is_there & is_result
        return TransactionColumn(
            begin=np.cumsum(count) - count,
            count=count * ~is_lost if is_result else count,
            f=names(is_write, "r", "w"),
            key=IntegerColumn(key, key >= 0),
            scalar=IntegerColumn(np.where(present, value, 0), present),
            listed=IntegerColumn(key * 0, none),
            is_list=none,
            present=~is_lost if is_result else every,
        )

    return from_history(
        acting_in_order(
            rng,
            concurrency,
            f=names(count * 0, "txn"),
            key=nothing(size),
            argument=column(is_result=False),
            result=column(is_result=True),
            crashed=is_lost,
        )
    )
