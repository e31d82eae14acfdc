"""Test runs of many simulated seeds."""

import contextlib
import json
import multiprocessing
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from campaigns import simulate_seeds
from command_line import run_cli

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.errors import StoreError
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Failure, Status
from splitbrain.engine.findings.failures import UnknownReason
from splitbrain.engine.store.summary_file import SummaryFile
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.campaign import KEPT, Campaign

SPLITBRAIN = Path(sys.executable).with_name("splitbrain")

STALE = replace(
    catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim"),
    rate_hz=60.0,
    time_limit_s=4.0,
)
QUIET = Plan(
    system="raft",
    workload="register",
    cluster="sim",
    node_count=3,
    time_limit_s=1.0,
    rate_hz=30.0,
    concurrency=3,
)
QUIET_WORDS = shlex.split(
    "--cluster sim --nodes 3 --nemesis none --time-limit 1 --rate 30 --concurrency 3"
)


def carry_out(plan: Plan, count: int, store: Path) -> tuple[Campaign, list[RunResult]]:
    campaign = simulate_seeds(plan, count, store=store, workers=2)
    return campaign, list(campaign.run_results)


@pytest.mark.slow("other cases in CI take all its branches")
def test_unreached_goals_of_a_campaign_are_printed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = run_command(
        ["run", *QUIET_WORDS, "--test-count", "2", "--verbose", "--store", str(tmp_path)]
    )
    assert code == 0
    printed = capsys.readouterr().out
    assert "no run reached: " in printed
    (file,) = tmp_path.glob("raft-register/seeds-*.json")
    assert run_command(["show", f"raft-register/{file.name}", "--store", str(tmp_path)]) == 0
    assert capsys.readouterr().out.strip() in printed
    goals = json.loads(file.read_text())["summary"]["coverage"]["goals"]
    assert {"goal": "snapshot installed", "runs": 0, "seed": None} in goals


@pytest.mark.slow("other cases in CI take all its branches")
def test_failures_are_grouped_stored_and_reproduced_by_their_seed(tmp_path: Path) -> None:
    campaign, received = carry_out(STALE, 5, tmp_path)
    assert sorted(result.plan.seed for result in received if result.plan) == [1, 2, 3, 4, 5]
    found = Failure("linearizable", "stale-read")
    seeds = campaign.failures[found]
    assert seeds
    assert campaign.summary_path is not None
    kept: Any = json.loads(campaign.summary_path.read_text())
    row = next(item for item in kept["summary"]["failures"] if item["anomaly"] == "stale-read")
    assert row["seeds"] == sorted(seeds)
    assert all("read" in row["reasons"][str(seed)] for seed in seeds)
    for seed, path in row["stored"].items():
        result: Any = json.loads((Path(path) / "result.json").read_text())
        repeated = simulate(replace(STALE, seed=int(seed)))
        assert result["trace_hash"] == repeated.trace_hash
        assert repeated.status is Status.INVALID
    assert len(row["stored"]) >= min(KEPT, len(seeds))
    stored = {path for path in tmp_path.glob("raft-register/*") if path.is_dir()}
    assert stored == set(campaign.paths.values())


@pytest.mark.thorough
def test_valid_runs_store_only_a_summary(tmp_path: Path) -> None:
    campaign, _ = carry_out(QUIET, 3, tmp_path)
    assert {result.status for result in campaign.run_results} == {Status.VALID}
    assert not campaign.failures
    assert [path.name for path in tmp_path.glob("*/*")] == [campaign.summary_path.name]  # type: ignore[union-attr]


@pytest.mark.slow("other cases in CI take all its branches")
def test_campaign_prints_one_json_object_per_run(tmp_path: Path) -> None:
    done = run_cli(
        "run", *QUIET_WORDS, "--test-count", "3", "--seed", "5", "--store", str(tmp_path), "--json"
    )
    assert done.returncode == 0, done.stderr
    rows: Sequence[Any] = [json.loads(line) for line in done.stdout.splitlines()]
    assert [row["verdict"] for row in rows] == ["valid"] * 3
    assert [row["path"] for row in rows] == [None] * 3
    assert sorted(row["seed"] for row in rows) == [5, 6, 7]


@pytest.mark.slow("other cases in CI take all its branches")
def test_each_object_has_the_path_of_its_stored_run(tmp_path: Path) -> None:
    words = shlex.split("--bug stale-read --cluster sim --rate 60 --time-limit 4 --seed 1 --json")
    done = run_cli("run", *words, "--test-count", "6", "--store", str(tmp_path))
    rows: Sequence[Any] = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(rows) == 6
    stored = {row["path"]: row["seed"] for row in rows if row["path"] is not None}
    assert len(stored) == KEPT
    for path, seed in stored.items():
        assert json.loads((Path(path) / "plan.json").read_text())["seed"] == seed


@pytest.mark.thorough
def test_runs_that_a_campaign_could_not_store_are_reported(
    tmp_path: Path,
) -> None:
    reported: list[tuple[int, Path | None]] = []

    def end(campaign: Campaign) -> None:
        if campaign.counts[Status.INVALID] and not campaign.interrupted:
            os.kill(os.getpid(), signal.SIGINT)
            os.kill(os.getpid(), signal.SIGINT)

    failing = replace(catalog.plan_of_bug(catalog.bug("stale-read"), seed=1), cluster="sim")
    campaign = simulate_seeds(
        failing,
        4,
        store=tmp_path,
        watch=end,
        on_result=lambda result, path: reported.append((result.plan.seed, path)),  # type: ignore[union-attr]
        workers=1,
    )
    assert campaign.interrupted
    seeds = [result.plan.seed for result in campaign.run_results if result.plan is not None]
    assert sorted(seed for seed, _ in reported) == sorted(seeds)
    assert len(reported) >= 1


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_failure_is_shown_with_a_command_that_reproduces_it(tmp_path: Path) -> None:
    words = shlex.split("--bug stale-read --cluster sim --rate 60 --time-limit 4")
    done = run_cli("run", *words, "--test-count", "2", "--seed", "1", "--store", str(tmp_path))
    assert done.returncode == 1, done.stderr
    repeated = next(line for line in done.stdout.splitlines() if line.startswith("again"))
    command = shlex.split(repeated.removeprefix("again"))
    assert command[:2] == ["splitbrain", "run"]
    assert run_cli("run", *command[2:]).returncode == 1


def test_invalid_plan_is_reported_once(tmp_path: Path) -> None:
    done = run_cli("run", *QUIET_WORDS, "--test-count", "3", "--workload", "none-such")
    assert done.returncode == 254
    assert len(done.stderr.splitlines()) == 1


@pytest.mark.thorough
def test_simulated_run_logs_no_failure(tmp_path: Path) -> None:
    """In a program of its own: pytest listens to all that is logged."""
    (tmp_path / "mute.py").write_text(
        "from splitbrain.core.simulated import NodeDied\n"
        "from splitbrain.system_under_test.reference.raft.system import RaftSystem\n\n\n"
        "class Mute(RaftSystem):\n"
        "    def boot(self, *_):\n"
        "        raise NodeDied('no licence')\n"
    )
    arguments = ["--system", f"{tmp_path}/mute.py:Mute", "--store", str(tmp_path)]
    done = subprocess.run(
        [SPLITBRAIN, "run", *QUIET_WORDS, *arguments, "--test-count", "2", "--seed", "1"],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 254
    assert "not run: n1: the daemon raft did not start: " in done.stdout
    assert done.stderr == ""


@pytest.mark.thorough
def test_unknown_runs_are_shown_by_reason_with_a_command_that_reproduces_one(
    tmp_path: Path,
) -> None:
    never = {"when": {"source": "journal", "match": {"type": "never"}}, "within_s": 0.5}
    fault = {"id": "never", "kind": "kill", "start": never}
    (tmp_path / "never.json").write_text(json.dumps({"version": 1, "faults": [fault]}))
    words = [*QUIET_WORDS[:4], "--time-limit", "1", "--schedule", str(tmp_path / "never.json")]
    done = run_cli("run", *words, "--test-count", "2", "--seed", "4", "--store", str(tmp_path))
    assert done.returncode == 2, done.stderr
    lines = done.stdout.splitlines()
    assert "unknown in 2 runs (seeds 4, 5): faults: " in done.stdout
    command = shlex.split(lines[-1].removeprefix("again"))
    assert run_cli("run", *command[2:]).returncode == 2
    (file,) = tmp_path.glob("*/seeds-*.json")
    summary = json.loads(file.read_text())["summary"]
    assert summary["unknown"] == [4, 5]
    (row,) = summary["unknown_reasons"]
    assert (row["checker"], row["seeds"]) == ("faults", [4, 5])
    assert row["reason"] in " ".join(lines)


def test_reasons_that_differ_only_in_numbers_are_grouped() -> None:
    unknown_reasons = {
        UnknownReason("stats", "no read ever succeeded (41 were tried)"): [9, 7],
        UnknownReason("stats", "no read ever succeeded (52 were tried)"): [2],
        UnknownReason("faults", "no read ever succeeded (41 were tried)"): [3],
        UnknownReason("stats", "no cas ever succeeded (41 were tried)"): [4, 1],
    }
    summary: Any = Campaign(
        plan=QUIET, seeds=10, store=Path(), unknown_reasons=unknown_reasons
    ).to_value()
    assert summary["unknown_reasons"] == [
        {
            "checker": "stats",
            "reason": "no read ever succeeded (52 were tried)",
            "seeds": [2, 7, 9],
        },
        {"checker": "stats", "reason": "no cas ever succeeded (41 were tried)", "seeds": [1, 4]},
        {"checker": "faults", "reason": "no read ever succeeded (41 were tried)", "seeds": [3]},
    ]


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_stop_on_violation_in_a_campaign(tmp_path: Path) -> None:
    words = shlex.split("--bug stale-read --cluster sim --test-count 2 --seed 1")
    done = run_cli("run", *words, "--stop-on-violation", "--store", str(tmp_path))
    assert done.returncode == 1, done.stderr
    assert "2 of 2 seeds: 2 invalid" in done.stdout
    (repeated,) = {line for line in done.stdout.splitlines() if line.startswith("again")}
    assert "--stop-on-violation" in repeated
    stored = [json.loads(path.read_text()) for path in tmp_path.glob("*/*/result.json")]
    assert [result["interrupted"] for result in stored] == [True, True]


def test_stop_on_violation_is_refused_without_a_suitable_checker(tmp_path: Path) -> None:
    words = [*QUIET_WORDS, "--test-count", "2", "--stop-on-violation", "--store", str(tmp_path)]
    done = run_cli("run", *words, "--system", "store", "--workload", "quorum-register")
    assert done.returncode == 254
    assert "needs the checker linearizable" in done.stderr
    assert len(done.stderr.splitlines()) == 1


@pytest.mark.parametrize(
    ("words", "lacks"),
    [
        (["--cluster", "sim"], "--test-count"),
        (["--cluster", "embedded"], "--test-count"),
    ],
)
def test_workers_without_several_runs_are_refused_with_advice(
    words: Sequence[str], lacks: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command(["run", "--system", "raft", "--workers", "2", *words]) == 254
    assert capsys.readouterr().err.endswith(f"add {lacks}\n")


@pytest.mark.parametrize("store", ["afile", "/proc/x"])
def test_an_unusable_store_is_reported_before_the_first_seed(tmp_path: Path, store: str) -> None:
    (tmp_path / "afile").touch()
    words = [*QUIET_WORDS, "--store", str(tmp_path / store)]
    once, often = run_cli("run", *words), run_cli("run", *words, "--test-count", "2")
    assert once.returncode == often.returncode == 254
    assert often.stderr == once.stderr
    assert often.stdout == ""


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_totals_are_shown_if_the_summary_cannot_be_stored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(*_: object) -> Path:
        raise StoreError("cannot write the summary: No space left on device")

    monkeypatch.setattr(SummaryFile, "write", refuse)
    words = ["run", *QUIET_WORDS, "--test-count", "2", "--store", str(tmp_path)]
    assert run_command(words) == 255
    out, err = capsys.readouterr()
    assert "2 of 2 seeds: 2 valid" in out
    assert err == "splitbrain: cannot write the summary: No space left on device\n"


@contextlib.contextmanager
def begun(*words: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(
        [SPLITBRAIN, "run", *QUIET_WORDS, "--test-count", "10000", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as running:
        try:
            yield running
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(running.pid, signal.SIGKILL)


@pytest.mark.slow("other cases in CI take all its branches")
def test_ctrl_c_ends_a_campaign_and_keeps_its_results(tmp_path: Path) -> None:
    with begun("--store", str(tmp_path), "--json") as running:
        assert running.stdout is not None
        first = running.stdout.readline()
        os.killpg(running.pid, signal.SIGINT)
        out, err = running.communicate(timeout=60)
    assert running.returncode == 2, (out[-500:], err[-2000:])
    assert json.loads(first)["verdict"] == "valid"
    (summary,) = tmp_path.glob("*/seeds-*.json")
    assert json.loads(summary.read_text())["summary"]["interrupted"] is True
    assert err == ""


@pytest.mark.slow("other cases in CI take all its branches")
def test_ctrl_c_while_workers_start_prints_no_traceback(tmp_path: Path) -> None:
    with begun("--store", str(tmp_path)) as running:
        deadline = time.monotonic() + 60
        while not workers_of(running.pid):
            assert time.monotonic() < deadline
            time.sleep(0.001)
        os.killpg(running.pid, signal.SIGINT)
        out, err = running.communicate(timeout=60)
    assert (running.returncode, err) == (2, ""), out
    assert out.count("stopping: waiting for the current runs; Ctrl-C again") == 1
    assert "of 10,000 seeds, interrupted: " in out


@pytest.mark.thorough
def test_second_ctrl_c_aborts_the_current_runs(tmp_path: Path) -> None:
    def press(campaign: Campaign) -> None:
        assert not campaign.runs, "the run was to take for ever"
        os.kill(os.getpid(), signal.SIGINT)

    endless = replace(QUIET, time_limit_s=100_000.0, rate_hz=1000.0)
    said_lines: list[str] = []
    ended = simulate_seeds(
        endless, 5, store=tmp_path, watch=press, say=said_lines.append, workers=2
    )
    assert ended.interrupted
    assert len(said_lines) <= 1  # the second may come before anybody looks
    assert (ended.run_results, ended.error) == ([], None)
    assert ended.summary_path is not None
    assert multiprocessing.active_children() == []


def workers_of(pid: int) -> list[str]:
    """Return the command lines of the simulator's workers."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    found = []
    for child in children:
        with contextlib.suppress(OSError):
            found.append(Path(f"/proc/{child}/cmdline").read_text())
    return [line for line in found if "spawn_main" in line]


@pytest.mark.thorough
def test_messages_are_recorded_on_request(tmp_path: Path) -> None:
    from splitbrain.engine.store.run_directory import find_run, load_run
    from splitbrain.formats.checking.check import show_path

    done = run_cli("run", *QUIET_WORDS, "--messages", "--seed", "3", "--store", str(tmp_path))
    assert done.returncode == 0, done.stderr
    run = load_run(find_run(tmp_path, None))
    messages = run.evidence.messages
    assert messages
    assert {"append", "append-reply", "request", "reply"} <= {item.kind for item in messages}
    assert [item.number for item in messages] == list(range(len(messages)))
    for item in messages:
        assert (item.arrived_ns is not None) == item.fate.startswith("delivered")
        assert item.arrived_ns is None or item.arrived_ns > item.sent_ns
    assert show_path(run.path).status is Status.VALID
