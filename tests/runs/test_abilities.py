"""The optional members of a system are read once; odd ones are ignored with a warning."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.abilities import abilities_of
from splitbrain.core.errors import ContractError
from splitbrain.core.run import Plan
from splitbrain.runs.plan import PlanOptions, make_plan
from splitbrain.runs.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.databases.etcd.system import Etcd

ROOT = Path(__file__).parents[2]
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


def short(system: str) -> Plan:
    return Plan(system=system, workload="register", cluster="sim", time_limit_s=1.0, rate_hz=30.0)


@pytest.mark.parametrize("name", catalog.SYSTEMS)
def test_built_in_systems_get_no_warning(name: str) -> None:
    assert abilities_of(catalog.system(name, {}, seed=0)).warnings == ()


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("guarantees", "guarantee"),
        ("unsetled", "unsettled"),
        ("afterStart", "after_start"),
        ("usual_node", "usual_nodes"),
        ("weaker_level", "weaker_levels"),
    ],
)
@pytest.mark.parametrize("base", [object, Etcd])
def test_a_near_miss_is_named_even_if_a_base_class_has_the_member(
    base: type, name: str, meant: str
) -> None:
    system = type("Mine", (base,), {name: lambda *_: None})()
    assert abilities_of(system).warnings == (
        f"the system's {name!r} is not used: did you mean {meant!r}?",
    )


def test_helpers_and_options_are_no_near_misses() -> None:
    class Mine:
        def __init__(self) -> None:
            self.threshold, self.release, self.version = 5, "1.2", "1.2"

        def settled(self) -> bool:
            return True

        def unsettled(self, topology: object) -> None:
            del topology

    abilities = abilities_of(Mine())
    assert (abilities.warnings, abilities.version) == ((), None)


def test_a_method_with_other_parameters_is_ignored() -> None:
    abilities = abilities_of(type("Mine", (), {"guarantee": lambda _: "strong"})())
    assert abilities.guarantee is None
    assert "takes (workload, topology)" in abilities.warnings[0]


def test_members_are_read_once_for_each_home() -> None:
    homes = []

    class Mine:
        home = None

        @property
        def mounts(self) -> tuple[str, ...]:
            homes.append(self.home)
            return ()

    system = Mine()
    for system.home in (None, None, "/opt", "/opt"):
        abilities_of(system)
    assert homes == [None, "/opt"]


def test_a_property_that_fails_is_named() -> None:
    with pytest.raises(ContractError, match="goals: ZeroDivisionError"):
        abilities_of(type("Mine", (), {"goals": property(lambda _: 1 / 0)})())


def test_a_system_that_uses_the_names_otherwise_runs(systems: Path) -> None:
    result = simulate(short(f"{systems}:Older"))
    assert result.status.value == "valid"
    for name in ("guarantee", "mounts", "settle_limit_s"):
        assert sum(f"'{name}' is ignored" in line for line in result.warnings) == 1


@pytest.mark.thorough(after=1)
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


def test_no_other_module_probes_a_system() -> None:
    source = (ROOT / "harness/core/system.py").read_text()
    protocols = "|".join(re.findall(r"@runtime_checkable\nclass (\w+)", source))
    probe = re.compile(rf"isinstance\([\w.]*system, \(?({protocols})\b")
    paths = [*ROOT.glob("harness/**/*.py"), *ROOT.glob("nemeses/**/*.py")]
    assert [path for path in paths if probe.search(path.read_text())] == []
