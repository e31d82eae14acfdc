"""`cluster.finish()` has the run judged up to there, and leaves the cluster to the test."""

import pytest

from splitbrain import GuardWarning, WaitTimeoutError


def read_stale_value(cluster):
    """Provoke the bug `stale-read`, and return what the deposed leader answers."""
    old = cluster.leader()
    assert cluster.client(old).write("k", 1)
    with cluster.partition(old):
        assert cluster.client(cluster.wait_for_leader(other_than=old)).write("k", 2)
        return cluster.client(old).read("k").result


@pytest.mark.thorough
def test_an_anomaly_before_finish_counts(start):
    with start(bug="stale-read", load=False, expect="stale-read") as cluster:
        assert read_stale_value(cluster) == 1
        cluster.finish()
        cluster.kill("n1").heal()


@pytest.mark.thorough
def test_steps_after_finish_work_and_are_shown_but_not_judged(start, runner):
    with pytest.warns(GuardWarning) as guards, start(bug="stale-read", load=False) as cluster:  # noqa: PT031
        assert cluster.client().write("early", 1)
        cluster.finish()
        assert read_stale_value(cluster) == 1
    # The test has judged the read itself, but not the two writes.
    assert ["operations after finish()" in str(guard.message) for guard in guards] == [True, True]
    result = cluster.result.result
    assert {operation.key for operation in result.evidence.history} == {"early"}
    assert "cluster.partition(old)" in (result.path / "report.html").read_text()
    assert [*result.path.glob("after-finish/logs/*/*.log")]

    replayed = runner.run(replay=result.path, trust=True)
    assert replayed.valid, replayed.explanation
    assert len(replayed.result.plan.script.calls) == len(result.plan.script.calls)


@pytest.mark.thorough
def test_finish_ends_the_blocks_around_it_and_time_goes_on(start):
    with start() as cluster:
        with (
            cluster.require(max_failed=500),
            cluster.partition(cluster.others(cluster.leader())[0]),
        ):
            cluster.sleep(20)
            cluster.finish()
        attempts = []
        with pytest.raises(WaitTimeoutError):
            cluster.wait_until(lambda: attempts.append(1), timeout_s=1)
        assert len(attempts) > 5


def test_an_assertion_after_finish_fails_the_test(start):
    def finish_and_fail(cluster):
        cluster.wait_for_operations(20)
        cluster.finish()
        raise AssertionError("too late")

    with pytest.raises(AssertionError, match="too late"), start() as cluster:
        finish_and_fail(cluster)
    assert cluster.result.valid
