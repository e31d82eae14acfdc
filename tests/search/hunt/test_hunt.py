"""Test how a hunt groups, stores and reports failures."""

import json
import shutil
from dataclasses import replace
from io import StringIO
from itertools import islice
from pathlib import Path

import pytest
from rich.console import Console

from splitbrain.analysis.coverage.coverage import Coverage
from splitbrain.cli.main import run_command
from splitbrain.cli.web.summary_page import campaign_page
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.findings import Symptom, Tally
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure, Status, figures
from splitbrain.engine.findings.earlier import (
    EarlierFinding,
    locate_known_folder,
    read_earlier_findings,
    write_earlier_finding,
)
from splitbrain.engine.findings.failures import UnknownReason
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.report.summary_text import runs_text
from splitbrain.engine.report.terminal.many_runs import show_many_runs
from splitbrain.engine.store.summary_file import SummaryFile
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_run
from splitbrain.runs.deadline import time_is_up
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.experiments import SHRINK_SHARE
from splitbrain.search.hunt.failing_trial import shrink_stored
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.runner import make_serial_runner
from splitbrain.search.hunt.search import search
from splitbrain.search.hunt.trial import TrialResult, summarize_dead_worker
from splitbrain.shrinking.recheck import Presence, Recheck

PLAN = Plan(system="raft", workload="register", cluster="sim", node_count=3, time_limit_s=3.0)
STALE, LOST = Failure("linearizable", "stale-read"), Failure("linearizable", "lost-write")
DIVERGED = Failure("raft", "divergent-commit")


def begun(tmp_path: Path, **given) -> Hunt:
    return Hunt(
        chooser=Branches(lambda seed: replace(PLAN, seed=seed)),
        first_seed=1,
        store=tmp_path,
        coverage=Coverage(),
        **given,
    )


def hunt(found: Hunt, **given) -> None:
    search(found, make_serial_runner(found.trial), **given)


def tried(seed: int, *failures: Failure, **given) -> TrialResult:
    status = Status.INVALID if failures else Status.VALID
    known = given.get("findings", {})
    incidents = tuple(Incident(symptoms=(Symptom(*it),), known_as=known.get(it)) for it in failures)
    return TrialResult(
        plan=replace(PLAN, seed=seed),
        incidents=incidents,
        **{"status": status, "failures": failures, **given},
    )


def known_failure(store: Path, name: str, plan: Plan = PLAN) -> EarlierFinding:
    return EarlierFinding(
        file=locate_known_folder(store) / f"{name}.json", symptom=Symptom(*STALE), plan=plan
    )


def test_beyond_a_size_only_summaries_of_valid_runs_are_kept(tmp_path):
    found = begun(tmp_path, valid_mb=0.15)
    kinds = [{}, {}, {"status": Status.UNKNOWN}, {"status": Status.INVALID, "failures": (LOST,)}]
    for seed, kind in enumerate(kinds):
        (path := tmp_path / str(seed)).mkdir()
        (path / "journal").write_bytes(bytes(100_000))
        (path / "result.json").touch()
        found.handle(replace(tried(seed, path=path), **kind), None)
    assert {file.parent.name for file in tmp_path.glob("*/journal")} == {"0", "2", "3"}
    assert (tmp_path / "1" / "result.json").exists()


def test_a_run_that_breaks_under_overload_is_unknown_once_others_worked(tmp_path):
    broken = replace(summarize_dead_worker(PLAN, HarnessError("n1 was not ready")), overloaded=True)
    assert begun(tmp_path).record_run(broken)
    found = begun(tmp_path, operations=1)
    assert not found.record_run(broken)
    assert found.record_run(replace(broken, overloaded=False))


def test_runs_that_fail_fast_stops_do_not_count(tmp_path):
    found = begun(tmp_path, fail_fast=True)
    assert not found.should_stop_runs()
    found.record_run(tried(1, LOST))
    found.record_run(tried(2, status=Status.UNKNOWN, interrupted=True))
    assert (found.should_stop_runs(), found.runs, found.interrupted) == (True, 1, False)


def test_what_clients_saw_ranks_above_a_pattern_in_a_log():
    logged, seen = Failure("logs", "crash-in-log"), Failure("recovery", "no-recovery")
    assert sorted([logged, seen], key=lambda failure: failure.rank) == [seen, logged]


def test_a_hunt_ends_when_a_usual_run_would_mostly_be_after_its_time(tmp_path):
    now_s = [0.0]
    found = begun(tmp_path, limit_s=100.0, clock=lambda: now_s[0])
    for plan in found.plans():
        now_s[0] += 45.0
        found.record_run(tried(plan.seed, real_s=45.0))
    assert (found.runs, found.ended) == (2, "time is up")


def test_a_run_that_outlasts_the_hunt_is_stopped_and_not_counted(tmp_path, monkeypatch):
    now_s, stopped = [0.0], []

    def timed(seed: int) -> TrialResult:
        now_s[0] += 10.0 if seed == 1 else 500.0
        stopped.append(time_is_up())
        status = Status.UNKNOWN if stopped[-1] else Status.VALID
        return tried(seed, real_s=10.0, status=status, interrupted=stopped[-1])

    monkeypatch.setattr("splitbrain.search.hunt.trial.simulate", lambda plan: plan.seed)
    monkeypatch.setattr(
        "splitbrain.search.hunt.trial._summarize_for_hunt", lambda _, seed, *__: timed(seed)
    )
    found = begun(tmp_path, limit_s=100.0, clock=lambda: now_s[0])
    hunt(found)
    assert stopped == [False, True]
    assert (found.runs, found.ended, found.exit_code) == (1, "time is up", VALID)
    assert "1 valid; 1 more cut short, without a verdict; time is up" in runs_text(found.summary())
    assert not time_is_up()


@pytest.mark.parametrize(
    ("runs", "code"),
    [
        ([], UNKNOWN),
        ([tried(1, status=Status.UNKNOWN)], UNKNOWN),
        ([tried(1), tried(2, status=Status.UNKNOWN)], VALID),
        ([tried(1), tried(2, STALE)], INVALID),
        ([tried(1, STALE), tried(2, Failure("", "the harness failed: oh"))], FAILED),
        ([tried(1), tried(2, interrupted=True)], UNKNOWN),
    ],
)
def test_exit_code_of_a_hunt(tmp_path, runs, code):
    found = begun(tmp_path)
    for run in runs:
        found.record_run(run)
    assert found.exit_code == code


@pytest.mark.parametrize(("is_refused", "code"), [(True, BAD_USAGE), (False, FAILED)])
def test_the_exit_code_does_not_depend_on_the_words_of_an_error(tmp_path, is_refused, code):
    case = Case(label="", path=tmp_path, evidence=Evidence(), failure="oh", refused=is_refused)
    (incident,) = split_into_incidents(judge_run(case))
    reworded = replace(incident, symptoms=(Symptom("", "it never began"),))

    found = begun(tmp_path)
    found.record_run(replace(tried(1, Failure("", "it never began")), incidents=(reworded,)))
    assert found.exit_code == code


def test_fail_fast_keeps_failures_of_running_runs(tmp_path):
    found = begun(tmp_path, fail_fast=True)
    found.record_run(tried(1, STALE))
    assert not [*found.plans()]
    assert found.record_run(tried(2, LOST))[0].example.symptom.failure == LOST
    assert [item.name for item in found.failures] == ["lost-write", "stale-read"]


def interrupted_run(plan: Plan, store: Path, **_: object) -> TrialResult:
    return tried(plan.seed, STALE, path=store / "run", interrupted=True)


def test_ctrl_c_on_real_nodes_starts_nothing_and_reports_the_failure(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.search.hunt.hunt.try_plan", interrupted_run)
    found = begun(tmp_path, limit_s=60.0)
    hunt(found)
    assert (found.runs, found.ended) == (1, "interrupted")
    [failure] = found.to_value()["failures"]
    assert failure["stored"] == {"1": str(tmp_path / "run")}
    assert failure["why_not_shrunk"] == "interrupted"


def run_without_daemon(plan: Plan, store: Path, **_: object) -> TrialResult:
    return tried(plan.seed, Failure("", "the daemon ended at once"), path=store / "run")


def test_harness_failures_are_not_shrunk(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.search.hunt.hunt.try_plan", run_without_daemon)
    printed: list[str] = []
    hunt(begun(tmp_path, limit_s=60.0, say=printed.append))
    assert printed[0] == "the daemon ended at once (register, seed 1)"


def test_ctrl_c_while_shrinking_ends_the_hunt(tmp_path, monkeypatch):
    def pressed(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("splitbrain.search.hunt.failing_trial.shrink", pressed)
    kept = shrink_stored(PLAN, Symptom(*STALE), 1.0, tmp_path / "raft-register" / "run")
    assert (kept.interrupted, kept.why_not) == (True, "interrupted")


def with_findings(tmp_path, limit_s, overhead_s) -> tuple[Hunt, list[float]]:
    """Return a hunt with two findings on real nodes, and its clock."""
    now_s = [0.0]
    found = begun(tmp_path, limit_s=limit_s, clock=lambda: now_s[0])
    for seed, failure in enumerate((LOST, DIVERGED)):
        found.record_run(
            tried(seed, failure, path=tmp_path / "run", real_s=30 + overhead_s, load_s=30)
        )
    return found, now_s


def test_the_worst_finding_gets_the_time_for_a_whole_experiment(tmp_path, monkeypatch):
    found, now_s = with_findings(tmp_path, 240.0, overhead_s=5.0)
    least_s, limits_s = found.experiments.least_s, []
    assert SHRINK_SHARE * 240 < least_s < 240 - found.left_s()
    now_s[0] = found.left_s()

    def shrink(plan, symptom, limit_s, path, pool) -> StoredFailure:
        limits_s.append(limit_s)
        now_s[0] += limit_s
        return StoredFailure(plan=plan, path=path, why_not="it is minimal")

    monkeypatch.setattr("splitbrain.search.hunt.experiments.shrink_stored", shrink)
    found.finish(())
    assert len(limits_s) == 1
    assert limits_s[0] > least_s
    assert now_s[0] <= 240
    assert found.failures[1].why_not_shrunk.startswith(f"an experiment takes about {least_s:.0f} s")


def test_time_left_after_the_search_goes_to_part_of_an_experiment(tmp_path, monkeypatch):
    found, now_s = with_findings(tmp_path, 180.0, overhead_s=12.5)
    now_s[0] = 40.0  # as if --fail-fast had ended the search
    assert found.experiments.least_s > 140
    limits_s = []

    def shrink(plan, symptom, limit_s, path, pool) -> StoredFailure:
        limits_s.append(limit_s)
        now_s[0] += 100
        return StoredFailure(plan=plan, path=path, why_not="it is minimal")

    monkeypatch.setattr("splitbrain.search.hunt.experiments.shrink_stored", shrink)
    found.finish(())
    assert limits_s == [140]
    assert found.failures[1].why_not_shrunk.startswith("an experiment takes about 156 s")


def test_time_that_would_decide_nothing_goes_to_hunting(tmp_path):
    found, _ = with_findings(tmp_path, 240.0, overhead_s=20.0)
    assert found.left_s() == 240
    found, now_s = with_findings(tmp_path, 240.0, overhead_s=5.0)
    now_s[0] = 200.0  # as if they had been found only now
    assert found.left_s() == 40


@pytest.mark.thorough
def test_results_are_reported_if_the_summary_cannot_be_written(tmp_path):
    store = tmp_path / "store"
    found = begun(store, limit_s=1.0, clock=lambda: 2.0 if store.is_file() else 0.0)

    def lose_store() -> None:
        shutil.rmtree(store, ignore_errors=True)
        store.touch()

    hunt(found, on_progress=lose_store)
    assert found.runs
    assert found.ended.startswith(f"cannot write {store}")
    assert (found.exit_code, found.summary_path) == (FAILED, None)


def test_unwritable_store_is_reported_before_any_run(tmp_path):
    (tmp_path / "store").touch()
    found = begun(tmp_path / "store", limit_s=60.0)
    with pytest.raises(UsageError, match="choose another directory"):
        hunt(found)
    assert found.runs == 0


def test_hunt_ends_if_the_harness_fails_in_every_run(tmp_path):
    """For example because the system cannot be started."""
    found = begun(tmp_path, limit_s=60.0)
    for seed in range(1, 4):
        assert found.ended is None
        found.record_run(tried(seed, Failure("", "the daemon ended at once")))
        list(islice(found.plans(), 1))
    assert found.ended == "the harness fails in every run"


def test_unknown_reasons_have_their_seeds(tmp_path):
    found = begun(tmp_path)
    for seed in (3, 4):
        unknown_reason = UnknownReason("stats", f"only {seed} operations succeeded")
        found.record_run(tried(seed, status=Status.UNKNOWN, unknown_reason=unknown_reason))
    (reason,) = found.to_value()["unknown_reasons"]
    assert reason["seeds"] == [3, 4]


def test_warnings_of_valid_runs_reach_the_last_lines_the_page_and_json(tmp_path):
    found = begun(tmp_path, valid_mb=0)
    for seed in (1, 2):
        (path := tmp_path / str(seed)).mkdir()
        (path / "journal").write_text("evidence")
        verdict = figures(rare_errors={"odd": 1}).with_rules(
            [Rule.RESTARTED_DAEMON.record("again")]
        )
        verdict = Rule.REPORTED_DAMAGE.apply(verdict, f"<b>bad crc at {seed}")
        verdict = Rule.EXCUSED_KEYS.apply(verdict, "3 keys could not be read")
        run = replace(
            summarize_dead_worker(PLAN, HarnessError("gone")).run, verdicts={"stats": verdict}
        )
        found.handle(tried(seed, run=run, path=path), None)
    assert found.exit_code == VALID
    assert [(it["rule"], it["seeds"]) for it in found.to_value()["warnings"]] == [
        (rule, [1, 2])
        for rule in ("reported-damage", "restarted-daemon", "excused-keys", "rare-error")
    ]
    assert [file.parent.name for file in tmp_path.glob("*/journal")] == ["1"]
    console, file = Console(file=StringIO(), width=100), SummaryFile(tmp_path, PLAN)
    show_many_runs(console, found.summary())
    assert console.file.getvalue().splitlines()[-3:-1] == [
        f"warning in 2 runs: {text}; see {tmp_path}/1" for text in ("<b>bad crc at 1", "again")
    ]
    file.write(found.summary())
    page = campaign_page(file.path)
    assert "&lt;b&gt;bad crc" in page
    assert "rare error in 2 runs: odd" in page


def test_runs_that_were_slow_to_settle_are_listed_unless_they_failed(tmp_path):
    found = begun(tmp_path)
    found.record_run(tried(1))
    found.record_run(tried(2, unsettled="n3 lacks some messages"))
    found.record_run(tried(3, STALE, unsettled="n3 lacks some messages"))
    found.record_run(tried(4, status=Status.UNKNOWN, unsettled="n1 lacks some messages"))
    console = Console(file=StringIO(), width=100)
    show_many_runs(console, found.summary())
    assert (
        "slow to settle in 2\n  n3 lacks some messages\n  seeds 2, 4\n" in console.file.getvalue()
    )


@pytest.mark.parametrize(
    ("presence", "code", "said"),
    [
        (Presence.GONE, VALID, "stale: gone: not seen in 4 runs"),
        (Presence.UNDECIDED, UNKNOWN, "stale: undecided after 4 of 9 runs: time is up"),
    ],
)
def test_only_enough_passing_runs_make_a_known_finding_gone(
    tmp_path, monkeypatch, presence, code, said
):
    write_earlier_finding(known_failure(tmp_path, "stale"))
    write_earlier_finding(known_failure(tmp_path, "other", replace(PLAN, system="store")))
    result = Recheck(presence=presence, tally=Tally(0, 4), required=9, why="time is up")
    monkeypatch.setattr("splitbrain.search.hunt.rechecks.recheck", lambda *_, **__: result)
    printed: list[str] = []
    found = begun(
        tmp_path, known=read_earlier_findings(tmp_path, "raft"), limit_s=0.0, say=printed.append
    )
    hunt(found)
    assert (printed, found.exit_code) == ([said], code)
    assert bool(found.summary().known_and_gone) == (presence is Presence.GONE)


def test_unreadable_known_failure_is_reported(tmp_path):
    write_earlier_finding(known := known_failure(tmp_path, "raft-register-stale"))
    file = known.file
    file.write_text('{"checker": "linearizable"}')
    with pytest.raises(
        UsageError, match=f"{locate_known_folder(tmp_path).name}/raft-register-.*is missing"
    ):
        read_earlier_findings(tmp_path, "raft")


def test_failures_that_a_finding_explains_count_for_it(tmp_path):
    found = begun(tmp_path)
    known = {LOST: "redis-lost-writes", STALE: "redis-lost-writes"}
    [first] = found.record_run(tried(1, LOST, findings=known))
    assert not found.record_run(tried(2, STALE, findings=known))
    assert (first.known_as, first.seeds) == ("redis-lost-writes", [1, 2])
    [second] = found.record_run(
        tried(3, LOST, DIVERGED, findings=known)
    )  # it does not explain both
    assert (second.example.symptom.failure, second.known_as) == (DIVERGED, None)
    assert [item["finding"] for item in found.to_value()["failures"]] == ["redis-lost-writes", None]


def failing_run(plan: Plan, store: Path, **_: object) -> TrialResult:
    assert not (store / "shrunk").exists()
    failure = (STALE, LOST, DIVERGED)[plan.seed % 3]
    findings = {LOST: "a-finding"}
    return tried(plan.seed, failure, path=store / str(failure), findings=findings)


def shrunk_run(
    plan: Plan, failure: Symptom, limit_s: float, path: Path, _: object
) -> StoredFailure:
    assert 0 < limit_s <= SHRINK_SHARE * 3
    with (path.parent / "shrunk").open("a") as file:
        file.write(f"{failure}\n")
    return StoredFailure(plan=plan, path=path, why_not="it is minimal")


@pytest.mark.slow("other cases in CI take all its branches")
def test_each_kind_of_failure_on_real_nodes_is_shrunk_once_after_the_runs(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.search.hunt.hunt.try_plan", failing_run)
    monkeypatch.setattr("splitbrain.search.hunt.experiments.shrink_stored", shrunk_run)
    found = begun(tmp_path, limit_s=3.0)
    hunt(found)
    assert found.runs > len(found.failures) == 3
    assert sorted((tmp_path / "shrunk").read_text().splitlines()) == [str(STALE), str(DIVERGED)]
    [known] = [item for item in found.to_value()["failures"] if item["finding"]]
    assert known["why_not_shrunk"] == "the finding a-finding explains it"


def test_hunt_shrinks_the_anomaly_that_it_reports(tmp_path, monkeypatch):
    """The run may have a worse one as well, which a finding explains."""

    def refuse(*_: object, symptom: Symptom, **__: object) -> None:
        raise UsageError(str(symptom))

    monkeypatch.setattr("splitbrain.search.hunt.failing_trial.shrink", refuse)
    assert shrink_stored(
        PLAN, Symptom(*STALE), 1.0, tmp_path / "raft-register" / "run"
    ).why_not == str(STALE)


def test_hunt_counts_operations_and_faults_of_runs_with_a_verdict(tmp_path):
    found = begun(tmp_path)
    found.record_run(tried(1, operations=10, faults={"kill": 2}, version="etcd 3.7.5"))
    found.record_run(tried(2, STALE, operations=5, faults={"kill": 1, "pause": 1}))
    found.record_run(tried(3, status=Status.UNKNOWN, operations=100, faults={"disk": 1}))
    summary = found.to_value()
    assert (summary["version"], summary["operations"]) == ("etcd 3.7.5", 15)
    assert summary["faults"] == {"kill": 3, "pause": 1}


def test_the_summary_of_a_hunt_opens_without_the_fields_of_later_releases(tmp_path, capsys):
    failure = {"checker": "raft", "anomaly": "two-leaders", "seeds": [4], "workload": "set"}
    summary = {"ended": "time is up", "runs": 1, "counts": {"invalid": 1}, "failures": [failure]}
    file = tmp_path / "seeds-20260101T000000-0000.json"
    file.write_text(json.dumps({"plan": {}, "summary": summary}))
    assert run_command(["show", str(file)]) == 0
    assert "raft: two-leaders: in 1 of 1 run\n" in capsys.readouterr().out
    file.write_text(json.dumps({"plan": {}, "summary": {"ended": "never"}}))
    assert run_command(["show", str(file)]) == 254


def test_a_failure_that_no_stored_run_shows_gets_no_folder(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.search.hunt.hunt.try_plan", failing_run)
    monkeypatch.setattr("splitbrain.search.hunt.experiments.shrink_stored", shrunk_run)
    found = begun(tmp_path, limit_s=0.2)
    hunt(found)
    assert [item.claim for item in found.failures] == [None] * 3


def test_a_hunt_is_unknown_if_faults_were_wanted_and_none_took_hold(tmp_path):
    found, wanted = begun(tmp_path), replace(PLAN, nemeses=("kill",))
    found.record_run(TrialResult(plan=PLAN, status=Status.VALID))
    assert found.exit_code == VALID
    found.record_run(TrialResult(plan=wanted, status=Status.UNKNOWN, faults={"kill": 1}))
    assert (found.exit_code, found.summary().no_faults) == (UNKNOWN, True)
    found.record_run(TrialResult(plan=wanted, status=Status.VALID, faults={"kill": 1}))
    assert found.exit_code == VALID
