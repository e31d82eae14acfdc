"""The register checkers keep to their limits: on what they show, on time and on memory."""

from dataclasses import replace
from math import inf
from types import SimpleNamespace

import pytest
from register_histories import on_many_keys, one_by_one
from session_histories import sessions

from splitbrain.checkers.registers import linearizable, sequential
from splitbrain.checkers.registers.causal import Causal
from splitbrain.checkers.registers.linearizability import (
    by_specification,
    longest_order,
    register_search,
    searches,
    version_route,
)
from splitbrain.checkers.registers.linearizability.append_diagnosis import AppendCase
from splitbrain.checkers.registers.linearizability.encoding import Encoder
from splitbrain.checkers.registers.linearizability.linearization_search import LinearizationSearch
from splitbrain.checkers.registers.linearizability.register_search import (
    Allowance,
    LimitReachedError,
    RegisterSearch,
)
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.models import KeyedStore, Register
from splitbrain.checkers.registers.porcupine.process import Answer, Request
from splitbrain.checkers.registers.register_keys import _holds_list, select_registers
from splitbrain.checkers.registers.regular import Regular
from splitbrain.checkers.registers.staleness import Staleness
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.errors import CheckerError, UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Status

pytestmark = pytest.mark.filterwarnings("error")

STALE = ("write", 1), ("write", 2), ("read", 1)


def check(checker, rows):
    return checker.check(from_history(History.of(rows)))


def count_beyond(count, limit):
    return [f"and {count - limit} keys more"] * (count > limit)


@pytest.mark.parametrize("keys", [9, 10, 11, 23])
@pytest.mark.parametrize("model", [None, "map-entry"])
def test_ten_keys_are_shown_and_the_others_are_counted(model, keys):
    verdict = check(Linearizable(model), on_many_keys(keys, *STALE))
    assert [it.operations[0].key for it in verdict.anomalies] == [*range(keys)][:10]
    assert verdict.stats["not_linearizable" if model else "keys_illegal"] == keys
    assert model or verdict.stats["anomalies_not_shown"] == max(0, keys - 10)

    reasons = check(Linearizable(model), on_many_keys(keys, ("cas", 1))).reasons
    assert [it.partition(":")[0] for it in reasons] == [
        *(f"key {key}" for key in range(min(keys, 10))),
        *count_beyond(keys, 10),
    ]


@pytest.mark.parametrize("keys", [1, 2, 4, 5, 6, 13])
def test_five_keys_are_named_in_a_reason(keys):
    named = ", ".join(map(str, range(min(keys, 5))))
    (reason,) = check(Causal(), on_many_keys(keys, ("write", 1), ("write", 1), ("read", 1))).reasons
    reads = "1 read" if keys == 1 else f"{keys} reads"
    assert reason.startswith(" ".join([reads, "of key", named, *count_beyond(keys, 5), "cannot"]))

    (reason,) = check(Causal(), on_many_keys(keys, ("enqueue", 1))).reasons
    assert reason.startswith(f"{'key' if keys == 1 else 'keys'} {named}")
    assert f", {min(keys, 5)}" not in reason


@pytest.mark.parametrize(
    ("writes", "reads", "is_set"),
    [
        ([1, 2], [[1, 2]], True),
        ([1, 2, 3], [[1], [], [3, 1]], True),
        ([1, 2, 3], [[1, 2, 3]], True),
        ([1, 2], [[1]] * 19 + [[1, 2]], True),
        ([1, 2], [[1]] * 20 + [[1, 2]], False),
        ([1, 2], [[1, 3]], False),
        ([1, 2, [3]], [[1, 2]], False),
        ([1, 2, []], [[1, 2]], True),
        ([8, 9], [[8, 9]], False),
        ([8, 9], [[9, 8]], True),
    ],
)
def test_a_key_is_a_set_if_an_early_read_lists_several_written_values(writes, reads, is_set):
    steps = [("write", it) for it in writes] + [("read", it) for it in reads]
    history = History.of(
        [*one_by_one(("read", [1, 2]), key=0), *one_by_one(*steps, key=1, first=1)]
    )
    registers = select_registers(history, {"read", "write"}, [8, 9])
    assert len(registers.history) == (1 if is_set else len(history))
    assert [it.partition(":")[0] for it in registers.reasons] == ["key 1"] * is_set


@pytest.mark.parametrize("argument", [[], [1], [1, 2], [1, 2, 3], ["a"], ["a", 2], ["a", 2, 3], 1])
def test_only_a_pair_is_the_argument_of_a_compare_and_set(argument):
    history = History.of(one_by_one(("cas", argument)))
    registers = select_registers(history, {"cas"}, None, needs_pairs=True)
    assert len(registers.history) == (argument in ([1, 2], ["a", 2])) == 1 - len(registers.reasons)


@pytest.mark.parametrize(
    ("name", "steps"),
    [
        ("stale-read", STALE),
        ("lost-update", [*STALE[:2], ("cas", [1, 3])]),
        ("lost-write", [*STALE, ("read", 1)]),
        ("future-read", [("read", 1), ("write", 1)]),
        ("thin-air-read", [("read", 1)]),
    ],
)
def test_three_proofs_are_shown_and_all_are_counted(name, steps):
    rows = on_many_keys(7, *steps)
    verdict = check(Regular(), rows)
    assert verdict.stats["found"] == {name: 7}
    assert [[*it.operations] for it in verdict.anomalies] == [
        [it for it in rows if it.key == key] for key in range(3)
    ]
    assert verdict.stats["operations"] == len(rows)


@pytest.mark.parametrize(("k", "listed"), [(1, 10), (12, 12)])
def test_the_last_ten_writes_in_between_are_listed_or_k_of_them(k, listed):
    rows = one_by_one(*(("write", it) for it in range(15)), ("read", 0))
    (anomaly,) = check(Staleness(k=k), rows).anomalies
    assert anomaly.operations == (rows[0], *rows[-listed - 1 :])


@pytest.mark.parametrize("values", [[1, None], [[], [1], None, [1, 2]], [[], [1], None, "[", 1]])
def test_only_a_list_with_elements_counts_as_a_list_in_any_form_of_column(values):
    column = History.of(one_by_one(*(("read", it) for it in values))).result
    assert _holds_list(column).tolist() == [it in ([1], [1, 2]) for it in values]


@pytest.mark.parametrize("keys", [1, 10, 11])
def test_reads_that_only_versions_prove_stale_are_shown_for_ten_keys(keys):
    rows = on_many_keys(keys, *STALE)
    for at in range(0, len(rows), 3):
        older, newer, read = rows[at : at + 3]
        rows[at : at + 3] = [
            replace(older, complete_index=newer.invoke_index, version=1),
            replace(newer, invoke_index=older.complete_index, version=2),
            replace(read, version=1),
        ]
    assert [[*it.operations] for it in check(Linearizable(), rows).anomalies] == [
        rows[3 * key : 3 * key + 3] for key in range(min(keys, 10))
    ]


@pytest.mark.parametrize("limit", [2, 3, 4])
@pytest.mark.parametrize(
    ("name", "f", "value"),
    [("_MAX_REPLAYED", "write", 1), ("_MAX_REPLAYED_WITH_APPENDS", "append", [1, 1])],
)
def test_a_key_is_replayed_by_versions_up_to_a_length(monkeypatch, limit, name, f, value):
    monkeypatch.setattr(version_route, name, limit)
    rows = [replace(it, version=it.process) for it in one_by_one((f, 1), (f, 1), ("read", value))]
    assert check(Linearizable(), rows).stats["route"] == ("versions" if limit >= 3 else "search")


@pytest.mark.parametrize("tries", [0, 1, 2])
def test_each_try_to_shrink_a_proof_gets_a_twentieth_of_the_budget(monkeypatch, tries):
    budgets = []
    # Two passes and the removal of everything count as tries too, but need no search.
    monkeypatch.setattr(sequential, "_REDUCTION_TRIES", 3 + tries)
    monkeypatch.setattr(sequential, "_has_no_order", lambda _, budget: budgets.append(budget))
    check(sequential.Sequential(budget=1010), sessions("w x 1, r y - \n w y 2, r x -"))
    assert budgets == [50] * tries


def test_a_sequential_search_begins_with_ten_steps_for_each_operation(monkeypatch):
    budgets = []

    def give_up(_, budget):
        budgets.append(budget)
        raise sequential.GaveUpError

    monkeypatch.setattr(sequential, "find_refutation", give_up)
    verdict = check(sequential.Sequential(budget=1003), sessions("w x 1, r y - \n w y 2, r x -"))
    assert (verdict.status, budgets) == (Status.UNKNOWN, [40, 1043])


def test_the_smallest_limits_are_accepted():
    assert Linearizable().parameters() == {"model": None, "time_limit_s": 60, "memory_mb": 2048}
    Linearizable(None, 0.001, 1)
    sequential.Sequential(budget=0)
    for limits in [(0, 1), (-1, 1), (1, 0), (1, -1)]:
        with pytest.raises(UsageError):
            Linearizable(None, *limits)
    with pytest.raises(UsageError):
        sequential.Sequential(budget=-1)


@pytest.mark.parametrize(
    ("steps", "violations"),
    [
        ([("append", 1), ("read", [0, 1])], []),
        ([("read", [0]), ("append", 0)], []),
        ([("append", 1), ("read", [0, 1]), ("append", 1)], []),
        ([("append", 1), ("read", [0, 1, 7])], [("thin-air-read", [1])]),
        ([("read", [0, 1]), ("append", 1), ("append", 1)], [("future-read", [0, 1])]),
        ([("append", 1), ("append", 2), ("read", [0])], [("stale-read", [0, 2])]),
        ([("read", [0, 0]), ("read", [0]), ("read", [0, 0])], [("stale-read", [0, 1])]),
        ([("read", [0]), ("read", [0]), ("read", [0, 0])], []),
        (
            [("append", 1), ("read", [0]), ("read", [0])],
            [("lost-write", [0, 1, 2]), ("stale-read", [0, 1]), ("stale-read", [0, 2])],
        ),
        (
            [("append", 1), ("read", [0, 0, 1]), ("read", [0, 1])],
            [("incompatible-order", [1, 2])] * 2,
        ),
        (
            [("append", 1), ("read", [0, 1, 0]), ("read", [0, 0, 1, 0])],
            [("incompatible-order", [1, 2])] * 2,
        ),
    ],
)
def test_each_rule_for_appends_reports_a_read_once_with_its_proof(steps, violations):
    rows = one_by_one(*steps)
    found = [*AppendCase(rows, rows, KeyedStore(), [0], Phrases()).find_violations()]
    assert [(it.name, [o.process for o in it.operations]) for it in found] == violations
    assert all("first 1 only" in it.explanation for it in found if it.name == "incompatible-order")


@pytest.mark.parametrize("length", [59, 60, 61, 130])
def test_a_state_is_shortened_beyond_60_characters(length):
    text = "".join(chr(65 + at % 26) for at in range(length))
    dots = "..." * (length > 60)
    assert by_specification._shorten(text) == text[:60] + dots
    assert longest_order._shorten_state(text) == dots + text[-60:]


@pytest.mark.parametrize("writes", [3, 4, 5, 9])
def test_four_possible_states_are_named(writes):
    rows = [
        replace(it, invoke_index=it.process, complete_index=it.process + writes)
        for it in one_by_one(*(("write", it) for it in range(writes)))
    ]
    rows += one_by_one(("read", 99), first=writes)
    (anomaly,) = check(Linearizable("map-entry"), rows).anomalies
    states = anomaly.explanation.rpartition("the state was")[2]
    assert states.count("'") == 2 * min(writes, 4)
    assert states.endswith(f"or {writes - 4} others" if writes > 4 else "'")
    assert len(anomaly.operations) == min(writes, 8) + 1


@pytest.fixture
def clock(monkeypatch):
    """Give the searches a clock that moves only if the test sets `now`."""
    clock = SimpleNamespace(now=1000.0)
    clock.monotonic = clock.process_time = lambda: clock.now
    for module in (searches, register_search, by_specification):
        monkeypatch.setattr(module, "time", clock)
    return clock


def encode(rows):
    return Encoder(Register()).encode(None, History.of(rows), None).partition


def test_an_allowance_may_be_used_up_but_not_exceeded(clock):
    allowance = Allowance(until_s=clock.now, memory_bytes=1000, steps=3)
    for used in (999, 1000, 0):
        allowance.spend_step(used)
    with pytest.raises(LimitReachedError, match="time"):
        allowance.spend_step(0)
    with pytest.raises(LimitReachedError, match="memory"):
        allowance.spend_step(1001)
    with pytest.raises(LimitReachedError, match="time"):
        Allowance(until_s=clock.now - 1, memory_bytes=1).spend_step(0)


def test_a_search_reports_the_memory_of_its_configurations_and_its_stack():
    rows = one_by_one(*[("write", 1)] * 4)
    used = []
    RegisterSearch(encode(rows), None).find_order(SimpleNamespace(spend_step=used.append))
    configuration = register_search._ENTRY_BYTES + 2 * register_search._ITEM_BYTES
    level = register_search._LEVEL_BYTES
    assert used == [steps * configuration + (steps + 1) * level for steps in range(4)]

    search = LinearizationSearch(rows, Register().step, "null")
    assert search.run(99)
    assert search.memory_bytes == 400 * (5 + 4)  # five configurations, and four cached steps


def test_a_value_that_a_read_still_needs_is_not_replaced():
    """Only one of the 5,040 orders of these writes is tried."""
    rows = [
        replace(it, invoke_index=it.process, complete_index=it.process + 100)
        for it in one_by_one(*(("write", it) for it in range(7)))
    ]
    rows += one_by_one(("read", None), first=200)
    allowance = Allowance(until_s=inf, memory_bytes=2**30, steps=1)
    assert RegisterSearch(encode(rows), None).find_order(allowance) is None


@pytest.mark.parametrize("has_helper", [True, False])
def test_hard_keys_get_growing_rounds_and_then_the_time_that_is_left(
    monkeypatch, clock, has_helper
):
    easy, hard, large, refuted = (encode(one_by_one(*STALE * it)) for it in (1, 2, 3, 4))
    answers = {
        3: Answer(answer="illegal", culprit=0),
        6: Answer(answer="unknown", reason="time", checked=2),
        9: Answer(answer="unknown", reason="memory", checked=1),
        12: Answer(answer="illegal", checked=1),
    }
    calls = []

    def search_partition(partition, _, allowance):
        size = len(partition.kind)
        calls.append((size, allowance.steps / size, allowance.until_s))
        clock.now += 1
        return answers[size]

    def ask_porcupine(request):
        assert (request.time_limit_ms, request.partitions) == (94_000, [hard, large, refuted])
        if not has_helper:
            raise CheckerError("there is no Go")
        return SimpleNamespace(partitions=[Answer(answer="unknown")] * 3, seconds=9)

    monkeypatch.setattr(searches, "search_partition", search_partition)
    monkeypatch.setattr(searches, "ask_porcupine", ask_porcupine)
    request = Request(
        time_limit_ms=100_000, memory_limit_bytes=1, partitions=[easy, hard, large, refuted]
    )
    results, seconds = searches.search_keys(request)

    short = [(3, 20), (6, 20), (9, 20), (12, 20), (6, 500), (12, 500)]
    long = [*short[1:], (6, 5000), (12, 5000), (6, inf), (12, inf)] * (not has_helper)
    assert calls == [(*it, 1025) for it in short] + [(*it, 1100) for it in long]
    assert seconds == 6 + 9
    assert [it.answer.answer for it in results] == ["illegal", "unknown", "unknown", "illegal"]
    assert [it.route == "porcupine" for it in results] == [False, has_helper, has_helper, False]
    assert searches.search_keys(Request(time_limit_ms=1, memory_limit_bytes=1, partitions=[])) == (
        (),
        0,
    )


def test_batches_of_keys_share_the_time_limit(monkeypatch):
    limits = []

    def search_keys(request):
        limits.append((request.time_limit_ms, request.memory_limit_bytes))
        return searches.search_keys(request)[0], 3.0625

    monkeypatch.setattr(linearizable, "search_keys", search_keys)
    monkeypatch.setattr(linearizable, "key_batches", lambda it: (part for _, part in it.by_key()))
    rows = on_many_keys(4, ("write", 1), ("write", 1), ("read", 1))
    verdict = check(Linearizable(None, 8, 3), rows)
    assert limits == [(left_ms, 3 * 2**20) for left_ms in (8000, 4937, 1875, 1)]
    assert (verdict.status, verdict.stats["seconds"]) == (Status.VALID, 12.25)


def test_keys_of_a_specification_take_growing_turns_and_share_the_memory(monkeypatch, clock):
    turns = []

    def run(key_search, until_s, memory_bytes):
        turns.append((key_search.key, round(until_s - clock.now, 6), memory_bytes))
        clock.now = until_s

    monkeypatch.setattr(by_specification._KeySearch, "run", run)
    verdict = check(Linearizable("map-entry", 10, 3), on_many_keys(2, *STALE))
    left = 3 * 2**20 - 400  # the other key has one configuration
    assert turns == [(at % 2, s, left) for at, s in enumerate([0.2, 0.2, 2, 2, 5.6, 0])]
    assert verdict.stats["undecided"] == 2
