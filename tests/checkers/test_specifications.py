"""Linearizability with user-defined specifications agrees with a brute force."""

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from queue_definitions import histories, is_fifo

from splitbrain import catalog
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.models import FifoQueue, Mutex
from splitbrain.core.errors import ContractError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict


def at(begin: int, end: int | None, f: str, **fields: Any) -> Operation:
    outcome = Outcome.INFO if end is None else Outcome.OK
    own = {"process": begin, "session": begin, "outcome": outcome, **fields}
    return Operation(f=f, invoke_index=begin, complete_index=end, **own)


def judge(model: object, *operations: Operation, **limits: float) -> Verdict:
    checker = Linearizable(model=model, **limits)
    return checker.check(from_history(History.of(operations)))


@given(st.integers(0, 2**40))
def test_queue_agrees_with_brute_force(seed: int) -> None:
    batch = histories(Random(seed), 12, drains=False)
    verdict = judge(FifoQueue(), *(item for rows in batch for item in rows), time_limit_s=60)
    assert verdict.stats["not_linearizable"] == sum(not is_fifo(rows) for rows in batch)


class Ticket:
    """A lock that any session may release."""

    initial = 0

    def step(self, taken: int, operation: Operation) -> int | None:
        if operation.f == "acquire":
            return 1 if not taken else None
        return 0 if taken else None


def test_impossible_operation_is_shown_with_the_possible_states() -> None:
    first, second = at(0, 1, "acquire"), at(4, 5, "acquire")
    verdict = judge(Ticket(), first, second, at(6, 7, "release"))
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "nonlinearizable"
    assert anomaly.operations == (first, second)
    assert "the state was 1" in anomaly.explanation
    assert judge(Ticket(), first, at(2, None, "release"), second).valid


@pytest.mark.thorough
def test_exceeded_limit_is_unknown_and_reports_progress() -> None:
    beginning = [at(2 * n, 2 * n + 1, "enqueue", argument=n) for n in range(5)]
    crowd = [at(10 + n, None, "enqueue", argument=100 + n) for n in range(30)]
    strange = at(90, 91, "dequeue", result=7)
    for limits, why in (
        ({"time_limit_s": 1.0}, "time limit of 1 s"),
        ({"memory_mb": 1}, "memory limit of 1 MB"),
    ):
        verdict = judge(FifoQueue(), *beginning, *crowd, strange, **limits)
        assert verdict.status is Status.UNKNOWN
        progress = "the operations up to completion 5 of 6 are linearizable"
        assert verdict.reasons == (f"the history: the {why} ran out; {progress}",)


@pytest.mark.thorough
def test_hard_key_does_not_delay_easy_keys() -> None:
    crowd = [at(n, None, "enqueue", argument=n, key="hard") for n in range(30)]
    hard = at(40, 41, "dequeue", result=99, key="hard")
    easy = at(42, 43, "dequeue", result=99, key="easy")
    verdict = judge(FifoQueue(), *crowd, hard, easy, time_limit_s=2.0)
    assert [anomaly.operations[-1].key for anomaly in verdict.anomalies] == ["easy"]
    assert verdict.stats["undecided"] == 1


def test_mutex_tracks_its_holder() -> None:
    got, gave = at(0, 1, "acquire", session=7), at(2, 3, "release", session=7)
    assert judge(Mutex(), got, gave).valid
    for wrong in (
        at(2, 3, "release", session=8),
        at(2, 3, "release", session=7, applied=False),
        at(2, 3, "acquire", session=8),
    ):
        assert judge(Mutex(), got, wrong).status is Status.INVALID
    refused = at(4, 5, "acquire", session=8, applied=False)
    assert judge(Mutex(), got, refused, at(6, 7, "release", session=7)).valid
    assert judge(Mutex(), got, gave, refused).status is Status.INVALID
    assert judge(Mutex(), at(0, 1, "acquire", applied=False)).status is Status.INVALID


def txn(begin: int, end: int, *micro: list[Value]) -> Operation:
    return at(begin, end, "txn", argument=[*micro], result=[*micro])


def test_multi_register_reads_are_atomic() -> None:
    model = catalog.model("multi-register")
    both = txn(0, 5, ["w", "x", 1], ["w", "y", 1])
    assert judge(model, both, txn(1, 2, ["r", "x", 1], ["r", "y", 1])).valid
    assert judge(model, both, txn(1, 2, ["r", "x", None], ["r", "y", None])).valid
    torn = judge(model, both, txn(1, 2, ["r", "x", 1], ["r", "y", None]))
    assert torn.status is Status.INVALID


def test_failing_model_is_reported_with_its_line() -> None:
    class Broken(Ticket):
        def step(self, taken: int, operation: Operation) -> int | None:
            raise KeyError(operation.f)

    verdict = catalog_verdict(Broken(), at(0, 1, "acquire"))
    assert verdict.status is Status.UNKNOWN
    assert (
        "the model failed at operation 0 (acquire) in the state 0: KeyError" in verdict.reasons[0]
    )


def catalog_verdict(model: object, *operations: Operation) -> Verdict:
    from splitbrain.checkers.shared.compose import run_checker

    return run_checker(Linearizable(model=model), from_history(History.of(operations)))


def test_invalid_models_are_rejected() -> None:
    class Nothing(Ticket):
        initial = None  # type: ignore[assignment]

    for wrong in (Nothing(), 5, object()):
        with pytest.raises(ContractError, match="must have `initial`"):
            Linearizable(model=wrong)


def test_model_does_not_check_unsupported_operations() -> None:
    verdict = judge(FifoQueue(), at(0, 1, "acquire"))
    assert verdict.reasons == ("the model fifo-queue does not support acquire",)


def test_failing_model_does_not_hide_violations_of_other_keys() -> None:
    class Picky(Ticket):
        def step(self, taken: int, operation: Operation) -> int | None:
            if operation.key == "odd":
                raise KeyError(operation.f)
            return super().step(taken, operation)

    wrong = at(0, 1, "acquire", key="x"), at(2, 3, "acquire", key="x")
    verdict = judge(Picky(), *wrong, at(4, 5, "acquire", key="odd"))
    assert verdict.status is Status.INVALID
    assert verdict.reasons[0].startswith('key "odd": the model failed at operation 4 (acquire)')


def test_operation_that_the_model_never_allows_is_unknown() -> None:
    took, looked = at(0, 1, "acquire"), at(2, 3, "peek", result=1)

    class Silent(Ticket):
        def step(self, taken: int, operation: Operation) -> int | None:
            return super().step(taken, operation) if operation.f == "acquire" else None

    verdict = judge(Silent(), took, looked)
    assert verdict.status is Status.UNKNOWN
    assert "the model Silent allows peek in none of the states reached" in verdict.reasons[0]

    class Sure(Silent):
        functions = frozenset({"acquire", "peek"})

    assert judge(Sure(), took, looked).status is Status.INVALID


def test_unhashable_states_are_reported() -> None:
    class Listed(Ticket):
        def step(self, taken: int, operation: Operation) -> Any:
            return [taken, operation.f]

    verdict = judge(Listed(), at(0, 1, "acquire"))
    assert "it gave [0, 'acquire'], which cannot be hashed" in verdict.reasons[0]

    class Started(Ticket):
        def __init__(self) -> None:
            self.initial: Any = []

    with pytest.raises(ContractError, match="make states of tuples"):
        Linearizable(model=Started())


def test_multi_register_supports_both_names_of_micro_operations() -> None:
    model = catalog.model("multi-register")
    wrote, read = txn(0, 1, [":write", "x", 3]), txn(2, 3, ["read", "x", 3])
    assert judge(model, wrote, read).valid
    assert judge(model, wrote, txn(2, 3, ["read", "x", 4])).status is Status.INVALID
    for strange in (["append", "x", 3], ["w", "x"], "w"):
        verdict = judge(model, at(0, 1, "txn", argument=[strange], result=[strange]))
        assert verdict.status is Status.UNKNOWN
        assert verdict.reasons[0].startswith("the history: operation 0: ")


def test_multi_register_starts_with_the_initial_value() -> None:
    history = History.of([txn(0, 1, ["r", "x", 0])])
    model = catalog.model("multi-register")
    assert Linearizable(model=model).check(from_history(history, initial=0)).valid
    assert not Linearizable(model=model).check(from_history(history)).valid
