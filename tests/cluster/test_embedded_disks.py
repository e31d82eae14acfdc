"""Disk faults and file corruption on embedded hosts."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.embedded.user_namespace import has_one_id
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import HANG_MS, DiskFault, FileCorruption, SyncFault, Testbed
from splitbrain.core.fault import At, ClusterView, Fault, find_unproved_reason
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec
from splitbrain.nemeses.disk import Disk
from splitbrain.util.polling import tries

pytestmark = pytest.mark.embedded
DATA = "/data/files"

# Performs the file operation of each line on open files, and replies with a line.
_DAEMON = """
import errno, json, mmap, os, socket, time
log = os.open("/data/files/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
server = socket.create_server(("0.0.0.0", 7000))
def append(): os.write(log, b"x" * (4096 - os.write(log, b"x" * 4096)))
def sync(): os.fsync(log)
def announce(): open("/run/announced", "w").close()
def overwrite():
    with open("/data/files/fixed", "r+b") as f: f.write(b"y" * 100); f.flush(); os.fsync(f.fileno())
def create():
    with open("/data/files/new", "wb") as f: f.write(b"z")
    os.unlink("/data/files/new")
def remove(): os.unlink("/data/files/old")
def move(): os.rename("/data/files/a", "/data/files/b"); os.rename("/data/files/b", "/data/files/a")
def folder(): os.mkdir("/data/files/d"); os.rmdir("/data/files/d")
def read(): open("/data/files/fixed", "rb").read()
def free(): assert os.statvfs("/data/files").f_bavail, "none"
def cut(): os.truncate("/data/files/log", 10)
def map_and_write():
    global mapped
    with open("/data/files/mapped", "w+b") as f: f.truncate(8192); mapped = mmap.mmap(f.fileno(), 0)
    mapped[-4:] = b"kept"
def flush_map(): mapped.flush()
def unmap(): mapped.close()
for name in ("fixed", "a"): open(f"/data/files/{name}", "wb").write(b"f" * 100)
while True:
    peer, _ = server.accept(); found = {}
    for name in peer.recv(1000).decode().split():
        began = time.monotonic()
        try: globals()[name](); found[name] = "ok"
        except OSError as error: found[name] = errno.errorcode[error.errno]
        except AssertionError as error: found[name] = str(error)
        found[name + "_ms"] = 1000 * (time.monotonic() - began)
    peer.sendall(json.dumps(found).encode()); peer.close()
"""
_ASK = """
import socket, sys
s = socket.create_connection(("127.0.0.1", 7000)); s.sendall(sys.argv[1].encode())
print(s.recv(65536).decode())
"""


@pytest.fixture(scope="module")
def writing(one):
    """A host with a daemon whose data is on a disk that can fail."""
    assert one.disks.cannot_fail() is None
    with pytest.raises(RemoteError, match="no daemon here has a data folder on a disk"):
        one.disks.fail("early", {"n1": DiskFault(full=True)})
    one.disks.heal("early")
    one.disks.arm()
    argv = ("/usr/bin/python3", "-ISc", _DAEMON)
    one.start({"n1": [DaemonSpec(name="w", argv=argv, data_dirs=(DATA,), ready_port=7000)]})
    yield one
    one.stop()


@pytest.fixture
def do(writing):
    def act(*names):
        argv = ["/usr/bin/python3", "-c", _ASK, " ".join(names)]
        return json.loads(writing.host("n1").run(argv).stdout)

    return act


def outcomes(found):
    return {name: value for name, value in found.items() if not name.endswith("_ms")}


ALL = ("append", "sync", "overwrite", "create", "remove", "move", "folder", "read", "free")


def with_old(cluster):
    cluster.host("n1").run(["touch", f"{DATA}/old"])


@pytest.mark.smoke
@pytest.mark.node_python
def test_disk_without_faults_supports_all_operations(writing, do):
    mounts = writing.host("n1").run(["cat", "/proc/mounts"]).stdout.decode()
    assert f"splitbrain {DATA} fuse" in mounts
    with_old(writing)
    assert outcomes(do(*ALL, "cut")) == dict.fromkeys((*ALL, "cut"), "ok")


@pytest.mark.smoke
def test_full_disk_rejects_new_data_but_can_be_read(writing, do):
    with_old(writing)
    proof = writing.disks.fail("full", {"n1": DiskFault(full=True)})
    assert proof == {"n1": {DATA: {"error": "ENOSPC"}}}
    refused = {"append": "ENOSPC", "create": "ENOSPC", "folder": "ENOSPC", "free": "none"}
    assert outcomes(do(*ALL)) == dict.fromkeys(ALL, "ok") | refused
    assert writing.host("n1").run(["touch", "/var/log/splitbrain/w.log"]).exit_status == 0
    writing.disks.heal("full")
    writing.disks.heal("full")
    assert outcomes(do("append", "create")) == {"append": "ok", "create": "ok"}


@pytest.mark.parametrize("fault", [{"read_only": True}, {"error": 1.0}], ids=str)
def test_a_failed_write_back_does_not_undo_what_was_written_through_mmap(writing, do, fault):
    assert outcomes(do("map_and_write")) == {"map_and_write": "ok"}
    writing.disks.fail("mapped", {"n1": DiskFault(**fault)})
    flushed = do("flush_map", "unmap")["flush_map"]
    writing.disks.heal("mapped")
    assert writing.host("n1").run(["tail", "-c", "4", f"{DATA}/mapped"]).stdout == b"kept"
    assert flushed != "ok"
    writing.host("n1").run(["rm", f"{DATA}/mapped"])


_PREPARE = """
import os, sys
os.chdir(sys.argv[1])
for name, size in {"pages": 4096, "records": 4050, "inside": 4000}.items():
    with open(name, "wb") as file: file.write(b"o" * size)
os.posix_fallocate(os.open("reserved", os.O_RDWR | os.O_CREAT), 0, 65536)
"""
_WRITE = """
import errno, json, os, sys
from itertools import groupby
os.chdir(sys.argv[1])
def write(name, offset, size, times):
    file, results = os.open(name, os.O_RDWR), []
    for _ in range(times):
        try: results.append(os.pwrite(file, b"n" * size, offset)); offset += results[-1]
        except OSError as error: results.append(errno.errorcode[error.errno])
    return results, [(byte, len([*same])) for byte, same in groupby(os.pread(file, 99999, 0))]
print(json.dumps({case[0]: write(*case) for case in [
    ("pages", 4096, 16384, 2), ("records", 4050, 20, 4), ("inside", 100, 9000, 2),
    ("reserved", 100, 9000, 2),
]}))
"""


def test_full_disk_takes_as_much_of_a_write_as_a_real_one(writing):
    run, real = writing.host("n1").run, "/data/real"

    def python(program, folder):
        return run(["/usr/bin/python3", "-ISc", program, folder]).stdout

    run(["sh", "-c", f"mkdir {real} && mount -t tmpfs -o size=256k none {real}"])
    python(_PREPARE, real)
    run(["sh", "-c", f"cat /dev/zero > {real}/filler; truncate -s -8192 {real}/filler"])
    expected = json.loads(python(_WRITE, real))
    run(["umount", real])
    assert expected["records"][0] == [20, 20, 6, "ENOSPC"]
    for _ in range(2):  # each fault has its own last pages
        python(_PREPARE, DATA)
        writing.disks.fail("full", {"n1": DiskFault(full=True)})
        found = json.loads(python(_WRITE, DATA))
        writing.disks.heal("full")
        run(["rm", *(f"{DATA}/{name}" for name in found)])
        assert found == expected


def test_read_only_disk_can_be_read(writing, do):
    with_old(writing)
    proof = writing.disks.fail("ro", {"n1": DiskFault(read_only=True)})
    assert proof == {"n1": {DATA: {"error": "EROFS"}}}
    changing = ("append", "overwrite", "create", "remove", "move", "folder", "cut")
    assert outcomes(do(*changing)) == dict.fromkeys(changing, "EROFS")
    assert outcomes(do("read", "sync")) == {"read": "ok", "sync": "ok"}
    writing.disks.heal("ro")
    assert outcomes(do("append", "overwrite")) == {"append": "ok", "overwrite": "ok"}


def test_a_long_delay_is_proved_while_the_first_call_still_waits(writing, do):
    proof = writing.disks.fail("long", {"n1": DiskFault(slow_ms=600_000)})
    writing.disks.heal("long")
    assert proof == {"n1": {DATA: {"holds_calls": True}}}
    assert do("sync")["sync"] == "ok"


def test_the_nemesis_does_not_measure_a_long_delay(writing):
    fault = Fault(id="long", kind="disk", start=At(0), params={"shape": "slow", "slow_ms": 210})
    resolved = Disk().resolve(fault, ClusterView(nodes=("n1",), primaries=(), rng=Keyed.of(1)))
    testbed = Testbed(
        nodes=("n1",), host=writing.host, daemons=writing.daemons, disks=writing.disks
    )

    proof = Disk().inject(testbed, resolved).proof
    writing.disks.heal("long")
    assert proof["n1"][DATA].keys() == {"holds_calls"}


@pytest.fixture
def hung_sync(writing, do):
    """The future answer of a daemon that syncs on a hanging disk."""
    with ThreadPoolExecutor() as pool:
        try:
            assert not find_unproved_reason(
                writing.disks.fail("hang", {"n1": DiskFault(slow_ms=HANG_MS)})
            )
            answer = pool.submit(do, "append", "announce", "sync")
            writing.host("n1").run(["sh", "-c", "until rm /run/announced; do sleep .05; done"])
            yield answer
        finally:
            writing.disks.heal("hang")


def test_a_hanging_disk_holds_syncs_until_it_is_healed(writing, hung_sync):
    assert b"log" in writing.host("n1").run(["ls", DATA]).stdout
    proof = writing.disks.fail("fsync", {"n1": SyncFault(error=1.0)})
    writing.disks.heal("fsync")
    assert proof == {"n1": {DATA: {"error": "EIO"}}}
    assert not hung_sync.done()

    writing.disks.heal("hang")
    assert hung_sync.result()["sync"] == "ok"


def test_a_daemon_can_be_killed_while_its_disk_hangs(writing, hung_sync):
    assert not hung_sync.done()
    assert writing.daemons.kill("kill", ["n1"])["n1"]["w"]
    writing.daemons.heal("kill")
    assert any(not writing.daemons.starting(["n1"]) for _ in tries(30))
    assert writing.daemons.running("n1") == {"w": True}


def test_delays_of_layers_add_up(writing, do):
    writing.disks.fail("a", {"n1": DiskFault(slow_ms=60)})
    assert do("append")["append_ms"] >= 60
    writing.disks.fail("b", {"n1": DiskFault(slow_ms=70, full=True)})
    found = do("append", "sync")
    assert found["append"] == "ENOSPC"
    assert found["sync_ms"] >= 130
    writing.disks.heal("a")
    found = do("append", "sync")
    assert found["append"] == "ENOSPC"
    assert found["sync_ms"] >= 70
    writing.disks.heal("b")
    assert outcomes(do("append")) == {"append": "ok"}


@pytest.mark.smoke
def test_failing_disk_returns_errors(writing, do):
    proof = writing.disks.fail("error", {"n1": DiskFault(error=1.0)})
    assert proof == {"n1": {DATA: {"error": "EIO"}}}
    found = outcomes(do("append", "sync", "read"))
    assert found == {"append": "EIO", "sync": "EIO", "read": "ok"}
    writing.disks.heal("error")
    assert outcomes(do("append", "sync")) == {"append": "ok", "sync": "ok"}


_SYNC_TWICE = """
import os
def sync(file):
    try: os.fsync(file); return "ok"
    except OSError: return "failed"
file, other = os.open("/data/files/wal", os.O_RDWR), os.open("/data/files/wal", os.O_RDONLY)
os.pwrite(file, b"new", 2); os.pwrite(file, b"x", 2)
print(sync(file), sync(file), sync(other), sync(other))
"""


def test_failed_fsync_drops_its_data_and_tells_each_descriptor_once(writing):
    host, argv = writing.host("n1"), ["/usr/bin/python3", "-ISc", _SYNC_TWICE]
    host.put(b"old", f"{DATA}/wal")
    host.run(["sync", f"{DATA}/wal"])
    proof = writing.disks.fail("fsync", {"n1": SyncFault(error=1.0)})
    results = host.run(argv).stdout
    writing.disks.heal("fsync")
    assert proof == {"n1": {DATA: {"error": "EIO"}}}
    assert (results, host.get(f"{DATA}/wal")) == (b"failed ok failed ok\n", b"old\0\0")
    assert (host.run(argv).stdout, host.get(f"{DATA}/wal")) == (b"ok ok ok ok\n", b"olxew")


def test_rare_disk_errors_are_proved(writing):
    """A single write would usually succeed and prove nothing."""
    for number in range(5):
        proof = writing.disks.fail(f"rare-{number}", {"n1": DiskFault(error=0.05)})
        writing.disks.heal(f"rare-{number}")
        assert proof == {"n1": {DATA: {"error": "EIO"}}}


@pytest.mark.node_python
def test_expired_lease_heals_disks(writing, do):
    writing.disks.fail("x", {"n1": DiskFault(full=True)})
    intents = writing.host("n1").run(["ls", "/var/lib/splitbrain/intent"]).stdout
    assert intents == b"disk\n"
    assert ask(writing.host("n1"), "heal", {}) == {"undone": ["disk"]}
    assert outcomes(do("append")) == {"append": "ok"}
    writing.disks.heal("x")


def test_daemon_that_exits_after_disk_errors_were_healed_is_restarted_once(writing, wait_until):
    host = writing.host("n1")

    def crash():
        """Kill the daemon as a crash would; return the file of its keeper's process."""
        keeper = json.loads(host.run(["cat", "/run/splitbrain/keeper-w.json"]).stdout)["pid"]
        host.run(["pkill", "-KILL", "-P", str(keeper)])
        return f"/proc/{keeper}/cmdline"

    def assert_stays_down(keeper):
        wait_until(lambda: not host.run(["cat", keeper], check=False).stdout, "the keeper ends")
        assert writing.daemons.running("n1") == {"w": False}

    def restart():
        writing.daemons.kill("restart", ["n1"])
        writing.daemons.heal("restart")
        wait_until(lambda: writing.daemons.starting(["n1"]) is None, "it is ready")

    def restarts():
        return host.run(["cat", "/var/log/splitbrain/w.log"]).stdout.count(b"was started again")

    restart()
    writing.disks.fail("slow", {"n1": DiskFault(slow_ms=1)})
    writing.disks.heal("slow")
    assert_stays_down(crash())
    restart()
    writing.disks.fail("full", {"n1": DiskFault(full=True)})
    writing.disks.heal("full")
    crash()
    wait_until(lambda: restarts() == 1, "it is started again")
    assert_stays_down(crash())
    restart()


def test_data_and_faults_survive_a_reboot(writing, do):
    writing.host("n1").run(["sh", "-c", f"echo kept > {DATA}/kept"])
    writing.disks.fail("x", {"n1": DiskFault(full=True)})
    writing.disks.heal("x")
    writing.disks.fail("slow", {"n1": DiskFault(slow_ms=40)})
    writing.hosts.reboot("n1")
    assert writing.host("n1").run(["cat", f"{DATA}/kept"]).stdout == b"kept\n"
    assert do("append")["append_ms"] >= 40
    writing.disks.heal("slow")


@pytest.mark.skipif(has_one_id(), reason="there is no user but root in this user namespace")
def test_files_are_accessible_without_the_file_system(writing):
    script = f"""set -e; cd {DATA}; mkdir -p deep/er; echo one > deep/er/f; ln -s f deep/er/s
    ln deep/er/f deep/hard; chmod 640 deep/er/f; chown 7:8 deep/er/f; mv deep moved
    cat moved/er/s; stat -c '%a %u %g %h' moved/hard; find . | sort | tr '\\n' ' '
    dd if=/dev/urandom of=big bs=1M count=5 2>/dev/null; cp big big2; cmp big big2; rm big
    exec 3> gone; rm gone; echo there >&3; touch -d @77 moved/hard; stat -c %Y moved/hard
    (trap '' PIPE; head -c 100000 big2 | md5sum; dd if=big2 bs=100000 count=1 2>/dev/null | md5sum)
    fallocate -l 3M room; stat -c %s room; rm -r moved big2 room"""
    lines = writing.host("n1").run(["sh", "-c", script]).stdout.decode().splitlines()
    assert lines[:2] == ["one", "640 7 8 2"]
    assert "./moved/er/s" in lines[2]
    assert lines[2].endswith("77") or lines[3] == "77"
    assert lines[-3] == lines[-2]
    assert lines[-1] == str(3 << 20)


def corrupted(cluster, **fields):
    return cluster.disks.corrupt({"n1": FileCorruption(**fields)})["n1"]


def test_corruption_is_recorded_and_permanent(writing):
    host = writing.host("n1")
    content = bytes(range(256)) * 64
    host.put(content, f"{DATA}/victim")

    found = corrupted(writing, what="bitflip", files="victim", bits=3, seed=5)
    assert found["file"] == f"{DATA}/victim"
    assert found["stays"] is True
    now = host.get(f"{DATA}/victim")
    flips = sum((a ^ b).bit_count() for a, b in zip(content, now, strict=True))
    assert flips == len(set(found["flipped_bits"])) == 3

    host.put(content, f"{DATA}/victim")
    found = corrupted(writing, what="truncate", files="vic*", bytes=100)
    assert (found["bytes_before"], found["bytes_after"]) == (len(content), len(content) - 100)
    assert host.get(f"{DATA}/victim") == content[:-100]

    host.put(b"a" * 4096 + b"b" * 4096, f"{DATA}/victim")
    found = corrupted(writing, what="copy", files="victim")
    assert host.get(f"{DATA}/victim") in (b"a" * 8192, b"b" * 8192)
    assert found["copied_bytes"] == 4096

    host.put(b"a" * 8192, f"{DATA}/victim")
    found = corrupted(writing, what="rollback", files="victim", wait_s=0.01)
    assert found["restored_chunks"] == 1
    record = host.get("/var/lib/splitbrain/corrupted.jsonl").decode().splitlines()
    kinds = [json.loads(line)["what"] for line in record]
    assert kinds == ["bitflip", "truncate", "copy", "rollback"]
    assert writing.expired() == {}


def test_corruption_without_matching_file_is_an_error(writing):
    with pytest.raises(RemoteError, match="no file with anything in it matches 'nothing'"):
        corrupted(writing, what="bitflip", files="nothing")
    writing.host("n1").put(b"a", f"{DATA}/tiny")
    with pytest.raises(RemoteError, match="has no two chunks of 4096 bytes"):
        corrupted(writing, what="copy", files="tiny")
    with pytest.raises(HarnessError, match="'n9', which is not a node"):
        writing.disks.corrupt({"n9": FileCorruption(what="bitflip")})


def test_corruption_without_effect_is_unproved(writing):
    writing.host("n1").put(b"a" * 8192, f"{DATA}/same")
    found = corrupted(writing, what="copy", files="same")
    assert find_unproved_reason({"damaged": {"n1": found}}).startswith(
        "damaged: n1: the file is unchanged"
    )
    writing.host("n1").put(b"a" * 4096 + b"b" * 4096, f"{DATA}/same")
    assert find_unproved_reason(corrupted(writing, what="copy", files="same")) is None


def test_dead_file_system_is_mounted_again_at_the_next_start(writing, do):
    host = writing.host("n1")
    host.run(
        [
            "sh",
            "-c",
            "kill -9 $(tr -dc '0-9,' < /run/splitbrain/disk-data%2Ffiles.json | cut -d, -f1)",
        ]
    )
    writing.daemons.kill("k", ["n1"])
    writing.daemons.heal("k")
    deadline = time.monotonic() + 20
    while (
        not writing.daemons.running("n1")["w"]
        or host.run(["/usr/bin/python3", "-c", _ASK, "append"], check=False).exit_status
    ):
        assert time.monotonic() < deadline
    assert outcomes(do("append", "read")) == {"append": "ok", "read": "ok"}
