"""Test the schedules in which one follower is damaged and then leads."""

import pytest

from splitbrain import catalog
from splitbrain.core.fault import After, DrawContext, Fault
from splitbrain.core.schedule_validation import require_startable
from splitbrain.nemeses.schedules.drawing import draw


def drawn(*kinds: str, seed: int = 1, powers: tuple[str, ...] = ("primaries",)) -> list[Fault]:
    context = DrawContext(nodes=("n1", "n2", "n3"), time_limit_s=20.0, powers=frozenset(powers))
    schedule = draw("damage", [catalog.nemesis(kind) for kind in kinds], seed, context)
    require_startable(schedule, context.time_limit_s)
    return [*schedule]


@pytest.mark.parametrize("seed", range(5))
def test_only_a_stopped_follower_is_damaged_and_nothing_else_fails_meanwhile(seed):
    down, *damages, leader, transfer = drawn("corruption", "stop", "membership", seed=seed)
    assert (down.kind, down.target) == ("stop", "one-follower")
    assert damages[0].start == After(down.id)
    for fault in damages:
        assert (fault.kind, fault.target) == ("corruption", {"same": down.id})
    assert (leader.kind, leader.target) == ("stop", "leader")
    assert leader.start == After(damages[-1].id, down.duration_s, healed=True, ready=False)
    assert (transfer.params, transfer.target) == ({"wish": "transfer"}, {"same": down.id})


def test_without_leaders_another_node_is_stopped():
    down, *_, other = drawn("corruption", "stop", powers=())
    assert (down.target, other.target) == ("one", {"others": down.id, "size": 1})


@pytest.mark.parametrize("powers", [(), ("primaries",)])
def test_corruption_alone_still_hits_only_one_node(powers):
    first, *others = drawn("corruption", powers=powers)
    assert others
    assert all(fault.target == {"same": first.id} for fault in others)
