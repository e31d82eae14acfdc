"""The client of the container engine, with a server on a Unix socket that stands for it."""

import contextlib
import hashlib
import io
import json
import os
import socket
import socketserver
import subprocess
import tarfile
import threading
from http.server import BaseHTTPRequestHandler
from unittest.mock import Mock

import pytest

from splitbrain.cluster.agent.network.listener import is_listening
from splitbrain.cluster.containers import host
from splitbrain.cluster.containers.daemons import ContainerDaemons, own_volumes
from splitbrain.cluster.containers.engine import Engine, EngineError, RestartPolicy, socket_path
from splitbrain.core.errors import RemoteError, SetupError

INSPECTED = {
    "Id": "abc",
    "State": {"Pid": 42, "ExitCode": 0, "Health": None},
    "Config": {"Labels": {"com.docker.compose.service": "db1"}, "Tty": False},
    "HostConfig": {"RestartPolicy": {"Name": "always", "MaximumRetryCount": 0}},
    "NetworkSettings": {"Networks": {"default": {"IPAddress": "10.1.1.2"}}},
}


def frame(kind, text):
    return bytes([kind, 0, 0, 0]) + len(text).to_bytes(4, "big") + text


def archive(name, data):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as packed:
        about = tarfile.TarInfo(name)
        about.size = len(data)
        packed.addfile(about, io.BytesIO(data))
    return buffer.getvalue()


@pytest.fixture
def engine(tmp_path):
    """Return an engine whose answers are a table, and the requests that it got."""
    answers, requests = {}, []

    class Handler(BaseHTTPRequestHandler):
        def answer(self):
            length = int(self.headers.get("Content-Length", 0))
            path = self.path.partition("?")[0]
            requests.append((self.command, path, self.rfile.read(length)))
            status, body = answers.get(path, (404, b'{"message": "no such thing"}'))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

        def __getattr__(self, name):
            return self.answer if name.startswith("do_") else super().__getattribute__(name)

        def address_string(self):
            return "engine"

        def log_message(self, *_):
            pass

    path = str(tmp_path / "engine.sock")
    with socketserver.ThreadingUnixStreamServer(path, Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        found = Engine(path)
        found.answers, found.requests = answers, requests
        yield found
        server.shutdown()


def answer(item, status=200):
    return status, json.dumps(item).encode()


def test_containers_of_a_project_are_found_with_addresses_and_policy(engine):
    engine.answers["/containers/json"] = answer([{"Id": "abc"}])
    engine.answers["/containers/abc/json"] = answer(INSPECTED)
    [container] = engine.containers("shop")
    assert (container.service, container.state.pid, container.restarts) == ("db1", 42, True)
    assert container.networks["default"].ipv4 == "10.1.1.2"


def test_only_volumes_of_the_run_may_be_corrupted(engine):
    mounts = [
        {"Type": "bind", "Name": "", "Source": "/home/me"},
        {"Type": "volume", "Name": "all", "Source": "/volumes/all"},
        {"Type": "volume", "Name": "splitbrain-1_data", "Source": "/volumes/data"},
        {"Type": "volume", "Name": 64 * "a", "Source": "/volumes/anonymous"},
        {"Type": "volume", "Name": "splitbrain-1_share", "Source": "/volumes/share"},
    ]
    for mount in mounts:
        options = {"type": "nfs", "device": ":/export"} if "share" in mount["Name"] else None
        engine.answers[f"/volumes/{mount['Name']}"] = answer(
            {"Driver": "local", "Options": options}
        )
    for project, expected in (
        ("splitbrain-1", ["/volumes/data", "/volumes/anonymous"]),
        ("shop", []),
    ):
        labels = {"com.docker.compose.project": project}
        found = {**INSPECTED, "Mounts": mounts, "Config": {"Labels": labels}}
        engine.answers["/containers/abc/json"] = answer(found)
        assert list(own_volumes(engine.inspect("abc"), engine)) == expected


def test_commands_in_a_container_have_both_outputs_and_a_status(engine):
    engine.answers["/containers/abc/exec"] = answer({"Id": "e1"}, 201)
    engine.answers["/exec/e1/start"] = 200, frame(1, b"out") + frame(2, b"err") + frame(1, b"put")
    engine.answers["/exec/e1/json"] = answer({"ExitCode": 3})
    assert engine.execute("abc", ("ls",), b"", 5.0) == (3, b"output", b"err")


def test_files_are_read_from_the_archive(engine):
    engine.answers["/containers/abc/archive"] = 200, archive("log", b"text")
    assert engine.read_file("abc", "/var/log") == b"text"


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (answer({"message": "it is\nbroken"}, 500), "it is broken"),
        ((200, b"<html>"), "is not understood"),
        (answer({"Id": 5}), "is not understood"),
    ],
)
def test_refusals_and_strange_answers_are_errors_in_one_line(engine, body, message):
    engine.answers["/containers/abc/json"] = body
    with pytest.raises(EngineError, match=message) as error:
        engine.inspect("abc")
    assert "\n" not in str(error.value)


def test_an_engine_that_is_gone_is_named(tmp_path):
    with pytest.raises(EngineError, match=r"does not answer at .*/none.sock"):
        Engine(str(tmp_path / "none.sock")).about()


@pytest.mark.parametrize(
    ("about", "reason"),
    [
        ({"OperatingSystem": "Docker Desktop"}, "virtual machine"),
        ({"SecurityOptions": ["name=seccomp", "name=rootless"]}, "rootless"),
    ],
)
def test_engines_whose_containers_cannot_be_reached_say_why(engine, about, reason):
    engine.answers["/info"] = answer(about)
    assert reason in engine.about().unreachable()
    inside = {"OperatingSystem": "Docker Desktop", "KernelVersion": os.uname().release}
    for reachable in ({"OperatingSystem": "Debian", "SecurityOptions": None}, inside):
        engine.answers["/info"] = answer(reachable)
        assert engine.about().unreachable() is None


def test_the_socket_is_that_of_docker_host_or_the_first_that_exists(tmp_path):
    assert socket_path({"DOCKER_HOST": "unix:///x.sock"}) == "/x.sock"
    with pytest.raises(SetupError, match="run splitbrain on that machine"):
        socket_path({"DOCKER_HOST": "tcp://10.0.0.1:2375"})
    with socket.socket(socket.AF_UNIX) as own:
        own.bind(str(tmp_path / "docker.sock"))
        assert socket_path({"XDG_RUNTIME_DIR": str(tmp_path)}).endswith("docker.sock")


def test_a_container_is_ready_when_others_can_connect(tmp_path):
    row = "0: {}:1538 00000000:0000 {} 00000000:00000000 00:00000000 00000000 0 0 1"
    assert not is_listening(tmp_path)
    for local, state, ready in (
        ("0B00007F", "0A", False),  # Docker's name server
        ("0A01010A", "01", False),
        ("00000000", "0A", True),
    ):
        (tmp_path / "tcp").write_text(f"sl local_address\n{row.format(local, state)}\n")
        assert is_listening(tmp_path) is ready


def test_the_socket_is_that_of_the_context_that_docker_uses(tmp_path):
    about = tmp_path / "contexts/meta" / hashlib.sha256(b"own").hexdigest() / "meta.json"
    about.parent.mkdir(parents=True)
    about.write_text(json.dumps({"Endpoints": {"docker": {"Host": "unix:///own.sock"}}}))
    environment = {"DOCKER_CONFIG": str(tmp_path)}
    assert socket_path({**environment, "DOCKER_CONTEXT": "own"}) == "/own.sock"
    (tmp_path / "config.json").write_text('{"currentContext": "own"}')
    assert socket_path(environment) == "/own.sock"
    assert socket_path({**environment, "DOCKER_HOST": "unix:///x.sock"}) == "/x.sock"


@pytest.mark.thorough
def test_a_command_without_an_exit_status_has_not_succeeded(engine):
    engine.answers["/containers/abc/exec"] = answer({"Id": "e1"}, 201)
    engine.answers["/exec/e1/start"] = 200, b""
    engine.answers["/exec/e1/json"] = answer({"ExitCode": None})
    with pytest.raises(EngineError, match="no exit status"):
        engine.execute("abc", ("ls",), b"", 1.0)


@pytest.mark.thorough
def test_a_container_that_ends_while_it_is_entered_leaves_a_working_agent(
    engine, tmp_path, monkeypatch
):
    if os.geteuid() != 0:
        pytest.skip("namespaces need root")
    with subprocess.Popen(("cat",), stdin=subprocess.PIPE) as first:
        engine.answers["/containers/abc/json"] = answer({**INSPECTED, "State": {"Pid": first.pid}})
        start = host.start_program

        def start_late(argv, folder):
            first.kill()
            first.wait()
            return start(argv, folder)

        monkeypatch.setattr(host, "start_program", start_late)
        own = host.ContainerHost(
            "db1", engine, engine.inspect("abc"), tmp_path, policy=RestartPolicy(), since_s=0
        )
        with contextlib.closing(own):
            own.enter()
            with pytest.raises(RemoteError, match=r"the agent has ended: .*no such module"):
                own.converse(("sh", "-c", "echo no such module >&2"), b"hi", timeout_s=30)
            assert own.converse(("cat",), b"hi", timeout_s=30) == b"hi\n"


def test_a_container_that_another_thread_starts_has_not_crashed():
    looked, container = threading.Event(), Mock(runs=False)
    container.is_up = lambda: (container.runs, looked.set())[0]
    daemons = ContainerDaemons(lambda _: container, {"db": ""}, Engine(""), lambda _: False)
    watcher = threading.Thread(target=daemons._restart_if_crashed, args=("db", set()))
    with daemons._lock:
        daemons._specs = {"db": {}}
        watcher.start()
        assert looked.wait(30)
        container.runs = True
    watcher.join()
    container.await_end.assert_not_called()
