"""`linearizable-writes` agrees with a brute force, and lets every stale read pass."""

import random
from collections import Counter

import pytest
from scaling import scaled

from splitbrain import judge
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status


def drawn(rng: random.Random, *, is_correct: bool) -> list[Operation]:
    """Return operations on a register whose reads and refusals see any earlier value.

    Unless it is correct, a compare-and-set also succeeds on an old value now and then.
    """
    count = rng.randint(2, 7)
    indexes = rng.sample(range(2 * count), 2 * count)
    spans = sorted((sorted(indexes[at : at + 2]) for at in range(0, 2 * count, 2)), key=sum)
    values, rows, repeats = [None], [], rng.random() < 0.3
    for number, (begin, end) in enumerate(spans, 1):
        f, old = rng.choice(("read", "write", "cas", "cas")), rng.choice(values[-3:])
        new = rng.randint(1, 2) if repeats else number
        outcome = rng.choice([Outcome.OK] * 6 + [Outcome.INFO, Outcome.FAIL])
        matches = old == values[-1] or not is_correct
        applied = f != "cas" or (matches and rng.random() < 0.8)
        happens = outcome is Outcome.OK or (outcome is Outcome.INFO and rng.random() < 0.5)
        if f != "read" and applied and happens:
            values.append(new)
        rows.append(
            Operation(
                process=number,
                session=number,
                f=f,
                outcome=outcome,
                invoke_index=begin,
                complete_index=end,
                argument={"read": None, "write": new, "cas": [old, new]}[f],
                result=old if f == "read" and outcome is Outcome.OK else None,
                applied=applied or outcome is not Outcome.OK,
            )
        )
    return rows


@pytest.mark.thorough
def test_it_agrees_with_a_search_of_all_orders_of_the_changes(explained):
    seen = Counter()
    for seed in range(scaled(1500)):
        is_correct = seed % 3 == 0
        rows = drawn(random.Random(seed), is_correct=is_correct)
        holds = explained([row for row in rows if row.f != "read" and row.applied], None)
        verdict = judge(History.of(rows), "linearizable-writes")
        passed = Status.VALID if any(row.took_effect for row in rows) else Status.UNKNOWN
        assert verdict.status is (passed if holds else Status.INVALID), seed
        assert holds or not is_correct, seed
        seen[holds, explained(rows, None)] += 1
    assert seen.keys() == {(True, True), (True, False), (False, False)}


def test_without_a_successful_compare_and_set_it_gives_no_verdict():
    write = Operation(
        process=0, session=0, f="write", outcome=Outcome.OK, invoke_index=0, complete_index=1
    )
    assert not judge(History.of([write]), "linearizable-writes").judges


def test_it_judges_reads_on_request():
    def at(begin, f, **values):
        times = {"invoke_index": begin, "complete_index": begin + 1}
        return Operation(process=0, session=0, f=f, outcome=Outcome.OK, **times, **values)

    changes = at(0, "write", argument=1), at(2, "cas", argument=[1, 2])
    for result, allowed in ((2, 3), (1, 2), (9, 1)):
        history = History.of([*changes, at(4, "read", result=result)])
        levels = (None, "eventual", "sequential")
        verdicts = [judge(history, "linearizable-writes", reads=reads).valid for reads in levels]
        assert verdicts == [True] * allowed + [False] * (3 - allowed)
