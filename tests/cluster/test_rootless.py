"""Embedded hosts without root."""

import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
from driver_steps import ISOLATED, TESTS

import splitbrain
from splitbrain.checkers.registers.porcupine.helper import VARIABLE, ensure_helper
from splitbrain.cluster.embedded.user_namespace import is_inside

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.skipif(is_inside(), reason="it is about users outside of a user namespace"),
]
NAME = f"sbt{os.getpid()}"

_FAULTS = """
import json, socket, sys
from splitbrain.cluster.embedded.user_namespace import ensure_root, has_one_id, is_inside, outer_uid
ensure_root()
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.facets import Skew
from splitbrain.core.errors import RemoteError
from splitbrain.core.system import DaemonSpec
from splitbrain.util.polling import wait_until
import time
report = {"inside": is_inside(), "one_id": has_one_id(), "outer_uid": outer_uid()}
code = sys.argv[1]
spec = DaemonSpec(name="clock", argv=("/usr/bin/python3", "-ISc", code), ready_port=7000)
cluster = Embedded(node_count=3)
cluster.mount([sys.argv[2]])

def offset_s():
    with socket.create_connection((cluster.topology.addresses["n1"], 7000), timeout=10) as peer:
        return (int(peer.recv(100).split()[0]) - time.time_ns()) / 1e9

def reaches(node, other):
    script = f"import socket; socket.create_connection(('{other}', 7000), 1)"
    done = cluster.host(node).run(["/usr/bin/python3", "-c", script], check=False)
    return done.exit_status == 0

with cluster.entered():
    try:
        cluster.up()
        report["reasons"] = [cluster.network_reason, cluster.clocks_reason]
        cluster.start({node: [spec] for node in cluster.topology.nodes})
        host = cluster.host("n1")
        report["whoami"] = host.run(["id", "-un"]).stdout.decode().strip()
        report["home"] = host.run(["sh", "-c", "ls -A /home /mnt /media"]).stdout.decode()
        write = "echo x > /etc/x && mkdir /var/lib/y /opt/y && echo z > /usr/local/lib/z"
        report["writes"] = host.run(["sh", "-c", write], check=False).exit_status
        host.put(b"kept", "/var/lib/y/kept")
        report["get"] = host.get("/var/lib/y/kept").decode()
        report["before"] = reaches("n1", "n2")
        cluster.network.cut("a", {"n1": frozenset({"n2"})})
        report["cut"] = [reaches("n1", "n2"), reaches("n1", "n3")]
        cluster.clocks.skew("b", {"n1": Skew(offset_ns=500 * 10**9)})
        report["skewed_s"] = offset_s()
        cluster.daemons.kill("c", ["n2"])
        cluster.daemons.pause("d", ["n3"])
        report["held"] = [dict(cluster.daemons.running(node)) for node in ("n2", "n3")]
        cluster.hosts.reboot("n1")
        report["after_reboot"] = [offset_s(), host.get("/var/lib/y/kept").decode()]
        report["mounted"] = host.get(sys.argv[2] + "/file").decode()
        report["writes_mounted"] = host.run(["touch", sys.argv[2] + "/x"], check=False).exit_status
        cluster.network.heal("a")
        cluster.clocks.heal("b")
        for layer in "cd":
            cluster.daemons.heal(layer)
        assert wait_until(lambda: cluster.daemons.starting(["n2"]), 60) is None
        report["healed"] = [reaches("n1", "n2"), offset_s(), dict(cluster.daemons.running("n3"))]
        cut = cluster.network.cut("e", {"clients": frozenset({"n1"})})
        report["cut_off_clients"] = cut["clients"]["drops_from"]
        report["power"] = cluster.hosts.cannot_cut_power()
        report["expired"] = dict(cluster.expired())
    finally:
        cluster.down()
print(json.dumps(report))
"""

_KILLED = """
import sys
from splitbrain.cluster.embedded.user_namespace import ensure_root
ensure_root()
from splitbrain.cluster.embedded.cluster import Embedded
cluster = Embedded(node_count=2)
with cluster.entered():
    cluster.up()
    print("up", flush=True)
    sys.stdin.read()
"""

_TEST = """
import os
def test_a_run(splitbrain):
    run = splitbrain.run(system="raft", nemeses=[], time_limit_s=2, nodes=3, concurrency=3)
    assert (os.geteuid() == 0) == (os.environ["CHOSEN"] == "embedded")
    assert run.valid, run.explanation
    assert run.result.evidence.history is not None
def test_a_wrong_name(splitbrain):
    splitbrain.run(system="nonsense")
"""


@dataclass(frozen=True)
class Ordinary:
    """An ordinary user, and how to run commands as it."""

    uid: int
    home: Path
    python: str
    environment: Mapping[str, str]

    def command(self, *argv: str) -> tuple[str, ...]:
        if os.geteuid() != 0:
            return argv
        ids = (f"--reuid={self.uid}", f"--regid={self.uid}", "--clear-groups")
        return ("setpriv", *ids, *argv)

    def start(self, *arguments: str, **more: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            self.command(self.python, *arguments),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            cwd=self.home,
            env={**self.environment, **more},
        )

    def run(self, *arguments: str, **more: str) -> subprocess.CompletedProcess[str]:
        process = self.start(*arguments, **more)
        out, err = process.communicate(timeout=200)
        return subprocess.CompletedProcess(arguments, process.returncode, out, err)

    def run_pytest(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = self.command(self.python, "-m", "pytest", "--basetemp=temporary", *arguments)
        return subprocess.run(
            (*ISOLATED, *command),
            cwd=self.home,
            env={**self.environment, "PATH": f"{self.environment['PATH']}:/usr/sbin:/sbin"},
            capture_output=True,
            text=True,
            check=False,
        )

    def states(self) -> list[str]:
        folder = Path(f"/dev/shm/splitbrain-{self.uid}")
        return sorted(path.name for path in folder.iterdir()) if folder.is_dir() else []

    def processes(self) -> list[int]:
        found = []
        for path in Path("/proc").glob("[0-9]*"):
            try:
                if path.stat().st_uid == self.uid and (path / "cmdline").read_bytes():
                    found.append(int(path.name))
            except OSError:
                continue
        return sorted(found)


@pytest.fixture(scope="module")
def ordinary() -> Iterator[Ordinary]:
    """An ordinary user: the one who runs the tests, or for root a temporary one."""
    if os.geteuid() != 0:
        me = pwd.getpwuid(os.getuid())
        home = Path(tempfile.mkdtemp(prefix="splitbrain-user-"))
        yield _ordinary(me.pw_uid, home)
        shutil.rmtree(home)
        return
    home = Path(tempfile.mkdtemp(prefix="splitbrain-user-"))
    subprocess.run(
        ["useradd", "--no-create-home", "--home-dir", str(home), "--shell", "/bin/sh", NAME],
        check=True,
    )
    try:
        uid = pwd.getpwnam(NAME).pw_uid
        os.chown(home, uid, uid)
        yield _ordinary(uid, home)
    finally:
        subprocess.run(["userdel", NAME], check=True, capture_output=True)
        shutil.rmtree(home)
        shutil.rmtree(f"/dev/shm/splitbrain-{uid}", ignore_errors=True)


def _ordinary(uid: int, home: Path) -> Ordinary:
    helper = home / "porcupine"
    shutil.copy(ensure_helper(), helper)
    helper.chmod(0o755)
    path = [str(Path(splitbrain.__file__).parent.parent)]
    path += [item for item in sys.path if item.endswith("-packages")]
    environment = {
        "HOME": str(home),
        "PATH": "/usr/local/bin:/usr/bin:/bin",
        "PYTHONPATH": os.pathsep.join(path),
        "PYTHONDONTWRITEBYTECODE": "1",
        VARIABLE: str(helper),
    }
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    # Check again as the user: setpriv itself may have more access.
    again = "import os, sys; os.execv(sys.executable, [sys.executable, '-c', sys.argv[1]])"
    for python in (sys.executable, f"/usr/bin/{version}", f"/usr/local/bin/{version}"):
        user = Ordinary(uid=uid, home=home, python=python, environment=environment)
        try:
            if user.run("-c", again, "import splitbrain.runs.execute").returncode == 0:
                return user
        except OSError:
            continue
    pytest.skip(f"no Python {version} with splitbrain is one that other users may run")


@pytest.fixture
def leaves_nothing(ordinary, wait_until):
    """Check that the user has no new state or processes afterwards."""
    before = set(ordinary.processes())
    yield
    wait_until(lambda: set(ordinary.processes()) <= before, "processes end")
    assert ordinary.states() == []


def answer(done: subprocess.CompletedProcess[str]) -> dict:
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])


def clock_code(clock_daemon) -> str:
    return clock_daemon.argv[-1]


@pytest.mark.slow("CI has drivers with xdist, and a run without root")
@pytest.mark.packages("redis-server")
def test_drivers_reach_their_clusters_without_root_and_with_xdist(ordinary, leaves_nothing):
    (ordinary.home / "test_drivers.py").write_text(TESTS)
    session = ordinary.run_pytest("-q", "-n1", "--splitbrain-strict", "test_drivers.py")
    assert "3 passed, 1 xfailed" in session.stdout, session.stdout + session.stderr


@pytest.mark.slow("CI has this sweep as root, and a run without root")
def test_a_sweep_finds_a_lost_reply_without_root(ordinary, leaves_nothing, repository):
    for name in ("wallet.py", "test_wallet.py"):
        shutil.copy(repository / "examples/sweep" / name, ordinary.home)
    sweep = "--splitbrain-sweep=reply-lost@clients/n1/RPUSH"
    session = ordinary.run_pytest(sweep, "test_wallet.py")
    assert "assert 20 == 10 (test_wallet.py:11)" in session.stdout, session.stdout + session.stderr


def test_all_facets_work_without_root(ordinary, leaves_nothing, clock_daemon):
    mounted = ordinary.home / "mounted files"
    mounted.mkdir(mode=0o755)
    (mounted / "file").write_text("content")
    report = answer(ordinary.run("-c", _FAULTS, clock_code(clock_daemon), str(mounted)))
    assert (report["mounted"], report["writes_mounted"]) == ("content", 1)
    assert report["inside"] is True
    assert report["outer_uid"] == ordinary.uid
    assert report["reasons"] == [None, None]
    assert report["whoami"] == "root"
    assert report["home"].split() == ["/home:", "/media:", "/mnt:"]
    assert (report["writes"], report["get"]) == (0, "kept")
    assert report["before"] is True
    assert report["cut"] == [False, True]
    assert 499 < report["skewed_s"] < 501
    assert report["held"] == [{"clock": False}, {"clock": False}]
    assert 499 < report["after_reboot"][0] < 501
    assert report["after_reboot"][1] == "kept"
    assert report["healed"][0] is True
    assert abs(report["healed"][1]) < 1
    assert report["healed"][2] == {"clock": True}
    assert "memory" in report["power"]
    assert report["cut_off_clients"] == ["10.77.0.11"]
    assert report["expired"] == {}


def test_run_of_an_ordinary_user_owns_its_files(ordinary, leaves_nothing):
    options = ("--nodes", "3", "--nemesis", "partition,kill,pause,clock", "--time-limit", "12")
    options += ("--rate", "50")
    done = ordinary.run("-m", "splitbrain.cli.main", "run", *options, "--seed", "5", "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads(done.stdout)
    assert report["verdict"] == "valid"
    path = ordinary.home / report["path"]
    owners = {item.stat().st_uid for item in (path, *path.rglob("*"))}
    assert owners == {ordinary.uid}
    shown = ordinary.run("-m", "splitbrain.cli.main", "show", report["path"])
    assert shown.returncode == 0, shown.stderr


@pytest.mark.slow("CI has several clusters as root, and a run without root")
def test_several_clusters_work_without_root(ordinary, leaves_nothing):
    options = ("--nodes", "1", "--nemesis", "none", "--time-limit", "4", "--rate", "50", "--json")
    done = ordinary.run("-m", "splitbrain", "run", "--test-count", "3", "--workers", "2", *options)
    assert done.returncode == 0, done.stdout + done.stderr
    assert [json.loads(line)["verdict"] for line in done.stdout.splitlines()] == ["valid"] * 3


@pytest.mark.slow("other cases in CI take all its branches")
def test_exit_code_of_errors_is_kept(ordinary, leaves_nothing):
    done = ordinary.run("-m", "splitbrain.cli.main", "run", "--system", "nonsense")
    assert done.returncode == 254
    assert done.stderr.startswith("splitbrain: there is no system 'nonsense'")
    done = ordinary.run("-m", "splitbrain.cli.main", "run", "--disk", "ext4", "--time-limit", "1")
    assert done.returncode == 255
    assert "needs the machine's root" in done.stdout + done.stderr


@pytest.mark.slow("CI has Ctrl-C as root, and a killed controller without root")
def test_ctrl_c_works_without_root(ordinary, leaves_nothing, wait_until):
    store = ordinary.home / "stopped"
    arguments = ("run", "--nodes", "3", "--time-limit", "100", "--store", str(store))
    process = ordinary.start("-m", "splitbrain.cli.main", *arguments)
    wait_until(lambda: _size(store) > 100_000, "operations are journaled", 60)
    process.send_signal(signal.SIGINT)
    out, _ = process.communicate(timeout=100)
    assert process.returncode == 2
    assert "stopping: healing" in out
    assert next(store.glob("*/*/result.json")).is_file()


def _size(store: Path) -> int:
    """Return how much is journaled; the file is preallocated."""
    return sum(len(file.read_bytes().rstrip(b"\0")) for file in store.glob("*/2*/journal"))


def test_killed_controller_leaves_no_hosts_or_keys(ordinary, wait_until):
    before = set(ordinary.processes())
    process = ordinary.start("-c", _KILLED)
    assert process.stdout.readline() == "up\n"
    assert len(ordinary.states()) == 1
    process.kill()
    process.communicate()
    wait_until(lambda: set(ordinary.processes()) <= before, "the hosts end")
    assert ordinary.states() == []
    assert "nothing was left behind" in ordinary.run("-m", "splitbrain.cli.main", "cleanup").stdout


@pytest.mark.slow("CI has pytest with xdist as root, and a run without root")
@pytest.mark.parametrize("chosen", ["", "embedded"])
def test_pytest_works_without_root(ordinary, leaves_nothing, chosen):
    tests = ordinary.home / f"tests{chosen}"
    tests.mkdir()
    (tests / "test_mine.py").write_text(_TEST)
    options = ("-q", "-p", "no:cacheprovider", f"--basetemp={ordinary.home}/temporary")
    options += ("--cluster", chosen) if chosen else ()
    plugin = () if _is_installed() else ("-p", "splitbrain.pytest_plugin")
    done = ordinary.run("-m", "pytest", *options, *plugin, str(tests), CHOSEN=chosen)
    assert "1 failed, 1 passed" in done.stdout, done.stdout
    assert "there is no system 'nonsense'" in done.stdout


def _is_installed() -> bool:
    from importlib.metadata import entry_points

    return any(item.name == "splitbrain" for item in entry_points(group="pytest11"))


@pytest.mark.slow("other cases in CI take all its branches")
def test_unpacked_packages_are_visible_to_controller_and_hosts(ordinary, leaves_nothing):
    system = ordinary.home / "cache" / "splitbrain" / "packages" / "system"
    program = system / "usr" / "bin" / "splitbrain-hello"
    program.parent.mkdir(parents=True)
    program.write_text("#!/bin/sh\necho hello\n")
    program.chmod(0o755)
    (system / ".complete").touch()
    _give(ordinary.home / "cache", ordinary.uid)
    script = """
import subprocess
from splitbrain.cluster.embedded.user_namespace import ensure_root
ensure_root()
from splitbrain.cluster.embedded.cluster import Embedded
print(subprocess.run(["splitbrain-hello"], capture_output=True, text=True).stdout.strip())
cluster = Embedded(node_count=1)
with cluster.entered():
    try:
        cluster.up()
        print(cluster.host("n1").run(["splitbrain-hello"]).stdout.decode().strip())
        cluster.host("n1").run(["test", "-x", "/usr/bin/python3"])
    finally:
        cluster.down()
"""
    done = ordinary.run("-c", script, XDG_CACHE_HOME=str(ordinary.home / "cache"))
    assert done.stdout == "hello\nhello\n", done.stderr
    assert not Path("/usr/bin/splitbrain-hello").exists()


def _give(folder: Path, uid: int) -> None:
    if os.geteuid() == 0:
        for path in (folder, *folder.rglob("*")):
            os.chown(path, uid, uid)


@pytest.mark.slow("other cases in CI take all its branches")
def test_doctor_reports_embedded_hosts_as_usable(ordinary, leaves_nothing):
    done = ordinary.run("-m", "splitbrain.cli.main", "doctor", "--json")
    rows = {row["name"]: row for row in map(json.loads, done.stdout.splitlines())}
    assert rows["embedded"]["status"] in ("OK", "DEGRADED"), done.stdout
    lacking = {item["what"] for item in rows["embedded"]["missing"]}
    rights = {item for item in lacking if item.startswith("the right to use /dev/")}
    assert lacking - rights <= {"users other than root on the hosts"}


@pytest.mark.slow("CI has upgrades as root, and a run without root")
def test_releases_for_upgrades_are_fetched_outside_of_the_private_network(
    ordinary, leaves_nothing, repository
):
    system = ordinary.home / "released.py"
    system.write_text((repository / "tests/testdata/plugins/released.py").read_text())
    upgrade = {"id": "up", "kind": "upgrade", "start": {"at_s": 1}, "duration_s": 1}
    schedule = ordinary.home / "upgrade.json"
    schedule.write_text(json.dumps({"version": 1, "faults": [upgrade]}))
    options = ("--system", f"{system}:Released", "--nodes", "2", "--time-limit", "5")
    faults = ("--release", "2.0", "--schedule", str(schedule), "--json")
    done = ordinary.run("-m", "splitbrain.cli.main", "run", *options, *faults)
    assert "fetching released 3.0" in done.stderr, done.stderr
    assert "unknown format of values.json" in done.stdout
