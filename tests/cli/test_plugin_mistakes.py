"""What the commands do about mistakes in the user's code: they say it once, and end."""

import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from forked_python import run_module

from splitbrain import catalog
from splitbrain.core.errors import DaemonStartError, UsageError
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.start_up import StartUp
from splitbrain.user_code.calls import with_timeout
from splitbrain.util.polling import wait_until

DEADLINE_S = 180
OWN = """
import pathlib, sys, threading
from splitbrain.core.simulated import NodeDied
from splitbrain.system_under_test.reference.raft.system import RaftSystem


class Raises(RaftSystem):
    def after_start(self, topology):
        {}.missing


class Dies(RaftSystem):
    def boot(self, *_):
        raise NodeDied("no licence")


class Driver(RaftSystem):
    def after_start(self, topology):
        threading.Thread(target=threading.Event().wait, daemon=False).start()


class Hangs(RaftSystem):
    def after_end(self, topology):
        pathlib.Path("hangs").touch()
        threading.Event().wait()


class Exits:
    def inject(self, testbed, resolved):
        sys.exit("not healthy")

    def heal(self, testbed, injection): ...
"""
SHORT = ("--cluster", "sim", "--time-limit", "3", "--nodes", "3", "--seed", "1")


@pytest.fixture(autouse=True)
def own_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "own.py").write_text(OWN)
    monkeypatch.chdir(tmp_path)


def started(*words: str) -> subprocess.Popen[str]:
    argv = [sys.executable, "-m", "splitbrain", *words, *SHORT, "--store", "store"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def ending(program: subprocess.Popen[str]) -> tuple[int, str]:
    try:
        output, _ = program.communicate(timeout=DEADLINE_S)
    finally:
        program.kill()
    return program.returncode, " ".join(output.split())


@pytest.mark.slow(
    "CI has each command, and each mistake, once",
    but=[
        "words0-Raises.after_start raised AttributeError-hunt",
        "words2-SystemExit: not healthy (own.py, -count",
    ],
)
@pytest.mark.parametrize(
    "command", [("hunt", "--for", "1h"), ("run", "--test-count", "10000")], ids=["hunt", "count"]
)
@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("--system", "own.py:Raises"), "Raises.after_start raised AttributeError"),
        pytest.param(
            ("--system", "own.py:Dies"),
            "no licence",
            marks=pytest.mark.slow("CI has these commands with other mistakes"),
        ),
        (("--system", "raft", "--nemesis", "own.py:Exits"), "SystemExit: not healthy (own.py, "),
    ],
)
def test_many_runs_end_at_a_mistake_and_name_it_once(
    command: tuple[str, ...], words: tuple[str, ...], message: str
) -> None:
    options = (*words, *SHORT, "--store", "store", "--workers", "1")
    done = run_module("splitbrain", *command, *options, cwd=Path.cwd())
    output = " ".join(f"{done.stdout} {done.stderr}".split())
    assert done.returncode == 254, output
    assert output.count(message) == 1, output
    assert "harness" not in output
    assert "1 finding" not in output


@pytest.mark.thorough
def test_the_thread_of_a_driver_does_not_keep_the_command_alive() -> None:
    code, output = ending(started("run", "--system", "own.py:Driver", "--nemesis", "none"))
    assert code == 0, output
    assert "VALID" in output


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_sigterm_ends_a_call_that_hangs() -> None:
    program = started("run", "--system", "own.py:Hangs", "--plugin-timeout", "3600")
    assert wait_until(lambda: None if Path("hangs").exists() else "no hang", DEADLINE_S) is None
    program.send_signal(signal.SIGTERM)
    code, output = ending(program)
    assert code == 2, output
    assert "Hangs.after_end had not returned when the run was stopped (own.py, line" in output


@pytest.mark.thorough
@pytest.mark.parametrize(
    "code",
    [
        "import threading\nthreading.Event().wait()\nclass Slow: ...\n",
        "class Slow:\n    def __init__(self): __import__('threading').Event().wait()\n",
    ],
    ids=["import", "constructor"],
)
def test_loading_a_plugin_has_a_time_limit(code: str) -> None:
    Path("slow.py").write_text(code)
    with with_timeout(0.3), pytest.raises(UsageError, match=r"within 0.3 s \(slow.py, line 2\)"):
        catalog.workload("slow.py:Slow")


def test_a_missing_extra_is_not_blamed_on_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [*sys.modules]:
        if name.startswith("splitbrain.system_under_test.") and "redis" in name:
            monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "redis", None)
    Path("kv.py").write_text("import splitbrain.system_under_test.protocols.redis\n")
    with pytest.raises(UsageError, match=r"package redis; pip install 'splitbrain\[redis\]'"):
        catalog.system("kv.py:Kv", {}, seed=0)


@pytest.mark.parametrize(("exit_status", "is_advised"), [(1, True), (0, False)])
def test_a_file_that_only_this_machine_has_is_to_be_mounted(
    tmp_path: Path, exit_status: int, is_advised: bool
) -> None:
    file, cluster, hosts = tmp_path / "own.py", Mock(is_attached=False), Mock()
    cluster.topology.nodes = ("n1",)
    cluster.host.return_value.run.return_value.exit_status = exit_status
    hosts.start.side_effect = DaemonStartError(f"n1: the daemon kv ended: cannot open '{file}'")
    start = StartUp(cluster, hosts, Control(), 1.0, lambda _: None)
    with pytest.raises(DaemonStartError) as raised:
        start.perform(Mock(), {"n1": [DaemonSpec(name="kv", argv=("/bin/kv",))]})
    assert str(raised.value).endswith(f"add --mount {file}") == is_advised


def test_the_target_of_a_mounted_link_is_to_be_mounted(tmp_path: Path) -> None:
    link, target, cluster, hosts = (
        tmp_path / "kv",
        tmp_path / "kv-1",
        Mock(is_attached=False),
        Mock(),
    )
    target.touch()
    link.symlink_to(target)
    cluster.topology.nodes = ("n1",)
    cluster.host.return_value.run = lambda argv, **_: Mock(exit_status=int("-e" in argv))
    hosts.start.side_effect = DaemonStartError(f"n1: the daemon kv ended: cannot open '{link}'")
    start = StartUp(cluster, hosts, Control(), 1.0, lambda _: None)
    with pytest.raises(DaemonStartError, match=f"add --mount {target}$"):
        start.perform(Mock(), {"n1": [DaemonSpec(name="kv", argv=(str(link),))]})
