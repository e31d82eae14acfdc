"""Test that verdicts do not depend on names, indexes and the values used."""

import random
from dataclasses import replace

import pytest
from disguise import disguised, moved
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from session_histories import drawn, overlapping, versioned

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

REGISTERS = {
    "linearizable": {},
    "regular": {},
    "staleness": {"k": 1, "delta_ms": 0.001},
    "sequential": {},
    "causal cc": {"model": "cc"},
    "causal ccv": {"model": "ccv"},
    "causal cm": {"model": "cm"},
    "read-your-writes": {},
    "monotonic-reads": {},
    "monotonic-writes": {},
    "writes-follow-reads": {},
}
OTHERS = {
    # Registers without compare-and-set are also used for deletions and carts.
    "deletions": {"cas": "delete"},
    "cart": {"write": "add", "cas": "remove"},
}
CHECKERS = [*REGISTERS, *OTHERS]


def history(rng, name):
    """Generate a history of operations that a checker supports."""
    rows = drawn(rng, size=rng.randint(2, 14), sessions=3, keys=2, cas=rng.random() < 0.4)
    rows = versioned(rng, overlapping(rng, rows) if rng.random() < 0.5 else rows)
    return [spoken(o, OTHERS[name]) for o in rows] if name in OTHERS else rows


def spoken(o, words):
    f = words.get(o.f, o.f)
    argument = o.argument[1] if o.f == "cas" else o.argument
    result = o.result
    if f == "read" and "add" in words.values():
        result = None if o.result is None else [o.result]
    return replace(o, f=f, argument=None if f == "delete" else argument, result=result)


def from_zero(o):
    """Replace 0 by null, as the initial value of all keys."""
    if o.f == "cas":
        return replace(o, argument=[0 if item is None else item for item in o.argument])
    return replace(o, result=0) if o.f == "read" and o.result is None else o


def judged(rows, name, initial=None):
    """Return the status and the names of the anomalies."""
    checker = catalog.checker(name.partition(" ")[0], REGISTERS.get(name, {}))
    begun = min(o.invoke_index for o in rows) - 1
    phases = ((begun, Phase(name="final", time_ns=0, settled=True)),)
    facts = {"initial": initial}
    verdict = checker.check(Evidence(history=History.of(rows), phases=phases, facts=facts))
    return verdict.status, sorted(anomaly.name for anomaly in verdict.anomalies)


@pytest.mark.thorough
@pytest.mark.parametrize("name", CHECKERS)
def test_renamed_values_do_not_change_verdict(name):
    seen = set()

    @settings(max_examples=25)
    @given(st.integers(0, 2**40))
    def stays(seed):
        rng = random.Random(seed)
        rows = history(rng, name)
        expected = judged(rows, name)
        seen.add(expected[0])
        changed, _ = disguised(rows)
        # [[]] may be an empty cart, or a cart that has an empty list as its item.
        assume(name != "cart" or all(o.argument != [] for o in changed))
        assert judged(changed, name) == expected, rows
        assert judged(moved(rng, rows), name) == expected, rows
        if name in REGISTERS:
            begun = list(map(from_zero, rows))
            assert judged(begun, name, 0) == expected, rows
            changed, start = disguised(begun, 0)
            assert judged(changed, name, start) == expected, rows

    stays()
    assert len(seen) > 1


def test_search_accepts_negative_indexes():
    """Duplicate values need Porcupine, for which the index -1 means that it never ended."""
    steps = (("write", 1), ("write", 1), ("write", 2), ("read", 1))
    rows = [
        Operation(
            process=0,
            session=0,
            f=f,
            outcome=Outcome.OK,
            invoke_index=2 * index - 8,
            complete_index=2 * index - 7,
            argument=value if f == "write" else None,
            result=value if f == "read" else None,
        )
        for index, (f, value) in enumerate(steps)
    ]
    assert judged(rows, "linearizable") == (Status.INVALID, ["stale-read"])
