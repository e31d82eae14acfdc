"""The agent is compiled once on this machine, and no host runs bytecode that it must not."""

import os
import subprocess
from pathlib import Path

import pytest

from splitbrain.cluster import agent_bytecode as module
from splitbrain.cluster.agent_bytecode import agent_bytecode
from splitbrain.cluster.agent_client import FOLDER, PYTHON

pytestmark = [
    pytest.mark.linux,
    pytest.mark.skipif(not Path(PYTHON).exists(), reason="apt-get install python3-minimal"),
]


@pytest.fixture
def sources(tmp_path, monkeypatch):
    """The files of a tiny agent, which has a cache of its own."""
    files = {"agent/one.py": b"print('compiled')"}
    monkeypatch.setattr(module, "agent_files", lambda: files)
    monkeypatch.setattr(module, "_load_or_compile", module._load_or_compile.__wrapped__)
    monkeypatch.setattr("platformdirs.user_cache_path", lambda _: tmp_path / "cache")
    return files


@pytest.fixture
def cached(sources, tmp_path):
    """The file in the cache."""
    agent_bytecode()
    (file,) = (tmp_path / "cache" / "agent_bytecode").iterdir()
    return file


def test_bytecode_is_used_only_for_its_own_source(sources, tmp_path):
    def run_with(source):
        for name, data in {**agent_bytecode(), "agent/one.py": source}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_bytes(data)
        argv = (PYTHON, "-vISc", "import sys; sys.path.append('.'); import agent.one")
        return subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=True)

    assert ".pyc matches" in "".join(
        line for line in run_with(sources["agent/one.py"]).stderr.splitlines() if "/one." in line
    )
    assert run_with(b"print('replaced')").stdout == "replaced\n"


def test_a_host_with_another_python_gets_none(sources):
    script = "import sys; print(*sys.version_info[:2], sep='.', end='')"
    assert agent_bytecode(subprocess.check_output((PYTHON, "-ISc", script), text=True))
    assert agent_bytecode("3.1") == agent_bytecode("") == {}


def test_it_is_compiled_once_for_each_version_of_the_agent(sources, cached):
    inode, first = cached.stat().st_ino, agent_bytecode()
    assert cached.stat().st_ino == inode
    for number in range(module._KEPT):
        sources["agent/one.py"] = f"print({number})".encode()
        assert agent_bytecode() not in ({}, first)
    assert len([*cached.parent.iterdir()]) == module._KEPT


@pytest.mark.parametrize("flaw", ["damaged", "writable by others"])
def test_a_file_that_cannot_be_trusted_is_replaced(cached, flaw):
    inode = cached.stat().st_ino
    if flaw == "damaged":
        cached.write_bytes(cached.read_bytes().replace(b"compiled", b"Compiled"))
    else:
        cached.chmod(0o620)
    (data,) = agent_bytecode().values()
    assert b"compiled" in data
    assert cached.stat().st_ino != inode


def test_a_folder_of_others_is_not_used(cached, monkeypatch):
    cached.parent.chmod(0o707)
    assert agent_bytecode() == {}
    cached.parent.chmod(0o700)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert agent_bytecode() == {}


def test_there_is_none_if_compiling_fails(sources, tmp_path):
    sources["agent/one.py"] = b"not Python at all"
    assert agent_bytecode() == {}
    assert not [*(tmp_path / "cache" / "agent_bytecode").iterdir()]


@pytest.mark.embedded
def test_an_embedded_host_compiles_nothing_of_the_agent(one):
    # The archive gives each file a time before 2005.
    script = f"find {FOLDER} -name '*.pyc' -newermt 2005-01-01"
    assert one.host("n1").run(("sh", "-c", script)).stdout == b""
