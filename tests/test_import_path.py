"""Entries of `sys.path` that Python ignores do not stop the programs that a run starts."""

import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from splitbrain.cluster import lease
from splitbrain.cluster.embedded import user_namespace
from splitbrain.engine.controller.clients.client_processes import ClientProgram
from splitbrain.user_code import heartbeat


class Text(str):
    """Like the paths of some libraries: a string whose `repr` is a call."""

    __slots__ = ()

    def __repr__(self):
        return f"Text({super().__repr__()})"


class Assignment(msgspec.Struct):
    index: int = 0


@pytest.fixture(autouse=True)
def _odd_entries(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path, Path("ignored"), None, Text(tmp_path)])


def test_a_client_process_starts(tmp_path):
    (tmp_path / "seven.py").write_text("def main(): raise SystemExit(7)")
    process, line = ClientProgram(processes=1, module="seven", assignment=Assignment()).begin(0)
    with line:
        assert process.wait(60) == 7


@pytest.mark.linux
def test_the_prefix_that_makes_root_starts(monkeypatch, tmp_path):
    (tmp_path / "seven.py").write_text("def main(): raise SystemExit(7)")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(user_namespace, "_MODULE", "seven")
    assert subprocess.run(user_namespace.entering(), check=False).returncode == 7


@pytest.mark.thorough
def test_the_process_that_renews_leases_starts(tmp_path):
    with lease.start_renewing([], tmp_path / "log") as process:
        process.stdin.close()
    assert (process.returncode, (tmp_path / "log").read_text()) == (0, "")


def test_the_heartbeat_finds_the_libraries():
    assert any(folder.endswith("-packages/") for folder in heartbeat._library_folders())
