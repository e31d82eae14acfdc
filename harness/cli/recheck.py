"""Reruns the plan of a finding for a regression test, to see whether it still fails."""

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.cli.machine import enter_network, kind_of, prepare_machine
from splitbrain.cli.output import print_line
from splitbrain.core.errors import HarnessError
from splitbrain.core.findings import Symptom, Tally
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.preparation.prepare import prepare

if TYPE_CHECKING:
    from splitbrain.shrinking.recheck import Recheck


@dataclass(frozen=True, slots=True)
class RecheckRequest:
    """The arguments of `recheck`."""

    plan: Plan
    symptom: Symptom
    measured: Tally | None
    """How often the plan failed while it was being shrunk, such as in 3 of 10 runs; None if it was
    not shrunk. This decides how many runs must pass before the finding counts as gone."""
    store: Path
    time_limit_s: float | None
    workers: int

    def perform(self) -> Recheck:
        """Perform the runs in this process. Raises: HarnessError if the plan cannot be used."""
        plan = self.plan
        cluster_kind = kind_of(plan.cluster)
        # Tests of earlier releases have paths such as tests/../bin, and hosts have no `tests`.
        mounts = tuple(map(os.path.normpath, plan.mounts))
        plan = replace(plan, home=plan.home and os.path.normpath(plan.home), mounts=mounts)

        # Install and download first: in the cluster's private network that may be impossible.
        prepare_machine(cluster_kind, PlanOptions(cluster=plan.cluster), plan)
        enter_network(cluster_kind)
        from splitbrain.shrinking.excerpts import always_played  # noqa: PLC0415 - in that network
        from splitbrain.shrinking.recheck import recheck  # noqa: PLC0415

        # A hunt skips scenarios when time runs out, but a regression test must play all of them.
        plan = replace(plan, scenarios=tuple(map(always_played, plan.scenarios)))
        if plan.scenarios and not plan.plays_scenarios:
            advice = "name their kinds in `nemeses`, and give no `schedule`"
            raise HarnessError("the scenarios of this plan would not be played", advice=advice)
        prepare(plan)  # only to raise now if the plan names something that cannot be used
        return recheck(
            plan,
            self.symptom,
            self.measured,
            store=self.store,
            time_limit_s=self.time_limit_s,
            workers=self.workers,
            say=print_line,
        )
