"""Test the command `hunt`."""

import json
import re
from itertools import product

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import BAD_USAGE, INVALID, VALID
from splitbrain.core.findings import Symptom
from splitbrain.core.run import DRAWINGS, Plan
from splitbrain.engine.findings.earlier import (
    EarlierFinding,
    locate_known_folder,
    write_earlier_finding,
)
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import choose_plan_for_seed, make_base_plans
from splitbrain.search.hunt.supported_workloads import supported_workloads

SMALL = ("--cluster", "sim", "--nodes", "3", "--time-limit", "4", "--rate", "40")


@pytest.fixture
def carry_out(tmp_path, capsys):
    """Run a command with a temporary store; return its exit code, output and errors."""

    def carry_out(command, *arguments):
        code = run_command([command, *arguments, "--store", str(tmp_path)])
        printed = capsys.readouterr()
        return code, printed.out, printed.err

    return carry_out


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("count", [1, 2, 3, 6, 11])
def test_each_workload_is_combined_with_each_drawing_strategy(count):
    workloads = supported_workloads("raft", "sim")[:count]
    plans = [Plan(system="raft", workload=name, cluster="sim") for name in workloads]
    seeds = range(8, 8 + len(DRAWINGS) * count)
    drawn = {
        (plan.workload, plan.drawing) for plan in (choose_plan_for_seed(plans, s) for s in seeds)
    }
    assert len(drawn) == len(DRAWINGS) * count
    assert drawn == {*product(workloads, DRAWINGS)}


@pytest.mark.thorough
def test_a_hunt_without_an_emulated_machine_announces_none(carry_out):
    short = ("--workload", "register", "--seed", "1", "--workers", "1", "--for", "0.001")
    _, reported, _ = carry_out("hunt", *SMALL, *short)
    assert "hunting raft on sim" in reported.splitlines()


@pytest.mark.thorough
def test_hunt_finds_a_planted_bug_and_its_run_can_be_replayed(carry_out):
    requested = (
        "--system",
        "raft",
        "--workload",
        "register",
        "--nemesis",
        "kill",
        "--checker",
        "raft",
    )
    planted = ("--option", 'bugs=["early-apply"]', "--seed", "1", "--fail-fast")
    code, reported, _ = carry_out("hunt", *SMALL, *requested, *planted, "--json")
    assert code == INVALID, reported
    summary = json.loads(reported)
    failure = summary["failures"][0]  # runs beside the first may fail in another way
    assert summary["ended"] == "something failed"
    assert failure["checker"] == "raft"
    before, after = failure["shrunk"]["faults"]
    assert after <= before
    (stored,) = failure["stored"].values()
    code, _, _ = carry_out("run", "--replay", stored)
    assert code == INVALID
    _, reported, _ = carry_out("hunt", *SMALL, *requested, "--known", "--for", "0.001", "--json")
    repeated = json.loads(reported)["failures"]
    assert repeated
    assert all(one["known"] for one in repeated)
    repaired = ("--option", "bugs=[]", "--known", "--for", "0.001")
    code, reported, _ = carry_out("hunt", *SMALL, *requested, *repaired)
    assert code == VALID, reported
    assert "gone: not seen in 3 runs" in " ".join(reported.split())


@pytest.mark.thorough
def test_workloads_that_check_what_is_not_promised_are_left_out_unless_named():
    options = PlanOptions(cluster="embedded", system="nats")
    workloads = {plan.workload for plan in make_base_plans(options)}
    assert "set" in workloads
    assert "sessions" not in workloads
    warnings = []
    assert len(make_base_plans(options, ["set", "sessions"], warnings.append)) == 2
    assert ["does not promise" in line for line in warnings] == [True]


@pytest.mark.thorough
def test_known_failure_with_programs_of_its_own_needs_trust(carry_out, tmp_path):
    plan = Plan(system="raft", workload="register", cluster="sim", home="/opt/other")
    symptom = Symptom("linearizable", "stale-read")
    write_earlier_finding(
        EarlierFinding(
            file=locate_known_folder(tmp_path) / "stale.json", symptom=symptom, plan=plan
        )
    )
    code, _, printed = carry_out("hunt", *SMALL, "--known", "--for", "1s")
    assert code == BAD_USAGE
    assert str(locate_known_folder(tmp_path)) in printed
    assert "uses /opt/other" in printed


@pytest.mark.slow("other cases in CI take all its branches")
def test_unreached_goals_are_printed(carry_out):
    requested = ("--system", "raft", "--workload", "register", "--nemesis", "none", "--for", "1s")
    code, reported, _ = carry_out("hunt", *SMALL, *requested, "--goal", '{"event": "never-traced"}')
    assert code == VALID, reported
    assert "time is up" in reported
    assert re.search(r"[0-9,]+ operations . 0 faults", reported)
    assert "no run reached: " in reported
    assert "never-traced" in reported


@pytest.mark.thorough(after=6)
@pytest.mark.parametrize(
    ("given", "message"),
    [
        (("--for", "soon"), "is not a duration such as"),
        (("--for", "nan"), "is not a duration such as"),
        (("--for", "inf"), "is not a duration such as"),
        (("--for", "0"), "is not a duration such as"),
        (("--system", "nowhere.py"), "there is no file nowhere.py"),
        (("--system", "redis"), "cannot run in the simulator"),
        (("--goal", "{"), "goal"),
        (("--release", "1.0"), "there are no releases of raft"),
        (("--disk", "ext4"), "--disk is for --cluster embedded"),
        (("--branches", "2"), "needs --cluster replay"),
        (("--workload", "pubsub"), "pubsub"),
    ],
)
def test_invalid_options_are_reported_in_one_line(carry_out, given, message):
    code, _, printed = carry_out("hunt", *SMALL, *given)
    assert code == BAD_USAGE
    assert message in printed
    assert "Traceback" not in printed
