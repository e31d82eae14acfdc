"""The children of the helper share its imports, and otherwise behave like new interpreters."""

import importlib
import os
import signal
import socket
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from splitbrain.core.errors import HarnessError
from splitbrain.parallel import forking
from splitbrain.parallel.helper.caller import call_in_child
from splitbrain.runs.deadline import interrupting_runs_when

DEADLINE_S = 120
ON_LINUX = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere each child imports anew")
pytestmark = pytest.mark.thorough

CODE = """
import atexit, os, signal, sys, tempfile, time
from pathlib import Path
from splitbrain.core.errors import UsageError
from splitbrain.util.polling import wait_until

VERSION = 1
calls = []

def describe():
    calls.append(os.environ.pop("COLOUR", None))
    print("printed")
    atexit.register(print, "exited", file=sys.stderr)
    return calls, Path.cwd(), tempfile.gettempdir(), VERSION

def find_helper():
    return int(Path(f"/proc/{os.getppid()}/stat").read_text().rpartition(")")[2].split()[1])

def refuse():
    raise UsageError("no apples", advice="take pears")

def meet(own, other):
    Path(own).touch()
    return not wait_until(lambda: None if Path(other).exists() else "alone", 120)

def await_ctrl_c():
    try:
        Path("waits").touch()
        time.sleep(120)
    except KeyboardInterrupt:
        return "stopped"

def hang():
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGUSR2, signal.SIG_IGN)
    Path("waits").touch()
    time.sleep(120)

def replace_folder():
    (folder,) = Path("calls").iterdir()
    folder.rename("former")
    folder.mkdir()

def restart():
    if not os.environ.get("RESTARTED"):
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "RESTARTED": "yes"})
    return os.environ["RESTARTED"]
"""


@pytest.fixture
def code(tmp_path, monkeypatch):
    """A user's module, in a folder that was not on the path when the helper started."""
    call_in_child(int)
    (tmp_path / "users_code.py").write_text(CODE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("users_code")
    del sys.modules["users_code"]


def test_a_child_has_the_callers_surroundings_and_nothing_of_earlier_calls(
    code, tmp_path, monkeypatch, capfd
):
    monkeypatch.setenv("COLOUR", "red")
    assert call_in_child(code.describe) == (["red"], tmp_path, tempfile.gettempdir(), 1)
    assert capfd.readouterr() == ("printed\n", "exited\n")

    (other := tmp_path / "other").mkdir()
    monkeypatch.chdir(other)
    monkeypatch.delenv("COLOUR")
    monkeypatch.setenv("TMPDIR", str(other))
    Path(code.__file__).write_text(CODE.replace("VERSION = 1", "VERSION = 22"))
    assert call_in_child(code.describe) == ([None], other, str(other), 22)


@ON_LINUX
def test_one_helper_serves_until_it_dies(code):
    helper = call_in_child(code.find_helper)
    assert call_in_child(code.find_helper) == helper
    os.kill(helper, signal.SIGKILL)
    assert call_in_child(code.find_helper) != helper


@ON_LINUX
def test_what_a_fork_cannot_take_on_gets_a_new_helper(code, monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "0")
    assert call_in_child(partial(eval, "__import__('sys').flags.hash_randomization")) == 0
    former = os.umask(0o027)
    try:
        assert call_in_child(partial(os.umask, 0)) == 0o027
    finally:
        os.umask(former)


def test_the_helper_imports_no_file_of_the_user(tmp_path, monkeypatch):
    for name in ("random", "pickle", "colorsys"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit(9)")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", ["", *sys.path] if sys.platform == "linux" else sys.path)
    assert call_in_child(int, preloads=["colorsys"]) == 0


def test_a_path_object_in_sys_path_does_no_harm(code, tmp_path):
    sys.path.append(tmp_path)  # the fixture restores the list
    assert call_in_child(code.restart, preloads=["json"]) == "yes"  # by a new helper


def test_no_answer_is_written_to_a_folder_that_has_replaced_that_of_the_call(code, monkeypatch):
    Path("calls").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(Path("calls").resolve()))
    with pytest.raises(HarnessError, match="ended with status 0"):
        call_in_child(code.replace_folder)
    assert Path("former/answer").exists()


def test_errors_are_one_line(code):
    with pytest.raises(HarnessError, match=r"^no apples; take pears$"):
        call_in_child(code.refuse)
    with pytest.raises(HarnessError, match="ended with status 3; see its standard error"):
        call_in_child(partial(os._exit, 3))


@ON_LINUX
def test_a_helper_that_cannot_start_is_reported(capfd):
    with pytest.raises(HarnessError, match="did not start"):
        call_in_child(int, preloads=["no_such_module"])
    assert "no_such_module" in capfd.readouterr().err


def test_two_calls_run_at_once(code):
    meetings = [partial(code.meet, "a", "b"), partial(code.meet, "b", "a")]
    with ThreadPoolExecutor() as threads:
        assert all(threads.map(call_in_child, meetings, timeout=2 * DEADLINE_S))


def test_an_interrupted_child_still_answers(code):
    socket.setdefaulttimeout(DEADLINE_S)  # as some libraries do
    try:
        with interrupting_runs_when(Path("waits").exists):
            assert call_in_child(code.await_ctrl_c) == "stopped"
    finally:
        socket.setdefaulttimeout(None)


def test_a_child_that_does_not_stop_is_killed(code, monkeypatch):
    monkeypatch.setattr(forking, "_HEALING_S", 0)
    with interrupting_runs_when(Path("waits").exists), pytest.raises(HarnessError, match="-9"):
        call_in_child(code.hang)


def test_without_linux_each_child_is_a_new_interpreter(code, tmp_path):
    Path("as_on_macos.py").write_text(
        "from splitbrain.parallel.helper import server; server.IS_LINUX = False"
    )
    is_preloaded = partial(eval, "'as_on_macos' in __import__('sys').modules")
    assert not call_in_child(is_preloaded, preloads=["as_on_macos"])
    assert call_in_child(code.describe, preloads=["as_on_macos"])[1] == tmp_path


def test_a_child_may_become_a_new_interpreter(code):
    assert call_in_child(code.restart) == "yes"
