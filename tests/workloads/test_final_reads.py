"""The last questions are answered wherever the one node is that answers."""

from dataclasses import replace

import pytest

from splitbrain.core.generator import Context, Event, Invocation, Pending
from splitbrain.core.operation import Outcome
from splitbrain.core.run import Plan
from splitbrain.core.workload import Load
from splitbrain.runs.simulate import simulate
from splitbrain.workloads.final_reads import final_reads

NODES = tuple(f"n{number}" for number in range(7))
LOAD = Load(seed=1, nodes=NODES, concurrency=10, time_limit_s=1.0)


def answered(workers: int, leader: int | None, keys: int, until_empty: bool = False) -> list[int]:
    """Ask workers in turn, the first one first; give by key how often it was asked."""
    requests = [0] * keys
    left = [3] * keys
    generator = final_reads(
        LOAD, (Invocation("read", key) for key in range(keys)), until_empty=until_empty
    )
    while True:
        for worker in range(workers):
            context = Context(0, worker, worker, workers, 0)
            step, generator = generator.step(context)
            if not isinstance(step, Pending):
                break
        else:
            pytest.fail("everybody waits for nothing")
        if step is None:
            return requests
        key = step.key
        assert isinstance(key, int)
        requests[key] += 1
        is_ok = worker % len(NODES) == leader
        left[key] -= is_ok
        event = Event(
            *(worker, worker, "read", key, None, Outcome.OK if is_ok else Outcome.FAIL),
            applied=is_ok and left[key] >= 0,
        )
        generator = generator.update(context, event)


@pytest.mark.parametrize("leader", range(7))
@pytest.mark.parametrize("workers", [7, 10])
def test_each_node_gets_a_read_before_one_gets_it_twice(workers: int, leader: int) -> None:
    for keys in (1, 3, 40):
        assert max(answered(workers, leader, keys)) <= leader + 1


def test_final_reads_end_if_no_node_answers() -> None:
    assert answered(10, None, 3) == [7, 7, 7]
    assert answered(2, None, 3) == [7, 7, 7]


@pytest.mark.parametrize("leader", range(7))
def test_a_queue_is_drained_until_it_is_empty(leader: int) -> None:
    tried = answered(10, leader, 2, until_empty=True)
    assert all(4 <= count <= 4 + 6 for count in tried)


@pytest.mark.parametrize("period", [2, 9])
def test_a_queue_is_drained_although_many_dequeues_fail(period: int) -> None:
    load = replace(LOAD, nodes=NODES[:3])
    generator = final_reads(load, [Invocation("dequeue", 1)], until_empty=True)
    left = 20
    for number in range(50 * period):
        for worker in range(3):
            context = Context(0, worker, worker, 3, 0)
            step, generator = generator.step(context)
            if not isinstance(step, Pending):
                break
        if step is None:
            break
        outcome = Outcome.FAIL if number % period else Outcome.OK
        event = Event(worker, worker, "dequeue", 1, None, outcome, applied=left > 0)
        left -= outcome is Outcome.OK
        generator = generator.update(context, event)
    assert left < 0, "it was not found empty"


def test_who_has_few_nodes_still_tries_a_few_times() -> None:
    generator = final_reads(replace(LOAD, nodes=NODES[:1]), [Invocation("read", 1)])
    tries = 0
    context = Context(0, 0, 0, 1, 0)
    while (step := generator.step(context))[0] is not None:
        tries += 1
        generator = step[1].update(context, Event(0, 0, "read", 1, None, Outcome.FAIL))
    assert tries == 5


def asked_nodes(
    answering: set[int],
    everywhere: int,
    keys: int = 3,
    newer: frozenset[int] | set[int] = frozenset(),
) -> dict[int, list[int]]:
    """Return by key which nodes answered, where only some do."""
    generator = final_reads(
        LOAD, (Invocation("read", key) for key in range(keys)), everywhere=everywhere
    )
    answers: dict[int, list[int]] = {key: [] for key in range(keys)}
    idle = 0
    while idle <= 10:
        for worker in range(10):
            step, generator = generator.step(Context(0, worker, worker, 10, 0))
            if step is None:
                return answers
            if isinstance(step, Pending):
                idle += 1
                continue
            idle, node = 0, worker % len(NODES)
            assert isinstance(step.key, int)
            if node in answering:
                answers[step.key].append(node)
            outcome = Outcome.OK if node in answering else Outcome.FAIL
            generator = generator.update(
                Context(0, worker, worker, 10, 0),
                Event(worker, worker, "read", step.key, None, outcome, result=1 + (node in newer)),
            )
    pytest.fail("everybody waits for nothing")


def test_the_last_keys_are_read_at_every_node() -> None:
    answers = asked_nodes(set(range(7)), everywhere=2)
    assert [len({*nodes}) for nodes in answers.values()] == [7, 7, 1]


def test_who_holds_the_newest_value_has_the_last_word() -> None:
    newest = asked_nodes(set(range(7)), everywhere=1, keys=1, newer={2})[0]
    assert sorted(newest[:-1]) == [*range(7)]
    assert newest[-1] == 2


def test_where_one_node_answers_it_answers_twice() -> None:
    assert asked_nodes({4}, everywhere=3) == {0: [4, 4], 1: [4, 4], 2: [4, 4]}


@pytest.mark.parametrize(("recovers", "left"), [(True, [0, 0]), (False, [3, 0])])
def test_a_queue_is_not_given_up_while_others_are_being_emptied(recovers, left):
    """Its dequeues may conflict with theirs, as those of serializable transactions do."""
    load, elements = replace(LOAD, nodes=("n1",)), [3, 100]
    generator = final_reads(load, [Invocation("dequeue", key) for key in (0, 1)], until_empty=True)
    contexts = [Context(0, worker, worker, 2, 0) for worker in (0, 1)]
    while True:
        steps = []
        for context in contexts:
            step, generator = generator.step(context)
            steps += [(context, step)] if isinstance(step, Invocation) else []
        if not steps:
            break
        for context, step in steps:
            fails = step.key == 0 and (elements[1] > 0 or not recovers)
            applied = not fails and elements[step.key] > 0
            elements[step.key] -= applied
            outcome = Outcome.FAIL if fails else Outcome.OK
            event = Event(context.worker, 0, "dequeue", step.key, None, outcome, applied=applied)
            generator = generator.update(context, event)
    assert elements == left


@pytest.mark.thorough
def test_every_one_of_many_keys_is_read() -> None:
    assert answered(10, 0, 2500) == [1] * 2500
    assert all(1 <= count <= 4 for count in answered(10, 3, 2500))


def test_a_failed_read_is_repeated_before_most_other_keys_of_a_long_run() -> None:
    """The phase has a time limit, which may end it before all keys are read."""
    generator = final_reads(LOAD, (Invocation("read", key) for key in range(5000)))
    keys = []
    for number in range(2000):
        worker = number % LOAD.concurrency
        context = Context(0, worker, worker, LOAD.concurrency, 0)
        step, generator = generator.step(context)
        assert isinstance(step, Invocation)
        keys.append(step.key)
        outcome = Outcome.OK if number else Outcome.FAIL
        event = Event(worker, worker, "read", step.key, None, outcome)
        generator = generator.update(context, event)
    assert keys.count(0) == 2


def test_long_runs_have_more_time_for_final_reads(monkeypatch) -> None:
    monkeypatch.setattr("splitbrain.engine.controller.final.final_phase.FINAL_LIMIT_S", 1e-6)
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=1, nemeses=())
    plan = replace(plan, time_limit_s=30.0, rate_hz=5.0, parameters={"ops_per_key": 3})
    evidence = simulate(plan).evidence
    (start,) = (index for index, phase in evidence.phases if phase.name == "final")
    read = {one.key for one in evidence.history if one.invoke_index > start}
    assert read == {one.key for one in evidence.history}
