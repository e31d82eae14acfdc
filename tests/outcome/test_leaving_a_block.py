"""Whether a run gets its final phase, and what its block raises, by how the test leaves it."""

import signal

import pytest
from fake_runs import BAD

from splitbrain.core.errors import StepError, WaitTimeoutError
from splitbrain.core.scenario import Sleep
from splitbrain.core.script import BeginTest, Checkpoint, End, SourceLine
from splitbrain.core.verdict import unknown
from splitbrain.pytest_plugin.steps.connection import RunEndedError

LINE = SourceLine("test_it.py", 1, "def test_it(cluster):")


def interrupt_a_step(cluster, monkeypatch):
    def interrupt(_answer):
        raise TimeoutError

    monkeypatch.setattr(cluster._connection, "_await_answer", interrupt)
    cluster.sleep(1)


@pytest.mark.parametrize(
    ("error", "has_final_phase"),
    [(KeyError, True), (SystemExit, False), (pytest.exit.Exception, False)],
)
def test_only_an_exit_spares_a_failed_test_its_final_phase(runner, runs, error, has_final_phase):
    with pytest.raises(error), runner.start():
        raise error
    assert bool(runs[0].list_steps(End)) is has_final_phase


def test_a_time_limit_stops_the_run_at_once(runner, runs):
    def expire(*_):
        raise TimeoutError

    earlier = signal.signal(signal.SIGUSR1, expire)
    try:
        with pytest.raises(TimeoutError), runner.start():
            signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, earlier)
    assert runs[0].steps == []


def test_an_interrupted_step_stops_the_run_even_if_the_test_goes_on(runner, runs, monkeypatch):
    block = runner.start()
    with block as cluster:
        with pytest.raises(TimeoutError):
            interrupt_a_step(cluster, monkeypatch)
        assert block.check_test(LINE, allows_stopped=False).suspicion == "a step was interrupted"
    assert (runs[0].is_over, runs[0].list_steps(End)) == (True, [])


@pytest.mark.thorough
@pytest.mark.parametrize("step", [Sleep, End])
def test_a_run_that_ends_early_fails_its_test_with_its_own_reason(runner, runs, step):
    runs.verdict = unknown("the disk is full")
    with pytest.raises(AssertionError, match="the disk is full"), runner.start() as cluster:  # noqa: PT012
        runs[0].ending = (step,)
        cluster.sleep(1)


def test_a_test_never_passes_if_its_run_has_ended_before_its_steps(runner, runs):
    with pytest.raises(RunEndedError), runner.start() as cluster:  # noqa: PT012
        runs[0].ending = (Sleep,)
        cluster.sleep(1)


def test_a_timeout_is_excused_only_by_anomalies_that_are_expected_and_found(runner):
    with pytest.raises(WaitTimeoutError) as raised, runner.start(expect="stale-read"):
        raise WaitTimeoutError("too late")
    assert not any("the run is" in note for note in raised.value.__notes__)


def test_an_anomaly_that_replaces_an_error_names_it_and_what_was_expected(runner, runs):
    runs.verdict = BAD
    with pytest.raises(AssertionError) as raised, runner.start(expect=["lost-wirte"]):
        raise StepError("no leader")
    left, expected = raised.value.__notes__
    assert left.startswith("the block was left at test_leaving_a_block.py:")
    assert left.endswith("no leader")
    assert expected == "expected lost-wirte (did you mean lost-write?)"


def test_a_shared_block_that_a_test_has_ended_hides_no_error_of_its_fixture(runner):
    block = runner.start()
    with pytest.raises(KeyError), block:  # noqa: PT012
        block.end_sharing("test_it", None)
        raise KeyError
    assert block.was_ended_by_test


def test_a_shared_block_leaves_a_run_that_has_gone_wrong_to_the_checkpoint(runner, runs):
    block = runner.start()
    with block:
        runs[0].failing = (Checkpoint,)
        block.heal_for_teardown(LINE)
        runs[0].ending = (BeginTest,)
        block.begin_test("it", LINE, is_used=True)
        assert block.check_test(LINE, allows_stopped=True).suspicion


def test_nothing_is_healed_for_a_teardown_after_the_final_phase(runner, runs):
    block = runner.start()
    with block as cluster:
        cluster.finish()
        block.heal_for_teardown(LINE)
    assert runs[0].list_steps(Checkpoint) == []


def test_a_block_may_be_entered_again_for_another_run(runner, runs):
    block = runner.start()
    for _ in range(2):
        with block:
            assert block.result is None
    assert (len(runs), runner.unfinished.unentered_blocks) == (2, [])
