"""A small database for each isolation level, as weak as the level allows.

They share no idea with the checkers: there is no graph, only a log of commits, a rule for which of
them a transaction sees, and a rule for when it may commit. Every key holds a list; a register is
its last element.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

LAG = 6
"""How many of the latest commits a transaction may miss."""


@dataclass(eq=False)
class Transaction:
    process: int
    sees: set[Transaction] = field(default_factory=set)
    read: set[int] = field(default_factory=set)
    written: dict[int, list[int]] = field(default_factory=dict)


class Locking:
    """Writers lock their keys until they end, and each read sees the latest commits."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.log: list[Transaction] = []
        self.running: list[Transaction] = []

    def writers(self, key: int) -> list[Transaction]:
        return [txn for txn in self.log if key in txn.written]

    def begin(self, txn: Transaction) -> None:
        pass

    def visible(self, _txn: Transaction, key: int) -> list[Transaction]:
        return self.writers(key)

    def may_write(self, txn: Transaction, key: int) -> bool:
        return all(other is txn or key not in other.written for other in self.running)

    def may_commit(self, _txn: Transaction) -> bool:
        return True


class DirtyReads(Locking):
    """Reads also see the holder of the lock, which may abort."""

    def visible(self, txn, key):
        return [t for t in (*self.log, *self.running) if key in t.written and t is not txn]


class LaggingReads(Locking):
    """Each read of a key that its transaction has not locked goes to some replica."""

    def visible(self, txn, key):
        found = self.writers(key)
        return found if key in txn.written else found[: self.rng.choice([None, -1, -2])]


class Snapshots(Locking):
    """A transaction sees a prefix of the log, and the first committer of a key wins."""

    def begin(self, txn):
        txn.sees = {*self.log[: self.rng.randint(self.oldest(txn), len(self.log))]}

    def oldest(self, _txn: Transaction) -> int:
        return max(0, len(self.log) - LAG)

    def visible(self, txn, key):
        return [other for other in self.writers(key) if other in txn.sees]

    def may_write(self, _txn, _key):
        return True

    def may_commit(self, txn):
        return all(txn.sees.issuperset(self.writers(key)) for key in self.validated(txn))

    def validated(self, txn: Transaction) -> set[int]:
        return {*txn.written}


class SessionSnapshots(Snapshots):
    def oldest(self, txn):
        own = [at + 1 for at, other in enumerate(self.log) if other.process == txn.process]
        return max([super().oldest(txn), *own])


class FreshSnapshots(Snapshots):
    def oldest(self, _txn):
        return len(self.log)


class Optimistic(Snapshots):
    """A writer commits only if what it read is still current."""

    def validated(self, txn):
        return txn.read if txn.written else set()


class SessionOptimistic(Optimistic, SessionSnapshots):
    pass


class FreshOptimistic(Optimistic, FreshSnapshots):
    pass


class AtomicReads(Snapshots):
    """A transaction sees any recent commits, with the earlier writers of their keys."""

    def begin(self, txn):
        txn.sees, recent = {*self.log[:-LAG]}, self.log[-LAG:]
        for at, other in reversed([*enumerate(recent)]):
            is_needed = any(t in txn.sees and self.needs(t, other) for t in recent[at + 1 :])
            if is_needed or other.process == txn.process or self.rng.random() < 0.4:
                txn.sees.add(other)

    def needs(self, later: Transaction, earlier: Transaction) -> bool:
        return not later.written.keys().isdisjoint(earlier.written)


class ParallelSnapshots(AtomicReads):
    """It also sees all that these had seen."""

    def needs(self, later, earlier):
        return earlier in later.sees


class LastWriterWins(ParallelSnapshots):
    def validated(self, _txn):
        return set()


_OF_BOTH = {
    "read-uncommitted": DirtyReads,
    "read-atomic": AtomicReads,
    "consistent-view": ParallelSnapshots,
    "snapshot-isolation": Snapshots,
    "strong-session-snapshot-isolation": SessionSnapshots,
    "strong-snapshot-isolation": FreshSnapshots,
    "serializable": Optimistic,
    "strong-session-serializable": SessionOptimistic,
    "strict-serializable": FreshOptimistic,
}
DATABASES = {
    "list-append": {
        **_OF_BOTH,
        "read-committed": LaggingReads,
        "monotonic-view": Locking,
        "repeatable-read": Optimistic,
    },
    "rw-register": {**_OF_BOTH, "read-committed": Locking, "causal": LastWriterWins},
}


def history_of(kind: type[Locking], seed: int, size: int = 300, timeouts: float = 0) -> History:
    """Interleave the steps of five clients. Keys go out of use, so some appends are never read."""
    rng = random.Random(seed)
    database, clock, numbers = kind(rng), count(), count(1)
    keys, writes = rng.choice([5, 12, 30]), rng.choice([0.2, 0.5])
    done: list[Operation] = []

    def step() -> list[Any]:
        key = len(done) // 4 + rng.randrange(keys)
        return ["append", key, next(numbers)] if rng.random() < writes else ["r", key, None]

    def client(process: int) -> Iterator[bool]:
        while len(done) < size:
            begun, steps = next(clock), [step() for _ in range(rng.randint(1, 10))]
            result = yield from _execute(database, Transaction(process), steps)
            while rng.random() < 0.5:  # the answer is on its way
                yield True
            outcome = Outcome.OK if result else Outcome.FAIL
            outcome = Outcome.INFO if rng.random() < timeouts else outcome
            done.append(
                Operation(
                    process=process,
                    session=process,
                    f="txn",
                    argument=steps,
                    result=result if outcome is Outcome.OK else None,
                    outcome=outcome,
                    invoke_index=begun,
                    complete_index=None if outcome is Outcome.INFO else next(clock),
                )
            )
            process += 5 * (outcome is Outcome.INFO)

    clients = [client(process) for process in range(5)]
    while clients:
        if not next(chosen := rng.choice(clients), False):
            clients.remove(chosen)
    return History.of(sorted(done, key=lambda item: item.invoke_index))


def _execute(database: Locking, txn: Transaction, steps: list[list[Any]]):
    """Pause after each step; return the answered steps, or None after an abort."""
    database.begin(txn)
    database.running.append(txn)
    result = []
    for f, key, element in steps:
        if f == "r":
            txn.read.add(key)
            writers = [*database.visible(txn, key), txn]
            result.append([f, key, [item for t in writers for item in t.written.get(key, [])]])
        elif database.may_write(txn, key):
            txn.written.setdefault(key, []).append(element)
            result.append([f, key, element])
        else:
            break
        yield True
    database.running.remove(txn)
    if len(result) < len(steps) or not database.may_commit(txn):
        return None
    database.log.append(txn)
    return result
