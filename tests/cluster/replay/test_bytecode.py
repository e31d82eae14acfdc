"""The emulated machine's Python files are compiled when it is made."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.cluster.agent_client import FOLDER
from splitbrain.cluster.replay.bytecode import compile_modules


def test_modules_run_from_what_was_compiled(tmp_path: Path):
    own, agent, broken = tmp_path / "own.py", tmp_path / "agent.py", tmp_path / "broken.py"
    own.write_text("print('compiled')")
    agent.write_text("A = 1")
    broken.write_text("print 'Python 2'")
    sources = {"/opt/own.py": own, f"{FOLDER}/agent/agent.py": agent, "/opt/broken.py": broken}
    found = dict(compile_modules(sources, tmp_path / "made"))
    folders = [str(Path(name).parent) for name in found]
    assert folders == ["/opt/__pycache__", f"{FOLDER}/agent/__pycache__"]
    run = subprocess.run(
        (sys.executable, next(iter(found.values()))), capture_output=True, text=True
    )
    assert run.stdout == "compiled\n"


def test_compiled_files_do_not_depend_on_times(tmp_path: Path):
    source = tmp_path / "module.py"
    source.write_text("VALUE = 5")
    first = [
        path.read_bytes() for _, path in compile_modules({"/opt/m.py": source}, tmp_path / "a")
    ]
    os.utime(source, (1, 1))
    second = [
        path.read_bytes() for _, path in compile_modules({"/opt/m.py": source}, tmp_path / "b")
    ]
    assert first == second
    assert len(first) == 1


def test_compiling_can_be_given_up_between_batches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("splitbrain.cluster.replay.bytecode._BATCH", 2)
    (tmp_path / "source.py").write_text("x = 1")
    sources = {f"/opt/{name}.py": tmp_path / "source.py" for name in "abc"}

    def check() -> None:
        if any((tmp_path / "stopped").rglob("*.pyc")):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        list(compile_modules(sources, tmp_path / "stopped", check))
    assert len(list((tmp_path / "stopped").rglob("*.pyc"))) == 2
    assert len(list(compile_modules(sources, tmp_path / "whole"))) == 3


def test_a_second_python_of_the_distribution_compiles_its_own_library(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("splitbrain.cluster.replay.bytecode.LIBRARY", Path("/usr/lib/python3.99"))
    (tmp_path / "source.py").write_text("x = 1")
    names = ("/usr/lib/python3.99/own.py", "/usr/lib/python3/dist-packages/hosts.py")
    found = dict(compile_modules(dict.fromkeys(names, tmp_path / "source.py"), tmp_path / "made"))
    ask = ("/usr/bin/python3", "-Ic", "import sys; print(sys.implementation.cache_tag, end='')")
    hosts_tag = subprocess.check_output(ask, text=True)
    assert {Path(name).name for name in found} == {
        f"own.{sys.implementation.cache_tag}.pyc",
        f"hosts.{hosts_tag}.pyc",
    }
