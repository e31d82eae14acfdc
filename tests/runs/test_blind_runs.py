"""Whole runs whose load never reads its writes, or whose clients all reach one node."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute

WORKLOAD = """
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.workload import Floor
from splitbrain.generators import once, sequence

class Apart:
    name, facts = "apart", {"initial": None}
    vocabulary, floor = Vocabulary.of(READ, WRITE), Floor(during=0, after=1)

    def setup(self, load):
        return None

    def main(self, load):
        return sequence(*(once("write", "w", n) if n % 2 else once("read", KEY) for n in range(99)))

    def final(self, load, keys):
        return once("read", "w")

    def checkers(self, load):
        return [Linearizable()]
"""
SYSTEM = """
import socket

class Lopsided(MemorySystem):
    def daemons(self, node, topology):
        return [DaemonSpec(name="idle", argv=("/bin/sleep", "9999"))]

    def client(self, vocabulary, topology):
        def knock():
            for node in ("n1", "n2"):
                with socket.socket() as connection:
                    connection.connect_ex((topology.addresses[node], 9))

        CONTROL.at["invoke"] = knock
        return super().client(vocabulary, topology)
"""


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("key", "status"), [("w", Status.VALID), ("other", Status.UNKNOWN)])
def test_a_load_must_read_the_keys_that_it_writes(tmp_path, key, status):
    (tmp_path / "apart.py").write_text(WORKLOAD.replace("KEY", repr(key)))
    plan = Plan(system="raft", workload=f"{tmp_path}/apart.py:Apart", cluster="sim", nemeses=())
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    for judged in (result, check_path(result.path, CheckOptions())):
        assert judged.status is status
        assert judged.verdicts["stats"].stats["keys_read_back"] == 1


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_node_that_no_client_reached_is_named(tmp_path):
    memory = Path(__file__).parents[1] / "testdata/plugins/memory.py"
    (tmp_path / "lopsided.py").write_text(memory.read_text() + SYSTEM)
    plan = Plan(system=f"{tmp_path}/lopsided.py:Lopsided", workload="register", nemeses=())
    plan = replace(plan, cluster="embedded", node_count=3, time_limit_s=1.5, rate_hz=300)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    for judged in (result, check_path(result.path, CheckOptions())):
        assert "no client reached n3: all requests went to n1, n2;" in " ".join(judged.warnings)
