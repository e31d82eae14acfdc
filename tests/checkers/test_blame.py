"""A read is blamed for what the updates of a key do not have without it."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.runs.simulate import simulate


def history(*rows: tuple[str, object, int, int | None]) -> list[Operation]:
    """Each row: the function, its value, its beginning, and its end unless that is unknown."""
    return [
        Operation(
            process=number,
            session=number,
            f=f,
            outcome=Outcome.INFO if end is None else Outcome.OK,
            argument=None if f == "read" else value,
            result=value if f == "read" else None,
            invoke_index=begin,
            complete_index=end,
        )
        for number, (f, value, begin, end) in enumerate(sorted(rows, key=lambda row: row[2]))
    ]


def anomalies(operations: list[Operation]) -> tuple[Anomaly, ...]:
    return Linearizable().check(from_history(History.of(operations), minimum_ok=0)).anomalies


WRITES = (("write", 50, 0, 3), ("write", 51, 1, 4))


def test_a_stale_read_is_not_a_lost_update():
    [found] = anomalies(history(*WRITES, ("read", 50, 5, 6), ("cas", [51, 58], 7, 8)))
    assert found.name == "stale-read"
    assert found.explanation.startswith("process 2's read returned 50")


def test_a_read_of_an_update_that_never_stayed_is_not_a_lost_update():
    rows = ("write", 1, 0, 1), ("write", 2, 2, None), ("read", 2, 3, 4), ("cas", [1, 3], 5, 6)
    [found] = anomalies(history(*rows))
    assert found.name == "nonlinearizable"
    assert found.explanation.startswith("process 2's read returned 2")


def test_updates_that_contradict_each_other_stay_a_lost_update():
    updates = ("cas", [51, 57], 7, 8), ("cas", [51, 58], 9, 10)
    [found] = anomalies(history(*WRITES, ("read", 50, 5, 6), *updates))
    assert found.name == "lost-update"


def lagging_reads(rng: random.Random) -> list[Operation]:
    """Return operations on a register whose updates are correct, and whose reads may be old."""
    values: list[int | None] = [None]
    rows = []
    for number in range(1, 8):
        f = rng.choice(("read", "write", "cas"))
        value = {"read": rng.choice(values[-2:]), "write": number, "cas": [values[-1], number]}[f]
        values += [number] * (f != "read")
        at = 100 * number + number
        rows.append((f, value, at - rng.choice((10, 160)), at + rng.choice((20, 170))))
    return history(*rows)


@pytest.mark.thorough
def test_correct_updates_are_never_blamed(explained):
    names: Counter[str] = Counter()
    for seed in range(400):
        operations = lagging_reads(random.Random(seed))
        found = anomalies(operations)
        assert bool(found) is not explained(operations, None), seed
        names.update(item.name for item in found)
    assert names["stale-read"] > 20
    assert names.keys() <= {"stale-read", "lost-write"}


@pytest.mark.thorough
@pytest.mark.parametrize(
    "bug",
    [
        "stale-read",
        *(
            pytest.param(bug, marks=pytest.mark.slow("CI has the same runs with the first bug"))
            for bug in ("unconfirmed-read-index", "early-read-index")
        ),
    ],
)
def test_planted_bugs_of_the_read_path_are_stale_reads(bug: str):
    plan = catalog.plan_of_bug(catalog.bug(bug), seed=1, cluster="sim")
    results = (simulate(replace(plan, seed=seed)) for seed in range(3))
    names = {item.name for one in results for item in one.verdicts["linearizable"].anomalies}
    assert names == {"stale-read"}
