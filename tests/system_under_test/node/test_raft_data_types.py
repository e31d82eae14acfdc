"""Sets, counters, queues, logs, locks, banks and transactions, as the log of Raft drives them."""

from collections import deque
from typing import Any

import pytest
from entries import Entries
from hypothesis import given
from hypothesis import strategies as st
from test_raft_store import JSON
from virtual import VirtualCluster

from splitbrain.core import operation
from splitbrain.system_under_test.reference.node.canonical import canonical_text
from splitbrain.system_under_test.reference.node.errors import RequestError
from splitbrain.system_under_test.reference.node.raft.command import parse_command
from splitbrain.system_under_test.reference.node.raft.operations import OPENING_BALANCES, OPERATIONS


@pytest.mark.thorough
@given(st.lists(JSON | st.integers(0, 20), max_size=12))
def test_a_set_holds_each_element_once(elements: list[Any]) -> None:
    entries = Entries()
    for element in elements:
        assert entries.do("add", element).applied
    held = {canonical_text(element): element for element in elements}
    found = entries.ask("read") or []
    assert [canonical_text(element) for element in found] == list(held)


@given(st.lists(st.tuples(st.sampled_from(["increment", "decrement"]), st.integers() | st.none())))
def test_a_counter_adds_up(steps: list[tuple[str, int | None]]) -> None:
    entries, total = Entries(), 0
    for f, by in steps:
        assert entries.do(f, by).applied
        total += (1 if by is None else by) * (1 if f == "increment" else -1)
    assert (entries.ask("read") or 0) == total


@pytest.mark.thorough
@given(st.lists(st.sampled_from(["dequeue", "drain"]) | st.tuples(JSON)))
def test_a_queue_gives_each_element_once_and_in_order(steps: list[Any]) -> None:
    entries, queue = Entries(), deque[Any]()
    for step in steps:
        if isinstance(step, tuple):
            queue.append(step[0])
            assert entries.do("enqueue", step[0]).applied
        elif step == "drain":
            assert canonical_text(entries.do("drain").value) == canonical_text([*queue])
            queue.clear()
        else:
            done = entries.do("dequeue")
            assert done.applied is bool(queue)
            assert canonical_text(done.value) == canonical_text(queue.popleft() if queue else None)


def test_offsets_of_a_log_grow_and_a_poll_starts_at_the_given_offset() -> None:
    entries = Entries()
    first = entries.do("send", "a").value
    entries.do("send", "elsewhere", key="y")
    second = entries.do("send", [1, 2]).value
    assert second > first
    assert entries.ask("poll", 0) == [[first, "a"], [second, [1, 2]]]
    assert entries.ask("poll", first + 1) == [[second, [1, 2]]]
    assert entries.ask("poll", second + 1) == entries.ask("poll", 0, key="never") == []


def test_a_lock_has_one_owner_and_its_tokens_grow() -> None:
    entries = Entries()
    first = entries.do("acquire", 1)
    assert first.applied
    assert not entries.do("acquire", 2).applied
    assert not entries.do("acquire", 1).applied, "who has it cannot have it again"
    assert not entries.do("release", 2).applied
    assert entries.do("release", 1).applied
    assert not entries.do("release", 1).applied
    assert entries.do("acquire", 2).value > first.value


def test_a_bank_keeps_its_total_and_overdraws_no_account() -> None:
    entries = Entries()
    assert entries.do("transfer", {"from": "0", "to": "1", "amount": 7}, None).applied
    assert not entries.do("transfer", {"from": "0", "to": "1", "amount": 4}, None).applied
    assert not entries.do("transfer", {"from": "0", "to": "nobody", "amount": 1}, None).applied
    assert entries.do("transfer", {"from": "2", "to": "2", "amount": 10}, None).applied
    assert entries.ask("read", key=None) == {**OPENING_BALANCES, "0": 3, "1": 17}
    assert OPENING_BALANCES == operation.OPENING_BALANCES


def test_identifiers_are_unique() -> None:
    entries = Entries()
    given_ = [entries.do("generate", key=None).value for _ in range(5)]
    assert len(set(given_)) == 5
    assert entries.ask("read", key=None) is None


def test_a_transaction_sees_its_own_writes_and_is_atomic() -> None:
    entries = Entries()
    entries.do("append", 1, "list")
    done = entries.do(
        "txn",
        [["r", "list", None], ["append", "list", 2], ["r", "list", None], ["w", "y", 5]],
        None,
    )
    assert done.value == [
        ["r", "list", [1]],
        ["append", "list", 2],
        ["r", "list", [1, 2]],
        ["w", "y", 5],
    ]
    assert entries.ask("txn", [["r", "list", None], ["r", "y", None]], None) == [
        ["r", "list", [1, 2]],
        ["r", "y", 5],
    ]


def test_a_transaction_of_which_a_part_does_not_apply_does_nothing() -> None:
    entries = Entries()
    entries.do("write", 5, "number")
    before = entries.machine.store.content()
    assert not entries.do("txn", [["w", "x", 1], ["append", "number", 1]], None).applied
    assert entries.machine.store.content() == before


@pytest.mark.thorough
@given(st.sampled_from(sorted(OPERATIONS)), JSON, JSON)
def test_no_operation_fails_on_a_value_of_another_type(f: str, held: Any, argument: Any) -> None:
    entries = Entries()
    entries.do("write", held)
    try:
        parse_command({"f": f, "key": "x", "argument": argument})
    except RequestError:
        argument = {"transfer": {"from": "a", "to": "b", "amount": 1}, "cas": [1, 2]}.get(f)
    before = entries.machine.store.content()
    if not entries.do(f, argument).applied:
        assert entries.machine.store.content() == before
    entries.ask("poll", 0)


@pytest.mark.parametrize(
    ("f", "argument", "message"),
    [
        ("increment", "1", "a whole number, or null for 1"),
        ("transfer", {"from": "0", "to": "1", "amount": 0}, '"amount": 1 or more'),
        ("transfer", {"from": "0", "to": "1"}, '"amount": 1 or more'),
        ("poll", None, "the first offset"),
        ("txn", [["r", "x", 1]], '["r", key, null]'),
        ("txn", [["cas", "x", 1]], 'a list of ["append" or "w", key, value]'),
        ("txn", None, "a list of"),
        ("dequeue", 1, "takes no argument"),
    ],
)
def test_invalid_arguments_are_refused(f: str, argument: Any, message: str) -> None:
    with pytest.raises(RequestError) as caught:
        parse_command({"f": f, "key": "x", "argument": argument})
    assert message in caught.value.detail


def test_a_retried_dequeue_removes_one_element() -> None:
    """The answer is part of the session: it outlives the leader, and the log."""
    cluster = VirtualCluster(3, seed=1, snapshot_entries=3)
    leader = cluster.elect()
    session = cluster.call(leader, "open-session", None)["index"]
    for element in ("a", "b", "c"):
        cluster.call(leader, "enqueue", argument=element)
    asked = cluster.submit(leader, "dequeue", "x", None, (session, 1))
    cluster.run_until(lambda: asked.body is not None)
    for _ in range(4):
        cluster.call(leader, "write", "y", 1)
    for node in cluster.nodes:
        cluster.crash(node)
    for node in cluster.nodes:
        cluster.restart(node)
    leader = cluster.elect()
    again = cluster.submit(leader, "dequeue", "x", None, (session, 1))
    cluster.run_until(lambda: again.body is not None)
    assert again.body is not None
    assert asked.body is not None
    assert again.body["value"] == asked.body["value"] == "a"
    assert cluster.call(leader, "read")["value"] == ["b", "c"]


def test_reads_of_several_keys_are_confirmed_by_a_majority() -> None:
    cluster = VirtualCluster(3, seed=2, check_quorum=False)
    leader = cluster.elect()
    cluster.call(leader, "txn", None, [["w", "x", 1], ["w", "y", 1]])
    reads = [["r", "x", None], ["r", "y", None]]
    before = cluster.core(leader).log.last_index
    assert cluster.call(leader, "txn", None, reads)["value"] == [["r", "x", 1], ["r", "y", 1]]
    assert cluster.core(leader).log.last_index == before, "no entry is needed"
    cluster.isolate(leader)
    cut_off = cluster.submit(leader, "txn", None, reads)
    cluster.run_for(1.0)
    assert cut_off.body is None
