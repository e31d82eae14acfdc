"""Test the checker for sets: an example of each anomaly, and a comparison with its definition."""

import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import combinations_with_replacement
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from scaling import scaled
from sequential_search import has_order

from splitbrain.checkers.data_types.set import Set
from splitbrain.checkers.shared import findings
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict


def at(begin: int, end: int, f: str, value: Any, outcome: str = "ok", key: Any = None) -> Operation:
    return Operation(
        process=begin,
        session=begin,
        f=f,
        key=key,
        argument=None if f == "read" else value,
        result=value if f == "read" else None,
        outcome=Outcome(outcome),
        invoke_index=begin,
        complete_index=None if outcome == "info" and end % 2 else end,
    )


def judge(*operations: Operation, settled: bool | None = None, **parameters: str) -> Verdict:
    phases = None if settled is None else ((900, Phase(name="final", time_ns=0, settled=settled)),)
    evidence = Evidence(history=History.of(operations), phases=phases)
    return Set(**parameters).check(evidence)


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


@pytest.mark.parametrize("consistency", ["linearizable", "eventual"])
def test_set_that_could_not_be_read_at_the_end_is_unknown(consistency):
    """Its elements may be lost, whatever the other sets show."""
    load = at(0, 1, "add", 1, key="a"), at(2, 3, "add", 2, key="b")
    final = at(901, 902, "read", [1], key="a"), at(903, 904, "read", None, "fail", key="b")
    verdict = judge(*load, *final, settled=True, consistency=consistency)
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("1 set could not be read at the end, so elements may be lost",)
    again = at(905, 906, "read", [2], key="b")
    assert judge(*load, *final, again, settled=True, consistency=consistency).status is Status.VALID


EXAMPLES = {
    "failed-write-observed": (at(0, 1, "add", 1, "fail"), at(2, 3, "read", [1])),
    "phantom-element": (at(0, 1, "add", 1), at(2, 3, "read", [1, 2])),
    "duplicate-elements": (at(0, 1, "add", 1), at(2, 3, "read", [1, 1])),
    "future-read": (at(0, 1, "read", [1]), at(2, 3, "add", 1)),
    "stale-read": (at(0, 1, "add", 1), at(2, 3, "read", []), at(4, 5, "read", [1])),
    "long-fork": (
        *(at(0, 9, "add", 1), at(1, 10, "add", 2)),
        *(at(2, 8, "read", [1]), at(3, 7, "read", [2])),
    ),
}


@pytest.mark.parametrize("name", EXAMPLES)
def test_every_anomaly_has_an_example(name: str) -> None:
    assert names(judge(*EXAMPLES[name])) == [name]


def test_loss_is_reported_only_after_settling() -> None:
    lost = (at(0, 1, "add", 1), at(1000, 1001, "read", []))
    assert names(judge(*lost, settled=True)) == ["lost-element"]
    assert names(judge(*lost, settled=False)) == ["stale-read"]
    assert names(judge(*lost)) == ["stale-read"]
    assert names(judge(*lost, settled=True, consistency="eventual")) == ["lost-element"]
    for settled in (False, None):
        verdict = judge(*lost, settled=settled, consistency="eventual")
        assert verdict.status is Status.UNKNOWN
        assert "1 element is missing" in verdict.reasons[0]


def test_eventual_set_may_lag() -> None:
    lagging = EXAMPLES["stale-read"]
    assert judge(*lagging, consistency="eventual").valid
    assert judge(*EXAMPLES["long-fork"], consistency="eventual").valid


def test_read_with_later_element_has_earlier_one() -> None:
    early, late = at(1, 2, "add", "early"), at(3, 4, "add", "late")
    verdict = judge(early, late, at(0, 5, "read", ["late"]))
    assert names(verdict) == ["stale-read"]
    assert 'before any add of "late" began' in verdict.anomalies[0].explanation
    assert len(verdict.anomalies[0].operations) == 3


def test_stats_of_elements() -> None:
    verdict = judge(
        *(at(0, 1, "add", 1), at(2, 3, "add", 2, "info"), at(4, 5, "add", 3, "info")),
        *(at(6, 7, "read", [1, 2]), at(8, 9, "add", 4)),
    )
    assert verdict.valid
    assert verdict.stats == {"reads": 1, "elements": 2, "never_read": 1, "recovered": 1}


def test_formats_of_sets() -> None:
    adds = [at(2 * n, 2 * n + 1, "add", item) for n, item in enumerate([1, "1", True, None, [1]])]
    for whole in ([1, "1", True, None, [1]], {"#set": [[1], 1, "1", None, True]}):
        assert judge(*adds, at(20, 21, "read", whole)).valid
    assert names(judge(*adds, at(20, 21, "read", [1, "1", True, None, [1], 1.0]))) == [
        "phantom-element"
    ]
    assert judge(*adds, at(20, 21, "read", 7)).status is Status.UNKNOWN


def test_history_without_reads_is_unknown() -> None:
    assert judge(at(0, 1, "add", 1)).status is Status.UNKNOWN
    foreign = from_history(History.of([at(0, 1, "add", 1)]), minimum_ok=0)
    assert Set().check(foreign).valid
    assert judge(at(0, 1, "pop", 1), at(2, 3, "read", [])).status is Status.UNKNOWN


# Definition: in some order each read returns what was added before it.


def step(now: frozenset[Any], o: Operation) -> frozenset[Any] | None:
    if o.f == "add":
        return now | {o.argument}
    if o.outcome is Outcome.INFO or frozenset(o.result or ()) == now:
        return now
    return None


def drawn(rng: random.Random, key: int = 0) -> Sequence[Operation]:
    """Generate operations on one key, with reads from replicas that may lag."""
    size, positions = rng.randint(2, 7), rng.sample(range(40), 14)
    rows, added, seen = [], [], []
    for number in range(size):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        if rng.random() < 0.5:
            value = rng.choice([*added, *range(4)]) if rng.random() < 0.3 else number
            added.append(value)
            outcome = rng.choice(["ok", "ok", "ok", "info", "fail"])
            rows.append(at(begin, end, "add", value, outcome, key))
        else:
            rows.append(at(begin, end, "read", None, rng.choice(["ok"] * 9 + ["info"]), key))
    for position, o in enumerate(sorted(rows, key=lambda o: o.complete_index or 99)):
        if o.f == "read" and o.outcome is Outcome.OK:
            pool = [item for item in added if rng.random() < 0.4 + 0.1 * position]
            result = [
                *dict.fromkeys([*(rng.choice(seen) if seen and rng.random() < 0.6 else ()), *pool])
            ]
            seen.append(result)
            rows[rows.index(o)] = at(o.invoke_index, o.complete_index, "read", result, "ok", key)
    return rows


def compared(seed: int, count: int = 0) -> Status:
    """Compare the verdict on several keys with the definition for each."""
    rng = random.Random(seed)
    keys = [drawn(rng, key) for key in range(count or rng.randint(1, 3))]
    expected = [has_order(rows, frozenset(), step) for rows in keys]
    look = rng.choice(LOOKS)
    verdict = judge(*(shifted(o, 50 * key, look) for key, rows in enumerate(keys) for o in rows))
    if any(o.f == "read" and o.outcome is Outcome.OK for rows in keys for o in rows):
        assert verdict.valid is all(expected), (seed, keys, verdict)
        blamed = {o.key for anomaly in verdict.anomalies for o in anomaly.operations}
        assert blamed == {key for key, fine in enumerate(expected) if not fine}, (seed, verdict)
    return verdict.status


LOOKS: Sequence[Callable[[int], Any]] = (
    lambda element: element,
    lambda element: element - 2**63,
    lambda element: 2**63 - 1 - element if element % 2 else element - 2**63,
    lambda element: element << 40,
    lambda element: element + 2**70,
    lambda element: [element],
    str,
)


def shifted(o: Operation, by: int, look: Callable[[int], Any]) -> Operation:
    """Move an operation in time, and convert its elements."""
    end = None if o.complete_index is None else o.complete_index + by
    argument: Any = o.argument
    result: Any = o.result
    return replace(
        o,
        process=o.process + by,
        invoke_index=o.invoke_index + by,
        complete_index=end,
        argument=None if o.f == "read" else look(argument),
        result=result if result is None else [look(item) for item in result],
    )


@pytest.fixture(autouse=True)
def show_all_anomalies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(findings, "SHOWN", 10**6)


@settings(max_examples=scaled(200), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.integers(0, 2**40))
def test_verdict_matches_definition(seed: int) -> None:
    compared(seed)


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_many_sets_match_definition() -> None:
    for seed in range(2000):
        compared(seed, 50)


# Removals


def test_removed_element_is_absent_until_added_again() -> None:
    rows = [at(0, 1, "add", 1), at(2, 3, "add", 2), at(4, 5, "remove", 1)]
    assert judge(*rows, at(6, 7, "read", [2])).valid
    back = judge(*rows, at(6, 7, "read", [1, 2]))
    assert names(back) == ["stale-read"]
    assert "it was not added again" in back.anomalies[0].explanation
    assert judge(*rows, at(6, 7, "add", 1), at(8, 9, "read", [1, 2])).valid
    gone = judge(*rows, at(6, 7, "add", 1), at(8, 9, "read", [2]))
    assert names(gone) == ["stale-read"]
    assert "it cannot have been removed in between" in gone.anomalies[0].explanation
    assert names(judge(*rows, at(1000, 1001, "read", []), settled=True)) == ["lost-element"]
    assert judge(*rows, at(6, 7, "read", [1, 2]), consistency="eventual").valid
    lost = judge(*rows, at(1000, 1001, "read", [1]), consistency="eventual", settled=True)
    assert names(lost) == ["lost-element"]
    assert names(judge(at(0, 1, "remove", 3), *rows[1:], at(6, 7, "read", [3]))) == [
        "phantom-element",
        "stale-read",
    ]


def test_missing_element_does_not_reappear() -> None:
    rows = [at(0, 10, "add", 1), at(1, 9, "remove", 1), at(12, 13, "read", [])]
    verdict = judge(*rows, at(14, 15, "read", [1]))
    assert names(verdict) == ["stale-read"]
    assert "it cannot have been added after that" in verdict.anomalies[0].explanation
    assert judge(*rows, at(14, 16, "add", 1), at(15, 17, "read", [1])).valid


def test_malformed_read_does_not_hide_anomalies() -> None:
    odd = at(0, 1, "read", 7, key="a")
    wrong = judge(odd, at(2, 3, "read", [1], key="b"))
    assert names(wrong) == ["phantom-element"]
    verdict = judge(odd, at(2, 3, "read", [], key="b"))
    assert verdict.status is Status.UNKNOWN
    assert "1 read returned something other than a set" in verdict.reasons[0]


def removing(now: frozenset[Any], o: Operation) -> frozenset[Any] | None:
    return now - {o.argument} if o.f == "remove" else step(now, o)


def overlap(one: Operation, other: Operation) -> bool:
    assert one.complete_index is not None
    assert other.complete_index is not None
    return max(one.invoke_index, other.invoke_index) < min(one.complete_index, other.complete_index)


@settings(max_examples=scaled(300), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.integers(0, 2**40))
def test_removals_match_definition(seed: int) -> None:
    """Anomalies are real, and contradictions of two reads of an element are found."""
    rng = random.Random(seed)
    rows = []
    positions = rng.sample(range(40), 16)
    for number in range(rng.randint(2, 8)):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        f = rng.choice(["add", "add", "remove", "read", "read"])
        value: Any = rng.randrange(2)
        outcome = "ok" if f == "read" else rng.choice(["ok", "ok", "ok", "info", "fail"])
        if f == "read":
            value = [item for item in range(2) if rng.random() < 0.6]
        rows.append(at(begin, end, f, value, outcome))
    if not any(o.f == "read" for o in rows) or not any(o.f == "remove" for o in rows):
        return
    changes = [o for o in rows if o.f != "read"]
    reads = [
        replace(o, result=[e] if e in o.result else [])
        for o in rows
        if o.f == "read"
        for e in range(2)
    ]  # type: ignore[operator]
    alone = all(
        has_order([*(p for p in changes if p.argument == e), *pair], frozenset(), removing)
        for e in range(2)
        for pair in combinations_with_replacement(reads[e::2], 2)
        if pair[0] is pair[1] or not overlap(*pair)
    )
    verdict = judge(*rows)
    if verdict.valid:
        assert alone, rows
    else:
        assert not has_order(rows, frozenset(), removing), (rows, verdict)


def reads_after_writes(rows: Sequence[Operation]) -> bool:
    """Return whether each read has all adds that ended before it, and only adds that had begun."""
    adds = [o for o in rows if o.f == "add" and o.may_take_effect]
    for read in (o for o in rows if o.f == "read" and o.took_effect):
        must = {o.argument for o in adds if o.took_effect and o.complete_index < read.invoke_index}
        may = {o.argument for o in adds if o.invoke_index < read.complete_index}
        if not must <= set(read.result) <= may:
            return False
    return True


@pytest.mark.thorough
def test_read_after_write_equals_its_definition() -> None:
    for seed in range(scaled(1000)):
        rng = random.Random(seed)
        keys = [drawn(rng, key) for key in range(2)]
        operations = [shifted(o, 50 * key, str) for key, rows in enumerate(keys) for o in rows]
        verdict = judge(*operations, settled=bool(seed % 2), consistency="read-after-write")
        blamed = {o.key for anomaly in verdict.anomalies for o in anomaly.operations}
        assert blamed == {key for key, rows in enumerate(keys) if not reads_after_writes(rows)}, (
            seed
        )


def test_read_after_write_lies_between_the_other_levels() -> None:
    level = {"consistency": "read-after-write"}
    flickers = at(0, 1, "add", 1, "info"), at(2, 3, "read", [1]), at(4, 5, "read", [])
    scan = at(1, 2, "add", "early"), at(3, 4, "add", "late"), at(0, 5, "read", ["late"])
    for allowed in (flickers, scan, EXAMPLES["long-fork"]):
        assert judge(*allowed).anomalies
        assert judge(*allowed, **level).valid
    assert names(judge(*EXAMPLES["stale-read"], **level)) == ["stale-read"]
    assert judge(*scan, at(6, 7, "remove", "late"), **level).status is Status.UNKNOWN
