"""Which operations of the final phase a checker gets."""

from dataclasses import replace

import pytest

from splitbrain.checkers.data_types.watch import Watch
from splitbrain.checkers.shared.final_view import select_evidence
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import History
from splitbrain.core.journal import Observe, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Checker, Verdict

FINAL, LAST_ROUND, RETRY = 1000, 2000, 3000
"""Indexes in the journal, and also times."""
PHASES = (
    (0, Phase(name="main", time_ns=0)),
    (FINAL, Phase(name="final", time_ns=FINAL, settled=True)),
    (RETRY, Phase(name="retry", time_ns=RETRY)),
    (RETRY + 100, Phase(name="settle", time_ns=RETRY + 100, settled=False)),
    (RETRY + 200, Phase(name="done", time_ns=RETRY + 200)),
)


class Users(Checker):
    def __init__(self, **declared):
        vars(self).update(declared)

    def check(self, evidence):
        return Verdict.of([])


def at(index, f="read", **fields):
    times = {"invoke_index": index, "complete_index": index + 1, "start_ns": index}
    fields = {"key": "a", "outcome": Outcome.OK, **times, **fields}
    return Operation(process=index, session=index, f=f, **fields)


def build_run(*operations):
    facts = {"last_reads_ns": LAST_ROUND}
    return Evidence(history=History.of(operations), phases=PHASES, facts=facts)


def list_seen(checker, evidence):
    return select_evidence(checker, evidence).history.invoke_index.tolist()


def test_retries_are_hidden_with_their_messages_and_with_whether_they_settled():
    messages = tuple((n, Observe(session=1, f="deliver", time_ns=n)) for n in (2999, 3001))
    run = replace(build_run(at(10, "write"), at(2990), at(3010, "write")), observations=messages)
    view = select_evidence(Watch(), run)
    assert view.history.invoke_index.tolist() == [10, 2990]
    assert view.observations == messages[:1]
    assert [phase.name for _, phase in view.phases] == ["main", "final", "retry", "done"]


@pytest.mark.parametrize(
    "declared",
    [{"judges_retries": True}, *({"needs": {it}} for it in (Need.DUMPS, Need.TRACES, Need.LOGS))],
)
def test_retries_are_shown_on_request_and_with_evidence_that_has_their_effects(declared):
    run = build_run(at(1010), at(2010), at(3010, "write"))
    assert list_seen(Users(**declared), run) == [1010, 2010, 3010]


@pytest.mark.parametrize(
    ("checker", "in_load", "seen"),
    [
        (Watch(), "write", [10, 1010, 1020, 2000]),
        (Users(relies_on_final_reads=False), "write", [10, 1010, 1020, 2000]),
        (Users(relies_on_final_reads=True), "read", [10, 2000]),
        (Users(), "write", [10, 2000]),
        (Users(), "read", [10, 1020, 2000]),
    ],
)
def test_a_users_checker_loses_a_stale_round_only_if_it_cannot_be_judging_it(
    checker, in_load, seen
):
    rounds = (at(1010, result=1), at(1020, result=1), at(2000, result=2))
    assert list_seen(checker, build_run(at(10, in_load, result=1), *rounds)) == seen


@pytest.mark.parametrize(
    "later",
    [{"key": "b"}, {"argument": 1}, {"f": "poll"}, {"outcome": Outcome.FAIL}, {"applied": False}],
)
def test_a_read_stays_unless_the_last_round_has_answered_the_same_request(later):
    run = build_run(at(1010), at(2010, **later))
    assert list_seen(Users(relies_on_final_reads=True), run) == [1010, 2010]


def test_writes_and_the_whole_last_round_stay():
    run = build_run(at(1010, "dequeue"), at(2000), at(2010), at(2020, "dequeue"), at(2030))
    assert list_seen(Users(relies_on_final_reads=True), run) == [1010, 2000, 2010, 2020, 2030]


def test_an_answer_is_repeated_only_by_the_next_one_of_the_same_node():
    answers = [(1010, "n1", 1), (1020, "n2", 1), (1030, "n1", 0), (2010, "n1", 1), (2020, "n2", 1)]
    run = build_run(at(10), *(at(n, node=node, result=it) for n, node, it in answers))
    assert list_seen(Users(), run) == [10, 1010, 1030, 2010, 2020]


@pytest.mark.parametrize("without", [{"facts": {}}, {"phases": PHASES[:1]}])
def test_a_run_without_rounds_keeps_every_read(without):
    assert list_seen(Users(), replace(build_run(at(1010), at(2010)), **without)) == [1010, 2010]
