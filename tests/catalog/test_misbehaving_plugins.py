"""Every method of a user's system, nemesis, workload and checker may raise, exit, hang or return
the wrong type. The run ends, names the culprit, leaves no fault, and is not valid.

The methods come from the base classes, so a new one is tested too.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from splitbrain import Checker, History, Nemesis, Operation, Outcome, System, Workload, catalog
from splitbrain.catalog.plugins import load_reference
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.shared.compose import run_checker
from splitbrain.core import fault
from splitbrain.core.errors import PluginError, UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.exit_code import BAD_USAGE, INVALID, UNKNOWN, VALID, choose_exit_code
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.plugin import members_of
from splitbrain.core.run import Plan, RunResult
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path
from splitbrain.runs.execute import execute
from splitbrain.runs.simulate import simulate
from splitbrain.user_code.calls import with_timeout

ROOT = Path(__file__).parents[2]
FILE = ROOT / "tests" / "testdata" / "plugins" / "misbehaving.py"
LOCATION = re.compile(r"\(misbehaving\.py, line \d+\)")
HANG_S = 0.5
PLAN = Plan(
    system=f"{FILE}:System",
    workload=f"{FILE}:Workload",
    nemeses=(f"{FILE}:Nemesis",),
    checkers=(f"{FILE}:Checker",),
    cluster=f"{FILE}:Cluster",
    node_count=3,
    concurrency=4,
    time_limit_s=0.3,
)
SIMULATED = replace(PLAN, system=f"{FILE}:Simulated", cluster="sim", time_limit_s=0.5)


def guarded_methods(base: type) -> set[str]:
    return {
        name
        for name, member in members_of(base).items()
        if member.parameters is not None and member.spec.is_guarded
        if not member.spec.only_inherited
    }


DECLARED = {
    **{
        base.__name__.lower(): guarded_methods(base)
        for base in (System, Nemesis, Workload, Checker)
    },
    "generator": {"step", "update"},
}
OF_SUBCLASSES = {
    **dict.fromkeys(("dump", "read_trace_pieces"), ("system", "Dumping")),
    **dict.fromkeys(("precheck", "before_up", "clients"), ("workload", "WithClients")),
}
OUTSIDE_RUNS = {
    "supports_upgrade": 2,
    "advise_against_upgrade": 2,
    "is_upgrade_final": 2,
    "needs_upgrade_order": 2,
    "find_release": 1,
    "finalize_upgrade": 1,
    "clients_share": 1,
    "stores_texts": 1,
    "drawable_options": 1,
    "survives_corruption": 1,
    "survives_failed_fsync": 1,
    "all_rejoined": 1,
    "varied": 3,
    "aimed": 3,
    "mild": 1,
    "partial": 3,
}
"""The methods that only hunts and some options call, with the number of their arguments."""
MAY_RAISE = {
    "version",
    "read_replica",
    "primaries",
    "all_rejoined",
    "find_release",
    "finalize_upgrade",
}
"""The manual says what a run does without their answer."""
ANY_RESULT = {
    *("install", "after_start", "after_end", "version", "prepare", "heal", "precheck"),
    *("before_up", "supports_upgrade", "clients_share", "can_change_members", "survives_wipe"),
    *("survives_corruption", "survives_failed_fsync", "stores_texts", "inject"),
    *("promises_failover", "all_rejoined", "is_upgrade_final", "finalize_upgrade"),
    "needs_upgrade_order",
}
"""Their result is not used, counts as true or false, or may be any JSON."""
MANY_METHODS = {"system", "workload"}
"""One wrapper guards all calls, so CI does not let each method of these hang and exit."""
CASES = [
    pytest.param(
        role,
        name,
        how,
        marks=[pytest.mark.slow("CI has hangs and exits in the other roles' methods")]
        * (how in ("hang", "exit") and role in MANY_METHODS),
    )
    for how in ("exit", "raise", "return", "hang")
    for role, names in DECLARED.items()
    for name in sorted(names)
    if not (how == "return" and name in ANY_RESULT) and not (how == "raise" and name in MAY_RAISE)
]


@pytest.fixture
def plugins() -> Iterator[Any]:
    module: Any = sys.modules[load_reference(f"{FILE}:System").__module__]
    module.PLAN = module.Plan()
    module.memory.CONTROL.reset()
    yield module
    module.PLAN.release.set()


@dataclass
class Ending:
    code: int
    message: str | None
    result: RunResult | None = None


def ending_of(plan: Plan, store: Path) -> Ending:
    try:
        if plan.cluster == "sim":
            result = simulate(plan)
        else:
            result = execute(plan, store=store, monitor=NullMonitor())
    except UsageError as error:
        return Ending(BAD_USAGE, str(error))
    return Ending(choose_exit_code(result), result.mistake, result)


def misbehaving(plugins: Any, plan: Plan, culprit: str, how: str, skipped: int = 0) -> Plan:
    plugins.PLAN.culprit, plugins.PLAN.how, plugins.PLAN.skipped = culprit, how, skipped
    return replace(plan, plugin_timeout_s=HANG_S if how in ("hang", "spin") else None)


def test_each_declared_method_is_guarded() -> None:
    for base in (System, Nemesis, Checker):
        assert all(member.spec.is_guarded for member in members_of(base).values())


@pytest.mark.thorough
@pytest.mark.parametrize("system_name", ["System", "Dumping"])
def test_plugins_that_behave_are_not_blamed(plugins: Any, tmp_path: Path, system_name: str) -> None:
    ending = ending_of(replace(PLAN, system=f"{FILE}:{system_name}", time_limit_s=1.0), tmp_path)
    assert ending.message is None
    assert ending.result is not None
    assert ending.code in (VALID, UNKNOWN)  # an overloaded machine may miss the faults
    assert ending.result.failure is None
    assert "plug-ins" not in ending.result.verdicts


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("role", "name", "how"), CASES)
def test_a_method_that_misbehaves_is_named(
    plugins: Any, tmp_path: Path, role: str, name: str, how: str
) -> None:
    field, owner = OF_SUBCLASSES.get(name, (None, role.capitalize()))
    plan = PLAN if field is None else replace(PLAN, **{field: f"{FILE}:{owner}"})
    plan = misbehaving(plugins, plan, f"{owner}.{name}", how)
    if name == "primaries":  # nobody waits for it, so the run must outlast its time limit
        plan = replace(plan, time_limit_s=60.0)
    if name in OUTSIDE_RUNS:
        is_system = role == "system"
        plugin = (
            catalog.system(plan.system, {}, seed=0)
            if is_system
            else catalog.nemesis(plan.nemeses[0])
        )
        with with_timeout(plan.plugin_timeout_s), pytest.raises(PluginError) as raised:
            getattr(plugin, name)(*[None] * OUTSIDE_RUNS[name])
        ending = Ending(BAD_USAGE, str(raised.value))
    else:
        ending = ending_of(plan, tmp_path)
    assert plugins.PLAN.calls, "no run calls this method"
    assert ending.code in (UNKNOWN, BAD_USAGE)
    assert ending.message is not None
    assert LOCATION.search(ending.message), ending.message
    assert "\n" not in ending.message
    if role in ("system", "nemesis", "workload") and name not in (
        "members",
        "change_members",
        "to_restart",
    ):
        assert name in ending.message
    assert not plugins.memory.CONTROL.killed
    if ending.result is not None:
        assert "down" in plugins.memory.CONTROL.steps
        if role != "checker":
            assert not check_path(ending.result.path, CheckOptions()).valid


@pytest.mark.slow(
    "CI has each culprit, and each way to fail, once",
    but=["System.after_end-exit", "Checker.check-raise", "Workload.final-hang"],
)
@pytest.mark.parametrize("how", ["exit", "raise", "hang"])
@pytest.mark.parametrize("culprit", ["System.after_end", "Checker.check", "Workload.final"])
def test_an_invalid_history_stays_invalid(
    plugins: Any, tmp_path: Path, culprit: str, how: str
) -> None:
    plan = replace(PLAN, options={"forgetful": True}, time_limit_s=1.0)
    ending = ending_of(misbehaving(plugins, plan, culprit, how), tmp_path)
    assert ending.code == INVALID
    assert LOCATION.search(str(ending.message))


@pytest.mark.slow(
    "CI has each method, and each way to hang, once",
    but=["Generator.step-spin", "Generator.update-hang"],
)
@pytest.mark.parametrize("how", ["hang", "spin"])
@pytest.mark.parametrize("culprit", ["Generator.step", "Generator.update"])
def test_a_generator_that_hangs_during_a_fault_keeps_nothing_from_being_healed(
    plugins: Any, tmp_path: Path, culprit: str, how: str
) -> None:
    lasting = fault.Fault(id="lasting", kind="own", start=fault.At(0.0))
    plan = replace(PLAN, schedule=fault.Schedule((lasting,)), time_limit_s=60.0)
    plugins.memory.CONTROL.at["kill"] = lambda: misbehaving(plugins, plan, culprit, how)
    ending = ending_of(replace(plan, plugin_timeout_s=HANG_S), tmp_path)
    assert ending.code == UNKNOWN
    assert "the generator did not return within 0.5 s (misbehaving.py" in str(ending.message)
    assert ending.result is not None
    assert [life.is_healed for life in fault_lives(ending.result.evidence.faults)] == [True]


@pytest.mark.thorough
def test_the_faults_after_a_failed_one_are_injected(plugins: Any, tmp_path: Path) -> None:
    plugins.PLAN.culprit, plugins.PLAN.how = "Nemesis.inject", "exit"
    faults = [
        fault.Fault(id=kind, kind=kind, start=fault.At(at_s), duration_s=0.1, target=["n1"])
        for kind, at_s in (("own", 0.0), ("kill", 0.2))
    ]
    ending = ending_of(replace(SIMULATED, schedule=fault.Schedule(tuple(faults))), tmp_path)
    assert ending.code == UNKNOWN
    assert ending.result is not None
    assert [life.took_hold for life in fault_lives(ending.result.evidence.faults)] == [False, True]


@pytest.mark.slow(
    "other cases in CI take all its branches",
    but=["Simulated.encode_request-hang", "Nemesis.inject-hang"],
)
@pytest.mark.parametrize("how", ["hang", "spin"])
@pytest.mark.parametrize(
    "culprit", ["Simulated.encode_request", "Simulated.boot", "Generator.step", "Nemesis.inject"]
)
def test_code_that_hangs_in_the_simulator_is_named(
    plugins: Any, tmp_path: Path, culprit: str, how: str
) -> None:
    ending = ending_of(misbehaving(plugins, SIMULATED, culprit, how, skipped=1), tmp_path)
    assert ending.code in (UNKNOWN, BAD_USAGE)
    assert "did not return within 0.5 s (misbehaving.py" in str(ending.message)


@pytest.mark.thorough
def test_a_simulated_system_is_watched_if_all_else_is_built_in(
    plugins: Any, tmp_path: Path
) -> None:
    plan = replace(SIMULATED, workload="register", nemeses=("partition",), checkers=())
    plan = misbehaving(plugins, plan, "Simulated.encode_request", "hang", skipped=1)
    assert "did not return within 0.5 s (misbehaving.py" in str(ending_of(plan, tmp_path).message)


@pytest.mark.thorough
def test_guarded_calls_keep_a_simulated_run_the_same(plugins: Any, tmp_path: Path) -> None:
    """In the main thread calls are made in place, and in a stored run in threads of their own."""
    stored = execute(SIMULATED, store=tmp_path, monitor=NullMonitor())
    assert stored.trace_hash == simulate(SIMULATED).trace_hash is not None
    assert stored.mistake is None


@pytest.mark.thorough
def test_a_model_that_hangs_is_named(plugins: Any) -> None:
    class Model:
        initial = 0

        def step(self, state: int, operation: object) -> None:
            plugins.PLAN.release.wait(60)

    indexes = {"invoke_index": 0, "complete_index": 1}
    take = Operation(process=0, session=0, f="take", outcome=Outcome.OK, **indexes)
    with with_timeout(HANG_S):
        found = run_checker(Linearizable(model=Model()), from_history(History.of([take])))
    assert found.reasons[0].startswith("Model.step did not return within 0.5 s (test_misbehaving")


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["register", "set", "counter", "bank"])
def test_a_run_that_a_mistake_cuts_short_accuses_no_correct_system(
    plugins: Any, tmp_path: Path, name: str
) -> None:
    plan = replace(
        SIMULATED,
        workload=name,
        nemeses=("kill", "partition"),
        checkers=(),
        time_limit_s=12.0,
        interval_s=2.0,
        rate_hz=30.0,
    )
    ending = ending_of(misbehaving(plugins, plan, "Simulated.primaries", "exit", 2), tmp_path)
    assert "Simulated.primaries exited" in str(ending.message)
    assert ending.code == BAD_USAGE
