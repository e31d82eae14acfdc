"""Porcupine and the searches in Python agree with a brute force written from the definition."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from math import inf
from typing import Any

import pytest
from disguise import bare, disguised
from hypothesis import given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.registers.linearizability.anomaly import anomaly
from splitbrain.checkers.registers.linearizability.encoding import Encoder
from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.longest_order import replay_on_register
from splitbrain.checkers.registers.linearizability.register_search import Allowance
from splitbrain.checkers.registers.linearizability.searches import search_partition
from splitbrain.checkers.registers.models import model_named
from splitbrain.checkers.registers.porcupine.process import Answer, Request, ask_porcupine
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

VALUES = (None, 1, 2, 3)


def longer(now: Any, item: Any) -> Any:
    """Append to a string or a list."""
    return (now or "") + item if isinstance(item, str) else [*(now or []), item]


def random_history(
    rng: random.Random, functions: tuple[str, ...], key: int, initial: Any
) -> list[Operation]:
    """Generate a few operations that overlap at random, each by its own process.

    About half of the results come from a correct object, so that legal and illegal histories are
    both common.
    """
    count = rng.randint(1, 5)
    positions = rng.sample(range(2 * count), 2 * count)
    now: Any = initial
    rows = []
    spans = [sorted(positions[2 * i : 2 * i + 2]) for i in range(count)]
    for number, (begin, end) in enumerate(sorted(spans, key=sum)):
        f = rng.choice(functions)
        outcome = rng.choice([Outcome.OK] * 5 + [Outcome.INFO, Outcome.FAIL])
        is_wrong = rng.randint(0, 3) == 0
        argument, result, applied = None, None, True
        if f == "read":
            result = random_value(rng, functions, initial) if is_wrong else now
            applied = rng.randint(0, 7) > 0
        elif f == "cas":
            argument = [
                random_value(rng, functions, initial),
                random_value(rng, functions, initial),
            ]
            applied = (argument[0] == now) != is_wrong
            now = argument[1] if applied and outcome is Outcome.OK else now
        else:
            argument = (
                random_item(rng, initial)
                if f == "append"
                else random_value(rng, functions, initial)
            )
            applied = outcome is not Outcome.OK or not is_wrong
            if (
                applied
                and outcome is not Outcome.FAIL
                and not (outcome is Outcome.INFO and is_wrong)
            ):
                now = longer(now, argument) if f == "append" else argument
        rows.append(
            Operation(
                process=key * 100 + number,
                session=key * 100 + number,
                key=key,
                f=f,
                outcome=outcome,
                invoke_index=key * 1000 + begin,
                complete_index=key * 1000 + end
                if outcome is not Outcome.INFO or is_wrong
                else None,
                argument=argument,
                result=result if outcome is Outcome.OK else None,
                applied=applied if outcome is Outcome.OK else True,
            )
        )
    return rows


def random_value(rng: random.Random, functions: tuple[str, ...], initial: Any) -> Any:
    """Return a value of a key: with appends it is a list or a string, and null if empty."""
    if "append" not in functions:
        return rng.choice(VALUES)
    length = rng.randint(1, 3)
    if isinstance(initial, str):
        return "".join(rng.choices("ab", k=length))
    return rng.choice([None, [random_item(rng, initial) for _ in range(length)]])


def random_item(rng: random.Random, initial: Any) -> Any:
    """Return a value to append."""
    if isinstance(initial, str):
        return "".join(rng.choices("ab", k=rng.randint(1, 2)))
    return rng.randint(1, 3)


def odd(batch: Sequence[list[Operation]], initial: Any) -> tuple[list[list[Operation]], Any]:
    """Return the same histories and initial value with odd values and keys."""
    rows = [operation for history in batch for operation in history]
    changed, start = disguised(rows, initial)
    left = iter(changed)
    return [[next(left) for _ in history] for history in batch], start


def batches(functions: tuple[str, ...], initial: Any) -> st.SearchStrategy[list[list[Operation]]]:
    """Return many histories, one per key, for one call of the helper.

    Hypothesis chooses only a seed, since drawing each field costs more than all the searches.
    """
    return st.randoms(use_true_random=True).map(
        lambda rng: [random_history(rng, functions, key, initial) for key in range(12)]
    )


def both_searches(
    batch: Sequence[Sequence[Operation]], initial: Any, model_name: str
) -> Iterator[tuple[Any, Answer]]:
    """Yield each key of the batch with the answer on which Porcupine and our search agree."""
    history = History.of(operation for rows in batch for operation in rows)
    model = model_named(model_name, history, initial)
    encoder = Encoder(model)
    keys = [encoder.encode(key, part, initial) for key, part in history.by_key()]
    assert not [item.problem for item in keys if item.problem]
    request = Request(
        time_limit_ms=60_000,
        memory_limit_bytes=2**30,
        partitions=[item.partition for item in keys],
        tokens=encoder.tokens,
    )
    for key, theirs in zip(keys, ask_porcupine(request).partitions, strict=True):
        own = search_partition(
            key.partition, encoder.tokens, Allowance(until_s=inf, memory_bytes=2**30)
        )
        for field in ("answer", "culprit", "checked"):
            assert getattr(own, field) == getattr(theirs, field), list(key.history)
        if own.answer == "illegal":
            *order, culprit = (key.history[key.rows[row]] for row in (*own.linearized, own.culprit))
            legal = replay_on_register(order, culprit, key.model, initial)
            assert legal.earlier + len(legal.steps) == len(order) >= own.checked
        yield key, own


MODELS = [
    ("register", ("read", "write"), None),
    ("cas-register", ("read", "write", "cas"), None),
    ("cas-register", ("read", "write", "cas"), 1),
    ("cas-register", ("read", "cas"), 2),
    ("keyed-store", ("read", "append"), None),
    ("keyed-store", ("read", "append"), [1]),
    ("keyed-store", ("read", "append"), ""),
    ("keyed-store", ("read", "write", "append"), "a"),
    ("keyed-store", ("read", "write", "cas", "append"), None),
]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("model_name", "functions", "initial"), MODELS)
def test_both_searches_agree_with_brute_force(explained, model_name, functions, initial):
    seen = set()

    @given(batches(functions, initial))
    def agree(batch):
        expected = [explained(rows, initial) for rows in batch]
        answers = [answer.answer for _, answer in both_searches(*odd(batch, initial), model_name)]
        assert answers == ["ok" if legal else "illegal" for legal in expected]
        seen.update(expected)

    agree()
    assert seen == {True, False}


@pytest.mark.thorough
@pytest.mark.parametrize(("model_name", "functions", "initial"), MODELS)
def test_python_search_agrees_with_brute_force(explained, model_name, functions, initial):
    @given(batches(functions, initial))
    def agree(batch):
        changed, start = odd(batch, initial)
        for rows, plain in zip(changed, batch, strict=True):
            model = model_named(model_name, History.of(rows), start)
            assert linearizable(rows, model, start, Budget(100_000)) is explained(plain, initial)

    agree()


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("model_name", "functions", "initial"), MODELS)
def test_operations_of_an_anomaly_have_no_linearization(explained, model_name, functions, initial):
    names = set()

    @given(batches(functions, initial))
    def proves(batch):
        changed, start = odd(batch, initial)
        answers = both_searches(changed, start, model_name)
        for rows, (encoded, answer) in zip(batch, answers, strict=True):
            if answer.answer == "illegal":
                found = anomaly(encoded, answer, start, Phrases())
                assert found.operations
                assert not explained(bare(found.operations, rows), initial), found
                names.add(found.name)

    proves()
    assert names


@pytest.mark.thorough
def test_culprit_ends_the_shortest_illegal_prefix(explained):
    @given(batches(("read", "write", "cas"), None))
    def ends(batch):
        for encoded, answer in both_searches(batch, None, "cas-register"):
            if answer.answer != "illegal":
                continue
            culprit = encoded.history[encoded.rows[answer.culprit]]
            assert not explained(known_at(encoded.history, culprit.complete_index), None)
            before = [
                o.complete_index
                for o in encoded.history
                if o.outcome is Outcome.OK
                and (o.applied or o.f == "cas")  # any other refusal says nothing
                and o.complete_index < culprit.complete_index
            ]
            if before:
                assert explained(known_at(encoded.history, max(before)), None)
            assert answer.checked == len(before)

    ends()


def known_at(history: History, end: int) -> list[Operation]:
    """Return the history as it was known at an index."""
    cut = []
    for o in history:
        if o.invoke_index >= end:
            continue
        if o.complete_index is not None and o.complete_index > end and o.outcome is Outcome.OK:
            if o.f == "read" or not o.applied:
                continue
            o = replace(o, outcome=Outcome.INFO, complete_index=None)
        cut.append(o)
    return cut


def drawn(seed: int, functions: tuple[str, ...], initial: Any) -> list[Operation]:
    """Generate a history of few values and little overlap, which is easily given a wrong name."""
    rng = random.Random(seed)
    now, rows = initial, []
    texts, is_store = isinstance(initial, str), "append" in functions
    some = ["a", "b", "ab"] if texts else [None, [1], [2], [1, 2]] if is_store else [None, 1, 2]
    for number in range(rng.randrange(3, 10)):
        f = rng.choice(functions)
        outcome = rng.choice([Outcome.OK] * 8 + [Outcome.INFO, Outcome.FAIL])
        is_wrong = rng.random() < 0.15
        argument, result, applied = None, None, True
        if f == "read":
            result = rng.choice(some) if is_wrong else now
        elif f == "cas":
            argument = [rng.choice([now, *some]), rng.choice(some)]
            applied = (argument[0] == now) != is_wrong
        else:
            argument = rng.choice(["a", "b"] if texts else [1, 2]) if f == "append" else None
            argument = rng.choice(some) if f == "write" else argument
        done = outcome is Outcome.OK or (outcome is Outcome.INFO and not is_wrong)
        if done and applied and f != "read":
            now = longer(now, argument) if f == "append" else argument
            now = argument[1] if f == "cas" else now
        begin = 100 * number - rng.choice([0, 0, 0, 90, 150])
        rows.append(
            Operation(
                process=100 * seed + number,
                session=0,
                key=seed,
                f=f,
                outcome=outcome,
                invoke_index=10_000 * seed + 1_000 + begin + number % 10,
                complete_index=None if outcome is Outcome.INFO
                else 10_000 * seed + 1_000 + 100 * number + 50,
                argument=argument,
                result=result if outcome is Outcome.OK else None,
                applied=applied if outcome is Outcome.OK else True,
            )
        )  # fmt: skip
    return rows


@pytest.mark.thorough
@pytest.mark.parametrize(("model_name", "functions", "initial"), MODELS)
def test_many_histories_of_few_values(model_name, functions, initial):
    batch = [drawn(seed, functions, initial) for seed in range(scaled(2000))]
    names = set()
    answers = both_searches(batch, initial, model_name)
    for rows, (encoded, answer) in zip(batch, answers, strict=True):
        legal = linearizable(rows, encoded.model, initial, Budget(100_000))
        assert answer.answer == ("ok" if legal else "illegal"), encoded.key
        if not legal:
            found = anomaly(encoded, answer, initial, Phrases())
            proof = linearizable(found.operations, encoded.model, initial, Budget(100_000))
            assert proof is False, found
            names.add(found.name)
    assert len(names) > 1


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(("model_name", "functions", "initial"), MODELS)
def test_both_searches_agree_if_many_operations_overlap(model_name, functions, initial):
    rng = random.Random(1)

    def slower(item):
        if item.complete_index is None:
            return item
        delay = 100 * rng.choice([0, 1, 3, 6]) + 15 + item.process % 100
        return replace(item, complete_index=item.complete_index + delay)

    batch = [[*map(slower, drawn(seed, functions, initial))] for seed in range(scaled(400))]
    answers = {answer.answer for _, answer in both_searches(batch, initial, model_name)}
    assert answers == {"ok", "illegal"}
