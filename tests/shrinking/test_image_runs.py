"""A run on a crash image has its fault in a step of its own."""

from splitbrain.core.crash_states import JudgeRecovery, Layout, Recover, RestoreImage
from splitbrain.core.run import Plan
from splitbrain.core.script import Call, End, Script, SourceLine
from splitbrain.shrinking.excerpts import without_faults


def test_the_run_without_faults_does_not_start_on_the_image():
    restore = RestoreImage(crash="a kill", is_power_cut=False, images={}, layout=Layout())
    steps = (restore, Recover(), JudgeRecovery(), End())
    calls = tuple(Call(step, SourceLine("sweep", 1, "")) for step in steps)
    plan = Plan(system="raft", workload="none", script=Script(test="test_it", calls=calls))
    assert [call.step for call in without_faults(plan).script.calls] == [End()]
