"""Goals as people write them, and which of them a run reached."""

import pytest

from splitbrain import System, catalog
from splitbrain.analysis.coverage.goals import Goal, goals_of, reached
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, Log, Trace

TRACES = {
    "n1": Trace(node="n1", records=({"event": "lead", "term": 1}, {"event": "vote", "term": 2})),
    "n2": Trace(node="n2", records=({"event": "lead", "term": 3}, {"odd": True})),
}
LOGS = (Log(node="n1", daemon="db", text="a\nb became leader\n"),)


@pytest.mark.parametrize(
    ("text", "is_reached"),
    [
        ('{"event": "lead"}', True),
        ('{"event": "install"}', False),
        ('{"event": "lead", "term": {"at_least": 3}}', True),
        ('{"event": "lead", "term": {"at_least": 4}}', False),
        ('{"match": {"event": "lead"}, "count": 2}', True),
        ('{"match": {"event": "lead"}, "count": 3}', False),
        ('{"match": {"event": "vote"}, "node": "n1"}', True),
        ('{"match": {"event": "vote"}, "node": "n2"}', False),
        ('{"odd": true}', True),
        ("became leader", True),
        ("became Leader", False),
        ('{"match": "became leader", "node": "n1"}', True),
        ('{"match": "became leader", "node": "n2"}', False),
        ('{"match": "became leader", "count": 2}', False),
    ],
)
def test_a_goal_is_reached_or_not(text, is_reached):
    goal = Goal.read(text)
    found = reached([goal], Evidence(traces=TRACES, logs=LOGS))
    assert found == ((goal.name,) if is_reached else ())
    assert reached([goal], Evidence()) == ()


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "a goal is"),
        ("{}", "a goal is"),
        ('{"event": ', "not valid JSON"),
        ('{"match": {"event": "lead"}, "cuont": 2}', "did you mean count"),
        ('{"match": {"event": "lead"}, "count": 0}', "a whole number from 1"),
        ('{"source": "journal", "match": {"type": "fault"}}', "only of traces"),
    ],
)
def test_what_is_no_goal_is_refused(text, complaint):
    with pytest.raises(UsageError, match=complaint):
        Goal.read(text)


def test_systems_declare_goals_by_name():
    class WithGoals(System):
        goals = {"snapshot installed": {"event": "install"}, "led": "became leader"}  # noqa: RUF012

    assert [goal.name for goal in goals_of(WithGoals())] == ["snapshot installed", "led"]
    assert goals_of(System()) == ()


@pytest.mark.parametrize(
    "line",
    [
        "I | etcdserver: restarting member bc07c0d2317b056e in cluster e159 at commit index 9",
        '{"level":"info","msg":"restarting local member","commit-index":9}',
    ],
)
def test_a_restarted_member_of_etcd_is_recognised(line):
    goals = goals_of(catalog.system("etcd", {}, seed=0))
    evidence = Evidence(logs=(Log(node="n1", daemon="etcd", text=line),))
    assert reached(goals, evidence) == ("node restarted with its data",)
