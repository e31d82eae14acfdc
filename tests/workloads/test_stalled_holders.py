"""Locks with leases, whose holders stall: what each level allows, and what it still finds."""

from dataclasses import replace

import pytest
from side_by_side import Driver

from splitbrain import Info, Ok, Operation, Outcome, System
from splitbrain.checkers.data_types.mutex import Mutex
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.run import Plan
from splitbrain.core.workload import Load
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed
from splitbrain.system_under_test.protocols.redis import RedisProtocol
from splitbrain.workloads.mutex import Mutexes

SHARED, TOKEN = "mutual-exclusion-violation", "nonmonotonic-token"


def history_of(*traits, lease_s=1.0, stall_ms=20_000):
    """Run the workload against locks in memory."""
    holders = {}

    def answer(process, call):
        holder, until_ns = holders.get(call.key, (None, 0))
        if call.f == "release":
            is_freed = holder == process or "careless" in traits
            return Ok(applied=is_freed and bool(holders.pop(call.key, None)))
        if driver.now_ns < until_ns:
            return Ok(applied=False)
        holders[call.key] = process, driver.now_ns + lease_s * 1e9
        if "loses reply" in traits and call.key == "stalled/0":
            return Info("timeout")
        return Ok(driver.index if "tokens" in traits else None)

    driver, params = Driver(answer), {"stall_ms": stall_ms}
    load = Load(seed=1, nodes=("a",), concurrency=6, time_limit_s=4, params=params)
    driver.run(Mutexes().main(load))
    return driver.history()


@pytest.mark.parametrize(
    ("traits", "level", "declared_s", "explanation"),
    [
        ((), "fenced", None, "safe only with fencing tokens"),
        (("tokens",), "fenced", None, None),
        (("tokens",), "exclusive", None, "both held"),
        (("tokens",), "fenced", 2, "lease of 2 s had not expired"),
        ((), "lease", 1, None),
        (("careless",), "lease", 1, "lease of 1 s had not expired"),
    ],
)
def test_a_stall_is_judged_by_what_the_lock_promises(traits, level, declared_s, explanation):
    guarantee = {"level": level, "source": "system", "setting": None}
    facts = {"guarantee": guarantee, "lock_lease_s": declared_s}
    verdict = Mutex().check(replace(from_history(history_of(*traits)), facts=facts))
    assert verdict.stats["shared"] >= 2
    assert {anomaly.name for anomaly in verdict.anomalies} == ({SHARED} if explanation else set())
    assert all(explanation in anomaly.explanation for anomaly in verdict.anomalies)


@pytest.mark.parametrize("stall_ms", [0, 500])
def test_a_short_stall_does_not_outlast_the_lease(stall_ms):
    assert Mutex().check(from_history(history_of(stall_ms=stall_ms))).stats["shared"] == 0


def test_a_lock_that_may_be_held_for_ever_is_replaced():
    history = history_of("loses reply", lease_s=1000)
    assert any(op.key == "stalled/1" and op.took_effect for op in history)


def acquires(*rows):
    """Return evidence of acquires, each given as its start and end in ms, and its token."""
    operations = [
        Operation(
            f="acquire",
            process=process,
            session=process,
            outcome=Outcome.OK,
            result=token,
            invoke_index=start_ms,
            complete_index=end_ms,
            start_ns=start_ms * 10**6,
            end_ns=end_ms * 10**6,
        )
        for process, (start_ms, end_ms, token) in enumerate(rows)
    ]
    return from_history(History.of(operations))


@pytest.mark.parametrize(
    ("rows", "names"),
    [
        ([(1, 1300, 1), (1100, 1200, 2)], set()),  # the first reply came after its lease
        ([(1, 1300, 1), (1100, 1200, 1)], {TOKEN}),
        ([(1, 2, 2), (1100, 1200, 1)], {TOKEN}),
        ([(1, 2, 1), (1100, 1200, 2), (1300, 1400, 3)], {SHARED}),
    ],
)
def test_tokens_of_overlapping_holders(rows, names):
    verdict = Mutex(level="fenced", lease_s=1).check(acquires(*rows))
    assert {anomaly.name for anomaly in verdict.anomalies} == names


@pytest.mark.parametrize(
    ("kind", "at_ms", "count"), [("clock", 50, 0), ("clock", 300, 1), ("kill", 50, 1)]
)
def test_only_a_clock_fault_may_shorten_a_lease(kind, at_ms, count):
    fault = FaultEvent(
        fault="f",
        kind=kind,
        state=FaultState.INJECTING,
        time_ns=at_ms * 10**6,
        resolved={"nodes": ["n1"]},
    )
    evidence = replace(acquires((1, 2, None), (100, 200, None)), faults=((at_ms, fault),))
    assert len(Mutex(level="lease", lease_s=1).check(evidence).anomalies) == count


def plan_of(system, **given):
    return make_plan(PlanOptions(cluster="embedded", system=system, workload="mutex", **given))


def test_hunts_stall_unless_the_user_says_otherwise():
    assert "stall_ms" not in plan_of("raft").parameters
    assert vary_plan_by_seed(plan_of("raft"), 1, ["parameters"]).parameters["stall_ms"] > 0
    assert (
        vary_plan_by_seed(plan_of("raft", parameters={"stall_ms": 0}), 1).parameters["stall_ms"]
        == 0
    )


def test_locks_are_judged_as_fenced_by_default():
    assert prepare(plan_of("etcd")).experiment.facts["guarantee"]["level"] == "fenced"


class LikeRedis(System):
    client = RedisProtocol()

    def daemons(self, node, topology):
        return []


@pytest.mark.parametrize(
    ("system", "lease_s"), [("redis", 2), (f"{__file__}:LikeRedis", 30)], ids=["redis", "protocol"]
)
def test_our_redis_client_promises_its_whole_lease_and_no_more(system, lease_s):
    experiment = prepare(plan_of(system)).experiment
    assert experiment.facts["guarantee"]["level"] == "lease"
    assert experiment.system.facts["lock_lease_s"] == lease_s

    create_client = experiment.system.client(experiment.vocabulary, experiment.cluster.topology)
    assert create_client()._lease_ms == 1000 * lease_s


def test_etcd_promises_the_lease_of_its_option():
    plan = Plan(system="etcd", workload="mutex", options={"lease_s": 5})
    assert prepare(plan).experiment.system.facts["lock_lease_s"] == 5
