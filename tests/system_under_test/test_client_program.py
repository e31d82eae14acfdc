"""Client programs answer JSON lines; any failure of theirs leaves the outcome unknown."""

import logging
import os
import shutil
import stat
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from splitbrain.core.client import Fail, Info, Ok
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.operation import REGISTER
from splitbrain.system_under_test.client import line_process
from splitbrain.system_under_test.client.program import Program, ProgramClient

TOPOLOGY = Topology(addresses={"n1": "10.0.0.1", "n2": "10.0.0.2"})
ANSWERING = """
import json, os, sys
for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps({answer}), flush=True)
"""

Made = Callable[[str], ProgramClient]


@pytest.fixture
def client() -> Iterator[Made]:
    """Return a function that creates the client of a Python program, at n2 with session 7."""
    opened = []

    def make(code: str) -> ProgramClient:
        made = Program(sys.executable, "-c", code)(REGISTER, TOPOLOGY)()
        opened.append(made)
        made.open("n2", 7)
        return made

    yield make
    for made in opened:
        made.close()


def test_program_receives_operation_and_environment(client: Made) -> None:
    names = ("NODE", "ADDRESS", "ADDRESSES", "SESSION")
    seen = ", ".join(f"os.environ['SPLITBRAIN_{name}']" for name in names)
    made = client(ANSWERING.format(answer=f"{{'type': 'ok', 'value': [request, {seen}]}}"))
    reply = made.invoke("cas", "k", [1, None], 2.0)
    request = {"f": "cas", "key": "k", "value": [1, None], "timeout_s": 2.0}
    addresses = '{"n1": "10.0.0.1", "n2": "10.0.0.2"}'
    assert reply == Ok([request, "n2", "10.0.0.2", addresses, "7"])


@pytest.mark.parametrize(
    ("answer", "reply"),
    [
        ('{"type": "ok"}', Ok()),
        ('{"type": "ok", "value": 18446744073709551617}', Ok(2**64 + 1)),
        ('{"type": "ok", "applied": false}', Ok(applied=False)),
        ('{"type": "ok", "version": 3, "node": "n1"}', Ok(version=3, served_by="n1")),
        ('{"type": "fail", "error": "refused"}', Fail("refused")),
        ('{"type": "info", "error": "reset"}', Info("reset")),
    ],
)
def test_answer_becomes_reply(client: Made, answer: str, reply: object) -> None:
    made = client(f"import sys\nfor line in sys.stdin: print({answer!r}, flush=True)")
    assert [made.invoke("read", 1, None, 5.0) for _ in range(3)] == [reply] * 3


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        ("connected", "answered 'connected': JSON is malformed"),
        ("7", "answered '7': Expected `object`, got `int`"),
        ('{"type": "yes"}', "Invalid enum value 'yes' - at `$.type`"),
        ('{"value": 1}', "missing required field `type`"),
        ('{"type": "ok", "vlaue": 1}', "unknown field `vlaue`"),
        ('{"type": "fail", "error": 3}', "Expected `str`, got `int` - at `$.error`"),
    ],
)
def test_invalid_answer_has_unknown_outcome_and_reason(client: Made, answer: str, why: str) -> None:
    reply = client(f"input(); print({answer!r})").invoke("write", 1, 2, 5.0)
    assert isinstance(reply, Info)
    assert why in reply.error


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("code", "why"),
    [
        ("input(); raise ValueError('no such host')", "status 1: ValueError: no such host"),
        ("raise SystemExit('bad usage')", "ended with status 1: bad usage"),
        ("input()", "ended with status 0: it gave no reason"),
        ("import os; os.kill(os.getpid(), 9)", "was ended by SIGKILL"),
        ("import os, time; os.close(1); time.sleep(60)", "closed its output"),
    ],
)
def test_a_program_that_ends_leaves_the_outcome_unknown(client: Made, code: str, why: str) -> None:
    reply = client(code).invoke("write", 1, 2, 5.0)
    assert isinstance(reply, Info)
    assert why in reply.error


@pytest.mark.thorough
def test_hanging_program_is_killed_with_its_children(client: Made, tmp_path: Path) -> None:
    ids = tmp_path / "ids"
    code = (
        "import os, subprocess, time; child = subprocess.Popen(['sleep', '60']);"
        f"open({str(ids)!r}, 'w').write(f'{{os.getpid()}} {{child.pid}}'); time.sleep(60)"
    )
    made = client(code)
    _await(lambda: ids.exists() and bool(ids.read_text()))
    reply = made.invoke("read", 1, None, 0.5)
    assert reply == Info("the client program gave no answer within 1 s")
    made.close()
    for pid in ids.read_text().split():
        _await_end(int(pid))


def test_standard_error_is_logged(client: Made, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "splitbrain")
    code = """
import sys
for line in sys.stdin:
    print("slow", file=sys.stderr)
    print('{"type":"ok"}', flush=True)
"""
    made = client(code)
    assert made.invoke("read", 1, None, 5.0) == Ok()
    made.close()
    assert "the client of n2 for process 7: slow" in caplog.messages


@pytest.mark.thorough
def test_long_lines_and_much_standard_error_do_not_block(
    client: Made, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = """
import sys
for line in sys.stdin:
    print("x" * 1_000_000, file=sys.stderr)
    print('{"type":"ok","value":' + str(len(line)) + '}', flush=True)
"""
    made = client(code)
    for _ in range(3):
        reply = made.invoke("write", 1, "y" * 1_000_000, 20.0)
        assert isinstance(reply, Ok)
        assert isinstance(reply.value, int)
        assert reply.value > 1_000_000
    monkeypatch.setattr(line_process, "LINE_LIMIT", 100_000)
    endless = client("input()\nwhile True: print('z' * 10_000, end='')")
    reply = endless.invoke("read", 1, None, 20.0)
    assert isinstance(reply, Info)
    assert "without the end of a line" in reply.error


def test_missing_program_is_refused_before_hosts_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(UsageError, match=r"no client program \./client in .*; build it"):
        Program("./client")(REGISTER, TOPOLOGY)
    with pytest.raises(UsageError, match=r"no program 'cleint' on the path; name a file as \./"):
        Program("cleint")(REGISTER, TOPOLOGY)
    (tmp_path / "client").write_text("#!/bin/sh\n")
    with pytest.raises(UsageError, match=r"chmod \+x \./client"):
        Program("./client")(REGISTER, TOPOLOGY)
    (tmp_path / "client").chmod(stat.S_IRWXU)
    assert os.access("client", os.X_OK)
    Program("./client")(REGISTER, TOPOLOGY)


@pytest.mark.skipif(
    shutil.which("setpriv") is None and "SPLITBRAIN_CI" not in os.environ,
    reason="needs setpriv: apt-get install util-linux",
)
def test_program_ends_when_its_controller_is_killed(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    sleeping = (
        f"import os, time; open({str(pid_file)!r}, 'w').write(str(os.getpid())); time.sleep(60)"
    )
    controller = f"""
import os, sys, time
from splitbrain import Program
from splitbrain.core.host import Topology
topology = Topology(addresses={{"n1": "10.0.0.1"}})
client = Program(sys.executable, "-c", {sleeping!r})(None, topology)()
client.open("n1", 1)
path = {str(pid_file)!r}
while not os.path.exists(path) or not open(path).read():
    time.sleep(0.01)
os.kill(os.getpid(), 9)
"""
    subprocess.run([sys.executable, "-c", controller], check=False, timeout=60)
    _await_end(int(pid_file.read_text()))


def _await_end(pid: int) -> None:
    """Wait until a process has ended; an orphan is collected by the first process."""

    def has_ended() -> bool:
        try:
            return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
        except OSError:
            return True

    _await(has_ended)


def _await(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)
