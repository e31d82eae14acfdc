"""What a checkpoint sends after a test of a shared cluster, and when it suspects that test."""

from itertools import count
from types import SimpleNamespace as Stub
from unittest.mock import Mock

import numpy as np
import pytest
from timed_runs import NODES, ns, op, timed_run

from splitbrain.core.generator import Invocation
from splitbrain.core.meanings import Meanings
from splitbrain.core.scenario import Inject, Sleep
from splitbrain.core.script import CheckpointResult, UseAddress
from splitbrain.engine.controller.final.sample_search import AFTER_TEST, NextStretch
from splitbrain.engine.controller.script import service_sample
from splitbrain.engine.controller.script.checkpoints import KEYS_READ, Checkpoints

KILL = Inject("kill-1", "kill")
BOUND_S = 2


class Store:
    """Stands for the run around a checkpoint: its clock, its clients and its system."""

    recovery_bound_s = BOUND_S
    pace = 1
    burst = 1
    """How many operations of the load end at once."""
    meanings = Meanings()

    def __init__(self, *, is_simulated=True):
        self.time_s = 100.0
        self.scheduler = self
        self.operations, self.reads, self.written_keys = [], [], []
        self.load_count = self.first_row = 0
        self.is_loaded = False
        self.fails = lambda _node: False
        self.experiment = Stub(
            has_workload=True,
            vocabulary={"read", "write"},
            workload=Stub(final_read="read"),
            cluster=Stub(
                topology=Stub(client_nodes=NODES), cluster_kind=Stub(is_simulated=is_simulated)
            ),
            script=Mock(judge_part=Mock(return_value=CheckpointResult())),
        )
        self.checkpoints = Checkpoints(
            pacer=self,
            workers=self,
            experiment=self.experiment,
            clients=self,
            parts=Mock(read=self.read, read_journal=self.read, add_context=lambda it: it),
            read_whole=None,
            collect_part_facts=dict,
            has_exited_daemon=lambda: False,
        )

    def check(self, *, had_load=False, stopped=()):
        self.reads, self.load_count = [], 0
        return finish(self.checkpoints.check(had_load=had_load, stopped=stopped))

    def begin_next_test(self):
        self.checkpoints.parts.begin_next.return_value = self.read({})
        assert self.checkpoints.begin_part(self.now_ns())
        self.first_row = len(self.operations)

    def send_load(self, operations):
        for _ in range(operations):
            self.load_count += 1
            self._send(NODES[self.load_count % 3], "load")

    def _send(self, node, key):
        outcome = "fail" if self.fails(node) else "ok"
        self.operations.append(op(self.time_s, outcome, node=node, key=key))
        self.time_s += 1 / 64
        return Stub(outcome=outcome, error="refused")

    # What `Checkpoints` asks of the run.

    def read(self, _facts):
        run = timed_run(self.operations)
        return run.with_history(run.history.take(np.arange(self.first_row, len(run.history))))

    def now_s(self):
        return self.time_s

    def now_ns(self):
        return ns(self.time_s)

    def sleep(self, seconds):
        assert 0 <= seconds < 1
        self.time_s += seconds
        yield

    def perform(self, node, read):
        self.reads.append((node, read.key))
        yield
        return self._send(node, read.key)

    def list_used_keys(self):
        return ["first", "older", "latest"]

    def count_outcomes(self):
        return {"ok": len(self.operations)}

    def resume_load(self):
        self.is_loaded = True

    def wait_until(self, condition, timeout_s):
        deadline_s = self.time_s + timeout_s
        while not condition() and self.time_s < deadline_s:
            self.send_load(self.burst)
            yield

    def end_test(self):
        self.is_loaded = False
        yield


def finish(steps):
    for _ in range(10_000):
        try:
            next(steps)
        except StopIteration as end:
            return end.value
    raise AssertionError("it does not end")


@pytest.fixture
def store():
    return Store()


def list_keys(store):
    return [key for _, key in store.reads]


def test_a_checkpoint_reads_once_what_the_test_has_written(store):
    store.written_keys += "abca"
    store.checkpoints.note_step(Sleep(1))
    assert (store.check().suspicion, list_keys(store)) == (None, [*"bca"])
    store.written_keys += "d"
    store.check(had_load=True)
    assert (list_keys(store), store.load_count) == (["d", "latest"], 0)
    store.written_keys += range(KEYS_READ + 1)
    store.check()
    assert list_keys(store) == [*range(1, KEYS_READ + 1)]


@pytest.mark.parametrize("steps", [[KILL], [UseAddress("n1")] * 2])
def test_after_a_fault_or_a_driver_it_also_reads_what_earlier_tests_wrote(store, steps):
    store.written_keys += "ab"
    store.check()
    for step in (*steps, Sleep(1)):
        store.checkpoints.note_step(step)
    store.check(stopped=None)
    assert list_keys(store) == ["a", "b", "latest"]


@pytest.mark.parametrize("f", ["write", "unknown"])
def test_it_sends_nothing_that_may_change_the_data(store, f):
    store.experiment.workload.final_read = f
    store.written_keys += "a"
    store.checkpoints.note_step(KILL)
    assert (store.check().suspicion, store.operations) == (None, [])


def test_a_daemon_that_has_exited_is_a_suspicion(store):
    store.checkpoints.has_exited_daemon = lambda: True
    assert store.check().suspicion == "a daemon has exited"


def test_a_key_must_be_readable_at_some_node_within_the_bound(store):
    store.written_keys += "a"
    store.fails = lambda node: node != "n3"
    assert (store.check().suspicion, store.reads) == (None, [(node, "a") for node in NODES])
    store.written_keys += "b"
    store.fails, began_s = lambda _: True, store.time_s
    assert store.check().suspicion == 'the key "b" cannot be read: refused'
    assert BOUND_S < store.time_s - began_s < 1.1 * BOUND_S


def test_a_sample_is_taken_once_after_a_fault_at_the_nodes_that_stay_up(store):
    store.written_keys += "ab"
    store.checkpoints.note_step(KILL)
    store.check(stopped=None)
    assert len(store.reads) == 3
    assert store.check(stopped=["n2"]).suspicion is None
    assert {*store.reads[3:]} == {("n1", "latest"), ("n3", "latest")}
    store.check()
    assert store.reads == []
    store.checkpoints.note_step(KILL)
    assert (store.check(stopped=NODES).suspicion, len(store.reads)) == (None, 3)


@pytest.mark.parametrize("had_load", [False, True])
@pytest.mark.parametrize("is_broken", [False, True])
def test_errors_that_a_fault_leaves_behind_are_a_suspicion(store, had_load, is_broken):
    store.send_load(90)
    store.begin_next_test()
    store.checkpoints.note_step(KILL)
    store.fails = lambda node: is_broken and node == "n2"
    suspicion = store.check(had_load=had_load).suspicion
    assert (suspicion or "").endswith("operations at n2 still failed") is is_broken
    assert (store.load_count > 0, len(store.reads) > 1) == (had_load, not had_load)
    assert not store.is_loaded


def test_errors_that_the_load_has_always_had_are_no_suspicion(store):
    numbers = count()
    store.fails = lambda _: next(numbers) % 4 == 3
    store.send_load(200)
    store.checkpoints.note_step(KILL)
    assert store.check(had_load=True).suspicion is None


@pytest.mark.parametrize(("before", "uses_load"), [(19, False), (20, True), (21, True)])
def test_the_load_is_a_sample_only_with_enough_operations_before_faults(store, before, uses_load):
    for operations in (before - 5, 5):
        store.begin_next_test()
        store.send_load(operations)
        store.time_s = store.operations[-1]["end_ns"] / ns(1)
        store.checkpoints.note_step(KILL)
        store.time_s += 1
        store.send_load(10)
        store.checkpoints.note_step(KILL)
    store.check(had_load=True)
    assert (store.load_count > 0) is uses_load


def test_the_baseline_of_earlier_tests_stops_growing_at_its_limit(store, monkeypatch):
    monkeypatch.setattr(service_sample, "BASELINE_LIMIT", 8)
    for operations, kept in [(3, 3), (3, 6), (3, 8), (3, 8)]:
        store.send_load(operations)
        store.begin_next_test()
        assert len(store.checkpoints._sample._baseline) == kept
    store.checkpoints.parts.begin_next.return_value = None
    assert not store.checkpoints.begin_part(0)


@pytest.fixture
def search(monkeypatch):
    """Stands for the search of a sample, which asks for one stretch and is then content."""
    search = Mock(sample=Stub(comparisons=[], is_worse=False))
    search.plan.side_effect = lambda *_: [NextStretch(1, 9, is_hurried=search.may_hurry)]
    monkeypatch.setattr(
        service_sample, "SampleSearch", lambda **given: search.configure_mock(**given) or search
    )
    return search


@pytest.mark.parametrize(
    ("is_simulated", "spread_s", "gap_s"),
    [(True, 3, 0.05), (True, 30, service_sample.LONGEST_GAP_S / 2), (False, 3, 0)],
)
@pytest.mark.usefixtures("search")
def test_reads_keep_the_usual_interval_unless_real_time_can_be_saved(is_simulated, spread_s, gap_s):
    store = Store(is_simulated=is_simulated)
    store.pace = 2
    store.send_load(29)
    store.time_s = 100 + spread_s
    store.send_load(1)
    store.checkpoints.note_step(KILL)
    began_s = store.time_s
    store.check()
    assert store.time_s - began_s - len(store.reads) / 64 == pytest.approx(gap_s)


@pytest.mark.parametrize(("had_load", "from_s"), [(True, 120), (False, 130 + 1 / 64)])
def test_a_sample_has_a_share_for_each_node_and_begins_after_the_last_fault(
    store, search, had_load, from_s
):
    store.send_load(30)
    for time_s in (110, 120):
        store.time_s = time_s
        store.checkpoints.note_step(KILL)
    store.time_s = 130
    store.check(had_load=had_load)
    search.plan.assert_called_once_with(3 * AFTER_TEST.size, ns(from_s))


def test_a_rough_start_is_no_part_of_the_baseline(store):
    store.fails = lambda _: store.load_count <= 30
    store.send_load(90)
    store.checkpoints.note_step(KILL)
    assert store.checkpoints._sample._analyze().is_before_faults.tolist() == [0] * 30 + [1] * 60


def test_a_sample_that_is_worse_as_a_whole_is_a_suspicion_too(store, search):
    search.sample.is_worse = True
    store.checkpoints.note_step(KILL)
    assert store.check().suspicion == "operations went on failing"


@pytest.mark.parametrize(
    ("operations", "limit_s", "sent"), [(0, 9, 1), (5, 9, 5), (99, 4 / 64, 4), (99, 3.5 / 64, 4)]
)
def test_a_stretch_of_reads_ends_with_its_count_or_its_time(store, operations, limit_s, sent):
    stretch = NextStretch(operations, limit_s, is_hurried=True)
    finish(
        store.checkpoints._sample._send_reads(stretch, Invocation("read", "k"), iter(NODES * 9), 0)
    )
    assert len(store.reads) == sent


@pytest.mark.parametrize(
    ("operations", "limit_s", "sent"), [(6, 9, 6), (5, 9, 6), (99, 15 / 64, 8)]
)
def test_a_stretch_of_load_ends_with_its_count_or_its_time(store, operations, limit_s, sent):
    store.pace = store.burst = 2
    store.send_load(3)
    finish(store.checkpoints._sample.send_load(NextStretch(operations, limit_s, is_hurried=False)))
    assert len(store.operations) == 3 + sent


@pytest.mark.parametrize(
    ("had_load", "has_workload", "stopped", "is_mended"),
    [
        (True, True, (), True),
        (False, True, (), False),
        (True, False, (), False),
        (True, True, None, False),
    ],
)
def test_a_doubtful_test_gets_the_load_that_its_own_cluster_would_have_had(
    store, had_load, has_workload, stopped, is_mended
):
    def judge(part):
        assert part.in_context.history is part.own.history
        return CheckpointResult(doubts={} if store.load_count else {"stats": "few"})

    store.experiment.script.judge_part = judge
    store.experiment.has_workload = has_workload
    assert (not store.check(had_load=had_load, stopped=stopped).doubts) is is_mended
