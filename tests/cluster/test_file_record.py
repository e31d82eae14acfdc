"""The record of file operations: replaying it gives the real files, or it says that it does not."""

import platform
import runpy
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from one_daemon import output

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import FailedFileCall, FileTrap
from splitbrain.core.file_operations import OUTSIDE, FileOperation, FilePoint, FileRecord, Unseen
from splitbrain.core.system import DaemonSpec
from splitbrain.search.sweep.crash_images import Crash, CrashImages
from splitbrain.util.polling import tries

FOLDER = "/var/lib/own"
CHANGER = Path(__file__).parents[1] / "testdata" / "file_changer.py"
PRELUDE = "import ctypes, mmap, os, sys, threading, time\nos.chdir('/var/lib/own')\n"
READY = "\nprint('ready', flush=True)\ntime.sleep(1000)"
SYNC_BY_AIO = """
import struct
libc, context = ctypes.CDLL(None), ctypes.c_ulong()
setup, submit = {"x86_64": (206, 209), "aarch64": (0, 2)}[os.uname().machine]
libc.syscall(setup, 1, ctypes.byref(context))
request = ctypes.c_char_p(struct.pack("16xH2xI40x", 2, file))
libc.syscall(submit, context, ctypes.c_long(1), ctypes.byref(request))
"""


@pytest.fixture(scope="module")
def host() -> Iterator[Embedded]:
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            yield cluster
        finally:
            cluster.down()


@pytest.fixture
def cluster(host: Embedded) -> Iterator[Embedded]:
    yield host
    reset(host)


def reset(host: Embedded) -> None:
    host.stop()
    output(host, f"rm -rf {FOLDER} /var/lib/outside* /run/splitbrain/daemons/*")
    output(host, ": >/var/log/splitbrain/own.log")


def start(cluster: Embedded, program: str, *arguments: str, **fields: Any) -> None:
    argv = ("/usr/bin/python3", "-ISc", program, FOLDER, *arguments)
    fields = {"data_dirs": (FOLDER,), "ready_line": "ready", **fields}
    cluster.start({"n1": [DaemonSpec(name="own", argv=argv, **fields)]})


def record_while(cluster: Embedded, act: Callable[[], object], **options: Any) -> FileRecord:
    cluster.data_files.begin_recording(["n1"], **options)
    act()
    return cluster.data_files.end_recording()["n1"]


def record(cluster: Embedded, lines: str) -> FileRecord:
    return record_while(cluster, lambda: start(cluster, PRELUDE + lines + READY))


def read_image(recorded: FileRecord, count: int, crash: Crash = Crash.KILL) -> dict[str, Any]:
    return read_files(CrashImages(recorded), count, crash)


def read_files(images: CrashImages, count: int, crash: Crash = Crash.KILL) -> dict[str, Any]:
    """Return the mode and the content of each path below the data folder."""
    files = {}
    for file in images.at(count, crash).list_files()[1:]:
        it = file.inode
        data = bytearray(it.content.size)
        for offset, chunk in it.content.read_chunks():
            data[offset : offset + len(chunk)] = chunk
        files[file.path] = it.mode, {"file": bytes(data), "symlink": it.target}.get(it.kind)
    return files


def list_points(recorded: FileRecord) -> list[str]:
    return [str(operation.point) for operation in recorded.operations if operation.point]


def await_output(cluster: Embedded, line: str) -> None:
    assert any(output(cluster, f"{line}; true") for _ in tries(20))


@pytest.mark.embedded
@pytest.mark.parametrize(("seed", "threads"), [(1, 1), (2, 1), (3, 4)])
def test_a_replay_passes_through_each_state_of_the_real_folder(
    cluster: Embedded, seed: int, threads: int
) -> None:
    program = CHANGER.read_text()
    recorded = record_while(cluster, lambda: start(cluster, program, str(seed), str(threads)))
    *real, _ = output(cluster, "cat /var/log/splitbrain/own.log").split()

    digest = runpy.run_path(str(CHANGER))["digest_entries"]
    images = CrashImages(recorded)
    replayed = [
        digest([(path, *about) for path, about in read_files(images, count).items()])
        for count in range(len(recorded.operations) + 1)
    ]
    assert recorded.first_gap is None
    assert len({*replayed}) > 20
    assert replayed[-1] == real[-1]
    position = 0
    for state in real:
        position = replayed.index(state, position)
    times = [operation.at_ns for operation in recorded.operations]
    assert times == sorted(times)
    assert len({*list_points(recorded)}) == len(list_points(recorded))


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("idle", "busy"),
    [
        ("os.close(os.open('a', os.O_CREAT))", "os.unlink('a')"),
        ("os.unlink('a')", "os.close(os.open('a', os.O_CREAT))"),
        ("os.link('a', 'b'); os.unlink('b')", "os.close(os.open('a', os.O_CREAT)); os.unlink('a')"),
    ],
    ids=["open", "unlink", "link"],
)
def test_a_call_that_would_change_nothing_cannot_overtake_another(
    cluster: Embedded, idle: str, busy: str
) -> None:
    program = f"""
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
def repeat(line, niceness):
    os.nice(niceness)  # of this thread, which is then slow to go on once the tracer lets it
    for _ in range(400):
        try:
            exec(line)
        except OSError:
            pass
threads = [threading.Thread(target=repeat, args=it) for it in [({idle!r}, 5), ({busy!r}, 0)] * 3]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
"""
    recorded = record(cluster, program)
    assert recorded.first_gap is None
    assert len(recorded.operations) > 1


@pytest.mark.embedded
def test_a_first_start_and_a_restart_are_recorded_on_the_controllers_clock(
    cluster: Embedded,
) -> None:
    program = """
os.makedirs("wal", exist_ok=True)
log = os.open(f"wal/{len(os.listdir('wal')):04}.log", os.O_CREAT | os.O_WRONLY | os.O_DSYNC)
os.write(log, b"entry")
os.fsync(os.open(".", os.O_RDONLY))
"""

    def start_twice() -> None:
        start(cluster, PRELUDE + program + READY)
        cluster.daemons.kill("it", ["n1"])
        output(cluster, f"echo edited >{FOLDER}/settings")
        cluster.daemons.heal("it")
        await_output(cluster, "grep -c ready /var/log/splitbrain/own.log | grep 2")

    before_ns = time.monotonic_ns()
    recorded = record_while(cluster, start_twice)
    each_start = ("create wal/*.log", "write wal/*.log", "sync .")
    assert list_points(recorded) == [
        "own: mkdir wal #1",
        *(f"own: {call} #{nth}" for nth in (1, 2) for call in each_start),
    ]
    by_others = [it.sort for it in recorded.operations if not it.daemon]
    assert by_others == ["create", "truncate", "write", "sync-all"]
    write = recorded.operations[2]
    assert (write.data, write.is_synced, write.is_data_only) == (b"entry", True, True)
    assert before_ns < write.at_ns < recorded.ended_ns < time.monotonic_ns()
    assert (recorded.unseen, recorded.clock_error_ns) == ((), 0)
    assert output(cluster, "grep -sh 'TracerPid:.[1-9]' /proc/*/status; true") == ""


@pytest.mark.embedded
def test_a_busy_daemon_is_joined_and_killed_without_a_gap(cluster: Embedded) -> None:
    program = """
def append(name):
    file = os.open(name, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    while True:
        os.write(file, b"x" * 100)
        time.sleep(0.0001)
for name in "aab":
    threading.Thread(target=append, args=(name,)).start()
"""
    start(cluster, PRELUDE + program + READY)

    def let_it_write() -> None:
        size = int(output(cluster, f"wc -c <{FOLDER}/a"))
        await_output(cluster, f"find {FOLDER}/a -size +{size + 5000}c")
        cluster.daemons.kill("it", ["n1"])

    recorded = record_while(cluster, let_it_write)
    _, data = read_image(recorded, len(recorded.operations))[f"{FOLDER}/a"]
    assert recorded.first_gap is None
    assert {operation.daemon for operation in recorded.operations} == {"own"}
    assert data.decode() == output(cluster, f"cat {FOLDER}/a")
    cluster.daemons.heal("it")


@pytest.mark.embedded
@pytest.mark.parametrize("protection", ["mmap.PROT_READ | mmap.PROT_WRITE", "mmap.PROT_READ"])
def test_changes_in_memory_are_in_the_images_and_an_msync_makes_them_durable(
    cluster: Embedded, protection: str
) -> None:
    recorded = record(
        cluster,
        f"""
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
file = os.open("db", os.O_CREAT | os.O_RDWR, 0o600)
os.ftruncate(file, 3)
memory = ctypes.c_void_p(libc.mmap(None, 3, {protection}, mmap.MAP_SHARED, file, 0))
libc.mprotect(memory, 3, mmap.PROT_READ | mmap.PROT_WRITE)
ctypes.memmove(memory, b"old", 3)
libc.msync(memory, 3, 4)
ctypes.memmove(memory, b"new", 3)
libc.msync(memory, 3, 1)
os.mkdir("last")
""",
    )
    last = len(recorded.operations) - 1
    assert read_image(recorded, last) == {f"{FOLDER}/db": (0o600, b"new")}
    assert read_image(recorded, last, Crash.NAMES_LOST) == {f"{FOLDER}/db": (0o600, b"old")}
    assert [(it.way, it.is_made_up_for) for it in recorded.unseen] == [("mmap", True)]


@pytest.mark.embedded
def test_labels_times_and_the_reach_of_a_sync_are_recorded(cluster: Embedded) -> None:
    program = """
file = os.open("db", os.O_CREAT | os.O_RDWR, 0o600)
os.ftruncate(file, 3 * 4096)
mmap.mmap(file, 2 * 4096, offset=4096).flush(4096, 10)
os.setxattr(file, "user.old", b"0")
os.setxattr("db", "user.new", b"\\xff")
os.removexattr("db", "user.old")
os.utime(file, ns=(1, 2))
"""
    recorded = record(cluster, program)
    folder, file = CrashImages(recorded).at(len(recorded.operations), Crash.KILL).list_files()
    assert (file.inode.xattrs, file.times_ns) == ((("user.new", b"\xff"),), (1, 2))
    assert str(folder.times_ns[1]) == output(cluster, f"date -r {FOLDER} +%s%N")
    assert list_points(recorded)[-1] == "own: label db #4"
    _, truncate, sync, *_ = recorded.operations
    assert (sync.offset, sync.length) == (2 * 4096, 10)
    assert truncate.at_ns < sync.began_ns < sync.at_ns


@pytest.mark.embedded
def test_a_file_that_was_filled_in_memory_gets_its_name_with_its_content(cluster: Embedded) -> None:
    program = """
file = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600)
os.ftruncate(file, 3)
with mmap.mmap(file, 0) as memory:
    memory[:] = b"new"
    memory.flush()
ctypes.CDLL(None).linkat(-100, b"/proc/self/fd/%d" % file, -100, b"db", 0x400)
os.fsync(os.open(".", os.O_RDONLY))
os.mkdir("last")
"""
    recorded = record(cluster, program)
    last = len(recorded.operations) - 1
    assert recorded.first_gap is None
    assert read_image(recorded, last, Crash.NAMES_LOST) == {f"{FOLDER}/db": (0o600, b"new")}


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("way", "lines"),
    [
        ("AIO", SYNC_BY_AIO),
        ("io_uring", "ctypes.CDLL(None).syscall(425, 1, bytes(8) + b'\\2' + bytes(111))"),
    ],
    ids=["AIO", "io_uring"],
)
def test_what_cannot_be_seen_ends_the_exact_part(cluster: Embedded, way: str, lines: str) -> None:
    opening = "file = os.open('db', os.O_CREAT | os.O_RDWR)"
    recorded = record(cluster, f"{opening}\n{lines}\nos.mkdir('later')")
    assert [unseen.way for unseen in recorded.unseen] == [way]
    assert recorded.exact_count == 1
    assert list_points(recorded)[-1] == "own: mkdir later #1"


@pytest.mark.embedded
def test_the_record_goes_on_after_the_sync_of_a_file_elsewhere(cluster: Embedded) -> None:
    sync = "os.fsync(os.open('/var/lib/outside', os.O_CREAT | os.O_RDWR))"
    recorded = record(cluster, f"{sync}\nos.mkdir('between')\n{sync}")
    first, last = recorded.unseen
    assert (first.way, last.path, recorded.first_gap) == (OUTSIDE, "/var/lib/outside", None)
    assert first.at_ns < recorded.operations[0].at_ns < last.at_ns


@pytest.mark.embedded
def test_a_reply_that_waits_for_no_sync_comes_before_it(cluster: Embedded) -> None:
    program = """
file = os.open("log", os.O_CREAT | os.O_WRONLY)
began_ns = time.monotonic_ns()
os.fsync(file)
os.write(file, b"%d" % began_ns)
"""
    _, sync, write = record(cluster, program).operations
    assert sync.at_ns - int(write.data) >= 5_000_000  # a lower bound, which load cannot break


@pytest.mark.embedded
def test_a_reader_sees_nothing_before_the_time_of_its_operation(cluster: Embedded) -> None:
    program = """
seen = []
def watch():
    for number in range(30):
        while not os.path.exists(str(number)):
            pass
        seen.append(time.monotonic_ns())
watcher = threading.Thread(target=watch)
watcher.start()
for number in range(30):
    os.mkdir(str(number))
watcher.join()
os.write(os.open("seen", os.O_CREAT | os.O_WRONLY), " ".join(map(str, seen)).encode())
"""
    *folders, _, write = record(cluster, program).operations
    assert all(it.at_ns < int(seen) for it, seen in zip(folders, write.data.split(), strict=True))


@pytest.mark.embedded
def test_a_mapped_file_is_read_as_of_one_moment(cluster: Embedded) -> None:
    program = """
file = os.open("db", os.O_CREAT | os.O_RDWR)
os.write(file, b"x" * 2**20)
memory = mmap.mmap(file, 0)
memory[:8] = memory[-8:] = bytes(8)
if child := os.fork():
    for number in range(20):
        os.mkdir(str(number))
        while memory[-8:] == bytes(8):
            pass
    os.kill(child, 9)
else:
    for count in range(1, 2**60):
        memory[:8] = memory[-8:] = count.to_bytes(8, "big")
"""
    recorded = record(cluster, program)
    images = CrashImages(recorded)
    counts = [count for count, it in enumerate(recorded.operations) if it.sort == "mkdir"]
    contents = [read_files(images, count)[f"{FOLDER}/db"][1] for count in counts]
    assert recorded.first_gap is None
    assert {int.from_bytes(it[:8]) - int.from_bytes(it[-8:]) for it in contents} <= {0, 1}


@pytest.mark.embedded
def test_too_much_data_is_refused_and_the_daemon_goes_on(cluster: Embedded) -> None:
    program = """
file = os.open("db", os.O_CREAT | os.O_RDWR)
for _ in range(130):
    os.pwrite(file, bytes(4 * 2**20), 0)
"""
    with pytest.raises(RemoteError, match="exceed 512 MiB"):
        record(cluster, program)
    assert cluster.daemons.running("n1") == {"own": True}


@pytest.mark.embedded
def test_a_change_by_another_process_is_a_gap(cluster: Embedded) -> None:
    start(cluster, PRELUDE + "open('db', 'w').write('old')" + READY)
    recorded = record_while(cluster, lambda: output(cluster, f"printf new 1<>{FOLDER}/db"))
    assert [file.extents for file in recorded.initial] == [(), ((0, b"old"),)]
    assert (recorded.first_gap.way, recorded.first_gap.path) == ("another process", f"{FOLDER}/db")
    assert recorded.exact_count == 0


@pytest.mark.embedded
def test_an_inferred_folder_need_not_exist_and_holds_until_a_file_elsewhere_changes(
    cluster: Embedded,
) -> None:
    program = f"""
import os, time
os.mkdir("{FOLDER}")
open("/var/lib/outside.pid", "w").write("1")
os.mkdir("{FOLDER}/wal")
open("/var/lib/outside", "w")
os.mkdir("{FOLDER}/later")
"""
    recorded = record_while(
        cluster, lambda: start(cluster, program + READY, data_dirs=()), places={"own": [FOLDER]}
    )
    assert recorded.initial == ()
    assert list_points(recorded)[:2] == ["own: mkdir . #1", "own: mkdir wal #1"]
    assert (recorded.exact_count, recorded.first_gap.path) == (2, "/var/lib/outside")


@pytest.mark.embedded
def test_a_record_that_was_lost_is_an_error(cluster: Embedded) -> None:
    def end_tracer() -> None:
        output(cluster, "kill $(sed 's/[^0-9]*\\([0-9]*\\).*/\\1/' /run/splitbrain/tracer.json)")
        await_output(cluster, "grep -qs agent-tracer /proc/*/comm || echo gone")

    with pytest.raises(RemoteError, match="the record of file operations is lost"):
        record_while(cluster, end_tracer)


ROTATION = """
def attempt(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        print(call.__name__, error.errno, flush=True)
for number in range(2):
    attempt(os.mkdir, "wal")
    file = attempt(os.open, f"wal/{number}.log", os.O_CREAT | os.O_WRONLY) or 1
    attempt(os.pwrite, file, b"never", -1)
    attempt(os.pwrite, file, b"entry", 0)
    attempt(os.rmdir, "wal")
    attempt(os.rename, f"wal/{number}.log", "last")
attempt(os.rmdir, "wal")
"""


@pytest.mark.embedded
def test_a_trap_at_each_recorded_point_holds_the_files_of_its_image(cluster: Embedded) -> None:
    recorded = record(cluster, ROTATION)
    assert len(list_points(recorded)) == len(recorded.operations) == 8
    for count, operation in enumerate(recorded.operations):
        reset(cluster)
        trap = FileTrap(point=str(operation.point), hold_ms=0)
        cluster.data_files.trap("it", ["n1"], trap, 0)
        start(cluster, PRELUDE + ROTATION + READY, ready_line=None)
        assert any(
            "file" in cluster.data_files.trap("it", ["n1"], trap, 0)["n1"] for _ in tries(20)
        )
        real = output(cluster, f"find {FOLDER}/* -type f -printf '%p=%s ' -o -printf '%p=0 '; true")
        image = read_image(recorded, count)
        assert {*real.split()} == {f"{path}={len(it or '')}" for path, (_, it) in image.items()}
        cluster.data_files.heal("it")


@pytest.mark.embedded
@pytest.mark.skipif(platform.machine() != "x86_64", reason="it takes x86-64")
def test_one_call_fails_and_changes_nothing(cluster: Embedded) -> None:
    trap = FailedFileCall(error="ENOSPC", point="own: rename wal/*.log #1")
    cluster.data_files.trap("it", ["n1"], trap, 0)
    start(cluster, PRELUDE + ROTATION + READY)
    assert cluster.data_files.trap("it", ["n1"], trap, 0)["n1"]["file"] == "wal/0.log"
    cluster.data_files.heal("it")
    assert output(cluster, "grep rename /var/log/splitbrain/own.log") == "rename 28"
    assert output(cluster, f"cd {FOLDER}; echo last wal/*; cat last") == "last wal/0.log\nentry"


FAILING = """
file, other = (os.open("log", os.O_CREAT | os.O_RDWR | os.O_APPEND) for _ in "12")
def attempt(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return -error.errno
results = [os.write(file, b"a" * 4090), os.fsync(file)]
results += [attempt(os.writev, file, [b"", b"b" * 9, b"c"]), attempt(os.write, file, b"d")]
results += [attempt(os.fsync, it) for it in (file, other, other)]
print(*results, ascii(os.pread(file, 99, 4089)).replace("\\\\x00", "_"), flush=True)
"""


@pytest.mark.embedded
@pytest.mark.skipif(platform.machine() != "x86_64", reason="it takes x86-64")
@pytest.mark.parametrize(
    ("error", "point", "results"),
    [
        ("ENOSPC", "write log #2", "6 -28 None None None b'abbbbbb'"),
        ("EIO", "sync log #2", "10 1 -5 -5 None b'a___________'"),
    ],
)
def test_a_full_disk_takes_a_first_part_and_a_failed_sync_drops_its_data(
    cluster: Embedded, error: str, point: str, results: str
) -> None:
    trap = FailedFileCall(error=error, point=f"own: {point}", drops_data=True)
    cluster.data_files.trap("it", ["n1"], trap, 0)
    start(cluster, PRELUDE + FAILING + READY)
    cluster.data_files.heal("it")
    assert output(cluster, "grep ^4090 /var/log/splitbrain/own.log") == f"4090 None {results}"


def test_a_call_is_named_in_one_way() -> None:
    with pytest.raises(ValueError, match="leave out `call`"):
        FileTrap(point="db: sync log #1", nth=2)
    with pytest.raises(ValueError, match="names no file operation"):
        FailedFileCall(point="sync log")


def test_the_files_of_a_moment_are_unknown_before_a_change_in_memory_and_after_a_gap() -> None:
    calls = {10: "write", 20: "mmap", 21: "fsync", 40: "write"}
    operations = tuple(FileOperation("write", at_ns=at, call=call) for at, call in calls.items())
    recorded = FileRecord("n1", (), (), operations, (Unseen("AIO", "", 3, 30),))
    assert [*map(recorded.count_at, (10, 15, 21, 25, 35))] == [0, None, 2, 3, None]


def test_the_name_of_a_point_can_be_read_back() -> None:
    point = FilePoint("db", "sync", "a b/#1 *.log", 12)
    assert FilePoint.parse(str(point)) == point
