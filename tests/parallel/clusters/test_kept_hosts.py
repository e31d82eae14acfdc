"""Test runs of a hunt that share hosts: what they see of each other."""

import contextlib
from dataclasses import replace
from pathlib import Path

import pytest
from one_node import require_packages
from timed_runs import fault

from splitbrain import catalog
from splitbrain.core.evidence import OLD_DATA, Evidence
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.observed import OBSERVED_FACT
from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.hosts import CleanEnd
from splitbrain.engine.store.run_directory import load_run
from splitbrain.parallel.clusters.call import _HOSTS
from splitbrain.parallel.clusters.process import OWN
from splitbrain.runs.hosts.kept_hosts import KeptHosts
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.trial import make_trial_call
from splitbrain.workloads.shared.derived import NewKeys

PLAN = Plan(
    system="redis",
    workload="register",
    node_count=1,
    time_limit_s=0.5,
    rate_hz=50.0,
    concurrency=2,
    schedule=Schedule(()),
)
TOKENS = Path(__file__).parents[2] / "testdata" / "plugins" / "tokens.py"
MARK = ("redis-cli", "-h", "10.77.0.11")


JUMP = Fault(
    id="jump",
    kind="clock",
    start=At(0.05),
    duration_s=0.1,
    target="all",
    params={"offset_s": 5.0},
)


@pytest.mark.embedded
def test_runs_on_kept_hosts_begin_without_data(tmp_path):
    """The daemons go on with new keys, and after a fault that may do damage there are new ones."""
    require_packages(catalog.system("redis", {}, seed=1))
    plans = [
        PLAN,
        replace(PLAN, schedule=Schedule((JUMP,))),
        PLAN,
        replace(PLAN, options={"min_replicas": 0}),
    ]
    marks, keys, results = [], [], []
    with OWN.kept:
        for number, plan in enumerate(plans):
            results.append(make_trial_call(plan, tmp_path, (), None).perform()[0])
            host = _HOSTS._cluster.host("n1")
            marks.append(host.run((*MARK, "GET", "mark")).stdout.strip())
            host.run((*MARK, "SET", "mark", str(number)))
    # On a busy machine the fault may be missed, which makes its run unknown.
    assert not any(result.failures for result in results), results
    assert [results[number].status for number in (0, 2, 3)] == [Status.VALID] * 3, results
    assert marks == [b"", b"0", b"", b""]
    for result in results:
        evidence = load_run(result.path).evidence
        keys.append({operation.key for operation in evidence.history})
    assert keys[0].isdisjoint(keys[1])
    assert keys[0] & keys[2]


@pytest.mark.embedded
def test_data_directories_that_one_run_has_traced_are_given_to_the_next():
    plan = replace(PLAN, observes=True)
    traced = Evidence(facts={OBSERVED_FACT: {"data_dirs": {"redis": ["/srv/redis"]}}})
    with contextlib.closing(KeptHosts()) as hosts:
        hosts.note_data_dirs(plan, traced)
        same, other = (
            hosts.place_experiment(prepare(one).experiment, shares_daemons=True).plan.data_dirs
            for one in (replace(plan, seed=2), replace(plan, system="etcd"))
        )
    assert (same, other) == ({"redis": ("/srv/redis",)}, {})


@pytest.mark.slow("other cases in CI take all its branches", but=["Tolerant-True"])
@pytest.mark.embedded
@pytest.mark.parametrize(("name", "is_reused"), [("FourKeys", False), ("Tolerant", True)])
def test_an_own_workload_meets_old_data_only_if_it_opts_in(tmp_path, name, is_reused):
    require_packages(catalog.system("redis", {}, seed=1))
    plan = replace(PLAN, workload=f"{TOKENS}:{name}")
    with OWN.kept:
        make_trial_call(PLAN, tmp_path, (), None).perform()
        results = [make_trial_call(plan, tmp_path, (), None).perform()[0] for _ in range(2)]
    assert [result.status for result in results] == [Status.VALID] * 2, results
    runs = [load_run(result.path).evidence for result in results]
    assert [OLD_DATA in run.facts for run in runs] == [is_reused] * 2
    first, second = ({item.argument for item in run.history} - {None} for run in runs)
    assert first.isdisjoint(second) == is_reused


@pytest.mark.embedded
def test_daemons_start_without_data_before_large_values_add_up():
    reused = []
    with contextlib.closing(KeptHosts()) as hosts:
        for _ in range(5):
            workload = hosts.place_experiment(
                prepare(PLAN).experiment, shares_daemons=True
            ).workload
            reused.append(isinstance(workload, NewKeys))
            hosts.take_down(CleanEnd({}, frozenset(), value_bytes=30_000_000))
    assert reused == [False, True, True, False, True]


@pytest.mark.embedded
def test_a_run_knows_the_nodes_that_had_faults_since_its_daemons_started():
    plan = replace(PLAN, node_count=3)
    inherited = []
    with contextlib.closing(KeptHosts()) as hosts:
        for node, shares in [("n1", True), ("n2", True), ("n1", True), ("n1", False)] * 2:
            experiment = hosts.place_experiment(prepare(plan).experiment, shares_daemons=shares)
            inherited.append(Quorum.of(experiment.facts).hit_in_earlier_runs)
            assert len(experiment.earlier_faults) == len(inherited[-1])
            faults = fault_lives([*enumerate(fault("pause", 1, 2, [node]))])
            hosts.take_down(CleanEnd({}, frozenset(), faults=faults))
    assert inherited == [(), ("n1",), ("n1", "n2"), ()] * 2
