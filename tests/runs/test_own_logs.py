"""The log files that a daemon names are those of this run, and all of them."""

from pathlib import Path

import pytest

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute

pytestmark = [pytest.mark.embedded, pytest.mark.thorough]

SYSTEM = r'''
SCRIPT = r"""
echo >> /var/log/starts
starts=$(wc -l < /var/log/starts)
[ $starts = 1 ] || : > /var/log/kv.log
echo "start $starts" >> /var/log/kv.log
printf 'caf\351 %s\n' $starts > /var/log/race.$starts
echo up; exec sleep 9999
"""

class Logging(MemorySystem):
    def install(self, host, topology):
        host.put(b"panic: from an earlier run\n", "/var/log/kv.log")

    def daemons(self, node, topology):
        logs = ("/var/log/kv.log", "/var/log/race.*", "/var/log")
        return [DaemonSpec(name="kv", argv=("/bin/sh", "-c", SCRIPT), ready_line="up", logs=logs)]
'''


@pytest.mark.slow("other cases in CI take all its branches", but=["reboot"])
@pytest.mark.parametrize("kind", ["kill", "reboot"])
def test_logs_are_followed_through_a_restart_and_a_missing_part_is_named(tmp_path, kind):
    memory = Path(__file__).parents[1] / "testdata/plugins/memory.py"
    (tmp_path / "logging_system.py").write_text(memory.read_text() + SYSTEM)
    plan = Plan(
        system=f"{tmp_path}/logging_system.py:Logging",
        workload="register",
        schedule=Schedule((Fault(id="f", kind=kind, start=At(0.1), target=["n1"]),)),
        node_count=1,
        time_limit_s=2,
        rate_hz=50,
        nemeses=(),
    )
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    logs = {log.daemon: log.text for log in result.evidence.logs}
    assert logs["kv.1"] == "start 1\nstart 2\n"
    assert logs["kv.2"] == "caf\u00e9 1\ncaf\u00e9 2\n"
    for judged in (result, check_path(result.path, CheckOptions())):
        assert judged.verdicts["logs"].status == "unknown"
        assert "/var/log is no regular file" in judged.verdicts["logs"].reasons[0]
