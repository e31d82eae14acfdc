"""Test the pictures that need no traces: of thin-air reads, wrong totals and diverged views."""

import pytest

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.pictures.choice import picture_of


def step(f, key, argument=None, outcome=Outcome.OK, **fields):
    return {"f": f, "key": key, "argument": argument, "outcome": outcome, **fields}


def read(key, result):
    return step("read", key, result=result)


def run_of(*steps, **facts):
    operations = (
        Operation(process=at, session=at, invoke_index=2 * at, complete_index=2 * at + 1, **fields)
        for at, fields in enumerate(steps)
    )
    return Evidence(history=History.of(operations), facts=facts)


def lines(evidence, anomaly):
    picture = picture_of(Account.of(evidence), anomaly, UNICODE)
    rows = [" | ".join(cell.text for cell in row if cell.text) for row in picture.rows]
    return [*rows, picture.caption]


@pytest.mark.parametrize("key", [1, None])
def test_a_value_from_a_refused_compare_and_set(key):
    refused = [step("cas", key, [7, new], applied=False) for new in (8, 18)]
    run = run_of(step("write", key, 7), *refused, step("write", 2, 8), read(key, 8))
    before, source, _, caption = lines(
        run, catalog.checker("linearizable", {}).check(run).anomalies[0]
    )
    assert before.startswith("write of 7")
    assert source.startswith("compare-and-set from 7 to 8")
    assert source.endswith("not applied")
    assert "reported as not applied" in caption


@pytest.mark.parametrize(("value", "words"), [(8, "another key"), (9, "no write to any key")])
def test_a_value_from_elsewhere(value, words):
    run = run_of(step("write", 1, 7), step("write", 2, 8), read(1, value), step("write", 2, 9))
    shown = lines(run, catalog.checker("linearizable", {}).check(run).anomalies[0])
    assert words in shown[-1]
    assert ("write of 8 to key 2 | acknowledged" in shown) == (value == 8)


def test_half_of_a_transfer():
    def transfer(sender, to, amount, **fields):
        return step("transfer", None, {"from": sender, "to": to, "amount": amount}, **fields)

    run = run_of(
        read(None, [5, 5, 5]),
        transfer(0, 1, 1),
        read(None, [4, 6, 5]),
        transfer(1, 2, 9, applied=False),
        transfer(0, 2, 3, outcome=Outcome.INFO, error="timeout"),
        read(None, [1, 6, 5]),
        transfer(0, 1, 1),
    )
    assert lines(run, catalog.checker("bank", {}).check(run).anomalies[0]) == [
        "read of all accounts | total 15",
        "transfer of 3 from 0 to 2 | unknown: timeout",
        "read of all accounts | total 12",
        "only transfers of the accounts that changed: 0: 4 → 1",
    ]


@pytest.mark.parametrize(("final", "limit"), [(16, "at most 13"), (11, "at least 13")])
def test_an_account_that_its_transfers_cannot_explain(final, limit):
    run = run_of(
        read("b", 10),
        step("transfer", "a", ["b", 3], result=True),
        step("transfer", "a", ["b", 50], result=False),
        read("b", 10),  # the credit may still be on its way
        read("a", 7),
        read("b", final),
        opening_balance=10,
    )
    anomaly = Anomaly(name="wrong-total", explanation="", operations=tuple(run.history)[-2:])
    assert lines(run, anomaly) == [
        "read of b | 10",
        "transfer of 3 from a to b | acknowledged",
        "transfer of 50 from a to b | not applied",
        f"read of b | {final}",
        f"the first wrong balance: the transfers of b leave {limit}",
    ]


def test_long_views_show_the_member_that_differs():
    view = {f"n{at}": {"status": "alive", "incarnation": 1} for at in range(1, 10)}
    other = view | {"n9": {"status": "dead", "incarnation": 1}}
    views = ({"node": "n1", "view": other}, {"node": "n9", "view": view})
    shown = lines(Evidence(), Anomaly(name="diverged-views", explanation="", evidence=views))
    assert shown[-2:] == ["n9 | dead, incarnation 1 | alive, incarnation 1 | differs", "and 2 more"]
