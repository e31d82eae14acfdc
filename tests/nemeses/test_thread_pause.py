"""The fault `thread-pause` on real processes: what it shows, and that it leaves nothing behind."""

from __future__ import annotations

import contextlib

import pytest
from compiled_programs import compiled, line_of
from one_daemon import output, running, under

from splitbrain import catalog
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.facets import Skew
from splitbrain.core.fault import At, Fault
from splitbrain.core.polling import tries
from splitbrain.core.system import DaemonSpec

RACE, REPORT = (f"counter.c:{line_of(text)}" for text in ("the race", "the report"))
PID = (
    "$(for p in /proc/[0-9]*; do [ $p/exe -ef /opt/counter ] && echo ${p#/proc/}; done"
    " | sort -n | head -1)"
)
HAS_ITS_CODE = f"""python3 -c '
import sys
pid = sys.argv[1]
(row,) = [it.split() for it in open(f"/proc/{{pid}}/maps") if "r-xp" in it and "/opt/" in it]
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


@contextlib.contextmanager
def counter(folder, *flags):
    argv = ("/opt/counter", "/var/lib/own")
    spec = DaemonSpec(name="own", argv=argv, ready_line="ready", data_dirs=argv[1:])
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            cluster.host("n1").put(compiled(folder, "-g", *flags).read_bytes(), argv[0], mode=0o755)
            cluster.start({"n1": [spec]})
            yield cluster
        finally:
            cluster.down()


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
def test_a_place_that_the_build_does_not_have_is_named(tmp_path):
    with counter(tmp_path) as cluster:
        message = f"this build of counter has no place '{RACE} in report': if its source has"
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


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({"at": []}, "name a place"),
        ({"least_ms": 50}, "more than most_ms"),
        ({"share": 2}, "share"),
    ],
)
def test_wrong_parameters_are_refused(params, message):
    fault = Fault(id="it", kind="thread-pause", start=At(0), params=params)
    with pytest.raises(UsageError, match=message):
        catalog.nemesis("thread-pause").read_parameters(fault)
