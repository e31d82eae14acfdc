"""Runs of one process on the same SSH hosts: what is kept, and what they see of each other."""

import os
import subprocess
import sys

import pytest
from portable_steps import write_portable_test

from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.core.system import DaemonSpec
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.hosts.kept_hosts import KeptHosts

pytestmark = pytest.mark.embedded

WRITER = DaemonSpec(
    name="writer",
    argv=("/bin/sh", "-c", "mkdir /srv/mine; echo old >/srv/mine/data; echo up; exec sleep 1000"),
    ready_line="up",
)
AGENT = "pgrep -of '^[^ ]*python.*agent.program'"


def shell(foreign, script, node="n1"):
    return foreign.cluster.host(node).run(("sh", "-c", script), check=False).stdout.decode()


@pytest.fixture
def sent(monkeypatch):
    """The content of each file that is sent to a host."""
    contents, put = [], SshHost.put

    def counting(host, data, path, **more):
        contents.append(data)
        put(host, data, path, **more)

    monkeypatch.setattr(SshHost, "put", counting)
    return contents


def test_a_later_run_finds_no_fault_process_or_file_of_the_one_before(foreign, tmp_path, sent):
    (tmp_path / "tool").write_text("copied")
    program, nodes = os.urandom(100_000), {"n1": {}, "n2": {}}
    shell(foreign, "echo theirs >/etc/theirs.conf")
    cluster = Inventory(foreign.file("cleared", nodes=nodes))
    cluster.is_kept = True
    cluster.mount([str(tmp_path)])
    try:
        cluster.up()
        for number in range(3):
            cluster.host("n1").put(program, "/opt/mine/program", mode=0o755)
            cluster.host("n1").put(b"ours", "/etc/theirs.conf")
            assert cluster.host("n1").get("/opt/mine/program") == program
            assert (
                shell(foreign, f"stat -c %a /opt/mine/program; cat {tmp_path}/*") == "755\ncopied"
            )
            cluster.start({node: [WRITER] for node in nodes})
            assert cluster.host("n1").get("/var/log/splitbrain/writer.log") == b"up\n"
            assert cluster.data_paths("n1") == ["/srv/mine/data"]
            cluster.network.cut("left", {"n1": {"n2"}})
            if number == 1:  # the copy is changed, so the next run needs a new one
                shell(foreign, f"echo more >>{tmp_path}/tool")
            assert cluster.end_run(is_clean=False)
            left = shell(foreign, "nft list ruleset; pgrep -x sleep -a; ls -d /srv/mine /opt/mine")
            assert not {"10.77.0.12", "1000", "/srv/mine", "/opt/mine"} & {*left.split()}
            assert shell(foreign, "cat /etc/theirs.conf") == "theirs\n"
            assert shell(foreign, f"ls {tmp_path}") == ("" if number == 1 else "tool\n")
            cluster.renew()
    finally:
        cluster.down()
    assert sent == [program]
    assert foreign.remains() == {}
    assert shell(foreign, f"ls -d {tmp_path}") == ""


def test_the_tests_of_a_session_set_hosts_up_once_unless_one_was_restarted(foreign, tmp_path):
    hosts, agents = KeptHosts(), []
    runner = Runner(cluster=foreign.file("session"), store=tmp_path, seed=1, hosts=hosts)
    try:
        for number in range(3):
            run = runner.run(system="raft", nemeses=[], nodes=1, time_limit=0.5, rate=50)
            assert not run.anomalies, run.explanation  # old values would be some
            assert len(run.result.evidence.history) > 0
            agents.append(shell(foreign, AGENT))
            if number == 1:
                shell(foreign, "rm -r /run/splitbrain")
    finally:
        hosts.close()
    assert agents[0] == agents[1] != agents[2]
    assert foreign.remains() == {}


@pytest.mark.slow("CI has steps on embedded hosts, and the facets of an inventory's hosts")
def test_a_test_takes_its_steps(foreign, tmp_path):
    arguments = write_portable_test(tmp_path, "raft", foreign.file("steps"))
    session = subprocess.run(
        (sys.executable, *arguments), cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert "1 passed" in session.stdout, session.stdout + session.stderr
    assert foreign.remains() == {}


@pytest.mark.slow("CI has a messy suite on embedded hosts, and keeps an inventory's hosts")
def test_what_a_test_does_to_its_nodes_does_not_outlast_it(foreign, tmp_path):
    hosts = KeptHosts()
    cluster_file = foreign.file("operated", nodes={"n1": {}, "n2": {}, "n3": {}})
    runner = Runner(cluster=cluster_file, store=tmp_path, seed=1, hosts=hosts)
    arguments = {"system": "etcd", "nodes": 3, "rate": 30}
    try:
        with runner.start(**arguments, stopped=["n3"]) as cluster:
            cluster.host("n1").put(b"ours", "/etc/ours.conf")
            cluster.run("n1", "sleep 1000", wait=False)
            cluster.start("n2", configure=lambda node, spec: spec.with_env(OURS="1"))
            with cluster.signal("n2", "SIGTERM", grace_s=20):
                assert not cluster.run("n2", "pgrep -x etcd", check=False)
            cluster.wait_for_operations(20)
        with runner.start(**arguments) as cluster:
            assert cluster.run("n3", "pgrep -x etcd")
            assert not cluster.run("n1", "test -e /etc/ours.conf || pgrep -x sleep", check=False)
            assert "OURS" not in cluster.daemons("n2")[0].env
            cluster.wait_for_operations(20)
    finally:
        hosts.close()
    assert foreign.remains() == {}


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_second_cluster_on_the_same_hosts_is_refused(foreign, tmp_path):
    hosts = KeptHosts()
    runner = Runner(cluster=foreign.file("busy"), store=tmp_path, seed=1, hosts=hosts)
    try:
        with runner.start(system="raft", nodes=1, load=False) as cluster:
            assert cluster.client().write("k", 1)
            with pytest.raises(pytest.fail.Exception, match="another cluster of this session"):
                runner.start(system="raft", nodes=1).__enter__()
            assert cluster.client().read("k").result == 1
    finally:
        hosts.close()
