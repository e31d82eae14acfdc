"""On hosts that outlive the run, faults and clean-ups touch only the system's own files."""

import contextlib
import json
import re
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.cluster.ssh_cluster import clean
from splitbrain.core.errors import HarnessError, SetupError
from splitbrain.core.facets import DiskFault, FileCorruption, FileTrap
from splitbrain.core.system import DaemonSpec
from splitbrain.runs.hosts.node_data import copy_node_data

pytestmark = pytest.mark.embedded

WRITER = """
cd /srv
echo data > app.new; mv app.new app.db
mkdir -p own/fresh; echo data > own/fresh/state; mv own/fresh own/snapshot
echo data > app.replaced; echo data > app.linked
echo line >> app.shared
echo status > app.new; mv app.new app.status
ln -s /srv/app.db.backup own/link; ln app.db.backup own/hard
"""
NEIGHBOUR = """
cd /srv
echo theirs | tee app.db.later own/theirs
rm app.replaced; echo theirs > app.replaced
ln app.linked app.linked.backup
"""
BUSY_NEIGHBOUR = """
while [ ! -e /tmp/enough ]; do
    for folder in /srv /srv/kv; do
        [ ! -d $folder ] || echo line >> $folder/values.theirs || echo $folder >> /tmp/failed
    done
    sleep 0.05
done
rm /tmp/enough
"""


@pytest.fixture
def shell(foreign):
    """Run a script on n1 as another program would; /srv is emptied afterwards."""

    def run(script):
        return foreign.cluster.host("n1").run(("sh", "-ec", script)).stdout.decode().strip()

    yield run
    run("rm -rf /srv/*")
    assert foreign.remains() == {}


@pytest.fixture
def hosts(foreign):
    return foreign.file("one", nodes={"n1": {}})


@contextlib.contextmanager
def up(hosts):
    cluster = Inventory(hosts)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.down()


def start(cluster, script, then="sleep 1000", **fields):
    argv = ("/bin/sh", "-ec", f"{script}\necho ready; {then}")
    specs = {"n1": [DaemonSpec(name="app", argv=argv, ready_line="ready", **fields)]}
    cluster.start(specs)
    return specs


def corrupted(cluster):
    faults = (FileCorruption(what="bitflip", seed=seed) for seed in range(20))
    return {cluster.disks.corrupt({"n1": fault})["n1"]["file"] for fault in faults}


@pytest.mark.node_python
def test_only_files_that_the_daemon_created_are_damaged_copied_and_removed(hosts, shell, tmp_path):
    shell("cd /srv; echo theirs | tee app.db.backup app.shared app.status")
    with up(hosts) as cluster:
        stored_guess = {"app": ["/srv", "/srv/own", "/srv/app.db*"]}
        cluster.observe("n1", {"watches": False, "data_dirs": stored_guess, "logs": []})
        ask(cluster.host("n1"), "record_installed", {"files": [], "trees": ["/srv/own"]})  # 0.4.0
        cluster.disks.arm()
        specs = start(cluster, WRITER)
        shell(NEIGHBOUR)
        theirs = "app.db.* app.linked.backup app.replaced app.shared app.status own/hard own/theirs"
        hashes = shell(f"cd /srv; sha256sum {theirs} | sort")
        assert corrupted(cluster) == {"/srv/app.db", "/srv/own/snapshot/state"}
        with pytest.raises(HarnessError, match="data_dirs"):
            cluster.disks.fail("full", {"n1": DiskFault(full=True)})
        with pytest.raises(HarnessError, match="no file"):
            cluster.data_files.wipe("n1", ())
        copy_node_data(cluster, specs, tmp_path, limit_mb=1, age_s=60)
        assert cluster.leftover() is None
    copied = {path.name for path in tmp_path.rglob("*") if path.is_file()}
    assert copied == {"app.db", "app.linked", "state"}
    assert shell("cd /srv; find * ! -type d | xargs sha256sum | sort") == hashes


def test_no_crash_is_aimed_at_a_file_of_others(hosts, shell, wait_until):
    shell("echo theirs > /srv/app.shared")
    loop = "while :; do echo a | tee -a /srv/app.shared; echo a | tee -a /srv/app.db; done"
    with up(hosts) as cluster:
        start(cluster, "echo data > /srv/app.db", loop)
        for nth in (1, 2):  # the files take turns

            def held(nth=nth):
                trap = FileTrap(call="write", nth=nth)
                return cluster.data_files.trap(f"trap-{nth}", ["n1"], trap, 0)["n1"].get("file")

            wait_until(held, "a call is held")
            assert held() == "app.db"
            cluster.data_files.heal(f"trap-{nth}")


@pytest.mark.node_python
def test_a_declared_directory_is_emptied_but_not_where_its_links_lead(hosts, shell):
    shell("cd /srv; mkdir -p disk/lost+found theirs; ln -s disk data; echo theirs > theirs/file")
    with up(hosts) as cluster:
        cluster.host("n1").run(("touch", "/srv/data/installed"))
        script = "cd /srv/data; echo data > db; ln -s ../theirs folder; ln -s ../theirs/file file"
        start(cluster, script, data_dirs=("/srv/data",))
        assert corrupted(cluster) == {"/srv/data/db"}
        cluster.data_files.wipe("n1", ("lost+found", "installed"))
    assert shell("ls /srv/data/; cat /srv/theirs/file").split() == ["lost+found", "theirs"]


@pytest.mark.parametrize(
    ("script", "data_dirs"),
    [
        ("true", ("/srv/kv",)),
        ("cat /srv/kv/db; echo new >> /srv/kv/db", ()),
        ("echo new 1<> /srv/kv/db", ()),
        ("echo new 1<> /srv/kv/db", ("/var/lib/kv",)),
    ],
)
def test_old_data_stops_the_start_and_stays(hosts, shell, script, data_dirs):
    shell("mkdir /srv/kv; echo old > /srv/kv/db")
    with up(hosts) as cluster, pytest.raises(SetupError, match="n1: /srv/kv/db is left from"):
        start(cluster, script, data_dirs=data_dirs)
    assert shell("cat /srv/kv/*") == "old"


def test_what_a_daemon_creates_outside_its_data_dirs_is_removed(hosts, shell):
    shell("mkdir /srv/disk; echo theirs > /srv/disk/theirs")
    script = """
    ln -s /srv/disk /srv/kv/wal; echo data > /srv/kv/wal/1; echo data > srv/relative
    echo data > /srv/kv/moved; mv /srv/kv/moved /srv/disk; mkfifo /srv/pipe
    python3 -ISc 'import socket; socket.socket(socket.AF_UNIX).bind("srv/socket")'
    """
    with up(hosts) as cluster:
        start(cluster, script, data_dirs=("/srv/kv",))
        assert shell("ls /srv").split() == ["disk", "kv", "pipe", "relative", "socket"]
    assert shell("find /srv/*").split() == ["/srv/disk", "/srv/disk/theirs"]


def test_an_old_file_that_is_replaced_unread_is_no_leftover(hosts, shell):
    shell("echo old | tee /srv/a /srv/b")
    with up(hosts) as cluster:
        start(cluster, "cd /srv; echo new > a; echo new > c; mv c b; cat a b")
        assert cluster.leftover() is None


@pytest.mark.parametrize("data_dirs", [(), ("/srv/own",)])
def test_the_host_alone_knows_what_to_remove_after_a_dead_controller(hosts, shell, data_dirs):
    with up(hosts) as cluster:
        start(cluster, "mkdir -p /srv/own; mktemp -p /srv/own", data_dirs=data_dirs)
        cluster.daemons.kill("kill", ["n1"])
        cluster.daemons.heal("kill")
        assert shell("ls /srv/own")
        cluster._running.claimed.clear()
        with contextlib.closing(Inventory(hosts)._open("n1")) as host:
            clean(host, cluster._token)
        assert shell("ls /srv") == ""


@pytest.fixture
def template(hosts, tmp_path, monkeypatch):
    """The options for the system of `splitbrain new`, with its data in /srv/kv."""
    monkeypatch.chdir(tmp_path)
    assert run_command(["new", "system", "kv"]) == 0
    for file in (Path("kv.py"), Path("kv_server.py")):
        file.write_text(file.read_text().replace("/var/lib/kv", "/srv/kv"))
    return ["--system", str(tmp_path / "kv.py"), "--cluster", hosts]


def undeclare():
    Path("kv.py").write_text(re.sub("DATA_DIRS = .*", "DATA_DIRS = ()", Path("kv.py").read_text()))


def printed(capsys):
    return " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize(
    "declares",
    [
        pytest.param(True, marks=pytest.mark.slow("CI has the template that declares nothing")),
        False,
    ],
)
def test_each_run_of_the_template_starts_empty_or_stops(template, shell, capsys, declares):
    if not declares:
        undeclare()
    run = ["run", *template, "--nemesis", "none", "--time-limit", "2"]
    assert run_command(run) == 0
    assert shell("ls /srv") == ""
    old = json.dumps({f"/{key}": -1 for key in range(100)})
    shell(f"mkdir /srv/kv; echo '{old}' > /srv/kv/values.json")
    assert run_command(run) == 254
    assert "n1: /srv/kv/values.json is left from before this run" in printed(capsys)
    assert shell("cat /srv/kv/*") == old


def test_a_disk_fault_without_data_dirs_is_refused_before_the_load(template, capsys):
    undeclare()
    assert run_command(["run", *template, "--nemesis", "disk", "--time-limit", "1000"]) == 254
    assert 'add `data_dirs=("/PATH",)`' in printed(capsys)


@pytest.mark.slow("CI shows that only a daemon's own files are damaged and removed")
def test_a_hunt_with_every_fault_spares_a_neighbour(template, shell, capsys, wait_until):
    undeclare()
    shell("mkdir /srv/kv; cd /srv; seq 9999 | tee kv.backup kv/values.json.backup")
    hashing = "sha256sum /srv/*.backup /srv/kv/*.backup"
    hashes = shell(hashing)
    shell(f"touch /tmp/failed; setsid sh -c '{BUSY_NEIGHBOUR}' >/dev/null 2>&1 </dev/null &")
    try:
        hunt = ["hunt", *template, "--for", "40s", "--no-shrink", "--coverage"]
        assert run_command(hunt) in (0, 1)
        assert 'files of others: add `data_dirs=("/PATH",)`' in printed(capsys)
        for kind in ("file-crash", "corruption"):  # a short hunt may not get to them
            run_command(["run", *template, "--nemesis", kind, "--time-limit", "8", "--store", kind])
            (journal,) = Path(kind).glob("*/2*/journal")
            assert b"values." in journal.read_bytes(), "a fault was aimed at the data"
    finally:
        shell("touch /tmp/enough")
        wait_until(lambda: "enough" not in shell("ls /tmp"), "the neighbour ends")
    assert shell(hashing) == hashes
    assert shell("cat /tmp/failed; sort -u /srv/*.theirs /srv/kv/*.theirs") == "line"
    assert shell("ls /srv/kv").split() == ["values.json.backup", "values.theirs"]
