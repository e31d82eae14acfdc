"""Later commands find the result of a finished shrink, by its run or by its finding's name."""

import json
import shutil

from splitbrain.core.findings import Needs, Symptom, Tally
from splitbrain.core.run import Plan
from splitbrain.engine.findings.by_name import resolve_finding_argument
from splitbrain.engine.store.needs_file import NEEDS, finished_shrink, origin_of, write_needs
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary, SummaryFile

LOST, STALE = Symptom("set", "lost-element"), Symptom("set", "stale-read")
MEASURED = Needs((), Tally(3, 3))


def stored(store, name, seed=1):
    run = store / "db-set" / name
    run.mkdir(parents=True)
    (run / "plan.json").write_text(json.dumps({"seed": seed}))
    return run


def shrunk(source, name, shown=LOST):
    run = stored(source.parents[1], name)
    write_needs(run, shown, MEASURED, origin_of(source, LOST))
    return run


def test_only_a_shrink_of_the_same_run_and_anomaly_is_used(tmp_path):
    run = stored(tmp_path, "1")
    result = shrunk(run, "2")
    (stored(tmp_path, "3") / NEEDS).write_text("{")
    assert finished_shrink(tmp_path, run, LOST)[0] == result
    assert finished_shrink(tmp_path, run, STALE) is None
    assert finished_shrink(tmp_path, stored(tmp_path, "4"), LOST) is None
    assert finished_shrink(tmp_path, stored(tmp_path / "other", "1", seed=2), LOST) is None


def test_the_latest_and_smallest_result_is_used(tmp_path):
    run = stored(tmp_path, "1")
    shrunk(run, "2")
    smallest = shrunk(shrunk(run, "3"), "4")
    assert finished_shrink(tmp_path, run, LOST)[0] == smallest


def test_the_name_of_a_finding_means_its_shrunk_run_while_that_exists(tmp_path):
    run = stored(tmp_path / "store", "1")
    finding = HuntedFailure(
        name="lost", checker="set", anomaly=LOST.anomaly, stored={1: str(run)}, why_not_shrunk="x"
    )
    summary = HuntSummary(counts={}, failures=[finding], ended="time is up")
    SummaryFile(tmp_path / "store", Plan(system="db", workload="hunt")).write(summary)
    shrunk(run, "2", shown=STALE)
    store = (tmp_path / "store").rename(tmp_path / "moved")
    named = resolve_finding_argument(store, "lost")
    assert (named.run.name, named.finding.failure) == ("2", STALE.failure)
    assert (named.finding.needs, named.finding.why_not_shrunk) == (MEASURED, None)
    shutil.rmtree(named.run)
    assert resolve_finding_argument(store, "lost").run.name == "1"
