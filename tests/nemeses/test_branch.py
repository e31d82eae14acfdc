"""Branches: what they need, and the faults that follow one."""

from typing import Any, cast

import pytest

from splitbrain import catalog
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import After, At, ClusterView, Fault, Schedule, parse_fault_reference
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import DRAWINGS, Plan
from splitbrain.nemeses.restarts.branch import Branch
from splitbrain.runs.emulator.emulated import list_plans_of_saved_states
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.run_faults import draw_faults_after_branch

RARE = Fault(id="rare", kind="branch", start=At(1.0), params={"seed": 3})


class Machine:
    """Continues with seed 7."""

    def branch(self) -> int:
        return 7


def bed_with(branches: Machine | None) -> Testbed:
    unused = cast("Any", None)
    return Testbed(nodes=("n1",), host=unused, daemons=unused, branches=branches)


def test_a_branch_needs_an_emulated_machine():
    nemesis = Branch()
    assert "--cluster replay" in str(nemesis.unavailable(bed_with(None)))
    assert nemesis.unavailable(bed_with(Machine())) is None
    resolved = nemesis.resolve(RARE, ClusterView(nodes=("n1",), primaries=(), rng=Keyed.of(1)))
    assert nemesis.inject(bed_with(Machine()), resolved).proof == {"seed": 7}
    with pytest.raises(HarnessError, match="--cluster replay"):
        nemesis.inject(bed_with(None), resolved)


@pytest.mark.parametrize("drawing", DRAWINGS)
def test_the_faults_after_a_branch_start_later_and_have_names_of_their_own(drawing: str):
    plan = Plan(
        system="raft", workload="register", nemeses=("network", "kill"), time_limit_s=60, seed=5
    )
    plan = Plan(**{**{name: getattr(plan, name) for name in plan.__slots__}, "drawing": drawing})
    experiment = prepare(plan).experiment
    ours = {**experiment.nemeses, "branch": Branch()}
    later = draw_faults_after_branch(
        plan, experiment.system, experiment.cluster, ours, passed_s=20.0
    )
    assert {fault.kind for fault in later} <= {"partition", "packets", "kill"}
    ids = {fault.id for fault in later}
    assert ids
    assert all(name.startswith("later-") for name in ids)
    assert {one.fault for fault in later if (one := parse_fault_reference(fault.target))} <= ids
    for fault in later:
        if isinstance(fault.start, At):
            assert 20.0 <= fault.start.s <= 60.0
        elif isinstance(fault.start, After):
            assert fault.start.fault in ids
        else:
            assert fault.start.after in ids


def test_a_state_is_saved_when_the_system_is_set_up_and_at_the_branch():
    plan = Plan(system="redis", workload="set", seed=9, schedule=Schedule((RARE,)))
    up, branch = list_plans_of_saved_states(plan, plan.kinds())
    assert (up.seed, up.schedule) == (0, Schedule(()))
    assert (branch.seed, branch.schedule) == (3, plan.schedule)
    again = Fault(id="again", kind="branch", start=At(2.0))
    plan = Plan(system="redis", workload="set", schedule=Schedule((RARE, again)))
    with pytest.raises(UsageError, match="one branch"):
        list_plans_of_saved_states(plan, plan.kinds())


def test_it_is_never_drawn():
    assert "branch" not in catalog.expanded(("all",))[0]
