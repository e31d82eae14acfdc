"""Test the container engine that other tests use."""

import contextlib
import json
import subprocess
import sys
import time
from pathlib import Path

import pytest
from container_engine import ContainerEngine

from splitbrain.cluster.containers import announce

pytestmark = pytest.mark.containers("podman", only=True)

SERVICES = {
    "services": {name: {"image": "redis:7", "command": "redis-server"} for name in ("db1", "db2")}
}


@pytest.mark.slow("it tests the engine of our tests, which the runs on containers in CI use")
def test_containers_find_each_other_by_name(engine: ContainerEngine, tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(json.dumps(SERVICES))
    compose = ("docker-compose", "-f", str(file))
    engine.run(*compose, "up", "--detach")
    try:
        ping = ("exec", "-T", "db1", "redis-cli", "-h", "db2", "ping")
        assert engine.run(*compose, *ping).strip() == "PONG"
    finally:
        engine.run(*compose, "down", "--timeout", "0")
    assert not engine.run("podman", "ps", "--all", "--quiet")


@pytest.mark.slow("it tests the engine of our tests, which the runs on containers in CI use")
def test_others_learn_the_hardware_address_of_a_restarted_container(engine, tmp_path) -> None:
    address = "10.201.5.10"
    services = {name: dict(service) for name, service in SERVICES["services"].items()}
    services["db1"]["networks"] = {"default": {"ipv4_address": address}}
    network = {"default": {"ipam": {"config": [{"subnet": "10.201.5.0/24"}]}}}
    file = tmp_path / "compose.yaml"
    file.write_text(json.dumps({"services": services, "networks": network}))
    compose = ("docker-compose", "-f", str(file))
    engine.run(*compose, "up", "--detach")
    try:
        container = engine.run(*compose, "ps", "--quiet", "db1").strip()

        def inspect(field: str) -> str:
            return engine.run("podman", "inspect", "--format", field, container).strip()

        hardware = "{{range .NetworkSettings.Networks}}{{.MacAddress}}{{end}}"
        before = inspect(hardware)
        # A bridge whose own address changes, which is chance, forgets all others.
        _, _, bridge, *_ = engine.run("ip", "route", "get", address).split()
        engine.run("ip", "link", "set", bridge, "address", "02:00:00:00:00:01")
        engine.run("redis-cli", "-h", address, "ping")
        assert before in engine.run("ip", "neigh", "show", address)
        engine.run("podman", "kill", container)
        # Podman removes the network in the background; a start before that reuses it.
        engine.run("podman", "wait", container)
        engine.run("podman", "container", "cleanup", container)
        engine.run("podman", "start", container)
        pid = inspect("{{.State.Pid}}")
        engine.run("nsenter", "-t", pid, "-n", sys.executable, "-IS", announce.__file__)
        assert inspect(hardware) != before
        assert before not in engine.run("ip", "neigh", "show", address)
    finally:
        engine.run(*compose, "down", "--timeout", "0")


@pytest.mark.slow("it tests the engine of our tests, which the runs on containers in CI use")
def test_everything_ends_with_the_process_that_started_the_engine() -> None:
    program = Path(__file__).with_name("container_engine.py")
    command = "readlink /proc/self/ns/pid; exec sleep infinity"
    argv = (sys.executable, str(program), "setsid", "sh", "-c", command)
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as owner:
        assert owner.stdout is not None
        namespace = owner.stdout.readline().strip()
        assert _processes(namespace)
        owner.kill()
    deadline_s = time.monotonic() + 30
    while left := _processes(namespace):
        assert time.monotonic() < deadline_s, left
        time.sleep(0.1)


def _processes(namespace: str) -> list[str]:
    """Return the commands of all processes in a process namespace."""
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if str((path / "ns/pid").readlink()) == namespace:
                found.append((path / "cmdline").read_text())
    return found
