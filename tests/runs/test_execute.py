"""A whole run on a cluster without hosts: whatever goes wrong, it heals, keeps and judges."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import ModuleType

import pytest

from splitbrain.catalog.plugins import load_reference
from splitbrain.core.errors import HarnessError, SetupError, StoreError, UsageError
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import about
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.warnings import brief_warnings
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare

MEMORY = Path(__file__).parents[1] / "testdata" / "plugins" / "memory.py"
PLAN = Plan(
    system=f"{MEMORY}:MemorySystem",
    workload="register",
    nemeses=("kill",),
    cluster=f"{MEMORY}:MemoryCluster",
    node_count=3,
    concurrency=6,
    rate_hz=200.0,
    time_limit_s=1.5,
    interval_s=0.6,
    seed=3,
)
PHASES = [
    "up",
    "install",
    "setup",
    "main",
    "heal",
    "settle",
    "final",
    "retry",
    "collect",
    "down",
    "done",
]


@pytest.fixture
def memory() -> Iterator[ModuleType]:
    load_reference(f"{MEMORY}:CONTROL")
    module = next(
        module
        for name, module in sys.modules.items()
        if name.startswith("splitbrain_plugin_memory")
    )
    module.CONTROL.reset()
    yield module
    module.CONTROL.reset()


def carry_out(plan: Plan, store: Path) -> RunResult:
    return execute(plan, store=store, monitor=NullMonitor())


def phases(result: RunResult) -> list[str]:
    return [phase.name for _, phase in result.evidence.phases or ()]


@pytest.mark.thorough
def test_a_run_goes_through_its_phases_and_is_valid(memory: ModuleType, tmp_path: Path) -> None:
    result = carry_out(PLAN, tmp_path)
    assert result.failure is None
    assert result.status is Status.VALID, {k: v.reasons for k, v in result.verdicts.items()}
    # The load goes on in "recover" only if it has written enough since the last fault.
    assert phases(result) in (PHASES, [*PHASES[:5], "recover", *PHASES[5:]])
    assert set(result.verdicts) == {"linearizable", "stats", "faults", "recovery", "logs"}
    assert (tmp_path / "latest").resolve() == result.path
    assert {file.name for file in result.path.iterdir()} >= {
        *("plan.json", "journal", "schedule.json", "resolved.json", "result.json"),
        *("run.log", "facts.json", "checkers.json", "dumps.json", "logs"),
    }


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_stored_run_is_shown_and_checked_with_the_same_result(
    memory: ModuleType, tmp_path: Path
) -> None:
    result = carry_out(PLAN, tmp_path)
    shown, again = show_path(result.path), check_path(result.path, CheckOptions())
    for other in (shown, again):
        assert other.status is result.status
        assert set(other.verdicts) == set(result.verdicts)
        assert other.plan == result.plan
        assert len(other.evidence.history or ()) == len(result.evidence.history or ())


@pytest.mark.thorough
def test_verdicts_that_cannot_be_stored_are_returned(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    result = carry_out(PLAN, tmp_path)
    (result.path / "result.json").unlink()

    def refuse(*_: object) -> None:
        raise StoreError("cannot write result.json: Permission denied")

    monkeypatch.setattr(RunDirectory, "write_json", refuse)
    again = check_path(result.path, CheckOptions())
    assert again.status is Status.VALID
    assert again.notes == (
        "the result was not stored: cannot write result.json: Permission denied",
    )


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("node_count", 0),
        ("node_count", 51),
        ("time_limit_s", float("nan")),
        ("time_limit_s", -1.0),
        ("rate_hz", float("inf")),
        ("interval_s", 0.0),
        ("concurrency", 0),
        ("operation_timeout_s", 1e9),
    ],
)
def test_numbers_out_of_bounds_are_refused_wherever_they_come_from(
    field: str, value: float
) -> None:
    with pytest.raises(UsageError, match=f"{field} must be from "):
        prepare(replace(PLAN, **{field: value}))


@pytest.mark.thorough
def test_a_system_that_loses_writes_is_invalid(memory: ModuleType, tmp_path: Path) -> None:
    plan = replace(PLAN, options={"forgetful": True}, nemeses=())
    result = carry_out(plan, tmp_path)
    assert result.status is Status.INVALID
    (anomaly, *_) = result.verdicts["linearizable"].anomalies
    assert anomaly.operations
    assert anomaly.explanation
    assert check_path(result.path, CheckOptions()).status is Status.INVALID


@pytest.mark.thorough
def test_the_same_seed_draws_the_same_schedule(memory: ModuleType, tmp_path: Path) -> None:
    first, second = (carry_out(replace(PLAN, time_limit_s=0.5), tmp_path) for _ in range(2))
    assert first.schedule == second.schedule
    assert first.schedule


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_stored_schedule_and_pinned_targets_are_replayed(
    memory: ModuleType, tmp_path: Path
) -> None:
    from splitbrain.engine.store.run_directory import read_resolved, read_schedule, resolved_of

    first = carry_out(PLAN, tmp_path)
    again = replace(PLAN, seed=99, nemeses=(), schedule=read_schedule(first.path))
    assert carry_out(again, tmp_path).schedule == first.schedule
    pinned = read_resolved(first.path / "resolved.json")
    assert pinned == read_resolved(first.path)
    assert pinned
    replayed = carry_out(replace(PLAN, seed=99, nemeses=(), resolved=pinned), tmp_path)
    assert [(item.fault.id, item.nodes) for item in resolved_of(replayed.evidence)] == [
        (item.fault.id, item.nodes) for item in pinned
    ]


@pytest.mark.thorough
def test_a_nemesis_of_a_few_lines_needs_no_registration(memory: ModuleType, tmp_path: Path) -> None:
    result = carry_out(replace(PLAN, nemeses=(f"{MEMORY}:Shake",)), tmp_path)
    assert result.status is Status.VALID
    assert memory.CONTROL.steps.count("heal") >= memory.CONTROL.steps.count("inject") > 0


@pytest.mark.thorough
def test_a_fault_that_never_takes_hold_leaves_the_run_unknown(
    memory: ModuleType, tmp_path: Path
) -> None:
    def refuse() -> None:
        raise HarnessError("no")

    memory.CONTROL.at["kill"] = refuse
    result = carry_out(PLAN, tmp_path)
    assert result.status is Status.UNKNOWN
    assert result.verdicts["faults"].status is Status.UNKNOWN
    assert any("kill" in reason for reason in result.verdicts["faults"].reasons)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("step", ["up", "install", "start"])
def test_a_host_that_dies_during_set_up_is_one_line_and_taken_down(
    memory: ModuleType, tmp_path: Path, step: str
) -> None:
    def die() -> None:
        raise SetupError("n2 is gone")

    memory.CONTROL.at[step] = die
    result = carry_out(PLAN, tmp_path)
    assert result.failure == "n2 is gone"
    assert result.status is not Status.VALID
    assert "down" in memory.CONTROL.steps
    assert "left" in memory.CONTROL.steps


@pytest.mark.slow(
    "CI has invoke in the test of programming errors", but=["up", "install", "start", "dump"]
)
@pytest.mark.parametrize("step", ["up", "install", "start", "invoke", "dump"])
def test_a_crash_of_foreign_code_is_one_line_with_its_traceback_in_the_log(
    memory: ModuleType, tmp_path: Path, step: str
) -> None:
    def crash() -> None:
        raise ZeroDivisionError("boom")

    memory.CONTROL.at[step] = crash
    result = carry_out(PLAN, tmp_path)
    if step == "invoke":  # an exception that escapes a client is INFO, and no failure of ours
        assert result.failure is None
        assert result.status is not Status.VALID
        assert result.verdicts["stats"].status is Status.UNKNOWN
    else:
        assert result.failure is not None
        assert "\n" not in result.failure
        assert "ZeroDivisionError" in (result.path / "run.log").read_text()
    assert "down" in memory.CONTROL.steps


@pytest.mark.slow(
    "CI has each place with one of the errors",
    but=["dump-error0", "stop-error1", "get-error0", "down-error1", "left-error0"],
)
@pytest.mark.parametrize("error", [ZeroDivisionError("boom"), SystemExit(3)])
@pytest.mark.parametrize("step", ["dump", "stop", "get", "down", "left"])
def test_what_was_journaled_is_judged_wherever_foreign_code_crashes_after_the_load(
    memory: ModuleType, tmp_path: Path, step: str, error: BaseException
) -> None:
    def crash() -> None:
        raise error

    memory.CONTROL.at[step] = crash
    plan = replace(PLAN, options={"forgetful": True}, nemeses=())
    result = carry_out(plan, tmp_path)
    assert result.status is Status.INVALID
    assert result.failure is not None
    assert type(error).__name__ in result.failure
    assert type(error).__name__ in (result.path / "run.log").read_text()
    assert {"down", "left"} <= set(memory.CONTROL.steps)
    assert check_path(result.path, CheckOptions()).status is Status.INVALID


@pytest.mark.thorough
def test_a_dump_that_crashes_costs_no_log(memory: ModuleType, tmp_path: Path) -> None:
    def crash() -> None:
        raise ZeroDivisionError("boom")

    memory.CONTROL.at["dump"] = crash
    result = carry_out(PLAN, tmp_path)
    assert result.failure is not None
    assert result.evidence.dumps is None
    assert [log.text for log in result.evidence.logs or ()] == ["all quiet\n"] * PLAN.node_count


@pytest.mark.thorough
@pytest.mark.parametrize("step", ["up", "install", "start", "invoke", "kill", "unsettled", "dump"])
def test_ctrl_c_in_each_phase_heals_judges_and_is_not_green(
    memory: ModuleType, tmp_path: Path, step: str
) -> None:
    fired: list[str] = []

    def interrupt() -> None:
        if not fired:
            fired.append(step)
            interrupt_the_controller()

    memory.CONTROL.at[step] = interrupt
    limit_s = 2.0 if step == "dump" else 20.0
    result = carry_out(replace(PLAN, time_limit_s=limit_s), tmp_path)
    assert fired
    assert result.interrupted
    assert result.failure is None
    assert result.status is Status.UNKNOWN
    assert "down" in memory.CONTROL.steps
    assert not memory.CONTROL.killed
    assert check_path(result.path, CheckOptions()).status is Status.UNKNOWN


def interrupt_the_controller() -> None:
    os.kill(os.getpid(), signal.SIGINT)


@pytest.mark.thorough
def test_an_anomaly_found_before_ctrl_c_stays_invalid(memory: ModuleType, tmp_path: Path) -> None:
    memory.CONTROL.at["dump"] = interrupt_the_controller
    plan = replace(PLAN, options={"forgetful": True}, nemeses=())
    assert carry_out(plan, tmp_path).status is Status.INVALID


@pytest.mark.thorough
def test_a_system_that_refuses_everything_after_healing_is_dead_and_not_unknown(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memory.MemorySystem, "facts", {"recovery_bound_s": 1.0, "initial": None})
    # A refused connection after a kill may be a slow start, which overload would excuse.
    monkeypatch.setattr("splitbrain.engine.verdicts.overload.starved_s", lambda *_: 0.0)

    def die() -> None:
        if "kill" in memory.CONTROL.steps:
            raise ConnectionRefusedError("n1")

    memory.CONTROL.at["invoke"] = die
    verdict = carry_out(PLAN, tmp_path).verdicts["recovery"]
    assert [anomaly.name for anomaly in verdict.anomalies] == ["no-recovery"], verdict.reasons


@pytest.mark.thorough
def test_one_that_is_slow_to_answer_after_healing_but_in_time_has_recovered(
    memory: ModuleType, tmp_path: Path
) -> None:
    final: list[int] = []

    def die() -> None:
        if memory.CONTROL.steps.count("unsettled") > 1:
            final.append(1)
            if len(final) < 3:
                raise ConnectionRefusedError("n1")

    memory.CONTROL.at["invoke"] = die
    result = carry_out(PLAN, tmp_path)
    assert result.verdicts["recovery"].status is Status.VALID
    assert result.verdicts["recovery"].stats["recovery_s"] < 5.0


@pytest.mark.thorough
def test_settling_has_a_time_limit_of_its_own(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    facts = {"recovery_bound_s": 0.01, "initial": None}
    monkeypatch.setattr(memory.MemorySystem, "facts", facts)
    monkeypatch.setattr(memory.MemorySystem, "settle_limit_s", 30.0, raising=False)
    asked: list[int] = []

    def unsettled(*_: object) -> str | None:
        asked.append(1)
        return "n1 is behind" if len(asked) < 5 else None

    monkeypatch.setattr(memory.MemorySystem, "unsettled", unsettled)
    phases = carry_out(PLAN, tmp_path).evidence.phases or ()
    assert [phase.settled for _, phase in phases if phase.name == "final"] == [True]


@pytest.mark.thorough
@pytest.mark.parametrize(("bound_s", "is_late"), [(0.01, True), (600.0, False)])
def test_settling_after_the_recovery_bound_is_a_warning(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bound_s, is_late
) -> None:
    facts = {"recovery_bound_s": bound_s, "initial": None}
    monkeypatch.setattr(memory.MemorySystem, "facts", facts)
    monkeypatch.setattr(memory.MemorySystem, "settle_limit_s", 900.0, raising=False)
    answers = iter([None, "n1 is behind", "n1 is behind"])  # the first is before the load
    monkeypatch.setattr(memory.MemorySystem, "unsettled", lambda *_: next(answers, None))
    warnings = result_as_json(carry_out(PLAN, tmp_path)).get("warnings", ())
    late = "the system settled only after its recovery bound: n1 is behind"
    assert (late in warnings) == is_late


@pytest.mark.thorough
def test_the_time_until_each_node_was_ready_is_reported(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memory.MemoryCluster, "start", lambda *_: {"n1": 12.34, "n2": 3.0})
    result = carry_out(PLAN, tmp_path)
    assert result_as_json(result)["ready_s"] == {"n1": 12.3, "n2": 3.0}
    assert "ready after 12.3 s (n1), 3.0 s (n2)" in about(result, UNICODE)
    assert result_as_json(check_path(result.path, CheckOptions()))["ready_s"] is not None
    many = {"ready_s": {f"n{number}": number / 10 for number in range(1, 51)}}
    result = replace(result, evidence=replace(result.evidence, facts=many))
    assert "ready after 0.1 s to 5.0 s" in about(result, UNICODE)


@pytest.mark.thorough
def test_a_full_store_keeps_what_was_journaled_heals_and_fails_in_one_line(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from splitbrain.core.errors import StoreError
    from splitbrain.engine.store.journal_file import JournalWriter

    sound = JournalWriter.append_frame

    def full(self: JournalWriter, frame: bytes, *rest: object) -> int:
        if memory.CONTROL.killed:
            raise StoreError("cannot write the journal: No space left on device; free some space")
        return sound(self, frame, *rest)

    monkeypatch.setattr(JournalWriter, "append_frame", full)
    result = carry_out(PLAN, tmp_path)
    assert result.failure is not None
    assert "No space left" in result.failure
    assert not memory.CONTROL.killed
    assert "down" in memory.CONTROL.steps
    assert len(result.evidence.history or ()) > 0


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_controller_that_is_killed_leaves_a_run_that_can_be_judged(tmp_path: Path) -> None:
    code = f"""
import os, signal, sys
from dataclasses import replace
from pathlib import Path
sys.path.insert(0, {str(Path(__file__).parent)!r})
from test_execute import MEMORY, PLAN, carry_out
from splitbrain.catalog.plugins import load_reference
control = load_reference(f"{{MEMORY}}:CONTROL")
control.at["kill"] = lambda: os.kill(os.getpid(), signal.SIGKILL)
carry_out(replace(PLAN, time_limit_s=20.0), Path({str(tmp_path)!r}))
"""
    done = subprocess.run([sys.executable, "-c", code], check=False, capture_output=True, text=True)
    assert done.returncode == -signal.SIGKILL, done.stderr
    run = (tmp_path / "latest").resolve()
    shown = show_path(run)
    assert shown.status is Status.UNKNOWN
    result = check_path(run, CheckOptions())
    assert result.status is Status.UNKNOWN
    assert result.evidence.history is not None
    assert len(result.evidence.history) > 0
    assert result.verdicts["linearizable"].status is Status.VALID


@pytest.mark.thorough
def test_a_run_that_did_not_end_stays_unknown_however_often_it_is_judged(
    memory: ModuleType, tmp_path: Path
) -> None:
    result = carry_out(PLAN, tmp_path)
    journal = result.path / "journal"
    data = journal.read_bytes()
    journal.write_bytes(data[: data.rindex(b"collect")])
    for name in ("result.json", "history.parquet"):
        (result.path / name).unlink()
    for checkers in ((), ("linearizable",), ()):
        again = check_path(result.path, CheckOptions(checkers=checkers))
        assert again.verdicts["linearizable"].status is Status.VALID
        assert again.status is Status.UNKNOWN
        assert "the run did not end: its last recorded phase is retry" in again.notes


@pytest.mark.thorough
def test_the_code_of_a_stored_run_is_never_imported(memory: ModuleType, tmp_path: Path) -> None:
    result = carry_out(replace(PLAN, time_limit_s=0.3, nemeses=()), tmp_path)
    trap = tmp_path / "trap.py"
    trap.write_text(f"open({str(tmp_path / 'sprung')!r}, 'w')\n")
    recipes = json.loads((result.path / "checkers.json").read_text())
    recipes.append({"name": f"{trap}:Trap", "parameters": {}})
    (result.path / "checkers.json").write_text(json.dumps(recipes))
    again = check_path(result.path, CheckOptions())
    assert not (tmp_path / "sprung").exists()
    assert again.status is Status.UNKNOWN
    assert "never imported" in again.verdicts[f"{trap}:Trap"].reasons[0]


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    "change",
    [
        lambda plan: replace(plan, system="nothing"),
        lambda plan: replace(plan, workload="nothing"),
        lambda plan: replace(plan, nemeses=("nothing",)),
        lambda plan: replace(plan, checkers=("nothing",)),
        lambda plan: replace(plan, options={"unheard": 1}),
        lambda plan: replace(plan, bug="nothing"),
        lambda plan: replace(plan, bug="stale-read"),  # named, and not planted
    ],
)
def test_names_are_checked_before_anything_starts(
    memory: ModuleType, change: Callable[[Plan], Plan]
) -> None:
    with pytest.raises(UsageError):
        prepare(change(PLAN))
    assert memory.CONTROL.steps == []


def test_of_a_package_any_kind_is_enough_unless_the_faults_were_handed_in() -> None:
    def package(plan: Plan) -> object:
        (faults,) = [item for item in prepare(plan).checkers if item.name == "faults"]
        return faults.parameters()["of_package"]  # type: ignore[attr-defined]

    plan = Plan(system="raft", workload="register", nemeses=("network",), cluster="sim")
    assert package(plan) == ["packets", "partition"]
    cut = Fault(id="c", kind="partition", start=At(1.0), target="one", duration_s=1.0)
    assert package(replace(plan, schedule=Schedule((cut,)))) == []


def test_a_system_that_starts_slowly_has_fewer_nodes_by_itself():
    plan_options = PlanOptions(cluster="embedded", system="galera", workload="register", seed=1)
    assert make_plan(plan_options).node_count == 3
    assert make_plan(replace(plan_options, node_count=5)).node_count == 5
    assert make_plan(replace(plan_options, system="raft")).node_count == 5


def test_a_bug_brings_its_system_workload_and_schedule() -> None:
    plan = make_plan(PlanOptions(cluster="embedded", bug="stale-read", seed=1))
    assert (plan.system, plan.workload, plan.bug) == ("raft", "register", "stale-read")
    assert plan.schedule
    plan_options = PlanOptions(
        cluster="embedded", system="raft", nemeses=("kill",), bug="stale-read"
    )
    assert make_plan(plan_options).schedule is None
    with pytest.raises(UsageError, match="is one of raft"):
        make_plan(replace(plan_options, system="other"))


@pytest.mark.parametrize(
    ("bug", "cluster", "rate_hz"),
    [(None, "sim", 30.0), (None, "embedded", None), ("lost-vote", "sim", 100.0)],
)
def test_simulated_clients_take_their_time_unless_a_bug_wants_more(
    bug: str | None, cluster: str, rate_hz: float | None
) -> None:
    plan = make_plan(PlanOptions(cluster=cluster, bug=bug, seed=1))
    assert plan.rate_hz == rate_hz


@pytest.mark.thorough
@pytest.mark.parametrize("where", ["invoke", "open", "after a fault", "no reply"])
def test_a_client_with_a_programming_error_is_named_and_the_system_not_accused(
    memory: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    invoke = memory.MemoryClient.invoke
    monkeypatch.setattr(memory.MemorySystem, "facts", {"recovery_bound_s": 1.0, "initial": None})

    def mistaken(self: object, *arguments: object) -> object:
        if where == "no reply":
            return None
        if where != "after a fault" or "kill" in memory.CONTROL.steps:
            return {"value": 1}["valeu"]
        return invoke(self, *arguments)

    monkeypatch.setattr(memory.MemoryClient, "open" if where == "open" else "invoke", mistaken)
    result = carry_out(PLAN, tmp_path)
    assert result.status is Status.UNKNOWN, result.verdicts["recovery"]
    first = brief_warnings(result, UNICODE)[0].removeprefix("warning: ")
    line = mistaken.__code__.co_firstlineno + (0 if where == "no reply" else 4)
    assert f"(test_execute.py, line {line})" in first
    assert first.startswith(
        {"open": "cannot open: KeyError", "no reply": "the client's reply"}.get(where, "KeyError")
    )
