"""A small test waits for nothing but its system. These tests count, and measure no time."""

import re
import shutil
from contextlib import closing

import pytest

from splitbrain.cluster.ssh.control import SshHost
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.hosts.kept_hosts import KeptHosts

pytestmark = pytest.mark.embedded


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.skipif(shutil.which("etcd") is None, reason="needs etcd")
def test_leader_of_etcd_stops_last_and_no_lease_is_renewed(tmp_path):
    runner = Runner(cluster="embedded", store=tmp_path, seed=1)
    with runner.start(system="etcd", nodes=3, load=False) as cluster:
        leader = cluster.leader()
        assert cluster.client(leader).write("k", 1)
        assert float(cluster.run(leader, "cat /run/splitbrain/lease").stdout) > 1e9

    def list_times_of_shutdown(log):
        signal_line = log.text.rindex("\n", 0, re.search("received .*signal", log.text).start())
        return re.findall(r"[\d-]{10}.[\d:]{8}\.\d+", log.text[signal_line:])

    times = {log.node: list_times_of_shutdown(log) for log in cluster.result.result.evidence.logs}
    assert all(times[node][-1] <= times[leader][0] for node in cluster.others(leader))


@pytest.mark.slow("other cases in CI take all its branches")
def test_later_test_on_kept_hosts_starts_no_program_by_ssh(foreign, tmp_path, monkeypatch):
    programs, perform = [], SshHost._perform

    def perform_and_note(host, call, *more):
        programs.append(call.argv)
        return perform(host, call, *more)

    monkeypatch.setattr(SshHost, "_perform", perform_and_note)
    with closing(KeptHosts()) as hosts:
        inventory = foreign.file("small", nodes={"n1": {}})
        runner = Runner(cluster=inventory, store=tmp_path, seed=1, hosts=hosts)
        for _ in range(2):
            programs.clear()
            with runner.start(system="raft", nodes=1, load=False, yes=True) as cluster:
                assert cluster.wait_until(lambda: cluster.client("n1").write("k", 1))
        assert programs == []

    evidence = cluster.result.result.evidence
    assert evidence.traces["n1"].records
    assert [log.node for log in evidence.logs] == ["n1"]
