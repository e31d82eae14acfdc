"""Test the checker for locks: an example of each anomaly, and a comparison with brute force."""

from collections.abc import Sequence
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.checkers.data_types.mutex import Mutex
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

NEVER = 10**9


def at(begin: int, end: int | None, f: str, process: int, **fields: Any) -> Operation:
    own: dict[str, Any] = {"outcome": Outcome.INFO if end is None else Outcome.OK, **fields}
    return Operation(
        f=f, process=process, session=process, invoke_index=begin, complete_index=end, **own
    )


def judge(*operations: Operation, **parameters: Any) -> Verdict:
    return Mutex(**parameters).check(from_history(History.of(operations)))


def is_exclusive(rows: Sequence[Operation], permits: int = 1, *, reentrant: bool = False) -> bool:
    """Return whether some order explains operations on one lock with increasing tokens.

    Refused operations are ignored, and a lock may be free once its holder has crashed.
    """
    effective = [item for item in rows if item.outcome is not Outcome.FAIL and item.applied]
    acts = [
        (item.invoke_index, _end(item), item.f, item.process, item.result, _is_sure(item))
        for item in effective
    ]
    crashes = [item for item in rows if item.outcome is Outcome.INFO]
    acts += [(item.invoke_index, NEVER, "crash", item.process, None, False) for item in crashes]
    return _explained(acts, {}, -1, (permits, reentrant))


def _is_sure(item: Operation) -> bool:
    return item.outcome is Outcome.OK


def _end(item: Operation) -> int:
    return item.complete_index if _is_sure(item) and item.complete_index is not None else NEVER


def _explained(acts: list[Any], held: dict[int, int], token: float, kind: tuple[int, bool]) -> bool:
    """Try each operation that may come next, followed by all others. held: by process."""
    if not any(act[5] for act in acts):
        return True
    permits, reentrant = kind
    counts = permits > 1 or reentrant
    soonest = min(act[1] for act in acts if act[5])
    for position, (begin, _, f, process, got, _) in enumerate(acts):
        if begin > soonest:
            continue
        own, granted = held.get(process, 0), token
        if f == "acquire":
            taken = sum(held.values()) if permits > 1 else len({*held} - {process})
            is_greater = got is None or got > token or (own > 0 and got == token)
            if taken >= permits or (permits == 1 and not is_greater):
                continue
            own, granted = own + 1 if counts else 1, token if got is None else got
        else:
            own = max(0, own - 1) if counts and f == "release" else 0
        after = {**held, process: own} if own else {p: n for p, n in held.items() if p != process}
        if _explained([*acts[:position], *acts[position + 1 :]], after, granted, kind):
            return True
    return False


TOKENS: Sequence[Sequence[Any]] = (
    range(20),
    [2**63 - 3 + n for n in range(20)],
    [n / 4 for n in range(20)],
    [n if n % 2 else float(n) for n in range(20)],
)
"""Fencing tokens of different number types, in order."""


def locked(rng: Random) -> list[Operation]:
    """Generate overlapping operations on a mostly correct lock."""
    fenced, lies = rng.random() < 0.5, rng.random() < 0.6
    tokens = rng.choice(TOKENS)
    holder, granted = None, 0
    free: dict[int, float] = dict.fromkeys(range(3), 0.0)
    drawn: list[tuple[float, float, dict[str, Any]]] = []
    for number in range(rng.randint(2, 7)):
        if not free:
            break
        process = rng.choice([*free])
        begin = max(free[process], number - rng.choice([0, 0, 1, 2])) + rng.random() / 2
        end = max(begin, number + rng.choice([0, 0, 1, 2])) + rng.random() / 2
        free[process] = end
        outcome = rng.choice([Outcome.OK] * 6 + [Outcome.INFO, Outcome.FAIL])
        happens = outcome is Outcome.OK or (outcome is Outcome.INFO and rng.random() < 0.5)
        is_odd = lies and rng.random() < 0.4
        f = "release" if holder == process and rng.random() < 0.8 else "acquire"
        applied = f == "release" or holder in (None, process) or is_odd
        result = None
        if f == "acquire" and applied and happens:
            granted += not is_odd and holder != process
            holder, result = process, tokens[granted] if fenced else None
            if is_odd and fenced:
                result = tokens[rng.randint(0, granted)]
        elif f == "release" and happens:
            holder = None
        if outcome is Outcome.INFO:
            del free[process]
        is_known = outcome is Outcome.OK
        own = {"result": result if is_known else None, "applied": applied or not is_known}
        drawn.append((begin, end, {"f": f, "process": process, "outcome": outcome, **own}))
    moments = sorted(moment for begin, end, _ in drawn for moment in (begin, end))
    return [
        at(
            moments.index(begin),
            None if fields["outcome"] is Outcome.INFO else moments.index(end),
            **fields,
        )
        for begin, end, fields in drawn
    ]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    "parameters", [{}, {"reentrant": True}, {"permits": 2}, {"permits": 3}], ids=str
)
@given(seed=st.integers(0, 2**40))
def test_locks_match_brute_force(parameters: dict[str, Any], seed: int) -> None:
    rng = Random(seed)
    for rows in (locked(rng) for _ in range(6)):
        if any(item.f == "acquire" and item.took_effect for item in rows):
            verdict = judge(*rows, **parameters)
            assert verdict.valid is is_exclusive(rows, **parameters), (rows, verdict)


def test_mutual_exclusion_violation_is_explained() -> None:
    times = [{"start_ns": n * 10**9, "end_ns": n * 10**9 + 10**8} for n in range(4)]
    rows = [
        at(0, 1, "acquire", 3, **times[0]),
        at(2, 3, "acquire", 5, **times[1]),
        at(4, 5, "release", 3, **times[2]),
        at(6, 7, "release", 5, **times[3]),
    ]
    (anomaly,) = judge(*rows).anomalies
    assert anomaly.name == "mutual-exclusion-violation"
    assert "process 3 and process 5 both held the lock from 1.100 s to 2.000 s" in (
        anomaly.explanation
    )
    assert anomaly.operations == tuple(rows)


def test_fencing_tokens_must_increase() -> None:
    def held(first: int, second: int) -> Verdict:
        return judge(
            at(0, 1, "acquire", 0, result=first),
            at(2, 3, "release", 0),
            at(4, 5, "acquire", 1, result=second),
        )

    assert held(7, 9).valid
    for token in (7, 6):
        assert [anomaly.name for anomaly in held(7, token).anomalies] == ["nonmonotonic-token"]


def test_crashed_client_may_have_released_lock() -> None:
    crash = at(2, None, "release", 0)
    assert judge(at(0, 1, "acquire", 0), crash, at(4, 5, "acquire", 1)).valid
    assert judge(at(0, 1, "acquire", 0), at(4, 5, "acquire", 1)).status is Status.INVALID


def test_history_without_holder_is_unknown() -> None:
    assert judge(at(0, 1, "acquire", 0, applied=False)).status is Status.UNKNOWN
    assert judge(at(0, 1, "acquire", 0), at(2, 3, "read", 0)).status is Status.UNKNOWN


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


def test_tokens_of_all_number_types_are_compared() -> None:
    first, again = at(0, 1, "acquire", 0, result=3), at(2, 3, "acquire", 0, result=2)
    assert names(judge(first, again)) == ["nonmonotonic-token"]
    same = at(2, 3, "acquire", 0, result=3)
    assert judge(first, same).valid
    assert names(judge(first, same, at(4, 5, "release", 0), at(6, 7, "acquire", 1, result=3))) == [
        "nonmonotonic-token"
    ]
    for one, other in ((2.5, 1.5), (2**63, 7), (2**64 + 1, 2**64), ("2.5M", 2)):
        rows = at(0, 1, "acquire", 0, result=one), at(2, 3, "release", 0)
        assert names(judge(*rows, at(4, 5, "acquire", 1, result=other))) == ["nonmonotonic-token"]
    named = judge(at(0, 1, "acquire", 0, result="lease-7"))
    assert named.valid
    assert named.reasons == ("1 token not compared: not a number",)


def test_semaphore_permits() -> None:
    rows = [at(2 * n, 2 * n + 1, "acquire", n) for n in range(3)]
    assert judge(*rows[:2], permits=2).valid
    verdict = judge(*rows, permits=2)
    assert names(verdict) == ["mutual-exclusion-violation"]
    assert "3 permits of the semaphore were held" in verdict.anomalies[0].explanation
    assert verdict.anomalies[0].operations == tuple(rows)
    own = [at(0, 1, "acquire", 0), at(2, 3, "acquire", 0), at(4, 5, "release", 0)]
    assert judge(*own, at(6, 7, "acquire", 1), permits=2).valid
    assert not judge(*own[:2], at(6, 7, "acquire", 1), permits=2).valid
    three = at(0, 1, "acquire", 0, argument=3)
    assert judge(three, permits=3).valid
    assert not judge(three, permits=2).valid


def test_release_returns_given_number_of_permits() -> None:
    rows = [at(0, 1, "acquire", 0, argument=2), at(2, 3, "release", 0, argument=2)]
    both = at(4, 5, "acquire", 1, argument=2.0)
    assert judge(*rows, both, permits=2).valid
    one = at(2, 3, "release", 0)
    (anomaly,) = judge(rows[0], one, both, permits=2).anomalies
    assert anomaly.explanation.endswith("which has 2: process 0 still held some")
    assert one not in anomaly.operations


def test_reentrant_lock_needs_as_many_releases() -> None:
    rows = [at(0, 1, "acquire", 0), at(2, 3, "acquire", 0), at(4, 5, "release", 0)]
    other = at(8, 9, "acquire", 1)
    assert judge(*rows, other).valid
    assert names(judge(*rows, other, reentrant=True)) == ["mutual-exclusion-violation"]
    assert judge(*rows, at(6, 7, "release", 0), other, reentrant=True).valid


def test_crashed_client_must_acquire_again() -> None:
    rows = [at(0, 1, "acquire", 0), at(2, None, "acquire", 0), at(4, 5, "acquire", 1)]
    back = Operation(
        process=7, session=0, f="acquire", outcome=Outcome.OK, invoke_index=6, complete_index=7
    )
    assert judge(*rows).valid
    assert names(judge(*rows, back)) == ["mutual-exclusion-violation"]


@pytest.mark.parametrize("parameters", [{"permits": 0}, {"permits": 2, "reentrant": True}])
def test_invalid_parameters(parameters: dict[str, Any]) -> None:
    with pytest.raises(UsageError, match="mutex: "):
        Mutex(**parameters)
