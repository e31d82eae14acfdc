"""Test the pytest cases that `splitbrain new test` writes."""

import re
import runpy
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.effects import Effect
from splitbrain.core.exit_code import BAD_USAGE, INVALID, VALID
from splitbrain.core.fault import After, At, Condition, Fault, Schedule, When
from splitbrain.core.findings import NeededFault, Needs, Symptom, Tally
from splitbrain.core.run import Plan, PlannedOperation
from splitbrain.core.scenario import AwaitFailover, Inject, Scenario, Sleep
from splitbrain.engine.store.needs_file import read_needs
from splitbrain.pytest_plugin import Runner
from splitbrain.shrinking.pytest_case import regression_test


@pytest.fixture(autouse=True)
def in_a_project(tmp_path, monkeypatch):
    (tmp_path / "project/tests").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")


def written(plan, text="lost-write"):
    file = Path("tests/test_it.py")
    needs = Needs((NeededFault(text, Effect.UNKNOWN),), Tally(4, 4), Tally(0, 4))
    source = regression_test(plan, Symptom(text, text, text), needs, file.parent)
    file.write_text(source, encoding="utf-8")
    return str(file)


@pytest.mark.parametrize("text", ["kill", '"""\nraise SystemExit\n"""', "it's \\N{\0 \u202e"])
def test_the_source_makes_the_same_plan_whatever_its_texts(text):
    starts = At(1.5), After(text, healed=True), When(Condition("log", text), 3.0)
    faults = [Fault(id=str(start), kind=text, start=start) for start in starts]
    steps = Inject(text, text, {"same": text}), AwaitFailover(text, 5.0, 1.0), Sleep(0.25)
    plan = Plan(
        system="raft",
        workload="register",
        schedule=Schedule(tuple(faults)),
        scenarios=(Scenario(text, steps, "throughout"),),
        options={text: [text, None, True, {}]},
        operations=(PlannedOperation(phase="main", worker=0, at_ns=1, f=text, key=0),),
    )
    assert runpy.run_path(written(plan, text))["PLAN"] == plan


def test_the_function_is_typed():
    test = runpy.run_path(written(Plan(system="raft", workload="set")))["test_lost_write"]
    assert test.__annotations__ == {"splitbrain": Runner, "return": None}


def test_paths_move_with_the_repository(tmp_path):
    Path("server").touch()
    options = {"program": "./server", "data": "/var/lib"}
    plan = Plan(system="kv.py:Kv", workload="register", home=str(Path.cwd()), options=options)
    file = written(plan)
    moved = shutil.copytree(Path.cwd(), tmp_path / "moved")
    assert runpy.run_path(str(moved / file))["PLAN"] == replace(
        plan,
        system=f"{moved}/kv.py:Kv",
        home=str(moved),
        options={"program": f"{moved}/server", "data": "/var/lib"},
    )


@pytest.mark.parametrize(
    ("given", "anchored"), [(".", ""), (".:db1,db2", ":db1,db2"), ("vms:db1", "/vms:db1")]
)
def test_the_folder_of_a_vagrantfile_is_anchored(given, anchored):
    file = Path(written(Plan(system="raft", workload="set", cluster=f"vagrant:{given}")))
    assert str(Path.cwd()) not in file.read_text()
    assert runpy.run_path(str(file))["PLAN"].cluster == f"vagrant:{Path.cwd()}{anchored}"


def test_passwords_come_from_the_environment(monkeypatch):
    options = {"password": "marlin", "url": "pg://me:marlin@db/x", "argv": ["--token", 4711]}
    fault = Fault(id="f", kind="own", start=At(1), params={"api_key": "tuna"})
    plan = Plan(system="raft", workload="set", options=options, schedule=Schedule((fault,)))
    file = written(plan)
    assert not re.search("marlin|4711|tuna", Path(file).read_text())
    with pytest.raises(AssertionError, match="set the environment variable TEST_PASSWORD"):
        perform(file)
    for suffix, secret in (("", "marlin"), ("_2", "4711"), ("_3", "tuna")):
        monkeypatch.setenv(f"TEST_PASSWORD{suffix}", secret)
    assert runpy.run_path(file)["PLAN"] == plan


def perform(file):
    (test,) = (item for name, item in runpy.run_path(str(file)).items() if name.startswith("test_"))
    test(Runner("embedded", Path("other-store"), seed=1))


@pytest.mark.thorough
def test_the_test_of_a_simulated_run_fails_until_the_bug_is_gone(capsys):
    assert run_command(["run", "--cluster", "sim", "--bug", "stale-read", "--seed", "0"]) == INVALID
    original = str(Path("store/latest").resolve())
    assert run_command(["new", "test", "--anomaly", "G2"]) == BAD_USAGE
    assert "choose one of stale-read" in capsys.readouterr().err
    Path("tests").rmdir()
    assert run_command(["new", "test", "store/latest", "--to", "tests"]) == VALID
    assert "1 of 1 run with" in capsys.readouterr().out
    assert read_needs(Path("store/latest")).needs.without_faults == Tally(0, 1)
    file = Path("tests/test_stale_read.py")
    assert run_command(["new", "test", "--to", str(file)]) == BAD_USAGE
    assert run_command(["new", "test", "--to", "tests"]) == VALID
    assert run_command(["new", "test", original, "--to", "tests"]) == VALID
    assert "shrinking" not in capsys.readouterr().out
    assert Path("tests/test_stale_read_3.py").read_text() == file.read_text()
    assert Path("tests/test_stale_read_2.py").read_text() == file.read_text()
    shutil.rmtree("store")
    with pytest.raises(AssertionError, match="still there: linearizable: stale-read"):
        perform(file)
    file.write_text(file.read_text().replace('["stale-read"]', "[]"))
    perform(file)


@pytest.mark.slow("CI shrinks simulated runs and turns them into tests")
@pytest.mark.embedded
def test_a_run_on_real_nodes_becomes_a_test_of_the_one_fault_that_it_needs():
    assert run_command(["new", "system", "kv"]) == VALID
    server = Path("kv_server.py")
    source = server.read_text()
    server.write_text(source.replace("self.save()", "pass"))
    faults = [
        Fault(id=f"{kind}-{at_s}", kind=kind, start=At(at_s), duration_s=0.5, target="all")
        for at_s, kind in ((1, "pause"), (3, "kill"), (6, "pause"))
    ]
    runner = Runner("embedded", Path("store"), seed=1)
    assert not runner.run(system="kv.py", nodes=1, time_limit=8, schedule=Schedule(faults)).valid
    assert run_command(["new", "test", "--to", "tests/test_it.py", "--workers", "2"]) == VALID
    needs = read_needs(Path("store/latest")).needs
    assert [fault.kind for fault in needs.faults] == ["kill"]
    assert needs.without_faults.failed == 0 < needs.without_faults.runs
    with pytest.raises(AssertionError, match="still there"):
        perform("tests/test_it.py")
    server.write_text(source.replace("Handler.saved_s + 1", "0"))
    perform("tests/test_it.py")
