"""The optional members of a system are read once; odd ones are ignored with a warning."""

from pathlib import Path

import pytest

from splitbrain import System, catalog
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.cli.main import run_command
from splitbrain.core.errors import ContractError
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.databases.etcd.system import Etcd
from splitbrain.user_code.adapter import warnings_of

SYSTEMS = """
from splitbrain import catalog

Raft = type(catalog.system("raft", {}, seed=0))


class Misspelt(Raft):
    def guarantees(self, workload, topology):
        return None


class Older(Raft):
    guarantee = "linearizable"
    mounts = ("/srv/no-such-folder",)
    settle_limit_s = "long"


class Small(Raft):
    usual_nodes = 1
"""


@pytest.fixture(scope="module")
def systems(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("abilities") / "odd_members.py"
    path.write_text(SYSTEMS)
    return path


class Plain:
    def daemons(self, node: str, topology: object) -> list[object]:
        return []


class Typed(Plain, System):
    pass


def adapted(system: object) -> System:
    return SystemAdapter(system, "mine.py")


def short(system: str) -> Plan:
    return Plan(system=system, workload="register", cluster="sim", time_limit_s=1.0, rate_hz=30.0)


@pytest.mark.parametrize("name", catalog.SYSTEMS)
def test_built_in_systems_get_no_warning(name: str) -> None:
    assert warnings_of(adapted(catalog.system(name, {}, seed=0))) == ()


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("guarantees", "guarantee"),
        ("unsetled", "unsettled"),
        ("afterStart", "after_start"),
        ("usual_node", "usual_nodes"),
        ("primary", "primaries"),
        ("leaders", "primaries"),
        ("teardown", "after_end"),
        ("availabilty", "availability"),
        ("recovery_bound", "recovery_bound_s"),
    ],
)
@pytest.mark.parametrize("base", [Plain, Typed, Etcd])
def test_a_near_miss_is_named_even_if_a_base_class_has_the_member(
    base: type, name: str, meant: str
) -> None:
    system = type("Mine", (base,), {name: lambda *_: None})()
    assert warnings_of(adapted(system)) == (
        f"the system's {name!r} is not used: did you mean {meant!r}?",
    )


def test_helpers_and_options_are_no_near_misses() -> None:
    class Mine(Plain):
        def __init__(self) -> None:
            self.threshold, self.release, self.version = 5, "1.2", "1.2"

        def settled(self) -> bool:
            return True

        def unsettled(self, topology: object) -> None:
            del topology

    system = adapted(Mine())
    assert (warnings_of(system), implemented(system.version)) == ((), None)


def test_a_method_with_other_parameters_is_ignored() -> None:
    system = adapted(type("Mine", (Plain,), {"guarantee": lambda _: "strong"})())
    assert implemented(system.guarantee) is None
    assert "takes (workload, topology)" in warnings_of(system)[0]


def test_members_are_read_once_for_each_home() -> None:
    homes = []

    class Mine(Plain):
        home = None

        @property
        def mounts(self) -> tuple[str, ...]:
            homes.append(self.home)
            return ()

    system = adapted(Mine())
    assert system.mounts == system.mounts == ()
    system.home = "/opt"
    assert system.mounts == system.mounts == ()
    assert homes == [None, "/opt"]


def test_a_property_that_fails_is_named() -> None:
    with pytest.raises(ContractError, match="goals: ZeroDivisionError"):
        adapted(type("Mine", (Plain,), {"goals": property(lambda _: 1 / 0)})())


def test_a_system_that_uses_the_names_otherwise_runs(systems: Path) -> None:
    result = simulate(short(f"{systems}:Older"))
    assert result.status.value == "valid"
    for name in ("guarantee", "mounts", "settle_limit_s"):
        assert sum(f"'{name}' is ignored" in line for line in result.warnings) == 1


@pytest.mark.thorough
@pytest.mark.parametrize("more", [(), ("--test-count", "2", "--workers", "1")])
def test_the_user_sees_the_warning(
    systems: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], more: tuple[str, ...]
) -> None:
    arguments = f"run --cluster sim --time-limit 1 --nemesis none --system {systems}:Misspelt"
    run_command([*arguments.split(), "--store", str(tmp_path), *more])
    assert "warning: the system's 'guarantees' is not used" in "".join(capsys.readouterr())


def test_a_system_of_ones_own_chooses_its_number_of_nodes(systems: Path) -> None:
    plan = make_plan(PlanOptions(cluster="sim", system=f"{systems}:Small"))
    assert (plan.node_count, plan.nemeses) == (1, ("kill",))
    assert prepare(plan).warnings == ()
    assert make_plan(PlanOptions(cluster="sim", system=plan.system, node_count=3)).node_count == 3


def test_a_near_miss_of_a_built_in_parents_method_is_named() -> None:
    (warning,) = warnings_of(adapted(type("Mine", (Etcd,), {"weaker_level": lambda *_: ()})()))
    assert "did you mean 'weaker_levels'" in warning
