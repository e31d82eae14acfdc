"""An attached service is unfit for another run if some part of it does not serve at the end."""

from dataclasses import replace

import pytest
from sickly_store import BOUND_S, sickly_plan

from splitbrain.runs.hosts.attached_service import detect_unfit_service
from splitbrain.runs.simulate import simulate


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("illness", "for_s", "is_unfit"),
    [
        *((it, 1000.0, True) for it in ("down", "read-only", "one-down", "one-read-only")),
        ("bad-pages", 1000.0, True),
        ("down", BOUND_S + 1, False),
    ],
)
def test_only_an_outage_that_has_not_ended_makes_it_unfit(illness, for_s, is_unfit):
    plan = sickly_plan(illness, for_s, time_limit_s=7.0, parameters={"ops_per_key": 10})
    run = simulate(plan)
    assert run.verdicts["recovery"].anomalies
    attached = replace(run, plan=replace(plan, cluster_options={"attach": True}))
    assert (detect_unfit_service(attached) is not None) == is_unfit
