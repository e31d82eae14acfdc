"""A node that had a fault counts for a failover only once its system says that it has rejoined."""

from concurrent.futures import Future

import pytest
from timed_runs import ns

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Inject, Scenario, Sleep
from splitbrain.engine.controller.evidence.rejoin_watch import RejoinWatch
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.raft.system import RaftSystem


def fault(kind, from_s, until_s):
    times_s = {FaultState.INJECTING: from_s, FaultState.ACTIVE: from_s, FaultState.HEALED: until_s}
    return [
        FaultEvent(fault=kind, kind=kind, state=state, time_ns=ns(at_s))
        for state, at_s in times_s.items()
    ]


class Watched:
    """A watch with a failover time of 5 s, whose clock and answers the test controls."""

    def __init__(self, events=(), earlier=()):
        self.now_s = 0
        self.events = [*events]
        self.queries = []
        self.watch = RejoinWatch(
            start_query=self._start_query,
            now_ns=lambda: ns(self.now_s),
            events=self.events,
            earlier_faults=fault_lives(enumerate(earlier)),
            failover_s=5,
        )

    def _start_query(self):
        self.queries.append(Future())
        return self.queries[-1]

    def poll(self, at_s):
        self.now_s = at_s
        self.watch.poll()


@pytest.mark.parametrize("run", ["events", "earlier"])
@pytest.mark.parametrize(("healed_s", "asked_s"), [(2, 6), (9, 10)])
def test_nodes_get_the_time_to_notice_a_fault(run, healed_s, asked_s):
    watched = Watched(**{run: fault("pause", 1, healed_s)})
    watched.poll(asked_s - 0.3)
    assert not watched.queries
    watched.poll(asked_s + 0.3)
    assert watched.queries


@pytest.mark.parametrize("events", [[], fault("pause", 1, 2)[:-1]], ids=["none", "not healed"])
def test_nobody_is_asked_before_a_fault_is_healed(events):
    watched = Watched(events)
    watched.poll(100)
    assert not watched.queries
    assert not watched.watch.has_proof()


def test_only_a_yes_is_proof_and_only_until_the_next_fault():
    watched = Watched(fault("pause", 1, 2))
    for at_s, answer in [(10, False), (12, OSError()), (14, True)]:
        watched.poll(at_s)
        if isinstance(answer, OSError):
            watched.queries[-1].set_exception(answer)
        else:
            watched.queries[-1].set_result(answer)
        watched.poll(at_s)
        assert watched.watch.has_proof() == (answer is True)

    watched.events += fault("kill", 15, 16)
    assert not watched.watch.has_proof()


def test_a_fault_during_the_query_voids_its_answer():
    watched = Watched(fault("pause", 1, 2))
    watched.poll(10)
    watched.events += fault("kill", 11, 12)
    watched.queries[0].set_result(True)
    watched.poll(20)
    assert not watched.watch.has_proof()


class Rejoining(RaftSystem):
    tolerates_after_faults = False

    def all_rejoined(self, topology):
        return True


class NeverRejoining(Rejoining):
    def all_rejoined(self, topology):
        return False


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("system", "bugs", "anomalies"),
    [
        ("Rejoining", ["unanimous-election"], ["no-failover"]),
        ("NeverRejoining", ["unanimous-election"], []),
        ("Rejoining", [], []),
    ],
)
def test_a_scenario_waits_for_the_proof_and_its_failover_is_judged(system, bugs, anomalies):
    restart = (Inject("first", "kill", "one-follower"), AwaitFault("first", 3))
    failover = (Inject("next", "kill", "leader"), AwaitFault("next", 3), Sleep(0.3), AwaitQuorum())
    plan = Plan(
        system=f"{__file__}:{system}",
        options={"bugs": bugs},
        workload="register",
        cluster="sim",
        nemeses=("kill",),
        scenarios=(Scenario("restart", restart), Scenario("failover", failover)),
        node_count=3,
        overtime=True,
        time_limit_s=7,
        rate_hz=30,
        operation_timeout_s=0.5,
        seed=1,
    )
    run = simulate(plan)
    assert [played.id for played in run.schedule] == ["first", "next"]
    assert [anomaly.name for anomaly in run.verdicts["recovery"].anomalies] == anomalies
