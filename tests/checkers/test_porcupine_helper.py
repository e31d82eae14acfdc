"""The Porcupine helper: finding, compiling and running it, and its error messages."""

import sys
import time
from pathlib import Path

import pytest
from fake_go import fake_go

from splitbrain.checkers.registers.linearizability import searches
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.porcupine import helper, process
from splitbrain.checkers.registers.porcupine.helper import ensure_helper, helper_status
from splitbrain.checkers.registers.porcupine.process import (
    PENDING,
    READ,
    WRITE,
    Partition,
    Request,
    ask_porcupine,
)
from splitbrain.core.errors import CheckerError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


@pytest.fixture
def empty_cache(tmp_path, monkeypatch):
    """Use an empty cache folder."""
    cache = tmp_path / "cache"
    monkeypatch.delenv("SPLITBRAIN_PORCUPINE", raising=False)
    monkeypatch.setattr(helper, "_cache", lambda: cache)
    return cache


def script(path: Path, body: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!{sys.executable}\n{body}")
    path.chmod(0o755)
    return path


def request(*partitions, **limits):
    limits = {"time_limit_ms": 10_000, "memory_limit_bytes": 2**28} | limits
    return Request(partitions=list(partitions), **limits)


@pytest.mark.thorough
def test_helper_is_compiled_once(empty_cache):
    if helper_status() is not None:
        pytest.skip(helper_status())
    program = ensure_helper()
    made = program.stat()
    assert ensure_helper().stat().st_mtime_ns == made.st_mtime_ns
    assert program.is_relative_to(empty_cache)
    assert sorted(path.name for path in program.parent.iterdir()) == ["porcupine"]
    assert helper_status() is None
    partition = Partition(initial=0)
    partition.add(WRITE, 1, PENDING, value=1)
    partition.add(READ, 2, 3, value=1)
    partition.add(READ, 4, 5, value=0)
    (answer,) = ask_porcupine(request(partition)).partitions
    assert (answer.answer, answer.culprit, answer.checked) == ("illegal", 2, 1)
    assert answer.linearized == (0, 1)


def test_without_go_there_is_advice_and_still_a_verdict(empty_cache, monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    expected = (
        "the Porcupine helper is not compiled, and no `go` was found; "
        'install Go 1.27 or later, or `pip install "splitbrain[go]"`'
    )
    assert helper_status() == expected
    # The same value twice: only the search can decide which write the read saw.
    steps = [("write", 7, None), ("write", 7, None), ("read", None, 7)]
    operations = [
        Operation(
            process=0,
            session=0,
            f=f,
            argument=argument,
            result=result,
            outcome=Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
        )
        for number, (f, argument, result) in enumerate(steps)
    ]
    monkeypatch.setattr(searches, "_SHORT_ROUNDS", ())  # every key is hard
    verdict = Linearizable().check(from_history(History.of(operations)))
    assert verdict.valid
    assert verdict.stats["route"] == "search"


def test_an_old_go_does_not_compile_the_helper(empty_cache, monkeypatch, tmp_path, capsys):
    old = fake_go(tmp_path / "old", "go1.26.3")
    monkeypatch.setenv("PATH", f"{old.parent}:{tmp_path}/new")
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    assert f"not compiled, and {old} is only Go 1.26; install Go 1.27" in helper_status()
    fake_go(tmp_path / "new", "go1.27.0", 'printf "a program" >"$5"')
    assert ensure_helper().read_text() == "a program"
    assert "compiling the Porcupine helper" in capsys.readouterr().err


def test_broken_go_is_named(empty_cache, monkeypatch, tmp_path):
    broken = script(tmp_path / "go", "import sys; sys.exit('cannot find GOROOT')")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "elsewhere" / "python"))
    assert f"{broken} does not work (cannot find GOROOT)" in helper_status()


def test_failed_build_leaves_no_files_and_reports_the_last_line(empty_cache, monkeypatch, tmp_path):
    fake_go(tmp_path, "go1.27.0", r"printf 'first\nmodule: lookup: no' >&2; exit 1")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    with pytest.raises(CheckerError, match="cannot compile the Porcupine helper: module: lookup"):
        ensure_helper()
    assert not [path for path in empty_cache.rglob("*") if path.is_file()]
    fake_go(tmp_path, "go1.27.0", "echo tried again >&2; exit 1")
    with pytest.raises(CheckerError, match="module: lookup"):
        ensure_helper()


def test_without_home_go_uses_our_cache(empty_cache, monkeypatch):
    monkeypatch.delenv("HOME", raising=False)
    monkeypatch.delenv("GOCACHE", raising=False)
    monkeypatch.delenv("GOPATH", raising=False)
    environment = helper._environment()
    assert environment["GOCACHE"] == str(empty_cache / "go-build")
    assert environment["GOPATH"] == str(empty_cache / "go")
    assert environment["CGO_ENABLED"] == "0"
    monkeypatch.setenv("HOME", "/somewhere")
    assert "GOCACHE" not in helper._environment()


def test_program_from_the_environment_variable_is_used(monkeypatch, tmp_path):
    program = script(tmp_path / "mine", "")
    monkeypatch.setenv("SPLITBRAIN_PORCUPINE", str(program))
    assert ensure_helper() == program
    assert helper_status() is None
    monkeypatch.setenv("SPLITBRAIN_PORCUPINE", str(tmp_path / "none"))
    assert "which is not an executable file" in helper_status()
    with pytest.raises(CheckerError, match="which is not an executable file"):
        ensure_helper()


@pytest.mark.thorough
def test_helper_is_killed_with_its_children_after_the_deadline(monkeypatch, tmp_path):
    pid_file = tmp_path / "pids"
    program = tmp_path / "stuck"
    program.write_text(
        "#!/bin/sh\n"
        "sleep 600 &\n"
        f"echo $$ $! > '{pid_file}'\n"
        """echo '{"partition":1,"answer":"ok","checked":1}'\n"""
        "sleep 600\n"
    )
    program.chmod(0o755)
    monkeypatch.setenv("SPLITBRAIN_PORCUPINE", str(program))
    monkeypatch.setattr(process, "_GRACE_S", 2.0)
    partition = Partition(initial=0)
    partition.add(READ, 2, 3, value=0)
    answers = ask_porcupine(request(partition, partition, time_limit_ms=1)).partitions
    assert answers[0].answer == "unknown"
    assert answers[0].reason == "the Porcupine helper was killed after 2 s"
    assert answers[1].answer == "ok"
    for pid in map(int, pid_file.read_text().split()):
        assert ends(pid)


def ends(pid: int) -> bool:
    """Wait for the end of a process that was killed."""
    deadline = time.monotonic() + 20
    while is_running(pid) and time.monotonic() < deadline:
        time.sleep(0.01)
    return not is_running(pid)


def is_running(pid: int) -> bool:
    """Return whether a process runs. A zombie does not."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:  # it may end between the two steps of a reading
        return False
    return state not in "ZX"


def test_invalid_output_of_the_helper_is_unknown(monkeypatch, tmp_path):
    program = script(tmp_path / "drunk", "import sys; sys.stdin.read(); print('hic')")
    monkeypatch.setenv("SPLITBRAIN_PORCUPINE", str(program))
    partition = Partition(initial=0)
    partition.add(READ, 2, 3, value=0)
    (answer,) = ask_porcupine(request(partition)).partitions
    assert answer.answer == "unknown"
    assert answer.reason == "the Porcupine helper wrote an invalid line"


def test_helper_rejects_invalid_requests():
    partition = Partition(initial=0)
    partition.add(READ, 2, PENDING, value=0)
    (answer,) = ask_porcupine(request(partition)).partitions
    assert answer.answer == "unknown"
    assert "row 0 observes nothing" in answer.reason


def test_no_partitions_need_no_helper(empty_cache, monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert ask_porcupine(request()).partitions == ()
    assert not list(tmp_path.iterdir())
