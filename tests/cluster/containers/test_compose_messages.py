"""Faults at one message, and sweeps of messages, on the containers of a Compose file."""

import json
import sys
from pathlib import Path

import pytest
from container_engine import ContainerEngine

pytestmark = [pytest.mark.containers("docker"), pytest.mark.timeout(1800)]

TWO_NETWORKS = """
x-splitbrain: {nodes: [app, db]}
networks: {first: {}, second: {}}
services:
  db:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always
    networks: {first: {}, second: {aliases: [second-db]}}
  app:
    image: redis:7
    entrypoint: [sleep, "9999"]
    healthcheck: {test: [CMD, ls]}
    networks: [first, second]
  monitor:
    image: redis:7
    entrypoint: [sh, -c, "while :; do redis-cli -h db incr polls; sleep 0.05; done"]
    restart: always
    networks: [first]
"""
CALLS = """
import socket
import subprocess

import pytest

from splitbrain.cluster.message_points import find_points


@pytest.fixture
def cluster(splitbrain):
    with splitbrain.start(system="containers", workload="none", nemeses=["message"]) as cluster:
        yield cluster


def ask(cluster, line):
    with socket.create_connection((cluster.address("db"), 6379), timeout=20) as db:
        db.sendall(line.encode() + b"\\r\\n")
        return db.recv(100)


def count_in_app(cluster, key):
    return cluster.run("app", ["redis-cli", "-h", "second-db", "incr", key], check=False)
"""
SHAPES = """
from splitbrain.cluster.containers.taps import ContainerTaps


def strike_late(taps, layer, node, strike=ContainerTaps.strike):
    taps._container_host(node).await_end()  # the engine has removed the network by then
    return strike(taps, layer, node)


def test_it(cluster):
    recorder = cluster.record_messages()
    polls = ask(cluster, "GET polls")
    cluster.wait_until(lambda: ask(cluster, "GET polls") != polls)
    count_in_app(cluster, "recorded")
    recording = recorder.stop()
    assert {it.client for it in recording.messages if "incr" in it.text} == {"app"}
    assert {it.client for it in recording.messages if "GET" in it.text} == {"clients"}
    found = find_points([recording])
    assert "app/db/incr.recorded" in [point.name for point in found.points]
    assert "monitor" in found.notes[0] and not recording.gaps

    with cluster.message("clients/db/INCR", wait=False), pytest.raises(ConnectionResetError):
        ask(cluster, "INCR lost")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ContainerTaps, "strike", strike_late)
        with cluster.message("clients/db/INCR", shape="server-killed", wait=False):
            assert ask(cluster, "INCR lost") == b""
    assert ask(cluster, "INCR lost") == b":3\\r\\n"

    with cluster.message("app/db/incr", shape="request-lost", wait=False):
        assert count_in_app(cluster, "lost").exit_status == 1
    assert ask(cluster, "INCR lost") == b":4\\r\\n"
"""
OFTEN = """
from splitbrain.core.tcp_messages import Shape


def test_it(cluster):
    # The command of a test on another cluster, which the agents of containers can see.
    other = subprocess.Popen(["cat"], stdin=subprocess.PIPE, env={"SPLITBRAIN_DAEMON": "command"})
    for key in "abc":
        for shape in map(str, Shape):
            with cluster.message("app/db/incr", shape=shape, wait=False):
                status = count_in_app(cluster, key + shape).exit_status
                cluster.run("app", ["ls"])  # it waits until the container is back
            assert status == (137 if shape.startswith("killed") else 1)
            has_arrived = shape not in ("request-lost", "killed-before")
            assert int(count_in_app(cluster, key + shape).stdout) == 1 + has_arrived
            assert other.poll() is None
    other.communicate()

    recorder = cluster.record_messages()
    cluster.kill("all").heal()
    assert "started again" in recorder.stop().gaps["db/reboot"]
"""
MOVED = """
def test_it(cluster):
    def read_address(node):
        return cluster.run(node, "ip -4 -o address show eth0").stdout.split()[3]

    before = {node: read_address(node) for node in cluster.nodes}
    faults = [cluster.kill(node) for node in sorted(before, key=before.get, reverse=True)]
    cluster.wait_until(lambda: not subprocess.check_output(["docker", "ps", "--quiet"]))
    for fault in faults:  # the first to come back gets the lowest address
        fault.heal()
    assert read_address("app") == before["db"]
    cluster.wait_until(lambda: cluster.run("app", "redis-cli -h db ping", check=False).stdout)
    with cluster.message("app/db/incr", wait=False):
        assert cluster.run("app", "redis-cli -h db incr it", check=False).exit_status == 1
"""
PING = """
def test_it(splitbrain):
    with splitbrain.start(system="containers", workload="none") as cluster:
        ask(cluster, "PING")
"""
WALLET = """
services:
  db:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always
  wallet:
    image: wallet
    entrypoint: [sleep, "9999"]
    healthcheck: {test: [CMD, ls]}
"""
TOP_UP = """
from uuid import uuid4

import pytest


@pytest.mark.parametrize("store", ["rpush", "sadd"])
def test_top_up(splitbrain, store):
    with splitbrain.start(system="containers", workload="none") as cluster:
        account = uuid4().hex
        top_up = f"until redis-cli -e -h db {store} {account} 10; do sleep 1; done"
        with cluster.attempt():
            cluster.run("wallet", top_up)
        count = "llen" if store == "rpush" else "scard"
        read = f"until redis-cli -e {count} {account} > count; do sleep 1; done; cat count"
        assert int(cluster.run("db", read).stdout) <= 1
"""


@pytest.fixture(autouse=True)
def _in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def run_pytest(engine: ContainerEngine, compose: str, tests: str, *options: str) -> str:
    Path("compose.yaml").write_text(compose)
    Path("test_it.py").write_text(tests)
    command = (sys.executable, "-m", "pytest", "--cluster=compose.yaml", "--splitbrain-store=store")
    printed = engine.run(*command, *options, check=False, timeout_s=1500)
    assert engine.run(engine.name, "ps", "--all", "--quiet") == ""
    return printed


def test_messages_are_recorded_and_struck_in_every_network(engine):
    printed = run_pytest(engine, TWO_NETWORKS, CALLS + SHAPES)
    assert "1 passed in" in printed, printed


@pytest.mark.slow("it restarts ten containers; CI has one such kill")
def test_one_cluster_takes_every_shape_again_and_again(engine):
    printed = run_pytest(engine, TWO_NETWORKS, CALLS + OFTEN)
    assert "1 passed in" in printed, printed


@pytest.mark.slow("CI has no time for one more project")
@pytest.mark.containers("docker", only=True)
def test_a_container_that_comes_back_with_another_address_is_still_seen(engine):
    compose = WALLET.replace("image: wallet", "image: redis:7").replace("wallet", "app")
    compose += "x-splitbrain: {nodes: [app, db]}\n"
    compose += "networks: {default: {ipam: {config: [{subnet: 10.199.0.0/24}]}}}"
    printed = run_pytest(engine, compose, CALLS + MOVED)
    assert "1 passed in" in printed, printed


@pytest.mark.slow("a sweep starts a dozen projects; CI has its faults on one")
def test_a_sweep_finds_a_retry_that_pays_twice(engine):
    engine.create_image("wallet", ["redis-cli"])
    printed = run_pytest(engine, WALLET, TOP_UP, "--splitbrain-sweep")
    assert "1 failed, 1 passed" in printed, printed
    assert "--splitbrain-sweep=reply-lost@wallet/db/rpush" in printed
    files = [*Path("store/sweeps").glob("*/sweep.json")]
    assert len(files) == 2
    for file in files:
        sweep = json.loads(file.read_text())
        assert len({trial["fault"] for trial in sweep["trials"]}) == 5
        assert any("files" in line for line in sweep["not_swept"])


@pytest.mark.slow("a sweep starts half a dozen projects; CI has its faults on one")
def test_a_guess_of_the_nodes_does_not_let_a_sweep_pass(engine):
    compose = TWO_NETWORKS.replace("x-splitbrain: {nodes: [app, db]}", "")
    compose = compose.replace("monitor", "dashboard")
    printed = run_pytest(engine, compose, CALLS + PING, "--splitbrain-sweep=reply-lost")
    assert "unknown: not checked: services" in printed, printed
    assert "add `x-splitbrain: {nodes: [app, db, dashboard]}`" in printed, printed


@pytest.mark.slow("CI has no time for one more project")
def test_a_sweep_of_files_is_refused(engine):
    printed = run_pytest(engine, TWO_NETWORKS, CALLS + PING, "--splitbrain-sweep=messages,files")
    assert "not swept: the files of containers cannot be swept" in printed, printed
