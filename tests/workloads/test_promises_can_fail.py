"""No workload, at any level, passes a store that loses data, stays diverged or invents values."""

from typing import get_args, get_type_hints

import broken_stores
import pytest
from broken_stores import DEFECTS, LOAD_S
from racy_server import DATA_TYPES

from splitbrain import catalog
from splitbrain.checkers.data_types.queue import Queue
from splitbrain.checkers.transactions.levels import LEVELS, REGISTER_LEVELS
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import found_anomalies
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.simulate import simulate

LEVELS_OF_CHECKERS = {
    "list-append": LEVELS,
    "txn-list-append": LEVELS,
    "txn-rw-register": REGISTER_LEVELS,
    "queue": [model for model in Queue.choices["model"] if model],
    "mutex": ("fenced", "exclusive", "lease"),
}
WITHOUT_EFFECT = {
    # An echo depends on no stored data.
    "echo": DEFECTS.keys() - {"invents-values"},
    "ping-chains": DEFECTS.keys() - {"invents-values"},
    # These have no reads that a replica could answer.
    "unique-ids": {"stops-replicating"},
    "queue": {"stops-replicating"},
    # Nor has a lock, which also returns no values.
    "mutex": {"stops-replicating", "invents-values"},
}
"""The defects that change no answer of a workload."""


def list_levels(name: str) -> list[str | None]:
    workload = catalog.workload(name)
    if workload.level_parameter is None:
        return [None]
    level_type = get_type_hints(workload.parameters)[workload.level_parameter]
    levels = LEVELS_OF_CHECKERS.get(name, get_args(level_type))
    assert levels
    return list(levels)


def run(workload: str, level: str | None, defect: str, weakness: str = "") -> RunResult:
    parameters = {}
    if level is not None:
        parameters[catalog.workload(workload).level_parameter] = level
    if workload == "deletions":  # with few keys, all may have been deleted anyway
        parameters["ops_per_key"] = 20
    if workload == "mutex":  # a lost lock shows only while others still ask for it
        parameters |= {"held_ms": 30, "ops_per_key": 1000}
    options = PlanOptions(
        cluster="sim",
        system=f"{broken_stores.__file__}:BrokenStore",
        options={"workload": workload, "defect": defect, "weakness": weakness},
        workload=workload,
        parameters=parameters,
        node_count=3,
        nemeses=(),
        time_limit_s=LOAD_S,
        rate_hz=75,
        seed=2,
    )
    return simulate(make_plan(options))


def describe_verdict(result: RunResult) -> str:
    """Return "invalid" only if the data is accused, and not just the service."""
    checkers = {checker for checker, _ in found_anomalies(result.verdicts)}
    if checkers and checkers <= {"logs", "recovery"}:
        return "unavailable"
    return str(result.status)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("workload", "level"), [(name, level) for name in DATA_TYPES for level in list_levels(name)]
)
def test_only_the_correct_store_is_valid(workload, level):
    defects = DEFECTS.keys() - WITHOUT_EFFECT.get(workload, set())
    expected = {"none": "valid", **dict.fromkeys(sorted(defects), "invalid")}
    verdicts = {defect: describe_verdict(run(workload, level, defect)) for defect in expected}
    assert verdicts == expected


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("workload", "level"),
    [
        ("register", "linearizable-writes"),
        ("set", "eventual"),
        ("counter", "eventual"),
        ("cart", None),
        ("list-append", "serializable"),
        ("long-fork", None),
    ],
)
def test_a_replica_may_catch_up_within_the_bound(workload, level):
    assert describe_verdict(run(workload, level, "catches-up")) == "valid"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("workload", "level"), [("register", "linearizable-writes"), ("long-fork", None)]
)
@pytest.mark.parametrize(
    ("defect", "weakness"), [("stores-nothing", "keeps_writes"), ("stops-replicating", "mends")]
)
def test_the_report_names_a_declared_weakness(workload, level, defect, weakness):
    result = run(workload, level, defect, weakness)
    assert result.valid
    assert any(f'its fact "{weakness}"' in warning for warning in result.warnings)
