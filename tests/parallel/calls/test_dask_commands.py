"""The commands that deal, with a Dask cluster that has neither their disk nor their plug-ins."""

import json
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from dask_programs import Programs, dask_programs
from executor_functions import wait_until
from forked_python import run_module

pytestmark = pytest.mark.thorough

PYTHON = Path(sys.executable)
OWN_CHECKER = """
from beside import VERDICT


class Own:
    name = "own"
    needs = frozenset()

    def check(self, evidence):
        return VERDICT
"""
BESIDE = """
from splitbrain.core.verdict import Anomaly, invalid

VERDICT = invalid([Anomaly(name="too-good", explanation="nothing is")])
"""
HISTORY = """\
{:type :invoke, :f :write, :value 1, :process 0, :time 1}
{:type :ok, :f :write, :value 1, :process 0, :time 2}
{:type :invoke, :f :read, :value nil, :process 1, :time 3}
{:type :ok, :f :read, :value %s, :process 1, :time 4}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Programs]:
    with dask_programs(tmp_path_factory.mktemp("dask")) as programs:
        programs.begin_worker("--nthreads", "2", "--no-nanny")
        yield programs


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A working directory with a plug-in that imports what lies beside it."""
    (tmp_path / "own.py").write_text(OWN_CHECKER)
    (tmp_path / "beside.py").write_text(BESIDE)
    return tmp_path


def splitbrain(words: str, project: Path) -> subprocess.CompletedProcess[str]:
    command = [PYTHON.with_name("splitbrain"), *shlex.split(words)]
    return subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=300)


def splitbrain_alone(words: str, project: Path) -> subprocess.CompletedProcess[str]:
    """Run a command that needs no workers."""
    return run_module("splitbrain", *shlex.split(words), cwd=project)


def reported(done: subprocess.CompletedProcess[str]) -> list[dict[str, Any]]:
    return [json.loads(line) for line in done.stdout.splitlines()]


def trace_hash(run: Path) -> str:
    value: str = json.loads((run / "result.json").read_text())["trace_hash"]
    return value


def test_seeds_come_out_as_on_this_machine_and_failures_are_stored_here(
    cluster: Programs, project: Path
) -> None:
    words = (
        "run --cluster sim --nodes 3 --nemesis none --time-limit 1 --seed 5 --test-count 2 --json"
    )
    there = splitbrain_alone(f"{words} --checker own.py:Own --dask {cluster.address}", project)
    here = splitbrain(f"{words} --checker own.py:Own --workers 1 --store here", project)
    assert (there.returncode, there.stderr) == (1, "")
    hashes = [
        {trace_hash(project / run["path"]) for run in reported(done)} for done in (there, here)
    ]
    assert hashes[0] == hashes[1]
    assert len(hashes[0]) == 2
    again = splitbrain_alone(
        f"check {reported(there)[0]['path']} --checker own.py:Own --json", project
    )
    assert reported(again)[0]["checkers"]["own"]["verdict"] == "invalid"


@pytest.mark.slow("CI has seeds on Dask, and hunts with local workers")
def test_a_hunt_stores_here_what_it_finds_there(cluster: Programs, project: Path) -> None:
    bug = "--system raft --option 'bugs=[\"early-apply\"]' --workload register --nemesis kill"
    words = f"hunt {bug} --nodes 3 --time-limit 3 --seed 1 --fail-fast --for 4m --json"
    done = splitbrain(f"{words} --dask {cluster.address}", project)
    assert done.returncode == 1, (done.stdout, done.stderr)
    failure = reported(done)[0]["failures"][0]  # runs beside the first may fail in another way
    assert failure["shrunk"], failure
    (stored,) = failure["stored"].values()
    assert splitbrain(f"run --replay {stored}", project).returncode == 1
    assert list((project / "store" / "known").glob("raft-register-*.json"))


@pytest.mark.slow("CI has seeds on Dask, and the gate with local workers")
def test_the_gate_deals_its_runs_to_a_cluster(cluster: Programs, project: Path) -> None:
    words = "-m splitbrain.gate --embedded 0 --only stale-read --bugs 3 --drawn 0 --partly embedded"
    command = [PYTHON, *words.split(), "--dask", cluster.address]
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, (done.stdout, done.stderr)
    assert "3/3" in done.stdout


@pytest.mark.parametrize("whom", ["--workers 2", "--dask"])
def test_many_paths_are_judged_as_one_by_one(cluster: Programs, project: Path, whom: str) -> None:
    (project / "sub").mkdir()
    for number, read in enumerate(["1", "nil", "2", "1", "]"]):
        (project / "sub" / f"{number}.edn").write_text(HISTORY % read)
    words = f"check {' '.join(f'sub/{number}.edn' for number in range(6))} --minimize --json"
    alone = splitbrain_alone(words, project)
    kept = {file.name: file.read_bytes() for file in (project / "sub").glob("*.minimal.*")}
    assert kept
    for name in kept:
        (project / "sub" / name).unlink()
    words += f" {whom} {cluster.address}" if whom == "--dask" else f" {whom}"
    done = splitbrain(words, project)
    assert sorted(done.stdout.splitlines()) == sorted(alone.stdout.splitlines())
    assert sorted(done.stderr.splitlines()) == sorted(alone.stderr.splitlines())
    assert done.returncode == alone.returncode
    again = {file.name: file.read_bytes() for file in (project / "sub").glob("*.minimal.*")}
    assert again == kept


def test_a_path_that_workers_would_call_otherwise_is_refused(
    cluster: Programs, project: Path
) -> None:
    (project / "a.edn").write_text(HISTORY % "1")
    done = splitbrain(f"check {project}/a.edn --dask {cluster.address}", project)
    assert done.returncode == 254
    assert "use a path relative to the working directory" in done.stderr


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_client_that_is_killed_loses_nothing_that_was_found(
    cluster: Programs, project: Path
) -> None:
    words = (
        f"run --bug stale-read --cluster sim --seed 1 --test-count 5000 --dask {cluster.address}"
    )

    def failures() -> list[Any]:
        """Give what the summary says by now; the first may be written before any is found."""
        files = project.glob("store/*/seeds-*.json")
        return [
            one for file in files for one in json.loads(file.read_text())["summary"]["failures"]
        ]

    command = [PYTHON.with_name("splitbrain"), *shlex.split(words), "--json"]
    with (
        (project / "out").open("wb") as out,
        subprocess.Popen(command, cwd=project, stdout=out, stderr=out) as client,
    ):
        try:
            wait_until(lambda: bool(failures()))
        finally:
            client.kill()
    assert failures()[0]["seeds"]
