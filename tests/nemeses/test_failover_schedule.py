"""Faults drawn for a failover, and the plans that get them by default."""

import itertools
from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.core.fault import After, At, DrawContext
from splitbrain.core.schedule_validation import require_startable
from splitbrain.engine.store.run_directory import plan_from_value
from splitbrain.nemeses.schedules.drawing import draw
from splitbrain.nemeses.schedules.failover_schedule import (
    FailoverEpisodes,
    compute_min_time_limit_s,
)
from splitbrain.runs.preparation.plan import PlanOptions, make_plan

NEMESES = [catalog.nemesis("partition"), catalog.nemesis("kill")]
CONTEXT = DrawContext(
    nodes=("n1", "n2", "n3"),
    time_limit_s=compute_min_time_limit_s(2, 10.0),
    powers=frozenset({"primaries"}),
    failover_s=10.0,
)


def first_episodes(seed, count, context=CONTEXT):
    return list(itertools.islice(FailoverEpisodes(NEMESES, seed, context), count))


@pytest.mark.parametrize("pace", [1.0, 5.0])
def test_every_kind_first_comes_alone_and_mild_for_longer_than_a_failover(pace):
    for seed in range(10):
        episodes = first_episodes(seed, 3, replace(CONTEXT, pace=pace))
        assert [episode.is_required for episode in episodes] == [True, True, False]
        assert {episode.faults[0].kind for episode in episodes[:2]} == {"partition", "kill"}
        assert [len(episode.faults) for episode in episodes[:2]] == [1, 2]
        for first, *others in (episode.faults for episode in episodes[:2]):
            assert first.target not in ("majority", "all")
            assert first.duration_s > 10 * pace
            assert all(10 * pace < fault.start.delay_s < first.duration_s for fault in others)


def test_later_faults_are_alone_or_overlap_and_mostly_long():
    episodes = first_episodes(1, 200)
    assert 50 < sum(len(episode.faults) == 1 for episode in episodes) < 150
    assert 100 < sum(episode.faults[0].duration_s > 10 for episode in episodes) < 190
    assert {"majority", "all", "leader"} <= {episode.faults[0].target for episode in episodes}


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("limit_s", [0.1, 3, 30, 600])
def test_every_kind_starts_within_any_time_limit(limit_s):
    for seed in range(5):
        schedule = draw("failover", NEMESES, seed, replace(CONTEXT, time_limit_s=limit_s))
        require_startable(schedule, limit_s)
        assert {f.kind for f in schedule if isinstance(f.start, At)} == {"partition", "kill"}
        assert any(isinstance(fault.start, After) for fault in schedule)


def test_spare_faults_spare_the_leader_and_grow():
    episodes = FailoverEpisodes(NEMESES, 1, CONTEXT)
    first, second = (episodes.draw_extra_episode(number, None).faults[0] for number in (1, 2))
    assert (first.kind, first.target) == ("kill", "one-follower")
    assert 20 < first.duration_s < second.duration_s
    assert FailoverEpisodes([], 1, CONTEXT).draw_extra_episode(1, None) is None


@pytest.mark.parametrize(
    ("options", "drawing", "overtime"),
    [
        ({}, "failover", True),
        ({"nemeses": ("clock", "power")}, "failover", True),
        ({"nemeses": ("all",)}, "even", True),
        ({"nemeses": ("kill", "upgrade")}, "even", True),
        ({"interval_s": 3.0}, "even", True),
        ({"drawing": "mixed"}, "mixed", True),
        ({"nemeses": ()}, "even", False),
        ({"cluster": "sim"}, "even", False),
        ({"cluster": "replay"}, "even", False),
    ],
)
def test_the_default_drawing(options, drawing, overtime):
    plan = make_plan(PlanOptions(**{"cluster": "embedded", **options}))
    assert (plan.drawing, plan.overtime) == (drawing, overtime)


def test_a_stored_plan_keeps_its_faults_and_its_length():
    stored = plan_from_value({"system": "raft", "workload": "register", "nemeses": ["kill"]})
    assert make_plan(PlanOptions(cluster="embedded"), stored) == stored
    assert (stored.drawing, stored.overtime) == ("even", False)


def test_the_default_time_limit_has_room_for_a_slow_failover():
    options = PlanOptions(cluster="embedded", system="kafka")
    assert make_plan(options).time_limit_s > make_plan(replace(options, system="raft")).time_limit_s
    assert make_plan(replace(options, time_limit_s=7.0)).time_limit_s == 7


@pytest.mark.parametrize(("nodes", "kinds"), [(None, ("kill",)), (3, ("partition", "kill"))])
def test_default_faults_fit_the_default_number_of_nodes(nodes, kinds):
    plan = make_plan(PlanOptions(cluster="embedded", system="mysql", node_count=nodes))
    assert plan.nemeses == kinds
