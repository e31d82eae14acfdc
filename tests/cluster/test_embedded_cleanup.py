"""What remains when a controller dies, or its lease expires."""

import contextlib
import glob
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.embedded import state
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.host import HostPlan, HostProcess, boot_script, prepare_folder
from splitbrain.cluster.embedded.user_namespace import is_inside
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.core.facets import Skew

pytestmark = pytest.mark.embedded

_CONTROLLER = """
import json, os, sys, threading, time
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.facets import PacketFault
from splitbrain.core.system import DaemonSpec
spec = DaemonSpec(name="sleeper", argv=("/bin/sleep", sys.argv[1]))
cluster = Embedded(node_count=3)
def live():
    with cluster.entered():
        cluster.up()
        cluster.start({node: [spec] for node in cluster.topology.nodes})
        cluster.network.cut("all", {"n1": frozenset({"n2", "n3"})})
        cluster.network.shape("late", {"clients": {"n1": PacketFault(delay_ms=10)}})
        cluster.daemons.pause("p", ["n2"])
        running = cluster._running
        print(json.dumps({
            "state": str(running.state.path),
            "hosts": [host_process.pid for host_process in running.processes.values()],
            "lease": running.lease.pid,
            "network": os.readlink("/proc/thread-self/ns/net"),
        }), flush=True)
        sys.stdin.readline()
        cluster.down()
        print("down", flush=True)
worker = threading.Thread(target=live)
worker.start()
worker.join()
"""


class Controller:
    """A controller in a separate process, with its cluster up."""

    def __init__(self, word):
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
        self.process = subprocess.Popen(
            [sys.executable, "-c", _CONTROLLER, word],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=environment,
        )
        self.reported = json.loads(self.process.stdout.readline())
        self.hosts = [state.ProcessId.of(pid) for pid in self.reported["hosts"]]

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.close()

    def end(self):
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        assert self.process.stdout.readline() == "down\n"
        assert self.process.wait(30) == 0
        self.close()

    def close(self):
        self.process.stdin.close()
        self.process.stdout.close()


@pytest.fixture
def begin():
    """Start controllers, which end with the test."""
    with contextlib.ExitStack() as stack:

        def make(word):
            made = Controller(word)
            stack.callback(made.kill)
            return made

        yield make


def networks():
    """Return the network namespaces of all threads."""
    found = set()
    # Path.glob raises if a process ends meanwhile.
    for path in map(Path, glob.glob("/proc/[0-9]*/task/[0-9]*/ns/net")):  # noqa: PTH207
        try:
            found.add(str(path.readlink()))
        except OSError:
            continue
    return found


def commands():
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            found.append(path.read_bytes().replace(b"\0", b" ").decode(errors="replace"))
        except OSError:
            continue
    return found


@pytest.mark.alone("it compares the mounts and namespaces of the whole machine")
def test_killed_controller_leaves_nothing(begin, wait_until):
    mounts = Path("/proc/mounts").read_text()
    word = f"12345.{os.getpid()}"
    controller = begin(word)
    assert controller.reported["network"] in networks()
    assert sum(word in line for line in commands()) >= 4
    controller.kill()
    wait_until(lambda: not any(host.is_alive() for host in controller.hosts), "hosts end")
    wait_until(lambda: state.ProcessId.of(controller.reported["lease"]) is None, "the lease ends")
    wait_until(lambda: not any(word in line for line in commands()), "daemons end")
    wait_until(lambda: controller.reported["network"] not in networks(), "the network ends")
    assert Path("/proc/mounts").read_text() == mounts
    wait_until(lambda: not Path(controller.reported["state"]).exists(), "the keys are gone")


def test_two_controllers_are_independent(begin, wait_until):
    first, second = begin("23451"), begin("23452")
    assert first.reported["network"] != second.reported["network"]
    state.sweep()
    assert all(host.is_alive() for host in (*first.hosts, *second.hosts))
    first.kill()
    wait_until(lambda: not any(host.is_alive() for host in first.hosts), "hosts end")
    assert all(host.is_alive() for host in second.hosts)
    wait_until(lambda: not Path(first.reported["state"]).exists(), "the keys are gone")
    assert Path(second.reported["state"]).is_dir()
    second.end()
    assert not any(host.is_alive() for host in second.hosts)
    assert not Path(second.reported["state"]).exists()


def plan_of(folder):
    return HostPlan(
        node="n1",
        address="10.77.0.11",
        number=1,
        folder=folder / "n1",
        as_root=not is_inside(),
    )


def test_booting_host_ends_when_its_controller_dies(tmp_path):
    """Its boot script reads a pipe, which is closed when the controller dies."""
    parent = ThreadPoolExecutor(1)
    try:
        plan = plan_of(tmp_path)
        keys = KeyPair.generate(), KeyPair.generate()
        prepare_folder(plan, host_key=keys[0], client_key=keys[1], hosts="127.0.0.1 localhost\n")
        script = boot_script(tmp_path)
        host_process = parent.submit(HostProcess.launch, plan, 1, script).result()
        host_process.await_network_request(time.monotonic() + 20)
        host_process._process.stdin.close()
        host_process.await_death()
        assert host_process.exit_status() not in (None, 0)
    finally:
        parent.shutdown()


def test_host_ends_with_its_parent_thread(tmp_path):
    parent = ThreadPoolExecutor(1)
    plan = plan_of(tmp_path)
    keys = KeyPair.generate(), KeyPair.generate()
    prepare_folder(plan, host_key=keys[0], client_key=keys[1], hosts="127.0.0.1 localhost\n")
    script = boot_script(tmp_path)
    host_process = parent.submit(HostProcess.launch, plan, 1, script).result()
    host_process.await_network_request(time.monotonic() + 20)
    parent.shutdown()
    host_process.await_death()
    assert host_process.exit_status() not in (None, 0)


def test_expired_lease_heals_the_node_and_is_reported(wait_until, clock_daemon):
    cluster = Embedded(node_count=2)
    with cluster.entered():
        try:
            cluster.up()
            cluster.start({"n1": [clock_daemon], "n2": [clock_daemon]})
            cluster.network.cut("cut", {"n1": frozenset({"n2"})})
            cluster.clocks.skew("jump", {"n1": Skew(offset_ns=10**12)})
            cluster.daemons.pause("p", ["n1"])
            cluster.daemons.kill("k", ["n2"])
            assert cluster.expired() == {}
            cluster._running.end_leases()

            def healed() -> bool:
                for node in ("n1", "n2"):  # the last renewal may arrive only now
                    cluster.host(node).run(["sh", "-c", "echo 1.0 > /run/splitbrain/lease"])
                return len(cluster.expired()) == 2

            wait_until(healed, "the watchdogs heal")
            assert cluster.host("n1").run(["nft", "list", "ruleset"]).stdout == b""
            assert abs(cluster.clocks.sample("n1")[0]) < 10**9
            assert cluster.daemons.running("n1") == {"clock": True}
            expired = cluster.expired()
            assert [event["undone"] for event in expired["n1"]] == [
                ["clock", "partition", "paused clock"]
            ]
            assert [event["undone"] for event in expired["n2"]] == [["left down clock"]]
            assert cluster.daemons.running("n2") == {"clock": False}
            # Healing twice is no error.
            cluster.network.heal("cut")
            cluster.clocks.heal("jump")
            cluster.daemons.heal("p")
            cluster.daemons.heal("k")
            for node in ("n1", "n2"):
                assert cluster.daemons.running(node) == {"clock": True}
            assert cluster.expired() == expired
        finally:
            cluster.down()


@pytest.mark.slow("other cases in CI take all its branches")
def test_lease_is_renewed_by_a_separate_process(wait_until, clock_daemon):
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()

            def lease():
                return cluster.host("n1").get("/run/splitbrain/lease").strip() or b"0"

            first = float(lease())
            wait_until(lambda: float(lease()) > first + 1, "it is renewed")
            assert cluster._running.lease.pid != os.getpid()
            # A reboot breaks its connection, which is restored.
            cluster.hosts.reboot("n1")
            cluster.host("n1").run(["sh", "-c", "echo 1.0 > /run/splitbrain/lease"])
            wait_until(lambda: float(lease()) > first, "it is renewed again")
            assert cluster.expired() == {}
        finally:
            cluster.down()


def test_dead_watchdog_is_restarted_before_a_fault(one):
    host = one.host("n1")
    record = json.loads(host.get("/run/splitbrain/watchdog.json"))
    host.run(["kill", "-9", str(record["pid"])])
    one.clocks.skew("a", {"n1": Skew(offset_ns=10**9)})
    again = json.loads(host.get("/run/splitbrain/watchdog.json"))
    assert again["pid"] != record["pid"]
    host.run(["kill", "-0", str(again["pid"])])
    one.clocks.heal("a")


def test_node_that_boots_with_an_intent_is_healed(one):
    """As after a power cut, when the controller is dead."""
    host = one.host("n1")
    host.run(["nft", "add", "table", "inet", "splitbrain"])
    chain = "chain inet splitbrain layer_x { type filter hook input priority 0; }"
    host.run(["nft", f"add {chain}"])
    host.run(["sh", "-c", "touch /var/lib/splitbrain/intent/partition"])
    assert ask(host, "prepare", {"lease_s": 15})["healed"] == ["partition"]
    assert host.run(["nft", "list", "ruleset"]).stdout == b""
    assert ask(host, "prepare", {"lease_s": 15})["healed"] == []
