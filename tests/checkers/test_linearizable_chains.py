"""A conflict in a long chain of compare-and-sets is shown with only the links that it needs."""

from itertools import combinations, count

import pytest

from splitbrain.checkers.registers.linearizability import blame, witness
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

LAST = 12


@pytest.fixture(autouse=True, params=["short key", "long key"])
def _length_of_key(request, monkeypatch):
    if request.param == "long key":
        monkeypatch.setattr(witness, "SMALL_KEY_LIMIT", 0)
        monkeypatch.setattr(witness, "_MAX_EVIDENCE_ROWS", 3)


@pytest.fixture
def _no_read_is_blamed(monkeypatch):
    """Keep the explanation that stands if the updates of a key are wrong by themselves too."""
    monkeypatch.setattr(blame, "_UPDATE_ANOMALIES", ())


def read(value, **fields):
    return {"f": "read", "result": value, **fields}


def write(value, **fields):
    return {"f": "write", "argument": value, **fields}


def cas(old, new, **fields):
    return {"f": "cas", "argument": [old, new], **fields}


CHAIN = [write(1), *(cas(n, n + 1) for n in range(1, LAST))]


def explain(open_rows, *in_turn):
    """Return the anomaly of some operations in turn, during all of which the others are open.

    An innocent key has the same open operations, so that numbers of clusters do not begin at 0.
    """
    numbers = count()

    def build(row, key, length):
        begin = 2 * next(numbers)
        who = {"process": begin, "session": begin, "key": key}
        times = {"invoke_index": begin, "complete_index": begin + length}
        return Operation(**{"outcome": Outcome.OK, **who, **times, **row})

    operations = [
        build(row, key, 1001) for key, rows in (("a", CHAIN), ("b", open_rows)) for row in rows
    ]
    operations += [build(row, "b", 1) for row in in_turn]
    (anomaly,) = Linearizable().check(from_history(History.of(operations))).anomalies
    assert {it.key for it in anomaly.operations} == {"b"}
    return anomaly


def list_links(anomaly):
    return [it.argument[1] for it in anomaly.operations if it.f == "cas"]


def list_read(anomaly):
    return [it.result for it in anomaly.operations if it.f == "read"]


@pytest.mark.parametrize(
    ("earlier", "later", "links"),
    [
        (2, 4, "2 into 3 into 4"),
        (3, 8, "3 into 4 into 5 into 6 into 7 into 8"),
        (4, 10, "4 into 5 into 4 more into 10"),
        (2, LAST, "2 into 3 into 8 more into 12"),
    ],
)
@pytest.mark.usefixtures("_no_read_is_blamed")
def test_a_later_value_before_an_earlier_one_shows_the_links_between(earlier, later, links):
    anomaly = explain(CHAIN, read(1), read(later), read(earlier))
    assert (anomaly.name, list_read(anomaly)) == ("broken-cas-chain", [later, earlier])
    assert list_links(anomaly) == [*range(earlier, later + 1)]
    assert f"; but compare-and-sets made {links}, so that" in anomaly.explanation


@pytest.mark.parametrize(
    ("later", "end"), [(6, "returned 6"), (7, " and 1 more"), (11, " and 5 more")]
)
def test_a_read_is_blamed_if_the_updates_are_right_and_six_others_are_named(later, end):
    anomaly = explain(CHAIN, read(later), read(2))
    assert anomaly.name == "stale-read"
    assert "returned 2, which had been replaced before the read began" in anomaly.explanation
    assert anomaly.explanation.endswith(end)


def test_the_nearest_of_several_stale_values_is_shown():
    anomaly = explain(CHAIN, read(9), read(2), read(6))
    assert (list_read(anomaly), list_links(anomaly)) == ([9, 6], [6, 7, 8, 9])


@pytest.mark.usefixtures("_no_read_is_blamed")
def test_a_write_in_the_middle_of_a_chain_is_shown_with_the_closest_reads_around_it():
    for before, after in combinations((3, 6, 9), 2):
        rows = (read(1), read(2), read(before), write(0), read(after), read(11), read(LAST))
        anomaly = explain(CHAIN, *rows)
        assert list_read(anomaly) == [before, after]
        assert list_links(anomaly) == [*range(before, after + 1)]
        assert anomaly.explanation.endswith("nothing can have been there in between")


@pytest.mark.usefixtures("_no_read_is_blamed")
def test_a_link_with_an_unknown_outcome_comes_with_the_proof_of_its_effect():
    chain = [*CHAIN[:3], cas(3, 4, outcome=Outcome.INFO), *CHAIN[4:]]
    anomaly = explain(chain, read(6), read(2))
    assert anomaly.explanation.count("took effect, as") == 1
    assert 'from 3 to 4 for key "b" took effect, as process' in anomaly.explanation


def test_values_that_have_only_each_other_as_sources_are_shown_as_their_cycle():
    anomaly = explain([cas(3, 1), cas(1, 2), cas(2, 3)], write(7), read(7))
    assert sorted(list_links(anomaly)) == [1, 2, 3]
    values = anomaly.explanation.removeprefix("compare-and-sets made ").partition(",")[0]
    assert values in ("1 from 3 from 2 from 1", "2 from 1 from 3 from 2", "3 from 2 from 1 from 3")


def test_two_compare_and_sets_that_took_one_value_lost_an_update():
    anomaly = explain([*CHAIN, cas(5, 50)], read(1))
    assert anomaly.name == "lost-update"
    assert {6, 50} <= set(list_links(anomaly)) <= {5, 6, 50}


@pytest.mark.parametrize(
    "setter", [write(77, outcome=Outcome.FAIL), cas(1, 77, outcome=Outcome.FAIL)], ids=str
)
def test_a_value_that_only_a_failed_operation_had_is_traced_to_it(setter):
    anomaly = explain([*CHAIN, write(78, outcome=Outcome.FAIL), setter], read(77))
    assert anomaly.name == "failed-write-observed"
    assert [it.argument for it in anomaly.operations] == [setter["argument"], None]
