"""The checker for leases: the end of a run, and a comparison with the definition."""

from collections import Counter
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from scaling import scaled

from splitbrain.checkers.data_types.leases import Leases
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

SECOND = 10**9


def at(begin: int, end: int, f: str, result: Any, **fields: Any) -> Operation:
    """Return an operation whose places in the history are also its seconds."""
    return Operation(
        **{"outcome": Outcome.OK, "node": "n1", **fields},
        f=f,
        result=result,
        process=begin,
        session=begin,
        invoke_index=begin,
        complete_index=end,
        start_ns=begin * SECOND,
        end_ns=end * SECOND,
    )


@pytest.mark.parametrize(
    ("last_s", "items", "is_settled", "status"),
    [
        (20, [], True, Status.VALID),
        (50, [7], True, Status.INVALID),
        (20, [7], True, Status.UNKNOWN),
        (50, [7], False, Status.UNKNOWN),
    ],
)
def test_items_must_be_gone_some_time_after_the_system_has_settled(
    last_s, items, is_settled, status
):
    rows = [
        at(0, 1, "lease", 3, argument=[7, False]),
        at(10, 11, "leased", [7]),
        at(last_s, last_s + 1, "leased", items),
        at(60, 61, "leased", [], node="n2"),
    ]
    final = Phase(name="final", time_ns=5 * SECOND, settled=is_settled)
    verdict = Leases().check(replace(from_history(History.of(rows)), phases=((5, final),)))
    assert verdict.status is status
    assert {anomaly.name for anomaly in verdict.anomalies} <= {"outlived-lease"}


@pytest.mark.parametrize(("kind", "status"), [("kill", Status.INVALID), ("clock", Status.VALID)])
def test_only_a_wrong_clock_excuses_an_early_expiry(kind, status):
    history = History.of([at(0, 1, "lease", 30, argument=[7, False]), at(2, 3, "leased", [])])
    fault = FaultEvent(fault="f", kind=kind, state=FaultState.ACTIVE, time_ns=1)
    assert Leases().check(replace(from_history(history), faults=((1, fault),))).status is status


def by_definition(lease: Any, read: Any) -> str | None:
    if lease.outcome is not Outcome.OK or lease.complete_index > read.invoke_index:
        return None
    if lease.key == read.key and lease.argument[0] in read.result:
        return "outlived-lease" if lease.result is None else None
    is_early = read.end_ns < lease.start_ns + 0.9 * (lease.result or 0) * SECOND
    return "early-expiry" if is_early and lease.key == read.key else None


def test_the_anomalies_are_those_of_the_definition():
    seen = Counter[Any]()
    for seed in range(scaled(400)):
        rng = Random(seed)
        times = rng.sample(range(12), 12)
        spans = [sorted(times[n : n + 2]) for n in range(0, 12, 2)]
        leases = [
            at(*span, "lease", rng.choice([None, 0, 7, 30]), argument=[n, False], key=n // 2)
            for n, span in enumerate(spans[:3])
        ]
        leases[0] = rng.choice([leases[0], replace(leases[0], outcome=Outcome.INFO, result=None)])
        reads = [
            at(*span, "leased", rng.sample(range(3), rng.randint(0, 3)), key=rng.randrange(2))
            for span in spans[3:]
        ]
        expected = {by_definition(lease, read) for lease in leases for read in reads} - {None}
        verdict = Leases().check(from_history(History.of([*leases, *reads])))
        assert {anomaly.name for anomaly in verdict.anomalies} == expected, seed
        seen.update(expected or ["valid"])
    assert len(seen) == 3
