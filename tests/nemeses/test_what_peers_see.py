"""The table "What a peer sees" of docs/reference/faults.md is true on embedded hosts."""

import errno
import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.disk import disk_reason
from splitbrain.core.errors import NotReadyYetError, StillInjectingError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, ClusterView, Fault
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec
from splitbrain.nemeses.shared.node_fault import require_ready
from splitbrain.util.polling import tries

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.skipif(disk_reason() is not None, reason=str(disk_reason())),
]

PAGE = Path(__file__).parents[2] / "docs/reference/faults.md"
PORT = 7000
CLOSED_PORT = 7001
QUIET_S = 0.3
"""Longer than the 0.2 s after which a kernel sends a lost packet again."""
DEADLINE_S = 30.0
SERVER = f"""
import socket
open("/srv/data/file", "w").write("for a wipe to delete")
server = socket.create_server(("", {PORT}))
connections = []
while True:
    connections.append(server.accept()[0])
    connections[-1].send(b"!")
"""
# The name in the table, the kind, and its parameters.
FAULTS = [
    ("`kill`", "kill", {}),
    ("`stop`", "stop", {}),
    ("`reboot`", "reboot", {}),
    ("`wipe`", "wipe", {}),
    ("silent `kill`", "kill", {"silent": True}),
    ("`power`", "power", {}),
    ("`power`", "power", {"stay_off": True}),
    ("`pause`", "pause", {}),
    ("`partition`", "partition", {"shape": "clients"}),
    ("`partition` with `reject`", "partition", {"shape": "clients", "reject": True}),
]


@pytest.fixture(scope="module")
def testbed() -> Iterator[Testbed]:
    """Two hosts. The tests run in their network, and are clients of the server on n1."""
    cluster = Embedded(node_count=2, disk="ext4")
    with cluster.entered():
        try:
            cluster.up()
            argv = ("/usr/bin/python3", "-ISc", SERVER)
            server = DaemonSpec(name="server", argv=argv, ready_port=PORT, data_dirs=("/srv/data",))
            cluster.start({"n1": [server]})
            yield Testbed(
                nodes=cluster.topology.nodes,
                addresses=cluster.topology.addresses,
                host=cluster.host,
                daemons=cluster.daemons,
                network=cluster.network,
                hosts=cluster.hosts,
                data_files=cluster.data_files,
                kept_by_wipe=(),
                facts={"recovery_bound_s": 0.1},
            )
        finally:
            cluster.down()


def read_row(name):
    section = PAGE.read_text().split("### What a peer sees")[1].split("\n#")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|")]
    (row,) = [row for row in rows if name in row[0].split(", ")]
    return [re.split("[;,] ", cell)[0] for cell in row[1:]]


def connect(testbed):
    connection = socket.create_connection((testbed.addresses["n1"], PORT), DEADLINE_S)
    assert connection.recv(1) == b"!"
    connection.settimeout(QUIET_S)
    return connection


def try_to_read(connection):
    try:
        return "data" if connection.recv(1) else "orderly close"
    except TimeoutError:
        return "silence"
    except ConnectionError:
        return "reset"


def try_to_connect(testbed):
    try:
        socket.create_connection((testbed.addresses["n1"], PORT), QUIET_S).close()
    except TimeoutError:
        return "times out"
    except ConnectionRefusedError:
        return "refused"
    return "accepted"


def finish(call, *arguments):
    for _ in tries(DEADLINE_S, 0.02):
        try:
            return call(*arguments)
        except StillInjectingError, NotReadyYetError:
            pass
    raise AssertionError(f"{call.__name__} does not finish")


@pytest.mark.slow(
    "other cases in CI take all its branches", but=["`power`-power-{'stay_off': True}"]
)
@pytest.mark.parametrize(("name", "kind", "params"), FAULTS, ids=str)
def test_a_client_sees_what_the_manual_says(testbed, name, kind, params):
    nemesis = catalog.nemesis(kind)
    fault = Fault(id="it", kind=kind, start=At(0), duration_s=1, target=["n1"], params=params)
    view = ClusterView(nodes=testbed.nodes, primaries=(), rng=Keyed.of(1))
    when_idle, when_sending, when_connecting = read_row(name)
    is_back_at_once = kind in ("reboot", "power", "wipe") and not params
    if is_back_at_once:
        when_connecting = "accepted"
        when_sending = "reset" if when_sending == "silence" else when_sending

    with connect(testbed) as idle, connect(testbed) as sending:
        injection = finish(nemesis.inject, testbed, nemesis.resolve(fault, view))
        try:
            assert try_to_read(idle) == when_idle
            sending.send(b"?")
            assert try_to_read(sending) == when_sending
            finish(require_ready, testbed, ["n1"])
            assert try_to_connect(testbed) == when_connecting
        finally:
            finish(nemesis.heal, testbed, injection)

        connect(testbed).close()
        assert try_to_read(idle) == when_idle  # healing does not say goodbye either
        assert b"splitbrain" not in testbed.host("n1").run(["nft", "list", "tables"]).stdout


def test_a_silently_killed_node_forgets_its_connections(testbed):
    """Otherwise it would close them long after healing, when its kernel repeats the FINs."""
    with connect(testbed) as connection:
        testbed.network.silence("it", ["n1"])
        testbed.daemons.kill("it", ["n1"])
        sockets = testbed.host("n1").run(["ss", "-Htan", f"sport = {PORT}"]).stdout
        testbed.network.heal("it")
        testbed.daemons.heal("it")
        assert sockets == b""

        connection.settimeout(DEADLINE_S)
        connection.send(b"?")
        assert try_to_read(connection) == "reset"


def test_a_node_that_is_started_ends_its_silence_but_not_that_of_others(testbed):
    def answers(node):
        with socket.socket() as attempt:
            attempt.settimeout(QUIET_S)
            return attempt.connect_ex((testbed.addresses[node], CLOSED_PORT)) == errno.ECONNREFUSED

    testbed.network.silence("it", ["n1", "n2"], through_reboot=True)
    try:
        testbed.network.end_silence(["n2"])
        assert (answers("n1"), answers("n2")) == (False, True)
        testbed.network.end_silence(["n1"])
        assert answers("n1")
    finally:
        testbed.network.heal("it")
