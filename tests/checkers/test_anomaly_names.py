"""The names of anomalies against their definitions, written out and tried on small histories."""

import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from typing import Any

import pytest
from scaling import scaled

from splitbrain.checkers.registers.deletions import Deletions
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.regular import Regular
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Severity, severity_of

KEYS = 10
NODES = (None, None, "n1", "n2", "n3")


# The definitions: of a key, or of the operations that prove an anomaly.


def sees(o: Operation) -> bool:
    return o.outcome is Outcome.OK and o.applied and o.f in ("read", "cas")


def seen(o: Operation) -> Any:
    return o.argument[0] if o.f == "cas" else o.result


def updates(o: Operation) -> bool:
    """It may have changed the value."""
    if o.outcome is Outcome.FAIL or (o.outcome is Outcome.OK and not o.applied):
        return False
    return o.f in ("write", "delete") or (o.f == "cas" and o.argument[0] != o.argument[1])


def left(o: Operation) -> Any:
    return o.argument[1] if o.f == "cas" else o.argument


def precedes(one: Operation, other: Operation) -> bool:
    return one.outcome is Outcome.OK and one.complete_index < other.invoke_index


def lost_write(operations: list[Operation], initial: Any) -> bool:
    """The last acknowledged update is gone: in the end every read returns what was before it."""
    done = [o for o in operations if updates(o) and o.outcome is Outcome.OK]
    if not done:
        return False
    last = max(done, key=lambda o: o.invoke_index)

    def is_older(value: Any) -> bool:
        setters = [o for o in operations if updates(o) and left(o) == value]
        if not setters:
            return value == initial
        if all(precedes(o, last) for o in setters):
            return True
        alone = len(setters) == 1 and value != initial
        was_seen = any(sees(o) and seen(o) == value and precedes(o, last) for o in operations)
        return alone and setters[0].invoke_index < last.invoke_index and was_seen

    reads = [o for o in operations if sees(o) and not updates(o)]
    knowing = [last, *(o for o in reads if not is_older(seen(o)))]
    late = [o for o in reads if o not in knowing and all(precedes(k, o) for k in knowing)]
    nodes = {o.node for o in late}
    return any(precedes(a, b) for a in late for b in late) and (
        None in nodes or {o.node for o in knowing} <= nodes
    )


def test_a_write_may_remain_on_a_node_that_was_not_read_again():
    def name_of(*nodes: str) -> str:
        rows = [("write", "n1", 1, None), ("write", "n1", 2, None)]
        rows += [("read", node, None, 1) for node in nodes]
        history = History.of(
            Operation(process=at, session=at, f=f, outcome=Outcome.OK, node=node, argument=argument,
                      result=result, invoke_index=2 * at, complete_index=2 * at + 1)
            for at, (f, node, argument, result) in enumerate(rows)
        )  # fmt: skip
        return Linearizable().check(from_history(history)).anomalies[0].name

    assert name_of("n2", "n3") == "stale-read"
    assert name_of("n2", "n3", "n1") == "lost-write"


def thin_air(operations: list[Operation], initial: Any) -> bool:
    """Somebody saw what nobody can have written."""
    known = [initial, *(left(o) for o in operations if updates(o))]
    return any(sees(o) and seen(o) not in known for o in operations)


def founded(proof: tuple[Operation, ...], initial: Any) -> list[Operation]:
    """Few operations need not hold what a compare-and-set found: then only what it left counts."""

    def is_founded(o: Operation) -> bool:
        earlier = [p for p in proof if updates(p) and p.invoke_index < o.complete_index]
        return seen(o) in [initial, *(left(p) for p in earlier if p is not o)]

    return [
        replace(o, f="write", argument=left(o))
        if o.f == "cas" and (o.outcome is Outcome.INFO or not is_founded(o))
        else o
        for o in proof
    ]


def lost_update(proof: list[Operation], initial: Any, explained: Any) -> bool:
    """Two updates of one version: without either of them all would be well."""
    for second in (o for o in proof if sees(o) and updates(o)):
        rest = [o for o in proof if o is not second and not (sees(o) and seen(o) == left(second))]
        for first in (o for o in rest if updates(o) and left(o) != seen(second)):
            others = [
                o for o in proof if o is not first and not (sees(o) and seen(o) == left(first))
            ]
            if explained(rest, initial) and explained(others, initial):
                return True
    return False


def stale_read(proof: list[Operation], initial: Any, explained: Any) -> bool:
    """One that only looked saw what had been there, and without it all would be well."""
    return not thin_air(proof, initial) and any(
        explained([o for o in proof if o is not read], initial)
        for read in proof
        if sees(read) and not updates(read)
    )


def random_history(rng: random.Random, key: int, functions: tuple[str, ...]) -> list[Operation]:
    """A few operations on a register with replicas that lag, and some that overlap."""
    rows, written = [], [None]
    repeats = rng.randint(0, 3) == 0
    for number in range(rng.randint(3, 7)):
        f = "write" if number == 0 else rng.choice(functions)
        outcome = rng.choice([Outcome.OK] * 9 + [Outcome.INFO, Outcome.FAIL])
        value = rng.choice([*written, written[-1], *written[-2:]])
        fresh = rng.choice((1, 2)) if repeats else 10 + number
        result = rng.choice([value] * 15 + [99]) if f == "read" else None
        argument = {"write": fresh, "cas": [value, fresh]}.get(f)
        if f != "read":
            written.append(None if f == "delete" else fresh)
        begin = 1000 * key + 100 * number - rng.choice([0, 0, 0, 95, 195]) + number + 300
        rows.append(
            Operation(
                process=100 * key + number,
                session=100 * key + number,
                key=key,
                node=rng.choice(NODES),
                f=f,
                outcome=outcome,
                invoke_index=begin,
                complete_index=1000 * key + 100 * number + 350,
                argument=argument,
                result=result if outcome is Outcome.OK else None,
            )
        )
    return rows


def batches(count: int, *functions: str) -> Iterator[list[list[Operation]]]:
    for rng in map(random.Random, range(count)):
        yield [random_history(rng, key, functions) for key in range(KEYS)]


def named_rightly(batch: list[list[Operation]], explained: Any, names: Counter[str]) -> None:
    """Each key has the worst name whose definition it fits."""
    verdict = Linearizable().check(
        from_history(History.of(chain.from_iterable(batch)), minimum_ok=0)
    )
    ranks = [severity_of(anomaly.name) for anomaly in verdict.anomalies]
    assert ranks == sorted(ranks)
    found = {anomaly.operations[0].key: anomaly for anomaly in verdict.anomalies}
    for key, rows in enumerate(batch):
        anomaly = found.get(key)
        if anomaly is None:
            assert not lost_write(rows, None)
            assert not thin_air(rows, None)
            continue
        proof, name = anomaly.operations, anomaly.name
        names[name] += 1
        assert (name == "lost-write") is lost_write(rows, None), (name, rows)
        assert not explained(proof, None), anomaly
        proof = founded(proof, None)
        if name == "lost-write":
            assert lost_write(proof, None), anomaly
        if name == "lost-update":
            assert lost_update(proof, None, explained), anomaly
        if name == "stale-read":
            assert stale_read(proof, None, explained), anomaly
        if thin_air(rows, None):
            assert severity_of(name)[0] <= Severity.WRONG, anomaly
        if name in ("thin-air-read", "failed-write-observed"):
            assert thin_air(rows, None)


@pytest.mark.thorough
@pytest.mark.parametrize("functions", [("read", "read", "write"), ("read", "read", "write", "cas")])
def test_linearizable_names_each_key_by_its_definition(explained, functions):
    names: Counter[str] = Counter()
    for batch in batches(60, *functions):
        named_rightly(batch, explained, names)
    assert {"lost-write", "stale-read", "thin-air-read"} <= set(names)
    assert ("lost-update" in names) is ("cas" in functions)


@pytest.mark.parametrize(("ghost", "name"), [(99, "thin-air-read"), (15, "failed-write-observed")])
def test_a_read_that_seemed_a_lost_update_hides_no_worse_read(ghost, name):
    rows = [
        ("write", 15, None, Outcome.FAIL, 0, 1),
        ("write", 10, None, Outcome.OK, 2, 5),
        ("read", None, ghost, Outcome.OK, 3, 6),
        ("write", 12, None, Outcome.OK, 4, 7),
        ("cas", [10, 13], None, Outcome.OK, 8, 9),
        ("read", None, 12, Outcome.OK, 10, 11),
    ]
    history = History.of(
        Operation(process=begin, session=begin, f=f, outcome=outcome, argument=argument,
                  result=result, invoke_index=begin, complete_index=end)
        for f, argument, result, outcome, begin, end in rows
    )  # fmt: skip
    (anomaly,) = Linearizable().check(from_history(history)).anomalies
    assert (anomaly.name, anomaly.operations[-1].result) == (name, ghost)


@pytest.mark.thorough
def test_regular_names_lost_writes_by_their_definition():
    for rows in chain.from_iterable(batches(scaled(60), "read", "read", "write")):
        verdict = Regular().check(from_history(History.of(rows)))
        names = {anomaly.name for anomaly in verdict.anomalies}
        assert ("lost-write" in names) is lost_write(rows, None), rows


@pytest.mark.thorough
def test_deletions_name_lost_writes_by_their_definition():
    for rows in chain.from_iterable(batches(scaled(60), "read", "read", "write", "delete")):
        verdict = Deletions().check(from_history(History.of(rows)))
        done = [o for o in rows if updates(o) and o.outcome is Outcome.OK]
        names = {anomaly.name for anomaly in verdict.anomalies}
        is_write = bool(done) and done[-1].f == "write"
        assert ("lost-write" in names) is (is_write and lost_write(rows, None)), rows
