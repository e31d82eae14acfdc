"""etcd's watches, leases and authentication, on a real member."""

import pytest
from one_node import require_packages

from splitbrain import catalog
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan

pytestmark = pytest.mark.embedded


def run(workload, store):
    require_packages(catalog.system("etcd", {}, seed=1))
    options = PlanOptions(
        cluster="embedded",
        system="etcd",
        workload=workload,
        nemeses=(),
        node_count=1,
        time_limit_s=4.0,
        seed=1,
        options={"authentication": True},
        parameters={"updates_per_compaction": 30} if workload == "watch" else {},
    )
    result = execute(make_plan(options), store=store, monitor=NullMonitor())
    assert result.failure is None
    return result


def test_watches_show_nothing_but_the_known_defects_of_this_release(tmp_path):
    result = run("watch", tmp_path)
    shown = {f"{checker}: {one.name}" for checker, one in found_anomalies(result.verdicts)}
    assert shown == {failure for known in result.known_findings for failure in known.failures}
    assert result.verdicts["watch"].stats["events"]
    assert result.verdicts["stats"].valid


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_leases_last_and_end(tmp_path):
    result = run("leases", tmp_path)
    assert result.valid
    assert result.verdicts["leases"].stats["leases"]
