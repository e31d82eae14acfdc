"""Replicas are read until they are equal or certainly differ, and `convergence` judges that."""

import json
import random
from dataclasses import replace
from itertools import combinations
from types import SimpleNamespace

import pytest

from splitbrain import Evidence, Replica, Status
from splitbrain.checkers.replicas.convergence import Convergence
from splitbrain.controller.evidence.replica_reader import ReplicaReader
from splitbrain.core.host import Topology
from splitbrain.core.journal import FaultEvent, FaultState, Phase

TOPOLOGY = Topology(addresses=dict.fromkeys(("n1", "n2", "n3"), "127.0.0.1"))
BOUND_S = 30.0


def judged(read, *, settled=True, faults=()):
    """Read replicas in virtual time and judge them. read: gets the node and the time."""
    clock = SimpleNamespace(s=0.0, reads=0)

    def read_replica(topology, node):
        clock.reads += 1
        clock.s += 0.001
        return read(node, clock.s)

    def wait(s):
        clock.s += s

    system = SimpleNamespace(
        read_replica=read_replica, unsettled=lambda topology: None if settled else "no leader"
    )
    reader = ReplicaReader(
        system=system,
        topology=TOPOLOGY,
        bound_s=BOUND_S,
        now_s=lambda: clock.s,
        wait=wait,
        stopped=lambda: False,
    )
    evidence = Evidence(
        dumps=json.loads(json.dumps(reader.dumps())),
        phases=((0, Phase(name="final", time_ns=0, settled=settled)),),
        faults=tuple(enumerate(faults)),
    )
    verdict = Convergence().check(evidence)
    assert reader.has_diverged or not verdict.anomalies
    return verdict, clock


def odd_one(node, _):
    return Replica({"a": 1, "b": 2} if node == "n2" else {"a": 1, "b": 3, "c": 4}, position=7)


def test_equal_replicas_cost_one_reading_each_and_no_details():
    verdict, clock = judged(lambda node, _: Replica({"hash": 1}, node, details=pytest.fail))
    assert verdict.valid
    assert verdict.judges
    assert clock.reads == len(TOPOLOGY.nodes)


@pytest.mark.parametrize("settled", [True, False])
def test_replicas_that_differ_at_one_position_are_named_with_their_keys(settled):
    verdict, clock = judged(odd_one, settled=settled)
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "diverged-replicas"
    assert anomaly.explanation == (
        "the replicas differ in 2 keys at position 7: b is 3 on n1 and n3, but 2 on n2; "
        "c is 4 on n1 and n3, but missing on n2"
    )
    assert anomaly.evidence[1] == {"key": "c", "values": {"n1": 4, "n3": 4}}
    assert clock.s < BOUND_S


def test_the_details_decide_where_hashes_differ():
    def read(values):
        return lambda node, _: Replica({"hash": node}, 1, details=lambda: {"k": values[node]})

    assert judged(read({"n1": 1, "n2": 1, "n3": 1}))[0].valid
    verdict, _ = judged(read({"n1": 1, "n2": 1, "n3": True}))
    assert "k is 1 on n1 and n2, but true on n3" in verdict.anomalies[0].explanation


def test_a_replica_that_lags_or_is_silent_is_named_and_not_accused():
    def read(node, _):
        if node == "n3":
            raise ConnectionRefusedError("refused")
        return Replica({"k": node}, position=int(node[1]), part="shard 4")

    verdict, clock = judged(read)
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert verdict.reasons == (
        "n3 was not read: ConnectionRefusedError: refused",
        "the replicas of shard 4 differ, but some may only lag: n1 at 1, n2 at 2",
    )
    assert clock.s < BOUND_S


def test_replicas_without_a_position_get_the_recovery_bound_and_must_have_settled():
    def equal_after(s):
        return lambda node, now_s: Replica({"k": node if now_s < s else 0})

    assert judged(equal_after(BOUND_S - 1))[0].valid
    assert judged(equal_after(1000))[0].status is Status.INVALID
    verdict, _ = judged(equal_after(1000), settled=False)
    assert not verdict.anomalies
    assert not verdict.judges


def test_damaged_files_excuse_a_difference():
    def after(kind):
        begun = FaultEvent(fault="f", kind=kind, state=FaultState.INJECTING, time_ns=0)
        return judged(odd_one, faults=[begun])[0]

    assert not after("corruption").anomalies
    assert "b is 3 on n1 and n3" in after("corruption").reasons[0]
    assert after("kill").anomalies


@pytest.mark.parametrize("seed", range(100))
def test_correct_replicas_that_apply_entries_while_they_are_read_are_never_accused(seed):
    rng = random.Random(seed)
    applied, end = dict.fromkeys(TOPOLOGY.nodes, 0), rng.randrange(1, 6)

    def step(node):
        applied[node] = min(end, applied[node] + (rng.random() < 0.3))
        return applied[node]

    def read(node, _):
        position = step(node)
        return Replica({"k": step(node)}, position, details=lambda: {"k": step(node)})

    assert not judged(read)[0].anomalies


@pytest.mark.parametrize("seed", range(100))
def test_the_verdict_on_replicas_at_rest_is_that_of_comparing_all_pairs(seed):
    rng = random.Random(seed)
    held = {
        node: [
            Replica({"k": rng.randrange(2)}, rng.choice([0, 1, None]), part)
            for part in "ab"
            if rng.random() < 0.8
        ]
        for node in TOPOLOGY.nodes
    }
    pairs = combinations([one for own in held.values() for one in own], 2)
    differs = any(a != b and replace(a, content=b.content) == b for a, b in pairs)
    assert bool(judged(lambda node, _: held[node])[0].anomalies) == differs
