"""No checker of histories crashes, whatever the values of the operations are."""

import random
from dataclasses import replace

import pytest
from scaling import scaled

from splitbrain import judge
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

REGISTERS = (
    *("linearizable", "sequential", "causal", "regular", "staleness", "eventual", "deletions"),
    *("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"),
)
FUNCTIONS = {
    **dict.fromkeys(REGISTERS, "read write cas delete"),
    **dict.fromkeys(("list-append", "rw-register", "long-fork"), "txn"),
    "bank": "read transfer",
    "comments": "read write",
    "g2": "insert",
    "set": "read add",
    "cart": "read add remove",
    "counter": "read increment",
    "queue": "enqueue dequeue drain",
    "log": "send poll",
    "watch": "update compact watch receive",
    "leases": "lease leased",
    "mutex": "acquire release",
    "unique-ids": "generate",
    "monotonic": "read increment",
    "echo": "echo",
}
VALUES = (
    *(None, 0, 1, 2, -(2**63), 2**70, 1.5, True, "", "a"),
    *([], [1], [1, 2], [None, 1], ["a", "b"], [[0, 1]], [1, [2, None]]),
    *({}, {"a": 1}, {"a": None}, {"from": "a", "to": "a", "amount": 1}),
)


def odd_history(rng: random.Random, checker: str) -> History:
    """Draw from few values, so that columns of one type occur as well as mixed ones."""
    arguments, results = (rng.sample(VALUES, rng.randint(1, 3)) for _ in range(2))
    keys = rng.choice([[None], [0, 1], ["x", None]])
    change = "append" if checker == "list-append" else "w"
    rows = []
    for number in range(rng.randint(1, 6)):
        f, outcome = (
            rng.choice(FUNCTIONS[checker].split()),
            rng.choice([*Outcome, *[Outcome.OK] * 4]),
        )
        argument, result = rng.choice([None, *arguments]), rng.choice([None, *results])
        if f == "txn" and rng.random() < 0.95:
            steps = rng.choices([(change, arguments), ("r", [None, *results])], k=rng.randint(1, 3))
            result = [[name, rng.choice(keys), rng.choice(values)] for name, values in steps]
            argument = [[name, key, None if name == "r" else value] for name, key, value in result]
        rows.append(
            Operation(
                process=number,
                session=number,
                f=f,
                key=rng.choice(keys),
                argument=argument,
                result=result if outcome is Outcome.OK else None,
                outcome=outcome,
                invoke_index=2 * number,
                complete_index=2 * number + 3,
            )
        )
    return History.of(rows)


@pytest.mark.thorough
@pytest.mark.parametrize("checker", FUNCTIONS)
def test_odd_values_get_a_verdict(checker):
    for seed in range(scaled(200)):
        verdict = judge(odd_history(random.Random(seed), checker), checker)
        assert verdict.valid or verdict.anomalies or verdict.reasons


NUMBERS = (0.0, 1.0, 1.0, 2.0, -1.0, 0.5, 1e308, 5e-324, 2.0**53, 2**63 - 1, -(2**63), 10**400)
DECIMALS = ("1M", "0.1M", "1E+400M", "1E+999999999M", "##Inf", "1/2")


def numeric_history(rng: random.Random, checker: str) -> History:
    """Draw operations of the right shapes, whose numbers are odd."""
    numbers = [*rng.sample((0, 1, 2), rng.randint(0, 2)), *rng.sample(NUMBERS + DECIMALS, 2)]

    def with_numbers(item: Operation) -> Operation:
        a, b, c = rng.choices(numbers, k=3)
        read = {"bank": {"a": a, "b": b}, "set": [a, b], "comments": [a, b]}
        argument, result = {
            "read": (None, read.get(checker, a)),
            "cas": ([a, b], None),
            "transfer": ({"from": "a", "to": "b", "amount": a}, None),
            "drain": (None, [a, b]),
            "poll": (None, [[a, b], [c, a]]),
        }.get(item.f, (a, b))
        return replace(
            item, argument=argument, result=result if item.outcome is Outcome.OK else None
        )

    return History.of(map(with_numbers, odd_history(rng, checker)))


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("checker", [name for name, f in FUNCTIONS.items() if f != "txn"])
def test_odd_numbers_get_a_verdict(checker):
    for seed in range(scaled(50)):
        rng = random.Random(seed)
        initial = rng.choice([None, None, rng.choice(NUMBERS)])
        verdict = judge(numeric_history(rng, checker), checker, initial=initial)
        assert verdict.valid or verdict.anomalies or verdict.reasons


@pytest.mark.parametrize("one", [1.0, "1M"])
@pytest.mark.parametrize(("during", "after"), [(0, 1.0), (0.0, 1), (0, 0.0), (0.5, 1.0)])
def test_a_counter_may_count_in_floats(one, during, after):
    steps = ("increment", one, None), ("read", None, during), ("read", None, after)
    history = History.of(
        Operation(
            process=n,
            session=n,
            f=f,
            argument=argument,
            result=result,
            outcome=Outcome.OK,
            invoke_index=2 * n,
            complete_index=2 * n + 3,
        )
        for n, (f, argument, result) in enumerate(steps)
    )
    assert bool(judge(history, "counter").anomalies) is ((during, after) != (0, 1))


def test_long_fork_refuses_a_key_that_is_read_twice():
    reads = [[["r", "x", 1], ["r", key, 1]] for key in "xy"]
    history = History.of(
        Operation(
            process=n,
            session=n,
            f="txn",
            result=read,
            outcome=Outcome.OK,
            invoke_index=n,
            complete_index=n + 2,
        )
        for n, read in enumerate(reads)
    )
    assert "and once" in judge(history, "long-fork").reasons[0]


def test_a_crash_fails_a_test(monkeypatch):
    monkeypatch.setattr(ListAppend, "judge", None)
    with pytest.raises(pytest.fail.Exception, match="a built-in checker crashed: TypeError"):
        judge(odd_history(random.Random(0), "list-append"), "list-append")
