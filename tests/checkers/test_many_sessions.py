"""Causal order without vector clocks, as histories with many timeouts need it."""

import random
import tracemalloc
from dataclasses import replace

import numpy as np
import pytest
import test_causal
import test_session_guarantees
from scaling import scaled
from session_histories import drawn

from splitbrain import judge
from splitbrain.checkers.registers import seen_sessions
from splitbrain.checkers.registers.causal_order import ancestry, program_order
from splitbrain.checkers.registers.causal_order.ancestry import Ancestry
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status


@pytest.fixture
def _in_small_parts(monkeypatch):
    monkeypatch.setattr(program_order, "WIDE", 0)
    monkeypatch.setattr(ancestry, "BITS", 2)
    monkeypatch.setattr(seen_sessions, "PAIRS_AT_ONCE", 2)


def closure(size, tail, head):
    leads = np.zeros((size, size), np.bool_)
    leads[tail, head] = True
    for node in range(size):
        leads |= leads[:, [node]] & leads[node]
    return leads


@pytest.mark.thorough
@pytest.mark.parametrize("bits", [1, 3, 64])
def test_ancestry_agrees_with_the_transitive_closure(bits, monkeypatch):
    monkeypatch.setattr(ancestry, "BITS", bits)
    for seed in range(scaled(300)):
        rng = np.random.default_rng(seed)
        size = int(rng.integers(2, 25))
        pairs = np.sort(rng.integers(0, size, (2, int(1.3 * size))), axis=0)
        tail, head = rng.permutation(size)[pairs[:, pairs[0] < pairs[1]]]
        leads, found = closure(size, tail, head), Ancestry((tail, head), rng.permutation(size))
        earlier, later = np.divmod(np.arange(size * size), size)
        assert (found.follows(later, earlier) == leads[earlier, later]).all()

        # Some edges are reads of the key that their tail wrote.
        key, is_read = rng.integers(0, 3, size), rng.random(len(tail)) < 0.5
        source, reader = tail[is_read], head[is_read]
        read, write = found.find_missed((np.arange(size), key), (reader, key[source]), source)
        known = leads[:, reader] & (key[:, None] == key[source])
        known[source, np.arange(len(source))] = False
        assert known[write, read].all()
        assert set(read[leads[source[read], write]]) == set((known & leads[source].T).nonzero()[1])
        every_write, every_read = known.nonzero()
        some = closure(size, np.append(tail, write), np.append(head, source[read]))
        every = closure(size, np.append(tail, every_write), np.append(head, source[every_read]))
        assert some.diagonal().any() == every.diagonal().any()


@pytest.mark.thorough
@pytest.mark.usefixtures("_in_small_parts")
@pytest.mark.parametrize("model", ["cc", "ccv", "cm"])
def test_causal_agrees_with_the_definition(model):
    for seed in range(scaled(100)):
        test_causal.agree(seed, model, 6)
    for name in test_causal.SPECIMENS:
        test_causal.test_each_example_is_reported_by_name(name)


@pytest.mark.thorough(after=2)
@pytest.mark.usefixtures("_in_small_parts")
@pytest.mark.parametrize("name", test_session_guarantees.GUARANTEES)
def test_session_guarantees_agree_with_the_definition(name):
    for seed in range(1000, 1000 + scaled(100)):
        test_session_guarantees.agree(seed, name)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("checker", ["causal", "sequential"])
def test_verdicts_are_those_of_clocks(checker, monkeypatch):
    for seed in range(scaled(100)):
        rng = random.Random(seed)
        history = History.of(drawn(rng, size=40, sessions=8, keys=2, cas=seed % 3 == 0))
        monkeypatch.setattr(program_order, "WIDE", 1000)
        expected = judge(history, checker)
        monkeypatch.setattr(program_order, "WIDE", 0)
        verdict = judge(history, checker)
        assert verdict.status is expected.status
        assert verdict.stats["found"].keys() == expected.stats["found"].keys()


def with_timeouts(size: int) -> list[Operation]:
    """Five clients write and read three keys, each as a new process after ten operations."""
    return [
        Operation(
            process=(process := number // 50 * 5 + number % 5),
            session=process,
            f="read" if number % 2 else "write",
            key=number // 2 % 3,
            argument=None if number % 2 else number,
            result=number - 1 if number % 2 else None,
            outcome=Outcome.INFO if number % 50 >= 45 and number % 2 == 0 else Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 5,
        )
        for number in range(size)
    ]


@pytest.mark.thorough
@pytest.mark.parametrize("checker", ["causal", *test_session_guarantees.GUARANTEES])
def test_memory_is_linear_with_timeouts(checker, monkeypatch):
    monkeypatch.setattr(ancestry, "BITS", 256)
    peaks = []
    for size in (200, 1_000, 4_000):  # the first one imports what is needed
        rows = with_timeouts(size)
        stale = [*rows[:-20], *(replace(row, result=None) for row in rows[-20:])]
        valid, invalid = History.of(rows), History.of(stale)
        tracemalloc.start()
        assert judge(valid, checker).valid
        assert judge(invalid, checker).status is Status.INVALID
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[2] < 6 * peaks[1]
