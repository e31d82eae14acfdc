"""A load continues exactly where it was cut off."""

from unittest.mock import Mock

from splitbrain.core.generator import Context, Invocation
from splitbrain.engine.controller.clients.event_interpreter import UnfinishedPhase
from splitbrain.engine.controller.final.prober import Prober
from splitbrain.engine.controller.final.resumed_load import ResumedLoad
from splitbrain.generators import once


def test_an_operation_that_was_taken_for_later_comes_first_and_keeps_its_time():
    left = UnfinishedPhase(
        once("acquire"), began_ns=100, unsent={0: Invocation("release", at_ns=70)}
    )
    load = ResumedLoad(left)
    load.begin(10, now_ns=150, is_hurried=False)
    steps = [load.step(Context(0, 0, 0, 1, 0))[0] for _ in range(3)]
    assert steps == [Invocation("release", at_ns=20), Invocation("acquire"), None]
    assert load.is_exhausted


def test_a_load_that_has_run_out_of_operations_is_not_resumed_again():
    workers = Mock(unfinished=UnfinishedPhase(once("write"), began_ns=0), count_outcomes=dict)
    experiment = Mock(workload=Mock(can_resume=True))

    def take_one_step(load, _limit_s):
        load.step(Context(0, 0, 0, 1, 0))

    prober = Prober(experiment, Mock(nodes=("n1",), concurrency=1), workers, take_one_step, int)
    prober.resume_load(10, 1.0, is_hurried=False)
    assert prober.can_resume
    prober.resume_load(10, 1.0, is_hurried=False)
    assert not prober.can_resume
