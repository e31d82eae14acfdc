"""What a test of steps learns about recovery: with stopped nodes, its own calls, or few steps."""

import itertools
from contextlib import nullcontext, suppress
from functools import partial

import pytest
from analysis.recovery import hurried_stores
from sickly_store import SicklyStore

from splitbrain.pytest_plugin.sweeping.witness import Witness
from splitbrain.search.sweep.job import Job

pytestmark = pytest.mark.thorough


class Leaky(SicklyStore):
    """Fails every fourth request while it is `leaky`; or else one in twenty is `usual`."""

    requests = 0

    def __init__(self, *, illness="none", for_s=0.0):
        super().__init__(illness=illness, for_s=for_s)
        self.facts["followers_refuse"] = illness == "failover"

    def refusal(self, illness, node, f):
        self.requests += 1
        every = 20 if self.illness == "usual" else 4 if illness == "leaky" else None
        is_refused = every and self.requests % every == 0
        return "pool exhausted" if is_refused else super().refusal(illness, node, f)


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


@pytest.mark.parametrize("illness", ["none", "failover", "leaky"])
def test_a_few_steps_without_a_load_are_followed_by_a_sample(runner, illness):
    outcome = pytest.raises(AssertionError, match=r"^unknown: .* 0 of 2 before the faults")
    arguments = {"options": {"illness": illness, "for_s": 1000}, "nodes": 2, "load": False}
    with (
        outcome if illness == "leaky" else nullcontext(),
        runner.start(system=Leaky, workload="register", **arguments) as cluster,
    ):
        for value in (1, 2):
            assert cluster.client("n1").write("k", value)
        cluster.kill("n1").heal()
    assert {op.key for op in cluster.result.history} == {"k"}  # the load has never run


@pytest.mark.parametrize(("illness", "verdict"), [("usual", None), ("leaky", "^invalid")])
def test_a_fault_in_the_first_step_has_a_baseline(runner, illness, verdict):
    arguments = {"options": {"illness": illness, "for_s": 1000}, "nodes": 2}
    with (
        pytest.raises(AssertionError, match=verdict) if verdict else nullcontext(),
        runner.start(system=Leaky, workload="register", **arguments) as cluster,
    ):
        cluster.kill("n1").heal()
    assert "not_compared" not in cluster.result.verdicts["recovery"].stats


@pytest.mark.parametrize(
    ("later_calls", "verdict"),
    [
        ("+" * 50, None),
        ("-" * 8 + "+", None),  # as in a wait for the system to be back
        ("-" * 50, "no-recovery"),
        ("++-" * 4, "^unknown: 33% of the write operations still failed"),
        ("", "^unknown: no recorded call succeeded after kill-1 was healed"),
    ],
)
def test_recorded_calls_are_compared(start_store, later_calls, verdict):
    outcome = pytest.raises(AssertionError, match=verdict) if verdict else nullcontext()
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
        cluster.kill("n1").heal()
        for call in later_calls:
            write(cluster, is_refused=call == "-")


@pytest.mark.parametrize("is_trial", [True, False])
def test_a_sweep_needs_no_recorded_call_after_its_own_fault(start_store, is_trial):
    make_block = partial(start_store, "Healthy", workload="none", checkers=["linearizable"])
    witness = Witness(Job(probe=None, patience_s=60, has_fault=is_trial))
    with (
        nullcontext() if is_trial else pytest.raises(AssertionError, match="no recorded call"),
        witness.provide_block(make_block, lambda _probe: make_block()) as cluster,
    ):
        with cluster.record("write", "k", 1):
            pass
        with cluster.record("read", "k") as read:
            read.result = 1
        cluster.kill("n1").heal()
