"""The fault `thread-pause` on real processes: what it shows, and that it leaves nothing behind."""

import contextlib
import os
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest
from compiled_programs import COUNTER, compiled, line_of, split_off_debug
from one_daemon import output, running, under

from splitbrain import catalog
from splitbrain.analysis.symbols.program import read_program
from splitbrain.cluster.agent.faults.paused_threads import Pauses
from splitbrain.cluster.agent.ptrace import code_files
from splitbrain.cluster.agent.ptrace.call_names import CallNames
from splitbrain.cluster.agent.ptrace.tracer import CALL, Stop
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.threads import _choose_patterns
from splitbrain.core import places
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.facets import Skew, ThreadPause
from splitbrain.core.fault import At, Fault
from splitbrain.core.system import DaemonSpec
from splitbrain.util.polling import tries

pytestmark = pytest.mark.linux

RACE, REPORT = (f"counter.c:{line_of(text)}" for text in ("the race", "the report"))
PID = (
    "$(for p in /proc/[0-9]*; do [ $p/exe -ef /opt/counter ] && echo ${p#/proc/}; done"
    " | sort -n | head -1)"
)
HAS_ITS_CODE = f"""python3 -c '
import sys
pid = sys.argv[1]
rows = map(str.split, open(f"/proc/{{pid}}/maps"))
(row,) = [it for it in rows if it[1] == "r-xp" and it[-1] == "/opt/counter"]
first, end = (int(number, 16) for number in row[0].split("-"))
memory, file = open(f"/proc/{{pid}}/mem", "rb"), open("/opt/counter", "rb")
memory.seek(first), file.seek(int(row[2], 16))
print(memory.read(end - first) == file.read(end - first))' {PID}"""
TRACER = f"$(awk '/TracerPid/ {{print $2}}' /proc/{PID}/status)"
SERVER = """
import os, socket, time
left, right = socket.socketpair()
print("ready", flush=True)
while True:
    left.send(b"x"), right.recv(1)
    with open(f"/var/lib/own/wal-{time.time_ns()}", "w") as file:
        os.fsync(file.fileno())
    os.unlink(file.name)
    time.sleep(0.01)
"""
SILENT_CALLER = """
import pathlib, socket, time
caller, state = socket.socket(socket.AF_UNIX), pathlib.Path("/var/lib/own/state")
caller.connect("/run/splitbrain/tracer.socket")
seen, deadline = set(), time.monotonic() + 30
while len(seen) < 4 and time.monotonic() < deadline:
    seen.add(state.read_text()), time.sleep(0.05)
print("it works" if len(seen) == 4 else "it stands")
"""
COMES_AND_LEAVES = """
import os, subprocess, sys, time
from splitbrain.cluster.agent.ptrace import code_files, tracer
daemon = subprocess.Popen([sys.argv[1]], stdout=subprocess.PIPE)
daemon.stdout.readline()
site = (code_files.digest_of(sys.argv[1]), int(sys.argv[2]))
own = tracer.Tracer(lambda: {daemon.pid: "own"})
(file,), memory = code_files.of_process(daemon.pid), os.open(f"/proc/{daemon.pid}/mem", 0)
try:
    for _ in range(50):
        own.breakpoints.arm([site])
        own.search()
        first = os.pread(memory, 1, file.address - file.offset + site[1])
        assert first != b"\\xcc", "there is a breakpoint, though no thread has stopped yet"
        while (stop := own.next_stop(time.monotonic() + 0.01)) is None:
            assert os.path.exists(f"/proc/{daemon.pid}/exe"), "the daemon has died"
        own.resume(stop.thread)
        own.leave()
        time.sleep(0.001)
finally:
    daemon.kill()
"""
ALWAYS_DUE = """
import subprocess
from splitbrain.cluster.agent.ptrace import tracer
from splitbrain.util.polling import tries
daemon = subprocess.Popen(["sleep", "60"])
try:
    own = tracer.Tracer(lambda: {daemon.pid: "own"})
    own.stop_at_calls(True)
    assert any(own.next_stop(0.0) for _ in tries(10.0))
finally:
    daemon.kill()
"""
DIES_DURING_A_PAUSE = """
import os, signal, subprocess, sys, time
from splitbrain.cluster.agent.ptrace import code_files, tracer
site = (code_files.digest_of(sys.argv[1]), int(sys.argv[2]))
for _ in range(20):
    daemon = subprocess.Popen([sys.argv[1], sys.argv[3]], stdout=subprocess.PIPE)
    try:
        daemon.stdout.readline()
        if (child := os.fork()) == 0:
            own = tracer.Tracer(lambda: {daemon.pid: "own"})
            own.breakpoints.arm([site])
            own.next_stop(time.monotonic() + 30)
            own.breakpoints.arm([site])  # just where its thread stands
            own.next_stop(time.monotonic() + 0.01)
            os.kill(os.getpid(), signal.SIGKILL)
        assert os.waitpid(child, 0)[1] == signal.SIGKILL
        _, status = os.waitpid(daemon.pid, os.WUNTRACED)
        assert os.WIFSTOPPED(status), f"the daemon has died of signal {os.WTERMSIG(status)}"
    finally:
        daemon.kill()
        daemon.wait()
"""


@contextlib.contextmanager
def started(files):
    """Yield a node with some files, the first of which is its daemon."""
    argv = (next(iter(files)), "/var/lib/own")
    spec = DaemonSpec(name="own", argv=argv, ready_line="ready", data_dirs=argv[1:])
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            for path, file in files.items():
                cluster.host("n1").put(file.read_bytes(), path, mode=0o755)
            cluster.start({"n1": [spec]})
            yield cluster
        finally:
            cluster.down()


def counter(folder, *flags):
    return started({"/opt/counter": compiled(folder, "-g", *flags)})


def state(cluster):
    """Return how many additions there were, and how many of them are lost."""
    return [*map(int, output(cluster, "cat /var/lib/own/state").split())]


def await_true(condition):
    assert any(condition() for _ in tries(60.0))


def await_work(cluster):
    before = state(cluster)[0]
    await_true(lambda: state(cluster)[0] > before)


def pauses_of(cluster):
    cluster.threads.collect("n1")
    return cluster.threads.counts.total()


def is_untouched(cluster):
    return output(cluster, f"echo {TRACER}; {HAS_ITS_CODE}").split() == ["0", "True"]


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_pauses_widen_a_race_and_tell_which_code_ran(tmp_path):
    with counter(tmp_path) as cluster:
        pid = output(cluster, f"echo {PID}")
        with under(cluster, "thread-pause", least_ms=20, share=0.9):
            assert not is_untouched(cluster)
            await_true(lambda: pauses_of(cluster) and cluster.threads.counts[f"{RACE} in add"] > 1)
            await_true(lambda: state(cluster)[1] > 0)
            await_work(cluster)
        assert is_untouched(cluster)
        await_work(cluster)
        assert output(cluster, f"echo {PID}") == pid
        coverage = cluster.threads.coverage(calm_ns=None)
        assert [function.name for function in coverage.never_ran()] == ["never_called"]
        assert line_of("a child that meets") in {line for _, line in coverage.ran}
        assert all(pause.length_ns >= 20_000_000 for pause in cluster.threads.pauses())
        assert cluster.threads.failure is None


@pytest.mark.embedded
def test_a_single_pause_keeps_its_thread_while_other_faults_come(tmp_path):
    with counter(tmp_path, "-static") as cluster:  # its clock can be skewed only by ptrace
        with under(cluster, "thread-pause", at=REPORT, once=True) as proof:
            assert proof == {"paused": {"n1": {"at": f"{REPORT} in report"}}}
            assert cluster.daemons.running("n1") == {"own": True}
            before = state(cluster)
            skew = cluster.clocks.skew("clock", {"n1": Skew(offset_ns=10**12)})
            assert "unproved" not in str(skew)
            cluster.daemons.pause("pause", ["n1"])
            assert cluster.daemons.running("n1") == {"own": False}
            cluster.daemons.heal("pause")
            stopped = f"grep -l 'State:.t' /proc/{PID}/task/*/status | wc -l"
            await_true(lambda: output(cluster, stopped) == "1")
            assert state(cluster) == before
        await_work(cluster)
        assert is_untouched(cluster)


@pytest.mark.embedded
def test_pauses_go_on_through_a_crash_at_a_file_operation_and_cover_the_start(tmp_path):
    with counter(tmp_path) as cluster:
        with under(cluster, "thread-pause"):
            with under(cluster, "file-crash", call="rename") as proof:
                assert proof["held"]["n1"]["file"] == "state.new"
            before = pauses_of(cluster)
            await_true(lambda: pauses_of(cluster) > before + 5)
        assert line_of("chdir") in {line for _, line in cluster.threads.coverage(None).ran}
        assert is_untouched(cluster)


@pytest.mark.embedded
@pytest.mark.parametrize("ending", ["tracer killed", "guard killed", "lease expired"])
def test_no_breakpoint_outlives_the_tracer_or_the_controller(tmp_path, ending):
    with counter(tmp_path) as cluster:
        pid = output(cluster, f"echo {PID}")
        with under(
            cluster, "thread-pause", at=[REPORT, "never_called"], least_ms=60_000, most_ms=60_000
        ):
            assert output(cluster, HAS_ITS_CODE) == "False"
            if ending == "tracer killed":
                output(cluster, f"kill -9 {TRACER}")
            elif ending == "guard killed":
                output(cluster, f"kill -9 $(awk '/PPid/ {{print $2}}' /proc/{TRACER}/status)")
            else:
                ask(cluster.host("n1"), "heal", {})  # as the watchdog does
            await_true(lambda: is_untouched(cluster))
            await_work(cluster)
        assert output(cluster, f"echo {PID}") == pid
        assert "the tracer on n1" in cluster.threads.failure


@pytest.mark.embedded
def test_a_library_may_be_deleted_or_unloaded_while_it_has_breakpoints(tmp_path):
    source = COUNTER.with_name("loader.c")
    library = compiled(tmp_path, "-g", "-DLIBRARY", "-shared", "-fPIC", source=source)
    files = {"/opt/loader": compiled(tmp_path, source=source), "/opt/libtwice.so": library}

    def await_more(state):
        def count():
            states = output(cluster, "cat /var/lib/own/states").split()
            assert "harmed" not in states
            return states.count(state)

        before = count()
        await_true(lambda: count() > before + 30)

    with started(files) as cluster:
        with under(cluster, "thread-pause", at="twice", most_ms=1):
            output(cluster, "rm /opt/libtwice.so; touch /var/lib/own/fork")  # as a new build does
            await_more("forked")
            output(cluster, "touch /var/lib/own/unload")
            await_more("unloaded")
        await_more("unloaded")


@pytest.mark.embedded
def test_the_tracer_goes_on_while_a_caller_is_silent(tmp_path):
    """So is a keeper that the tracer itself has stopped between `connect` and `send`."""
    with counter(tmp_path) as cluster, under(cluster, "thread-pause", at="before *", most_ms=1):
        call = ("/usr/bin/python3", "-ISc", SILENT_CALLER)
        assert cluster.host("n1").run(call).stdout == b"it works\n"


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_healing_kills_a_tracer_that_does_not_answer(tmp_path):
    # No thread may reach a breakpoint while the tracer is stopped: it would die of the SIGTRAP.
    sites = [REPORT, "never_called"]
    with counter(tmp_path) as cluster:
        with under(cluster, "thread-pause", at=sites, least_ms=60_000, most_ms=60_000):
            assert output(cluster, HAS_ITS_CODE) == "False"
            output(cluster, f"kill -STOP {TRACER}")
        assert is_untouched(cluster)
        await_work(cluster)
        assert "the tracer on n1" in cluster.threads.failure


def test_a_pause_until_healing_asks_for_no_time_in_the_past():
    request = {"calls": {"own": ["*"]}, "sites": {}, "daemons": ["own"], "counts": [], "seed": 1}
    job = Pauses({**request, "once": True, "rare_s": 0.1}, mock.Mock())
    now_s, stop = time.monotonic() + 60, Stop(CALL, os.getpid(), os.getpid(), "own", -1, [0] * 6)
    while job.stops_at_calls:  # until the allowance is used up
        job.handle_stop(stop, now_s)
        job.advance(now_s)
    with mock.patch.object(CallNames, "of", return_value="receive"):
        job.handle_stop(stop, now_s)  # for another job, threads still stop at calls
    assert job.held
    assert job.advance(now_s + 60) > now_s + 60


def test_the_tracer_handles_stops_even_if_a_job_is_always_due():
    subprocess.run([sys.executable, "-c", ALWAYS_DUE], check=True, timeout=60)


def trace(script, program, place):
    """Run a script with a program, the offset of a place in it, and a folder for its data."""
    folder = program.parent
    (folder / "run/splitbrain").mkdir(parents=True)
    offsets = read_program("own", program.read_bytes()).offsets_at(place)
    argv = [sys.executable, "-c", script, program, str(offsets[0]), folder]
    environment = {**os.environ, "SPLITBRAIN_ROOT": str(folder)}
    subprocess.run(argv, env=environment, check=True, timeout=120)


@pytest.mark.embedded
def test_a_thread_that_is_born_while_the_tracer_comes_meets_no_breakpoint_alone(tmp_path):
    trace(COMES_AND_LEAVES, compiled(tmp_path, "-g", source=COUNTER.with_name("breeder.c")), "live")


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_paused_thread_does_not_run_into_a_breakpoint_when_the_tracer_is_killed(tmp_path):
    trace(DIES_DURING_A_PAUSE, compiled(tmp_path, "-g"), REPORT)


@pytest.mark.embedded
def test_a_place_that_the_build_does_not_have_is_named(tmp_path):
    with counter(tmp_path) as cluster:
        message = f"this build of counter has no pause point '{RACE} in report': if its source has"
        fault = under(cluster, "thread-pause", at=f"{RACE} in report")
        with pytest.raises(HarnessError, match=message), fault:
            pass
        assert is_untouched(cluster)


@pytest.mark.embedded
def test_an_interpreted_program_pauses_at_its_system_calls():
    wanted = {"before send", "after receive", "before sync of wal-*", "after delete of wal-*"}
    with running(SERVER) as cluster:
        with under(cluster, "thread-pause", share=0.5):
            await_true(lambda: pauses_of(cluster) and wanted <= cluster.threads.counts.keys())
        with under(cluster, "thread-pause", at="after sync of wal-*", once=True) as proof:
            assert proof["paused"]["n1"] == {"at": "after sync of wal-*"}
            assert output(cluster, "ls /var/lib/own").startswith("wal-")
        assert cluster.threads.coverage(None) is None


def test_only_pauses_everywhere_divide_the_usual_share_among_their_nodes():
    usual = ThreadPause().share_among(1)
    assert 5 * ThreadPause().share_among(5) == pytest.approx(usual)
    assert 5 * ThreadPause(at=["*"]).share_among(5) == pytest.approx(usual)
    assert ThreadPause(at="flush").share_among(5) == usual
    assert ThreadPause(share=0.5).share_among(5) == 0.5


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({"at": []}, "name a pause point"),
        ({"least_ms": 50}, "more than most_ms"),
        ({"share": 2}, "share"),
    ],
)
def test_wrong_parameters_are_refused(params, message):
    fault = Fault(id="it", kind="thread-pause", start=At(0), params=params)
    with pytest.raises(UsageError, match=message):
        catalog.nemesis("thread-pause").read_parameters(fault)


@pytest.mark.embedded
def test_lines_are_read_from_a_separate_file_on_the_node(tmp_path):
    program = compiled(tmp_path, "-g")
    debug = split_off_debug(program)
    with started({"/opt/counter": program, f"/opt/{debug.name}": debug}) as cluster:
        with under(cluster, "thread-pause", at=RACE):
            await_true(lambda: pauses_of(cluster))
        assert {*cluster.threads.counts} == {f"{RACE} in add"}


def test_a_library_in_a_folder_below_the_program_is_not_its_own(tmp_path):
    """So it is if a compiler's runtime and the daemon are both below /opt."""
    library = compiled(
        tmp_path, "-DLIBRARY", "-shared", "-fPIC", source=COUNTER.with_name("loader.c")
    )
    (tmp_path / "gcc").mkdir()
    beside, below = (
        library.copy(tmp_path / "libtwice.so"),
        library.copy(tmp_path / "gcc/libgcc_s.so"),
    )
    source = tmp_path / "daemon.c"
    source.write_text('#include <stdio.h>\nint main() { puts(""); fflush(stdout); getchar(); }\n')
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    preload = {"LD_PRELOAD": f"{beside}:{below}"}
    with subprocess.Popen([compiled(tmp_path, source=source)], env=preload, **pipes) as process:
        process.stdout.readline()
        assert str(below) in Path(f"/proc/{process.pid}/maps").read_text()
        assert {file.name for file in code_files.of_process(process.pid)} == {"daemon", beside.name}


@pytest.mark.parametrize(("text", "files"), [("a server", ["node"]), ("NODE_OPTIONS", [])])
def test_a_program_named_node_is_an_interpreter_only_by_its_content(tmp_path, text, files):
    source = tmp_path / "node.c"
    body = f'puts("{text}"); fflush(stdout); getchar();'
    source.write_text(f"#include <stdio.h>\nint main(void) {{ {body} }}\n")
    program = compiled(tmp_path, source=source)
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert [file.name for file in code_files.of_process(process.pid)] == files


@pytest.mark.parametrize(
    ("pattern", "name", "is_place"),
    [("*", "db-1.2.jar", False), ("*", "wal-1", True), ("before read of db*", "db-1.2.jar", True)],
)
def test_the_read_of_a_jar_is_a_place_only_by_name(tmp_path, pattern, name, is_place):
    request = {"calls": {"own": [pattern]}, "sites": {}, "daemons": ["own"], "counts": []}
    job = Pauses({**request, "seed": 1, "once": True, "rare_s": 0}, mock.Mock())
    with (tmp_path / name).open("w") as file:
        stop = Stop(CALL, os.getpid(), os.getpid(), "own", 0, [file.fileno(), 0, 0, 0, 0, 0])
        job.handle_stop(stop, time.monotonic())
    assert bool(job.report(time.monotonic())["reached"]) == is_place


@pytest.mark.parametrize(
    ("pause", "patterns"),
    [
        (ThreadPause(prefer=("*[Ll]eader*", "*primary*")), ["*[Ll]eader*"]),
        (ThreadPause(prefer=("*primary*",)), ["*"]),
        (ThreadPause(prefer=("*[Ll]eader*",), at="node.go:7"), ["node.go:7"]),
    ],
)
def test_preferred_code_counts_only_if_it_exists_and_no_place_is_named(pause, patterns):
    function = places.Function("Node.runLeader", "node.go", 9, (7,), (4096,))
    assert _choose_patterns(pause, {"digest": places.Program("server", (function,))}) == patterns
