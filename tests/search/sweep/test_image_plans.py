"""Images are screened and tried as plain runs, without a test."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from swept_notebook import Notebook

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Monitor
from splitbrain.core.verdict import Status
from splitbrain.runs.execute import execute
from splitbrain.search.sweep.file_points import survey_files
from splitbrain.search.sweep.image_plans import plan_screening, plan_trial, read_recoveries

pytestmark = pytest.mark.embedded


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_only_a_power_cut_loses_what_was_not_synced(splitbrain, tmp_path):
    def run(plan):
        return execute(plan, store=tmp_path, monitor=Mock(Monitor))

    with splitbrain.start(system=Notebook, options={"bug": "no-sync"}, load=False) as cluster:
        assert cluster.client().write("a", 1)
    plan = replace(cluster.result.result.plan, records_files=True)
    survey = survey_files(run(plan).path)
    kill, power_cut = (survey.all_crashes[f"{crash}@end"] for crash in ("kill", "data-lost"))

    screened = read_recoveries(run(plan_screening(survey, [kill, power_cut, kill], patience_s=30)))
    assert [it.trouble is None for it in screened] == [True, False, True]

    trial = run(plan_trial(survey, power_cut))
    assert trial.status is Status.INVALID
    assert fault_lives(trial.evidence.faults)[0].hit(Effect.LOSES_UNSYNCED)
