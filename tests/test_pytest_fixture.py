"""The fixture `splitbrain`, in the simulator: what a suite asks for is what is run."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import Evidence
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.pytest_plugin import Runner

CUT = Schedule((Fault(id="cut", kind="partition", start=At(1.0), target="one", duration_s=2.0),))


@pytest.fixture
def runner(tmp_path: Path) -> Runner:
    return Runner(cluster="sim", store=tmp_path / "store", seed=3)


@pytest.mark.slow("other cases in CI take all its branches", but=["text"])
@pytest.mark.parametrize("form", ["value", "file", "text"])
def test_a_schedule_is_followed_in_whatever_form_it_comes(
    runner: Runner, tmp_path: Path, form: str
) -> None:
    file = tmp_path / "cut.json"
    file.write_text(json.dumps(CUT.to_value()))
    schedule = {"value": CUT, "file": file, "text": str(file)}[form]
    run = runner.run(schedule=schedule, nodes=3, time_limit_s=4.0, rate_hz=50.0)
    assert run.valid, run.explanation
    assert run.result.schedule == CUT
    events = [(event.fault, event.state) for _, event in run.result.evidence.faults or ()]
    assert ("cut", "active") in events
    assert {fault for fault, _ in events} == {"cut"}


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_stored_run_is_a_schedule(runner: Runner) -> None:
    first = runner.run(nemeses=["kill"], time_limit_s=5.0, interval_s=2.0, rate_hz=50.0)
    assert first.result.path is not None
    again = runner.run(schedule=first.result.path, time_limit_s=5.0, rate_hz=50.0, seed=9)
    assert again.result.schedule == first.result.schedule


@pytest.mark.parametrize("form", ["value", "file"])
def test_a_fault_that_can_never_start_fails_the_test_with_one_line(
    runner: Runner, tmp_path: Path, form: str
) -> None:
    file = tmp_path / "cut.json"
    file.write_text(json.dumps(CUT.to_value()))
    with pytest.raises(pytest.fail.Exception, match=r"'cut' .* ends after 0\.5 s") as caught:
        runner.run(schedule=CUT if form == "value" else file, time_limit_s=0.5)
    assert "\n" not in str(caught.value)
    assert not runner.store.exists()


def test_a_schedule_that_is_not_there_fails_the_test_with_one_line(
    runner: Runner, tmp_path: Path
) -> None:
    with pytest.raises(pytest.fail.Exception, match=r"none\.json") as caught:
        runner.run(schedule=tmp_path / "none.json")
    assert "\n" not in str(caught.value)


@pytest.mark.slow("other cases in CI take all its branches", but=["partition, kill"])
@pytest.mark.parametrize("nemeses", ["partition, kill", ["partition", "kill"], ["partition,kill"]])
def test_names_come_as_a_list_or_by_comma(runner: Runner, nemeses: str | list[str]) -> None:
    run = runner.run(nemeses=nemeses, checkers="regular,staleness", time_limit_s=4.0, rate_hz=50.0)
    assert run.result.plan is not None
    assert run.result.plan.nemeses == ("partition", "kill")
    assert {"regular", "staleness"} <= set(run.verdicts)


def test_only_own_hosts_can_be_attached_to(tmp_path: Path) -> None:
    runner = Runner(cluster="sim", store=tmp_path / "store", seed=3, is_attached=True)
    with pytest.raises(pytest.fail.Exception, match=r"attach is for --cluster HOSTS\.toml alone"):
        runner.run()


def test_every_option_of_the_command_is_an_argument() -> None:
    from splitbrain.cli.keywords import options_by_name
    from splitbrain.cli.run import run

    flags = {option.opts[0] for option in run.params} - {"--json", "--verbose"}
    assert {options_by_name(run)[flag[2:].replace("-", "_")].opts[0] for flag in flags} == flags


@pytest.mark.thorough
def test_options_reach_the_run_and_variables_do_not(
    runner: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SPLITBRAIN_NODES", "3")
    junit = tmp_path / "junit.xml"
    run = runner.run(
        nemeses=[],
        time_limit=1,
        operation_timeout_s=0.5,
        messages=True,
        parameters={"consistency": "regular", "cas": 0},
        junit=junit,
    )
    plan = run.result.plan
    assert plan is not None
    assert (plan.nemeses, plan.node_count, plan.operation_timeout_s) == ((), 5, 0.5)
    assert plan.parameters == {"consistency": "regular", "cas": 0}
    assert run.result.evidence.messages
    assert junit.exists()
    assert runner.run(replay=run.result.path).result.trace_hash == run.result.trace_hash


@pytest.mark.thorough
def test_several_runs_give_one_verdict(runner: Runner) -> None:
    run = runner.run(bug="stale-read", test_count=2, workers=1)
    assert [result.plan.seed for result in run.results] == [3, 4]
    assert "stale-read" in run.anomalies
    assert "no faults" not in run.explanation
    assert f"splitbrain show {runner.store}" in run.explanation

    without_evidence = replace(run, result=replace(run.result, evidence=Evidence()))
    assert "no faults" not in without_evidence.explanation


@pytest.mark.slow(
    "other cases in CI take all its branches",
    but=[
        "arguments2-'--nodes': 0 is not a whole number",
        "arguments4-takes a value for release=, not True",
        "arguments5-takes True or False for keep=, not 'no'",
    ],
)
@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        ({"dsik": "ext4"}, "no argument 'dsik'; did you mean disk"),
        ({"disk": "ext4"}, "--disk is for --cluster embedded"),
        ({"nodes": 0}, "'--nodes': 0 is not a whole number"),
        ({"nodes": 2.5}, "'--nodes': 2.5 is not a whole number"),
        ({"release": True}, "takes a value for release=, not True"),
        ({"keep": "no"}, "takes True or False for keep=, not 'no'"),
        ({"release": "1.0"}, "there are no releases of raft"),
        ({"cluster": "embedded", "system": "nothing"}, "there is no system 'nothing'"),
    ],
)
def test_a_wrong_argument_fails_the_test_with_one_line(
    runner: Runner, arguments: dict, line: str
) -> None:
    with pytest.raises(pytest.fail.Exception, match=line) as caught:
        runner.run(**arguments)
    assert "\n" not in str(caught.value)
