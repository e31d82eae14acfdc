"""What a daemon meets of faults on its files, what escapes them, and which calls they refuse."""

import pytest

from splitbrain.cluster.agent.refused_calls import match_errors
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import HANG_MS, DiskFault, FileCorruption, FileTrap, SyncFault
from splitbrain.core.system import DaemonSpec

# Runs the code that it is sent, in its data directory, and answers "ok" or the error.
_DAEMON = """
import ctypes, errno, fcntl, os, socket
os.chdir("/data/main")
def write(path, data=b"x" * 5000):
    with open(path, "ab", buffering=0) as file: file.write(data); os.fsync(file.fileno())
server = socket.create_server(("0.0.0.0", 7000))
while True:
    peer, _ = server.accept()
    try: exec(peer.recv(9000)); answer = "ok"
    except OSError as error: answer = errno.errorcode[error.errno]
    peer.sendall(answer.encode()); peer.close()
"""
_SEND = """
import socket, sys
s = socket.create_connection(("127.0.0.1", 7000)); s.sendall(sys.argv[1].encode())
print(s.recv(99).decode(), end="")
"""
LINK = "/data/main/wal -> /fast/wal"


@pytest.fixture(scope="module")
def node(one):
    one.host("n1").put(b"settings", "/settings/db.conf")
    one.disks.arm()
    argv = ("/usr/bin/python3", "-uISc", _DAEMON)
    folders = ("/data/main", "/data/second")
    spec = DaemonSpec(name="db", argv=argv, data_dirs=folders, logs=("/logs/*",), ready_port=7000)
    one.start({"n1": [spec]})
    yield one
    one.stop()


@pytest.fixture
def do(node):
    """Return a function that lets the daemon run some code, at first in empty directories."""
    host = node.host("n1")
    host.run(["sh", "-c", "rm -rf /data/*/* /fast /logs; mkdir -p /fast/wal /logs"])
    return lambda code: host.run(["/usr/bin/python3", "-ISc", _SEND, code]).stdout.decode()


def heal(facet, layer="fault"):
    facet.heal(layer)
    return facet.take_reach(layer)


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["read-only"])
@pytest.mark.embedded
@pytest.mark.parametrize(
    "fault",
    [
        DiskFault(full=True),
        DiskFault(read_only=True),
        DiskFault(error=1.0),
        DiskFault(slow_ms=1),
        SyncFault(error=1.0),
    ],
    ids=["full", "read-only", "error", "slow", "fsync"],
)
def test_a_daemon_escapes_by_a_link_that_it_makes_during_the_run(node, do, fault):
    do("os.symlink('/fast/wal', 'wal')")
    node.disks.fail("fault", {"n1": fault})
    assert do("write('wal/log')") == "ok"
    node.host("n1").run(["sh", "-c", "echo not the daemon > /data/main/other"], check=False)
    escaped = heal(node.disks)
    assert escaped.met == 0
    assert [LINK in phrase for phrase in escaped.spared] == [True]

    do("os.unlink('wal')")
    node.disks.fail("fault", {"n1": fault})
    do("write('log')")
    reached = heal(node.disks)
    assert reached.met > 0
    assert not reached.spared


@pytest.mark.embedded
def test_each_layer_counts_only_the_calls_that_it_affects(node, do):
    node.disks.fail("full", {"n1": DiskFault(full=True)})
    node.disks.fail("hang", {"n1": DiskFault(slow_ms=HANG_MS)})
    assert do("os.mkdir('folder')") == "ENOSPC"
    assert (heal(node.disks, "full").met, heal(node.disks, "hang").met) == (1, 0)


@pytest.mark.embedded
def test_links_that_hide_no_data_are_not_named(node, do):
    targets = ("/data/second", "../second/log", "/settings", "/logs", "/dev/null", "/none", "0")
    do(f"for n, target in enumerate({targets}): os.symlink(target, str(n))")
    assert do("write('0/log'); write('3/db.log')") == "ok"
    node.disks.fail("fault", {"n1": DiskFault(slow_ms=1)})
    assert not heal(node.disks).spared


@pytest.mark.embedded
def test_faults_on_files_name_a_link_and_never_follow_it(node, do):
    do("os.symlink('/fast/wal', 'wal'); write('wal/log', b'kept')")
    flip = {"n1": FileCorruption(what="bitflip", seed=1)}
    with pytest.raises(RemoteError, match=f"no file .* the link {LINK} leads out"):
        node.disks.corrupt(flip)

    do("write('table')")
    proof = node.disks.corrupt(flip)["n1"]
    assert (proof["file"], proof["outside"]) == ("/data/main/table", [LINK])

    node.data_files.trap("fault", ["n1"], FileTrap(), 1)
    assert do("write('wal/more')") == "ok"
    assert [LINK in phrase for phrase in heal(node.data_files).spared] == [True]

    with pytest.raises(RemoteError, match=f"nothing was wiped, since the link {LINK} leads out"):
        node.data_files.wipe("n1", [])
    assert node.data_files.wipe("n1", ["wal"])["deleted_files"] == 1
    assert node.host("n1").get("/fast/wal/log") == b"kept"


_UNNAMED = """
f = os.open('.', os.O_TMPFILE | os.O_RDWR); os.write(f, b'new')
os.link(f'/proc/self/fd/{f}', 'file', dst_dir_fd=os.open('.', 0))
"""
_EXCHANGED = """
f = os.open('old', os.O_RDWR | os.O_CREAT); os.write(f, b'new'); write('file')
ctypes.CDLL(None).renameat2(-100, b'old', -100, b'file', 2)
"""
_COPIED = """
f = os.open('file', os.O_RDWR | os.O_CREAT); os.copy_file_range(os.open('source', 0), f, 3)
"""


@pytest.mark.embedded
@pytest.mark.parametrize("code", [_UNNAMED, _EXCHANGED, _COPIED], ids=["unnamed", "swap", "copy"])
def test_a_failed_sync_drops_what_was_written_in_other_ways(node, do, code):
    do("write('source')")
    assert do(code) == "ok"
    node.disks.fail("fault", {"n1": SyncFault(error=1.0)})
    assert do("os.fsync(f)") == "EIO"
    heal(node.disks)
    do("os.posix_fadvise(f, 0, 0, os.POSIX_FADV_DONTNEED); os.close(f)")
    assert node.host("n1").get("/data/main/file") == bytes(3)


@pytest.mark.embedded
def test_refused_calls_are_named_unless_they_are_routine(node, do):
    do("write('file'); f = os.open('file', os.O_RDWR)")
    assert do("fcntl.ioctl(f, 0x5401, bytes(64))") == "ENOTTY"  # is it a terminal?
    assert do("fcntl.ioctl(f, 0x800C581E, bytes(12))") == "ENOTTY"  # how does XFS align?
    assert node.find_refused_call() is None

    assert do("os.rename('/fast/wal', 'wal')") == "EXDEV"
    do("write('/logs/db.log', os.strerror(errno.EXDEV).encode())")
    assert "rename or link into or out of a data directory (EXDEV)" in node.find_refused_call()

    assert do("fcntl.ioctl(f, 0xC028660F, bytes(40))") == "ENOTTY"  # ext4 is to move extents
    assert "ioctl 0xc028660f in /data/main" in node.find_refused_call()


@pytest.mark.parametrize(
    ("output", "has_ended", "error"),
    [
        ("panic: rename a b: invalid cross-device link\n" + "\tframe\n" * 20, True, "EXDEV"),
        ("OSError: [Errno 16] Device or resource busy: '/data'", False, "EBUSY"),
        ("fallocate: Operation not supported", True, "EOPNOTSUPP"),
        ("fallocate: Operation not supported", False, None),
        ("error: Cross-device link, so copying\n" + "serving\n" * 5, False, None),
        ("panic: the log is torn", True, None),
    ],
)
def test_errors_of_the_kernel_count_only_in_last_lines(output, has_ended, error):
    calls = match_errors(output.encode(), has_ended=has_ended)
    assert [f"({error})" in call for call in calls] == ([True] if error else [])
