"""Test printed accounts against what real servers have logged about themselves."""

import re
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest
from simulator_truth import timed, with_ranges

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, found_anomalies
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.log_excerpt import log_excerpt
from splitbrain.engine.report.explanation.what_happened import what_happened
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

pytestmark = pytest.mark.embedded

DIARY = Path(__file__).parents[2] / "testdata" / "plugins" / "diary.py"


def killed(system, target, store, **options):
    kill = Fault(id="kill", kind="kill", start=At(2.0), duration_s=3.0, target=target)
    plan = Plan(
        system=system,
        workload="register",
        schedule=Schedule(faults=(kill,)),
        time_limit_s=10,
        rate_hz=20,
        concurrency=3,
        **options,
    )
    result = execute(plan, store=store, monitor=NullMonitor())
    assert result.failure is None
    return result


def seconds(evidence, unix_s):
    return unix_s - (evidence.epoch_ns + evidence.phase_start_ns("main")) / 1e9


def logged(evidence, node, pattern=""):
    """Return the earliest and latest times of a node's own lines, counted from the load."""
    found = []
    for log in (log for log in evidence.logs if log.node == node):
        for line in (line for line in log.text.splitlines() if re.search(pattern, line)):
            if true := re.search(r"true=([\d.]+)", line):
                found.append((float(true[1]), 0))
            elif stamp := re.search(r"\d{4}.\d\d.\d\d.\d\d:\d\d:\d\d(\.\d+)?", line[:60]):
                unix_s = datetime.fromisoformat(stamp[0].replace("/", "-") + "Z").timestamp()
                found.append((unix_s, 0 if stamp[1] else 1))
    return [(seconds(evidence, at_s), seconds(evidence, at_s + more_s)) for at_s, more_s in found]


def checked(evidence, lines, starting):
    """Check each sentence against the logs, and return all. starting: is logged at each start."""
    print(*lines, sep="\n")

    def has(node, pattern, from_s, until_s):
        return any(from_s <= b and a <= until_s for a, b in logged(evidence, node, pattern))

    steps = [*timed(lines)]
    for from_s, until_s, text in steps:
        for node in re.findall(r"n\d", text.partition(";")[0]):
            if "killed" in text:  # it is silent from then on, and later starts anew
                assert not [a for a, _ in logged(evidence, node) if until_s < a < until_s + 2], text
                assert has(node, starting, until_s, 1e9), text
            elif "seen running" in text:
                assert has(node, "", from_s, until_s), text
            elif "allowed to start" in text:
                assert has(node, starting, from_s, 1e9), text
            elif "exited" in text:
                assert has(node, "giving up", 0, until_s), text
            elif "became leader" in text or "began to report" in text:
                assert has(node, "became leader", from_s, until_s), text
            else:
                assert re.search("leader|client of|answered|acknowledged|not apply", text), text
            if "leader" in text.partition(":")[0]:
                assert has(node, "became leader", -1e9, until_s), text
    return "\n".join(text for *_, text in steps)


def whole_run(evidence):
    """Return the account of an anomaly that lasts from the first operation to the last."""
    account, history = Account.of(evidence), evidence.history
    anomaly = Anomaly(name="x", explanation="x", operations=(history[0], history[len(history) - 1]))
    return with_ranges(account, what_happened(account, anomaly))


def test_a_server_that_logs_every_step(tmp_path):
    result = killed(str(DIARY), "all", tmp_path, node_count=2)
    evidence, account = result.evidence, Account.of(result.evidence)
    text = checked(evidence, whole_run(evidence), "starting")
    assert "diary on n2 exited" in text
    assert not re.search(r"n2 (answered|acknowledged)|leader", text)
    stamped = []
    for _, anomaly in found_anomalies(result.verdicts):
        checked(evidence, with_ranges(account, what_happened(account, anomaly)), "starting")
        rows = (row for row in log_excerpt(account, anomaly) if row.source and "true=" in row.text)
        stamped += timed(f"{row.time}  {row.text}" for row in rows)
    assert stamped
    for from_s, until_s, line in stamped:
        assert from_s <= seconds(evidence, float(line.rpartition("=")[2])) <= until_s, line


@pytest.mark.slow("CI checks the accounts of simulated runs, and of one server on hosts")
def test_etcd_elects_between_the_probes(tmp_path):
    evidence = killed("etcd", "leader", tmp_path, node_count=3).evidence
    assert "(leader) was killed" in checked(evidence, whole_run(evidence), "restarting")
    by_probes = whole_run(replace(evidence, logs=()))
    assert "began to report" in checked(evidence, by_probes, "restarting")


@pytest.mark.slow("CI checks the accounts of simulated runs, and of one server on hosts")
def test_a_lone_postgresql_is_no_leader(tmp_path):
    evidence = killed("postgres", "all", tmp_path, node_count=1).evidence
    text = checked(evidence, whole_run(evidence), "starting PostgreSQL")
    assert "n1 was killed\nn1 was seen running again" in text
    assert "leader" not in text
