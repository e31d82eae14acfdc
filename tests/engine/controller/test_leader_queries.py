"""Which answers of a slow `primaries` count."""

from concurrent.futures import Future
from types import SimpleNamespace

import pytest

from splitbrain.engine.controller.faults import leader_queries
from splitbrain.engine.controller.faults.leader_queries import (
    FRESH_S,
    MAX_PENDING_QUERIES,
    LeaderQueries,
)


@pytest.fixture
def system(monkeypatch):
    """A system whose queries the test answers, after the poll that has sent them."""
    system = SimpleNamespace(queries=[], now_s=0.0, poll=LeaderQueries(tuple))

    def send(_query, _name):
        system.queries.append(Future())
        return system.queries[-1]

    monkeypatch.setattr(leader_queries, "in_background", send)
    monkeypatch.setattr(leader_queries, "ANSWER_S", 0)
    monkeypatch.setattr(leader_queries, "time", SimpleNamespace(monotonic=lambda: system.now_s))
    return system


def test_an_answer_between_two_polls_is_heard_however_long_it_took(system):
    for _ in range(10):
        assert system.poll() == ()
        system.now_s += 3
    assert len(system.queries) == MAX_PENDING_QUERIES
    system.queries[0].set_result(("n1",))
    assert system.poll() == ("n1",)
    assert system.poll() == ()


def test_an_answer_that_nobody_fetched_in_time_is_forgotten(system):
    system.poll()
    system.queries[0].set_result(("n1",))
    system.now_s += 2 * FRESH_S
    assert system.poll() == ()


@pytest.mark.parametrize("newer", [("n2",), ()])
@pytest.mark.parametrize("is_heard_first", [True, False])
def test_a_newer_query_overrules_an_older_one(system, newer, is_heard_first):
    system.poll()
    system.poll()
    system.queries[1].set_result(newer)
    if is_heard_first:
        assert system.poll() == newer
    system.queries[0].set_result(("n1",))
    assert system.poll() == (() if is_heard_first else newer)


def test_a_leader_that_was_named_is_not_named_again_by_queries_from_before(system):
    """The caller may kill that leader, and then ask for the next."""
    system.poll()
    system.poll()
    system.queries[0].set_result(("n1",))
    assert system.poll() == ("n1",)
    for query in system.queries[1:]:
        query.set_result(("n1",))
    assert system.poll() == ()
    system.queries[-1].set_result(("n2",))
    assert system.poll() == ("n2",)


def test_an_error_between_two_polls_is_not_raised_and_hides_no_answer(system):
    system.poll()
    system.poll()
    system.queries[1].set_exception(OSError("n1 was down"))
    assert system.poll() == ()
    system.queries[0].set_result(("n2",))
    assert system.poll() == ("n2",)
