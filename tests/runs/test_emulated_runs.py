"""Test how runs in an emulated machine are repeated, replayed and shrunk.

The simulator takes the place of the machine: it is as exact, and much faster.
"""

import json
import os
import pickle
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.cluster.replay.guest_files import NOT_NEEDED
from splitbrain.core.evidence import MACHINE
from splitbrain.core.fault import BRANCH, At, Fault, Schedule
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Monitor, Plan
from splitbrain.core.schedule_validation import without_kinds
from splitbrain.core.value import Value
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.experiment import Experiment, RunOutcome
from splitbrain.engine.controller.lifecycle import Lifecycle
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import OWN_MACHINE, RunDirectory
from splitbrain.formats.checking.check import show_path
from splitbrain.runs.emulator.emulated import as_stored, make_set_up_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.failing_trial import shrink_stored

BUG = ["--bug", "stale-read", "--seed", "0", "--rate", "30", "--cluster", "replay"]


class Machine:
    """Replaces `EmulatedLifecycle`, counts the runs, and holds what a test changes."""

    def __init__(self) -> None:
        self.plans: list[Plan] = []
        self.identity: dict[str, Value] = {"image": "1", "sources": "1"}
        self.before_run: Callable[[int], None] = lambda number: None
        self.is_exact = True

    def __call__(
        self, experiment: Experiment, run: RunDirectory, monitor: Monitor, control: Control
    ) -> Any:
        self._given = experiment, run, monitor, control
        return self

    def perform(self) -> RunOutcome:
        experiment, run, monitor, control = self._given
        self.plans.append(experiment.plan)
        self.before_run(len(self.plans))
        schedule = without_kinds(experiment.schedule, {BRANCH})  # the simulator saves nothing
        plan = replace(experiment.plan, cluster="sim", schedule=schedule)
        if not self.is_exact:
            plan = replace(plan, seed=plan.seed + len(self.plans))
        outcome = Lifecycle(prepare(plan).experiment, run, monitor, control).perform()
        facts = {**outcome.evidence.facts, MACHINE: self.identity}
        run.write_json("facts.json", facts)
        evidence = replace(outcome.evidence, facts=facts)
        return replace(outcome, evidence=evidence, schedule=experiment.schedule)


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    found = Machine()
    monkeypatch.setattr("splitbrain.runs.emulator.emulated.EmulatedLifecycle", found)
    monkeypatch.setattr("splitbrain.cluster.replay.preflight.require_programs", lambda *_: None)
    return found


@pytest.fixture
def report(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Return a function that runs a command, which finds a violation, and returns its output."""

    def run(*words: str) -> str:
        capsys.readouterr()
        assert run_command([*words, "--store", str(tmp_path)]) == 1
        return " ".join(capsys.readouterr().out.split())

    return run


def latest(store: Path) -> Path:
    return (store / "latest").resolve()


@pytest.mark.thorough
def test_an_invalid_run_is_repeated(
    machine: Machine, report: Callable[..., str], tmp_path: Path
) -> None:
    output = report("run", *BUG)
    assert len(machine.plans) == 3
    assert machine.plans[0] == machine.plans[1] == machine.plans[2]
    run = latest(tmp_path)
    trace_hash = json.loads((run / "result.json").read_text())["trace_hash"]
    line = f"trace hash {trace_hash[:8]}: replayed 3 of 3"
    assert line in output
    assert line in (run / "report.html").read_text()
    assert show_path(run).repetitions == (trace_hash, trace_hash)
    assert len([*run.parent.iterdir()]) == 1


@pytest.mark.thorough
def test_each_anomaly_has_the_command_for_the_moment_before_it(
    machine: Machine, report: Callable[..., str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert "splitbrain shell" not in report("run", *BUG, "--repetitions", "0")
    run = latest(tmp_path)
    (run / OWN_MACHINE).touch()
    run_command(["show", str(run)])
    result, shown = show_path(run), capsys.readouterr().out
    read = max(result.verdicts["linearizable"].anomalies[0].operations, key=lambda op: op.start_ns)
    node, at = re.findall(rf"splitbrain shell (n\d) --run {run} --at ([\d.]+)s", shown)[0]
    assert node == read.node
    assert 0 <= (read.start_ns - result.evidence.origin_ns) / 1e9 - float(at) < 0.001


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_run_that_differs_is_reported(machine: Machine, report: Callable[..., str]) -> None:
    machine.is_exact = False
    assert "the repeated run differs: only 1 of 3 have this hash" in report("run", *BUG)


@pytest.mark.slow("other cases in CI take all its branches")
def test_repetitions_can_be_left_out(machine: Machine, report: Callable[..., str]) -> None:
    assert "replayed" not in report("run", *BUG, "--repetitions", "0")
    assert len(machine.plans) == 1


@pytest.mark.slow("other cases in CI take all its branches")
def test_simulated_runs_are_repeated_on_request(report: Callable[..., str]) -> None:
    simulated = ["run", *BUG[:-1], "sim"]
    assert "replayed" not in report(*simulated)
    assert "replayed 2 of 2" in report(*simulated, "--repetitions", "1")


@pytest.mark.thorough
def test_ctrl_c_ends_only_the_repetitions(
    machine: Machine, report: Callable[..., str], tmp_path: Path
) -> None:
    def press(number: int) -> None:
        if number == 3:
            os.kill(os.getpid(), signal.SIGINT)

    machine.before_run = press
    assert "replayed 2 of 2" in report("run", *BUG, "--test-count", "5")
    assert len(machine.plans) == 3
    result = show_path(latest(tmp_path))
    assert not result.interrupted
    assert len(result.repetitions) == 1


@pytest.mark.thorough
def test_a_replay_is_compared(machine: Machine, report: Callable[..., str], tmp_path: Path) -> None:
    report("run", *BUG)
    replay = ["run", "--replay", str(latest(tmp_path))]
    assert "the same run as" in report(*replay)
    assert len(machine.plans) == 4
    machine.is_exact = False
    assert "the repeated run differs (trace hash " in report(*replay)
    machine.identity = {"image": "1", "sources": "1", "made_s": 2}
    assert "since the first one was removed" in report(*replay)
    machine.identity = {"image": "2", "sources": "1"}
    assert "since installed packages or QEMU have changed" in report(*replay)
    machine.identity = {"image": "3", "sources": "2"}
    assert "since splitbrain's sources have changed" in report(*replay)


@pytest.mark.thorough
def test_each_candidate_of_a_shrink_is_run_once(
    machine: Machine, report: Callable[..., str], tmp_path: Path
) -> None:
    report("run", *BUG, "--repetitions", "0")
    before = show_path(latest(tmp_path))
    machine.plans.clear()
    output = report("shrink", str(before.path), "--verbose")
    tried = machine.plans[:-1]  # the last one is stored
    assert all(plan not in tried[:index] for index, plan in enumerate(tried))
    assert {plan.seed for plan in tried} == {0}
    after = show_path(latest(tmp_path))
    assert after.plan == machine.plans[-1]
    assert after.plan.cluster == "replay"
    assert len(after.evidence.history or ()) < len(before.evidence.history or ()) / 10
    assert catalog.bug("stale-read").anomaly in output
    assert f"{len(tried)} runs" in output
    lines = re.findall(
        r"candidate (\d+): \d+ faults?, \d+ operations?, \d nodes: (no )?stale", output
    )
    assert [int(number) for number, _ in lines] == [*range(1, len(tried) + 1)]
    assert {outcome for _, outcome in lines} == {"", "no "}


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_run_is_shrunk_without_its_branch(
    machine: Machine, report: Callable[..., str], tmp_path: Path
) -> None:
    schedule = catalog.plan_of_bug(catalog.bug("stale-read"), seed=0, cluster="sim").schedule
    branch = Fault(id="rare", kind=BRANCH, start=At(0.5))
    (tmp_path / "rare.json").write_text(json.dumps(Schedule((branch, *schedule)).to_value()))
    report("run", *BUG, "--schedule", str(tmp_path / "rare.json"), "--repetitions", "0")
    [plan] = machine.plans
    kept = shrink_stored(plan, Symptom("linearizable", "stale-read"), 60.0, latest(tmp_path))
    assert not any(BRANCH in plan.kinds() for plan in machine.plans[1:])
    before, after = kept.counts["operations"]
    assert after < before / 10


@pytest.mark.thorough
def test_a_hunt_shrinks_operations_too(machine: Machine, report: Callable[..., str]) -> None:
    planted = ("--system", "raft", "--option", 'bugs=["early-apply"]', "--checker", "raft")
    load = ("--workload", "register", "--nodes", "3", "--time-limit", "4", "--rate", "40")
    here = ("--cluster", "replay", "--workers", "1")
    output = report("hunt", *here, *planted, *load, "--seed", "1", "--fail-fast")
    assert " operations" in output
    assert {plan.cluster for plan in machine.plans} == {"replay"}


PREPARE = """
import sys
from pathlib import Path
from splitbrain import catalog
from splitbrain.runs.preparation.prepare import prepare

sys.path.append(sys.argv[1])
from empty_releases import use_empty_releases

use_empty_releases(setattr, Path(sys.argv[2]))
for plan in map(catalog.plan_of_finding, catalog.findings()):
    prepare(plan)
print(*{name.partition(".")[0] for name in sys.modules})
"""


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_run_is_prepared_without_packages_that_the_machine_lacks(tmp_path: Path) -> None:
    command = [
        sys.executable,
        "-c",
        PREPARE,
        str(Path(__file__).parents[1] / "support"),
        str(tmp_path),
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    packages = {name.lower().replace("_", "-") for name in done.stdout.split()}
    assert "numpy" in packages
    assert packages.isdisjoint(NOT_NEEDED)


@pytest.mark.thorough
def test_equal_plans_are_equal_in_every_byte() -> None:
    """The machine continues from its message, so another byte would make another run."""
    for finding in catalog.findings():
        plan = replace(catalog.plan_of_finding(finding, seed=1), time_limit_s=16.0)
        whole = replace(plan, time_limit_s=16)
        assert len({pickle.dumps(as_stored(item)) for item in (plan, as_stored(plan), whole)}) == 1


def test_only_nemeses_that_prepare_the_hosts_need_their_own_set_up() -> None:
    def set_up(*nemeses: str, given: tuple[str, ...] = ()) -> Plan:
        return make_set_up_plan(Plan(system="raft", workload="register", nemeses=nemeses), given)

    assert set_up() == set_up("kill") == set_up("partition", "clock", given=("pause",))
    assert set_up("kill", "disk") == set_up("pause", given=("disk",)) != set_up()
    prepared = prepare(set_up("kill", given=("disk",))).experiment
    assert "disk" in prepared.nemeses
    assert not prepared.schedule.faults


def test_a_run_has_its_faults_after_a_set_up_that_did_not_know_them(tmp_path: Path) -> None:
    schedule = Schedule((Fault(id="a", kind="pause", start=At(0.5), duration_s=0.1),))
    plan = Plan(
        system="raft",
        workload="register",
        cluster="sim",
        node_count=3,
        time_limit_s=1.0,
        rate_hz=10.0,
        schedule=schedule,
    )
    experiment = prepare(replace(plan, schedule=Schedule(()))).experiment
    outcome = Lifecycle(
        experiment,
        RunDirectory(tmp_path),
        NullMonitor(),
        Control(),
        before_load=lambda: prepare(plan).experiment,
    ).perform()
    assert outcome.failure is None
    assert ("pause", "active") in {(item.kind, item.state) for _, item in outcome.evidence.faults}


def test_a_failure_before_there_is_a_journal_is_reported(
    machine: Machine, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(_: int) -> None:
        raise KeyError("libc-bin")

    machine.before_run = fail
    assert run_command(["run", *BUG, "--store", str(tmp_path), "--json"]) == 255
    assert "KeyError: 'libc-bin'" in capsys.readouterr().out
