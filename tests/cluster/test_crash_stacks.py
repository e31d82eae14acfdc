"""A program that crashes silently leaves its stack in the log, and is not disturbed otherwise."""

import re
import signal
import subprocess

import pytest

from splitbrain.checkers.every_run.logs import Logs
from splitbrain.checkers.every_run.stack_frames import parse_logged_stack
from splitbrain.cluster import clock_libraries
from splitbrain.cluster.agent import crash_stacks
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.system import DaemonSpec
from splitbrain.util.polling import tries

pytestmark = [
    pytest.mark.linux,
    pytest.mark.skipif(clock_libraries.compiler() is None, reason="there is no C compiler"),
]

SOURCE = r"""
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
char *volatile nothing;
static void commit(void) { *nothing = 1; }
static int measure(void) { return strlen(nothing); }
static int recurse(int depth) { return recurse(depth + 1) + 1; }
static void leave(int number) { _exit(7); }
static void pass_on(int number) { signal(number, SIG_DFL); kill(getpid(), number); }
int main(int count, char **words) {
    struct sigaction old, own = {.sa_handler = pass_on, .sa_flags = SA_NODEFER};
    puts("ready");
    fflush(stdout);
    if (count > 2) while (access(words[2], F_OK)) usleep(10000);
    switch (words[1][0]) {
    case 'm': return measure();
    case 'r': return recurse(0);
    case 'a': abort();
    case 'k': return kill(getpid(), SIGSEGV);
    case 'l': signal(SIGSEGV, leave); break;
    case 'p': sigaction(SIGSEGV, &own, NULL); break;
    case 's':
        sigaction(SIGSEGV, NULL, &old);
        return old.sa_handler != SIG_DFL || signal(SIGBUS, leave) != SIG_DFL;
    }
    commit();
}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("crashes")
    (folder / "kv.c").write_text(SOURCE)
    for flags in (("-o", "kv"), ("-s", "-o", "stripped")):
        command = [clock_libraries.compiler(), clock_libraries.C_STANDARD, "kv.c", *flags]
        subprocess.run(command, cwd=folder, check=True)
    (folder / "crash_stack.so").write_bytes(clock_libraries.crash_library()["crash_stack.so"])
    return folder


@pytest.fixture
def ended(folder, tmp_path, monkeypatch):
    """Return a function that runs a program, and returns its status and its logged frames."""
    monkeypatch.setattr(crash_stacks, "LIBRARY", folder / "crash_stack.so")

    def run(program, action, **environment):
        log = tmp_path / "kv.log"
        log.write_text("")
        done = subprocess.run(
            [folder / program, action],
            env=crash_stacks.with_stacks(environment, log),
            cwd=tmp_path,
            check=False,
            timeout=60,
        )
        return done.returncode, parse_logged_stack(log.read_text())[:2]

    return run


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("action", "status", "frames"),
    [
        ("commit", -signal.SIGSEGV, ("commit", "main")),
        ("measure in libc", -signal.SIGSEGV, ("measure", "main")),
        ("recurse", -signal.SIGSEGV, ("recurse",)),
        ("abort", -signal.SIGABRT, ("main",)),
        ("pass the signal on", -signal.SIGSEGV, ("commit", "main")),
        ("kill, which is no crash", -signal.SIGSEGV, ()),
        ("leave by a handler", 7, ()),
        ("see no handler", 0, ()),
    ],
)
def test_a_program_ends_as_it_would_have_and_logs_where(ended, action, status, frames):
    assert ended("kv", action) == (status, frames)


def test_a_stripped_program_has_offsets_that_are_the_same_in_each_run(ended):
    (_, first), (_, again), (_, other) = (ended("stripped", action) for action in "ccm")
    assert re.fullmatch(r"stripped\+0x[0-9a-f]{4}", first[0])
    assert first == again != other


def test_the_settings_of_a_daemon_take_precedence(ended, tmp_path):
    assert ended("kv", "commit", SPLITBRAIN_CRASH_LOG="") == (-signal.SIGSEGV, ())
    assert crash_stacks.with_stacks({}, tmp_path)["RUST_BACKTRACE"] == "1"
    own = {"RUST_BACKTRACE": "0", "LD_PRELOAD": "mine.so", "ASAN_OPTIONS": "verbosity=1"}
    environment = crash_stacks.with_stacks(own, tmp_path)
    assert environment["RUST_BACKTRACE"] == "0"
    assert environment["LD_PRELOAD"].startswith("mine.so:")
    assert environment["ASAN_OPTIONS"].endswith(":verbosity=1")


def test_a_library_that_the_node_cannot_load_is_not_preloaded(tmp_path, monkeypatch):
    monkeypatch.setattr(crash_stacks, "LIBRARY", tmp_path / "crash_stack.so")
    crash_stacks.LIBRARY.write_text("for another processor")
    assert "LD_PRELOAD" not in crash_stacks.with_stacks({}, tmp_path)


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_silent_crash_on_a_host_has_frames_in_its_signature(folder):
    spec = DaemonSpec(name="kv", argv=("/opt/kv", "commit", "/opt/now"), ready_line="ready")
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            host = cluster.host("n1")
            host.put((folder / "kv").read_bytes(), "/opt/kv", mode=0o755)
            cluster.start({"n1": [spec]})
            host.put(b"", "/opt/now")
            for _ in tries(30.0):
                text = host.get(cluster.log_paths("n1", spec)[0]).decode()
                if "ended by itself" in text:
                    break
        finally:
            cluster.down()
    [crash] = Logs().check(Evidence(logs=(Log(node="n1", daemon="kv", text=text),))).anomalies
    assert crash.signature == "killed by SIGSEGV, in commit < main"
