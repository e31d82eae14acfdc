"""Independent keys: each group of workers uses its own key, one key after another.

Many short histories are much cheaper to check than one long one. So a group uses a key only for a
limited number of operations, which is called a turn. Afterwards the key may rest in `OldKeys`, and
later return as an old key for a shorter turn, possibly with another group.

For example, with four workers in groups of two, and 60 operations for each key:

    workers 0 and 1:  key 0 (60 operations), key 2 (60), key 1 again (5), ...
    workers 2 and 3:  key 1 (60 operations), key 3 (60), key 4 (60), ...

A generator never changes: `step` and `update` return its next state. Both run for every operation,
so they avoid calls of helpers.
"""

from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation
from splitbrain.core.operation import Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.generators.base import DONE, Step
from splitbrain.generators.old_keys import OldKeys, short_turn

EMPTY_KEYS_LIMIT = 1000


class KeyState(msgspec.Struct, frozen=True):
    """The state of one key, while a group of workers uses it or while it rests."""

    key: Value
    generator: Generator
    operations_left: int
    """The operations that remain of this turn."""
    unknown_count: int = 0
    """Operations of unknown outcome, in all turns of the key."""
    is_old: bool = False
    first_reads_left: int = 0
    """With `reads_first`, an old key's turn begins with extra reads, until one of them succeeds.
    This is the number of such reads that may still be tried."""

    def is_of_key(self, key: Value) -> bool:
        """Return whether this is the state of that key. Types count, since Python has 1 == True."""
        return self.key == key and type(self.key) is type(key)


class KeyRules(msgspec.Struct, frozen=True):
    """Which keys there are, which operations each gets, and when its turn ends.

    A turn ends after `operations_per_key` operations, or fewer for an old key. A key is retired for
    good after `unknown_limit` operations of unknown outcome (each is concurrent with everything
    after it, which makes histories expensive to check), or once its generator is exhausted.
    """

    make_key: Callable[[int], Value]
    """Returns the nth key, None when there are no more."""
    make: Callable[[int, Value], Generator]
    """Returns the generator of a key, whose operations are sent to that key."""
    group_size: int
    operations_per_key: int
    unknown_limit: int
    is_brief: Callable[[int], bool] | None = None
    """Returns whether even the first turn of the nth key is short."""
    reads_first: bool = False
    """Whether an old key is read first, since a write would hide what has happened to it."""
    kept_keys: int = 0
    """So many keys, from the first on, get one short turn and never return."""

    def is_turn_over(self, state: KeyState) -> bool:
        """Return whether the current turn of a key is over."""
        return state.operations_left <= 0 or state.unknown_count >= self.unknown_limit

    def open_new_key(self, number: int, context: Context) -> tuple[KeyState | None, int]:
        """Open the key with this number, or a later one if its generator has no operations.

        Return the state of that key (None if there are no more keys), and the next unused number.
        Raises: ContractError when `EMPTY_KEYS_LIMIT` keys in a row have no operations.
        """
        full_turn = self.operations_per_key
        for key_number in range(number, number + EMPTY_KEYS_LIMIT):
            key = self.make_key(key_number)
            if key is None:
                return None, key_number
            generator = self.make(key_number, key)
            first_step, _ = generator.step(context)
            if first_step is not None:
                is_brief = self.is_brief is not None and self.is_brief(key_number)
                is_kept = key_number < self.kept_keys
                operations = short_turn(full_turn) if is_brief or is_kept else full_turn
                return KeyState(key, generator, operations), key_number + 1
        raise ContractError(f"{EMPTY_KEYS_LIMIT} keys in a row had no operations")

    def swap_for_old_key(
        self, ended: KeyState | None, old: OldKeys[KeyState] | None
    ) -> tuple[KeyState | None, OldKeys[KeyState] | None]:
        """Put the key of an ended turn to rest, and take an old key whose rest is over.

        Returns the state for that key's new turn (None if there is none), and the remaining old
        keys.
        """
        if old is None:  # each key has only one turn
            return None, None

        kept = map(self.make_key, range(self.kept_keys))
        if ended is not None and ended.unknown_count < self.unknown_limit and ended.key not in kept:
            old = old.after_turn(ended, was_first=not ended.is_old)
        returning, old = old.take()
        if returning is None or returning.unknown_count >= self.unknown_limit:
            return None, old

        new_turn = replace(
            returning,
            operations_left=short_turn(self.operations_per_key),
            is_old=True,
            first_reads_left=self.group_size if self.reads_first else 0,
        )
        return new_turn, old


class IndependentKeys(msgspec.Struct, frozen=True):
    """Workers in groups of equal size; each group uses one key until its turn ends.

    Workers that are left over belong to the last group.
    """

    rules: KeyRules
    next_number: int = 0
    """The number of the next new key."""
    states: tuple[KeyState | None, ...] = ()
    """For each group, its current key or None. The tuple is empty before the first step."""
    old: OldKeys[KeyState] | None = None
    """The resting keys; None if each key has only one turn."""

    def step(self, context: Context) -> Step:
        rules = self.rules
        states = self.states
        next_number = self.next_number
        old = self.old
        if not states:
            group_count = context.workers // rules.group_size or 1
            states = (None,) * group_count

        # Leftover workers join the last group. Using `min` would make an operation 2 % slower.
        group = context.worker // rules.group_size
        if group >= len(states):
            group = len(states) - 1
        state = states[group]

        # Find a key that has a step: the current one, or else an old one, or else a new one.
        while True:
            if state is None or rules.is_turn_over(state):
                state, old = rules.swap_for_old_key(state, old)
                if state is None:
                    state, next_number = rules.open_new_key(next_number, context)
                if state is None:
                    return self._finish_group(states, group, next_number)
            step, generator = state.generator.step(context)
            if step is not None:
                break
            state = None  # the key's generator is exhausted, so the key never returns

        key = state.key
        operations_left = state.operations_left
        first_reads_left = state.first_reads_left
        if first_reads_left:
            # Read the old key first. The generator keeps its state, and so offers its step again.
            step = Invocation("read", key)
            generator = state.generator
            first_reads_left -= 1
        elif type(step) is Invocation:
            step = Invocation(step.f, key, step.argument, step.at_ns)
            operations_left -= 1

        new_states = [*states]
        new_states[group] = KeyState(
            key, generator, operations_left, state.unknown_count, state.is_old, first_reads_left
        )
        return step, IndependentKeys(rules, next_number, (*new_states,), old)

    def update(self, context: Context, event: Event) -> Generator:
        rules = self.rules
        states = self.states
        group = event.worker // rules.group_size
        if group >= len(states):
            group = len(states) - 1
        state = states[group] if states else None

        is_unknown = event.outcome is Outcome.INFO
        if state is None or not state.is_of_key(event.key):
            return self._with_late_unknown(event.key) if is_unknown else self

        generator = state.generator.update(context, event)
        if generator is state.generator and not is_unknown and not state.first_reads_left:
            return self

        unknown_count = state.unknown_count + 1 if is_unknown else state.unknown_count
        first_reads_left = 0 if event.outcome is Outcome.OK else state.first_reads_left
        new_states = [*states]
        new_states[group] = KeyState(
            state.key,
            generator,
            state.operations_left,
            unknown_count,
            state.is_old,
            first_reads_left,
        )
        return IndependentKeys(rules, self.next_number, (*new_states,), self.old)

    def _with_late_unknown(self, key: Value) -> Generator:
        """Count an unknown outcome that arrived after the turn of its key had ended.

        By now the key may be resting, or in use by another group.
        """
        if self.old is None:
            return self

        def count_unknown(state: KeyState) -> KeyState:
            if not state.is_of_key(key):
                return state
            return replace(state, unknown_count=state.unknown_count + 1)

        states = tuple(None if state is None else count_unknown(state) for state in self.states)
        return replace(self, states=states, old=self.old.map_keys(count_unknown))

    def _finish_group(
        self, states: tuple[KeyState | None, ...], group: int, next_number: int
    ) -> Step:
        """Return the step of a group that has run out of keys: wait until all groups are done.

        From now on, no old key returns.
        """
        states = (*states[:group], None, *states[group + 1 :])
        if all(state is None or self.rules.is_turn_over(state) for state in states):
            return None, DONE
        return PENDING, IndependentKeys(self.rules, next_number, states)


def independent_keys(
    make: Callable[[int, Value], Generator],
    *,
    group_size: int,
    operations_per_key: int,
    unknown_limit: int = 2,
    make_key: Callable[[int], Value] = lambda number: number,
    returns: Keyed | None = None,
    is_brief: Callable[[int], bool] | None = None,
    reads_first: bool = False,
    kept_keys: int = 0,
) -> Generator:
    """Return a generator of operations on independent keys, one key per group of workers at a time.

    The parameter `returns` is the source of randomness that decides when groups go back to old
    keys, whose generators then continue. If it is None, each key has only one turn. `KeyRules`
    describes the other parameters.

    Raises: UsageError unless group_size, operations_per_key and unknown_limit are positive.
    """
    if min(group_size, operations_per_key, unknown_limit) < 1:
        raise UsageError("the size of a group and the limits of a key must be at least 1")
    rules = KeyRules(
        make_key,
        make,
        group_size,
        operations_per_key,
        unknown_limit,
        is_brief,
        reads_first,
        kept_keys,
    )
    return IndependentKeys(rules, old=None if returns is None else OldKeys(returns))
