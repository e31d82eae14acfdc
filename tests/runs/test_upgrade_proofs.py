"""Which paths an upgrade takes, which it refuses, and what proves that nodes ran a build."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog, fault_lives
from splitbrain.core.builds import Build
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitOldData
from splitbrain.core.verdict import Status
from splitbrain.core.workload import KEPT_KEYS
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.page.document import page
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.upgrade_path import with_upgrade_path
from splitbrain.system_under_test.schedules import fault, schedule

SYSTEMS = Path(__file__).parents[1] / "testdata/plugins/released.py"


@pytest.fixture
def homes(tmp_path):
    source = catalog.system(f"{SYSTEMS}:Released", {}, seed=0).releases
    for number in (1, 2, 3):
        (tmp_path / f"v{number}").mkdir()
        source.fetch(f"{number}.0", tmp_path / f"v{number}")
    return {number: str(tmp_path / f"v{number}") for number in (1, 2, 3)}


def make_plan(system, homes, **changes):
    plan = Plan(system=f"{SYSTEMS}:{system}", workload="register", node_count=3, home=homes[1])
    return replace(plan, **{"upgrade_to": Build(home=homes[2]), **changes})


def list_fault_ids(plan):
    return [step.id for scenario in with_upgrade_path(plan).scenarios for step in scenario.injects]


@pytest.mark.parametrize("seed", range(4))
def test_each_role_that_the_build_changes_is_upgraded_and_rolled_back(homes, seed):
    ids = {*list_fault_ids(make_plan("SparedStore", homes, seed=seed))}
    assert ids >= {"upgrade-n1", "upgrade-n2", "rollback-n1", "rollback-n2"}
    assert "upgrade-n3" not in ids


def test_old_data_comes_first_and_a_system_chooses_the_last_steps(homes):
    plan = make_plan("Migrating", homes, seed=1)
    path = with_upgrade_path(plan)
    assert isinstance(path.scenarios[0].steps[0], AwaitOldData)
    assert prepare(path).experiment.load.kept_keys == KEPT_KEYS
    assert prepare(replace(path, keeps_old_data=False)).experiment.load.kept_keys == 0
    assert list_fault_ids(plan)[-1] == "finalize"
    assert list_fault_ids(replace(plan, seed=2))[-1].startswith("rollback")


def test_paths_that_a_system_forbids_are_refused_before_the_run(homes):
    def prepare_schedule(system, *moves):
        faults = [
            fault(f"f{at}", "upgrade", at, 0.1, target, **params)
            for at, (target, params) in enumerate(moves)
        ]
        prepare(make_plan(system, homes, schedule=schedule(*faults)))

    back = {"rollback": True}
    with pytest.raises(UsageError, match="no rolling upgrade from 1 to 3"):
        with_upgrade_path(make_plan("Migrating", homes, upgrade_to=Build(home=homes[3])))
    with pytest.raises(UsageError, match=r"once all its nodes have run 2.* more nodes"):
        prepare(with_upgrade_path(make_plan("Migrating", homes, node_count=1)))
    with pytest.raises(UsageError, match=r"'f1'.* from 1 to 3"):
        prepare_schedule("Migrating", (["n1"], {}), ("all", {"home": homes[3]}))
    with pytest.raises(UsageError, match="once all its nodes"):
        prepare_schedule("Migrating", ("all", {}), (["n1"], back))
    with pytest.raises(UsageError, match="upgrade n2 n3 first"):
        prepare_schedule("Migrating", (["n1"], {"finalize": True}))
    with pytest.raises(UsageError, match="has no rollback"):
        prepare_schedule("OneWay", (["n1"], {}), (["n1"], back))

    prepare_schedule("Migrating", ("all", {}), ("all", {"home": homes[3]}))
    prepare_schedule("Migrating", (["n1"], {}), (["n1"], back))


@pytest.mark.thorough
@pytest.mark.embedded
@pytest.mark.parametrize(
    ("system", "params", "outcome", "reason"),
    [
        ("InstalledOnce", {}, "stale", "was to run v2, but runs /opt/deployed/server of v1"),
        ("ConstantInstall", {"options": {"colour": "blue"}}, "unchanged", "not change the options"),
    ],
)
def test_an_upgrade_that_the_node_did_not_run_is_unknown(
    homes, tmp_path, system, params, outcome, reason
):
    faults = schedule(fault("up", "upgrade", 0.3, 0.5, "all", **params))
    plan = make_plan(system, homes, node_count=1, rate_hz=40, time_limit_s=1.5, schedule=faults)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())

    assert result.status is Status.UNKNOWN
    (applied,) = [rule for rule in result.rules if rule.rule == "unproved-build"]
    assert reason in applied.text
    assert [row["outcome"] for row in result_as_json(result)["builds"]] == [outcome]
    assert 'id="builds"' in page(result)


@pytest.mark.slow("other cases in CI take all its branches", but=["False"])
@pytest.mark.embedded
@pytest.mark.parametrize("starts", [True, False])
def test_a_path_against_advice_is_taken_and_the_report_says_so(homes, tmp_path, starts):
    moves = [fault("up", "upgrade", 0.3, 0.1, "all")]
    if starts:
        moves.append(fault("back", "upgrade", 0.8, 0.1, "all", rollback=True))
    else:
        Path(homes[2], "bin/released").write_text("#!/bin/sh\nexit 1\n")
    faults = schedule(*moves)
    plan = make_plan("Doubting", homes, node_count=1, rate_hz=40, time_limit_s=2, schedule=faults)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())

    assert (result.status is Status.VALID) == starts
    doubts = [text for text in result.warnings if "not advised" in text]
    assert doubts[0].startswith("going from 1 to 2 is not advised")
    assert doubts[0].endswith("2 is not made for the data of 1")
    assert not starts or doubts[1].endswith("1 is not made for the data of 2")


@pytest.mark.thorough
@pytest.mark.embedded
def test_a_test_finalizes_its_upgrade_and_then_has_no_rollback(homes, tmp_path):
    runner = Runner(cluster="embedded", store=tmp_path / "store", seed=1)
    system = f"{SYSTEMS}:Migrating"
    with runner.start(
        system=system, nodes=1, rate=20, home=homes[1], upgrade_to=homes[2]
    ) as cluster:
        cluster.upgrade()
        assert cluster.upgrade(finalize=True).proof["moves"] == []
        assert cluster.run("n1", "cat /var/lib/splitbrain/released/migrated").stdout == "2"
        with pytest.raises(UsageError, match="once its upgrade is finalized"):
            cluster.rollback()
        cluster.wait_for_operations(20)

    (row,) = result_as_json(cluster.result.result)["builds"]
    assert (row["outcome"], row["seen"]) == ("changed", f"{homes[2]}/bin/released")


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_old_data_is_left_alone_and_read_after_each_step(homes, tmp_path):
    # This build cannot find the old keys, but keeps them, so that a rollback hides the loss.
    forgetful = shutil.copytree(homes[2], tmp_path / "forgetful")
    server = forgetful / "bin/released"
    server.write_text(server.read_text().replace("values.json", "other.json"))
    plan = make_plan("FromHome", homes, node_count=1, upgrade_to=Build(home=str(forgetful)))
    plan = replace(plan, rate_hz=100, concurrency=4, time_limit_s=0.1)
    result = execute(with_upgrade_path(plan), store=tmp_path / "store", monitor=NullMonitor())

    upgrade, rollback, _ = fault_lives(result.evidence.faults)
    mixed = [
        operation
        for operation in result.evidence.history
        if upgrade.healed_ns < operation.start_ns < rollback.begun_ns and operation.key < KEPT_KEYS
    ]
    assert {(operation.f, operation.key) for operation in mixed} == {
        ("read", key) for key in range(KEPT_KEYS)
    }
    assert result.status is Status.INVALID
