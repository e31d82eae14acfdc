"""New names for the keys of a workload: the system sees them, and the workload does not."""

from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.core.client import Ok
from splitbrain.core.evidence import from_history
from splitbrain.core.generator import Event, Invocation
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome
from splitbrain.core.workload import Load
from splitbrain.generators import simulate
from splitbrain.workloads.shared.derived import KeyRenaming, NewKeys, Renamed

NAMES = KeyRenaming(1_000_000)


@pytest.mark.parametrize(
    ("key", "named"), [(3, 1_000_003), ("lock/3", "lock/3-1000000"), (None, None), (True, True)]
)
def test_a_name_is_changed_and_given_back(key, named):
    assert NAMES.rename_key(key) is named or NAMES.rename_key(key) == named
    assert NAMES.restore_key(named) == key


class RecordingGenerator:
    """A generator that records the events that it receives."""

    def __init__(self, *steps):
        self.steps, self.events = [*steps], []

    def step(self, _):
        return self.steps.pop(0), self

    def update(self, _, event):
        self.events.append(event)
        return self


def test_transactions_have_new_keys_and_their_generator_sees_the_original_ones():
    seen_events = RecordingGenerator(Invocation("txn", None, [["r", 3, None], ["append", 4, 7]]))
    step, after = Renamed(seen_events, NAMES).step(None)
    assert step.argument == [["r", 1_000_003, None], ["append", 1_000_004, 7]]
    result = [["r", 1_000_003, [1]], ["append", 1_000_004, 7]]
    after.update(None, Event(0, 0, "txn", None, step.argument, Outcome.OK, result))
    assert seen_events.events[0].argument == [["r", 3, None], ["append", 4, 7]]
    assert seen_events.events[0].result == [["r", 3, [1]], ["append", 4, 7]]


class Data:
    """Registers, sets and lists, which outlive a run."""

    def __init__(self):
        self.values = {}

    def __call__(self, invocation, rng):
        return self.perform(invocation.f, invocation.key, invocation.argument), rng.integer(10**6)

    def perform(self, f, key, argument):
        if f == "txn":
            return Ok([[f, key, self.perform(f, key, value).value] for f, key, value in argument])
        if f in ("read", "r"):
            return Ok(self.values.get(key))
        if f == "cas":
            old, argument = argument
            if self.values.get(key) != old:
                return Ok(applied=False)
        if f in ("add", "append"):
            self.values[key] = [*self.values.get(key, []), argument]
        else:
            self.values[key] = argument
        return Ok(argument)


def verdict(workload, data, seed):
    """Perform the main phase and the final reads, and judge what was done in them."""
    load = Load(seed=seed, nodes=("a", "b"), concurrency=4, time_limit_s=1.0, rate_hz=500.0)
    main = simulate(workload.main(load), workers=4, answer=data).operations
    keys = [*dict.fromkeys(item.key for item in main)]
    final = simulate(workload.final(load, keys), workers=4, answer=data).operations
    later = [
        replace(
            item,
            invoke_index=item.invoke_index + 10**6,
            complete_index=item.complete_index + 10**6,
            start_ns=item.start_ns + 10**10,
            end_ns=item.end_ns + 10**10,
        )
        for item in final
    ]
    judge = workload.checkers(load)[0]
    return judge.check(from_history(History.of([*main, *later])))


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["register", "set", "list-append"])
def test_what_earlier_runs_left_is_not_taken_for_a_defect(name):
    original, data = catalog.workload(name), Data()
    assert verdict(original, data, seed=1).valid
    assert not verdict(original, data, seed=2).valid
    assert verdict(NewKeys(original, NAMES), data, seed=3).valid
