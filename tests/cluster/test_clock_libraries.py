"""The clock preload, on this machine's own programs; needs a compiler, and no root."""

import json
import mmap
import os
import platform
import re
import select
import shutil
import subprocess
import sys
import threading
import time

import pytest
from elftools.elf.elffile import ELFFile

from splitbrain.cluster import clock_libraries
from splitbrain.cluster.agent import paths, vdso
from splitbrain.cluster.agent.faults import clock
from splitbrain.cluster.layers import BasedSkew, skewed_ns
from splitbrain.core.errors import SetupError
from splitbrain.core.facets import Skew

pytestmark = [
    pytest.mark.linux,
    pytest.mark.skipif(clock_libraries.compiler() is None, reason="there is no C compiler"),
]
SECOND = 1_000_000_000
CC = (clock_libraries.compiler(), clock_libraries.C_STANDARD)

# All functions that read the time, with the true clock by a raw system call.
_READER = """
import ctypes, json, sys, time
libc = ctypes.CDLL(None)
class Spec(ctypes.Structure):
    _fields_ = [("s", ctypes.c_long), ("n", ctypes.c_long)]
def ns(spec): return spec.s * 10**9 + spec.n
def read():
    raw, spec, val = Spec(), Spec(), Spec()
    libc.syscall(228, 0, ctypes.byref(raw))
    out = {"real": ns(raw), "clock_gettime": time.time_ns()}
    libc.clock_gettime(5, ctypes.byref(spec)); out["coarse"] = ns(spec)
    libc.clock_gettime(11, ctypes.byref(spec)); out["tai"] = ns(spec)
    libc.gettimeofday(ctypes.byref(val), None); out["gettimeofday"] = val.s * 10**9 + val.n * 1000
    libc.time.restype = ctypes.c_long; out["time"] = libc.time(None) * 10**9
    libc.timespec_get(ctypes.byref(spec), 1); out["timespec_get"] = ns(spec)
    out["monotonic"] = time.monotonic_ns()
    libc.syscall(228, 1, ctypes.byref(raw)); out["real_monotonic"] = ns(raw)
    return out
for line in sys.stdin:
    print(json.dumps(read()), flush=True)
"""


@pytest.fixture
def skew_file(tmp_path, monkeypatch):
    """A separate skew file, and the compiled library."""
    for name in ("SKEW", "INTENT", "PIDS", "VOLATILE", "LASTING", "LOGS"):
        monkeypatch.setattr(paths, name, tmp_path / name.lower())
    paths.make_folders()
    clock.create()
    library = tmp_path / "clock_preload.so"
    library.write_bytes(clock_libraries.clock_libraries()["clock_preload.so"])
    return {"LD_PRELOAD": str(library), "SPLITBRAIN_SKEW_FILE": str(paths.SKEW)}


class Reader:
    def __init__(self, environment):
        self.process = subprocess.Popen(
            [sys.executable, "-ISc", _READER],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=environment,
        )

    def read(self):
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline())

    def close(self):
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()


@pytest.fixture
def reader(skew_file):
    made = Reader(skew_file)
    yield made
    made.close()


def write_skew(*layers):
    plain = {"base_ns": None, "offset_ns": 0, "rate_ppb": 0, "strobe_ns": 0}
    rows = [list({**plain, **layer}.values()) for layer in layers]
    for row in rows:
        row[0] = time.time_ns() if row[0] is None else row[0]
    clock._store(rows)
    return [row[0] for row in rows]


@pytest.mark.skipif(sys.platform != "linux" or sys.maxsize < 2**32, reason="64-bit Linux")
def test_jump_affects_all_wall_clocks_only(reader):
    before = reader.read()
    write_skew({"offset_ns": 1000 * SECOND})
    after = reader.read()
    tolerance = {"time": 2 * SECOND, "coarse": SECOND, "tai": 61 * SECOND}
    for name in ("clock_gettime", "coarse", "tai", "gettimeofday", "time", "timespec_get"):
        off_before, off_after = (item[name] - item["real"] for item in (before, after))
        assert abs(off_before) < tolerance.get(name, SECOND), name
        assert abs(off_after - off_before - 1000 * SECOND) < 2 * SECOND, name
    for item in (before, after):
        assert 0 <= item["real_monotonic"] - item["monotonic"] < SECOND
    write_skew()
    assert abs((healed := reader.read())["clock_gettime"] - healed["real"]) < SECOND


def test_jump_to_before_1970(reader):
    write_skew({"offset_ns": -100 * 365 * 86400 * SECOND})
    seen = reader.read()
    assert seen["timespec_get"] - seen["real"] == pytest.approx(
        -100 * 365 * 86400 * SECOND, abs=SECOND
    )
    assert seen["gettimeofday"] < 0


def test_layers_add_up_as_in_python(reader):
    layers = (
        Skew(offset_ns=50 * SECOND),
        Skew(rate_ppb=200_000_000),
        Skew(offset_ns=3000 * SECOND, strobe_ns=40_000_000),
        Skew(offset_ns=-7 * SECOND, rate_ppb=-100_000_000),
    )
    bases = write_skew(
        *(
            {"offset_ns": s.offset_ns, "rate_ppb": s.rate_ppb, "strobe_ns": s.strobe_ns}
            for s in layers
        )
    )
    based = [BasedSkew(item, base) for item, base in zip(layers, bases, strict=True)]
    agreed = strobed = 0
    deadline = time.monotonic() + 20
    while (agreed < 50 or strobed < 2) and time.monotonic() < deadline:
        seen = reader.read()
        wanted = [skewed_ns(seen["real"] + late, based) for late in (0, 5_000_000)]
        if abs(wanted[0] - wanted[1]) > SECOND:
            continue  # the strobe may change between the two reads
        assert abs(seen["clock_gettime"] - seen["real"] - wanted[0]) < 20_000_000 + SECOND // 100
        agreed += 1
        strobed += (wanted[0] > 2000 * SECOND) == (strobed % 2 == 0)
    assert agreed >= 50
    assert strobed >= 2


@pytest.mark.thorough
def test_readers_continue_after_a_writer_died(reader):
    write_skew({"offset_ns": 5 * SECOND})
    with paths.SKEW.open("r+b") as file:
        sequence = int.from_bytes(file.read(8), "little")
        file.seek(0)
        file.write((sequence + 1).to_bytes(8, "little"))
    seen = reader.read()
    assert seen["clock_gettime"] - seen["real"] == pytest.approx(5 * SECOND, abs=SECOND)
    write_skew({"offset_ns": 9 * SECOND})
    seen = reader.read()
    assert seen["clock_gettime"] - seen["real"] == pytest.approx(9 * SECOND, abs=SECOND)


_WAITER = r"""
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <time.h>
static int64_t mono(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000LL + t.tv_nsec;
}
static struct timespec soon(clockid_t clock)
{
    struct timespec t;
    clock_gettime(clock, &t);
    t.tv_nsec += 100000000;
    if (t.tv_nsec >= 1000000000) { t.tv_nsec -= 1000000000; t.tv_sec++; }
    return t;
}
#define TIMED(name, clock, wait) do {                                                             \
    struct timespec at = soon(clock); int64_t from = mono(); wait;                                 \
    printf("%s %lld\n", name, (long long)(mono() - from)); } while (0)
int main(void)
{
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER, taken = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t wall = PTHREAD_COND_INITIALIZER, steady;
    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    pthread_cond_init(&steady, &attr);
    sem_t sem;
    sem_init(&sem, 0, 0);
    pthread_mutex_lock(&mutex);
    pthread_mutex_lock(&taken);
    TIMED("cond", CLOCK_REALTIME, pthread_cond_timedwait(&wall, &mutex, &at));
    TIMED("cond-monotonic", CLOCK_MONOTONIC, pthread_cond_timedwait(&steady, &mutex, &at));
    TIMED("cond-clockwait", CLOCK_REALTIME,
          pthread_cond_clockwait(&wall, &mutex, CLOCK_REALTIME, &at));
    TIMED("cond-clockwait-monotonic", CLOCK_MONOTONIC,
          pthread_cond_clockwait(&wall, &mutex, CLOCK_MONOTONIC, &at));
    TIMED("sem", CLOCK_REALTIME, sem_timedwait(&sem, &at));
    TIMED("sem-clockwait", CLOCK_REALTIME, sem_clockwait(&sem, CLOCK_REALTIME, &at));
    TIMED("mutex", CLOCK_REALTIME, pthread_mutex_timedlock(&taken, &at));
    TIMED("nanosleep", CLOCK_REALTIME, clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &at, 0));
    TIMED("nanosleep-monotonic", CLOCK_MONOTONIC,
          clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, 0));
    return 0;
}
"""


@pytest.mark.thorough
@pytest.mark.parametrize("offset_s", [-3600, 3600])
def test_waits_for_a_wall_clock_time_keep_their_length(skew_file, tmp_path, offset_s):
    (tmp_path / "waiter.c").write_text(_WAITER)
    program = tmp_path / "waiter"
    command = [*CC, "-o", program, tmp_path / "waiter.c", "-lpthread"]
    subprocess.run(command, check=True)
    write_skew({"offset_ns": offset_s * SECOND})
    done = subprocess.run(
        [program], env=skew_file, capture_output=True, text=True, check=True, timeout=30
    )
    waits = dict(line.split() for line in done.stdout.splitlines())
    assert len(waits) == 9
    for name, waited in waits.items():
        # Without the mapping they end at once, or after an hour.
        assert 90_000_000 < int(waited) < 20 * SECOND, name


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_readers_see_consistent_data(skew_file):
    """A reader never combines the offset of one write with the count of another."""
    ended = threading.Event()
    failures = []

    def write() -> None:
        while not ended.is_set():
            write_skew({"offset_ns": 1000 * SECOND}, {"offset_ns": -1000 * SECOND})
            write_skew({"offset_ns": 5000 * SECOND}, {"offset_ns": -5000 * SECOND})

    writer = threading.Thread(target=write)
    write_skew({"offset_ns": 1000 * SECOND}, {"offset_ns": -1000 * SECOND})
    made = Reader(skew_file)
    writer.start()
    try:
        for _ in range(300):
            seen = made.read()
            if abs(seen["clock_gettime"] - seen["real"]) > SECOND:
                failures.append(seen)
    finally:
        ended.set()
        writer.join()
        made.close()
    assert failures == []


def test_reader_waits_for_a_slow_writer(skew_file):
    """A writer may be preempted, or wait for a disk, in the middle of a change."""
    write_skew({"offset_ns": 1000 * SECOND}, {"offset_ns": -1000 * SECOND})
    whole = paths.SKEW.read_bytes()
    sequence = int.from_bytes(whole[:8], "little")
    made = Reader(skew_file)
    made.read()
    with paths.SKEW.open("r+b") as file, mmap.mmap(file.fileno(), len(whole)) as memory:
        memory[0:8] = (sequence + 1).to_bytes(8, "little")
        memory[8:16] = (1).to_bytes(
            8, "little"
        )  # an incomplete change: one layer that was never requested
        made.process.stdin.write("\n")
        made.process.stdin.flush()
        answered, _, _ = select.select([made.process.stdout], [], [], 0.05)
        memory[8:16] = (2).to_bytes(8, "little")
        memory[0:8] = (sequence + 2).to_bytes(8, "little")
    seen = json.loads(made.process.stdout.readline())
    made.close()
    assert answered == []
    assert seen["clock_gettime"] == pytest.approx(seen["real"], abs=2 * SECOND)


def test_missing_compiler_is_reported_with_a_fix(monkeypatch, tmp_path):
    monkeypatch.setattr(clock_libraries, "compiler", lambda: None)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(SetupError, match=r"no C compiler.*apt-get install gcc"):
        clock_libraries.clock_libraries()


def _compilers():
    """Return each C compiler on the path: beside the default, there may be the distribution's."""
    found = filter(None, (shutil.which("cc", path=folder) for folder in os.get_exec_path()))
    return sorted({os.path.realpath(program) for program in found})


@pytest.mark.thorough
@pytest.mark.parametrize("compiler", _compilers())
def test_libraries_need_nothing_of_their_compiler_on_a_node(monkeypatch, tmp_path, compiler):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(clock_libraries, "compiler", lambda: compiler)
    for path in clock_libraries.compiled_libraries(clock_libraries._COMPILER_ARGUMENTS).values():
        with path.open("rb") as file:
            tags = ELFFile(file).get_section_by_name(".dynamic").iter_tags("DT_NEEDED")
            needed = {re.split(r"[-.]", tag.needed)[0] for tag in tags}
        assert needed <= {"libc", "libdl", "libpthread", "ld"}, path.name


@pytest.mark.thorough
def test_library_is_compiled_once(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    first = clock_libraries.clock_libraries()
    monkeypatch.setattr(clock_libraries, "compiler", lambda: None)
    assert clock_libraries.clock_libraries() == first


_STATIC = r"""
#include <pthread.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
static void *read_on(void *unused)
{
    struct timespec now;
    for (;;)
        clock_gettime(CLOCK_REALTIME, &now);
    return unused;
}
int main(void)
{
    pthread_t thread;
    for (int i = 0; i < 3; i++)
        pthread_create(&thread, 0, read_on, 0);
    while (getchar() != EOF) {
        struct timespec real, shown, steady, real_steady;
        struct timeval day;
        syscall(SYS_clock_gettime, CLOCK_REALTIME, &real);
        clock_gettime(CLOCK_REALTIME, &shown);
        gettimeofday(&day, 0);
        syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &real_steady);
        clock_gettime(CLOCK_MONOTONIC, &steady);
        printf("%ld %ld %ld\n", (long)(shown.tv_sec - real.tv_sec),
               (long)(day.tv_sec - real.tv_sec), (long)(steady.tv_sec - real_steady.tv_sec));
        fflush(stdout);
    }
}
"""


@pytest.mark.skipif(platform.machine() != vdso.MACHINE, reason="on x86-64 alone")
def test_static_program_sees_the_skew(skew_file, tmp_path, monkeypatch):
    """Its threads read the clock continuously, also while the functions are patched."""
    library = tmp_path / "vdso_clock.so"
    library.write_bytes(clock_libraries.clock_libraries()["vdso_clock.so"])
    monkeypatch.setattr(vdso, "LIBRARY", library)
    program = tmp_path / "reader"
    (tmp_path / "reader.c").write_text(_STATIC)
    command = [*CC, "-static", "-o", program, tmp_path / "reader.c"]
    subprocess.run([*command, "-lpthread"], check=True)
    with subprocess.Popen(
        [program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as reader:

        def read() -> list[int]:
            reader.stdin.write("\n")
            reader.stdin.flush()
            return [int(word) for word in reader.stdout.readline().split()]

        assert read() == [pytest.approx(0, abs=1)] * 3
        assert abs(vdso.skew(reader.pid).offset_ns) < SECOND
        write_skew({"offset_ns": 5000 * SECOND}, {"offset_ns": -SECOND, "rate_ppb": -500_000_000})
        assert vdso.skew(reader.pid).offset_ns == pytest.approx(4999 * SECOND, abs=30 * SECOND)
        assert read() == [pytest.approx(4999, abs=30)] * 2 + [pytest.approx(0, abs=1)]
        write_skew()
        assert read() == [pytest.approx(0, abs=1)] * 3
        reader.stdin.close()


_NARROW = """
.globl _start
_start:
    movl $29, %eax
    int $0x80
    jmp _start
"""


@pytest.mark.skipif(platform.machine() != vdso.MACHINE, reason="on x86-64 alone")
def test_32_bit_program_is_rejected(skew_file, tmp_path):
    """It only pauses. An error of another type would end the watchdog."""
    source, program = tmp_path / "narrow.s", tmp_path / "narrow"
    source.write_text(_NARROW)
    flags = ("-m32", "-nostdlib", "-static")
    subprocess.run([*CC, *flags, "-o", program, source], check=True)
    try:
        process = subprocess.Popen([program])
    except OSError:
        pytest.skip("this kernel runs no programs of 32 bits")
    try:
        with pytest.raises(ValueError, match=f"the process {process.pid} has 32 bits"):
            vdso.skew(process.pid)
    finally:
        process.kill()
        process.wait()


_LATE_PRELOAD = """
import ctypes, os, sys, time
class Spec(ctypes.Structure):
    _fields_ = [("s", ctypes.c_long), ("n", ctypes.c_long)]
sys.stdin.readline()
library, now = ctypes.CDLL(os.environ["LATER"]), Spec()
library.clock_gettime(0, ctypes.byref(now))
real = Spec()
ctypes.CDLL(None).syscall(228, 0, ctypes.byref(real))
print(now.s - real.s, flush=True)
"""


@pytest.mark.skipif(platform.machine() != vdso.MACHINE, reason="on x86-64 alone")
def test_program_is_not_skewed_by_both_preload_and_vdso(skew_file, tmp_path, monkeypatch):
    """When a program has just started, it is unknown whether it will load the preload."""
    library = tmp_path / "vdso_clock.so"
    library.write_bytes(clock_libraries.clock_libraries()["vdso_clock.so"])
    monkeypatch.setattr(vdso, "LIBRARY", library)
    environment = {**skew_file, "LATER": skew_file["LD_PRELOAD"]}
    del environment["LD_PRELOAD"]
    with subprocess.Popen(
        [sys.executable, "-ISc", _LATE_PRELOAD],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=environment,
    ) as program:
        vdso.skew(program.pid)
        write_skew({"offset_ns": 5000 * SECOND})
        seen, _ = program.communicate("\n")
    assert int(seen) == pytest.approx(5000, abs=1)


_ALLOCATOR = """
#include <stddef.h>
#include <string.h>
#include <time.h>
static char memory[1 << 24];
static size_t used;
void *malloc(size_t size)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    used = (used + size + 15) & ~(size_t)15;
    return memory + used - ((size + 15) & ~(size_t)15);
}
void *calloc(size_t count, size_t size) { return memset(malloc(count * size), 0, count * size); }
void *realloc(void *old, size_t size)
{
    void *moved = malloc(size);
    return old ? memcpy(moved, old, size) : moved;
}
void free(void *old) { (void)old; }
int main(void) { return malloc(8) == NULL; }
"""


def test_allocator_may_read_the_clock(skew_file, tmp_path):
    """Redis's allocator does so before memory can be allocated."""
    source, program = tmp_path / "allocator.c", tmp_path / "allocator"
    source.write_text(_ALLOCATOR)
    subprocess.run([*CC, source, "-o", program], check=True)
    assert subprocess.run([program], env=skew_file, timeout=30, check=False).returncode == 0


def test_emulator_sees_the_same_times_in_each_run():
    read = "import ctypes; now = (ctypes.c_long * 2)()\n" + 2 * (
        "ctypes.CDLL(None).gettimeofday(now, None); print(*now)\n"
    )
    library = str(clock_libraries.emulator_clock())
    run = subprocess.run(
        (sys.executable, "-c", read),
        env={"LD_PRELOAD": library},
        capture_output=True,
        text=True,
        check=True,
    )
    assert run.stdout == "0 1000\n0 2000\n"


# Hands a number to another thread under a lock, with timed waits; prints by how much time is ahead.
_THREADS = """
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static struct timespec deadline;
static int shared;
static void *change(void *unused) {
    pthread_mutex_timedlock(&lock, &deadline);
    shared = 1;
    pthread_cond_signal(&changed);
    pthread_mutex_unlock(&lock);
    return unused;
}
int main(void) {
    pthread_t thread;
    struct timespec real = {0};
    free(malloc(1 << 20));
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += 20;
    pthread_mutex_lock(&lock);
    pthread_create(&thread, NULL, change, NULL);
    while (!shared)
        if (pthread_cond_timedwait(&changed, &lock, &deadline))
            return 3;
    pthread_mutex_unlock(&lock);
    pthread_join(thread, NULL);
    syscall(SYS_clock_gettime, CLOCK_REALTIME, &real);
    printf("%ld", (long)(time(NULL) - real.tv_sec));
}
"""


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["undefined"])
@pytest.mark.parametrize(
    "flags",
    [
        "address",
        "thread",
        "undefined",
        "leak",
        "address -static-libasan",
        "thread -static-libtsan",
    ],
)
def test_builds_with_sanitizers_see_the_skew_and_report_nothing(skew_file, tmp_path, flags):
    program = tmp_path / "program"
    build = [*CC, *f"-fsanitize={flags}".split(), "-pthread", "-xc", "-", "-o", program]
    subprocess.run(build, input=_THREADS, text=True, check=True)
    write_skew({"offset_ns": -3600 * SECOND})
    # Older sanitizers do not know all addresses that newer kernels choose at random.
    argv = ["/usr/bin/setarch", "-R", program]
    done = subprocess.run(
        argv, env=skew_file, capture_output=True, text=True, timeout=30, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert abs(int(done.stdout) + 3600) < 60


# Starts `date` with no environment but its own LD_PRELOAD, by the function that is named.
_STARTER = """
import ctypes, os, subprocess, sys
libc, own = ctypes.CDLL(None), {"LD_PRELOAD": "libm.so.6"}
argv = ["/bin/sh", "-c", "date +%s; echo $LD_PRELOAD"]
listed = [argv[0].encode(), *map(str.encode, argv), None]
os.environ.clear(); os.environ.update(own)
{
    "subprocess": lambda: subprocess.run(argv, env=own),
    "posix_spawn": lambda: os.waitpid(os.posix_spawn(argv[0], argv, own), 0),
    "posix_spawnp": lambda: os.waitpid(os.posix_spawnp("sh", argv, own), 0),
    "execv": lambda: os.execv(argv[0], argv),
    "execlp": lambda: libc.execlp(*listed),
    "execle": lambda: libc.execle(*listed, (ctypes.c_char_p * 2)(b"LD_PRELOAD=libm.so.6", None)),
}[sys.argv[1]]()
"""


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    "way", ["subprocess", "posix_spawn", "posix_spawnp", "execv", "execlp", "execle"]
)
def test_a_short_lived_child_with_its_own_environment_sees_the_skew(skew_file, way):
    def start():
        command = [sys.executable, "-ISc", _STARTER, way]
        seconds, preloaded = subprocess.check_output(command, env=skew_file, text=True).split()
        return round((int(seconds) - time.time()) / 86_400), preloaded

    assert start() == (0, "libm.so.6")
    write_skew({"offset_ns": -3 * 86_400 * SECOND})
    assert start() == (-3, f"libm.so.6:{skew_file['LD_PRELOAD']}")
