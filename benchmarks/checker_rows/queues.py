"""Queues, logs and locks."""

import numpy as np

from checker_rows.registers import SEED, Integers, acting_in_order, names, nothing
from checker_rows.row import Case, Row, sizes
from splitbrain.checkers.data_types.log import Log
from splitbrain.checkers.data_types.mutex import Mutex
from splitbrain.checkers.data_types.queue import Queue
from splitbrain.core.columns import CodedColumn, IntegerColumn
from splitbrain.core.evidence import Evidence, from_history


def _queues(case: Case) -> Evidence:
    """Half enqueues, half dequeues, in FIFO order; crashed ones take effect."""
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    is_put = rng.random(case.size) < 0.5
    key = number * case.keys // case.size
    head = np.concatenate([_heads(is_put[key == one]) for one in range(case.keys)])
    put = np.flatnonzero(is_put)
    first = np.searchsorted(put, np.searchsorted(key, key))
    gives = head >= 0
    taken = np.where(gives, put[np.minimum(first + head, len(put) - 1)], 0)
    crashed = rng.random(case.size) < case.crashed
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(~is_put, "enqueue", "dequeue"),
            key=IntegerColumn(key, number >= 0),
            argument=IntegerColumn(np.where(is_put, number, 0), is_put),
            result=IntegerColumn(np.where(crashed, 0, taken), gives & ~crashed),
            crashed=crashed,
        )
    )


def _heads(is_put: np.ndarray) -> Integers:
    """Return the number of the element that each dequeue takes, -1 for none."""
    length = np.cumsum(np.where(is_put, 1, -1))
    empty = np.maximum(0, -np.minimum.accumulate(length))
    is_empty = ~is_put & (np.diff(empty, prepend=0) > 0)
    return np.where(is_put | is_empty, -1, np.cumsum(~is_put & ~is_empty) - 1)


def _logs(case: Case) -> Evidence:
    """Half sends, half polls; each process polls everything since its last poll."""
    rng = np.random.default_rng(SEED)
    is_send = rng.random(case.size) < 0.5
    is_send[-2 * case.concurrency :] = False  # so that everything is polled
    texts, log, polled = [], 0, [0] * case.concurrency
    for number, sends in enumerate(is_send.tolist()):
        if sends:
            texts.append(str(log))
            log += 1
        else:
            process = number % case.concurrency
            texts.append(f"[{','.join(f'[{at},{at}]' for at in range(polled[process], log))}]")
            polled[process] = log
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(~is_send, "send", "poll"),
            key=nothing(case.size),
            argument=IntegerColumn(np.cumsum(is_send) - 1, is_send),
            result=CodedColumn(np.arange(case.size, dtype=np.int32), tuple(texts)),
            crashed=np.zeros(case.size, np.bool_),
        )
    )


def _locks(case: Case) -> Evidence:
    """Each process acquires its lock, and releases it the next time."""
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    is_release = number // case.concurrency % 2 == 1
    return from_history(
        acting_in_order(
            rng,
            case.concurrency,
            f=names(is_release, "acquire", "release"),
            key=IntegerColumn(number % case.concurrency, number >= 0),
            argument=nothing(case.size),
            result=IntegerColumn(np.where(is_release, 0, number), ~is_release),
            crashed=np.zeros(case.size, np.bool_),
        )
    )


ROWS = (
    Row(
        "fifo-queue",
        Queue("fifo-queue"),
        _queues,
        (*sizes(), Case(1_000_000, 50, 0.001, keys=1000)),
    ),
    Row("log", Log(), _logs, sizes()),
    Row("mutex", Mutex(), _locks, sizes()),
)
