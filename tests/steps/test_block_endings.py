"""What leaving a block raises, for a run that takes each step and has a given result."""

from contextlib import closing, nullcontext, suppress
from unittest.mock import MagicMock, Mock

import pytest

from splitbrain import WaitTimeoutError
from splitbrain.core.rules import Rule
from splitbrain.core.script import Answer, ClusterDescription, End, Script
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.script.live_test import LiveTest
from splitbrain.pytest_plugin.steps.block import Block

CLUSTER = ClusterDescription(nodes=("n1",), client_nodes=(), roles={}, recovery_bound_s=1, pace=1)


def make_block(result, expected=(), steps=None):
    def run(folder):
        with closing(LiveTest(folder)) as test, suppress(EOFError):
            test.begin(CLUSTER)
            while True:
                call = test.next_call(None)
                taken.append(call.step)
                test.answer(Answer(call=call.id))
                if isinstance(call.step, End):
                    break
        if isinstance(result, Exception):
            raise result
        return result

    taken = [] if steps is None else steps
    unfinished = Mock(unentered_blocks=[], open_blocks=[])
    return Block(Script(test="it"), run, expected, unfinished, Mock())


def make_result(*anomalies, status=Status.INVALID, rules=()):
    run = MagicMock(rules=[Mock(rule=str(rule)) for rule in rules])
    return Mock(anomalies=anomalies, valid=False, status=status, explanation="bad", result=run)


def test_only_an_expected_name_that_seems_misspelt_is_noted_at_the_tests_error():
    block = make_block(make_result("stale-read"), ["lost-write", "stale-raed", "qqq"])
    with pytest.raises(AssertionError, match="mine") as raised, block:
        raise AssertionError("mine")
    assert raised.value.__notes__ == [
        "expected stale-raed (did you mean stale-read?)",
        "\nthe run is bad",
    ]
    assert block.raised_verdict is raised.value


@pytest.mark.parametrize(
    ("error", "expected", "raised"),
    [
        (WaitTimeoutError, ["stale-read"], None),
        (KeyError, ["stale-read"], KeyError),
        (WaitTimeoutError, ["stale-read", "lost-write"], AssertionError),
        (KeyError, [], AssertionError),
        (KeyboardInterrupt, [], KeyboardInterrupt),
    ],
)
def test_an_anomaly_replaces_the_tests_error_unless_it_is_expected(error, expected, raised):
    steps = []
    block = make_block(make_result("stale-read"), expected, steps)
    with pytest.raises(raised) if raised else nullcontext(), block:
        raise error("it")
    assert (block.raised_verdict is None) is (expected == ["stale-read"])
    assert len(steps) == (error is not KeyboardInterrupt)  # an interrupted run has no final phase


def test_a_failure_of_the_harness_is_noted_at_the_tests_error():
    block = make_block(OSError("no space"))
    with pytest.raises(KeyError) as raised, block:
        raise KeyError
    assert raised.value.__notes__ == ["the run failed too: no space"]
    assert (block.result, block.rules) == (None, ())


@pytest.mark.parametrize(
    ("status", "rule", "is_too_little"),
    [
        (Status.UNKNOWN, Rule.TOO_LITTLE_LOAD, True),
        (Status.UNKNOWN, Rule.PROBABLE_MISTAKE, False),
        (Status.INVALID, Rule.TOO_LITTLE_LOAD, False),
    ],
)
def test_a_sweep_can_tell_a_run_that_has_only_tested_too_little(status, rule, is_too_little):
    block = make_block(make_result(status=status, rules=[rule]))
    with pytest.raises(AssertionError, match="bad") as raised, block:
        pass
    assert block.is_complaint_of_too_little(raised.value) is is_too_little
    assert not block.is_complaint_of_too_little(AssertionError("bad"))
