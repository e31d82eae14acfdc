"""What an invalid run keeps of real nodes, and `shell` on held hosts."""

import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.agent.tool import wait_until

SPLITBRAIN = str(Path(sys.executable).with_name("splitbrain"))
SHORT = ("run", "--nodes", "1", "--nemesis", "none", "--time-limit", "1", "--rate", "50")
INVALID = (*SHORT, "--checker", "never.py:Never")


@pytest.fixture(autouse=True)
def _own_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    shutil.copy(Path(__file__).parents[1] / "testdata/plugins/never_valid.py", "never.py")


def splitbrain(*words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    argv = (SPLITBRAIN, *words)
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)


def on_terminal(typed: bytes, *words: str) -> tuple[int, str]:
    ours, theirs = pty.openpty()
    with subprocess.Popen((SPLITBRAIN, *words), stdin=theirs, stdout=theirs) as process:
        os.write(ours, typed)
        status = process.wait()
    os.close(theirs)
    with os.fdopen(ours, "rb", buffering=0) as screen:
        return status, b"".join(iter(lambda: _read(screen), b"")).decode()


def _read(screen) -> bytes:
    try:
        return screen.read(4096)
    except OSError:  # nobody has the terminal any more
        return b""


@pytest.mark.embedded
@pytest.mark.timeout(600)
@pytest.mark.alone("its cleanup removes what the killed controllers of other tests left")
def test_held_hosts_are_entered_until_cleanup():
    try:
        run = splitbrain(*INVALID, "--keep", "--client-processes", "2")
        assert run.returncode == 1, run.stderr
        assert "the hosts are held for 1 h:" in run.stderr
        done = splitbrain("shell", "n1", "hostname; cat; echo oh >&2; exit 7", stdin="typed")
        assert (done.returncode, done.stdout, done.stderr) == (7, "n1\ntyped", "oh\n")
        assert splitbrain("shell", "n1", "echo", "-h", "a  b", "--at").stdout == "-h a  b --at\n"
        assert "br0" in splitbrain("shell", stdin="ip link").stdout
        status, screen = on_terminal(b"tty; echo $((6 * 7)); exit 3\n", "shell", "n1")
        assert (status, "/dev/pts/" in screen, "42" in screen) == (3, True, True)
        assert "there are n1 and clients" in splitbrain("shell", "n9").stderr
        assert splitbrain(*INVALID, "--keep").returncode == 1
        assert splitbrain("cleanup", "--run", "store/latest").stdout.count("ended the held") == 1
        assert "are not held" in splitbrain("cleanup", "--run", "store/latest").stderr
    finally:
        ended = splitbrain("cleanup").stdout
    assert "ended the held hosts of" in ended
    assert "no hosts are held" in splitbrain("shell", "n1").stderr


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
@pytest.mark.timeout(600)
def test_held_hosts_end_in_time_and_the_data_stays():
    run = splitbrain(*INVALID, "--keep-for", "0.5s")
    assert "the data of the nodes is in" in run.stdout
    assert any(path.is_file() for path in Path("store/latest/data/n1/var/lib").rglob("*"))
    assert wait_until(lambda: not [*Path("state/splitbrain/held").iterdir()], 60)


@pytest.mark.embedded
@pytest.mark.timeout(600)
def test_a_valid_run_keeps_nothing():
    run = splitbrain(*SHORT, "--keep")
    assert run.returncode == 0, run.stdout
    assert "held" not in run.stderr
    assert not Path("store/latest/data").exists()


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ("run --cluster sim --keep", "--keep holds real nodes"),
        ("run --cluster replay --keep", "`splitbrain shell` enters any run"),
        ("shell n1", "no hosts are held"),
        ("shell n1 --at soon", "is not a time"),
    ],
)
def test_wrong_usage_is_one_line(words, why, capsys):
    assert run_command(words.split()) == 254
    [line] = capsys.readouterr().err.splitlines()
    assert why in line
