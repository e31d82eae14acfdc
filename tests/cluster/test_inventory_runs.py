"""Complete runs on inventory hosts, with every kind of fault."""

import json
import shutil

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

pytestmark = pytest.mark.embedded

KINDS = ("partition", "kill", "pause", "clock")


@pytest.mark.slow("CI has this run on embedded hosts, and all facets with every login")
@pytest.mark.parametrize("login", ["root", "jump-and-password"])
def test_correct_raft_is_valid_under_every_kind_of_fault(foreign, tmp_path, monkeypatch, login):
    monkeypatch.setenv("SESAME", "open sesame")
    hard = {"user": "careful", "sudo": '"password"', "sudo_password_env": '"SESAME"'}
    fields = {} if login == "root" else {**hard, "jump": '"gate"'}
    plan = Plan(
        system="raft",
        workload="register",
        nemeses=KINDS,
        cluster=foreign.file(f"run-{login}", **fields),
        node_count=3,
        time_limit_s=12.0,
        interval_s=3.0,
        seed=5,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    reasons = {name: (v.status.value, v.reasons) for name, v in result.verdicts.items()}
    assert result.failure is None
    assert result.status is Status.VALID, reasons
    took = {event.kind for _, event in result.evidence.faults or () if event.state == "active"}
    assert took == set(KINDS)
    assert result.evidence.history is not None
    assert (result.evidence.history.outcome == 0).sum() > 100
    assert foreign.remains() == {}
    assert "open sesame" not in "".join(
        path.read_text(errors="replace") for path in tmp_path.rglob("*") if path.is_file()
    )


@pytest.mark.slow("other cases in CI take all its branches")
def test_command_uses_all_nodes_of_the_file(foreign, tmp_path, capsys):
    path = foreign.file("command")
    how = ["--nemesis", "none", "--time-limit", "1", "--store", str(tmp_path), "--json"]
    assert run_command(["run", "--cluster", path, *how]) == 0
    printed = json.loads(capsys.readouterr().out)
    assert printed["verdict"] == "valid"
    (plan,) = tmp_path.glob("*/plan.json")
    assert json.loads(plan.read_text())["node_count"] == 3


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_forbidden_fault_is_rejected_with_a_reason(foreign, tmp_path, capsys):
    path = foreign.file("no_reboot")
    how = ["--nemesis", "reboot", "--time-limit", "1", "--store", str(tmp_path)]
    assert run_command(["run", "--cluster", path, *how]) in (254, 255)
    printed = capsys.readouterr()
    assert "(no host of the inventory has `reboot = true`)" in " ".join(
        (printed.out + printed.err).split()
    )


def test_unusable_hosts_are_a_one_line_error(foreign, tmp_path, capsys):
    path = foreign.file("not_ready", user="powerless")
    how = ["--nemesis", "none", "--time-limit", "1", "--store", str(tmp_path)]
    assert run_command(["run", "--cluster", path, *how]) == 255
    printed = capsys.readouterr()
    assert "n1, n2, n3: sudo asks powerless for a password" in " ".join(
        (printed.out + printed.err).split()
    )


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_files_are_copied_to_hosts_and_removed(foreign, tmp_path, capsys):
    home, mount = tmp_path / "builds" / "etcd", tmp_path / "notes"
    home.parent.mkdir()
    shutil.copy(shutil.which("etcd") or pytest.skip("there is no etcd"), home)
    mount.write_text("read me")
    how = ["--system", "etcd", "--nemesis", "none", "--time-limit", "1", "--json"]
    files = ["--home", str(home), "--mount", str(mount), "--store", str(tmp_path / "store")]
    assert run_command(["run", "--cluster", foreign.file("home"), *how, *files]) == 0, (
        capsys.readouterr()
    )
    for node in ("n1", "n2", "n3"):
        host = foreign.cluster.host(node)
        assert host.run(("test", "-e", str(tmp_path)), check=False).exit_status == 1
    assert foreign.remains() == {}


def test_existing_files_are_not_overwritten(foreign, tmp_path, capsys):
    how = ["--mount", "/etc/hosts", "--nemesis", "none", "--store", str(tmp_path)]
    assert run_command(["run", "--cluster", foreign.file("existing"), *how]) == 255
    assert "already has /etc/hosts" in " ".join(capsys.readouterr().out.split())
