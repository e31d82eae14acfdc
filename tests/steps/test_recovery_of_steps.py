"""What a test of steps learns about recovery: with stopped nodes, its own calls, or few steps."""

import itertools
from contextlib import nullcontext, suppress

import pytest
from recovery import hurried_stores

from splitbrain import GuardWarning

pytestmark = pytest.mark.thorough


@pytest.fixture
def start_store(runner):
    def start(store, amount=0.0, **arguments):
        system = f"{hurried_stores.__file__}:{store}"
        return runner.start(system=system, options={"amount": amount}, nodes=3, **arguments)

    return start


@pytest.mark.parametrize(
    ("store", "share", "is_compared"),
    [("TolerantAndFlaky", 0.3, True), ("TolerantAndFlaky", 0.0, True), ("Healthy", 0.0, False)],
)
def test_the_other_nodes_are_compared_if_the_loss_is_tolerated(
    start_store, store, share, is_compared
):
    outcome = pytest.raises(AssertionError, match="no-recovery") if share else nullcontext()
    with outcome, start_store(store, share, workload="set", rate=50) as cluster:
        cluster.wait_for_operations(100)
        cluster.kill("n1").heal()
        cluster.kill("n3", for_good=True)
        cluster.sleep(1)
    assert share or ("not_compared" not in cluster.result.verdicts["recovery"].stats) == is_compared


def test_a_test_of_a_few_steps_gets_no_sample(start_store):
    with start_store("Healthy", workload="register", load=False) as cluster:
        assert cluster.client("n1").write("k", 1).is_ok
        cluster.kill("n2").heal()
    assert len(cluster.result.history) < 30
    assert "not_compared" in cluster.result.verdicts["recovery"].stats


@pytest.mark.parametrize(
    ("later_calls", "fails", "outcome"),
    [
        (50, False, nullcontext()),
        (50, True, pytest.raises(AssertionError, match="no-recovery")),
        (0, False, pytest.warns(GuardWarning, match="record reads after the fault")),
    ],
)
def test_recorded_calls_are_compared(start_store, later_calls, fails, outcome):
    numbers = itertools.count(1)

    def write(cluster, *, is_refused):
        with suppress(KeyError), cluster.record("write", "k", next(numbers), refused_by=KeyError):
            if is_refused:
                raise KeyError
        cluster.sleep(0.1)

    with outcome, start_store("Healthy", workload="none", checkers=["linearizable"]) as cluster:
        for _ in range(25):
            write(cluster, is_refused=False)
        with cluster.record("read", "k") as read:
            read.result = 25
        cluster.sleep(0.1)  # or, in virtual time, the read would be as late as the healing
        cluster.kill("n1").heal()
        for _ in range(later_calls):
            write(cluster, is_refused=fails)
