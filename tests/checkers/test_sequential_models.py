"""Sequential specifications, step by step."""

from dataclasses import replace

import pytest

from splitbrain.checkers.registers.models import (
    CasRegister,
    KeyedStore,
    Register,
    find_smallest_model,
    model_named,
)
from splitbrain.core.errors import UsageError
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


def history(*rows):
    return History.of(
        Operation(
            process=0,
            session=0,
            f=f,
            outcome=Outcome.OK,
            invoke_index=2 * i,
            complete_index=2 * i + 1,
            argument=argument,
            result=result,
        )
        for i, (f, argument, result) in enumerate(rows)
    )


def replay(model, initial, *steps):
    state = model.state_of(initial)
    for f, argument, result, applied in steps:
        (operation,) = history((f, argument, result))
        state = model.step(state, replace(operation, applied=applied))
        if state is None:
            return False
    return True


def test_register_returns_the_last_write():
    for model in (Register(), CasRegister(), KeyedStore()):
        write = ("write", 5, None, True)
        assert replay(model, None, ("read", None, None, True), write, ("read", None, 5, True))
        assert not replay(model, None, write, ("read", None, None, True))
        assert not replay(model, 1, ("read", None, True, True))


@pytest.mark.parametrize("model", [CasRegister(), KeyedStore()])
def test_cas_applies_only_if_the_value_matches(model):
    assert replay(model, 1, ("cas", [1, 2], None, True), ("read", None, 2, True))
    assert not replay(model, 3, ("cas", [1, 2], None, True))
    assert replay(model, 3, ("cas", [1, 2], None, False), ("read", None, 3, True))
    assert not replay(model, 1, ("cas", [1, 2], None, False))


def test_appends_extend_lists_and_strings():
    lists, texts = KeyedStore(), KeyedStore(text=True)
    assert replay(
        lists, None, ("append", 1, None, True), ("append", [2], None, True),
        ("read", None, [1, [2]], True),
    )  # fmt: skip
    assert replay(
        texts, "", ("append", "a", None, True), ("append", "bc", None, True),
        ("read", None, "abc", True),
    )  # fmt: skip
    assert replay(lists, None, ("read", None, [], True))
    assert not replay(lists, 5, ("append", 1, None, True))
    assert not replay(texts, "", ("append", 1, None, True))


def test_model_is_chosen_by_the_operations():
    read, write = ("read", None, None), ("write", 1, None)
    assert find_smallest_model(history(read, write)) == Register()
    assert find_smallest_model(history(read, ("cas", [1, 2], None))) == CasRegister()
    assert find_smallest_model(history(("append", 1, None))) == KeyedStore()
    assert find_smallest_model(history(("dequeue", None, 1))) is None


def test_reads_decide_between_strings_and_lists():
    append = ("append", "a", None)
    assert find_smallest_model(history(append, ("read", None, "a"))) == KeyedStore(text=True)
    assert find_smallest_model(history(append, ("read", None, ["a"]))) == KeyedStore(text=False)
    assert find_smallest_model(history(append), "") == KeyedStore(text=True)


def test_an_unknown_model_is_a_usage_error():
    with pytest.raises(UsageError, match="there is no model 'queue'; there are register"):
        model_named("queue", history(("read", None, None)))


def test_cas_without_a_pair_is_unknown():
    with pytest.raises(ValueError, match=r"the argument of a cas is \[old, new\], not 5"):
        replay(CasRegister(), None, ("cas", 5, None, True))
