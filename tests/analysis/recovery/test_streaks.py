"""When the failures on a key that has not failed over are suspect, and when they form a series."""

import pytest

from splitbrain.analysis.recovery.key_failover import (
    Attempt,
    KeyFailover,
    Streak,
    split_into_series,
)
from splitbrain.analysis.recovery.new_failures import NewFailures, is_failure
from splitbrain.core.journal import Complete
from splitbrain.core.meanings import BUILT_IN_MEANINGS

BOUND = 1000


def play(keys, at, key, outcomes, node="n2", kind="write"):
    for number, outcome in enumerate(outcomes):
        attempt = Attempt(kind, [key], node, at + number, at + number + 1)
        if outcome == "x":
            keys.add_failure(attempt)
        else:
            keys.add_answer(attempt, is_success=outcome == ".")


def begin(usual="." * 98):
    """Return an absence whose first write ended at 100. usual: how its key fared afterwards."""
    keys = KeyFailover(BUILT_IN_MEANINGS, ["n2", "n3"])
    play(keys, 99, "good", "." + usual)
    return keys


def estimate_chance(keys, count=2, node="n2"):
    play(keys, 300, "new", "x" * count + ".", node)
    return keys.estimate_chance(keys._ended_streaks[-1])


@pytest.mark.parametrize(
    ("usual", "rate"),
    [
        ("." * 98, 1 / 100),
        ("x......." * 2, 3 / 18),
        ("xxx." + "." * 20, 2 / 4),
        ("x" * 9 + "." * 20, 0.7),
    ],
)
def test_a_streak_is_as_likely_as_failures_on_the_hottest_answered_key(usual, rate):
    assert estimate_chance(begin(usual), 3) == pytest.approx(rate**3)


@pytest.mark.parametrize(("size", "counts"), [(49, False), (50, True), (51, True)])
def test_a_node_that_often_refuses_may_be_a_follower_of_the_key(size, counts):
    keys = begin("x".ljust(size, "."))
    play(keys, 200, "good", ".", "n3")
    assert estimate_chance(keys) == pytest.approx((2 / (size + 2)) ** 2 if counts else 1)


def test_answers_at_a_node_that_is_away_do_not_make_it_one_to_ask():
    keys = begin("x.......")
    play(keys, 200, "good", ".", "n1")
    assert estimate_chance(keys) == pytest.approx(0.2**2)


@pytest.mark.parametrize(
    ("usual", "failures", "is_suspect"),
    [(30, 2, True), (29, 2, False), (29, 3, True), (1100, 1, False)],
)
def test_a_suspect_streak_has_two_failures_and_is_unusual(usual, failures, is_suspect):
    keys = begin("." * usual)
    play(keys, 2000, "new", "x" * failures)
    assert len(keys.find_open_suspects()) == is_suspect


@pytest.mark.parametrize(
    ("at", "node", "kind", "counts"),
    [
        (100, "n2", "write", True),
        (99, "n2", "write", False),
        (101, "n1", "write", False),
        (101, "n2", "read", False),
    ],
)
def test_a_failure_counts_once_the_rest_has_served_its_kind(at, node, kind, counts):
    keys = begin()
    play(keys, at, "new", "x", node, kind)
    assert keys.has_failure_since(0) == keys.has_failure_since(at + 1) == counts
    assert not keys.has_failure_since(at + 2)


def test_reads_and_refusals_show_no_takeover():
    keys = KeyFailover(BUILT_IN_MEANINGS, ["n2"])
    play(keys, 1, "a", ".", kind="read")
    play(keys, 2, "b", "-", kind="cas")
    play(keys, 5, "c", "xx", kind="read")
    assert (keys.first_write_ns, keys.served_key_count, keys.last_success_ns) == (None, 1, 2)
    assert not keys.has_failure_since(0)
    assert keys.find_last_failure_ns(BOUND) == 0


def test_only_an_answer_to_a_failing_kind_ends_a_streak():
    keys = begin()
    play(keys, 300, "new", "xx")
    play(keys, 310, "new", ".", kind="read")
    assert len(keys.find_open_suspects()) == 1
    play(keys, 320, "new", ".")
    (streak,) = keys.find_ended_suspects()
    assert (streak.from_ns, streak.until_ns, streak.served_again_ns) == (300, 302, 321)


@pytest.mark.parametrize(("at", "last"), [(110, 112), (600, 602), (601, 100)])
def test_only_a_series_soon_after_the_first_write_prolongs_the_failover(at, last):
    keys = begin()
    play(keys, at, "new", "xx.")
    play(keys, 5000, "later", "xx")
    assert keys.find_last_failure_ns(BOUND) == last


@pytest.mark.parametrize(
    ("now", "served", "goes_on"),
    [(1412, 0, True), (1413, 0, False), (920, 24, True), (920, 25, False)],
)
def test_a_series_ends_after_half_a_bound_or_many_served_keys(now, served, goes_on):
    keys = begin()
    for key in range(6):
        play(keys, 199, -1 - key, ".")
    for at, key in ((200, "old"), (900, "a"), (910, "b")):
        play(keys, at, key, "xx")
    for key in range(served):
        play(keys, 915, key, ".")
    assert [it.key for it in keys.find_current_series(now, BOUND)] == (
        ["a", "b"] if goes_on else []
    )


def make_streak(from_ns, until_ns, served_first, served_last):
    return Streak(
        from_ns, served_first, served_last, [Attempt("write", [], "n2", from_ns, until_ns)]
    )


@pytest.mark.parametrize(("at", "served", "count"), [(1400, 54, 1), (1401, 30, 2), (1000, 55, 2)])
def test_a_gap_counts_from_the_latest_failure_of_any_streak(at, served, count):
    streaks = [
        make_streak(at, 2000, served, 60),
        make_streak(1, 900, 0, 30),
        make_streak(2, 3, 0, 0),
    ]
    assert len(split_into_series(streaks, BOUND)) == count


def reply(outcome, at=0):
    return Complete(
        invoke=0,
        outcome={"x": "fail", "?": "info"}.get(outcome, "ok"),
        time_ns=at,
        applied=outcome != "-",
    )


@pytest.mark.parametrize(("kind", "failures"), [("write", "-x?"), ("cas", "x?"), ("read", "x?")])
def test_only_a_write_without_a_condition_fails_by_not_being_applied(kind, failures):
    assert (
        "".join(it for it in ".-x?" if is_failure(BUILT_IN_MEANINGS[kind], reply(it))) == failures
    )


@pytest.mark.parametrize(
    ("keys", "is_new"),
    [(["c"], True), (["a", "c"], True), (["a"], False), (["a", "b"], False), ([], True)],
)
def test_a_failure_is_new_unless_it_also_hits_served_keys_or_came_before_the_faults(keys, is_new):
    failures, write = NewFailures(), BUILT_IN_MEANINGS["write"]
    for named, outcome in ((["d"], "x"), (["a", "b"], "."), (keys, "x")):
        failures.add("write", write, named, reply(outcome, at=5))
    assert failures.has_any_since(4, ()) == failures.has_any_since(5, ()) == is_new
    assert not failures.has_any_since(6, ())
    assert not failures.has_any_since(4, [("write", "fail")])
