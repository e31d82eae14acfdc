"""`--replay`: where a plan is done again unchanged, what comes of it must be the same."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject, Scenario, Sleep
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

SHORT = ["--nodes", "3", "--nemesis", "none", "--time-limit", "1", "--concurrency", "3"]
NOTE = "the system is not deterministic, or its code has changed"
FICKLE = """
import os
from dataclasses import replace

from splitbrain.system_under_test.reference.raft.system import RaftSystem


class Fickle(RaftSystem):
    def boot(self, *given):
        return replace(super().boot(*given), notes=(os.urandom(4).hex(),))
"""


class Stage:
    """A store with one run of a system in it, to be done again."""

    def __init__(self, folder: Path, system: str) -> None:
        self.store = folder / "store"
        (folder / "fickle.py").write_text(FICKLE)
        system = system.replace("fickle.py", f"{folder}/fickle.py")
        self.run("--cluster", "sim", *SHORT, "--system", system, "--seed", "3")
        self.first = (self.store / "latest").resolve()

    def run(self, *words: str) -> None:
        assert run_command(["run", "--store", str(self.store), *words]) == 0

    def trace_hash(self) -> str:
        return str(json.loads((self.store / "latest" / "result.json").read_text())["trace_hash"])


@pytest.fixture
def fickle(tmp_path: Path) -> Stage:
    return Stage(tmp_path, "fickle.py:Fickle")


@pytest.mark.thorough
def test_a_nondeterministic_system_is_reported_with_both_hashes(
    fickle: Stage, capsys: pytest.CaptureFixture[str]
) -> None:
    before = fickle.trace_hash()
    capsys.readouterr()
    fickle.run("--replay", str(fickle.first))
    output = " ".join(capsys.readouterr().out.split())
    assert output.count(NOTE) == 1
    assert f"(trace hash {fickle.trace_hash()[:8]} instead of {before[:8]})" in output
    fickle.run("--replay", str(fickle.first), "--json")
    (note,) = json.loads(capsys.readouterr().out)["notes"]
    assert NOTE in note


@pytest.mark.thorough
@pytest.mark.parametrize("change", [["--seed", "4"], ["--rate", "20"], ["--messages"]])
def test_another_plan_may_leave_something_else(
    fickle: Stage, capsys: pytest.CaptureFixture[str], change: list[str]
) -> None:
    fickle.run("--replay", str(fickle.first), *change)
    assert NOTE not in " ".join(capsys.readouterr().out.split())


@pytest.mark.thorough
@pytest.mark.parametrize(
    "change", [{"version": "0.0.1"}, {"interrupted": True}, {"trace_hash": None}]
)
def test_what_cannot_be_compared_is_not(
    fickle: Stage, capsys: pytest.CaptureFixture[str], change: dict[str, object]
) -> None:
    file = fickle.first / "result.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), **change}))
    fickle.run("--replay", str(fickle.first))
    assert NOTE not in " ".join(capsys.readouterr().out.split())


@pytest.mark.thorough
def test_an_identical_replay_has_no_note(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stage = Stage(tmp_path, "raft")
    before = stage.trace_hash()
    stage.run("--replay", str(stage.first))
    assert stage.trace_hash() == before
    assert NOTE not in " ".join(capsys.readouterr().out.split())


def elsewhere(run: Path) -> Path:
    """Give a copy of a run as it looks to whoever it was sent to."""
    return Path(shutil.copytree(run, run.parent / "sent", symlinks=True))


@pytest.mark.thorough
@pytest.mark.parametrize("command", [["run", "--replay"], ["shrink"]], ids=lambda words: words[0])
def test_code_that_somebody_elses_run_names_is_not_imported_unasked(
    fickle: Stage, capsys: pytest.CaptureFixture[str], command: list[str]
) -> None:
    sent = elsewhere(fickle.first)
    plan = json.loads((sent / "plan.json").read_text())
    trap, sprung = fickle.store / "trap.py", fickle.store / "sprung"
    trap.write_text(f"open({str(sprung)!r}, 'w').close()\n")
    (sent / "plan.json").write_text(json.dumps({**plan, "system": f"{trap}:Trap"}))
    words = [*command, str(sent), "--store", str(fickle.store)]
    assert run_command(words) == 254
    output = capsys.readouterr().err
    assert "was not created here by you" in output
    assert f"{trap}:Trap" in output
    assert "--trust" in output
    assert not sprung.exists()
    assert run_command([*words, "--trust"]) == 254  # there is no Trap, and nothing to shrink
    assert sprung.exists() == (command[0] == "run")


@pytest.mark.thorough
def test_a_schedule_may_name_code_as_well(fickle: Stage, tmp_path: Path) -> None:
    sprung = tmp_path / "sprung"
    (tmp_path / "trap.py").write_text(f"open({str(sprung)!r}, 'w').close()\n")
    kind = f"{tmp_path}/trap.py:Trap"
    schedule = Schedule((Fault(id="a", kind=kind, start=At(0.5), duration_s=0.1),))
    (tmp_path / "schedule.json").write_text(json.dumps(schedule.to_value()))
    words = ["run", "--cluster", "sim", *SHORT, "--schedule", str(tmp_path / "schedule.json")]
    words += ["--store", str(fickle.store)]
    assert run_command(words) == 254
    assert not sprung.exists()
    assert run_command([*words, "--trust"]) == 254
    assert sprung.exists()


@pytest.mark.thorough
def test_a_terminal_is_prompted(fickle: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = elsewhere(fickle.first)
    prompts: list[str] = []

    def confirm(answer: bool) -> Callable[..., bool]:
        return lambda text, **_: prompts.append(text) or answer

    for stream in ("stdin", "stderr"):
        monkeypatch.setattr(f"sys.{stream}.isatty", lambda: True)
    words = ["run", "--replay", str(sent), "--store", str(fickle.store)]
    monkeypatch.setattr("click.confirm", confirm(answer=False))
    assert run_command(words) == 254
    monkeypatch.setattr("click.confirm", confirm(answer=True))
    assert run_command(words) == 0
    assert len(prompts) == 2


@pytest.mark.thorough
def test_a_run_of_built_in_names_needs_no_trust(tmp_path: Path) -> None:
    stage = Stage(tmp_path, "raft")
    stage.run("--replay", str(elsewhere(stage.first)))


@pytest.mark.thorough
def test_a_replay_says_when_it_may_get_other_faults(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    steps = (Inject(id="it", kind="kill", target=["n1"]), Sleep(0.1))
    plan = Plan(
        system="raft",
        workload="register",
        cluster="sim",
        time_limit_s=1,
        rate_hz=30,
        nemeses=("kill",),
        scenarios=(Scenario("crash", steps),),
    )
    first = str(execute(plan, store=tmp_path, monitor=NullMonitor()).path)

    def warns(*words: str) -> bool:
        assert run_command(["run", "--store", str(tmp_path), "--replay", first, *words]) in (0, 2)
        return f"add --resolved {first}" in capsys.readouterr().err

    assert warns("--rate", "77")
    assert not warns("--rate", "77", "--resolved", first)
    assert not warns()
