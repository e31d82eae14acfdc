"""What a system may say besides: steps after the start, questions to hosts, lines of its logs."""

from pathlib import Path
from types import MappingProxyType

import pytest

from splitbrain import DaemonSpec, Fail, LogLines, Ok, ask_every_node
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import resolved_of
from splitbrain.runs.execute import execute

pytestmark = pytest.mark.embedded
SCHEMA = "/var/lib/files/schema"


class Client:
    """Reads one value, the schema, and writes nothing."""

    def __init__(self, topology):
        self.topology = topology

    def open(self, node, session):
        self.host = self.topology.host(node)

    def invoke(self, f, key, argument, timeout_s):
        if f == "write":
            return Fail("read only")
        return Ok(None if self.host.get(SCHEMA) == b"made" else "none")

    def close(self):
        pass


class Files:
    name = "files"
    functions = frozenset({"read", "write"})
    facts = MappingProxyType({"recovery_bound_s": 5.0})
    log_lines = LogLines(ordinary=("^Traceback",))
    packages = ("tar",)

    def install(self, host, topology):
        host.put(b"n2" if host.node == "n2" else b"", "/etc/leader")

    def daemons(self, node, topology):
        script = f"test ! -e {SCHEMA}; echo 'Traceback (most recent call last):'; sleep 1000"
        argv = ("/bin/sh", "-c", script)
        return [DaemonSpec(name="files", argv=argv, ready_line="Traceback")]

    def after_start(self, topology):
        for node in topology.nodes:
            assert topology.host(node).run(["pgrep", "-f", "[T]raceback"]).stdout
            topology.host(node).put(b"made", SCHEMA)

    def client(self, vocabulary, topology):
        return lambda: Client(topology)

    def primaries(self, topology):
        answers = ask_every_node(topology, lambda node: topology.host(node).get("/etc/leader"))
        return tuple(node for node, text in answers.items() if text)


@pytest.mark.slow("other cases in CI take all its branches")
def test_all_of_them_in_one_run(tmp_path: Path) -> None:
    pause = Fault(id="pause", kind="pause", start=At(0.5), duration_s=1.0, target="leader")
    again = Fault(id="again", kind="kill", start=After("pause", 0.2), duration_s=0.5, target=["n1"])
    plan = Plan(
        system=f"{__file__}:Files",
        workload="register",
        nemeses=("pause", "kill"),
        schedule=Schedule((pause, again)),
        node_count=2,
        time_limit_s=4.0,
        rate_hz=100.0,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert result.failure is None
    assert result.verdicts["logs"].status is Status.VALID
    hit = {item.fault.id: item.nodes for item in resolved_of(result.evidence)}
    assert hit == {"pause": ("n2",), "again": ("n1",)}
