"""`sequential` agrees with a brute force on sessions that lag far behind each other."""

import random
from functools import cache

import pytest
from causal_definitions import choices, consistent, program_order, reads, value_read, value_written
from causal_definitions import writes as written_by
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.causal_order.reads_from import match_reads
from splitbrain.checkers.registers.sequential import Sequential
from splitbrain.checkers.registers.total_order.search import find_refutation
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


def in_order(operations):
    """Try every order. The progress of the sessions and the values of the keys are the state."""
    return any(_in_order(rows) for rows in choices(operations))


def _in_order(rows):
    before, keys = program_order(rows), sorted({row.key for row in rows})

    @cache
    def goes_on(done, holds):
        if done == (1 << len(rows)) - 1:
            return True
        for number, row in enumerate(rows):
            index = keys.index(row.key)
            if done >> number & 1 or before[number] & ~done:
                continue
            if reads(row) and value_read(row) != holds[index]:
                continue
            new = value_written(row) if written_by(row) else holds[index]
            if goes_on(done | 1 << number, (*holds[:index], new, *holds[index + 1 :])):
                return True
        return False

    return goes_on(0, (None,) * len(keys))


def lagging(rng, *, size, sessions, keys):
    """Generate a history of one store with sessions that lag behind each other.

    The order in which operations take effect and the order in which clients see them happen have
    only the order of each session in common. Some writes have an unknown outcome: they take effect
    later than their session goes on, or never. In half of the histories one or two reads are wrong.
    """
    acting = []
    while len(acting) < size:
        acting += [rng.randrange(sessions)] * rng.randint(1, 5)
    holds, late, rows = {}, [], []
    every = {key: [None] for key in range(keys)}
    for number, session in enumerate(acting[:size], 1):
        while late and rng.random() < 0.3:
            key, value = late.pop(rng.randrange(len(late)))
            holds[key] = value
        key, draw = rng.randrange(keys), rng.random()
        f = "read" if draw < 0.55 else "cas" if draw < 0.62 else "write"
        lost = f == "write" and rng.random() < 0.15
        now = holds.get(key)
        rows.append((session, f, key, lost, {"read": None, "write": number}.get(f, [now, number]),
                     now if f == "read" else None))  # fmt: skip
        if lost:
            late.append((key, number))
        elif f != "read":
            holds[key] = number
        if f != "read":
            every[key].append(number)
    for _ in range(rng.choice([0, 0, 1, 2])):
        at = rng.randrange(size)
        session, f, key, lost, argument, _ = rows[at]
        if f == "read":
            rows[at] = (session, f, key, lost, argument, rng.choice(every[key]))
    lines = [[row for row in rows if row[0] == session] for session in range(sessions)]
    return list(_timed(rng, lines))


def _timed(rng, lines):
    index = 0
    while any(lines):
        line = rng.choice([line for line in lines if line])
        for _ in range(min(len(line), rng.randint(1, 4))):
            session, f, key, lost, argument, result = line.pop(0)
            yield Operation(
                process=index,
                session=session,
                f=f,
                key=key,
                outcome=Outcome.INFO if lost else Outcome.OK,
                invoke_index=index,
                complete_index=index + 1,
                argument=argument,
                result=result,
                start_ns=index * 1000,
                end_ns=index * 1000 + 1000,
            )
            index += 2


def drawn(seed):
    rng = random.Random(seed)
    return lagging(rng, size=rng.randint(4, 16), sessions=rng.randint(2, 4), keys=rng.randint(1, 4))


def agree(seed):
    rows = drawn(seed)
    verdict = Sequential().check(from_history(History.of(rows)))
    expected = in_order(rows)
    if verdict.reasons:  # nothing was read
        assert expected
        return "nothing read"
    assert verdict.valid is expected, rows
    for anomaly in verdict.anomalies:
        assert not in_order(anomaly.operations), anomaly
    return verdict.stats["route"]


@pytest.mark.thorough
def test_agrees_with_brute_force():
    seen = {agree(seed) for seed in range(400)}
    assert {"a guess by real time", "search", "causal order"} <= seen

    @settings(max_examples=scaled(200))
    @given(st.integers(0, 2**40))
    def agrees(seed):
        agree(seed)

    agrees()


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_agrees_with_brute_force_on_many_histories():
    @settings(max_examples=scaled(3_000))
    @given(st.integers(0, 2**40))
    def agrees(seed):
        agree(seed)

    agrees()


def search_alone(seed):
    """Return whether the search by itself finds an order, after comparing with the brute force."""
    rows = drawn(seed)
    found = match_reads(History.of(rows), None)
    if found.thin_air or not len(found):
        return None
    proof = find_refutation(Past(found), 100_000)
    assert (proof is None) is in_order(rows), rows
    if proof is not None:
        operations = [found.operation(entry) for entry in proof.tolist()]
        assert not match_reads(History.of(operations), None).thin_air, (rows, proof)
        assert not in_order(operations), (rows, proof)
    return proof is None


@pytest.mark.thorough
def test_the_search_and_its_proofs_agree_with_brute_force():
    assert {search_alone(seed) for seed in range(400)} >= {True, False}


def test_brute_force_agrees_with_the_definition():
    rng = random.Random(7)
    answers = set()
    for _ in range(100):
        rows = lagging(rng, size=7, sessions=3, keys=2)
        answers.add(in_order(rows))
        assert in_order(rows) is consistent(rows, "sequential"), rows
    assert answers == {True, False}
