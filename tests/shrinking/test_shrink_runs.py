"""Test shrinking of simulated runs."""

import functools
import io
import itertools
import json
import os
import signal
import time
from dataclasses import replace

import pytest
from rich.console import Console

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.run import Plan
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.terminal.shrunk import show_shrunk, shrunk_as_json
from splitbrain.engine.store.needs_file import read_needs
from splitbrain.engine.store.run_directory import create_run, load_run
from splitbrain.runs.execute import execute
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.plan_edits import at_recorded_times, with_faults, with_fixed_targets
from splitbrain.shrinking.stored_run import shrink

FAULTS, OPERATIONS = 3, 8
MORE_OPERATIONS = {"no-failover": 12}
"""With fewer successes and failures, the chance of such an outage is above `UNUSUAL_CHANCE`."""


def failing(name, store, seed=0, **changes):
    bug = catalog.bug(name)
    plan = replace(catalog.plan_of_bug(bug, seed=seed, cluster="sim"), **changes)
    result = execute(plan, store=store, monitor=NullMonitor())
    assert bug.anomaly in [item.name for item in result.verdicts[bug.checker].anomalies]
    return bug, result


def require_small(bug, result, store):
    found = shrink(result.path, store=store, monitor=NullMonitor(), time_limit_s=1200)
    assert (found.checker, found.anomaly) == (bug.checker, bug.anomaly)
    names = [item.name for item in found.result.verdicts[bug.checker].anomalies]
    assert bug.anomaly in names
    assert len(found.result.schedule) <= max(FAULTS, len(bug.schedule))
    assert len(found.result.evidence.history) <= MORE_OPERATIONS.get(bug.anomaly, OPERATIONS)
    repeated = simulate(load_run(found.result.path).plan)
    assert repeated.trace_hash == found.result.trace_hash is not None
    return found


@pytest.mark.thorough
def test_a_bug_shrinks_and_its_case_repeats_exactly(tmp_path, capsys):
    bug, result = failing("forgotten-vote", tmp_path)
    found = require_small(bug, result, tmp_path)
    assert found.is_minimal
    assert load_run(found.result.path).plan == found.result.plan
    replay = ["run", "--replay", str(found.result.path), "--store", str(tmp_path), "--json"]
    assert run_command(replay) == 1
    repeated = json.loads(capsys.readouterr().out)
    hashes = {
        json.loads((load_run(path).path / "result.json").read_text())["trace_hash"]
        for path in (found.result.path, tmp_path / "latest")
    }
    assert len(hashes) == 1
    assert bug.anomaly in [item["name"] for item in repeated["checkers"][bug.checker]["anomalies"]]


@pytest.fixture(scope="module")
def correct(tmp_path_factory):
    """The stored plan of a valid run with partitions and kills, and its result."""
    store = tmp_path_factory.mktemp("correct")
    words = "run --cluster sim --nemesis partition,kill --nodes 3 --rate 20 --seed 1"
    assert run_command([*words.split(), "--store", str(store)]) == 0
    plan = load_run(store / "latest").plan
    return plan, simulate(plan)


@pytest.mark.thorough
@pytest.mark.parametrize("kept", [(), ("partition",)])
def test_a_correct_system_is_valid_without_the_kinds_that_were_removed(correct, kept):
    plan, result = correct
    faults = at_recorded_times(result.schedule, result.evidence)
    left = with_fixed_targets([it for it in faults if it.kind in kept], result.evidence)
    assert simulate(with_faults(plan, left)).status == "valid"


def pressing(call):
    """Return a clock that sends SIGINT when it is read for the `call`th time."""
    looks = itertools.count(1)

    def now():
        if next(looks) == call:
            os.kill(os.getpid(), signal.SIGINT)
        return time.monotonic()

    return now


def leaping(seconds):
    """Return a clock that is this many seconds ahead from its second reading on."""
    looks = itertools.count(1)

    def now():
        return time.monotonic() + (seconds if next(looks) > 1 else 0)

    return now


@pytest.mark.slow("other cases in CI take all its branches", but=["100-True"])
@pytest.mark.parametrize(("seconds", "is_minimal"), [(100, True), (1000, False)])
def test_time_limit_on_a_busy_machine(seconds, is_minimal, tmp_path):
    _, result = failing("stale-read", tmp_path, rate_hz=30.0)
    found = shrink(result.path, store=tmp_path, monitor=NullMonitor(), now=leaping(seconds))
    assert found.is_minimal is is_minimal


@pytest.mark.thorough
def test_ctrl_c_keeps_the_smallest_run_so_far(tmp_path):
    bug, result = failing("stale-read", tmp_path, rate_hz=30.0)
    found = shrink(result.path, store=tmp_path, monitor=NullMonitor(), now=pressing(12))
    assert found.interrupted
    assert read_needs(found.result.path).origin is None  # so `new test` does not settle for it
    assert not found.is_minimal
    assert found.runs < 15
    assert found.operations[1] < found.operations[0]
    kept = load_run(found.result.path)
    assert bug.anomaly in json.dumps(kept.result)
    console = Console(file=io.StringIO(), width=200)
    show_shrunk(console, found)
    assert "interrupted: this is the smallest run found until then" in console.file.getvalue()
    assert shrunk_as_json(found)["shrunk"]["interrupted"] is True


@pytest.mark.thorough
def test_ctrl_c_before_the_first_result_is_an_interruption(tmp_path, capsys, monkeypatch):
    _, result = failing("stale-read", tmp_path, rate_hz=30.0)
    pressed = functools.partial(shrink, now=pressing(2))
    monkeypatch.setattr("splitbrain.shrinking.stored_run.shrink", pressed)
    assert run_command(["shrink", str(result.path), "--store", str(tmp_path)]) == 2
    printed = capsys.readouterr().err
    assert printed == "splitbrain: interrupted before anything smaller was found\n"
    assert (tmp_path / "latest").resolve() == result.path


def refused(path, store, capsys):
    """Return the error message for a run that cannot be shrunk."""
    assert run_command(["shrink", str(path), "--store", str(store)]) == 254
    (printed,) = capsys.readouterr().err.splitlines()
    return printed


@pytest.fixture
def short(tmp_path):
    """Return a short run that is valid."""
    plan = replace(
        catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim"),
        options={}, bug=None, schedule=None, time_limit_s=0.5,
    )  # fmt: skip
    return execute(plan, store=tmp_path, monitor=NullMonitor()).path


@pytest.mark.thorough
def test_a_valid_run_cannot_be_shrunk(short, tmp_path, capsys):
    assert "nothing to shrink" in refused(short, tmp_path, capsys)


@pytest.mark.thorough
def test_run_with_a_harness_failure_is_refused(short, tmp_path, capsys):
    file = short / "result.json"
    result = json.loads(file.read_text())
    lost = {"name": "lost", "explanation": "it is gone", "operations": [], "evidence": []}
    result["verdicts"]["linearizable"] |= {"status": "invalid", "anomalies": [lost]}
    file.write_text(json.dumps({**result, "status": "invalid", "failure": "n1 did not start"}))
    printed = refused(short, tmp_path, capsys)
    assert f"{short} itself failed, and so cannot be shrunk: n1 did not start" in printed


@pytest.mark.thorough
def test_run_without_a_result_file_is_refused(short, tmp_path, capsys):
    (short / "result.json").unlink()
    printed = refused(short, tmp_path, capsys)
    assert f"{short}/result.json is missing" in printed
    assert f"splitbrain check {short}" in printed


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_run_that_does_not_fail_again_is_reported(tmp_path, capsys):
    _, result = failing("stale-read", tmp_path)
    plan = json.loads((result.path / "plan.json").read_text())
    plan |= {"options": {}, "bug": None}
    (result.path / "plan.json").write_text(json.dumps(plan))
    assert run_command(["shrink", str(result.path), "--store", str(tmp_path)]) == 254
    assert "does not fail again with stale-read" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("option", "name"),
    [("system", "store"), ("workload", "register"), ("nemesis", "kill"), ("bug", "stale-read")],
)
def test_replay_refuses_options_of_the_stored_run(option, name, tmp_path, capsys):
    run = create_run(tmp_path, Plan(system="raft", workload="register", cluster="sim"))
    run.create_journal().close()
    assert run_command(["run", "--replay", str(run.path), f"--{option}", name]) == 254
    assert f"leave out --{option}" in capsys.readouterr().err


@pytest.mark.slow("CI shrinks one planted bug, and repeats its case")
@pytest.mark.parametrize("bug", catalog.bugs(), ids=lambda bug: f"{bug.system}-{bug.name}")
def test_every_planted_bug_shrinks(bug, tmp_path):
    _, result = failing(bug.name, tmp_path)
    require_small(bug, result, tmp_path)


@pytest.mark.slow("CI shrinks one planted bug, and repeats its case")
@pytest.mark.parametrize(
    ("name", "seed"), [("no-write-back", 2), ("no-write-back", 3), ("arbitrary-repair", 1)]
)
def test_bug_with_clients_that_change_nodes_shrinks(name, seed, tmp_path):
    bug, result = failing(name, tmp_path, seed)
    require_small(bug, result, tmp_path)


@pytest.mark.embedded
def test_a_shrunk_run_is_tried_on_embedded_hosts(tmp_path, capsys):
    _, result = failing("stale-read", tmp_path)
    options = ["--try-embedded", "1", "--time-limit", "2", "--store", str(tmp_path), "--json"]
    assert run_command(["shrink", str(result.path), *options]) == 1
    (has_failed,) = json.loads(capsys.readouterr().out)["shrunk"]["embedded"]
    assert load_run(tmp_path / "latest").plan.cluster == "embedded"
    verdicts = json.loads((tmp_path / "latest/result.json").read_text())["verdicts"]
    assert has_failed == ("stale-read" in str(verdicts["linearizable"]))
