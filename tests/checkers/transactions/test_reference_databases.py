"""Long histories of a database are valid at its level, and each reported cycle is in them."""

import random
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from scaling import scaled

sys.path.insert(0, str(Path(__file__).parent))

from brute_force import as_registers, random_history, serializable
from cycle_proofs import Lists, Registers
from histories import changed, one_by_one, together, txn
from reference_databases import DATABASES, history_of

from splitbrain import judge
from splitbrain.checkers.transactions import levels
from splitbrain.core.verdict import Status

TABLES = {"list-append": levels.LEVELS, "rw-register": levels.REGISTER_LEVELS}
CASES = [(checker, level) for checker, table in TABLES.items() for level in table]


@pytest.fixture(autouse=True)
def _every_anomaly(monkeypatch):
    monkeypatch.setattr(levels, "limit_per_name", list)


def for_checker(checker, history):
    return history if checker == "list-append" else as_registers(history)


def verified_cycles(checker, history) -> int:
    proofs = (Lists if checker == "list-append" else Registers)(history)
    cycles = [item for item in judge(history, checker).anomalies if item.cycle]
    assert not [edge for cycle in cycles for edge in proofs.false_edges(cycle)]
    return len(cycles)


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(("checker", "level"), CASES)
def test_a_database_is_valid_at_its_level(checker, level):
    for seed in range(scaled(4)):
        history = history_of(DATABASES[checker][level], seed, timeouts=0.05 * (seed % 2))
        verdict = judge(for_checker(checker, history), checker, consistency=level)
        assert verdict.status is Status.VALID, (seed, verdict.reasons)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("checker", "level"), CASES)
def test_a_weaker_database_has_cycles_and_all_their_edges_are_true(checker, level):
    history = history_of(DATABASES[checker][level], 0, timeouts=0.03)
    found = verified_cycles(checker, for_checker(checker, history))
    assert bool(found) is (level != "strict-serializable")


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("checker", TABLES)
def test_cycles_of_broken_databases_have_true_edges(checker):
    histories = (random_history(random.Random(seed), 12) for seed in range(scaled(60)))
    assert sum(verified_cycles(checker, for_checker(checker, item)) for item in histories)


SKEW = txn(("r", 1, []), ("append", 2, 1)), txn(("r", 2, []), ("append", 1, 1))


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("kind", ["ww", "wr", "process", "realtime"])
def test_a_false_edge_is_noticed(kind):
    history = together(*SKEW)
    (cycle,) = judge(history, "list-append").anomalies
    assert len([*Lists(history).false_edges(replace(cycle, edges=("rw", kind)))]) == 1


@pytest.mark.parametrize("between", [[], [("r", 3, [7])]])
def test_a_transaction_does_not_depend_on_its_own_append(between):
    alone = txn(("append", 3, 7), *between, ("append", 3, 8), ("r", 4, []), ("append", 4, 9))
    assert judge(together(*SKEW, alone), "list-append", consistency="snapshot-isolation").valid


def test_no_edge_leads_to_its_own_transaction_within_another_cycle():
    one = txn(("r", 1, [1]), ("append", 2, 1), ("r", 3, []), ("append", 3, 1))
    other = txn(("r", 2, [1]), ("append", 1, 1))
    assert verified_cycles("list-append", together(one, other, txn(("r", 1, []), ("r", 1, [1]))))


def test_a_value_written_twice_and_never_read_leaves_nothing_open():
    history = together(*[txn(("r", "x", None), ("w", "x", 5))] * 2)
    assert judge(history, "rw-register", consistency="read-committed").valid
    assert judge(history, "rw-register", consistency="snapshot-isolation").status is Status.INVALID


def test_repeated_values_are_valid_if_the_order_of_the_history_explains_them():
    flips = [txn(("r", "x", n % 2), ("w", "x", 1 - n % 2)) for n in range(40)]
    first = txn(("w", "x", 0))
    assert judge(one_by_one(first, *flips), "rw-register").valid
    assert not judge(one_by_one(first, *flips, txn(("r", "x", 1))), "rw-register").valid


@pytest.mark.thorough
def test_repeated_values_agree_with_the_brute_force():
    for seed in range(scaled(150)):
        history = as_registers(random_history(random.Random(seed), 5))
        history = changed(history, lambda f, key, value: [f, key, value and value % 2])
        verdict = judge(history, "rw-register", consistency="serializable")
        assert not (verdict.anomalies if serializable(history) else verdict.valid), seed


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize("level", levels.REGISTER_LEVELS)
def test_repeated_values_accuse_no_database(level):
    for seed in range(scaled(4)):
        history = as_registers(history_of(DATABASES["rw-register"][level], seed, size=20))
        history = changed(history, lambda f, key, value: [f, key, value and value % 7])
        assert not judge(history, "rw-register", consistency=level).anomalies
