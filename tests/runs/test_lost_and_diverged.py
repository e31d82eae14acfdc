"""Whole runs of a system of one's own that loses its data, or whose replicas differ."""

from pathlib import Path

import pytest

from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute

MEMORY = Path(__file__).parents[1] / "testdata" / "plugins" / "memory.py"
SYSTEM = """
from splitbrain import ConnectedClient, Meaning, Ok, Replica


class NoTableError(Exception):
    pass


class Client(ConnectedClient):
    errors = {NoTableError: Meaning.ABSENT}

    def __init__(self, system):
        self.system = system

    def connect(self, timeout_s):
        return self.system

    def disconnect(self, connection):
        pass

    def add(self, system, key, element):
        if system.lacking and len(system.sets) > 1 and key not in system.sets:
            raise NoTableError("sets")  # the latest keys are never written
        system.sets.setdefault(key, []).append(element)
        return Ok()

    def read(self, system, key, _):
        if system.settlings > 1 and self.node in system.lacking:
            raise NoTableError("sets")
        return Ok([*system.sets.get(key, ())])


class Own:
    name = "own"
    facts = {"recovery_bound_s": 3600.0}  # a run that waited for it would never end

    def __init__(self, lacking=(), odd=""):
        self.sets, self.settlings, self.lacking, self.odd = {}, 0, lacking, odd
        if 0 < len(lacking) < 3:  # single nodes may still come back, so the run must wait
            self.facts = {"recovery_bound_s": 0.2}

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        return lambda: Client(self)

    def unsettled(self, topology):
        self.settlings += 1

    def read_replica(self, topology, node):
        return Replica({"k": node == self.odd}, position=1)
"""


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"lacking": ["n1", "n2"]}, []),
        ({"lacking": ["n1", "n2", "n3"]}, [("recovery", "total-loss")]),
        ({"odd": "n2"}, [("convergence", "diverged-replicas")]),
    ],
)
def test_the_run_and_a_later_check_name_what_happened(tmp_path, options, expected):
    (tmp_path / "own.py").write_text(SYSTEM)
    plan = Plan(
        system=f"{tmp_path}/own.py:Own",
        options=options,
        workload="set",
        parameters={"ops_per_key": 4},
        nemeses=(),
        cluster=f"{MEMORY}:MemoryCluster",
        node_count=3,
        concurrency=3,
        time_limit_s=0.3,
        rate_hz=200.0,
        seed=1,
    )
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    checked = check_path(result.path, CheckOptions())
    for verdicts in (result.verdicts, checked.verdicts):
        found = {(name, one.name) for name, one in found_anomalies(verdicts)}
        assert sorted(found - {("recovery", "no-recovery")}) == expected  # overload may excuse that
        assert verdicts["recovery"].valid == ("lacking" not in options)
        assert verdicts["convergence"].status is not Status.UNKNOWN
