"""Some runs of a hunt fill the system with data, within what it and its hosts have room for."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from splitbrain.core.errors import RemoteError
from splitbrain.core.scenario import AwaitWrites
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value_sizes.sizes import FACT, MIB
from splitbrain.engine.controller import fill_room
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.fault_kinds import prepare_without_faults
from splitbrain.search.planner.filling import can_fill
from splitbrain.search.planner.planner import Planner

SYSTEM = """
from splitbrain import DaemonSpec, System

class Library(System):
    functions, usual_nodes, recovery_bound_s = frozenset({"read", "write"}), 1, 5.0

    def __init__(self, *, value=1 << 20, fill=None):
        self.max_value_bytes, self.max_fill_bytes = value, fill

    def daemons(self, node, topology):
        return [DaemonSpec(name="library", argv=("/bin/true",), data_dirs=("/var/lib/library",))]

    def client(self, vocabulary, topology):
        return lambda: None
"""


@pytest.fixture
def hunt(tmp_path):
    """Return a function that plans the first runs of a two-minute hunt."""
    (file := tmp_path / "library.py").write_text(SYSTEM)

    def plans(runs=3, **options):
        given = PlanOptions(
            cluster="embedded", system=str(file), nemeses=("kill", "pause"), seed=0, options=options
        )
        planner = Planner([*make_base_plans(given, ("register",))], tmp_path, limit_s=120)
        return [planner.choose_plan(seed) for seed in range(runs)]

    return plans


def test_an_early_run_fills_the_store_in_peace_and_ends_with_a_crash(hunt):
    plans = hunt(8)
    assert [number for number, plan in enumerate(plans, 1) if plan.fill_bytes] == [3, 8]
    full, filling = plans[2], plans[7]
    assert full.fill_bytes > 400 * MIB
    assert isinstance(full.scenarios[0].steps[0], AwaitWrites)
    assert not isinstance(filling.scenarios[0].steps[0], AwaitWrites)
    assert full.scenarios[-1].when == filling.scenarios[-1].when == "last"


@pytest.mark.parametrize(
    ("options", "most"), [({"value": None}, 0), ({"fill": 0}, 0), ({"fill": 5 * MIB}, 5 * MIB)]
)
def test_a_system_limits_the_bytes(hunt, options, most):
    assert max(plan.fill_bytes for plan in hunt(**options)) == most


def test_an_attached_service_is_not_filled(hunt):
    usual = prepare_without_faults(hunt(1)[0])
    assert can_fill(usual)
    attached = Mock(is_attached=True, cluster_kind=usual.cluster.cluster_kind)
    assert not can_fill(replace(usual, cluster=attached))


def test_the_bytes_fit_the_fullest_disk_and_the_memory(hunt, monkeypatch):
    monkeypatch.setattr(fill_room, "free_memory", lambda: 4800 * MIB)
    planned = prepare_without_faults(hunt()[2])

    def answer(memory_mb, *disks_mb):
        disks = (f"/dev/vda 9999999 1 {free * 1024} 1% /my data" for free in disks_mb)
        lines = (f"MemAvailable: {memory_mb * 1024} kB", "Filesystem 1024-blocks", *disks)
        return Mock(stdout="\n".join(lines).encode())

    for answers, expected_mb in (
        ([answer(9000, 9000, 600)], 100),
        ([answer(600, 9000)], 50),
        ([answer(9000, 9000)], 400),
        ([answer(9000, 9000), answer(9000, 600)], 50),
        ([answer(9000)], 1),
        ([RemoteError("n1", "timed out")], 1),
    ):
        cluster = Mock(is_attached=False, cluster_kind=planned.cluster.cluster_kind)
        cluster.host().run.side_effect = answers
        specs = {f"n{number}": [] for number in range(len(answers))}
        fitted = fill_room.fit_values_to_hosts(replace(planned, cluster=cluster), specs)
        assert fitted.values.budget_bytes == fitted.facts[FACT]["budget_bytes"] == expected_mb * MIB
        assert recovery_bound_s({**fitted.facts, "recovery_bound_s": 5}) == 5 + expected_mb // 20


@pytest.mark.parametrize(("room_mb", "expected_mb"), [(900, 32), (10, 10), (0, 32)])
def test_an_ordinary_run_fits_a_small_disk_in_memory(hunt, monkeypatch, room_mb, expected_mb):
    """Embedded hosts share /dev/shm, which has 64 MB in a container."""
    monkeypatch.setattr(fill_room, "free_memory", lambda: 4800 * MIB)
    monkeypatch.setattr(fill_room, "measure_room_bytes", lambda *_: room_mb * MIB)
    planned = prepare_without_faults(hunt(1)[0])
    cluster = Mock(is_attached=False, cluster_kind=planned.cluster.cluster_kind)
    fitted = fill_room.fit_values_to_hosts(replace(planned, cluster=cluster), {"n1": []})
    assert fitted.values.budget_bytes == fitted.facts[FACT]["budget_bytes"] == expected_mb * MIB
    assert recovery_bound_s({**fitted.facts, "recovery_bound_s": 5}) == 5
