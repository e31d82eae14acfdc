"""The work of judging and reporting a test grows in step with its faults, blocks and pauses."""

import cProfile
import pstats

import pytest
from timed_runs import fault, ns, op, timed_run

from splitbrain import Objectives
from splitbrain.checkers.every_run.availability import Availability
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.script import TRANSCRIPT, RequiredBlock, SourceLine, Transcript
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.impact import describe_worst_fault, list_impact_rows


def count_calls(rounds):
    """Return how many functions are called for so many partitions, each in a block of its own."""
    objectives = Objectives(max_failed=0, max_outage_s=0.4, f="read")
    line = SourceLine("test_it.py", 1, "")
    transcript = Transcript(
        blocks=[RequiredBlock(objectives, line, ns(at), ns(at + 0.6)) for at in range(rounds)],
        pauses_ns=[(ns(at + 0.7), ns(at + 0.9)) for at in range(rounds)],
    )
    evidence = timed_run(
        [op(at + tick / 10) for at in range(rounds) for tick in range(6)],
        [fault("partition", at + 0.1, at + 0.4) for at in range(rounds)],
        {"main": 0, "heal": rounds},
        facts={TRANSCRIPT: transcript.to_value()},
    )

    with cProfile.Profile() as profile:
        assert Availability().check(evidence).valid
        impacts = measure_impact(evidence)
        list_impact_rows(impacts, UNICODE)
        describe_worst_fault(impacts, UNICODE)
    return pstats.Stats(profile).total_calls


@pytest.mark.thorough
def test_five_times_the_blocks_take_five_times_the_work():
    count_calls(1)  # imports and caches
    assert count_calls(50) < 5.5 * count_calls(10)
