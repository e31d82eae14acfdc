"""What the witness makes of a test's rounds, on a cluster that is only a mock."""

from dataclasses import replace
from unittest.mock import MagicMock, Mock

import pytest

from splitbrain.core.errors import StepError
from splitbrain.core.script import CheckpointResult
from splitbrain.engine.store.sweep_file import Outcome
from splitbrain.pytest_plugin.steps.attempt import Attempt
from splitbrain.pytest_plugin.sweeping.served import _read_statement
from splitbrain.pytest_plugin.sweeping.witness import Witness
from splitbrain.search.sweep.job import Job
from splitbrain.search.sweep.kind import Hit, Probe

AT_TEST = Hit(breaks_test_connection=True, at_ns=1)
AT_NODE = Hit(breaks_test_connection=False, at_ns=1, is_at_node=True)
KILL = replace(AT_TEST, is_at_node=True)
ANSWERED = replace(AT_TEST, has_reply_since=True)
RESET = ConnectionResetError(104, "reset")
WRONG = AssertionError("assert 2 == 1")


def follow(hit, *, within=None, after=None, teardown=None, again=None, checkpoint=None, **job):
    """Return the result of a try, and how often the test has run.

    within, after, teardown, again: what the test raises within its `attempt` block, after it or
    without one, in its teardown, and in its second round.
    checkpoint: lets the try keep its cluster. If it does so, the count is followed by "kept".
    """
    probe = Probe()
    probe.find_hit = lambda _cluster: hit
    usual = {"has_fault": True, "runs_again": True, "keeps": checkpoint is not None}
    witness = Witness(Job(probe, patience_s=1, **usual | job))
    block = MagicMock(raised_verdict=None, result=Mock(result=Mock(path="run", failure=None)))
    block.__exit__.return_value = block.has_stopped_nodes = False
    block.step_count, block.check_test.return_value = 9, checkpoint

    def run_test(within, after):
        witness.begin_call()
        try:
            with witness.provide_block(None, lambda _probe: block):
                if witness.job.has_attempt:
                    with Attempt(witness, ()):
                        throw(within)
                throw(after)
        except Exception as error:  # noqa: BLE001 - as pytest does
            witness.end_call()
            witness.note_error(error)
        witness.end_call()

    run_test(within, after)
    if teardown is not None:
        witness.note_error(teardown, is_late=True)
    if has_two := witness.begin_second_round():
        run_test(None, again)
    if (testimony := witness.keep()) is not None:
        block.__exit__.assert_not_called()
        return testimony.result, 1 + has_two, "kept"
    witness.release()
    assert (block.__enter__.call_count, block.__exit__.call_count) == (1, 1)
    return witness.testify().result, 1 + has_two


def throw(error):
    if error is not None:
        raise error


@pytest.mark.parametrize(
    ("hit", "test", "outcome", "rounds"),
    [
        (AT_TEST, {}, Outcome.SURVIVED, 1),
        (None, {}, Outcome.NOT_REACHED, 1),
        (None, {"after": RESET}, Outcome.UNKNOWN, 1),
        (None, {"has_fault": False}, Outcome.SURVIVED, 2),
        (None, {"has_fault": False, "again": WRONG}, Outcome.FAILED, 2),
        (AT_TEST, {"after": RESET}, Outcome.GAVE_UP, 2),
        (AT_TEST, {"after": RESET, "again": RESET}, Outcome.FAILED, 2),
        (AT_TEST, {"after": RESET, "runs_again": False}, Outcome.UNKNOWN, 1),
        (AT_TEST, {"after": EOFError()}, Outcome.GAVE_UP, 2),
        (ANSWERED, {"after": EOFError()}, Outcome.FAILED, 1),
        (AT_TEST, {"teardown": RESET, "runs_again": False}, Outcome.GAVE_UP, 1),
        (AT_TEST, {"teardown": WRONG}, Outcome.FAILED, 1),
        (AT_TEST, {"after": RESET, "teardown": RESET, "runs_again": False}, Outcome.UNKNOWN, 1),
        (AT_NODE, {}, Outcome.SURVIVED, 2),
        (AT_NODE, {"again": TimeoutError()}, Outcome.FAILED, 2),
        (AT_NODE, {"after": RESET}, Outcome.FAILED, 1),
        (KILL, {"after": StepError("migrate: exit status 137")}, Outcome.GAVE_UP, 2),
        (KILL, {"after": StepError("migrate: exit status 1")}, Outcome.FAILED, 1),
        (AT_NODE, {"after": StepError("migrate: exit status 137")}, Outcome.FAILED, 1),
        (AT_TEST, {"after": StepError("migrate: exit status 137")}, Outcome.FAILED, 1),
    ],
)
def test_a_test_without_an_attempt(hit, test, outcome, rounds):
    result, count = follow(hit, **test)
    assert (result.outcome, count) == (outcome, rounds)


@pytest.mark.parametrize(
    ("test", "outcome", "rounds"),
    [
        ({"within": RESET}, Outcome.GAVE_UP, 2),
        ({"within": RESET, "runs_again": False}, Outcome.GAVE_UP, 1),
        ({"within": RESET, "teardown": RESET}, Outcome.GAVE_UP, 2),
        ({"within": RESET, "after": RESET}, Outcome.UNKNOWN, 1),
        ({"after": RESET}, Outcome.UNKNOWN, 1),
        ({"within": RESET, "after": WRONG}, Outcome.FAILED, 1),
        ({"within": KeyError()}, Outcome.FAILED, 1),
    ],
)
def test_a_test_with_an_attempt(test, outcome, rounds):
    result, count = follow(AT_TEST, has_attempt=True, **test)
    assert (result.outcome, count) == (outcome, rounds)


@pytest.mark.parametrize(
    ("hit", "test", "checkpoint", "expected"),
    [
        (AT_TEST, {}, {}, [Outcome.SURVIVED, 1, "kept"]),
        (AT_NODE, {}, {}, [Outcome.SURVIVED, 2, "kept"]),
        (AT_TEST, {"after": RESET}, {}, [Outcome.GAVE_UP, 2, "kept"]),
        (None, {}, {}, [Outcome.NOT_REACHED, 1]),
        (AT_TEST, {"after": WRONG}, {}, [Outcome.FAILED, 1]),
        (AT_TEST, {"teardown": WRONG}, {}, [Outcome.FAILED, 1]),
        (AT_NODE, {"again": WRONG}, {}, [Outcome.FAILED, 2]),
        (AT_TEST, {}, {"suspicion": "a daemon has exited"}, [Outcome.SURVIVED, 1]),
        (AT_TEST, {}, {"doubts": {"stats": "too few reads"}}, [Outcome.SURVIVED, 1]),
        (AT_TEST, {}, {"healed": ["partition-1"]}, [Outcome.SURVIVED, 1]),
    ],
)
def test_only_a_try_that_has_passed_without_any_doubt_keeps_its_cluster(
    hit, test, checkpoint, expected
):
    result, *rest = follow(hit, checkpoint=CheckpointResult(**checkpoint), **test)
    assert [result.outcome, *rest] == expected


def test_a_fault_of_the_test_that_misses_after_that_of_the_sweep_accuses_nobody():
    missed = StepError("message-1 did not take hold")
    assert follow(AT_NODE, after=missed)[0].outcome is Outcome.FAILED
    missed.is_missed_fault = True
    result, _ = follow(AT_NODE, after=missed)
    assert (result.outcome, result.is_final) == (Outcome.UNKNOWN, True)


def test_a_statement_is_read_whole_and_without_its_formatting(tmp_path):
    file = tmp_path / "test_it.py"
    file.write_text(
        "def test():\n    assert (  # why\n        paid\n        == 1\n    )\n    pay()\n"
    )
    statements = [_read_statement(str(file), line) for line in (2, 4, 6, 99)]
    assert statements == ["assert paid == 1", "assert paid == 1", "pay()", ""]
