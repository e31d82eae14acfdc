"""A node uses the bytecode that its own Python has cached, and starts whatever became of that."""

import resource
import subprocess
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain.cluster.agent_client import FOLDER
from splitbrain.core.errors import RemoteError
from splitbrain.core.host import Host, Topology
from splitbrain.system_under_test.reference.node import bundle
from splitbrain.system_under_test.reference.node.bytecode_cache import FILL
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.system_under_test.reference.system import CACHE_PATH, PROGRAM_PATH

pytestmark = [pytest.mark.linux, pytest.mark.thorough]

HOSTS_PYTHON = "/usr/bin/python3"
# Runs the program, and prints the name of each file that is compiled meanwhile.
_WATCHED = """
import runpy, sys
sys.addaudithook(lambda event, details: event == "compile" and print(details[1]))
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


@dataclass
class Node:
    program: Path
    cache: Path
    python: str = HOSTS_PYTHON

    def fill(self, limit_bytes: int = resource.RLIM_INFINITY) -> None:
        limit = partial(resource.setrlimit, resource.RLIMIT_FSIZE, (limit_bytes, limit_bytes))
        subprocess.run((self.python, "-I", self.program, FILL), check=True, preexec_fn=limit)

    def compiles_at_start(self) -> bool:
        """Start the node until it has imported its protocol, and rejects its configuration."""
        argv = (self.python, "-Ic", _WATCHED, self.program, "raft", "--config", "/dev/null")
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        assert done.stderr.startswith("splitbrain-node: the configuration"), done.stderr
        return "/raft/core.py" in done.stdout


@pytest.fixture
def node(tmp_path: Path) -> Node:
    node = Node(tmp_path / bundle.NAME, tmp_path / "cache")
    node.program.write_bytes(bundle.build(str(node.cache)))
    return node


def test_a_node_compiles_until_its_cache_is_filled_once(node: Node) -> None:
    assert node.compiles_at_start()
    assert not node.cache.exists()
    node.fill()
    assert not node.compiles_at_start()
    written_ns = node.cache.stat().st_mtime_ns
    node.fill()
    assert node.cache.stat().st_mtime_ns == written_ns


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_damaged_cache_is_ignored_and_filled_again(node: Node) -> None:
    node.fill()
    whole = node.cache.read_bytes()
    at = whole.index(b"splitbrain_node/raft/core.pyc") + 100
    for damaged in (b"", whole[:at], whole[:at] + bytes(4096) + whole[at + 4096 :]):
        node.cache.write_bytes(damaged)
        assert node.compiles_at_start()
    node.fill()
    assert not node.compiles_at_start()


def test_the_cache_of_another_program_is_ignored(node: Node) -> None:
    node.fill()
    node.program.write_bytes(b"#!another release\n" + node.program.read_bytes())
    assert node.compiles_at_start()


def test_another_python_gets_its_own_bytecode(node: Node) -> None:
    node.fill()
    node.python = sys.executable
    node.fill()
    assert not node.compiles_at_start()


def test_a_cache_that_cannot_be_written_leaves_nothing(node: Node) -> None:
    node.fill(limit_bytes=4096)
    assert not node.cache.exists()
    node.cache.mkdir()
    node.fill()
    assert node.compiles_at_start()


@pytest.mark.parametrize("pace", [1.0, 4.0])
def test_only_slow_hosts_fill_the_cache_and_may_fail_to(pace: float) -> None:
    fillings = []

    def run(argv: tuple[str, ...], **_: object) -> Mock:
        if FILL in argv:
            fillings.append(argv[-2])
            raise RemoteError("n1", argv, reason="it takes too long")
        return Mock(exit_status=0)

    host = Mock(spec=Host, node="n1", run=run)
    RaftSystem().install(host, Topology(addresses={"n1": "127.0.0.1"}, pace=pace))
    is_slow = pace > 1
    assert fillings == [PROGRAM_PATH] * is_slow
    host.put.assert_any_call(
        bundle.build(CACHE_PATH if is_slow else None), PROGRAM_PATH, mode=0o755
    )
    assert Path(CACHE_PATH).parent == Path(FOLDER), "only that folder is kept, and later removed"
