"""Hazelcast and `unique-ids` are written as the manual teaches, and work as a user's files too."""

import ast
import inspect
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from site_builder.api_reference import PAGE, public_names

from splitbrain import ConnectedClient, Load, System, Topology, UsageError, Workload, catalog
from splitbrain.catalog.options import workload_parameters
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.core.operation import REGISTER, SET
from splitbrain.core.plugin import implemented, members_of
from splitbrain.core.run import Plan
from splitbrain.generators import once, repeat, simulate
from splitbrain.runs.simulate import simulate as simulate_run
from splitbrain.system_under_test.databases.hazelcast import client, system
from splitbrain.user_code.adapter import warnings_of
from splitbrain.user_code.calls import is_users
from splitbrain.workloads import unique_ids
from splitbrain.workloads.keyed import KeyedWorkload, at_rate
from splitbrain.workloads.shared.adapter import WorkloadAdapter

TOPOLOGY = Topology(addresses={"n1": "127.0.0.1"})
LOAD = Load(seed=5, nodes=("n1", "n2"), concurrency=4, time_limit_s=0.5)


@pytest.mark.parametrize("module", [system, client, unique_ids])
def test_only_public_names_are_imported(module):
    own_parts = (client.__name__, "splitbrain.checkers.data_types")
    imported = {
        (node.module, alias.name)
        for node in ast.walk(ast.parse(inspect.getsource(module)))
        if isinstance(node, ast.ImportFrom)
        and node.module.startswith("splitbrain")
        and node.module not in own_parts
        for alias in node.names
    }
    assert imported
    assert imported - {*public_names(PAGE.read_text())} == set()


@pytest.mark.parametrize("options", [{}, {"cp": True}])
def test_a_copy_of_the_database_passes_the_checks_of_a_users_system(tmp_path: Path, options):
    file = tmp_path / "my_grid.py"
    statements = ast.parse(inspect.getsource(system)).body
    left_out = ("__future__", client.__name__)
    rest = [ast.unparse(it) for it in statements if getattr(it, "module", None) not in left_out]
    file.write_text("\n".join([inspect.getsource(client), *rest]))
    copy = catalog.system(f"{file}:Hazelcast", options, seed=0)
    built_in = catalog.system("hazelcast", options, seed=0)

    assert is_users(copy)
    assert warnings_of(copy) == ()
    for name, member in members_of(System).items():
        theirs, ours = getattr(copy, name), getattr(built_in, name)
        if member.parameters is not None:
            assert bool(implemented(theirs)) == bool(implemented(ours)), name
        elif name not in ("client_class", "releases"):
            assert theirs == ours, name
    created = copy.client(REGISTER, TOPOLOGY)()
    assert isinstance(created, ConnectedClient)
    assert type(created).__name__ == ("CpClient" if options else "Client")


def test_a_subclass_of_the_database_may_add_options_and_replace_the_client():
    class MyClient(client.Client):
        pass

    @dataclass(kw_only=True, eq=False)
    class Mine(system.Hazelcast):
        backups: int = 1
        client_class = MyClient

    mine = SystemAdapter(Mine(backups=2), "mine.py")
    assert warnings_of(mine) == ()
    assert type(mine.client(REGISTER, TOPOLOGY)()) is MyClient
    assert mine.client(SET, TOPOLOGY) is client.Sets
    with pytest.raises(UsageError, match="the option backups must be a whole number"):
        Mine(backups="x")


@pytest.mark.parametrize(
    ("adapter", "parent", "hook", "meant"),
    [
        (SystemAdapter, system.Hazelcast, "clients", "client"),
        (SystemAdapter, system.Hazelcast, "client_options", "client"),
        (SystemAdapter, system.Hazelcast, "weaker_levels", "guarantee"),
        (WorkloadAdapter, unique_ids.UniqueIds, "operations", "main"),
        (WorkloadAdapter, unique_ids.UniqueIds, "judges", "checkers"),
    ],
)
def test_a_hook_that_only_other_built_ins_have_gets_a_warning(adapter, parent, hook, meant):
    mine = type("Mine", (parent,), {hook: lambda self: None})
    (warning,) = warnings_of(adapter(mine(), "mine.py"))
    assert f"{hook!r} is not used: did you mean {meant!r}?" in warning


@pytest.mark.thorough
def test_a_copy_of_the_workload_gives_the_same_run(tmp_path: Path):
    file = tmp_path / "my_ids.py"
    file.write_text(inspect.getsource(unique_ids))
    name = f"{file}:UniqueIds"
    assert unique_ids.UniqueIds.__bases__ == (Workload,)
    assert is_users(catalog.workload(name))
    assert warnings_of(catalog.workload(name)) == ()
    assert [it.name for it in workload_parameters(name)] == ["timestamps"]

    plan = Plan(system="raft", workload="unique-ids", node_count=3, time_limit_s=2, rate_hz=30)
    ours, theirs = simulate_run(plan), simulate_run(replace(plan, workload=name))
    assert ours
    assert theirs
    assert [*ours.evidence.history] == [*theirs.evidence.history]


def test_a_subclass_of_the_workload_may_replace_process():
    class Mine(unique_ids.UniqueIds):
        async def process(self, client):
            await client.call("generate", "mine")

    mine = WorkloadAdapter(Mine(), "mine.py")
    assert warnings_of(mine) == ()
    assert {it.key for it in simulate(mine.main(LOAD), workers=4).operations} == {"mine"}


@pytest.mark.parametrize("change", [{}, {"contended": False}, {"rate_hz": 50}])
def test_a_seed_gives_the_operations_of_earlier_releases(change):
    class Released(KeyedWorkload):
        name, parameters = "unique-ids", unique_ids.UniqueIdsParameters

        def operations(self, load, parameters, rng):
            return at_rate(repeat(once("generate")), load, rng)

    now, released = (
        simulate(workload.main(replace(LOAD, **change)), workers=4).operations
        for workload in (unique_ids.UniqueIds(), Released())
    )
    assert len(now) > 10
    assert now == released
