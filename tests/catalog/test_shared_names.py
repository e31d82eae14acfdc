"""A user's name wins over a built-in one, with a warning."""

import json
import sys
from pathlib import Path

import pytest

from splitbrain import (
    Checker,
    ConnectedClient,
    Nemesis,
    Objectives,
    Status,
    System,
    Verdict,
    Workload,
    catalog,
)
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.shared.adapter import CheckerAdapter
from splitbrain.core.added_names import ADDED_NAMES, is_added_after
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT, Guarantee
from splitbrain.core.plugin import implemented, members_of
from splitbrain.core.run import Plan
from splitbrain.core.workload import Floor
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path, show_path
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.trial import prepare_for_hosts
from splitbrain.shrinking.oracle import _prepare_with_checker
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.system_under_test.reference.store.system import StoreSystem
from splitbrain.user_code.adapter import warnings_of
from splitbrain.user_code.references import passing
from splitbrain.workloads.cart import ShoppingCart
from splitbrain.workloads.register import Register
from splitbrain.workloads.shared.adapter import WorkloadAdapter

BASES = {base.__name__: base for base in (System, Workload, Checker, Nemesis)}
ADDED = [name.split(".") for names in ADDED_NAMES.values() for name in names]
ADDED_MEMBERS = [(BASES[space], name) for space, name in ADDED if space in BASES]
ADAPTERS = {System: SystemAdapter, Workload: WorkloadAdapter, Checker: CheckerAdapter}
REQUIRED = {
    System: {"daemons": lambda *_: []},
    Workload: {"main": lambda *_: None, "checkers": lambda *_: []},
    Checker: {"check": lambda *_: None},
}
FIRST_MEMBER_COUNTS = {System: 59, Workload: 22, Checker: 4, Nemesis: 20}
"""How many members each base class had before any in `ADDED_NAMES`. These numbers never change."""


def load(base, **members):
    mine = type("Mine", (base,), {**REQUIRED[base], **members})
    return ADAPTERS[base].of(mine(), "my.py")


def make_plan(**fields):
    usual = {"cluster": "sim", "system": "raft", "workload": "register", "nemeses": ()}
    small = {"node_count": 3, "time_limit_s": 1.0, "rate_hz": 50.0}
    return Plan(**{**usual, **small, "seed": 1, **fields})


def make_checker(name):
    class Mine(Checker):
        def __init__(self, limit=1):
            self.limit = limit

        def check(self, evidence):
            return Verdict.of([], mine=self.limit)

    Mine.name = name
    return Mine


@pytest.fixture
def name_of():
    with passing(to_children=False) as register:
        yield register


@pytest.mark.parametrize("base", BASES.values())
def test_each_new_member_is_listed_in_added_names(base):
    unlisted = [name for name in members_of(base) if (base, name) not in ADDED_MEMBERS]
    assert len(unlisted) == FIRST_MEMBER_COUNTS[base], "add the new member to ADDED_NAMES"


def test_each_new_checker_is_listed_in_added_names():
    unlisted = [name for name in catalog.CHECKERS if ["checker", name] not in ADDED]
    assert len(unlisted) == 48, "add the new checker to ADDED_NAMES"


@pytest.mark.parametrize(
    ("version", "is_added"), [("0.8.0", True), ("0.9.0", False), ("0.10.0", False), ("?", False)]
)
def test_releases_are_compared_as_numbers(version, is_added):
    assert is_added_after("checker", "final-state", version) is is_added


@pytest.mark.thorough(after=39)
@pytest.mark.parametrize(("base", "name"), ADDED_MEMBERS)
@pytest.mark.parametrize(
    "value",
    [object(), lambda self: 1, property(lambda self: 1 / 0)],
    ids=["value", "def", "raises"],
)
def test_a_member_that_was_free_stays_the_users(base, name, value):
    loaded = load(base, **{name: value})
    default = getattr(base, name)
    if callable(default):
        assert not implemented(getattr(loaded, name))
    else:
        assert getattr(loaded, name) == default
    assert name not in getattr(loaded, "facts", ())
    (warning,) = warnings_of(loaded)
    assert f"{name!r} is ignored" in warning
    assert "rename" in warning
    assert "\n" not in warning


def test_an_option_with_the_name_of_a_later_method_gets_a_warning():
    loaded = load(System, __init__=lambda self: setattr(self, "promises_failover", "yes"))
    assert loaded.promises_failover(None)
    assert "'promises_failover' is ignored" in warnings_of(loaded)[0]


def test_a_later_member_of_the_right_type_is_used():
    loaded = load(System, objectives=Objectives(p99_ms=400), tolerates=1)
    assert (loaded.objectives.p99_ms, loaded.facts["tolerates"]) == (400, 1)
    assert not warnings_of(loaded)


def test_a_mistake_with_a_name_that_was_never_free_is_an_error():
    with pytest.raises(ContractError, match="'recovery_bound_s' must be a number"):
        load(System, recovery_bound_s="15")


@pytest.mark.parametrize("parent", [RaftSystem, StoreSystem])
@pytest.mark.parametrize("value", ["crashes", -1, ["kill"]])
def test_a_built_in_parent_keeps_its_promise(parent, value):
    loaded = SystemAdapter.of(type("Mine", (parent,), {"tolerates": value})(seed=1), "my.py")
    assert loaded.facts.get("tolerates") == parent(seed=1).facts.get("tolerates")
    assert "'tolerates' is ignored" in warnings_of(loaded)[0]


def test_a_built_in_parent_keeps_its_attribute():
    parent = type("Database", (System,), {"can_roll_back": False, "__module__": "splitbrain.db"})
    mine = type("Mine", (parent,), {**REQUIRED[System], "can_roll_back": lambda self: True})
    assert SystemAdapter.of(mine(), "my.py").can_roll_back is False


def test_a_fact_that_was_free_stays_for_the_users_checkers(name_of):
    mine = type("Mine", (RaftSystem,), {"facts": {"tolerates": "crashes"}})
    prepared = prepare(make_plan(system=name_of(mine)))
    assert prepared.experiment.system.facts["tolerates"] == "crashes"
    assert any("fact 'tolerates' is ignored" in line for line in prepared.warnings)


@pytest.mark.parametrize(("value", "count"), [(lambda self: None, 1), (True, 0)])
def test_a_clients_member_that_was_free_gets_a_warning(value, count):
    client = type("Client", (ConnectedClient,), {"keep_after_timeout": value})
    warnings = warnings_of(load(System, client_class=client))
    assert sum("'keep_after_timeout' is ignored" in line for line in warnings) == count


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize("name", ["final-state", "cart", "stats", "recovery"])
@pytest.mark.parametrize("source", ["option", "system", "workload"])
def test_a_built_in_checker_runs_beside_the_users_of_its_name(name_of, name, source):
    mine = make_checker(name)

    class Carts(ShoppingCart):
        def checkers(self, load):
            return [*super().checkers(load), mine()]

    fields = {
        "option": {"checkers": (name_of(mine),)},
        "system": {"system": name_of(type("Mine", (StoreSystem,), {"checkers": (mine,)}))},
        "workload": {"workload": name_of(Carts)},
    }[source]
    prepared = prepare(make_plan(**{"system": "store", "workload": "cart", **fields}))
    users, builtin = (checker for checker in prepared.checkers if checker.name == name)
    assert isinstance(users, mine)
    assert type(builtin) is type(catalog.checker(name, builtin.parameters()))
    assert sum(f"'{name}#2'" in line and "rename" in line for line in prepared.warnings) == 1


@pytest.mark.thorough
def test_a_workload_cannot_switch_a_check_off_by_its_name(name_of):
    class Silent(Register):
        floor = Floor(after=10**6)

        def checkers(self, load):
            return [make_checker("stats")()]

    plan = make_plan(workload=name_of(Silent))
    result = simulate(plan)
    assert result.verdicts["stats"].stats == {"mine": 1}
    assert result.verdicts["stats#2"].status is result.status is Status.UNKNOWN


def test_a_workload_may_replace_a_checker_with_a_subclass(name_of):
    class Lenient(Register):
        def checkers(self, load):
            return [type("Mine", (Stats,), {})(floor_after=0)]

    prepared = prepare(make_plan(workload=name_of(Lenient)))
    assert [checker.name for checker in prepared.checkers].count("stats") == 1
    assert not any("built-in" in line for line in prepared.warnings)


def test_a_subclass_that_runs_beside_its_parent_is_stored_as_the_users(name_of):
    recipes = prepare(make_plan(checkers=(name_of(type("Mine", (Stats,), {})),))).recipes
    assert [item.get("is_users") for item in recipes if item["name"] == "stats"] == [True, None]


def test_two_checkers_of_the_user_cannot_share_a_name(name_of):
    twins = (name_of(make_checker("stats")), name_of(make_checker("stats")))
    with pytest.raises(UsageError, match="there is another checker named 'stats'"):
        prepare(make_plan(checkers=twins))


def test_only_the_workloads_checker_is_unpromised(name_of):
    system = type("Mine", (RaftSystem,), {"guarantee": lambda *_: Guarantee(None, "reads=any")})
    plan = make_plan(system=name_of(system), checkers=(name_of(make_checker("linearizable")),))
    unpromised = prepare(plan).experiment.facts[UNPROMISED_CHECKERS_FACT]
    assert "linearizable#2" in unpromised
    assert "linearizable" not in unpromised


def test_shrinking_finds_the_built_in_checker_by_the_name_of_its_verdict(name_of):
    plan = make_plan(checkers=(name_of(make_checker("linearizable")),))
    assert len(_prepare_with_checker("linearizable#2", plan).checkers) == 2


@pytest.mark.thorough
def test_a_stored_run_tells_the_two_checkers_apart(name_of, tmp_path):
    mine = name_of(make_checker("linearizable"))
    path = execute(
        make_plan(checkers=(mine,), parameters={"limit": 7}), store=tmp_path, monitor=NullMonitor()
    ).path
    assert show_path(path).verdicts["linearizable"].stats == {"mine": 7}

    verdicts = check_path(path, CheckOptions()).verdicts
    assert "name it with --checker" in verdicts["linearizable"].reasons[0]
    assert verdicts["linearizable#2"].status is Status.VALID

    verdicts = check_path(path, CheckOptions(checkers=(mine, "linearizable"))).verdicts
    assert verdicts["linearizable"].stats == {"mine": 7}
    assert verdicts["linearizable#2"].status is Status.VALID


@pytest.mark.thorough
def test_a_checker_in_a_run_from_before_its_name_was_added_is_the_users(name_of, tmp_path):
    path = execute(
        make_plan(checkers=(name_of(make_checker("final-state")),)),
        store=tmp_path,
        monitor=NullMonitor(),
    ).path
    recipes = json.loads((path / "checkers.json").read_text())
    former = [{"name": recipe["name"], "parameters": recipe["parameters"]} for recipe in recipes]
    (path / "checkers.json").write_text(json.dumps(former))
    result = json.loads((path / "result.json").read_text())
    (path / "result.json").write_text(json.dumps({**result, "version": "0.8.0"}))

    verdict = check_path(path, CheckOptions()).verdicts["final-state"]
    assert "name it with --checker" in verdict.reasons[0]


@pytest.mark.parametrize("kind", ["kill", "rolling-restart"])
def test_a_users_nemesis_replaces_the_built_in_one_of_its_kind(name_of, kind):
    mine = type("Mine", (Nemesis,), {"kind": kind, "inject": lambda *_: None})
    prepared = prepare(make_plan(nemeses=("process", name_of(mine))))
    assert isinstance(prepared.experiment.nemeses[kind], mine)
    assert kind not in prepared.experiment.optional
    assert sum(f"your nemesis {kind!r}" in line for line in prepared.warnings) == 1


PLUGINS = """
from splitbrain import Checker, Nemesis
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.workloads.register import Register

class MySystem(RaftSystem): pass
class MyWorkload(Register): pass
class Storage(Nemesis):
    kind = "storage"
    def inject(self, testbed, resolved): pass
class Recovery(Checker):
    def check(self, evidence): raise NotImplementedError
"""
ENTRY_POINTS = """
[splitbrain.systems]
etcd = my_plugins:MySystem
[splitbrain.workloads]
cart = my_plugins:MyWorkload
[splitbrain.nemeses]
storage = my_plugins:Storage
[splitbrain.checkers]
recovery = my_plugins:Recovery
"""


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "my_plugins.py").write_text(PLUGINS)
    info = tmp_path / "mine-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: mine\nVersion: 1\n")
    (info / "entry_points.txt").write_text(ENTRY_POINTS)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("my_plugins", None)


@pytest.mark.thorough
@pytest.mark.usefixtures("installed")
def test_installed_plugins_win():
    plan = make_plan(system="etcd", workload="cart", nemeses=("storage",), checkers=("recovery",))
    prepared = prepare(plan)
    experiment = prepared.experiment
    users, builtin = (checker for checker in prepared.checkers if checker.name == "recovery")
    for plugin in (experiment.system, experiment.nemeses["storage"], users):
        assert plugin.__class__.__module__ == "my_plugins"
    assert experiment.has_users_workload
    assert type(builtin).__module__.startswith("splitbrain.")
    assert not catalog.is_builtin("system", "etcd")
    for taken in ("system 'etcd'", "workload 'cart'", "nemesis 'storage'", "checker 'recovery'"):
        assert sum(f"your {taken}" in line for line in prepared.warnings) == 1


@pytest.mark.usefixtures("installed")
def test_an_installed_checker_runs_only_if_it_is_named():
    prepared = prepare(make_plan())
    assert all(type(checker).__module__.startswith("splitbrain.") for checker in prepared.checkers)
    assert not prepared.warnings


@pytest.mark.thorough
def test_a_hunt_keeps_a_users_checker_that_has_a_builtin_name_and_a_time_limit(name_of):
    class Mine(Checker):
        name = "linearizable"

        def __init__(self, time_limit_s=1.0):
            self.time_limit_s = time_limit_s

        def check(self, evidence):
            return Verdict.of([], mine=1)

    plan = make_plan(checkers=(name_of(Mine),))
    assert "mine" in simulate(plan, prepared=prepare_for_hosts(plan)).verdicts["linearizable"].stats
