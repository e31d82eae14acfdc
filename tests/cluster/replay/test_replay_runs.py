"""Runs of a real database in an emulated machine: equal seeds give equal journals."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from short_hunt import assert_found, short_hunt

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.journal import FaultState
from splitbrain.core.operation import Operation
from splitbrain.core.run import RunResult
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan


def _run(store: Path, seed: int, *faults: Fault) -> RunResult:
    options = PlanOptions(
        cluster="replay",
        system="redis",
        nemeses=("kill",),
        node_count=3,
        time_limit_s=5,
        rate_hz=20,
        seed=seed,
        schedule=Schedule(faults) if faults else None,
    )
    result = execute(make_plan(options), store=store, monitor=NullMonitor())
    assert result.failure is None
    return result


@pytest.mark.slow("CI compares runs up to their branch, and repeats one of them")
@pytest.mark.replay
@pytest.mark.timeout(1800)
def test_equal_seeds_give_equal_runs_here_and_elsewhere(tmp_path, monkeypatch):
    first, again, other = (_run(tmp_path, seed) for seed in (1, 1, 2))
    assert first.trace_hash is not None
    journals = [Path(run.path, "journal").read_bytes() for run in (first, again, other)]
    assert journals[0] == journals[1]
    assert first.trace_hash == again.trace_hash
    assert journals[0] != journals[2]
    _travels(first, tmp_path, monkeypatch)


def _command(*words: object) -> subprocess.CompletedProcess[str]:
    argv = (Path(sys.executable).with_name("splitbrain"), *map(str, words))
    return subprocess.run(argv, input="", capture_output=True, text=True, check=False)


def _travels(run: RunResult, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Repeat a run from a file with an empty cache, and enter that repetition at 0.5 s."""
    file, store = folder / "failure.tar", folder / "elsewhere"
    assert "Debian packages" in _command("export", run.path, "--with-machine", "--to", file).stdout
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
    again = _command("run", "--replay", file, "--trust", "--json", "--store", store)
    assert json.loads(again.stdout)["trace_hash"] == run.trace_hash
    look = "hostname; ps -o state= -C redis-server; command -v gdb"
    inside = _command("shell", "n2", "--run", store / "latest", "--at", "0.5s", look)
    assert inside.stdout.split() == ["n2", "T", "T", "/usr/bin/gdb"]
    assert "so far it is the same run" in inside.stderr


@pytest.mark.slow("CI has hunts on other clusters, and runs in the emulator")
@pytest.mark.replay
@pytest.mark.timeout(1200)
def test_a_hunt_reports_its_finding(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    hunt = _command("hunt", "--cluster=replay", "--system=redis", "--nodes=3", *short_hunt())
    assert hunt.returncode == 1, hunt.stdout + hunt.stderr
    assert_found(hunt.stdout)


def _before_branch(run: RunResult) -> list[Operation]:
    """Return the operations that ended before the machine was saved."""
    events = [event for _, event in run.evidence.faults or () if event.kind == "branch"]
    saved_ns = min(event.time_ns for event in events if event.state is FaultState.INJECTING)
    return [item for item in run.evidence.history or () if (item.end_ns or saved_ns) < saved_ns]


@pytest.mark.replay
@pytest.mark.timeout(1200)
def test_runs_continue_from_a_branch_with_faults_of_their_own(tmp_path: Path):
    branch = Fault(id="rare", kind="branch", start=At(1.0))
    one, other = (_run(tmp_path, seed, branch) for seed in (1, 2))
    before = _before_branch(one)
    assert len(before) > 5
    assert before == _before_branch(other)
    assert one.trace_hash != other.trace_hash
    early = _command("shell", "n1", "--run", one.path, "--at", "0.2s", "true").stderr
    assert re.search(r"stopped at (199|200) ms, with all processes; so far it is the same", early)
    for result, seed in ((one, 1), (other, 2)):
        assert result.schedule is not None
        kinds = [fault.kind for fault in result.schedule]
        assert kinds[0] == "branch"
        assert set(kinds[1:]) == {"kill"}
        events = [event for _, event in result.evidence.faults or () if event.kind == "branch"]
        assert {"seed": seed} in [event.proof for event in events]
