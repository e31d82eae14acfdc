"""Operations are treated by what they declare, not by their names."""

import json
from dataclasses import replace

import pytest

from splitbrain import Function, Vocabulary
from splitbrain.checkers.every_run.failing_operations import find_failing_operations
from splitbrain.checkers.every_run.read_back import add_read_back
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.every_run.total_loss import find_total_losses
from splitbrain.core.client import ABSENT_ERROR_PREFIX
from splitbrain.core.errors import ContractError
from splitbrain.core.evidence import FINAL_READ_NAME_FACT, Evidence
from splitbrain.core.history import History
from splitbrain.core.meanings import Meanings, declaration_facts
from splitbrain.core.operation import READ, Kind, Operation, Outcome
from splitbrain.core.run import Plan
from splitbrain.core.verdict import figures
from splitbrain.engine.report.explanation.operation_words import is_change, operation_sentence
from splitbrain.engine.report.page.fates import Fate, fates
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.workloads.shared.readers import reader_count

OWN = Vocabulary.of(
    Function(name="get", reads=True),
    Function(name="put", writes=True),
    Function(name="pop", takes=True),
    Function(name="get_all", reads=True, keys="argument"),
    Function(name="move", writes=True, may_be_refused=True, keys=("from", "to")),
    Function(name="pay", writes=True, keys=(0,)),
    Function(name="batch", reads=True, writes=True, keys="steps"),
)
FACTS = json.loads(json.dumps(declaration_facts(OWN)))
MEANINGS = Meanings.of(FACTS)


def op(f, key=None, outcome=Outcome.OK, **more):
    return Operation(process=0, session=0, f=f, key=key, outcome=outcome, invoke_index=0, **more)


def history_of(*operations):
    return History.of(
        replace(one, invoke_index=2 * at, complete_index=2 * at + 1, start_ns=at, end_ns=at)
        for at, one in enumerate(operations)
    )


def read_back(history):
    every = history.process == 0
    return add_read_back(figures(), history, Evidence(facts=FACTS), load=every, during=every).stats


def test_a_declaration_comes_before_a_built_in_name_and_that_before_the_final_read():
    assert Meanings([Function(name="read", takes=True)])["read"].may_be_refused
    assert Meanings(Vocabulary.of("read"))["read"].only_reads
    assert Meanings.of({FINAL_READ_NAME_FACT: "audit"})["audit"].only_reads
    assert Meanings.of({FINAL_READ_NAME_FACT: "drain"})["drain"].writes
    other = MEANINGS["other"]
    assert not other.is_declared
    assert all((other.writes, other.takes, other.may_be_refused, other.removes))


def test_declarations_do_not_change_equality():
    assert Function(name="read", result=Kind.VALUE) == READ


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"may_be_refused": True}, "add reads=True or writes=True"),
        ({"writes": "yes"}, "use True or False"),
        ({"writes": True, "keys": "from"}, "a tuple of fields"),
        ({"writes": True, "keys": "steps", "argument": Kind.INTEGER}, "change one of them"),
    ],
)
def test_a_wrong_declaration_says_what_to_do(fields, advice):
    with pytest.raises(ContractError, match=f"'order' .*{advice}"):
        Function(name="order", **fields)


@pytest.mark.parametrize(
    ("f", "key", "argument", "touched", "written"),
    [
        ("get", "a", None, "a", ""),
        ("other", "a", ["b"], "a", "a"),
        ("get_all", None, ["a", "b", "a"], "ab", ""),
        ("get_all", None, {"a": 1}, "a", ""),
        ("move", None, {"from": "a", "to": "b", "amount": 1}, "ab", "ab"),
        ("move", None, 7, "", ""),
        ("pay", "a", ["b", 5], "ab", "ab"),
        ("batch", None, [["r", "a", None], ["w", "b", 1]], "ab", "b"),
    ],
)
def test_keys_are_found_and_renamed(f, key, argument, touched, written):
    assert "".join(MEANINGS.keys(f, key, argument)) == touched
    assert "".join(MEANINGS.written_keys(f, key, argument)) == written
    renamed = MEANINGS.with_keys(f, argument, str.upper)
    assert "".join(MEANINGS.keys(f, key and key.upper(), renamed)) == touched.upper()


@pytest.mark.parametrize("others", [[], [op("put", argument="text")]])
def test_transactions_are_of_two_kinds(others):
    history = history_of(*(op("batch", argument=[[f, 1, 1]]) for f in "rw"), *others)
    kinds = MEANINGS.kinds(history)
    for row, kind in enumerate(["read-only batch", "writing batch"]):
        assert kinds[kind].nonzero()[0].tolist() == [row]
        assert MEANINGS.kind("batch", history[row].argument) == kind
        assert MEANINGS[kind].only_reads == (row == 0)


@pytest.mark.parametrize(("read", "write"), [("read", "write"), ("get", "put")])
def test_renaming_changes_no_figure_and_no_load(read, write):
    history = history_of(op(write, 1, argument=5), op(write, 2, argument=6), op(read, 1, result=5))
    assert [*read_back(history).values()] == [2, 1, 1]
    assert [*fates(history, {}, meanings=MEANINGS)] == [Fate.SEEN, Fate.UNREAD, Fate.NO_WRITE]
    assert operation_sentence(op(read), "n1", "it", MEANINGS) == "n1 answered it with null"
    assert is_change(op(write), MEANINGS)
    assert not is_change(op(read, argument="quorum"), MEANINGS)
    plan = Plan(system="raft", workload="register", concurrency=9, reader_timeout_s=1)
    assert reader_count(plan, Vocabulary.of(MEANINGS[read], MEANINGS[write]), 3) == 3


def test_keys_in_arguments_are_read_back():
    done = op("move", argument={"from": "a", "to": "b"}), op("get_all", argument=["b", "c"])
    assert [*read_back(history_of(*done)).values()] == [2, 1, 1]
    assert not read_back(history_of(*done, op("other")))


@pytest.mark.parametrize("f", ["get", "pop", "drain", "fetch", "put", "other"])
def test_only_what_was_stored_can_be_lost(f):
    history = history_of(op(f, 1), op("get", 1, Outcome.FAIL, error=f"{ABSENT_ERROR_PREFIX}gone"))
    assert any(find_total_losses(history, 0, MEANINGS)) == (f in ("put", "other"))


@pytest.mark.parametrize("f", ["cas", "move", "put", "other"])
def test_declared_refusals_are_no_failures(f):
    history = history_of(op(f), *[op(f, outcome=Outcome.FAIL)] * 500)
    found = find_failing_operations(history, Evidence(facts=FACTS), history.process == 0)
    assert any(found) == (f in ("put", "other"))


def test_a_run_stores_its_declarations():
    facts = prepare(Plan(system="actors", workload="accounts", cluster="sim")).experiment.facts
    assert Meanings.of(facts).written_keys("transfer", "a", ["b", 1]) == ("a", "b")


@pytest.mark.thorough
def test_a_renamed_run_has_the_same_verdicts():
    plan = Plan(system="raft", workload="register", cluster="sim", nemeses=("kill",))
    evidence = simulate(replace(plan, time_limit_s=4, rate_hz=40)).evidence
    names = {"read": "get", "write": "put"}
    history = History.of(replace(one, f=names.get(one.f, one.f)) for one in evidence.history)
    renamed = replace(evidence, history=history, facts={**evidence.facts, **FACTS})
    assert Stats().check(renamed).stats["keys_read_back"]
    for checker in (Stats(), Recovery()):
        before, after = checker.check(evidence), checker.check(renamed)
        stats = json.dumps(after.stats).replace('"get"', '"read"').replace('"put"', '"write"')
        assert (after.status, json.loads(stats)) == (before.status, before.stats)
