"""A trap springs at a file operation, however the daemon writes."""

import pytest
from one_daemon import output, running, under

PRELUDE = """
import ctypes, itertools, mmap, os, struct, sys, time, uuid
os.chdir(sys.argv[1])
def call(*arguments):
    return ctypes.CDLL(None).syscall(*map(ctypes.c_long, arguments))
def turns():
    print("ready", flush=True)
    for turn in itertools.count():
        yield turn
        time.sleep(0.02)
at, data = ctypes.addressof, ctypes.create_string_buffer(b"data")
log = os.open("log", os.O_CREAT | os.O_RDWR)
"""
FOLDERS = """
for folder in ("new", "objects", "trash"):
    os.makedirs(folder, exist_ok=True)
names = []
for turn in turns():
    names.append(uuid.uuid4())
    os.mkdir(f"new/{names[-1]}")
    with open(f"new/{names[-1]}/part", "w") as file:
        file.write("data")
    os.rename(f"new/{names[-1]}", f"objects/{names[-1]}")
    if len(names) > 20:
        turn += os.getpid() * 10**6  # the folders from before a crash are still there
        os.mkdir(f"trash/{turn}")
        os.rename(f"objects/{names.pop(0)}", f"trash/{turn}/old" if turn % 2 else f"trash/x{turn}")
"""
AIO = """
setup, submit, collect = (206, 209, 208) if os.uname().machine == "x86_64" else (0, 2, 4)
context, result = ctypes.c_long(), ctypes.create_string_buffer(32)
if call(setup, 1, at(context)) < 0:
    os.mkdir("unsupported")
request = ctypes.create_string_buffer(struct.pack("=16xH2xIQQ24x", 1, log, at(data), 4))
pointer = ctypes.c_long(at(request))
for _ in turns():
    call(submit, context.value, 1, at(pointer))
    call(collect, context.value, 1, 1, at(result), 0)
"""
RING = """
parameters = (ctypes.c_uint32 * 30)(0, 0, {flags})
ring = call(425, 1, at(parameters))
if ring < 0 or int(os.uname().release.split(".")[0]) < 6:
    os.mkdir("unsupported")
    list(turns())
queues, requests = mmap.mmap(ring, 4096), mmap.mmap(ring, 64, offset=0x10000000)
requests[:28] = struct.pack("=B3xiQQI", 23, log, 0, at(data), 4)
request_tail, result_head = parameters[11], parameters[20]
for turn in turns():
    queues[request_tail : request_tail + 4] = struct.pack("I", turn + 1)
    call(426, ring, 1, 1, 3, 0, 0)
    queues[result_head : result_head + 4] = struct.pack("I", turn + 1)
"""
COPY = """
os.write(log, b"data")
copy = os.open("copy", os.O_CREAT | os.O_RDWR)
for _ in turns():
    os.copy_file_range(log, copy, 4, 0, 0)
"""
HEX = "[0-9a-f][0-9a-f]*"


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("program", "names"),
    [
        (FOLDERS, {"write new/*/part", f"rename new/{HEX}", f"rename objects/{HEX}"}),
        (AIO, {"write log"}),
        (RING.format(flags=0), {"write log"}),
        (COPY, {"write copy"}),
    ],
    ids=["folders", "io_submit", "io_uring", "copy_file_range"],
)
def test_each_way_to_write_springs_a_trap(program: str, names: set[str]) -> None:
    with running(PRELUDE + program) as cluster:
        if "unsupported" in output(cluster, "ls /var/lib/own"):
            pytest.skip("the kernel does not offer this way to write")
        for call, files in map(str.split, sorted(names)):
            with under(cluster, "file-crash", call=call, files=files) as proof:
                assert proof["held"]["n1"]
