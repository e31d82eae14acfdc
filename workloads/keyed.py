"""The base of workloads over keys: typed parameters, and a read of every key at the end.

A subclass of `KeyedWorkload` supplies its operations, and names its checker or a consistency level.
Most build their operations with `key_by_key`, which splits the workers into groups that each share
one key. After a number of operations, called a turn, a group moves on to another key. That keeps
each key's history short enough to check. Old keys may return for short turns, so that data written
before a fault is used again after it.

For example, with twelve workers and two keys at a time, six workers share "set/0" and six share
"set/1". The group that finishes its turn first moves on to another set, while the other continues.

A workload has up to three groups of checkers. `judges` returns the main ones, which check the
history. `make_final_checker` may add one that looks for lost or diverged data in the final reads.
`Stats` enforces the *floor*, the number of operations that must succeed for a valid verdict.

The class `Keyed` has nothing to do with the keys of the data: it is a source of seeded randomness.
"""

import math
from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Annotated, ClassVar

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.options import options_of
from splitbrain.core.plugin import list_user_defined_names
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import MOST_CONTENDERS, Floor, Load
from splitbrain.generators.base import Numbered
from splitbrain.generators.keys import independent_keys
from splitbrain.generators.limits import time_limit
from splitbrain.generators.old_keys import KeySets
from splitbrain.generators.timing import in_bursts, rate
from splitbrain.workloads.final_reads import KEYS_READ_AT_EVERY_NODE, final_reads
from splitbrain.workloads.shared.standard_checkers import (
    is_register_level,
    level_checkers,
    load_checker,
    make_eventual_checker,
)
from splitbrain.workloads.shared.workload import Workload

WORKER_RATE_HZ = 100.0
"""Default operations per second and worker: a high load that does not saturate the system."""
UNKNOWN_LIMIT = 2
"""Default number of operations of unknown outcome after which a key is retired."""
LEAST_WORKERS_PER_KEY = 4
"""By default at least this many workers share a key, since some races need more than two."""
FIRST_BRIEF_KEY = 4
"""The number of the first key that may get only short turns. The keys before it get
full turns, because they may be the only ones that a short or slow run reaches."""


_DATA_TYPE_MEMBERS = frozenset({"checker", "judges", "vocabulary", "final"})
"""A user's subclass that replaces one of these may have another data type than its parent."""
_WRITES = frozenset({"add", "enqueue", "send", "write"})
"""The operations to which `mix_by_weight` gives a value to write."""

Count = Annotated[int, msgspec.Meta(ge=0)]
Positive = Annotated[int, msgspec.Meta(ge=1)]


def read_at_every_node(load: Load, reads: Iterable[Invocation]) -> Generator:
    """Return these final reads, of which the first `KEYS_READ_AT_EVERY_NODE` go to every node."""
    return final_reads(load, reads, everywhere=KEYS_READ_AT_EVERY_NODE)


class KeyParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of workloads that use a few keys at a time, one after another."""

    ops_per_key: Positive = 100
    """Operations before the next key is used. An old key gets a twelfth as many at a time."""
    concurrent_keys: Count = 0
    """Keys in use at a time; with 0, each gets two clients at every node."""

    @property
    def keys(self) -> tuple[int, int]:
        """The keys in use at a time and the operations per key, as `key_by_key` takes them."""
        return self.concurrent_keys, self.ops_per_key


class KeyedWorkload[P: msgspec.Struct](Workload, ABC):
    """The base class of workloads that read and change values by key.

    After healing every key that was used is read, the last used first, since these were in use
    during the last faults; a read that is not OK is tried at other nodes.
    """

    parameters: type[P]
    """The struct of its parameters, with their defaults."""
    checker: ClassVar[str | None] = None
    """`module:Name` of the checker of the history; importing it is slow. By default, the checker of
    registers for the level."""
    checks_sessions: ClassVar[bool] = False
    """Whether the four session guarantees are checked besides the level."""
    checker_parameters: ClassVar[tuple[str, ...]] = ()
    """The parameters that the checker gets."""
    read_everywhere: ClassVar[int] = 0
    """How many keys, at least, are read at every node at the end. With 0, `read_at_every_node`
    decides that."""
    # So many operations must succeed during the faults, and after them.
    floor = Floor(during=10, after=1)
    needs_contention = True

    @abstractmethod
    def operations(self, load: Load, parameters: P, rng: Keyed) -> Generator:
        """Return the operations to run during the faults; rng: the workload's own randomness."""

    def judges(self, parameters: P) -> Sequence[Checker]:
        """Return the main checkers: the one that `checker` names, or those of the level."""
        if self.checker is None:
            # `level_parameter` names the parameter that holds the consistency level.
            assert self.level_parameter is not None
            level = getattr(parameters, self.level_parameter)
            return level_checkers(level, sessions=self.checks_sessions)
        values = {name: getattr(parameters, name) for name in self.checker_parameters}
        return [load_checker(self.checker, values)]

    def make_final_checker(self, load: Load) -> Checker | None:
        """Return a checker of lost and diverged data, if the main checkers would miss those."""
        level = self.level(load)
        has_registers = self.checker is None and is_register_level(level)
        if not has_registers:
            return None
        # The check for linearizability covers the final reads too.
        if level in ("linearizable", "strong"):
            return None
        return make_eventual_checker(level)

    def setup(self, load: Load) -> Generator | None:
        """Check the parameters; nothing needs to be written first.

        Raises: UsageError naming the invalid parameter.
        """
        self.main(load)  # building the generator validates the parameters
        return None

    def main(self, load: Load) -> Generator:
        operations = self.operations(
            load, self.read_parameters(load), Keyed.of(load.seed, self.name)
        )
        return time_limit(operations, load.time_limit_s)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return a read of every key, the last used first.

        One answer is enough for a key, except for the first few, which every node is asked for. A
        workload that sets `read_everywhere` may get that for all its keys.
        """
        reads = (Invocation("read", key) for key in reversed(keys))
        if not self.read_everywhere:
            return read_at_every_node(load, reads)
        # A checker of the final state compares the nodes, so every key must be read at all of them.
        reads_all_keys = load.reads_all_everywhere or bool(self._choose_final_checkers(load))
        return final_reads(
            load, reads, everywhere=len(keys) if reads_all_keys else self.read_everywhere
        )

    def checkers(self, load: Load) -> Sequence[Checker]:
        """Return the workload's own checkers, and the statistics that enforce the floor."""
        from splitbrain.checkers.every_run.stats import Stats  # noqa: PLC0415 - slow import

        floor = self.floor
        return [
            *self.judges(self.read_parameters(load)),
            *self._choose_final_checkers(load),
            Stats(floor_during=floor.during, floor_after=floor.after),
        ]

    def _choose_final_checkers(self, load: Load) -> Sequence[Checker]:
        """Return the checker of the final state if this load should have one, or an empty list."""
        has_eventual_registers = self.checker is None and self.level(load) == "eventual"
        # The parent's final checker might not fit a user's subclass with another data type.
        keeps_data_type = _DATA_TYPE_MEMBERS.isdisjoint(list_user_defined_names(self))
        may_check = has_eventual_registers or keeps_data_type
        checker = self.make_final_checker(load) if may_check else None
        return [] if checker is None else [checker]

    def level(self, load: Load) -> str | None:
        if self.level_parameter is None:
            return None
        level = getattr(self.read_parameters(load), self.level_parameter)
        return None if level is None else str(level)

    def read_parameters(self, load: Load) -> P:
        """Return the parameters of a load.

        Raises: UsageError naming the invalid parameter.
        """
        owner = f"the workload {self.name}"
        return options_of(self.parameters, load.params, owner=owner, word="parameter")


def mix_by_weight(**weights: int) -> Callable[[Keyed, int], Generator]:
    """Return a function for `key_by_key` that makes operations chosen by weight.

    Operations that write get their number as its argument, so each value is written once.
    """
    functions = (*weights,)
    cumulative_weights = (*accumulate(weights.values()),)

    def make(rng: Keyed, _: int) -> Generator:
        def make_operation(number: int) -> Invocation:
            # Draw a point below the total weight, and find its range. `number` labels the draw.
            point = rng.integer(cumulative_weights[-1], number)
            f = functions[bisect_right(cumulative_weights, point)]
            return Invocation(f, None, number if f in _WRITES else None)

        return Numbered(make_operation)

    return make


def at_rate(
    operations: Generator,
    load: Load,
    rng: Keyed,
    worker_rate_hz: float = WORKER_RATE_HZ,
    *,
    group_size: int | None = None,
) -> Generator:
    """Spread operations at the load's rate, or by default at `worker_rate_hz` for each worker.

    If the load is `contended`, workers start their operations in bursts, so that
    they overlap.

    group_size: how many neighbouring workers share a key, if not all do.
    """
    hz = load.rate_hz or worker_rate_hz * load.concurrency
    rate_rng = rng.child("rate")
    if not load.contended:
        return rate(operations, hz, rate_rng)
    return in_bursts(operations, hz, rate_rng, nodes=len(load.nodes), group_size=group_size)


def key_by_key(
    load: Load,
    rng: Keyed,
    name: str,
    keys: tuple[int, int],
    make: Callable[[Keyed, int], Generator] | Mapping[str, int],
    *,
    prefix: str | None = None,
    unknown_limit: int | None = UNKNOWN_LIMIT,
    worker_rate_hz: float = WORKER_RATE_HZ,
    are_registers: bool = False,
    may_return: bool = True,
) -> Generator:
    """Return the operations that `make` returns for each key, a few keys at a time.

    rng: the workload's randomness.
    name: the word for a key, such as "cart". It also labels the keys' randomness.
    make: takes a key's randomness and number, and returns its generator. It may also be a mapping
        from operation names to weights.
    keys: a pair of how many keys are in use at once, and how many operations make a turn. If the
        first is 0, `_choose_key_count` decides.
    prefix: the text before a key's number, as in "cart/7". It defaults to `name`. If it is empty,
        the keys are plain numbers.
    unknown_limit: how many operations of unknown outcome retire a key, or None for no limit.
    are_registers: whether writes replace values. An old key is then read first, since a write
        would hide that its value was lost. Some keys are also brief; see `gets_short_turns`.
    may_return: whether an old key may get further turns. Its generator must then be able to
        continue with other workers.

    Raises: UsageError for more keys than workers.
    """
    concurrent_keys, operations_per_key = keys
    if concurrent_keys > load.concurrency:
        raise UsageError(f"{concurrent_keys} concurrent keys need as many workers")
    concurrent_keys = concurrent_keys or _choose_key_count(load)
    group_size = max(1, load.concurrency // concurrent_keys)

    key_prefix = name if prefix is None else prefix
    make_generator = mix_by_weight(**make) if isinstance(make, Mapping) else make
    operations = independent_keys(
        lambda number, _key: make_generator(rng.child(name, number), number),
        group_size=group_size,
        operations_per_key=operations_per_key,
        unknown_limit=operations_per_key if unknown_limit is None else unknown_limit,
        make_key=lambda number: f"{key_prefix}/{number}" if key_prefix else number,
        # This randomness decides when old keys are used again. With None they never are.
        returns=rng.child("old keys") if may_return else None,
        is_brief=gets_short_turns if may_return and are_registers else None,
        reads_first=are_registers,
        kept_keys=load.kept_keys if may_return else 0,
    )
    return at_rate(operations, load, rng, worker_rate_hz, group_size=group_size)


def gets_short_turns(number: int) -> bool:
    """Return whether the nth register gets only short turns, so that a run uses more keys.

    From `FIRST_BRIEF_KEY` on, two of every three keys are brief.
    """
    return number >= FIRST_BRIEF_KEY and number % 3 != 0


def make_key_sets(rng: Keyed, operations_per_set: int) -> KeySets:
    """Return which set of keys each operation uses. rng: the workload's randomness."""
    return KeySets(operations_per_set, rng.child("old keys"))


def _choose_key_count(load: Load) -> int:
    """Return how many keys are in use at a time, so that each has two workers at every node.

    If that puts more than `MOST_CONTENDERS` workers on a key, its history is too hard to check.
    More keys are then used, as long as each keeps one worker at every node. For example, twelve
    workers on three nodes use two keys, or four if the load is not `contended`.
    """
    workers = load.concurrency
    nodes = len(load.nodes)
    keys_if_one_worker_per_node = max(1, workers // nodes)
    if not load.contended:
        return keys_if_one_worker_per_node

    keys_if_two_workers_per_node = workers // max(2 * nodes, LEAST_WORKERS_PER_KEY)
    fewest_checkable = math.ceil(workers / MOST_CONTENDERS)
    return min(keys_if_one_worker_per_node, max(keys_if_two_workers_per_node, fewest_checkable))
