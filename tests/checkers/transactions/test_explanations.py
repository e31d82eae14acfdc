"""Each sentence about transactions is true of the transactions, keys and values that it names."""

import json
import random
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

from brute_force import as_registers, in_process, in_time, micro_of, random_history
from histories import changed, one_by_one, together, txn

from splitbrain.checkers.shared import findings
from splitbrain.checkers.transactions import levels
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome


def reads(txn, key):
    return [value for f, k, value in txn.result or () if f == "r" and k == key]


def writes(txn, key):
    return [value for f, k, value in micro_of(txn) if f != "r" and k == key]


def saw(txn, key, value):
    return any(value in it if isinstance(it, list) else value == it for it in reads(txn, key))


def missed(txn, key, value):
    return any(value not in (it or []) for it in reads(txn, key))


def is_aborted(txn):
    return txn.outcome is Outcome.FAIL


CLAIMS = {  # In a sentence, {a} and {b} are transactions, {k} and {j} keys, and {v} and {w} values.
    "the process of {a} continued with {b}": lambda a, b: in_process(a, b),
    "{a} had ended when {b} began": lambda a, b: in_time(a, b),
    "{b} read {a}'s {v} in key {k}": lambda a, b, k, v: v in writes(a, k) and saw(b, k, v),
    "{a} read key {k} without {b}'s {v}": lambda a, b, k, v: v in writes(b, k) and missed(a, k, v),
    "{b} appended {v} to key {k} after {a}'s append(, since no read shows it)?": (
        lambda a, b, k, v: v in writes(b, k) and writes(a, k)
    ),
    "{a} read key {k} as {v} and {b} read it as {w}: neither is a prefix of the other": (
        lambda a, b, k, v, w: v in reads(a, k) and w in reads(b, k) and w[: len(v)] != v
    ),
    "{b} read {v} of {a} in key {k} without {w} before it, which was appended first": (
        lambda a, b, k, v, w: saw(b, k, v) and writes(a, k).index(w) + 1 == writes(a, k).index(v)
    ),
    "{a} read {v} twice in key {k}": lambda a, k, v: any(
        it.count(v) > 1 for it in reads(a, k) if it
    ),
    "{a} read {v} twice in key {k}, which {b} appended once": (
        lambda a, b, k, v: saw(a, k, v) and v in writes(b, k) and a != b
    ),
    "{a} read {v} in key {k}, which was never (appended|written)": lambda a, k, v: saw(a, k, v),
    "{b} read {v} in key {k}, which {a} (appended|wrote), and T. was aborted": (
        lambda a, b, k, v: saw(b, k, v) and v in writes(a, k) and is_aborted(a)
    ),
    "{b} appended {w} to key {k} after {v} of {a}, which was aborted": (
        lambda a, b, k, v, w: v in writes(a, k) and is_aborted(a) and w in writes(b, k)
    ),
    "{a} read {v} in key {k}, (contrary to its own earlier|after it had read or written).*": (
        lambda a, k, v: v in reads(a, k) and len(reads(a, k) + writes(a, k)) > 1
    ),
    "{a} read {v} in key {k} before it (appended|wrote) that itself": (
        lambda a, k, v: saw(a, k, v) and v in writes(a, k)
    ),
    "{b} read key {k} up to {v}, between two appends of {a}": (
        lambda a, b, k, v: saw(b, k, v) and v in writes(a, k)[:-1] and a != b
    ),
    "{b} read {v} in key {k}, which {a} wrote and then replaced itself": (
        lambda a, b, k, v: saw(b, k, v) and v in writes(a, k)[:-1] and a != b
    ),
    "{a} and {b} both read key {k} as {v} and appended to it: .*": (
        lambda a, b, k, v: (
            v == reads(a, k)[0] and all(reads(it, k) and writes(it, k) for it in (a, b)) and a != b
        )
    ),
    "{a} and {b} both read {v} in key {k} and then wrote it: .*": (
        lambda a, b, k, v: all(v == reads(it, k)[0] and writes(it, k) for it in (a, b)) and a != b
    ),
    "{b} saw {v} of {a} in key {k}, but not its {w} in key {j}": lambda a, b, k, j, v, w: (
        v in writes(a, k) and saw(b, k, v) and w == writes(a, j)[-1] and missed(b, j, w) and k != j
    ),
    "{a} read key {k} before {b} wrote it": lambda a, b, k: None in reads(a, k) and writes(b, k),
    "{a} read key {k} before {b} wrote {v}": lambda a, b, k, v: reads(a, k) and v in writes(b, k),
    "{b}'s {v} in key {k} was read by a transaction that had seen {a}, which wrote the key too": (
        lambda a, b, k, v: v in writes(b, k) and writes(a, k)
    ),
    "the version of {b}'s {v} in key {k} is later than that of {a}": (
        lambda a, b, k, v: v in writes(b, k) and writes(a, k) and a.version < b.version
    ),
}
PATTERNS = {
    re.compile(re.sub(r"\{(.)\}", r"(?P<\1>\\S+?)", text)): claim for text, claim in CLAIMS.items()
}


def verify(sentence, operations):
    """Assert that a sentence is true, and return the transactions that it names."""
    match, claim = next((m, it) for text, it in PATTERNS.items() if (m := text.fullmatch(sentence)))
    named = {
        field: operations[int(text[1:]) - 1] if field in "ab" else json.loads(text)
        for field, text in match.groupdict().items()
    }
    assert claim(**named), (sentence, operations)
    return [named[field] for field in "ab" if field in named]


@pytest.mark.thorough(after=4)
@pytest.mark.parametrize("first_seed", range(0, 120, 15))
def test_each_explanation_and_each_edge_of_a_cycle_is_true(first_seed, monkeypatch):
    monkeypatch.setattr(levels, "limit_per_name", iter)
    for seed in range(first_seed, first_seed + 15):
        rng = random.Random(seed)
        lists = random_history(rng, 6)
        registers = as_registers(lists)
        if seed % 3 == 0:
            versions = rng.sample(range(20), len(lists))
            registers = History.of(replace(it, version=versions.pop()) for it in registers)
        for checker, history in ((ListAppend(), lists), (RwRegister(), registers)):
            verdict = checker.check(from_history(history))
            assert sum(verdict.stats.get("anomalies", {}).values()) == len(verdict.anomalies)
            for anomaly in verdict.anomalies:
                rows = anomaly.operations
                if anomaly.cycle:
                    assert f"these {len(rows)} transactions" in anomaly.explanation
                    order = [rows[at] for at, _ in anomaly.cycle]
                    assert order[0] == rows[0]
                    for n, (_, why) in enumerate(anomaly.cycle):
                        assert verify(why, rows) == [order[n], order[(n + 1) % len(order)]]
                elif not anomaly.name.startswith("no-"):
                    assert all(it in verify(anomaly.explanation, rows) for it in rows)


def append(key, *values):
    return [("append", key, value) for value in values]


OTHER_KEYS = txn(*append("a", 1, 2), *append("z", 1), ("r", "a", [1, 2]), ("r", "z", [1]))


@pytest.mark.parametrize(
    ("txns", "name", "explanations"),
    [
        (
            [txn(*append("x", 1, 2)), txn(("r", "x", [1, 2, 1]))],
            "duplicate-elements",
            ['T2 read 1 twice in key "x", which T1 appended once'],
        ),
        (
            [txn(*append("x", 1), ("r", "x", [1, 1])), txn(("r", "y", [7, 7]))],
            "duplicate-elements",
            ['T1 read 1 twice in key "x"', 'T1 read 7 twice in key "y"'],
        ),
        (
            [txn(*append("x", 1, 2, 3)), txn(("r", "x", [1, 3]))],
            "incompatible-order",
            ['T2 read 3 of T1 in key "x" without 2 before it, which was appended first'],
        ),
        (
            [
                txn(*append("x", 1, 3, 5), *append("y", 1), outcome="fail"),
                txn(*append("x", 2), *append("w", 1)),
                txn(("r", "x", [1, 2, 3, 4, 5]), ("r", "y", [1]), ("r", "w", [1])),
            ],
            "dirty-update",
            ['T2 appended 2 to key "x" after 1 of T1, which was aborted'],
        ),
        (
            [txn(*append("x", 1)), txn(("r", "x", [1, 2]), *append("x", 2))],
            "future-read",
            ['T1 read 2 in key "x" before it appended that itself'],
        ),
        (
            [txn(*append("x", 1), *append("y", 2, 3)), txn(("r", "x", [1]), ("r", "y", []))],
            "fractured-read",
            ['T2 saw 1 of T1 in key "x", but not its 3 in key "y"'],
        ),
    ],
)
def test_rare_anomalies_are_explained_wherever_their_key_is(txns, name, explanations):
    for all_txns in (txns, [OTHER_KEYS, *txns], [*txns, OTHER_KEYS]):
        found = ListAppend().check(from_history(together(*all_txns))).anomalies
        assert [it.explanation for it in found if it.name == name] == explanations


@pytest.mark.parametrize(
    ("checker", "f", "value"), [(ListAppend(), "append", list), (RwRegister(), "w", max)]
)
def test_a_few_anomalies_of_a_name_are_shown_and_a_hundred_are_counted(checker, f, value):
    history = together(txn((f, "x", 1), *(("r", key, value([1])) for key in range(105))))
    verdict = checker.check(from_history(history))
    assert [*verdict.stats["anomalies"].values()] == [100]
    assert len(verdict.anomalies) == findings.SHOWN


def test_a_repeated_change_is_named_by_its_first_two_transactions():
    changes = [("x", 2), ("y", 1), ("x", 1), ("y", 2), ("x", 1), ("x", 1)]
    history = one_by_one(*(txn(("append", *it)) for it in changes))
    (reason, *_) = ListAppend().check(from_history(history)).reasons
    assert reason == "the transactions 4 and 8 append the same element to one key"


def test_a_verdict_names_the_strongest_levels_that_hold_and_all_that_do_not():
    stale = one_by_one(txn(*append("x", 1)), txn(("r", "x", [])), txn(("r", "x", [1])))
    verdict = ListAppend("serializable").check(from_history(stale))
    assert verdict.valid
    assert verdict.reasons == (
        "levels that hold: strong-session-serializable",
        "ruled out: strong-snapshot-isolation, strict-serializable",
    )
    fresh = changed(stale, lambda f, key, value: [f, key, [1] if value == [] else value])
    assert ListAppend().check(from_history(fresh)).reasons == ()


@pytest.mark.parametrize("table", [levels.LEVELS, levels.REGISTER_LEVELS])
def test_the_strongest_levels_imply_all_remaining_ones_and_not_each_other(table):
    rng = random.Random(0)
    for _ in range(60):
        excluded = rng.sample([*table], rng.randint(0, len(table)))
        strongest = levels.find_strongest_remaining(excluded, table)
        for level in table.keys() - excluded:
            implying = [it for it in strongest if table[level] <= table[it]]
            assert implying == [level] if level in strongest else implying
    assert levels.find_strongest_remaining([*levels.LEVELS][8:]) == ["serializable"]


def test_the_second_copy_of_an_element_orders_no_transactions():
    history = together(txn(*append("x", 1)), txn(*append("x", 2)), txn(("r", "x", [1, 2, 1])))
    assert ListAppend().check(from_history(history)).stats["anomalies"] == {"duplicate-elements": 1}
