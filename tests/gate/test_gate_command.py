"""The gate in the simulator: it passes, fails and resumes."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.bug import PlantedBug
from splitbrain.gate import command, task_lists
from splitbrain.gate.command import entry
from splitbrain.gate.outcome import LONGEST_S

BUG = "lost-vote"
PAIR = "raft/register/kill"


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(task_lists, "LOAD", replace(task_lists.LOAD, time_limit_s=6.0))


def gate(tmp_path: Path, *words: str) -> int:
    fixed = ("--state", str(tmp_path), "--embedded", "0", "--drawn", "0", "--jobs", "1")
    return entry([*fixed, "--only", BUG, "--pairs", PAIR, *words])


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_it_passes_and_does_not_repeat_runs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert gate(tmp_path, "--bugs", "1", "--seeds", "1", "--jobs", "2") == 0
    output = capsys.readouterr().out
    assert "gate: passed; 2 runs known" in output
    assert BUG in output
    assert PAIR in output
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    assert gate(tmp_path, "--bugs", "1", "--seeds", "1") == 0  # nothing is left to do
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before
    assert gate(tmp_path, "--bugs", "1", "--seeds", "2", "--limit", "0") == 2
    output = capsys.readouterr().out
    assert "not done: correct, 1 runs: raft/register/kill" in output


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_it_fails_if_a_bug_is_found_under_another_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    wrong = replace(catalog.bug(BUG), anomaly="two-leaders")

    def bug(name: str) -> PlantedBug:
        assert name == BUG
        return wrong

    monkeypatch.setattr(catalog, "bug", bug)
    assert gate(tmp_path, "--bugs", "1", "--seeds", "0") == 1
    output = capsys.readouterr().out
    assert "is named otherwise with the seed 0: not two-leaders by raft" in output
    assert "forgotten-vote by raft" in output
    assert f"splitbrain run --bug {BUG} --cluster sim --seed 0" in output


@pytest.mark.thorough
def test_it_cannot_pass_before_a_correct_system_has_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    out_of_time = ("--bugs", "0", "--seeds", "2", "--limit", "0", "--partly", "correct")
    assert gate(tmp_path, *out_of_time) == 2
    assert "no run of the correct system: raft/register" in capsys.readouterr().out
    assert gate(tmp_path, "--bugs", "0", "--seeds", "1") == 0
    assert gate(tmp_path, *out_of_time) == 0


@pytest.mark.thorough
def test_it_fails_if_a_bug_is_not_found(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cured = replace(catalog.bug(BUG), options={})
    monkeypatch.setattr(catalog, "bug", lambda _name: cured)
    assert gate(tmp_path, "--bugs", "1", "--seeds", "0") == 1
    assert "is missed with the seed 0" in capsys.readouterr().out


@pytest.mark.thorough
def test_it_fails_if_a_correct_system_is_invalid(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        task_lists, "LOAD", replace(task_lists.LOAD, options={"bugs": ["early-apply"]})
    )
    assert gate(tmp_path, "--bugs", "0", "--seeds", "1") == 1
    output = capsys.readouterr().out
    assert f"correct {PAIR} is not clean with the seed 0: invalid: " in output
    assert "applied-uncommitted by raft" in output
    assert "--cluster sim --seed 0" in output


@pytest.mark.thorough
def test_it_fails_if_a_correct_system_is_unknown(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    # Too few operations succeed, also when the run is repeated once with twice the time.
    idle = replace(task_lists.LOAD, node_count=3, rate_hz=0.05, time_limit_s=LONGEST_S / 4 + 1)
    monkeypatch.setattr(task_lists, "LOAD", idle)
    assert gate(tmp_path, "--bugs", "0", "--seeds", "1") == 1
    assert "is not clean with the seed 0: unknown: " in capsys.readouterr().out


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (["--pairs", "raft/none"], "no pair matches 'raft/none'; did you mean raft/"),
        (["--pairs", "raft/registr/kill"], "'raft/registr/kill'; did you mean raft/register/kill"),
        (["--only", "no-bug"], "there is no bug 'no-bug'"),
        (["--seeds", "many"], "argument --seeds: 'many' is not a whole number from 0 on"),
        (["--seeds", "-1"], "argument --seeds: '-1' is not a whole number from 0 on"),
        (["--colour"], "unrecognized arguments: --colour"),
    ],
)
def test_bad_usage_is_one_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], words: list[str], reason: str
) -> None:
    assert gate(tmp_path, "--bugs", "1", "--seeds", "1", *words) == 254
    output = capsys.readouterr().err
    assert output.startswith("gate: ")
    assert reason in output
    assert len(output.splitlines()) == 1
    assert len(output) < 500


@pytest.mark.thorough
def test_only_bugs_means_no_pairs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    fixed = ("--state", str(tmp_path), "--drawn", "0", "--jobs", "1", "--limit", "0")
    assert entry([*fixed, "--only", BUG, "--bugs", "1", "--embedded", "0"]) == 2
    output = capsys.readouterr().out
    assert f"not done: directed, 1 runs: {BUG}\n" in output
    assert "correct" not in output
    assert entry([*fixed, "--only", BUG, "--bugs", "0", "--embedded", "0", "--pairs", PAIR]) == 2
    assert f"not done: correct, 1000 runs: {PAIR}\n" in capsys.readouterr().out
    assert entry([*fixed, "--bugs", "0", "--embedded", "0"]) == 2
    assert "not done: correct, " in capsys.readouterr().out


@pytest.mark.thorough
def test_unfinished_tasks_are_one_line_and_not_in_the_tables(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    fixed = ("--state", str(tmp_path), "--drawn", "0", "--embedded", "0", "--limit", "0")
    assert entry([*fixed, "--bugs", "1", "--seeds", "1"]) == 2
    lines = capsys.readouterr().out.splitlines()
    (left,) = (line for line in lines if line.startswith("not done: directed"))
    assert left.endswith(f" and {len(catalog.bugs()) - 5} more")
    assert not any(" 0/0 " in line or line.startswith(("bug ", "pair ")) for line in lines)


@pytest.mark.thorough
def test_there_is_a_pair_for_each_fault_of_the_simulator() -> None:
    names = {task.name for task in task_lists.correct(1)}
    kinds = ("partition", "packets", "kill", "pause", "clock", "power", "disk", "partition,kill")
    assert names >= {f"raft/register/{kind}" for kind in kinds}
    assert not any("corruption" in name or "stress" in name for name in names)
    assert len(task_lists.directed(catalog.bugs(), 1)) <= len(catalog.bugs())
    assert {task.kind for task in task_lists.embedded(catalog.bugs())} == {"embedded"}
    assert command.HEADINGS
