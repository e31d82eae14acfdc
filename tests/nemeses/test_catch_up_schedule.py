"""Test the schedules in which one node has to catch up."""

import pytest

from splitbrain import catalog
from splitbrain.core.fault import After, DrawContext, Schedule
from splitbrain.core.schedule_validation import require_startable
from splitbrain.nemeses.schedules.drawing import draw

LIMIT_S = 20.0


def drawn(*kinds: str, powers: frozenset[str] = frozenset({"primaries"})) -> list[Schedule]:
    context = DrawContext(nodes=("n1", "n2", "n3"), time_limit_s=LIMIT_S, powers=powers)
    nemeses = [catalog.nemesis(kind) for kind in kinds]
    return [draw("catch-up", nemeses, seed, context) for seed in range(30)]


@pytest.mark.parametrize(
    ("kind", "params"),
    [("partition", {"shape": "group"}), ("membership", {"wish": "remove"}), ("pause", {})],
)
def test_one_node_misses_most_of_the_load_and_comes_back_before_its_end(kind, params):
    for schedule in drawn(kind, "kill"):
        require_startable(schedule, LIMIT_S)
        long = next(iter(schedule))
        assert (long.kind, long.params) == (kind, params)
        assert long.target in ("leader", "one-follower")
        assert long.duration_s >= LIMIT_S / 2
        assert long.start.s + long.duration_s <= LIMIT_S * 0.75


def test_without_leaders_it_is_any_node():
    assert {next(iter(one)).target for one in drawn("kill", powers=frozenset())} == {"one"}


def test_some_seeds_have_a_fault_of_the_other_kind_after_it():
    schedules = drawn("partition", "kill")
    assert {len([*schedule]) for schedule in schedules} == {1, 2}
    for long, *rest in schedules:
        for again in rest:
            assert (again.kind, again.target) == ("kill", {"same": long.id})
            assert again.start == After(long.id, again.start.delay_s, healed=True, ready=False)
