"""Runs against a system that is already running, with --attach."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.inventory.attached import AttachedInventory
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, VALID
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded

SYSTEM = "kv.py"
START = """#!/bin/sh
echo started >>/opt/kv-starts
exec setsid /opt/kv-server 8000 >/dev/null 2>&1 </dev/null
"""
IN_A_SUITE = """
def test_kv(splitbrain):
    run = splitbrain.run(system="kv.py", time_limit_s=3, concurrency=4)
    assert run.valid, run.explanation
"""
WITH_LOG = """
from dataclasses import replace

from kv import Kv


class WithLog(Kv):
    def daemons(self, node, topology):
        return [replace(it, logs=("/opt/kv-*.log",)) for it in super().daemons(node, topology)]

    def version(self, topology):  # it is asked for once the run has begun
        topology.control("n1").run(["sh", "-c", "echo 'panic: new' >>/opt/kv-1.log"])
        return "1"
"""
SHORT = ("--time-limit", "6", "--interval", "2", "--concurrency", "4", "--rate", "50", "--json")


@pytest.fixture(scope="module")
def running(foreign, tmp_path_factory):
    """The folder of a system whose daemons are already running on all hosts."""
    folder = tmp_path_factory.mktemp("attached")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        assert run_command(["new", "system", "kv"]) == VALID
    for node in foreign.nodes:
        host = foreign.cluster.host(node)
        host.put((folder / "kv_server.py").read_bytes(), "/opt/kv-server", mode=0o755)
        host.put(START.encode(), "/opt/kv-start", mode=0o755)
        host.run(["sh", "-c", "/opt/kv-start >/dev/null 2>&1 &"])
        host.run(["sh", "-c", "until grep -q ':1F40 .* 0A ' /proc/net/tcp; do sleep 0.05; done"])
    return folder


@pytest.fixture
def run(running, foreign, monkeypatch, capsys, wait_until):
    """Run with --attach; return the exit code and the output."""
    monkeypatch.chdir(running)

    def go(path, *options):
        capsys.readouterr()
        code = run_command(["run", "--attach", "--cluster", path, "--system", SYSTEM, *options])
        printed = capsys.readouterr()
        return code, " ".join((printed.out + printed.err).split())

    yield go
    wait_until(lambda: foreign.remains() == {}, "nothing remains")


def starts(foreign, node):
    """Return how often the service was started on a host."""
    return foreign.cluster.host(node).get("/opt/kv-starts").count(b"started")


def with_faults(path, *kinds):
    """Allow these kinds of fault in an inventory."""
    file = Path(path)
    file.write_text(f"faults = {json.dumps(kinds)}\n{file.read_text()}")
    return path


@pytest.mark.slow("CI has other runs against a system that is attached")
def test_without_faults_no_login_is_made(run, foreign):
    path = foreign.file("untouched", user="nobody-at-all", key='"no-such-key"')
    code, printed = run(path, *SHORT)
    assert code == VALID, printed
    assert [starts(foreign, node) for node in foreign.nodes] == [1, 1, 1]


def test_allowed_faults_are_injected_and_the_system_continues(run, running, foreign):
    path = with_faults(
        foreign.file("allowed", start='"/opt/kv-start"'), "partition", "pause", "kill"
    )
    _, printed = run(path, *SHORT, "--store", "store")
    faults = json.loads(printed[printed.index("{") : printed.rindex("}") + 1])["checkers"]["faults"]
    assert faults["verdict"] == "valid", faults
    assert sum(starts(foreign, node) for node in foreign.nodes) > len(foreign.nodes)
    for node in foreign.nodes:
        done = foreign.cluster.host(node).run(["pgrep", "-f", "kv-serve[r] 8000"])
        assert len(done.stdout.split()) == 1


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_killed_system_is_restarted_when_the_controller_dies(running, foreign, wait_until):
    """The watchdog does this when the lease expires."""
    path = with_faults(foreign.file("lease", start='"/opt/kv-start"'), "kill")
    cluster = AttachedInventory(path)
    try:
        cluster.up()
        spec = DaemonSpec(name="kv", argv=(), ready_port=8000)
        cluster.start({node: [spec] for node in foreign.nodes})
        assert cluster.daemons.kill("layer", ["n2"])["n2"]["kv"]
        assert cluster.daemons.running("n2") == {"kv": False}
        assert ask(cluster.host("n2"), "heal", {})["undone"] == ["killed kv"]
        assert cluster.daemons.running("n2") == {"kv": True}
    finally:
        cluster.down()
    wait_until(lambda: foreign.remains() == {}, "nothing remains")


@pytest.mark.parametrize(
    ("kinds", "fields", "fault", "why"),
    [
        (None, {}, "pause", 'allows no faults: add `faults = ["pause"]`'),
        (["partition"], {}, "pause", "allows partition: add it to `faults`"),
        (["kill"], {}, "kill", "the inventory does not say how to start the system: add `start = "),
    ],
)
def test_forbidden_fault_is_a_one_line_error(run, foreign, kinds, fields, fault, why):
    path = foreign.file("refused", **fields)
    code, printed = run(with_faults(path, *kinds) if kinds else path, "--nemesis", fault)
    assert code == BAD_USAGE
    assert f"the fault '{fault}' may not hit these hosts" in printed
    assert why in printed


def test_system_that_does_not_run_is_an_error(run, foreign, running):
    (running / "elsewhere.py").write_text(
        (running / "kv.py").read_text().replace("PORT = 8000", "PORT = 8001")
    )
    for path in (foreign.file("gone"), with_faults(foreign.file("gone-too"), "pause")):
        code, printed = run(path, "--system", "elsewhere.py", *SHORT)
        assert code == FAILED
        assert "8001" in printed
        assert "start it there, or leave out --attach" in printed


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_pytest_session_can_attach(running, foreign):
    (running / "test_attached.py").write_text(IN_A_SUITE)
    command = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_attached.py")
    options = ("--cluster", foreign.file("suite", user="nobody-at-all"), "--splitbrain-attach")
    before = [starts(foreign, node) for node in foreign.nodes]
    done = subprocess.run(
        (*command, *options), cwd=running, capture_output=True, text=True, timeout=120, check=False
    )
    assert "1 passed" in done.stdout, done.stdout + done.stderr
    assert [starts(foreign, node) for node in foreign.nodes] == before


def test_only_inventories_can_be_attached(run):
    code, printed = run("embedded")
    assert code == BAD_USAGE
    assert "--attach is for --cluster HOSTS.toml alone" in printed


def test_declared_logs_count_from_the_start_of_the_run_or_are_said_to_be_unread(
    run, running, foreign
):
    (running / "with_log.py").write_text(WITH_LOG)
    foreign.cluster.host("n1").put(b"panic: older\npanic: old\n", "/opt/kv-1.log")
    options = ("--system", "with_log.py:WithLog", "--time-limit", "1", "--nemesis", "none")
    code, printed = run(with_faults(foreign.file("logs"), "pause"), *options)
    assert code == INVALID, printed
    assert "in line 1 of its log: panic: new" in printed
    assert "panic: old" not in printed
    _, printed = run(foreign.file("no-logs"), *options)
    assert "log not collected: /opt/kv-*.log: splitbrain logs in" in printed
