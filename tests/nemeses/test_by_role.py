"""Faults of systems with roles: whom they hit, and whom they leave alone."""

import pytest
from scaling import scaled

from splitbrain import At, Fault, Role, catalog
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.fault import ClusterView, DrawContext, ResolvedFault
from splitbrain.core.nemesis import resolved_by
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import assign_nodes_to_roles
from splitbrain.core.run import ALL_DRAWINGS
from splitbrain.nemeses.schedules.drawing import draw

NODES = tuple(f"n{number}" for number in range(1, 12))
DECLARED = {
    "balancer": Role(2, spared=True),
    "master": Role(1),
    "meta": Role(3, leader=True),
    "storage": Role(5),
}
ROLES = assign_nodes_to_roles(DECLARED, {}, NODES)
META, STORAGE = set(ROLES["meta"].nodes), set(ROLES["storage"].nodes)
KINDS = ("partition", "packets", "kill", "pause", "restart", "clock", "disk", "corruption")
NEMESES = {kind: catalog.nemesis(kind) for kind in (*KINDS, "membership")}
FOR_ROLES = [drawing for drawing in ALL_DRAWINGS if drawing != "damage"]


def resolve(fault: Fault, seed: int = 0, **fields) -> ResolvedFault:
    view = ClusterView(nodes=NODES, primaries=("n5",), rng=Keyed.of(seed), roles=ROLES, **fields)
    return resolved_by(NEMESES[fault.kind], fault, view)


def fault(kind: str, target, **params) -> Fault:
    return Fault(id="it", kind=kind, start=At(0), target=target, params=params)


def drawn(drawing: str, seed: int, **fields) -> list[ResolvedFault]:
    powers = frozenset({"primaries", "clients"})
    context = DrawContext(nodes=NODES, time_limit_s=90, powers=powers, roles=ROLES, **fields)
    victims, found = {}, []
    aimed_first = sorted(NEMESES.values(), key=lambda nemesis: nemesis.kind not in context.aims)
    for item in draw(drawing, aimed_first, seed, context):
        try:
            found.append(resolve(item, seed, victims=victims))
        except HarnessError:
            if not {"same", "others"} & {*item.target}:  # whose victims may leave no others
                raise
        else:
            victims[item.id] = found[-1].nodes
    return found


@pytest.mark.slow("other cases in CI take all its branches", but=["even", "mixed", "catch-up"])
@pytest.mark.parametrize("drawing", FOR_ROLES)
def test_a_random_fault_hits_one_role_and_never_a_spared_one(drawing: str) -> None:
    hit = set()
    for seed in range(scaled(50)):
        for item in drawn(drawing, seed):
            (role,) = {name for name, role in ROLES.items() if {*role.nodes} & {*item.nodes}}
            assert item.fault.kind != "membership" or role == "meta"
            hit.add(role)
    assert hit == {"master", "meta", "storage"}


def test_the_drawing_damage_refuses_roles() -> None:
    with pytest.raises(UsageError, match="needs nodes that are all alike"):
        drawn("damage", 0)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("drawing", FOR_ROLES)
def test_a_kind_that_aims_at_a_role_hits_no_other(drawing: str) -> None:
    found = [
        item for seed in range(8) for item in drawn(drawing, seed, aims={"kill": ["balancer"]})
    ]
    assert {n for item in found if item.fault.kind == "kill" for n in item.nodes} == {"n1", "n2"}


def test_majorities_are_counted_within_a_role() -> None:
    nodes = set(resolve(fault("kill", {"role": "meta", "nodes": "majority"})).nodes)
    assert len(nodes) == len(nodes & META) == 2
    nodes = set(resolve(fault("kill", "minority")).nodes)
    assert (len(nodes), len(nodes & META), len(nodes & STORAGE)) == (3, 1, 2)


def test_a_spared_role_is_hit_only_by_name() -> None:
    assert resolve(fault("kill", "all")).nodes == NODES[2:]
    assert resolve(fault("kill", "balancer")).nodes == NODES[:2]
    assert resolve(fault("kill", ["n1"])).nodes == ("n1",)


def test_a_fault_of_a_daemon_hits_the_nodes_that_have_it() -> None:
    daemons = {node: ["volume"] if node in STORAGE else ["other"] for node in NODES}
    assert set(resolve(fault("pause", "all", daemon="volume"), daemons=daemons).nodes) == STORAGE
    with pytest.raises(UsageError, match="the role 'meta' has no daemon 'volume'"):
        resolve(fault("pause", {"role": "meta"}, daemon="volume"), daemons=daemons)


def test_halves_divide_the_role_and_a_group_is_cut_off_from_all() -> None:
    assert set(resolve(fault("partition", {"role": "meta"})).detail["grudge"]) == META
    alone = resolve(fault("partition", {"role": "meta", "nodes": "leader"}))
    assert set(alone.detail["grudge"]["n5"]) == set(NODES) - {"n5"}
    assert alone.fault.target == {"role": "meta", "nodes": "leader"}


@pytest.mark.parametrize(
    ("params", "grudge"),
    [
        ({"peers": "master"}, {"n3": ["n5"], "n5": ["n3"]}),
        ({"peers": "meta"}, {"n4": ["n5"], "n5": ["n4", "n6"], "n6": ["n5"]}),
        ({"peers": ["n3"], "shape": "one-way", "direction": "mute"}, {"n3": ["n5"]}),
    ],
)
def test_a_leader_can_be_cut_off_from_one_role(params, grudge) -> None:
    cut = resolve(fault("partition", {"role": "meta", "nodes": "leader"}, **params))
    assert (cut.nodes, cut.detail["grudge"]) == (("n5",), grudge)


def test_packets_can_be_hit_between_two_roles() -> None:
    slow = resolve(fault("packets", "master", delay_ms=5, peers="meta", direction="out"))
    assert slow.detail["ways"] == {"n3": sorted(META)}


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ({"role": "storge"}, "there is no role 'storge'.*storage"),
        ("storge", "not a target.*storage"),
        ({"role": "meta", "node": "one"}, "no field 'node'"),
    ],
)
def test_a_misspelt_target_is_refused(target, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        resolve(fault("kill", target))
