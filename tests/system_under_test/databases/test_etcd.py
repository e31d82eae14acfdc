"""Runs of etcd: clock faults affect a program written in Go, and removed members come back."""

import itertools
import os
import re
import shutil
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.system_under_test.databases.etcd.client import Gateway

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.skipif(
        shutil.which("etcd") is None and "SPLITBRAIN_CI" not in os.environ,
        reason="needs etcd: apt-get install etcd-server",
    ),
]
STAMP = re.compile(r"^(?:raft)?(\d{4}[-/]\d\d[-/]\d\d \d\d:\d\d:\d\d)", re.MULTILINE)
AN_HOUR = timedelta(hours=1)
TOLERANCE = timedelta(minutes=5)


def log_times(result: RunResult, node: str) -> list[datetime]:
    """Return the times in the log of a node's etcd, in the order of the lines."""
    (log,) = (log for log in result.evidence.logs or () if log.node == node)
    found = [text.replace("/", "-") for text in STAMP.findall(log.text)]
    return [datetime.fromisoformat(text) for text in found]


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_jump_is_in_the_log_of_every_etcd_and_it_stays_linearizable(tmp_path: Path) -> None:
    """A node that loses a peer logs that with its time."""
    jump = Fault(
        id="jump",
        kind="clock",
        start=At(1.0),
        target="all",
        params={"shape": "jump", "offset_s": AN_HOUR.total_seconds()},
    )
    kill = Fault(id="kill", kind="kill", start=After("jump", 0.5), duration_s=2.0, target=["n1"])
    plan = Plan(
        system="etcd",
        workload="register",
        nemeses=("clock", "kill"),
        schedule=Schedule((jump, kill)),
        node_count=3,
        time_limit_s=8.0,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert result.failure is None
    assert result.status is Status.VALID, result.verdicts
    for node in ("n1", "n2", "n3"):
        times = log_times(result, node)
        gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
        assert any(AN_HOUR - TOLERANCE < gap < AN_HOUR + TOLERANCE for gap in gaps), (node, times)


def test_member_comes_back_although_the_answers_to_its_changes_are_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    post, lost = Gateway.post, []

    def without_answer(gateway, path, body):
        answer = post(gateway, path, body)
        if path.endswith(("/member/remove", "/member/add")):
            lost.append(path.rpartition("/")[2])
            raise TimeoutError
        return answer

    monkeypatch.setattr(Gateway, "post", without_answer)
    removed = Fault(id="out", kind="membership", start=At(1.0), duration_s=2.0, target=["n3"])
    plan = Plan(
        system="etcd",
        workload="register",
        nemeses=("membership",),
        schedule=Schedule((removed,)),
        node_count=3,
        time_limit_s=15.0,
        rate_hz=20.0,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert lost == ["remove", "add"]
    assert [event.state for _, event in result.evidence.faults][-1] == "healed"
    assert result.status is Status.VALID, result.verdicts
