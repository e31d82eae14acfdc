"""Daemons that are restarted when they end by themselves, on this machine; needs no root."""

import os
import socket
import subprocess
import sys
import time

import pytest

from splitbrain.cluster.agent import daemon_records, daemons, keeper, paths, processes
from splitbrain.cluster.agent.faults import process

pytestmark = pytest.mark.linux

NAME = f"brief-{os.getpid()}"  # by which its processes are found, on the whole machine


@pytest.fixture
def starts(tmp_path, monkeypatch):
    """A file to which each start of the daemon appends a line; the daemon is ended afterwards."""
    for name in ("INTENT", "PIDS", "VOLATILE", "LASTING", "LOGS", "FIRST_START"):
        monkeypatch.setattr(paths, name, tmp_path / name.lower())
    paths.make_folders()
    yield tmp_path / "starts"
    daemons.end({"names": [NAME]})


def spec(starts, then):
    return {
        "name": NAME,
        "argv": ["/bin/sh", "-c", f"echo life >> {starts}; {then}"],
        "env": {},
        "data_dirs": [],
        "restarts": True,
    }


def count(starts):
    return len(starts.read_text().splitlines()) if starts.exists() else 0


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.forks
def test_daemon_killed_during_its_restart_stays_down(starts, wait_until, monkeypatch):
    begin, late = keeper._begin, starts.with_name("late")

    def begin_late(*arguments):
        if count(starts):
            late.touch()
            time.sleep(0.5)
        return begin(*arguments)

    monkeypatch.setattr(keeper, "_begin", begin_late)
    daemons.start({"daemons": [spec(starts, f"[ ! -e {late} ] || exec sleep 1000")]})
    wait_until(late.exists, "the next life begins")
    keeper.let_end(NAME)
    processes.kill_all(daemon_records.identity(NAME), 10.0)
    wait_until(lambda: keeper.running(NAME) is None, "nobody is left to start it")
    assert not daemon_records.pids(NAME)


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.forks
def test_daemon_that_ends_before_it_is_recorded_is_restarted(starts, wait_until, monkeypatch):
    record, controller = daemons._record, os.getpid()

    def record_late(*arguments):
        if os.getpid() == controller:
            wait_until(lambda: count(starts) >= 2, "the second life")
        record(*arguments)

    monkeypatch.setattr(daemons, "_record", record_late)
    daemons.start({"daemons": [spec(starts, "")]})
    wait_until(lambda: count(starts) >= 3, "the third life")


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.forks
def test_runs_on_one_machine_have_separate_daemons(tmp_path, monkeypatch):
    """Both have a daemon of the same name, and one pauses and kills its own."""

    def enter(run):
        for name in ("INTENT", "PIDS", "VOLATILE", "LASTING", "LOGS", "FIRST_START"):
            monkeypatch.setattr(paths, name, tmp_path / run / name.lower())
        paths.make_folders()

    sleeper = {"name": NAME, "argv": ["/bin/sleep", "60"], "env": {}, "data_dirs": []}
    started = {}
    try:
        for run in ("ours", "theirs"):
            enter(run)
            started[run] = daemons.start({"daemons": [{**sleeper, "restarts": False}]})[NAME]
        enter("ours")
        assert daemon_records.pids(NAME) == [started["ours"]]
        assert process.pause({"names": [NAME]}) == {NAME: [started["ours"]]}
        assert process.kill({"names": [NAME]}) == {NAME: [started["ours"]]}
        their = processes.look(started["theirs"])
        assert their is not None
        assert their.state not in "Tt"
    finally:
        for run in started:
            enter(run)
            daemons.end({"names": [NAME]})


@pytest.mark.parametrize(
    ("address", "is_ready"), [("127.0.0.1", False), ("::1", False), ("", True)]
)
def test_local_port_is_not_ready(address, is_ready):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.create_server((address, 0), family=family) as server:
        port = server.getsockname()[1]
        lack = daemons._missing_condition(
            {"name": NAME, "ready_port": port, "ready_line": None}, 0, ["127.0.0.1", "::1"]
        )
    wanted = f"port {port} is open on 127.0.0.1 only: let it listen on 0.0.0.0 for other nodes"
    assert lack == (None if is_ready else wanted)


SERVER = """
import os, socket, subprocess, sys, time
port, stop, how = int(sys.argv[1]), sys.argv[2], sys.argv[3]
if how == "forks first" and os.fork():
    sys.exit()
server = socket.create_server(("127.0.0.1", port))
if how == "forks later":
    time.sleep(0.3)
    if os.fork():
        os._exit(0)
child = subprocess.Popen(["sleep", "60"], pass_fds=[server.fileno()] * (how == "leaks"))
time.sleep(1.2)
open(stop + ".child", "w").write(str(child.pid))
while not os.path.exists(stop):
    time.sleep(0.01)
os.remove(stop)
os._exit(0)
"""


@pytest.mark.slow("other cases in CI take all its branches", but=["forks first", "without a port"])
@pytest.mark.parametrize("how", ["plain", "leaks", "forks first", "forks later", "without a port"])
@pytest.mark.forks
def test_a_daemon_is_restarted_when_its_server_exits_beside_a_child(starts, wait_until, how):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    script, stop, child = (starts.with_name(name) for name in ("server.py", "stop", "stop.child"))
    script.write_text(SERVER)
    server = spec(starts, f"exec {sys.executable} -IS {script} {port} {stop} '{how}'")
    daemons.start({"daemons": [{**server, "ports": [port] * (how != "without a port")}]})
    wait_until(lambda: child.exists() and child.read_text(), "the server has run for a while")
    left = processes.ProcessId.of(int(child.read_text()))
    assert count(starts) == 1, "the exit of a launcher is not the end"
    stop.touch()
    wait_until(lambda: count(starts) == 2, "the second life")
    assert not left.is_alive()


@pytest.mark.thorough
@pytest.mark.forks
def test_a_kill_is_unproved_if_a_stranger_serves_the_port(starts):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        stranger = subprocess.Popen(["sleep", "60"], pass_fds=[server.fileno()])
    request = {"names": [NAME], "address": "127.0.0.1"}
    with stranger:
        try:
            daemons.start({"daemons": [{**spec(starts, "exec sleep 60"), "ports": [port]}]})
            for fault in (process.pause, process.kill):
                proof = fault(request)
                assert f"process {stranger.pid} (sleep) serves its port" in proof["unproved"]
            assert stranger.poll() is None
        finally:
            stranger.kill()
    assert process.kill(request) == {NAME: []}
