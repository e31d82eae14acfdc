"""Replicas are read until they are equal or certainly differ, and `convergence` judges that."""

import json
import math
import random
from dataclasses import replace
from itertools import combinations
from types import SimpleNamespace

import pytest
from timed_runs import promised_wipe

from splitbrain import Evidence, Replica, Status, System
from splitbrain.checkers.replicas.convergence import Convergence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.host import Topology
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.replica import NodeReadings, Reading
from splitbrain.engine.controller.evidence.replica_lag import ReplicaLag
from splitbrain.engine.controller.evidence.replica_reader import ReplicaReader

TOPOLOGY = Topology(addresses=dict.fromkeys(("n1", "n2", "n3"), "127.0.0.1"))
BOUND_S = 30.0


def judged(read, *, settled=True, faults=(), members=None, is_down=False, limit_s=-math.inf):
    """Read replicas in virtual time and judge them. read: gets the node and the time."""
    clock = SimpleNamespace(s=0.0, reads=0)

    def read_replica(topology, node):
        clock.reads += 1
        clock.s += 0.001
        return read(node, clock.s)

    def wait(s):
        clock.s += s

    system = SimpleNamespace(
        read_replica=read_replica,
        unsettled=lambda topology: None if settled else "no leader",
        members=System.members if members is None else lambda topology: members,
    )
    reader = ReplicaReader(
        system=system,
        topology=TOPOLOGY,
        bound_s=BOUND_S,
        settled_by_s=limit_s,
        now_s=lambda: clock.s,
        wait=wait,
        stopped=lambda: False,
        faults=fault_lives(enumerate(faults)),
        has_down_daemon=lambda: is_down,
    )
    evidence = Evidence(
        dumps=json.loads(json.dumps(reader.read_dumps())),
        phases=((0, Phase(name="final", time_ns=0, settled=settled)),),
        faults=tuple(enumerate(faults)),
    )
    verdict = Convergence().check(evidence)
    assert reader.has_diverged or reader.has_stuck_replica or not verdict.anomalies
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
    assert anomaly.evidence[1] == {"key": "c", "values": {"n1": 4, "n3": 4}, "missing": ["n2"]}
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
    names = {anomaly.name for anomaly in judged(lambda node, _: held[node])[0].anomalies}
    assert ("diverged-replicas" in names) == differs


def n2_at(position_at, written=int):
    """Return a reader of replicas at position 1000, except that of n2 depends on the time."""

    def read(node, now_s):
        position = int(position_at(now_s)) if node == "n2" else 1000
        return Replica({"k": position}, written(position))

    return read


def fault_on_n2(effect, last=FaultState.HEALED):
    return [
        FaultEvent(fault="f", kind="own", state=state, time_ns=0, effects={effect: ["n2"]})
        for state in (FaultState.INJECTING, last)
    ]


STANDING = n2_at(lambda _: 4)


@pytest.mark.parametrize(
    "given",
    [
        {"settled": False},
        {"faults": fault_on_n2("ends-process")},
        {"faults": fault_on_n2("changes-members"), "members": TOPOLOGY.nodes},
    ],
)
def test_a_replica_that_stands_still_behind_the_others_is_stuck(given):
    verdict, clock = judged(STANDING, **given)
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "stuck-replica"
    assert "n2 answers, but has stayed at position 4 for 30 s" in anomaly.explanation
    assert BOUND_S < clock.s < BOUND_S + 2


def test_a_replica_may_take_nearly_the_whole_bound_to_move():
    assert judged(n2_at(lambda now_s: 4 if now_s < BOUND_S else 5))[0].valid


@pytest.mark.parametrize(("filled_s", "is_stuck"), [(3 * BOUND_S - 2, False), (math.inf, True)])
def test_a_wiped_replica_has_the_settle_limit_to_catch_up(filled_s, is_stuck):
    verdict, _ = judged(
        n2_at(lambda now_s: 0 if now_s < filled_s else 1000),
        faults=promised_wipe(1, 2, "n2"),
        settled=False,
        limit_s=3 * BOUND_S,
    )
    assert [anomaly.name for anomaly in verdict.anomalies] == ["stuck-replica"] * is_stuck


NOT_STUCK = {
    "slow": (n2_at(lambda now_s: now_s), {}),
    "loads a snapshot": (lambda node, s: Replica({"k": s}, int(node[1])), {}),
    "no order": (n2_at(lambda _: 4, str), {}),
    "the same data": (
        lambda node, _: [Replica({}, int(node[1])), Replica({node: 1}, node, "b")],
        {},
    ),
    "removed": (STANDING, {"members": ("n1", "n3")}),
    "members unknown": (STANDING, {"members": ()}),
    "perhaps removed": (STANDING, {"faults": fault_on_n2("changes-members")}),
    "damaged": (STANDING, {"faults": fault_on_n2("damages-files")}),
    "wiped": (STANDING, {"faults": fault_on_n2("loses-all-data")}),
    "not healed": (STANDING, {"faults": fault_on_n2("cuts-messages", FaultState.ACTIVE)}),
    "a daemon is down": (STANDING, {"is_down": True}),
}


@pytest.mark.parametrize("case", NOT_STUCK)
def test_other_replicas_that_lag_are_neither_accused_nor_waited_for(case):
    read, given = NOT_STUCK[case]
    verdict, clock = judged(read, **given)
    assert not verdict.anomalies
    assert clock.s < BOUND_S / 4


def test_lag_in_a_run_of_an_earlier_release_stays_a_note():
    dumps = {f"n{at}": {"replicas": {"": {"content": {"k": at}, "position": at}}} for at in (1, 2)}
    assert Convergence().check(Evidence(dumps=dumps)).valid


@pytest.mark.parametrize(
    "positions", [[(1, 2), (2, 3), (3, 4), (4, 5)], [(1, 9), (2, 9), (1, 9), (2, 9)]]
)
def test_following_heartbeats_or_starting_over_is_no_catching_up(positions):
    lag = ReplicaLag()
    for now_s, pair in enumerate(positions):
        readings = (NodeReadings({"": Reading({"k": at}, at)}) for at in pair)
        lag.note(dict(zip(("n1", "n2"), readings, strict=True)), now_s)
    assert lag.advanced_s == 1
