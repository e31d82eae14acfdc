"""Every family of faults against a bed that keeps layers as the facets promise."""

import json
import threading
from contextlib import suppress
from dataclasses import replace

import pytest
from deployments import make_deployment
from msgspec import structs

from splitbrain import catalog
from splitbrain.core.builds import Build
from splitbrain.core.errors import (
    HarnessError,
    NotInjectedYetError,
    RemoteError,
    StillInjectingError,
    UsageError,
)
from splitbrain.core.facets import (
    HANG_MS,
    DiskFault,
    DnsFault,
    FileCorruption,
    PacketFault,
    Skew,
    StressLoad,
    Testbed,
)
from splitbrain.core.fault import (
    At,
    ClusterView,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
    Schedule,
    find_unproved_reason,
)
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses import packets
from splitbrain.nemeses.clock import Clock
from splitbrain.nemeses.corruption import SHAPES as CORRUPTIONS
from splitbrain.nemeses.corruption import Corruption
from splitbrain.nemeses.disk import Disk
from splitbrain.nemeses.dns import Dns
from splitbrain.nemeses.machine import Power, Reboot
from splitbrain.nemeses.packets import Packets
from splitbrain.nemeses.partition import SHAPES, Partition
from splitbrain.nemeses.restarts.process import Kill, Pause, Restart, Stop
from splitbrain.nemeses.restarts.upgrade import Upgrade
from splitbrain.nemeses.stress import Stress
from splitbrain.util.polling import tries

NODES = ("n1", "n2", "n3", "n4", "n5")


class Facet:
    """Any facet: layers with what was asked of them."""

    def __init__(self):
        self.layers = {}

    def _take(self, layer, *what):
        self.layers[layer] = what
        return {"took": layer}

    cut = skew = shape = stress = fail = _take
    reason = None
    armed = 0
    dead = ()

    def cannot_shape(self):
        return self.reason

    cannot_fail = cannot_shape
    cannot_reject = cannot_shape

    def arm(self):
        self.armed += 1

    def corrupt(self, corruptions):
        self.corruptions = corruptions
        return {"corrupted": sorted(corruptions)}

    def running(self, node):
        return {"raft": node not in self.dead}

    def kill(self, layer, nodes, daemon=None):
        return self._take(layer, "kill", tuple(nodes), daemon)

    def pause(self, layer, nodes, daemon=None):
        return self._take(layer, "pause", tuple(nodes), daemon)

    def terminate(self, layer, nodes, daemon=None):
        return self._take(layer, "terminate", tuple(nodes), daemon)

    def heal(self, layer):
        self.layers.pop(layer, None)


class Machines:
    """Hosts that reboot, or do not come back at once."""

    def __init__(self, *lost):
        self.lost = set(lost)
        self.rebooted = []
        self.reason = None

    def reboot(self, node):
        self.rebooted.append(node)
        if node in self.lost:
            self.lost.discard(node)
            raise RemoteError(node, ["reboot"], reason="it is away")
        return {"back": node}

    def cannot_cut_power(self):
        return self.reason

    def cut_power(self, nodes):
        return {"cut": list(nodes)}


def a_testbed(**facets):
    full = {"network": Facet(), "clocks": Facet(), "daemons": Facet(), "stress": Facet()}
    full |= {"disks": Facet(), "dns": Facet(), "hosts": Machines(), "host": lambda node: None}
    return Testbed(nodes=NODES, **(full | facets))


def view(*primaries, seed=1, nodes=NODES):
    return ClusterView(nodes=nodes, primaries=primaries, rng=Keyed.of(seed))


def fault(kind, target=None, **params):
    return Fault(
        id=f"{kind}-1", kind=kind, start=At(1.0), duration_s=2.0, target=target, params=params
    )


def through_json(resolved):
    return ResolvedFault.from_value(json.loads(json.dumps(resolved.to_value())))


@pytest.mark.thorough(after=32)
@pytest.mark.parametrize("shape", [s for s in SHAPES if s != "group"])
@pytest.mark.parametrize("seed", range(10))
def test_every_shape_of_partition_cuts_what_it_resolved_to_and_mends_it(shape, seed):
    nemesis, where = Partition(), a_testbed()
    where.network.hits_clients = True
    resolved = nemesis.resolve(fault("partition", shape=shape), view("n3", seed=seed))
    assert resolved == nemesis.resolve(fault("partition", shape=shape), view("n3", seed=seed))
    injection = nemesis.inject(where, through_json(resolved))
    (grudge,) = where.network.layers["partition-1"]
    assert grudge
    assert {v: sorted(p) for v, p in grudge.items()} == resolved.detail["grudge"]
    assert injection.proof == {"took": "partition-1"}
    nemesis.heal(where, injection)
    nemesis.heal(where, injection)
    assert not where.network.layers


def test_the_leader_is_alone_and_a_majority_stays():
    resolved = Partition().resolve(fault("partition", shape="leader"), view("n3", "n1"))
    assert resolved.nodes == ("n3",)
    assert resolved.detail["grudge"]["n3"] == ["n1", "n2", "n4", "n5"]
    sizes = {
        len(Partition().resolve(fault("partition", shape="majority"), view(seed=s)).nodes)
        for s in range(40)
    }
    assert sizes == {1, 2}


def test_a_partition_of_given_nodes():
    resolved = Partition().resolve(fault("partition", ["n1", "n2"]), view())
    assert resolved.nodes == ("n1", "n2")
    assert resolved.detail["shape"] == "group"
    assert resolved.detail["grudge"]["n1"] == ["n3", "n4", "n5"]
    custom = Partition().resolve(fault("partition", grudge={"n1": ["n2"]}), view())
    assert custom.detail["grudge"] == {"n1": ["n2"]}
    one_way = fault("partition", "leader", shape="one-way", direction="mute")
    assert Partition().resolve(one_way, view("n2")).detail["grudge"] == {
        node: ["n2"] for node in ("n1", "n3", "n4", "n5")
    }


@pytest.mark.parametrize(
    ("calls", "complaint"),
    [
        (
            fault("partition", shape="star"),
            "must be one of bridge, .* not 'star'",
        ),
        (fault("partition", shape="group"), "needs a target"),
        (
            fault("partition", shape="one-way", direction="up"),
            "must be one of deaf, mute",
        ),
        (fault("partition", shape="leader"), "no node considers itself leader"),
        (fault("partition", list(NODES)), "would cut nothing"),
        (fault("partition", grudge={"n1": ["n9"]}), "no node 'n9'"),
    ],
)
def test_partitions_that_cannot_be(calls, complaint):
    with pytest.raises(HarnessError, match=complaint):
        Partition().resolve(calls, view())


def test_what_is_pinned_must_fit_the_bed():
    resolved = ResolvedFault(
        fault=fault("partition"), nodes=("n9",), detail={"grudge": {"n9": ["n1"]}}
    )
    with pytest.raises(HarnessError, match="no node 'n9'"):
        Partition().inject(a_testbed(), resolved)
    with pytest.raises(HarnessError, match="no node 'n9'"):
        Kill().inject(a_testbed(), ResolvedFault(fault=fault("kill"), nodes=("n9",)))
    skews = {"n9": {"offset_ns": 1, "rate_ppb": 0, "strobe_ns": 0}}
    with pytest.raises(HarnessError, match="no node 'n9'"):
        Clock().inject(
            a_testbed(), ResolvedFault(fault=fault("clock"), nodes=(), detail={"skews": skews})
        )
    skews = {"n1": {"offset_ns": 1.5, "rate_ppb": 0, "strobe_ns": 0}}
    with pytest.raises(HarnessError, match=r"Expected `int`, got `float` .*offset_ns"):
        Clock().inject(
            a_testbed(), ResolvedFault(fault=fault("clock"), nodes=(), detail={"skews": skews})
        )


@pytest.mark.parametrize(
    ("nemesis", "verb"), [(Kill(), "kill"), (Pause(), "pause"), (Stop(), "terminate")]
)
def test_kill_and_pause_act_on_the_daemon_of_their_nodes(nemesis, verb):
    where = a_testbed()
    calls = fault(verb, "leader", daemon="raft")
    assert nemesis.unavailable(where) is None
    injection = nemesis.inject(where, through_json(nemesis.resolve(calls, view("n2"))))
    assert where.daemons.layers == {f"{verb}-1": (verb, ("n2",), "raft")}
    nemesis.heal(where, injection)
    nemesis.heal(where, injection)
    assert not where.daemons.layers
    with pytest.raises(UsageError, match="daemon must be a string or null, not 3"):
        nemesis.resolve(fault(verb, daemon=3), view())


class Processes(Facet):
    """Daemons with process ids, some of them dead."""

    def _take(self, layer, verb, nodes, daemon):
        super()._take(layer, verb, nodes, daemon)
        hit = {node: [] if node in self.dead else [7] for node in nodes}
        if verb == "terminate":
            return {node: {"raft": {"calls": pids, "killed": []}} for node, pids in hit.items()}
        return {node: {"raft": pids} for node, pids in hit.items()}

    def skew(self, layer, skews):
        self.layers[layer] = skews
        seen = {node: None if node in self.dead else {"preload": [7]} for node in skews}
        return {node: {"after_ns": 5, "daemons": {"raft": way}} for node, way in seen.items()}


@pytest.mark.parametrize("nemesis", [Kill(), Pause(), Stop(), Restart(), Clock()])
def test_a_fault_whose_daemons_are_dead_does_not_take_hold(nemesis):
    daemons = Processes()
    daemons.dead = ("n1", "n2")
    where = a_testbed(daemons=daemons, clocks=daemons)
    params = {"offset_s": 5.0} if nemesis.kind == "clock" else {}
    calls = nemesis.resolve(fault(nemesis.kind, ["n1", "n2"], **params), view())
    with pytest.raises(NotInjectedYetError, match="no daemon runs on n1, n2"):
        nemesis.inject(where, calls)
    assert not daemons.layers, "it would keep them from coming back"
    daemons.dead = ("n1",)
    injection = nemesis.inject(where, calls)
    assert find_unproved_reason(injection.proof) == "n1: no daemon ran there"
    nemesis.heal(where, injection)


@pytest.mark.parametrize(
    ("params", "expected"),
    [
        ({"shape": "jump", "offset_s": -1.5}, Skew(-1_500_000_000, 0, 0)),
        ({"offset_s": 2}, Skew(2_000_000_000, 0, 0)),
        ({"shape": "rate", "rate_ppb": -250}, Skew(0, -250, 0)),
        ({"shape": "strobe", "offset_s": 1, "period_s": 0.25}, Skew(10**9, 0, 250_000_000)),
    ],
)
def test_clocks_are_skewed_by_the_parameters(params, expected):
    nemesis, where = Clock(), a_testbed()
    resolved = nemesis.resolve(fault("clock", ["n1", "n2"], **params), view())
    injection = nemesis.inject(where, through_json(resolved))
    assert where.clocks.layers == {"clock-1": ({"n1": expected, "n2": expected},)}
    nemesis.heal(where, injection)
    nemesis.heal(where, injection)
    assert not where.clocks.layers


def test_a_scramble_gives_each_node_an_offset_of_its_own():
    resolved = Clock().resolve(fault("clock", "all", shape="scramble", offset_s=10), view())
    offsets = [skew["offset_ns"] for skew in resolved.detail["skews"].values()]
    assert len(set(offsets)) == 5
    assert all(abs(offset) <= 10 * 10**9 for offset in offsets)


@pytest.mark.parametrize(
    ("params", "complaint"),
    [
        ({"shape": "leap"}, "shape must be one of jump, rate, scramble, strobe, not 'leap'"),
        ({"shape": "jump"}, 'needs "offset_s"'),
        ({"shape": "rate", "offset_s": 1}, 'needs "rate_ppb"'),
        ({"shape": "strobe", "offset_s": 1}, 'needs "offset_s" and "period_s"'),
        ({"offset_s": "one"}, "must be a number"),
        ({"offset_s": True}, "must be a number"),
        ({"offset_s": 10**12}, "at most ten years"),
        ({"shape": "rate", "rate_ppb": -(10**9)}, "does not advance"),
    ],
)
def test_clock_faults_that_cannot_be(params, complaint):
    with pytest.raises(UsageError, match=complaint):
        Clock().resolve(fault("clock", **params), view())


def test_a_missing_facet_is_reported():
    assert Partition().unavailable(a_testbed()) is None
    assert Clock().unavailable(a_testbed()) is None
    assert Kill().unavailable(a_testbed()) is None
    assert Pause().unavailable(a_testbed()) is None
    assert "network" in Partition().unavailable(a_testbed(network=None))
    assert "clocks" in Clock().unavailable(a_testbed(clocks=None))
    with pytest.raises(HarnessError, match="network"):
        Partition().inject(
            a_testbed(network=None), ResolvedFault(fault=fault("partition"), nodes=())
        )
    with pytest.raises(HarnessError, match="clocks"):
        Clock().inject(a_testbed(clocks=None), ResolvedFault(fault=fault("clock"), nodes=()))


@pytest.mark.parametrize("powers", [frozenset(), frozenset({"primaries"})])
def test_a_long_run_has_every_shape_and_targets_leaders_only_if_they_are_known(powers):
    shape = DrawContext(nodes=NODES, time_limit_s=120.0, powers=powers)
    drawn = Partition().draw(Keyed.of(3), shape)
    shapes = {item.params["shape"] for item in drawn}
    assert shapes == set(SHAPES) - {"group", "clients"} - (set() if powers else {"leader"})
    candidates = {item.target for item in Kill().draw(Keyed.of(3), shape)}
    expected = {"one", "minority", "majority", "all"}
    assert candidates == expected | ({"leader"} if powers else set())
    clocks = Clock().draw(Keyed.of(3), shape)
    signs = {
        (item.params["shape"], item.params.get("offset_s", item.params.get("rate_ppb")) > 0)
        for item in clocks
    }
    assert len(signs) == 7


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize(
    "nemesis",
    [Packets(), Stress(), Reboot(), Power(), Stop(), Restart(), Disk(), Corruption(), Dns()],
)
def test_what_is_drawn_resolves_and_survives_json(nemesis, seed):
    for powers in (frozenset(), frozenset({"primaries"})):
        shape = DrawContext(nodes=NODES, time_limit_s=90.0, powers=powers)
        drawn = nemesis.draw(Keyed.of(seed), shape)
        assert {item.kind for item in drawn} == {nemesis.kind}
        for item in drawn:
            resolved = nemesis.resolve(item, view(*(("n2",) if powers else ()), seed=seed))
            assert resolved.nodes
            assert through_json(resolved) == resolved


def packet_fault(**params):
    target = params.pop("target", None)
    return fault("packets", target, **params)


def test_packets_are_in_trouble_between_target_and_peers():
    nemesis, where = Packets(), a_testbed()
    calls = packet_fault(target=["n1"], peers=["n2", "n3"], direction="in", loss=0.5, delay_ms=20)
    injection = nemesis.inject(where, through_json(nemesis.resolve(calls, view())))
    trouble = PacketFault(loss=0.5, delay_ms=20)
    assert where.network.layers == {
        "packets-1": ({"n2": {"n1": trouble}, "n3": {"n1": trouble}},),
    }
    nemesis.heal(where, injection)
    nemesis.heal(where, injection)
    assert not where.network.layers
    ways = nemesis.resolve(packet_fault(target=["n1"], loss=1), view()).detail["ways"]
    assert ways == {"n1": ["n2", "n3", "n4", "n5"]} | {n: ["n1"] for n in NODES[1:]}
    out = nemesis.resolve(packet_fault(target=["n1"], loss=1, direction="out"), view())
    assert out.detail["ways"] == {"n1": ["n2", "n3", "n4", "n5"]}


def test_a_hold_needs_a_network_that_can_and_a_connection_with_data():
    nemesis, where, hold = Packets(), a_testbed(), packet_fault(target=["n1"], shape="hold")
    assert "cannot hold" in nemesis.refused(hold, where)
    where.network.hold = lambda layer, ways: None
    assert nemesis.refused(hold, where) is None
    resolved = nemesis.resolve(hold, view())
    with pytest.raises(NotInjectedYetError, match="no TCP connection of n1"):
        nemesis.inject(where, resolved)
    where.network.hold = lambda layer, ways: ways
    assert set(nemesis.inject(where, resolved).proof) == set(NODES)
    where.network.hits_clients = True
    assert nemesis.inject(where, resolved).proof["clients"] == ["n1"]


def test_packets_of_clients():
    nemesis, where = Packets(), a_testbed()
    late = packet_fault(target=["n1", "n2"], peers="clients", direction="in", delay_ms=800)
    assert (
        nemesis.refused(late, where)
        == "only embedded hosts support faults between clients and nodes"
    )
    where.network.hits_clients = True
    assert nemesis.refused(late, where) is None
    nemesis.inject(where, through_json(nemesis.resolve(late, view())))
    trouble = PacketFault(delay_ms=800)
    assert where.network.layers["packets-1"] == ({"clients": {"n1": trouble, "n2": trouble}},)
    alone = nemesis.resolve(packet_fault(loss=1), view(nodes=("n1",)))
    assert alone.detail["ways"] == {"clients": ["n1"], "n1": ["clients"]}


def test_a_partition_rejects_only_on_request_and_where_the_network_can():
    nemesis, where = Partition(), a_testbed()
    rejecting, dropping = fault("partition", ["n1"], reject=True), fault("partition", ["n1"])
    assert "leave out `reject`" in nemesis.refused(rejecting, where)
    where.network.reject = lambda layer, grudge: "rejected"
    assert nemesis.refused(rejecting, where) is None
    for cut in (rejecting, dropping):
        proof = nemesis.inject(where, through_json(nemesis.resolve(cut, view()))).proof
        assert (proof == "rejected") == (cut is rejecting)


def test_the_only_node_is_cut_off_from_its_clients_where_faults_can_hit_them():
    nemesis = Partition()
    testbed = replace(a_testbed(), nodes=("n1",))
    assert "two nodes" in nemesis.unavailable(testbed)

    testbed.network.hits_clients = True
    assert nemesis.unavailable(testbed) is None
    assert 'use the shape "clients"' in nemesis.refused(fault("partition", shape="one"), testbed)
    context = DrawContext(nodes=("n1",), time_limit_s=60, powers=frozenset({"clients"}))
    drawn = nemesis.draw(Keyed.of(1), context)
    varied = nemesis.varied(fault("partition", "one"), Keyed.of(1), context)
    for cut in (fault("partition", ["n1"]), varied, *drawn):
        assert nemesis.refused(cut, testbed) is None
        grudge = nemesis.resolve(cut, view(nodes=("n1",))).detail["grudge"]
        assert grudge == {"n1": ["clients"], "clients": ["n1"]}


def test_some_random_kills_are_silent_and_keep_their_times_and_targets():
    context = DrawContext(nodes=NODES, time_limit_s=200)
    plain = Kill().draw(Keyed.of(1), context)
    mixed = Kill().draw(Keyed.of(1), replace(context, powers=frozenset({"silence"})))
    assert {kill.params.get("silent") for kill in mixed} == {None, "if-supported"}
    assert [structs.replace(kill, params={}) for kill in mixed] == plain


def test_a_cluster_that_cannot_silence_kills_plainly_only_if_the_fault_allows_that():
    def inject(**params):
        resolved = Kill().resolve(fault("kill", ["n1"], **params), view())
        return Kill().inject(a_testbed(), through_json(resolved)).proof

    assert inject(silent="if-supported") == inject()
    with pytest.raises(HarnessError, match="cannot silence a node: leave out `silent`"):
        inject(silent=True)
    with pytest.raises(UsageError, match="whole node"):
        inject(silent=True, daemon="raft")


def test_a_kernel_that_cannot_reject_drops_only_if_the_fault_allows_that():
    nemesis = Partition()
    testbed = a_testbed()

    def inject(reject):
        resolved = nemesis.resolve(fault("partition", ["n1"], reject=reject), view())
        return nemesis.inject(testbed, through_json(resolved)).proof

    assert nemesis.refused(fault("partition", ["n1"], reject="if-supported"), testbed) is None
    testbed.network.reject = lambda layer, grudge: "rejected"
    assert inject("if-supported") == "rejected"

    testbed.network.reason = "n2: no module"
    with pytest.raises(HarnessError, match="n2: no module: leave out `reject`"):
        inject(reject=True)
    assert not testbed.network.layers
    assert inject("if-supported") == {"took": "partition-1"}


def test_clients_are_a_side_of_a_partition():
    nemesis, where = Partition(), a_testbed()
    cut = fault("partition", ["n1", "n2"], shape="clients")
    assert "only embedded hosts" in nemesis.refused(cut, where)
    resolved = through_json(nemesis.resolve(cut, view()))
    with pytest.raises(HarnessError, match="no node 'clients'"):
        nemesis.inject(where, resolved)
    where.network.hits_clients = True
    nemesis.inject(where, resolved)
    (grudge,) = where.network.layers["partition-1"]
    nodes = frozenset({"n1", "n2"})
    assert grudge == {"clients": nodes, **dict.fromkeys(nodes, frozenset({"clients"}))}


@pytest.mark.parametrize(
    ("params", "complaint"),
    [
        ({"shape": "fog"}, "shape must be one of corrupt, delay, .* not 'fog'"),
        ({"shape": "delay"}, 'needs "delay_ms"'),
        ({"shape": "rate", "loss": 1}, 'needs "rate_kbit"'),
        ({"shape": "hold", "delay_ms": 5}, 'leave out "delay_ms"'),
        ({}, "does nothing to packets: give one of delay_ms"),
        ({"reorder": 0.5}, 'takes a "delay_ms"'),
        ({"loss": 1.5}, "loss must be a number from 0 to 1, not 1.5"),
        ({"delay_ms": "soon"}, "delay_ms must be a number from 0 to 60,000"),
        ({"rate_kbit": True}, "rate_kbit must be a number from 0 on"),
        (
            {"delay_ms": 5, "distribution": "flat"},
            "must be one of normal, .* not 'flat'",
        ),
        ({"loss": 1, "direction": "up"}, "direction must be one of both, in, out"),
        ({"loss": 1, "target": ["n1"], "peers": ["n1"]}, "on no link between two nodes"),
    ],
)
def test_packet_faults_that_cannot_be(params, complaint):
    with pytest.raises(HarnessError, match=complaint):
        Packets().resolve(packet_fault(**params), view())


def test_packets_that_were_pinned_must_fit():
    nemesis = Packets()
    for detail, complaint in [
        (None, "does not say what it does"),
        ({"ways": {"n1": ["n9"]}, "trouble": {"loss": 1.0}}, "no node 'n9'"),
        ({"ways": {"n1": ["n2"]}, "trouble": {"fog": 1.0}}, "unknown field `fog`"),
    ]:
        resolved = ResolvedFault(fault=packet_fault(loss=1), nodes=("n1",), detail=detail)
        with pytest.raises(HarnessError, match=complaint):
            nemesis.inject(a_testbed(), resolved)
    assert set(packets.SHAPES) - {"mixed"} == {
        item.params["shape"]
        for item in nemesis.draw(Keyed.of(1), DrawContext(nodes=NODES, time_limit_s=90.0))
    }


def test_a_restart_kills_and_starts_until_it_is_healed():
    class Counting(Facet):
        kills = releases = 0

        def kill(self, layer, nodes, daemon=None):
            self.kills += 1
            return super().kill(layer, nodes, daemon)

        def heal(self, layer):
            self.releases += 1
            enough.release()
            super().heal(layer)

    enough = threading.Semaphore(0)
    nemesis, where = Restart(), a_testbed(daemons=Counting())
    calls = fault("restart", ["n1"], down_s=0.001, up_s=0.001)
    injection = nemesis.inject(where, through_json(nemesis.resolve(calls, view())))
    assert injection.proof == {"took": "restart-1"}
    for _ in range(3):
        assert enough.acquire(timeout=20)
    nemesis.heal(where, injection)
    assert where.daemons.kills >= 3
    assert not where.daemons.layers
    kills = where.daemons.kills
    nemesis.heal(where, injection)
    assert where.daemons.kills == kills
    with pytest.raises(UsageError, match="down_s must be a number above 0"):
        nemesis.resolve(fault("restart", down_s=0), view())


def test_machines_reboot_side_by_side_and_what_is_away_is_brought_back():
    where = a_testbed()
    resolved = through_json(Reboot().resolve(fault("reboot", ["n1", "n3"]), view()))
    injection = Reboot().inject(where, resolved)
    assert injection.proof == {"n1": {"back": "n1"}, "n3": {"back": "n3"}}
    Reboot().heal(where, injection)
    assert sorted(where.hosts.rebooted) == ["n1", "n3"]

    class Answering:
        def __init__(self, node):
            self.node = node

        def run(self, argv, timeout_s):
            if self.node == "n3" and where.hosts.rebooted.count("n3") == 1:
                raise RemoteError("n3", argv, reason="no answer")

    where = a_testbed(hosts=Machines("n3"), host=Answering)
    with pytest.raises(RemoteError, match="it is away"):
        Reboot().inject(where, resolved)
    Reboot().heal(where, Injection(resolved=resolved))
    assert sorted(where.hosts.rebooted) == ["n1", "n3", "n3"]


def test_power_is_cut_only_where_that_proves_something():
    where = a_testbed()
    assert Power().unavailable(where) is None
    resolved = Power().resolve(fault("power", "all"), view())
    assert Power().inject(where, resolved).proof == {"cut": list(NODES)}
    where.hosts.reason = "the disks lose nothing"
    assert Power().unavailable(where) == "the disks lose nothing"
    assert "restart its hosts" in Power().unavailable(a_testbed(hosts=None))
    assert "restart its hosts" in Reboot().unavailable(a_testbed(hosts=None))
    with pytest.raises(HarnessError, match="no node 'n9'"):
        Reboot().inject(where, ResolvedFault(fault=fault("reboot"), nodes=("n9",)))


def test_hosts_are_loaded_by_the_parameters():
    nemesis, where = Stress(), a_testbed()
    calls = fault("stress", ["n1", "n2"], cpu=2, memory_mb=64, io=1)
    injection = nemesis.inject(where, through_json(nemesis.resolve(calls, view())))
    burden = StressLoad(cpu_workers=2, memory_mb=64, io_workers=1, limit_s=62.0)
    assert where.stress.layers == {"stress-1": ({"n1": burden, "n2": burden},)}
    nemesis.heal(where, injection)
    assert not where.stress.layers
    with pytest.raises(UsageError, match='needs "cpu", "memory_mb" or "io"'):
        nemesis.resolve(fault("stress", io_mb=5), view())
    with pytest.raises(UsageError, match="cpu must be a whole number from 0 to 64, not 65"):
        nemesis.resolve(fault("stress", cpu=65), view())
    with pytest.raises(HarnessError, match="does not say what it does"):
        nemesis.inject(where, ResolvedFault(fault=calls, nodes=("n1",)))
    assert "load" in nemesis.unavailable(a_testbed(stress=None))


def test_packets_are_unavailable_where_nodes_cannot():
    assert Packets().unavailable(a_testbed()) is None
    assert "network" in Packets().unavailable(a_testbed(network=None))
    where = a_testbed()
    where.network.reason = "n1: no TUN device"
    assert Packets().unavailable(where) == "n1: no TUN device"


@pytest.mark.parametrize(
    ("params", "trouble"),
    [
        ({"shape": "full"}, DiskFault(full=True)),
        ({"shape": "hang"}, DiskFault(slow_ms=HANG_MS)),
        ({"shape": "read-only"}, DiskFault(read_only=True)),
        ({"shape": "slow", "slow_ms": 20}, DiskFault(slow_ms=20.0)),
        ({"shape": "error", "error": 0.5}, DiskFault(error=0.5)),
    ],
)
def test_disks_fail_by_the_parameters_and_dead_daemons_are_restarted(params, trouble):
    nemesis, where = Disk(), a_testbed()
    assert nemesis.unavailable(where) is None
    nemesis.prepare(where)
    assert where.disks.armed == 1
    resolved = through_json(nemesis.resolve(fault("disk", ["n1", "n2"], **params), view()))
    injection = nemesis.inject(where, resolved)
    assert where.disks.layers == {"disk-1": ({"n1": trouble, "n2": trouble},)}
    held = []
    where.daemons.pause = lambda layer, nodes, daemon=None: held.append((layer, nodes, daemon))
    where.daemons.dead = ("n2", "n3")
    nemesis.heal(where, injection)
    assert held == [("disk-1", ["n2"], "raft")]
    assert not where.disks.layers


@pytest.mark.parametrize(
    ("shape", "restarted"), [("full", [(["n1"], "raft")]), ("slow", []), ("hang", [])]
)
def test_a_daemon_that_its_disk_fault_disabled_is_restarted(shape, restarted):
    """NATS runs on, but JetStream stays disabled until a restart; n3 cannot be asked."""
    disabled = {"n1": ("raft",), "n2": ()}
    nemesis, where = Disk(), a_testbed(to_restart=disabled.__getitem__)
    wanted = fault("disk", ["n1", "n2", "n3"], shape=shape, slow_ms=5)
    injection = nemesis.inject(where, through_json(nemesis.resolve(wanted, view())))
    ended, healed = [], where.daemons.heal
    where.daemons.terminate = lambda layer, nodes, daemon=None: ended.append((nodes, daemon))
    where.daemons.heal = lambda layer: (ended.append("started again"), healed(layer))
    nemesis.heal(where, injection)
    assert ended == [*restarted, "started again"]


@pytest.mark.parametrize(
    ("nemesis", "params", "complaint"),
    [
        (Disk(), {"shape": "wet"}, "shape must be one of error, full, hang, read-only, slow"),
        (Disk(), {"shape": "slow"}, 'needs "slow_ms"'),
        (Disk(), {"shape": "error"}, 'needs "error"'),
        (Disk(), {"shape": "error", "error": 2}, "error must be a number from 0 to 1, not 2"),
        (Corruption(), {"shape": "full"}, "shape must be one of bitflip, copy, rollback, truncate"),
        (Corruption(), {"bits": 0}, "bits must be a whole number from 1"),
        (Corruption(), {"files": 3}, "files must be a string"),
        (Corruption(), {"wait_s": 99}, "wait_s must be a number from 0 to 20"),
        (Corruption(), {"restart": "yes"}, "restart must be true or false"),
    ],
)
def test_disk_faults_that_cannot_be(nemesis, params, complaint):
    with pytest.raises(UsageError, match=complaint):
        nemesis.resolve(fault(nemesis.kind, **params), view())


@pytest.mark.parametrize("shape", CORRUPTIONS)
def test_damage_is_done_to_dead_daemons_and_nothing_undoes_it(shape):
    nemesis, where = Corruption(), a_testbed()
    calls = fault("corruption", ["n1", "n2"], shape=shape, files="*.log", bits=4)
    injection = nemesis.inject(where, through_json(nemesis.resolve(calls, view())))
    assert where.daemons.layers == {"corruption-1": ("kill", ("n1", "n2"), None)}
    assert injection.proof == {
        "killed": {"took": "corruption-1"},
        "corrupted": {"corrupted": ["n1", "n2"]},
    }
    first, second = (where.disks.corruptions[node] for node in ("n1", "n2"))
    assert first.seed != second.seed
    assert first == FileCorruption(what=shape, files="*.log", bits=4, seed=first.seed)
    nemesis.heal(where, injection)
    assert not where.daemons.layers
    alive = nemesis.resolve(fault("corruption", ["n1"], restart=False), view())
    assert nemesis.inject(where, alive).proof["killed"] is None
    assert not where.daemons.layers


def test_damage_stays_on_one_node_in_a_drawn_schedule():
    drawn = Corruption().draw(Keyed.of(4), DrawContext(nodes=NODES, time_limit_s=90.0))
    assert len({tuple(item.target) for item in drawn}) == 1


def test_disks_are_unavailable_where_they_cannot_be_touched():
    where = a_testbed()
    where.disks.reason = "n1: no fuse"
    assert Disk().unavailable(where) == "n1: no fuse"
    assert Corruption().unavailable(where) is None
    assert "disks" in Disk().unavailable(a_testbed(disks=None))
    assert "disks" in Corruption().unavailable(a_testbed(disks=None))
    for nemesis in (Disk(), Corruption()):
        with pytest.raises(HarnessError, match="disks"):
            nemesis.inject(
                a_testbed(disks=None), ResolvedFault(fault=fault(nemesis.kind), nodes=("n1",))
            )
        with pytest.raises(HarnessError, match="does not say"):
            nemesis.inject(a_testbed(), ResolvedFault(fault=fault(nemesis.kind), nodes=("n1",)))


@pytest.mark.parametrize(
    ("params", "expected"),
    [
        ({}, DnsFault(silent=True)),
        ({"shape": "slow", "delay_ms": 250}, DnsFault(delay_ms=250.0)),
        ({"shape": "wrong-address"}, DnsFault(address="192.0.2.1")),
        ({"shape": "wrong-address", "address": "10.0.0.9"}, DnsFault(address="10.0.0.9")),
    ],
)
def test_name_resolution_fails_by_the_parameters(params, expected):
    nemesis, where = Dns(), a_testbed()
    assert nemesis.unavailable(where) is None
    resolved = through_json(nemesis.resolve(fault("dns", ["n1", "n2"], **params), view()))
    injection = nemesis.inject(where, resolved)
    assert where.dns.layers == {"dns-1": ({"n1": expected, "n2": expected},)}
    nemesis.heal(where, injection)
    assert not where.dns.layers
    assert "look names up" in nemesis.unavailable(a_testbed(dns=None))


@pytest.mark.parametrize(
    ("params", "complaint"),
    [
        ({"shape": "slow"}, 'needs "delay_ms"'),
        ({"shape": "odd"}, "shape must be one of no-answer, slow, wrong-address"),
        ({"shape": "wrong-address", "address": "n2"}, "'n2'"),
        ({"delay": 3}, "has no parameter 'delay'"),
    ],
)
def test_dns_faults_that_cannot_be(params, complaint):
    with pytest.raises(UsageError, match=complaint):
        Dns().resolve(fault("dns", **params), view())


def test_what_was_called_damage_is_still_read():
    calls = fault("damage", ["n1"], shape="truncate")
    (read,) = Schedule.from_value(Schedule((calls,)).to_value())
    assert read.kind == "corruption"
    assert Corruption().resolve(read, view()).nodes == ("n1",)
    assert catalog.expanded(["damage"])[0] == ("corruption",)


def test_nodes_are_upgraded_one_after_the_other_and_stay_so():
    upgraded = []

    def upgrade(layer, node, system, move):
        upgraded.append((layer, node, system))
        return {"before": "db 1", "after": "db 2"}

    nemesis, where = Upgrade(), a_testbed(upgrade=upgrade)
    assert nemesis.unavailable(where) is None
    assert "does not start programs" in nemesis.unavailable(a_testbed())
    resolved = through_json(nemesis.resolve(fault("upgrade", "all", release="2"), view()))
    with pytest.raises(HarnessError, match="no other build was prepared"):
        nemesis.inject(where, resolved)
    nemesis.deployment = make_deployment(NODES)
    injection = nemesis.inject(where, resolved)
    assert upgraded == [("upgrade-1", node, "2") for node in NODES]
    assert injection.proof["stays"] is True
    nemesis.heal(where, injection)
    assert len(upgraded) == len(NODES)


@pytest.mark.thorough
def test_an_upgrade_awaits_the_rejoin_of_each_node_before_the_next():
    events = []

    def all_rejoined():
        is_starting = bool(events) and events[-1] in NODES
        events.append("starting" if is_starting else "joined")
        return not is_starting

    where = a_testbed(
        upgrade=lambda layer, node, *_: events.append(node), all_rejoined=all_rejoined
    )
    nemesis = Upgrade()
    nemesis.deployment = make_deployment(NODES)
    resolved = nemesis.resolve(fault("upgrade", ["n1", "n2"], release="2"), view())
    for _ in tries(60):
        with suppress(StillInjectingError):
            nemesis.inject(where, resolved)
            break
    assert events == ["joined", "n1", "starting", "joined", "n2", "starting", "joined"]


def test_drawn_upgrades_hit_each_node_once():
    nemesis = Upgrade()
    nemesis.default = Build(release="2")
    drawn = nemesis.draw(Keyed.of(1), DrawContext(nodes=NODES, time_limit_s=90.0))
    assert sorted(node for item in drawn for node in item.target) == [*NODES]
    assert {item.params["release"] for item in drawn} == {"2"}
