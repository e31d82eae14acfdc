"""Members in the simulator: correct ones stay clean, and each planted bug is found."""

from dataclasses import replace
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.membership.system import MembershipSystem

PLAN = Plan(
    system="membership",
    workload="membership",
    cluster="sim",
    node_count=5,
    time_limit_s=8.0,
    rate_hz=30.0,
)
BUGS = [bug.name for bug in catalog.bugs() if bug.system == "membership"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "nemeses",
    [
        "partition",
        "kill",
        "pause",
        "packets",
        pytest.param("partition,kill", marks=pytest.mark.thorough),
    ],
)
def test_correct_members_are_valid_under_faults(nemeses: str) -> None:
    result = simulate(replace(PLAN, nemeses=tuple(nemeses.split(",")), seed=1))
    assert result.valid, result.verdicts
    thresholds = result.verdicts["membership"].stats["thresholds"]
    assert isinstance(thresholds, dict)
    assert len(thresholds) > 5


@pytest.mark.thorough
@pytest.mark.slow("CI has each bug and its control with another seed", but=BUGS[:2])
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found_and_only_where_it_is_planted(name: str) -> None:
    bug = catalog.bug(name)
    plan = catalog.plan_of_bug(bug, seed=1, cluster="sim")
    found = simulate(plan).verdicts[bug.checker]
    assert bug.anomaly in {anomaly.name for anomaly in found.anomalies}
    options = {option: value for option, value in plan.options.items() if option != "bugs"}
    correct = simulate(replace(plan, options=options, bug=None))
    assert correct.status is Status.VALID, correct.verdicts


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"bugs": ["x"]}, "membership has no bug 'x'; there are equal-revival, "),
        ({"speed": 5}, "membership has no option 'speed'"),
        ({"phi_threshold": 0}, "phi_threshold must be a number above 0"),
        ({"heartbeat_ms": "fast"}, "heartbeat_ms must be an integer"),
        ({"helpers": {1}}, "cannot be encoded as JSON"),
    ],
)
def test_invalid_options_are_one_line_errors(options: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError) as raised:
        MembershipSystem(**options)
    assert message in str(raised.value)
    assert "\n" not in str(raised.value)


def test_other_workloads_are_refused() -> None:
    with pytest.raises(UsageError, match="the system 'membership' has join, leave, update, view"):
        simulate(replace(PLAN, workload="register"))
