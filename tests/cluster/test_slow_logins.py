"""A host whose sshd is slow to answer is waited for, and named as the cause if it never does."""

import contextlib
import logging
import socket
import threading

import pytest

from splitbrain.cluster.inventory.hosts_file import HostList, NodeEntry
from splitbrain.cluster.inventory.preflight import HostNeeds, check_hosts
from splitbrain.cluster.ssh import control
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.login import Login, SshConnections


@pytest.mark.thorough
def test_a_silent_sshd_gets_the_time_of_its_pace_and_overload_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(control, "LOGIN_PATIENCE_S", 0.02)
    monkeypatch.setattr("os.getloadavg", lambda: (999.0, 0.0, 0.0))
    pair = KeyPair.generate()
    (tmp_path / "key").write_text(pair.private)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        login = Login(
            name="db1",
            address="127.0.0.1",
            port=silent.getsockname()[1],
            host_keys=(pair.public,),
            key_files=(str(tmp_path / "key"),),
            pace=5.0,
        )
        hosts = HostList(source="hosts.toml", nodes=(NodeEntry(name="db1", login=login),))
        (problem,) = check_hosts(hosts, SshConnections(), HostNeeds())["db1"].problems
    assert "SSH did not answer within 0.4 s, and this machine is overloaded" in problem.what
    assert "firewall" not in problem.advice


@pytest.mark.embedded
def test_a_login_outlasts_the_limit_for_connecting(one, monkeypatch, caplog):
    """The host answers only once the user has been told that it is waited for."""
    monkeypatch.setattr(control, "CONNECT_TIMEOUT_S", 0.5)
    usual, told = one.host("n1"), threading.Event()
    listener = usual.run(["pgrep", "-of", "sshd.*listener"]).stdout.decode().strip()

    def resume(record):
        told.set()
        usual.run(["kill", "-CONT", listener])
        return True

    monkeypatch.setattr(control.progress, "filters", [resume])
    usual.run(["kill", "-STOP", listener])
    slow = SshHost(usual._endpoint, connect=usual._connect)
    with caplog.at_level(logging.INFO, "splitbrain.progress"), contextlib.closing(slow):
        assert slow.run(["id", "-un"], timeout_s=60).stdout == b"root\n"
    assert told.is_set()
    assert "n1: waiting up to" in caplog.text
