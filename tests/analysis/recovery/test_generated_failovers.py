"""Verdicts on generated defects that last only while a tolerated fault stays."""

from dataclasses import dataclass, replace
from itertools import pairwise

import pytest
from analysis.recovery import failover_store
from analysis.recovery.cases import BRIEF_S, KILL_AT_S, Case, cases
from analysis.recovery.defective_store import BOUND_S, SERVERS, Defect
from analysis.recovery.sampling import TIME_LIMIT, sample
from hypothesis import assume, given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import RunResult
from splitbrain.core.scenario import AwaitQuorum, Heal, Inject, Scenario, Sleep
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate

pytestmark = TIME_LIMIT

AWAY_S = 2.5 * BOUND_S
LONGEST_GAP_S = BOUND_S / 3
SCOPES = ((), ("kind",), ("shard",), ("kind", "shard"))
"""A single node is no scope, because one node that serves is enough."""


@dataclass(frozen=True, kw_only=True)
class Failover:
    """A run in which n1 is away. The defect of its case begins with the fault."""

    case: Case
    fault: str = "kill"
    store: str = "FailoverStore"
    is_awaited: bool = False
    """Whether the harness decides when to heal, as in a hunt. Otherwise a schedule does."""

    def run(self) -> RunResult:
        fault = Fault(
            id="away", kind=self.fault, start=At(KILL_AT_S), duration_s=AWAY_S, target=["n1"]
        )
        plan = replace(
            self.case.plan(),
            system=f"{failover_store.__file__}:{self.store}",
            cluster_options={"swarm": False},
            schedule=Schedule((fault,)),
            time_limit_s=KILL_AT_S + AWAY_S + 0.5,
        )
        if self.is_awaited:
            inject = Inject("away", self.fault, ["n1"])
            # The second sleep gives the run the successes that it needs during a fault.
            wait = (Sleep(1.0), AwaitQuorum(), Sleep(0.5))
            steps = (Sleep(KILL_AT_S), inject, *wait, Heal("away", BOUND_S))
            scenarios = (Scenario("away", steps),)
            plan = replace(
                plan, schedule=None, scenarios=scenarios, nemeses=(self.fault,), overtime=True
            )

        result = simulate(plan)
        assert result.failure is None
        return result

    def is_decidable(self, result: RunResult) -> bool:
        """Return whether a defect that lasts as long as the fault has to be noticed.

        During a fault the harness sends no writes of its own. So it can judge a kind or a shard
        only if the load keeps coming to it, through both remaining nodes.
        """
        case = self.case
        if not case.is_decidable(result):
            return False
        if self.store == "StubbornPrimary":
            return True
        if case.workload == "mutex" and case.defect.symptom not in ("error", "malformed"):
            return False  # a lock that a client of n1 holds looks the same

        (fault,) = fault_lives(result.evidence.faults)
        away_s = (fault.healing_ns - fault.proved_ns) / 1e9
        hits = self._list_hits(result, fault.proved_ns, away_s)
        times_s = [0.0, *(at_s for at_s, _ in hits), away_s]
        longest_gap_s = max(later - earlier for earlier, later in pairwise(times_s))
        last_nodes = {node for at_s, node in hits if at_s > away_s / 2}
        return longest_gap_s < LONGEST_GAP_S and last_nodes == {"n2", "n3"}

    def _list_hits(self, result: RunResult, from_ns: int, away_s: float) -> list[tuple[float, str]]:
        """Return when in the fault the defect hit a client of n2 or n3, with the client's node."""
        hits = []
        for operation in result.evidence.history:
            at_s = (operation.start_ns - from_ns) / 1e9
            node = SERVERS[operation.process % len(SERVERS)]
            f = self.case.aliases.get(operation.f, operation.f)
            is_hit = self.case.defect.hits(node, f, operation.key, operation.argument)
            if is_hit and node != "n1" and 0 < at_s < away_s:
                hits.append((at_s, node))
        return hits


@st.composite
def failovers(draw, durations_s) -> Failover:
    case = draw(cases(durations_s, scopes=SCOPES, layouts=("peers", "balancer")))
    fault = draw(st.sampled_from(["kill", "pause", "partition"]))
    failover = Failover(case=case, fault=fault, is_awaited=draw(st.booleans()))
    if fault == "partition" and draw(st.booleans()):
        defect = Defect(symptom="error", duration_s=case.defect.duration_s)
        return replace(failover, store="StubbornPrimary", case=replace(case, defect=defect))
    return failover


@pytest.mark.thorough
@sample(scaled(24))
@given(failovers(st.none()))
def test_a_part_that_never_fails_over_is_never_valid(failover):
    result = failover.run()
    assume(failover.is_decidable(result))
    assert result.status is not Status.VALID


@pytest.mark.thorough
@sample(scaled(18))
@given(failovers(st.sampled_from(BRIEF_S)))
def test_a_failover_within_half_the_bound_is_valid(failover):
    assert failover.run().status is Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize("is_awaited", [False, True])
@pytest.mark.parametrize(
    "defect", [Defect(symptom="not-applied", kind="add"), Defect(symptom="error", shard=2)]
)
def test_lasting_failures_that_prove_nothing_make_a_run_unknown(defect, is_awaited):
    case = Case(workload="DeclaredShop", defect=defect, has_new_keys=True, seed=52)
    result = Failover(case=case, is_awaited=is_awaited).run()
    assert result.verdicts["recovery"].status is Status.UNKNOWN


@pytest.mark.thorough
@pytest.mark.parametrize("is_awaited", [False, True])
def test_timeouts_are_no_waiting_while_the_queue_fills_up(is_awaited):
    case = Case(workload="queue", defect=Defect(symptom="timeout", kind="dequeue"))
    assert Failover(case=case, is_awaited=is_awaited).run().status is not Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize("is_awaited", [False, True])
def test_refusals_do_not_mean_empty_while_the_queue_fills_up(is_awaited):
    # With this seed the queue is never empty, so the client never shows how it reports that.
    case = Case(workload="queue", defect=Defect(symptom="refusal", kind="dequeue"), seed=35)
    result = Failover(case=case, fault="pause", is_awaited=is_awaited).run()
    assert result.status is not Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize(("workload", "seed"), [("DeclaredShop", 74), ("Shop", 22)])
def test_refused_reads_of_new_keys_do_not_pass_for_missing_keys(workload, seed):
    defect = Defect(symptom="refusal", kind="read", shard=0)
    case = Case(workload=workload, defect=defect, has_new_keys=True, seed=seed)
    assert Failover(case=case, fault="pause", is_awaited=True).run().status is not Status.VALID


@pytest.mark.thorough
def test_an_undeclared_write_does_not_excuse_a_shard_that_refuses_everything():
    case = Case(workload="Shop", defect=Defect(symptom="refusal", shard=2), seed=29)
    result = Failover(case=case, fault="pause").run()
    assert result.verdicts["recovery"].status is Status.UNKNOWN


@pytest.mark.thorough
@pytest.mark.parametrize("has_new_keys", [False, True])
def test_one_node_that_serves_is_enough(has_new_keys):
    defect = Defect(symptom="error", node="n2")
    case = Case(workload="DeclaredShop", defect=defect, has_new_keys=has_new_keys)
    assert Failover(case=case).run().status is Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store", "scope"),
    [("FailoverStore", {"shard": 1}), ("FailoverStore", {"kind": "read"}), ("StubbornPrimary", {})],
)
def test_the_failover_time_is_that_of_the_slowest_part(store, scope):
    defect = Defect(symptom="error", duration_s=BOUND_S / 2, **scope)
    case = Case(workload="DeclaredShop", defect=defect)
    result = Failover(case=case, fault="partition", store=store).run()
    failover_s = result.verdicts["recovery"].stats["slowest_failover_s"]
    assert 0.9 * defect.duration_s < failover_s < BOUND_S
