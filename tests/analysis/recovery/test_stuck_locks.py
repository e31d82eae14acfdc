"""A lock must be granted again after its confirmed release."""

import random

import pytest
from analysis.recovery.test_exemptions import FOREVER_S, KILL, judge, simulate_recovery
from scaling import scaled
from timed_runs import op, timed_run

from splitbrain.analysis.recovery.locks import find_stuck_locks
from splitbrain.analysis.recovery.model import Service
from splitbrain.core.fault import Schedule
from splitbrain.core.meanings import declaration_facts
from splitbrain.core.operation import Function

REPLIES = {
    "granted": {"f": "acquire"},
    "refused": {"f": "acquire", "applied": False},
    "perhaps granted": {"f": "acquire", "outcome": "info"},
    "released": {"f": "release"},
    "perhaps released": {"f": "release", "outcome": "info"},
    "not released": {"f": "release", "applied": False},
}


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("store", ["OneSlowRelease", "SlowRelease"])
@pytest.mark.parametrize(("schedule", "time_limit_s"), [(Schedule(()), 1.5), (KILL, 5.0)])
def test_a_released_lock_is_asked_for_until_the_bound(store, schedule, time_limit_s):
    load = {"schedule": schedule, "time_limit_s": time_limit_s, "parameters": {"ops_per_key": 40}}
    (anomaly,) = simulate_recovery(store, "mutex", {"amount": FOREVER_S}, **load).anomalies
    assert anomaly.name == "unavailable-key"
    assert anomaly.explanation.startswith("after a confirmed release, no acquire succeeded on")

    late = simulate_recovery(store, "mutex", {"amount": 2.0}, **load)
    assert (late.status, late.warnings) == ("valid", ())


def is_stuck(replies):
    """Follow one lock through replies that do not overlap."""
    if "perhaps granted" in replies or "released" not in replies:
        return False
    since_release = replies[::-1][: replies[::-1].index("released")]
    is_free = replies.count("granted") == replies.count("released")
    return is_free and "granted" not in since_release and since_release.count("refused") >= 3


def test_stuck_locks_agree_with_their_definition():
    rng = random.Random(1)
    seen = set()
    for _ in range(scaled(400)):
        locks = {
            key: ["granted", *rng.choices([*REPLIES], [2, 12, 1, 4, 1, 1], k=8)] for key in "ab"
        }
        run = timed_run(
            op(at_s, key=key, **REPLIES[reply])
            for key, replies in locks.items()
            for at_s, reply in enumerate(replies)
        )
        outages = find_stuck_locks(Service(run.history, run, 10))
        expected = {(key,) for key, replies in locks.items() if is_stuck(replies)}
        assert {outage.keys for outage in outages} == expected, locks
        seen.add(bool(expected))
    assert seen == {True, False}


@pytest.mark.parametrize(
    ("last_reply", "facts", "status"),
    [
        ("refused", {}, "invalid"),
        ("granted", {}, "valid"),
        ("perhaps granted", {}, "unknown"),
        ("refused", {"lock_lease_s": 5}, "invalid"),
        ("refused", {"lock_lease_s": 60}, "unknown"),
        ("refused", declaration_facts([Function(name="release", removes=True)]), "valid"),
    ],
)
def test_a_lock_is_accused_only_if_nobody_can_hold_it(last_reply, facts, status):
    replies = ["granted", "released", *["refused"] * 60, last_reply]
    operations = [op(at_s, key="a", **REPLIES[reply]) for at_s, reply in enumerate(replies)]
    operations.append(op(50, f="acquire", key="new"))
    verdict = judge(operations, facts=facts, phases={"main": 0, "final": 50, "retry": 51})
    assert verdict.status == status
