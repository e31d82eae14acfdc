"""Sets, counters, banks, unique identifiers, long forks and monotonic numbers."""

import numpy as np

from checker_rows.micro_operations import transactions
from checker_rows.registers import SEED, acting_in_order, names, nothing
from checker_rows.row import Case, Row, sizes
from splitbrain.checkers.data_types.counter import Counter
from splitbrain.checkers.data_types.monotonic import Monotonic
from splitbrain.checkers.data_types.set import Set
from splitbrain.checkers.data_types.unique_ids import UniqueIds
from splitbrain.checkers.transactions.bank import Bank
from splitbrain.checkers.transactions.long_fork import LongFork
from splitbrain.core.columns import CodedColumn, IntegerColumn, RaggedColumn
from splitbrain.core.evidence import Evidence, from_history

PER_SET = 100
"""Number of operations on each set."""

ACCOUNTS = 8
GROUP = 3


def _sets(case: Case) -> Evidence:
    """Four adds for each read, which returns all earlier elements whose add did not crash."""
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    key = number // PER_SET
    is_read = number % PER_SET % 5 == 4
    crashed = ~is_read & (rng.random(case.size) < case.crashed)
    acts = ~is_read & ~crashed
    element = np.cumsum(acts)
    first = element[key * PER_SET] - acts[key * PER_SET]
    size = np.where(is_read, element - first, 0)
    offsets = np.concatenate([[0], np.cumsum(size)])
    held = np.repeat(first - offsets[:-1], size) + np.arange(offsets[-1])
    own = np.where(acts, element - 1, -1 - number)
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(is_read, "add", "read"),
            key=IntegerColumn(key, number >= 0),
            argument=IntegerColumn(np.where(is_read, 0, own), ~is_read),
            result=RaggedColumn(offsets, held, is_read),
            crashed=crashed,
        )
    )


def _counts(case: Case) -> Evidence:
    """Half increments, half reads; half of the crashed increments take effect."""
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    is_read = rng.random(case.size) < 0.5
    crashed = ~is_read & (rng.random(case.size) < case.crashed)
    acts = ~is_read & ~(crashed & (rng.random(case.size) < 0.5))
    key = number * case.keys // case.size
    count = np.cumsum(acts)
    first = np.searchsorted(key, key)
    count -= count[first] - acts[first]
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(is_read, "increment", "read"),
            key=IntegerColumn(key, number >= 0),
            argument=nothing(case.size),
            result=IntegerColumn(np.where(is_read, count, 0), is_read),
            crashed=crashed,
        )
    )


def _banks(case: Case) -> Evidence:
    """Half transfers of 1 from an account to the next one, half reads."""
    rng = np.random.default_rng(SEED)
    is_read = rng.random(case.size) < 0.5
    balances = [100] * ACCOUNTS
    texts: dict[str, int] = {}
    arguments, results = np.full(case.size, -1, np.int32), np.full(case.size, -1, np.int32)
    for index, (reads, drawn) in enumerate(
        zip(is_read.tolist(), rng.integers(0, ACCOUNTS, case.size).tolist(), strict=True)
    ):
        if reads:
            held = ",".join(f'"{name}":{balance}' for name, balance in enumerate(balances))
            results[index] = texts.setdefault(f"{{{held}}}", len(texts))
            continue
        sender = drawn if balances[drawn] else balances.index(max(balances))  # never overdraw
        receiver = (sender + 1) % ACCOUNTS
        balances[sender] -= 1
        balances[receiver] += 1
        transfer = f'{{"amount":1,"from":"{sender}","to":"{receiver}"}}'
        arguments[index] = texts.setdefault(transfer, len(texts))
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(is_read, "transfer", "read"),
            key=nothing(case.size),
            argument=CodedColumn(arguments, tuple(texts)),
            result=CodedColumn(results, tuple(texts)),
            crashed=np.zeros(case.size, np.bool_),
        )
    )


def _ids(case: Case) -> Evidence:
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(number * 0, "generate"),
            key=nothing(case.size),
            argument=nothing(case.size),
            result=IntegerColumn(rng.permutation(number), number >= 0),
            crashed=np.zeros(case.size, np.bool_),
        )
    )


def _groups(case: Case) -> Evidence:
    """Each key is written by one transaction, and its group read by three."""
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    is_read = number % 4 > 0
    written = np.cumsum(~is_read)
    size = np.where(is_read, GROUP, 1)
    offsets = np.concatenate([[0], np.cumsum(size)])
    of = np.repeat(number, size)
    position = np.arange(len(of)) - offsets[of]
    key = np.where(is_read[of], (written[of] - 1) // GROUP * GROUP + position, written[of] - 1)
    return transactions(
        rng,
        case.concurrency,
        size,
        key=key,
        is_write=~is_read[of],
        value=np.ones(len(of), np.int64),
        is_there=key < written[of],
    )


ROWS = (
    Row("set", Set(), _sets, (*sizes(), Case(1_000_000, 10, 0.05))),
    Row(
        "counter",
        Counter(),
        _counts,
        (*sizes(), Case(1_000_000, 50, 0.05), Case(1_000_000, 10, keys=10_000)),
    ),
    Row("bank", Bank(), _banks, sizes()),
    Row("unique-ids", UniqueIds(), _ids, sizes()),
    Row("long-fork", LongFork(), _groups, sizes()),
    Row("monotonic", Monotonic(), _counts, sizes()),
)
