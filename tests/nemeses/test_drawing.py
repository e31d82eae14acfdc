"""Schedules of every way to draw: whatever the seed, they can be carried out as they are."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain import catalog
from splitbrain.core.errors import ContractError
from splitbrain.core.fault import (
    At,
    ClusterView,
    DrawContext,
    Fault,
    Schedule,
    parse_fault_reference,
)
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import DRAWINGS
from splitbrain.core.schedule_validation import require_startable, without_kinds
from splitbrain.nemeses.schedules.drawing import draw

KINDS = (*catalog.PACKAGES["all"], "corruption", "upgrade")
NEMESES = {kind: catalog.nemesis(kind) for kind in KINDS}

contexts = st.builds(
    lambda count, limit, interval, leads: DrawContext(
        nodes=tuple(f"n{n}" for n in range(1, count + 1)),
        time_limit_s=limit,
        interval_s=interval,
        powers=frozenset({"primaries"} if leads else ()),
    ),
    st.integers(3, 9),
    st.floats(0.5, 90.0),
    st.floats(2.0, 30.0),
    st.booleans(),
)
seeds = st.integers(0, 2**64)
kinds = st.sets(st.sampled_from(KINDS), min_size=1)
drawings = st.sampled_from(DRAWINGS)


@settings(deadline=None, max_examples=scaled(60))
@given(drawings, contexts, seeds, kinds)
def test_any_seed_draws_a_schedule_that_starts_in_time_and_survives_json(
    drawing: str, context: DrawContext, seed: int, kinds: set[str]
) -> None:
    schedule = draw(drawing, [NEMESES[kind] for kind in kinds], seed, context)
    require_startable(schedule, context.time_limit_s)
    assert set(schedule.kinds) <= kinds
    starts = [fault.start.s for fault in schedule if isinstance(fault.start, At)]
    assert min(starts) <= context.time_limit_s * 2 / 3
    assert Schedule.from_value(json.loads(json.dumps(schedule.to_value()))) == schedule
    require_startable(without_kinds(schedule, {"kill", "partition"}), context.time_limit_s)


@settings(deadline=None, max_examples=scaled(40))
@given(drawings, contexts, seeds, kinds)
def test_every_fault_can_be_resolved(
    drawing: str, context: DrawContext, seed: int, kinds: set[str]
) -> None:
    """But for those that refer to a fault that hits everybody, or cut all off from nobody."""
    victims: dict[str, tuple[str, ...]] = {}
    for fault in draw(drawing, [NEMESES[kind] for kind in kinds], seed, context):
        reference = parse_fault_reference(fault.target)
        if reference is not None and len(victims[reference.fault]) == len(context.nodes):
            victims[fault.id] = context.nodes
            continue
        leaders = context.nodes[:1] if context.powers else ()
        rng = Keyed.of(seed, "resolve", fault.id)
        view = ClusterView(nodes=context.nodes, primaries=leaders, rng=rng, victims=victims)
        victims[fault.id] = NEMESES[fault.kind].resolve(fault, view).nodes
        assert victims[fault.id]


@pytest.mark.slow("other cases in CI take all its branches", but=["episodes"])
@pytest.mark.parametrize("drawing", DRAWINGS[1:])
def test_everything_that_can_be_expressed_is_drawn(drawing: str) -> None:
    context = DrawContext(
        nodes=("n1", "n2", "n3", "n4", "n5"),
        time_limit_s=60.0,
        powers=frozenset({"primaries", "clients"}),
    )
    faults = [
        fault for seed in range(150) for fault in draw(drawing, [*NEMESES.values()], seed, context)
    ]

    def drawn(kind: str, name: str) -> set[object]:
        return {fault.params.get(name) for fault in faults if fault.kind == kind}

    assert {fault.kind for fault in faults} == {*KINDS}
    assert drawn("packets", "direction") == {"both", "out", "in"}
    peers = [fault.params["peers"] for fault in faults if fault.kind == "packets"]
    assert "clients" in drawn("partition", "shape")
    assert {"all", "clients", "one-follower"} == {item for item in peers if isinstance(item, str)}
    assert any(isinstance(item, list) for item in peers)
    assert drawn("membership", "wish") == {"remove", "add", "transfer"}
    for kind in ("clock", "disk", "pause", "kill"):
        candidates = [fault.target for fault in faults if fault.kind == kind]
        assert {"leader", "one-follower"} < {item for item in candidates if isinstance(item, str)}
        related: Any = [item for item in candidates if isinstance(item, dict)]
        assert {next(iter(item)) for item in related} == {"same", "others"}
    lasting = [fault.duration_s or 0.0 for fault in faults]
    assert max(lasting) > 100 * min(lasting)


class Own(Nemesis):
    """A nemesis that says nothing of single faults: they are as it draws them."""

    kind = "own"

    def inject(self, testbed, resolved):
        """Do nothing."""

    def heal(self, testbed, injection):
        """Do nothing."""

    def draw(self, rng, shape):
        return [Fault(id="a", kind="own", start=At(1.0), target={"rack": 2}, params={"hard": True})]


class Varying(Own):
    def varied(self, fault, rng, context):
        return Fault(id=fault.id, kind="other", start=fault.start)


@pytest.mark.parametrize("drawing", DRAWINGS[1:])
def test_nemeses_of_ones_own_are_drawn_and_watched(drawing: str) -> None:
    context = DrawContext(nodes=("n1", "n2"), time_limit_s=30.0)
    own = catalog.nemesis(f"{__file__}:Own")
    found = draw(drawing, [own], 1, context)
    assert len(found) > 1
    for fault in found:
        assert (fault.target, dict(fault.params)) == ({"rack": 2}, {"hard": True})
    with pytest.raises(ContractError, match="'own' drew a fault of the kind 'other'"):
        draw(drawing, [catalog.nemesis(f"{__file__}:Varying")], 1, context)


@pytest.mark.parametrize("drawing", DRAWINGS)
def test_faults_of_a_single_node_aim_at_no_other(drawing: str) -> None:
    context = DrawContext(nodes=("n1",), time_limit_s=60.0, powers=frozenset({"primaries"}))
    nemeses = [NEMESES[kind] for kind in ("kill", "pause", "restart")]
    targets = [fault.target for seed in range(5) for fault in draw(drawing, nemeses, seed, context)]
    assert targets
    assert not [it for it in targets if it == "one-follower" or "others" in str(it)]


@pytest.mark.parametrize("drawing", DRAWINGS)
def test_no_crash_joins_a_fault_after_the_load(drawing: str) -> None:
    context = DrawContext(nodes=("n1", "n2", "n3"), time_limit_s=1.0, interval_s=2.0)
    nemeses = [NEMESES[kind] for kind in ("admin", "kill", "packets", "partition")]
    for seed in range(30):
        require_startable(draw(drawing, nemeses, seed, context), context.time_limit_s)
