"""The checker `sequential`: examples, methods, budget, comparison with the definition."""

import random

import numpy as np
import pytest
from causal_definitions import consistent
from disguise import bare, disguised
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled
from session_definitions import as_reads
from session_histories import drawn, repeats, sessions, versioned

from splitbrain.checkers.registers import sequential
from splitbrain.checkers.registers.causal import Causal
from splitbrain.checkers.registers.causal_order.causal_past import Past, find_missed_writes
from splitbrain.checkers.registers.causal_order.reads_from import match_reads
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.sequential import Sequential
from splitbrain.checkers.registers.total_order.search import find_refutation
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Status

SPECIMENS = {
    "cyclic-coherence": "w x 1 \n w x 2 \n , , r x 1, r x 2 \n , , r x 2, r x 1",
    "lost-update": "w x 1 \n , c x 1 2 \n , c x 1 3",
    "no-sequential-order": "w x 1, r y - \n w y 1, r x -",
    "cyclic-cf": "w x 1, w y 1, r y 2 \n w y 2, w x 2, r x 1",
    "write-co-read": "w x 1, w x 2, w y 3 \n r y 3, r x 1",
    "write-co-init-read": "w x 1, w y 2 \n r y 2, r x -",
    "cyclic-co": "r x 1, w y 2 \n r y 2, w x 1",
    "thin-air-read": "r x 7 \n w x 1",
}


def check(history, **parameters):
    return Sequential(**parameters).check(from_history(history))


@pytest.mark.parametrize("name", SPECIMENS)
def test_each_example_is_reported_by_name(name):
    verdict = check(sessions(SPECIMENS[name]))
    (anomaly,) = verdict.anomalies
    assert anomaly.name == name, anomaly
    assert not consistent(anomaly.operations, "sequential")


def test_causal_accepts_histories_without_a_total_order():
    for name in ("lost-update", "no-sequential-order"):
        assert Causal().check(from_history(sessions(SPECIMENS[name]))).valid
    coherence = from_history(sessions(SPECIMENS["cyclic-coherence"]))
    for model in ("cc", "cm"):
        assert Causal(model=model).check(coherence).valid


def test_stale_reads_are_sequential_if_all_sessions_agree():
    history = sessions("w x 1, w x 2 \n , , r x 1, r x 2")
    verdict = check(history)
    assert verdict.valid
    assert verdict.stats["route"] == "a guess by real time"
    assert Linearizable().check(from_history(history)).status is Status.INVALID


def test_versions_determine_the_order():
    verdict = check(sessions("w x 1@1, w x 2@3 \n w x 3@2, r x 3@2, r x 2@3"))
    assert verdict.valid
    assert verdict.stats["route"] == "a guess by versions"


def test_write_with_unknown_outcome_precedes_the_first_version_that_saw_it():
    history = sessions("w x 1@1, w x 2@3 \n w x 3!, r x 3@2, r x 3@2, r x 2@4")
    verdict = check(history)
    assert verdict.valid
    assert verdict.stats["route"] == "a guess by versions"
    unseen = check(sessions("w x 1@1, w x 2@3 \n w x 3!, r x 1@2, r x 2@4"))
    assert unseen.stats["route"] == "a guess by versions"
    taken = check(sessions("w x 1@1, w x 2@4 \n w x 3!, c x 3 5@2, r x 5@3, r x 2@4"))
    assert taken.stats["route"] == "a guess by versions"


def test_no_sequential_order_shows_few_operations():
    noise = "w z 1, r z 1, w z 2, r z 2, "
    text = f"{noise} w x 1, r y - \n , , , , w y 1, r x -"
    verdict = check(sessions(text))
    (anomaly,) = verdict.anomalies
    assert len(anomaly.operations) == 4
    assert "no order explains these 4 operations together" in anomaly.explanation


@pytest.mark.thorough
def test_a_proof_leaves_out_what_its_sessions_did_in_between():
    first, second = (", ".join(f"w {key} {n}" for n in range(1, 1500)) for key in "ab")
    verdict = check(sessions(f"w x 1, {first}, r y - \n w y 1, {second}, r x -"))
    (anomaly,) = verdict.anomalies
    assert sorted(operation.key for operation in anomaly.operations) == ["x", "x", "y", "y"]


def test_a_proof_shows_that_an_operation_of_unknown_outcome_took_effect():
    history = sessions("w x 1 \n w y 1, c x 1 2! \n r x 1, w x 3, r y - \n r x 2")
    (anomaly,) = check(history).anomalies
    assert anomaly.name == "no-sequential-order"
    assert not consistent(anomaly.operations, "sequential")


CHOICES = """w x 1 \n w x 2 \n w y 1 \n w y 2
    r x 2, r y 1 \n r y 2, r x 1 \n r x 2, r y 2 \n r y 1, r x 1
    r x 1, r y 1 \n r y 2, r x 2 \n r x 1, r y 2 \n r y 1, r x 2"""
"""Two sessions contradict each order of the writes of x and y, and causality none."""


@pytest.mark.thorough
def test_search_decides_if_no_simpler_condition_does():
    verdict = check(sessions(CHOICES))
    assert verdict.status is Status.INVALID
    assert verdict.stats["route"] == "search"


def test_exhausted_budget_is_unknown(monkeypatch):
    monkeypatch.setattr(sequential, "_STEPS_PER_ENTRY", 0)
    assert check(sessions(CHOICES)).status is Status.INVALID
    verdict = check(sessions(CHOICES), budget=0)
    assert verdict.status is Status.UNKNOWN
    assert "gave up after 0 steps; each key by itself is in order" in verdict.reasons[0]
    with pytest.raises(UsageError, match="budget of 0 steps or more"):
        Sequential(budget=-1)


def test_operation_with_unknown_outcome_may_take_effect_late():
    text = "w x 1!, w y 2, r x - \n , , , r y 2, r x -, r x 1"
    assert check(sessions(text)).valid
    assert check(sessions(text.replace("!", ""))).status is Status.INVALID


def agree(seed, size):
    rng = random.Random(seed)
    rows = drawn(
        rng,
        size=rng.randint(2, size),
        sessions=rng.randint(1, 3),
        keys=rng.randint(1, 3),
        cas=rng.random() < 0.4,
    )
    rows = versioned(rng, rows)
    verdict = check(History.of(disguised(rows)[0]))
    if verdict.status is Status.UNKNOWN:
        assert repeats(rows) or not verdict.stats.get("route", "none").startswith("search")
        return {Status.UNKNOWN}
    assert verdict.valid is consistent(as_reads(rows), "sequential"), rows
    for anomaly in verdict.anomalies:
        proof = as_reads(bare(anomaly.operations, rows))
        assert not consistent(proof, "sequential"), anomaly
        if anomaly.name in ("cyclic-coherence", "lost-update"):
            assert not consistent(proof, "coherent"), anomaly
    return {verdict.status, *(anomaly.name for anomaly in verdict.anomalies)}


@pytest.mark.thorough
def test_agrees_with_brute_force():
    seen = set()
    for seed in range(100):  # always the same, so that what must have been met is met
        seen.update(agree(seed, 8))
    assert set(Status) <= seen

    @settings(max_examples=scaled(200))
    @given(st.integers(0, 2**40))
    def agrees(seed):
        agree(seed, 8)

    agrees()


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_agrees_with_brute_force_on_many_histories():
    seen = set()

    @settings(max_examples=scaled(3_000))
    @given(st.integers(0, 2**40))
    def agrees(seed):
        seen.update(agree(seed, 9))

    agrees()
    assert {"cyclic-coherence", "lost-update", "write-co-read"} <= seen


def search_alone(seed):
    """Return the result of the search alone; None if a simpler method decides."""
    rng = random.Random(seed)
    rows = drawn(rng, size=rng.randint(4, 8), sessions=3, keys=rng.randint(1, 3), cas=seed % 3 == 0)
    found = match_reads(History.of(rows), None)
    if found.thin_air or len(found.ambiguous) or not len(found):
        return None
    past = Past(found)
    missed = find_missed_writes(found, past.clocks, np.flatnonzero(found.reads))
    if len(past.clocks.cyclic) or len(missed.stale):
        return None
    decided = find_refutation(past, 1_000_000) is None
    assert decided is consistent(as_reads(rows), "sequential"), rows
    return decided


@pytest.mark.thorough
def test_search_agrees_with_brute_force():
    assert {search_alone(seed) for seed in range(250)} == {True, False, None}


def test_versions_determine_the_order_of_many_writes():
    verdict = check(sessions(", ".join(f"w x {n}@{n}" for n in range(1, 200)) + " \n r x 7@7"))
    assert verdict.stats["route"] == "a guess by versions"
