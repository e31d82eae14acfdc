"""No packet for a node leaves the machine, whatever a plug-in starts or a test's driver dials.

The product runs on a machine made for the test: a network namespace with an uplink, whose default
route leads there, and whose packets are counted.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.embedded

_MACHINE = """set -e
echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6
ip -batch - <<END
link set lo up
link add uplink type veth peer name provider
addr add 192.0.2.2/24 dev uplink
link set uplink up
link set provider up
neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev uplink nud permanent
route add default via 192.0.2.1
END
status=0
"$@" || status=$?
awk '$1 == "uplink:" { print "packets=" $11 }' /proc/net/dev
exit $status
"""

_LIBRARY = """
import os, socket, subprocess, sys, threading, time

def talk(parent=None):
    while parent in (None, os.getppid()):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            try:
                sender.sendto(b"anyone?", ("10.77.0.11", 4000))
            except OSError:
                pass  # no way there
        try:
            socket.create_connection(("10.77.0.11", 22), timeout=0.1).close()
            open(f"{os.path.dirname(__file__)}/reached-{parent is None}", "w").close()
        except OSError:
            pass
        time.sleep(0.01)

if __name__ == "__main__":
    talk(int(sys.argv[1]))
else:
    threading.Thread(target=talk, daemon=True).start()
    child = subprocess.Popen([sys.executable, __file__, str(os.getpid())])
"""

_SYSTEM = """
import library
from splitbrain.system_under_test.reference.raft.system import RaftSystem
class Mine(RaftSystem): ...
"""

_TEST = """
def test_a_run(splitbrain):
    options = {"nodes": 2, "time_limit_s": 1, "nemeses": []}
    run = splitbrain.run(system="system.py:Mine", **options)
    assert run.result.failure is None
"""

_DRIVERS = r"""
import multiprocessing, socket, subprocess
import pytest
import splitbrain as sb

# It answers with its name and its address, as a server would advertise it.
SERVER = '''
import socket, sys
server = socket.create_server((sys.argv[2], 7000))
while True:
    with server.accept()[0] as driver:
        driver.sendall(" ".join(sys.argv[1:]).encode())
'''

class Pair(sb.System):
    def daemons(self, node, topology):
        argv = ("/usr/bin/python3", "-ISc", SERVER, node, topology.addresses[node])
        return [sb.DaemonSpec(name="pair", argv=argv, ready_port=7000)]

def ask_in_python(host):
    with socket.create_connection((host, 7000), 60) as driver:
        return driver.recv(99).decode()

def ask_in_c(host):
    script = f"echo >/dev/udp/{host}/7000; timeout 60 cat </dev/tcp/{host}/7000"
    return subprocess.run(("bash", "-c", script), capture_output=True, text=True).stdout

def test_drivers(splitbrain):
    start = splitbrain.start(system=Pair, nodes=2, workload="none")
    with pytest.raises(AssertionError, match="(?s)unknown.*not reached port 7001 of n2"):
        with socket.create_server(("", 7001)), start as cluster:
            n1, n2 = map(cluster.peer_address, cluster.nodes)
            assert ask_in_c(n2) == ask_in_python(n2) == f"n2 {n2}"
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                assert pool.apply(ask_in_python, [n1]) == f"n1 {n1}"

            ask = f"timeout 60 bash -c 'cat </dev/tcp/{n2}/7000'"
            with cluster.partition("n1"):
                assert not cluster.run("n1", ask.replace("60", "0.2"), check=False)
            with cluster.packets("n1", shape="delay", delay_ms=1):
                assert cluster.run("n1", ask).stdout == f"n2 {n2}"
            recorder = cluster.record_messages()
            assert cluster.run("n1", ask).stdout == ask_in_c(n2) == f"n2 {n2}"
            recorder.stop()

            # This alone cannot be prevented, but it stays on the machine.
            subprocess.run(("bash", "-c", f": </dev/tcp/{n2}/7001"), check=True)
    assert ask_in_c(n1) == ""
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A folder with a system whose client library talks to nodes as soon as it is imported."""
    (tmp_path / "library.py").write_text(_LIBRARY)
    (tmp_path / "system.py").write_text(_SYSTEM)
    (tmp_path / "test_mine.py").write_text(_TEST)
    return tmp_path


def on_machine(project: Path, *arguments: str) -> tuple[int, str]:
    """Run Python in a separate network; return how many packets left it, and the output."""
    path = os.pathsep.join([str(project), *filter(None, sys.path)])
    done = subprocess.run(
        ["unshare", "--net", "sh", "-c", _MACHINE, "machine", sys.executable, *arguments],
        cwd=project,
        env={**os.environ, "PYTHONPATH": path},
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )
    said, _, packets = done.stdout.rpartition("packets=")
    assert packets, done.stderr
    return int(packets), said + done.stderr


def test_the_watched_machine_counts_what_a_library_sends(project: Path) -> None:
    packets, _ = on_machine(project, "-c", "import library, time; time.sleep(0.5)")
    assert packets > 0


def test_a_run_keeps_them_inside_and_lets_the_library_reach_the_nodes(project: Path) -> None:
    options = ("--system", "system.py:Mine", "--nodes", "2", "--time-limit", "1")
    command = ("-m", "splitbrain", "run", "--nemesis", "none", "--json", *options)
    packets, said = on_machine(project, *command)
    assert packets == 0
    assert json.loads(said.splitlines()[0])["verdict"], said
    assert (project / "reached-True").exists()
    assert (project / "reached-False").exists()


@pytest.mark.slow("CI has a run that keeps them inside", but=["the session"])
@pytest.mark.parametrize("imported_by", ["the session", "the run"])
def test_a_pytest_session_keeps_them_inside(project: Path, imported_by: str) -> None:
    """A session is inside when embedded hosts are asked for, and else a run is by itself."""
    asked = ()
    if imported_by == "the session":
        (project / "conftest.py").write_text("import library\n")
        asked = ("--cluster", "embedded")
    plugin = ("-p", "no:cacheprovider")
    packets, said = on_machine(project, "-m", "pytest", "-q", *plugin, *asked, "test_mine.py")
    assert "1 passed" in said
    assert packets == 0
    assert (project / "reached-True").exists()


@pytest.mark.thorough
def test_drivers_of_a_test_in_the_machines_network_reach_only_the_nodes(project: Path) -> None:
    (project / "test_mine.py").write_text(_DRIVERS)
    plugin = ("-p", "no:cacheprovider")
    packets, said = on_machine(project, "-m", "pytest", "-q", *plugin, "test_mine.py")
    assert packets == 0
    assert "1 passed" in said, said


def test_a_pytest_session_without_embedded_hosts_keeps_its_network(project: Path) -> None:
    (project / "test_mine.py").write_text(
        "import socket\n"
        "def test_uplink():\n"
        "    assert 'uplink' in {name for _, name in socket.if_nameindex()}\n"
    )
    for asked in ((), ("--cluster", "sim")):
        _, said = on_machine(project, "-m", "pytest", "-q", *asked, "test_mine.py")
        assert "1 passed" in said
