"""The faults `file-crash` and `file-power`: which call is held, and what a crash there leaves."""

import ctypes
import os
from collections import Counter
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import asdict
from one_daemon import output, running, under

from splitbrain.cluster.agent import daemon_records
from splitbrain.cluster.agent.faults.file_trap import Choice, Trap
from splitbrain.cluster.agent.ptrace.tracer import CALL, Stop
from splitbrain.cluster.embedded.disk import disk_reason
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import FileTrap

HASTY = """
import os, threading, time
os.chdir("/var/lib/own")
def acknowledge():
    while True:
        with open("/tmp/acknowledged", "a") as outside:
            outside.write("x")
        time.sleep(0.002)
with open("identity", "w") as file:
    file.write("me")
threading.Thread(target=acknowledge).start()
print("ready", flush=True)
while True:
    with open("state.new", "w") as file:
        file.write("whole")
    os.rename("state.new", "state")
    time.sleep(0.01)
"""
OVERWRITER = """
import os, sys, time
os.chdir(sys.argv[1])
if not os.path.exists("pages"):
    file = os.open("pages", os.O_CREAT | os.O_RDWR)
    for letter in (b"a", b"b"):
        os.fsync(file)
        for page in range(64):
            os.pwrite(file, letter * 4096, page * 4096)
print("ready", flush=True)
while True:
    open("other", "w").close()
    os.unlink("other")
    time.sleep(0.01)
"""


def taken(calls: list[tuple[str, str]], seed: int = 0, **trap: Any) -> tuple[str, str] | None:
    """Return the call that is held, if one comes each millisecond."""
    choice = Choice({**asdict(FileTrap(**trap)), "seed": seed})
    return next((call for at, call in enumerate(calls) if choice.takes(*call, at / 1000)), None)


def test_the_nth_matching_call_is_held() -> None:
    calls = [
        (sort, f"wal/{n}.{end}") for n in range(5) for sort in ("write", "sync") for end in "ab"
    ]
    assert taken(calls, call="sync", files="*.b", nth=3) == ("sync", "wal/2.b")
    assert taken(calls, call="rename") is None


def test_a_rare_call_is_preferred_and_numbers_make_no_file_rare() -> None:
    usual = [("write", f"{number:08x}.log") for number in range(500)]
    assert taken([*usual, ("rename", "snapshot"), *usual], rare_s=2) == ("rename", "snapshot")


def test_without_a_rare_call_a_frequent_one_hides_no_other() -> None:
    calls = ([("write", "log")] * 19 + [("sync", "db")]) * 500
    counts = Counter(taken(calls, seed, rare_s=1) for seed in range(60))
    assert min(counts["write", "log"], counts["sync", "db"]) > 15


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="it has the numbers of x86-64")
@pytest.mark.parametrize(
    ("trap", "held"),
    [
        ({}, "unlink missing"),
        ({"nth": 2}, "truncate log"),
        ({"call": "truncate"}, "truncate log"),
        ({"call": "delete"}, "unlink missing"),
        ({"call": "create"}, "open new"),
        ({"call": "mkdir"}, "mkdir wal"),
    ],
)
def test_calls_that_make_a_name_count_only_when_asked_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trap: dict[str, Any], held: str
) -> None:
    (tmp_path / "log").touch()
    (tmp_path / "empty").mkdir()
    monkeypatch.setattr(daemon_records, "data_folders", lambda _: [str(tmp_path)])
    monkeypatch.setattr(daemon_records, "known", lambda: ["own"])
    monkeypatch.setattr(daemon_records, "list_started", list)
    job = Trap({**asdict(FileTrap(**trap, hold_ms=0)), "seed": 0, "error": None}, Mock())

    mkdir, open_, rmdir, unlink, truncate = 83, 2, 84, 87, 76
    calls = [(mkdir, "wal", 0), (open_, "new", os.O_CREAT), (open_, "log", os.O_TRUNC)]
    calls += [(rmdir, "empty", 0), (unlink, "missing", 0), (truncate, "log", 0)]
    for number, name, flags in calls:
        path = ctypes.create_string_buffer(bytes(tmp_path / name))
        arguments = [ctypes.addressof(path), flags, 0]
        job.handle_stop(Stop(CALL, os.getpid(), os.getpid(), "own", number, arguments), 0.0)
    assert "{call} {file}".format(**job.report(1.0)) == held


@pytest.mark.embedded
def test_a_held_call_never_happens_while_other_threads_go_on() -> None:
    with running(HASTY) as cluster:
        with under(cluster, "file-crash", call="rename", hold_ms=300) as proof:
            assert proof["held"]["n1"]["file"] == "state.new"
            assert proof["killed"]["n1"]["own"]
            assert output(cluster, "cat /var/lib/own/state.new") == "whole"
            output(cluster, "test /tmp/acknowledged -nt /var/lib/own/state.new")
        with under(cluster, "file-crash", call="write", at_start=True, files="id*") as proof:
            assert proof["held"]["n1"] == {"call": "write", "file": "identity"}
            assert output(cluster, "cat /var/lib/own/identity") == ""


@pytest.mark.embedded
def test_a_trap_that_nothing_springs_says_so_and_leaves_no_tracer() -> None:
    with running(HASTY) as cluster:
        with under(cluster, "file-crash", 0.5, files="acknowledged") as reason:
            assert reason == "n1: no such call on a data file has come"
            cluster.daemons.pause("pause", ["n1"])
            size = output(cluster, "wc -c </tmp/acknowledged")
            assert output(cluster, "sleep 0.1; wc -c </tmp/acknowledged") == size
            cluster.daemons.heal("pause")
        assert set(output(cluster, "grep -sh TracerPid /proc/*/status; true").split()[1::2]) == {
            "0"
        }
        waiting = under(cluster, "file-crash", files="acknowledged", wait_s=0.1)
        with pytest.raises(HarnessError, match=r"has come, for 0\.1 s now"), waiting:
            pass


@pytest.mark.slow("other cases in CI take all its branches", but=["ext4"])
@pytest.mark.embedded
@pytest.mark.skipif(disk_reason() is not None, reason=str(disk_reason()))
@pytest.mark.parametrize(
    "folder", ["/var/lib/own", "/var/lib/splitbrain/own"], ids=["overlay", "ext4"]
)
def test_a_power_cut_leaves_some_unsynced_pages_and_each_is_old_or_new(folder: str) -> None:
    with (
        running(OVERWRITER, folder, disk="ext4") as cluster,
        under(cluster, "file-power") as proof,
    ):
        data = output(cluster, f"cat {folder}/pages")
        pages = [data[at : at + 4096] for at in range(0, 64 * 4096, 4096)]
        assert set(pages) == {"a" * 4096, "b" * 4096}
        assert "ab" in data[::4096]  # a later write without an earlier one
        left = proof["torn"]["n1"]["files"][f"{folder}/pages"]["left"]
        assert left in (None, pages.count("a" * 4096))
