"""Parts of the gate: required outcomes, stored results, and the remaining runs."""

from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Anomaly, Status, invalid, unknown, valid
from splitbrain.gate import task_lists
from splitbrain.gate.command import Progress
from splitbrain.gate.engine import in_turns, run_alone, seconds_left
from splitbrain.gate.outcome import Outcome, outcome_of, run_until_conclusive
from splitbrain.gate.results import StoredOutcomes
from splitbrain.gate.summary import bug_rows, done_columns, pair_rows, unfinished
from splitbrain.gate.task import ENOUGH, Kind, Task
from splitbrain.util.sources import sources_hash

BUG = catalog.bug("lone-commit")
WANTED = BUG.checker, BUG.anomaly
PLAN = Plan(system="raft", workload="register", nemeses=("kill",), cluster="sim", rate_hz=50.0)
CLEAN = Outcome(status="valid", real_s=2.0)
HIT = Outcome(status="invalid", anomalies=(("raft", "divergent-commit"),), real_s=1.0)
OTHER = Outcome(status="invalid", anomalies=(("raft", "two-leaders"),))
OPEN = Outcome(status="unknown", reasons=("faults: nothing took hold",))


def task(kind: Kind, seeds: int, outcomes: tuple[Outcome, ...], **settings) -> Task:
    recorded = dict(enumerate(outcomes))
    settings = {"name": BUG.name, "plan": PLAN, "wanted": WANTED, **settings}
    return Task(kind=kind, seeds=seeds, recorded=recorded, **settings)


def directed(seeds: int = 3, *outcomes: Outcome) -> Task:
    return task(Kind.DIRECTED, seeds, outcomes)


def embedded(*outcomes: Outcome) -> Task:
    return task(Kind.EMBEDDED, 3, outcomes)


def drawn(seeds: int = 3, *outcomes: Outcome) -> Task:
    return task(Kind.DRAWN, seeds, outcomes, limit_s=60.0)


def pair(seeds: int = 3, *outcomes: Outcome, plan: Plan = PLAN) -> Task:
    return task(Kind.CORRECT, seeds, outcomes, name="raft/register/kill", plan=plan, wanted=None)


def passes(*tasks: Task) -> bool:
    return not unfinished(tasks) and not any(task.failures for task in tasks)


# required outcomes


def test_a_bug_must_be_found_by_its_checker_under_its_name() -> None:
    assert directed().failure(7, HIT) is None
    wrong = directed().failure(7, OTHER)
    assert wrong is not None
    assert "named otherwise" in wrong
    assert "not divergent-commit by raft, but invalid: two-leaders by raft" in wrong
    assert wrong.endswith("splitbrain run --bug lone-commit --cluster sim --seed 7")
    by_another = replace(HIT, anomalies=(("linearizable", "divergent-commit"),))
    assert directed().failure(7, by_another) is not None
    missed = directed().failure(7, CLEAN)
    assert missed is not None
    assert "is missed with the seed 7" in missed


def test_correct_systems_must_be_valid_and_unknown_is_not() -> None:
    correct = pair(plan=replace(PLAN, options={"heartbeat_ms": 20}))
    assert correct.failure(4, CLEAN) is None
    for outcome in (HIT, OPEN):
        line = correct.failure(4, outcome)
        assert line is not None
        assert "is not clean with the seed 4" in line
        assert line.endswith(
            "splitbrain run --system raft --workload register --nemesis kill --nodes 5 "
            "--time-limit 30 --concurrency 10 --rate 50 --option heartbeat_ms=20 "
            "--cluster sim --seed 4"
        )


def test_hunts_for_bugs_are_only_reported() -> None:
    assert drawn().failure(1, CLEAN) is None
    assert drawn().succeeded(HIT)
    assert not drawn().succeeded(CLEAN)


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_hunt_finds_a_bug_without_knowing_its_schedule() -> None:
    bug = catalog.bug("lost-vote")
    (hunt,) = task_lists.drawn([bug], 2, 60.0)
    (correct,) = task_lists.correct(0, ["raft/hunt"], 2, 60.0)
    assert hunt.plan.options == {"bugs": ["lost-vote"]}
    found = hunt.run(1)
    assert hunt.succeeded(found)
    assert 0 < found.busy_s < found.runs * 60.0
    assert (correct.name, correct.plan.options, correct.is_gated) == ("raft/hunt", {}, True)
    failure = correct.failure(1, found)
    assert failure is not None
    assert failure.endswith(f"hunt --system raft --fail-fast --seed {1_000_000 + found.runs - 1}")


def test_a_hunt_with_a_longer_limit_repeats_what_a_shorter_one_missed(tmp_path: Path) -> None:
    short, long = (task_lists.drawn([BUG], 2, limit_s)[0] for limit_s in (10.0, 100.0))
    results = StoredOutcomes(tmp_path, "abc", [short, long])
    results.add(short, 0, replace(CLEAN, busy_s=10.5))
    results.add(short, 1, replace(HIT, busy_s=9.0))
    assert [short.succeeded(found) for found in short.outcomes.values()] == [False, True]
    assert short.remaining == []
    assert long.remaining == [0]
    results.add(long, 0, replace(HIT, busy_s=50.0))
    assert [long.succeeded(found) for found in long.outcomes.values()] == [True, True]
    assert [short.succeeded(found) for found in short.outcomes.values()] == [False, True]


def result(failure: str | None = None, **verdicts: object) -> RunResult:
    return RunResult(
        label="raft", path=Path("x"), status=Status.VALID, verdicts=verdicts,  # type: ignore[arg-type]
        evidence=Evidence(), failure=failure,
    )  # fmt: skip


def test_the_outcome_of_a_result() -> None:
    bad = invalid([Anomaly(name="two-leaders", explanation="n1 and n2")])
    found = outcome_of(replace(result(raft=bad, logs=unknown("none")), status=Status.INVALID), 1.5)
    assert found.has("raft", ["two-leaders"])
    assert not found.is_valid
    assert found.real_s == 1.5
    assert outcome_of(result(raft=valid()), 1.0).is_valid
    failed = outcome_of(result("the disk is full", raft=valid()), 1.0)
    assert not failed.is_valid
    assert str(failed) == "unknown: the disk is full"


# stored results


def test_results_are_stored_and_an_incomplete_line_is_ignored(tmp_path: Path) -> None:
    results = StoredOutcomes(tmp_path, "abc")
    results.add(directed(), 0, HIT)
    results.add(directed(), 1, OTHER)
    with results.path.open("ab") as file:
        file.write(b'{"key":"dire')
    again = directed()
    StoredOutcomes(tmp_path, "abc", [again]).add(again, 2, OPEN)
    assert again.outcomes == {0: HIT, 1: OTHER, 2: OPEN}
    last = directed()
    StoredOutcomes(tmp_path, "abc", [last])
    assert last.outcomes == {0: HIT, 1: OTHER, 2: OPEN}


def test_results_count_only_for_their_sources_and_their_plan(tmp_path: Path) -> None:
    def remaining(sources: str, **changes) -> object:
        own = pair(plan=replace(PLAN, **changes))
        StoredOutcomes(tmp_path, sources, [own])
        return own.remaining

    StoredOutcomes(tmp_path, "abc").add(pair(), 0, CLEAN)
    assert remaining("abc") == [1, 2]
    assert remaining("abc", rate_hz=60.0) == [0, 1, 2]
    assert remaining("abc", seed=99) == [1, 2]
    assert remaining("def") == [0, 1, 2]
    assert pair().key != pair(plan=replace(PLAN, options={"bugs": ["lone-commit"]})).key


@pytest.mark.thorough
def test_the_hash_depends_on_the_sources_that_affect_runs(tmp_path: Path) -> None:
    (tmp_path / "core").mkdir()
    (tmp_path / "engine/report").mkdir(parents=True)
    (tmp_path / "core" / "a.py").write_text("1")
    (tmp_path / "engine/report" / "a.py").write_text("1")
    before = sources_hash(tmp_path)
    (tmp_path / "engine/report" / "a.py").write_text("2")
    assert sources_hash(tmp_path) == before
    (tmp_path / "core" / "b.py").write_text("")
    added = sources_hash(tmp_path)
    (tmp_path / "core" / "a.py").write_text("2")
    assert len({before, added, sources_hash(tmp_path)}) == 3
    assert sources_hash() == sources_hash()


# remaining runs


def test_tasks_take_turns_and_known_runs_are_skipped() -> None:
    one, other = directed(25, HIT), pair(45)
    order = [(task.name, seed) for task, seed in in_turns([one, other])]
    first = [(one.name, seed) for seed in range(1, 5)]
    assert order[:4] == first
    assert order[4:9] == [(other.name, seed) for seed in range(5)]
    assert sorted(order) == sorted(
        [(one.name, seed) for seed in range(1, 25)] + [(other.name, s) for s in range(45)]
    )


DOUBTFUL = Outcome(status="unknown", reasons=("stats: 0 succeeded", "raft: the trace has a gap"))


@pytest.mark.parametrize(
    ("outcomes", "lengths"),
    [
        ([CLEAN], [8.0]),
        ([OPEN, OPEN, CLEAN], [8.0, 16.0, 32.0]),
        ([OPEN, HIT], [8.0, 16.0]),
        ([DOUBTFUL], [8.0]),
        ([OPEN] * 6, [8.0, 16.0, 32.0, 64.0, 128.0, 256.0]),
    ],
)
def test_a_run_that_is_too_short_is_repeated_with_twice_the_time(
    outcomes: list[Outcome], lengths: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    ahead = iter(outcomes)
    calls: list[float] = []

    def run_once(plan: Plan, seed: int) -> Outcome:
        calls.append(plan.time_limit_s)
        return next(ahead)

    monkeypatch.setattr("splitbrain.gate.outcome.run_once", run_once)
    found = run_until_conclusive(replace(PLAN, time_limit_s=8.0), 7)
    assert calls == lengths
    assert found.status == outcomes[-1].status
    assert (found.time_limit_s or 8.0) == lengths[-1]
    assert found.real_s == sum(item.real_s for item in outcomes)


def test_the_command_names_the_length_that_counted() -> None:
    failure = pair(plan=replace(PLAN, time_limit_s=8.0)).failure(
        7, replace(OPEN, time_limit_s=64.0)
    )
    assert failure is not None
    assert "--time-limit 64 " in failure


def test_a_task_with_many_failures_is_over_and_still_fails() -> None:
    broken = pair(1000, *[OPEN] * (ENOUGH - 1))
    assert not broken.is_over
    broken.recorded[500] = OPEN
    assert broken.is_over
    assert broken.remaining == ()
    assert list(in_turns([broken])) == []
    assert len(broken.failures) == ENOUGH
    assert not passes(broken)


def test_one_find_is_enough_on_embedded_hosts() -> None:
    half = embedded(CLEAN)
    assert half.remaining == [1, 2]
    assert half.failures == ()
    assert not passes(half)
    half.recorded[1] = HIT
    assert half.remaining == ()
    assert passes(half)


def test_a_bug_that_is_never_found_on_embedded_hosts_fails() -> None:
    assert len(embedded(CLEAN, CLEAN, OTHER).failures) == 3


def test_the_gate_passes_when_all_runs_are_done_and_none_failed() -> None:
    tasks = [directed(2, HIT, HIT), pair(2, CLEAN), drawn(2)]
    assert not any(task.failures for task in tasks)
    assert unfinished(tasks) == ["correct, 1 runs: raft/register/kill"]
    assert not passes(*tasks)
    tasks[1].recorded[1] = CLEAN
    assert passes(*tasks)  # hunts for bugs are not required
    tasks[1].recorded[1] = OPEN
    assert not passes(*tasks)


def test_the_remaining_time_is_estimated_from_earlier_runs() -> None:
    assert seconds_left([pair(10)], jobs=2) > 0
    known = pair(10, CLEAN, CLEAN)
    assert seconds_left([known], jobs=2) == pytest.approx(8 * 2.0 / 2)
    like = replace(pair(), name="raft/register/pause")
    assert seconds_left([known, like], jobs=1) == pytest.approx(8 * 2.0 + 3 * 2.0)
    assert seconds_left([embedded()], jobs=1) == seconds_left([embedded()], jobs=8)


def test_the_estimate_is_never_shorter_than_the_wait_for_the_last_run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now_s = 0.0
    monkeypatch.setattr("time.monotonic", lambda: now_s)
    hunts = drawn(2)
    progress = Progress(Console(), [hunts], jobs=1)
    progress.report()
    now_s = 600.0
    progress.report()
    hunts.recorded[0] = HIT
    now_s = 610.0
    progress.report()
    lines = [line.partition("runs, ")[2] for line in capsys.readouterr().out.splitlines()]
    assert lines == ["about 4 s left", "about 10 min left", "about 1 s left"]


def test_tables_count_the_runs_that_succeeded() -> None:
    given_up = replace(CLEAN, busy_s=60.4)
    tasks = [
        directed(2, HIT, OTHER),
        drawn(4, given_up, *(replace(HIT, busy_s=s) for s in (2.0, 5.0, 7.0))),
        pair(2, CLEAN, OPEN),
    ]
    (row,) = bug_rows([BUG], tasks)
    assert row[0] == "lone-commit"
    assert row[3:] == ("1/2", "3/4", "6 s", "not done")
    assert pair_rows(tasks) == [("raft/register/kill", "1/2", "1.00 s")]


def test_tasks_without_outcomes_have_no_row() -> None:
    tasks = [directed(2), pair(2)]
    assert bug_rows([BUG], tasks) == []
    assert pair_rows(tasks) == []


def test_columns_without_outcomes_are_left_out() -> None:
    rows = [("a", "1/1", "not done", "not done"), ("b", "not done", "not done", "found")]
    names, lines = done_columns(("bug", "directed", "drawn", "embedded"), rows)
    assert names == ["bug", "directed", "embedded"]
    assert lines == [["a", "1/1", "not done"], ["b", "not done", "found"]]


def test_runs_on_hosts_end_with_the_first_success_and_at_ctrl_c(tmp_path, monkeypatch):
    def run(task, seed):
        if task.name == "stopped":
            raise KeyboardInterrupt
        return Outcome(status="valid" if seed else "unknown", real_s=1.0)

    monkeypatch.setattr(Task, "run", run)
    plan = Plan(system="raft", workload="register")
    tasks = [
        Task(kind=Kind.EMBEDDED, name=name, plan=plan, seeds=4)
        for name in ("first", "stopped", "never")
    ]
    with pytest.raises(KeyboardInterrupt):
        run_alone(tasks, StoredOutcomes(tmp_path, "sources", tasks), float("inf"), lambda: None)
    assert [[*task.outcomes] for task in tasks] == [[0, 1], [], []]
