"""What the specifications of maps, transactions, locks and queues allow in a state."""

import pytest

from splitbrain.checkers.registers.models import (
    FifoQueue,
    KeyedStore,
    MapEntry,
    MultiRegister,
    Mutex,
)
from splitbrain.core.errors import CheckerError
from splitbrain.core.operation import Operation, Outcome

UNKNOWN = {"outcome": Outcome.INFO}
REFUSED = {"applied": False}


def call(f, argument=None, result=None, **fields):
    fields = {"process": 0, "session": 1000, "outcome": Outcome.OK, "invoke_index": 0, **fields}
    return Operation(f=f, argument=argument, result=result, **fields)


def allows(specification, *operations):
    state = specification.initial
    return all((state := specification.step(state, it)) is not None for it in operations)


@pytest.mark.parametrize("value", [5, True])
def test_a_delete_empties_a_key_and_may_say_whether_it_existed(value):
    full, empty = MapEntry(initial=value), MapEntry()
    for answer in ({"result": True}, {}, {"result": 0}, {"result": False, **UNKNOWN}):
        assert allows(full, call("delete", **answer), call("read"))
    assert not allows(full, call("delete", result=False))
    assert allows(empty, call("delete", result=False))
    assert not allows(empty, call("delete", result=True))
    assert allows(full, call("delete", **REFUSED), call("read", result=value))
    assert not allows(empty, call("cas", [value, 6]))


def test_a_map_appends_only_if_its_model_does():
    operations = (call("append", 1), call("delete", result=True), call("read", result=[]))
    assert allows(MapEntry(KeyedStore()), *operations)
    assert not allows(MapEntry(), *operations)


@pytest.mark.parametrize(
    ("text", "has_it", "lacks_it"), [(True, "xaby", "ba"), (False, ["x", "ab"], ["a", "b"])]
)
def test_only_a_result_of_the_right_type_rules_out_an_append(text, has_it, lacks_it):
    store = KeyedStore(text=text)
    assert [store.may_contain(it, "ab") for it in (has_it, lacks_it, 5)] == [True, False, True]


def test_a_transaction_reads_the_last_write_of_each_key():
    write = call("txn", [["w", "x", 1], [":write", "y", 2], ["w", "x", 3]])
    asked = [["r", "x", None], ["read", "z", None]]
    for x, z in [(3, 0), (1, 0), (4, 0), (3, None)]:
        read = call("txn", asked, [["r", "x", x], ["read", "z", z]])
        assert allows(MultiRegister("0"), write, read) == ((x, z) == (3, 0))
    assert allows(MultiRegister("0"), write, call("txn", asked, "timeout", **UNKNOWN))


@pytest.mark.parametrize("steps", [5, ["r12"], [["r", 1]], [["r", 1, 2, 3]], [["append", 1, 2]]])
def test_a_transaction_of_another_form_cannot_be_checked(steps):
    with pytest.raises(CheckerError):
        allows(MultiRegister(), call("txn", steps))


@pytest.mark.parametrize("other", [999, 1001])
def test_a_lock_is_granted_when_free_and_released_by_its_holder(other):
    take = call("acquire")
    for before, f, session, succeeds in [
        ([], "acquire", other, True),
        ([], "release", other, False),
        ([take], "acquire", other, False),
        ([take], "release", other, False),
        ([take], "release", int("1000"), True),
        ([take, call("release")], "acquire", other, True),
    ]:
        assert allows(Mutex(), *before, call(f, session=session)) == succeeds
        assert allows(Mutex(), *before, call(f, session=session, **REFUSED)) != succeeds


def test_a_queue_gives_its_oldest_element_and_refuses_only_when_empty():
    puts = (call("enqueue", 1), call("enqueue", 9, **REFUSED), call("enqueue", 2))
    assert allows(FifoQueue(), *puts, call("dequeue", result=1), call("drain", result=[2]))
    assert allows(FifoQueue(), *puts, call("drain", result=[1, 2]), call("dequeue", **REFUSED))
    assert not allows(FifoQueue(), *puts, call("dequeue", result=2))
    assert not allows(FifoQueue(), *puts, call("dequeue", **REFUSED))
    assert not allows(FifoQueue(), *puts, call("drain", result=[2, 1]))
    assert not allows(FifoQueue(), call("dequeue", result=1))
