"""Every method of `linearizable` agrees with a brute force from the definition."""

import random
from collections import Counter
from typing import Any

import numpy as np
import pytest
from disguise import bare, disguised
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.registers.linearizability.register_route import (
    Judgement,
    judge_by_clusters,
)
from splitbrain.checkers.registers.linearizability.version_route import confirm_by_versions
from splitbrain.checkers.registers.linearizability.witness import Witness
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.models import model_named
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

KEYS = 6
INITIAL = (None, 0, 1, "")

NAMES = {
    "stale-read",
    "lost-update",
    "thin-air-read",
    "failed-write-observed",
    "future-read",
    "broken-cas-chain",
}


def register_history(rng: random.Random, key: int, initial: Any) -> list[Operation]:
    """Generate a few operations on one register, most of them linearizable.

    Most values are written once; some histories write few values repeatedly. Wrong results
    and observed operations that fail make many histories illegal.
    """
    count = rng.randint(1, 6)
    positions = rng.sample(range(2 * count), 2 * count)
    spans = sorted((sorted(positions[2 * i : 2 * i + 2]) for i in range(count)), key=sum)
    repeats = rng.randint(0, 5) == 0
    names = rng.choice([("read", "write"), ("read", "write", "cas", "cas")])
    now, version, known, rows = initial, 0, [initial], []
    for number, (begin, end) in enumerate(spans):
        f = rng.choice(names)
        outcome = rng.choice([Outcome.OK] * 5 + [Outcome.INFO, Outcome.FAIL])
        is_ok, is_wrong = outcome is Outcome.OK, rng.randint(0, 3) == 0
        fresh = rng.choice((1, 2)) if repeats else number + 10
        argument, result, applied = None, None, True
        acts = outcome is Outcome.OK or (outcome is Outcome.INFO and not is_wrong)
        if f == "read":
            to_come = number + 11  # what the next write may write
            result = rng.choice([*known, to_come, 99]) if is_wrong else now
        elif f == "cas":
            expected = rng.choice([now, now, now, *known])
            same = rng.randint(0, 9) == 0
            argument = [expected, expected if same else fresh]
            applied = (expected == now) != (is_wrong and rng.random() < 0.5)
            acts = acts and applied
        else:
            argument = fresh
        if f != "cas" and is_ok and rng.randint(0, 9) == 0:
            acts = applied = False
        if acts and f != "read":
            now, version = (argument[1] if f == "cas" else argument), version + 1
        if f != "read":
            known.append(argument[1] if f == "cas" else argument)
        rows.append(
            Operation(
                process=key * 100 + number,
                session=key * 100 + number,
                key=key,
                f=f,
                outcome=outcome,
                invoke_index=key * 1000 + begin,
                complete_index=key * 1000 + end
                if outcome is not Outcome.INFO or is_wrong
                else None,
                argument=argument,
                result=result if is_ok else None,
                applied=applied if is_ok else True,
                version=version if is_ok else None,
            )
        )
    return rows


@st.composite
def judged_batches(draw: st.DrawFn) -> tuple[Any, list[list[Operation]]]:
    """The histories come from a seed, since drawing each field costs more than the check."""
    initial, rng = draw(st.sampled_from(INITIAL)), draw(st.randoms(use_true_random=True))
    return initial, [register_history(rng, key, initial) for key in range(KEYS)]


def agree(explained: Any, initial: Any, batch: list[list[Operation]], seen: Counter[Any]) -> None:
    """Each key has the verdict of the brute force, and each anomaly is proved."""
    changed, start = disguised([operation for rows in batch for operation in rows], initial)
    history = History.of(changed)
    model = model_named("cas-register", history)
    judged = judge_by_clusters(history, model, start)
    confirmed = set(confirm_by_versions(history, judged, model, start).tolist())
    for rows in batch:
        row = int(np.searchsorted(history.invoke_index, rows[0].invoke_index))
        key = int(judged.parts.key[row])
        found = Judgement(judged.judgement[key])
        expected = explained(rows, initial)
        seen[found, key in confirmed, expected] += 1
        if found in (Judgement.LINEARIZABLE, Judgement.ILLEGAL):
            assert (found is Judgement.LINEARIZABLE) is expected, rows
        elif key in confirmed:
            assert expected, rows
        if found is Judgement.ILLEGAL:
            anomaly = Witness(history, judged, start, Phrases(), key).anomaly()
            assert anomaly.name in NAMES
            assert 1 <= len(anomaly.operations) <= 6
            assert not explained(bare(anomaly.operations, rows), initial), (anomaly, rows)
            seen[anomaly.name] += 1


@pytest.mark.thorough
def test_clusters_agree_with_brute_force(explained):
    seen: Counter[Any] = Counter()

    @settings(max_examples=80)
    @given(judged_batches())
    def run(drawn):
        agree(explained, *drawn, seen)

    run()
    for expected in (True, False):
        assert seen[Judgement.LINEARIZABLE if expected else Judgement.ILLEGAL, False, expected]


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_clusters_agree_with_brute_force_on_many_histories(explained):
    seen: Counter[Any] = Counter()

    @settings(max_examples=scaled(3500))
    @given(judged_batches())
    def run(drawn):
        agree(explained, *drawn, seen)

    run()
    assert sum(count for what, count in seen.items() if isinstance(what, tuple)) >= 20_000
    assert seen[Judgement.REFUSALS_UNDECIDED, True, True]
    assert seen[Judgement.NOT_APPLICABLE, True, True]
    assert {what for what in seen if isinstance(what, str)} == NAMES


@settings(max_examples=scaled(25))
@given(judged_batches())
def test_all_routes_agree_with_brute_force(explained, drawn):
    initial, batch = drawn
    changed, start = disguised([operation for rows in batch for operation in rows], initial)
    history = History.of(changed)
    verdict = Linearizable().check(from_history(history, initial=start, minimum_ok=0))
    expected = all(explained(rows, initial) for rows in batch)
    assert verdict.status is (Status.VALID if expected else Status.INVALID)
    broken = sum(not explained(rows, initial) for rows in batch)
    assert verdict.stats["keys_illegal"] == len(verdict.anomalies) == broken
    routes = verdict.stats["routes"]
    assert sum(route["keys"] for route in routes.values()) == KEYS
    assert sum(route["operations"] for route in routes.values()) == len(history)
