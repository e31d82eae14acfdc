"""Test the checkers availability and messages: specimens, and counting one by one."""

import random
from fractions import Fraction

from scaling import scaled

from splitbrain.checkers.every_run.availability import Availability
from splitbrain.checkers.every_run.messages import Messages
from splitbrain.core.evidence import Evidence, Message, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict


def history_of(outcomes) -> History:
    return History.of(
        Operation(
            process=at,
            session=at,
            f="write",
            argument=at,
            start_ns=(at + 1) * 10**8,
            outcome=Outcome(outcome),
            error=None if outcome == "ok" else "busy",
            invoke_index=2 * at,
            complete_index=2 * at + 1,
        )
        for at, outcome in enumerate(outcomes)
    )


def availability(outcomes, **facts) -> Verdict:
    return Availability().check(Evidence(history=history_of(outcomes), facts=facts))


def test_total_availability_allows_no_failure_and_without_a_promise_nothing_is_judged():
    assert not availability(["ok", "fail"]).judges
    assert availability(["ok", "ok"], availability=1).valid
    (found,) = availability(["ok", "info", "fail"], availability=1).anomalies
    assert found.name == "low-availability"
    assert found.explanation.endswith("but 2 of 3 did not; 2 ended with: busy")
    assert [item.argument for item in found.operations] == [1, 2]


def test_availability_matches_exact_fractions():
    seen = set()
    for seed in range(scaled(600)):
        rng = random.Random(seed)
        outcomes = rng.choices(["ok", "fail", "info"], [4, 1, 1], k=rng.randint(1, 10))
        tenths = rng.randint(0, 10)
        is_enough = Fraction(outcomes.count("ok"), len(outcomes)) >= Fraction(tenths, 10)
        status = availability(outcomes, availability=tenths / 10).status
        assert status is (Status.VALID if is_enough else Status.INVALID), seed
        seen.add(is_enough)
    assert seen == {True, False}


def test_messages_of_clients_are_not_counted_and_nothing_is_judged():
    for seed in range(scaled(200)):
        rng = random.Random(seed)
        count, names = rng.randint(1, 4), ["n1", "n2", "lin-kv", "p0"]
        routes = [(*rng.sample(names, 2), rng.choice([5, None])) for _ in range(rng.randint(0, 9))]
        messages = tuple(
            Message(number=n, sender=a, receiver=b, kind="x", sent_ns=0, arrived_ns=at, fate="")
            for n, (a, b, at) in enumerate(routes)
        )
        verdict = Messages().check(Evidence(history=history_of(["ok"] * count), messages=messages))
        arrivals = [route[2] for route in routes if "p0" not in route]
        assert not verdict.judges
        assert verdict.stats == {
            "msgs_per_op": round(len(arrivals) / count, 2),
            "sent": len(arrivals),
            "lost": arrivals.count(None),
            **({"delay_median_ms": 0} if any(arrivals) else {}),
        }


def test_late_messages_and_a_rate_that_was_not_reached_are_named():
    def reasons(late_ms, rate_hz):
        phases = (0, Phase(name="main", time_ns=0)), (200, Phase(name="heal", time_ns=20 * 10**9))
        traces = {"n1": Trace(node="n1", records=({"late_ms": 1}, {}, {"late_ms": late_ms}))}
        history, facts = history_of(["ok"] * 100), {"rate_hz": rate_hz}
        evidence = Evidence(history=history, traces=traces, phases=phases, facts=facts)
        return " ".join(Messages().check(evidence).reasons)

    assert reasons(5, 12) == ""
    assert "up to 449 ms to 1 message" in reasons(449, 10)
    assert "10.0 operations a second, not 50" in reasons(5, 50)
