"""`hunt --attach` on SSH hosts with a service that runs already."""

import json
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.inventory.attached import AttachedInventory
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import OLD_DATA
from splitbrain.core.exit_code import INVALID, UNKNOWN, VALID
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.store.run_directory import load_run
from splitbrain.runs.hosts.node_data import copy_node_data
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.planner import Planner

TOKENS = Path(__file__).parents[1] / "testdata" / "plugins" / "tokens.py"
START = "setsid /opt/kv-server 8000 >/dev/null 2>&1 </dev/null &"
# The fault of a user that its healing does not undo.
WRECK = """
class Wreck:
    kind = "wreck"

    def unavailable(self, testbed):
        return None

    def inject(self, testbed, resolved):
        testbed.host("n1").run(["pkill", "-9", "-f", "kv-serve[r] 8000"], check=False)
        return "ended"

    def heal(self, testbed, injection):
        pass
"""
IMPATIENT = """
from kv import Kv


class Impatient(Kv):
    facts = {"recovery_bound_s": 2.0, "failover_s": 0.5}
"""


def attached(tmp_path, faults, system="etcd", **more):
    hosts = "".join(f'[nodes.n{n}]\naddress = "127.0.0.{n}"\n' for n in (1, 2, 3))
    file = tmp_path / "hosts.toml"
    file.write_text(f"faults = {json.dumps(faults)}\n{hosts}")
    return PlanOptions(cluster=str(file), system=system, cluster_options={"attach": True}, **more)


@pytest.fixture
def no_logins(monkeypatch):
    monkeypatch.setattr("splitbrain.cluster.inventory.cluster.require_logins", lambda _: None)


@pytest.mark.thorough
@pytest.mark.usefixtures("no_logins")
def test_only_faults_that_are_allowed_work_and_leave_no_damage_are_planned(tmp_path):
    warnings = []
    options = attached(tmp_path, ["pause", "kill", "clock", "file-crash"])
    plans = make_base_plans(options, ["register"], warnings.append)
    planner = Planner(plans, tmp_path)
    planned = [planner.choose_plan(seed) for seed in range(4)]
    kinds = {step.kind for plan in planned for one in plan.scenarios for step in one.injects}
    assert kinds == {"pause"}  # the inventory has no `start`, which `kill` needs
    assert {(plan.node_count, len(plan.options)) for plan in planned} == {(3, 0)}
    assert warnings[0].startswith("clock, file-crash may leave damage")
    named = attached(tmp_path, ["pause", "clock"], nemeses=("clock",))
    assert make_base_plans(named, ["register"])[0].nemeses == ("clock",)


@pytest.mark.usefixtures("no_logins")
def test_a_workload_without_keys_is_refused(tmp_path):
    with pytest.raises(UsageError, match="'bank' has no keys"):
        make_base_plans(attached(tmp_path, ["pause"], system="postgres"), ["register", "bank"])


@pytest.mark.usefixtures("no_logins")
def test_runs_of_an_own_workload_record_that_data_is_reused(tmp_path):
    plans = make_base_plans(attached(tmp_path, ["pause"]), ["register", f"{TOKENS}:FourKeys"])
    assert [OLD_DATA in prepare(plan).experiment.facts for plan in plans] == [False, True]


@pytest.fixture
def hunt(foreign, tmp_path, monkeypatch, capsys):
    """Start a service on one host; return a function that hunts it."""
    monkeypatch.chdir(tmp_path)
    assert run_command(["new", "system", "kv"]) == VALID
    Path("wreck.py").write_text(WRECK)
    Path("impatient.py").write_text(IMPATIENT)
    host = foreign.cluster.host("n1")
    host.put(Path("kv_server.py").read_bytes(), "/opt/kv-server", mode=0o755)
    host.run(
        ["sh", "-c", f"{START} until grep -q ':1F40 .* 0A ' /proc/net/tcp; do sleep 0.1; done"]
    )
    file = Path(foreign.file("service", nodes={"n1": {}}))
    file.write_text(f'faults = ["pause", "wreck"]\n{file.read_text()}')

    def go(*more):
        capsys.readouterr()
        given = ("--cluster", str(file), "--system", "impatient.py:Impatient", "--rate", "50")
        code = run_command(["hunt", "--attach", *given, "--workload", "register", *more, "--json"])
        return code, json.loads(capsys.readouterr().out)

    yield go
    host.run(["pkill", "-9", "-f", "kv-serve[r] 8000"], check=False)
    assert foreign.remains() == {}


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_each_run_has_new_keys_and_the_service_stays(hunt, foreign, monkeypatch):
    monkeypatch.setattr(
        "splitbrain.search.hunt.hunt.Hunt._find_end_reason",
        lambda hunt: "enough" if hunt.runs == 2 else None,
    )
    before = foreign.cluster.host("n1").run(["pgrep", "-f", "kv-serve[r] 8000"]).stdout
    _, summary = hunt("--time-limit", "2", "--no-shrink")
    assert summary["ended"] == "enough"
    runs = {file.parent.resolve() for file in Path("store").glob("*/*/result.json")}
    first, second = ({item.key for item in load_run(run).evidence.history} for run in runs)
    assert first
    assert first.isdisjoint(second)
    assert foreign.cluster.host("n1").run(["pgrep", "-f", "kv-serve[r] 8000"]).stdout == before


@pytest.mark.embedded
def test_a_hunt_stops_if_the_service_does_not_recover(hunt):
    code, summary = hunt("--nemesis", "wreck.py", "--time-limit", "3", "--for", "10m")
    assert code in (INVALID, UNKNOWN)
    assert (summary["ended"], summary["runs"]) == ("the service did not recover", 1)
    state = summary["doubts"][-1]
    assert "on n1 has exited and stays down" in state
    assert "all faults are healed" in state
    (run,) = {file.parent.resolve() for file in Path("store").glob("*-register/*/result.json")}
    assert run.name in state


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_run_says_why_it_has_kept_no_data_files_of_a_service(foreign, tmp_path):
    cluster = AttachedInventory(foreign.file("no-data", nodes={"n1": {}}))
    specs = {"n1": [DaemonSpec(name="kv", argv=(), ready_port=8000)]}
    try:
        cluster.up()
        (note,) = copy_node_data(cluster, specs, tmp_path, limit_mb=1, age_s=60)
    finally:
        cluster.down()
    assert "add `data_dirs=" in note
