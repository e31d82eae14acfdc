"""A daemon that stays down is an anomaly, and no part of a run waits for it."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.evidence import daemon_watch
from splitbrain.engine.controller.final import final_phase, settler
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute

pytestmark = [pytest.mark.embedded, pytest.mark.thorough]

SYSTEM = r'''
from dataclasses import replace

SCRIPT = r"""
echo >> /tmp/starts
case $(wc -l < /tmp/starts) in FAILS)
    sleep 9999 &
    printf 'Traceback (most recent call last):\n  File "kv.py"\n\033[31mtorn log\033[0m\n' | SHOWN
    exit 3
esac
echo up; exec sleep 9999
"""

class Fragile(MemorySystem):
    """Each of its waits would outlast the test."""

    facts = {"recovery_bound_s": 9000.0, "initial": None}

    def __init__(self, *, fails, shown="tail -1", is_vital=False):
        super().__init__()
        self.script = SCRIPT.replace("FAILS", fails).replace("SHOWN", shown)
        self.is_vital = is_vital

    def daemons(self, node, topology):
        argv = ("/bin/sh", "-c", self.script)
        return [DaemonSpec(name="kv", argv=argv, ready_line="up", ready_timeout_s=9000)]

    def unsettled(self, topology):
        if self.is_vital and self.version:
            CONTROL.at["invoke"] = refuse
            return "n1 is silent"

class Restoring(Fragile):
    def daemons(self, node, topology):
        [spec] = super().daemons(node, topology)
        return [replace(spec, data_dirs=("/data/kv",))]

def refuse():
    raise ConnectionRefusedError
'''
KILL = Fault(id="kill-1", kind="kill", start=At(0.3), target=["n1"])


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(daemon_watch, "GRACE_S", 0.5)
    monkeypatch.setattr(final_phase, "DOWN_PATIENCE_S", 0.1)
    monkeypatch.setattr(settler, "DOWN_PATIENCE_S", 0.1)
    memory = Path(__file__).parents[1] / "testdata/plugins/memory.py"
    (tmp_path / "fragile.py").write_text(memory.read_text() + SYSTEM)

    def run(*faults, name="Fragile", **options):
        system, schedule = f"{tmp_path}/fragile.py:{name}", Schedule(faults)
        plan = Plan(system=system, workload="register", options=options, schedule=schedule)
        plan = replace(plan, node_count=2, time_limit_s=3, rate_hz=100, nemeses=())
        return execute(plan, store=tmp_path / "store", monitor=NullMonitor())

    return run


@pytest.mark.slow("other cases in CI take all its branches", but=["True-no-recovery"])
@pytest.mark.parametrize(("is_vital", "name"), [(False, "daemon-down"), (True, "no-recovery")])
def test_a_daemon_that_does_not_start_again_is_named_with_its_last_line(run, is_vital, name):
    result = run(KILL, fails="[2-9]", is_vital=is_vital)
    for judged in (result, check_path(result.path, CheckOptions())):
        [anomaly] = judged.verdicts["recovery"].anomalies
        assert anomaly.name == name
        expected = r"the daemon kv on n1 has exited and stays down \(at .* kill .*n1.*\): torn log"
        assert re.fullmatch(expected, anomaly.explanation)
        assert anomaly.signature == "torn log"


@pytest.mark.slow("other cases in CI take all its branches", but=["2-valid"])
@pytest.mark.parametrize(("fails", "status"), [("2", Status.VALID), ("[2-9]", Status.INVALID)])
def test_a_daemon_that_may_have_lacked_its_peers_is_started_once_more(run, fails, status):
    result = run(structs.replace(KILL, target="all"), fails=fails, shown="cat")
    assert result.verdicts["recovery"].status is status
    assert "n1 had exited under faults, and was started again" in " ".join(result.warnings)
    assert result.verdicts["logs"].status is Status.INVALID  # the traceback did end it


@pytest.mark.slow("other cases in CI take all its branches")
def test_an_earlier_crash_is_no_reason_for_a_second_start(run):
    later = structs.replace(KILL, id="kill-2", start=At(1.0))
    result = run(structs.replace(KILL, duration_s=0.3), later, fails="[23]")
    assert [anomaly.name for anomaly in result.verdicts["recovery"].anomalies] == ["daemon-down"]
    assert "was started again" not in " ".join(result.warnings)


def test_a_daemon_is_not_blamed_if_its_data_directory_cannot_be_moved_aside(run):
    slow = Fault(id="disk-1", kind="disk", start=At(0.1), duration_s=0.1, target=["n2"])
    slow = structs.replace(slow, params={"shape": "slow", "slow_ms": 1})
    result = run(slow, KILL, name="Restoring", fails="[2-9]", shown="mv /data/kv /data/old")
    for judged in (result, check_path(result.path, CheckOptions())):
        recovery = judged.verdicts["recovery"]
        assert recovery.status is Status.UNKNOWN
        assert "rename or rmdir of a data directory itself (EBUSY)" in recovery.reasons[0]
