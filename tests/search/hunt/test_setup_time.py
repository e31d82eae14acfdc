"""Installing and reading symbols stop a hunt's clock, and a hunt that overruns says why."""

import time
from types import SimpleNamespace

import pytest
from failing_runs import PLAN

from splitbrain.analysis.symbols.program import RemoteFile, cached_program
from splitbrain.cluster import packages
from splitbrain.core.run import Progress
from splitbrain.core.verdict import Status
from splitbrain.parallel.clusters import pool
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.machine import Report
from splitbrain.parallel.clusters.process import OWN, Shared
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.util.setup_work import SETUP_WORK, SetupWork


def test_work_that_overlaps_counts_once_and_only_within_the_period():
    work = SetupWork(iter([10.0, 30.0, 50.0]).__next__)
    with work.doing("installing a"), work.doing("installing b"):
        pass
    work.end("an owner without work")
    work.begin("reader", "reading")
    assert (work.measure_s(0, 55), work.measure_s(25, 40)) == (25, 5)


def test_a_workers_installation_does_not_use_up_the_hunt(monkeypatch, tmp_path):
    machine = SimpleNamespace(close=bool, exchange=lambda *_: report)
    work = SetupWork(lambda: now_s)
    monkeypatch.setattr(pool, "Machine", lambda *_: machine)
    monkeypatch.setattr(pool, "POLL_S", 0.0)
    monkeypatch.setattr(pool, "SETUP_WORK", work)
    monkeypatch.setattr("splitbrain.search.hunt.hunt.SETUP_WORK", work)
    monkeypatch.setattr(
        "splitbrain.search.hunt.hunt.time", SimpleNamespace(monotonic=lambda: now_s)
    )
    now_s = time.monotonic() + 3600
    hunt = Hunt(
        chooser=Branches(lambda _: PLAN),
        first_seed=1,
        store=tmp_path,
        limit_s=60.0,
        clock=lambda: now_s,
    )

    with pool.Pool([PLAN], tmp_path, 1) as workers:
        report = Report(1, setup_work="installing zookeeper")
        workers.poll()
        now_s += 82
        assert hunt.progress().endswith("the clock is stopped while installing zookeeper")

        report = Report(1)
        workers.poll()
        now_s += 10
        assert hunt.left_s() == pytest.approx(50)
        assert "time is up" not in hunt.progress()

    now_s += 60
    assert "time is up, waiting for the first run" in hunt.progress()
    hunt.record_run(TrialResult(plan=PLAN, status=Status.VALID, real_s=1.0))
    assert hunt.progress().endswith("whether the system recovers")
    assert (hunt.summary().setup_s, hunt.summary().elapsed_s) == (82, 152)


def test_a_worker_reports_its_work_and_what_it_waits_for(monkeypatch, tmp_path):
    reported = []

    def report_progress(*_):
        moment = Progress(phase="heal", elapsed_s=1.0, waits_for="n1 to be ready")
        Call(print, PLAN, tmp_path).progress(moment)
        reported.append(OWN.shared.setup_work)
        return b""

    monkeypatch.setattr(OWN, "shared", Shared())
    monkeypatch.setattr("platformdirs.user_cache_path", lambda _: tmp_path)
    monkeypatch.setattr(packages, "run_script", report_progress)
    monkeypatch.setattr(packages, "missing_here", lambda _: ())
    packages.install_here(["zookeeper"])
    cached_program("mongod", RemoteFile("digest", 0, report_progress))

    assert reported == [b"installing zookeeper", b"reading the symbols of mongod"]
    assert OWN.shared.line.endswith(b"waiting for n1 to be ready")
    assert not SETUP_WORK.current
