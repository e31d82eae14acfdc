"""Skewed clocks, as seen by a running daemon."""

import contextlib
import socket
import time

import pytest

from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import Skew
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded
SECOND = 1_000_000_000
SLACK = SECOND


@pytest.fixture(scope="module")
def clocks(five, clock_daemon):
    five.start({node: [clock_daemon] for node in five.topology.nodes})
    yield five
    five.stop()


def read(cluster, node):
    """Return the daemon's (wall, monotonic) clocks relative to those of this process."""
    with socket.create_connection((cluster.topology.addresses[node], 7000), timeout=10) as peer:
        wall, steady = map(int, peer.recv(100).split())
    return wall - time.time_ns(), steady - time.monotonic_ns()


def near(value, wanted, slack=SLACK):
    return abs(value - wanted) < slack


@pytest.mark.smoke
def test_jump_affects_only_the_wall_clock_and_is_healed(clocks):
    proof = clocks.clocks.skew(
        "jump", {"n1": Skew(offset_ns=3600 * SECOND), "n2": Skew(offset_ns=-86400 * SECOND)}
    )
    for node, offset in (("n1", 3600 * SECOND), ("n2", -86400 * SECOND)):
        wall, steady = read(clocks, node)
        assert near(wall, offset)
        assert near(steady, 0)
        assert near(proof[node]["before_ns"], 0)
        assert near(proof[node]["after_ns"], offset)
        assert list(proof[node]["daemons"]["clock"]) == ["preload"]
        sampled, uncertainty = clocks.clocks.sample(node)
        assert near(sampled, offset)
        assert 0 < uncertainty < SECOND
    assert near(read(clocks, "n3")[0], 0)
    clocks.clocks.heal("jump")
    clocks.clocks.heal("jump")
    for node in ("n1", "n2"):
        assert near(read(clocks, node)[0], 0)


def test_layers_add_up_and_are_healed_separately(clocks):
    clocks.clocks.skew("a", {"n1": Skew(offset_ns=100 * SECOND)})
    clocks.clocks.skew("b", {"n1": Skew(offset_ns=-1000 * SECOND)})
    assert near(read(clocks, "n1")[0], -900 * SECOND)
    clocks.clocks.heal("a")
    assert near(read(clocks, "n1")[0], -1000 * SECOND)
    clocks.clocks.heal("b")
    assert near(read(clocks, "n1")[0], 0)


def test_rate_keeps_its_base_when_other_layers_change(clocks, wait_until):
    before = time.monotonic()
    clocks.clocks.skew("fast", {"n1": Skew(rate_ppb=20 * SECOND)})  # twenty-one times as fast
    began = time.monotonic()
    wait_until(lambda: read(clocks, "n1")[0] > 10 * SECOND, "it runs ahead")
    clocks.clocks.skew("other", {"n1": Skew(offset_ns=-1000 * SECOND)})
    clocks.clocks.heal("other")
    least = time.monotonic() - began
    ahead = read(clocks, "n1")[0]
    most = time.monotonic() - before
    assert least * 20 * SECOND - SLACK < ahead < most * 20 * SECOND + SLACK
    assert ahead > 10 * SECOND
    clocks.clocks.heal("fast")
    assert near(read(clocks, "n1")[0], 0)


def test_strobe_alternates(clocks, wait_until):
    clocks.clocks.skew("strobe", {"n1": Skew(offset_ns=500 * SECOND, strobe_ns=SECOND // 5)})
    changes = []

    def changed() -> bool:
        shown = read(clocks, "n1")[0]
        on = near(shown, 500 * SECOND)
        assert on or near(shown, 0)
        if not changes or changes[-1] != on:
            changes.append(on)
        return len(changes) >= 5

    wait_until(changed, "the offset alternates")
    clocks.clocks.heal("strobe")
    assert near(read(clocks, "n1")[0], 0)


def test_daemon_started_later_sees_the_skew(clocks):
    clocks.daemons.kill("k", ["n2"])
    proof = clocks.clocks.skew("a", {"n2": Skew(offset_ns=77 * SECOND)})
    assert proof["n2"]["daemons"] == {"clock": None}
    clocks.daemons.heal("k")
    deadline = time.monotonic() + 20
    while True:
        try:
            assert near(read(clocks, "n2")[0], 77 * SECOND)
            break
        except ConnectionError:
            assert time.monotonic() < deadline
    clocks.clocks.heal("a")
    assert near(read(clocks, "n2")[0], 0)


def test_too_many_layers_are_rejected(clocks):
    for number in range(8):
        clocks.clocks.skew(f"l{number}", {"n1": Skew(offset_ns=SECOND)})
    with pytest.raises(HarnessError, match="n1: more than 8 faults skew its clock"):
        clocks.clocks.skew("l8", {"n1": Skew(offset_ns=SECOND)})
    assert near(read(clocks, "n1")[0], 8 * SECOND)
    for number in range(9):
        clocks.clocks.heal(f"l{number}")
    assert near(read(clocks, "n1")[0], 0)


@pytest.fixture
def without_preload(one, clock_daemon):
    """The clock daemon on one host, started by a shell with another environment."""
    script = 'trap "" INT; env -i "$@"; true'
    argv = ("/bin/sh", "-c", script, "launcher", *clock_daemon.argv)
    one.start({"n1": [DaemonSpec(name="bare", argv=argv, ready_port=7000)]})
    yield one
    one.clocks.heal("a")
    one.stop()


@pytest.mark.smoke
@pytest.mark.node_python
def test_daemon_without_preload_sees_the_skew(without_preload):
    cluster = without_preload
    proof = cluster.clocks.skew("a", {"n1": Skew(offset_ns=3600 * SECOND)})
    seen = proof["n1"]["daemons"]["bare"]
    assert len(seen["preload"]) == 1  # the shell
    assert [near(item["offset_ns"], 3600 * SECOND) for item in seen["vdso"].values()] == [True]
    wall, steady = read(cluster, "n1")
    assert near(wall, 3600 * SECOND)
    assert near(steady, 0)
    cluster.clocks.heal("a")
    assert near(read(cluster, "n1")[0], 0)


def test_paused_and_restarted_daemons_see_the_skew(without_preload, wait_until):
    cluster = without_preload
    cluster.daemons.pause("p", ["n1"])
    cluster.clocks.skew("a", {"n1": Skew(offset_ns=-3600 * SECOND)})
    assert cluster.daemons.running("n1") == {"bare": False}
    cluster.daemons.heal("p")
    assert near(read(cluster, "n1")[0], -3600 * SECOND)
    cluster.daemons.kill("k", ["n1"])
    cluster.daemons.heal("k")

    def is_skewed() -> bool:
        with contextlib.suppress(ConnectionError):
            return near(read(cluster, "n1")[0], -3600 * SECOND)
        return False

    wait_until(is_skewed, "the watchdog skews the new process")


_SLOW_START = """
import socket, time
for _ in range(40):
    print(time.time(), flush=True)
    time.sleep(0.01)
server = socket.create_server(("", 7000))
time.sleep(1000)
"""


def test_skew_reaches_a_program_that_a_shell_becomes_while_it_starts(one):
    """Databases are often started by a script, and log much before they are ready."""
    argv = ("/bin/sh", "-c", 'exec env -i "$@"', "sh", "/usr/bin/python3", "-ISc", _SLOW_START)
    one.clocks.skew("a", {"n1": Skew(offset_ns=3600 * SECOND)})
    spec = DaemonSpec(name="slow", argv=argv, ready_port=7000)
    one.start({"n1": [spec]})
    try:
        (log,) = one.log_paths("n1", spec)
        lines = one.host("n1").get(log).decode().splitlines()
        assert near(int(float(lines[-1]) * SECOND) - time.time_ns(), 3600 * SECOND)
    finally:
        one.clocks.heal("a")
        one.stop()


_TRACED = """
import ctypes, os, time
child = os.fork()
if child == 0:
    time.sleep(1000)
ctypes.CDLL(None).ptrace(0x4206, child, None, None)
print("ready", flush=True)
time.sleep(1000)
"""


def test_daemon_whose_clock_cannot_be_skewed_is_an_error(one):
    """A process that is already traced cannot be traced."""
    argv = ("/usr/bin/env", "-u", "LD_PRELOAD", "/usr/bin/python3", "-ISc", _TRACED)
    one.start({"n1": [DaemonSpec(name="plain", argv=argv, ready_line="ready")]})
    try:
        with pytest.raises(RemoteError, match="clock of plain is unavailable to faults: process"):
            one.clocks.skew("a", {"n1": Skew(offset_ns=SECOND)})
    finally:
        one.clocks.heal("a")
        one.stop()
    assert near(one.clocks.sample("n1")[0], 0)


@pytest.mark.smoke
def test_machine_clock_is_unchanged(clocks):
    before = time.time() - time.monotonic()
    clocks.clocks.skew("jump", {"n1": Skew(offset_ns=10**6 * SECOND)})
    assert abs(time.time() - time.monotonic() - before) < 60
    shown = int(clocks.host("n1").run(["date", "+%s"]).stdout)
    assert abs(shown - time.time()) < 60
    clocks.clocks.heal("jump")
