"""Many runs together: what was new, what is still to be expected, and which goals are open."""

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.analysis.coverage.coverage import HUNDRED, Coverage, RunCoverage
from splitbrain.analysis.coverage.goals import Goal
from splitbrain.analysis.coverage.summary import CoverageSummary, GoalReached

GOALS = (Goal.read("a"), Goal.read("b"))
RUNS = st.builds(
    RunCoverage,
    st.dictionaries(st.sampled_from("abcdefgh"), st.sets(st.sampled_from("xyz")).map(tuple)),
    st.sets(st.sampled_from("ab")).map(tuple),
)


def added(runs, **options):
    coverage = Coverage(GOALS, **options)
    for seed, run in runs:
        coverage.add(seed, run)
    return coverage


@given(st.dictionaries(st.integers(0, 10_000), RUNS, max_size=20), st.integers(1, 30), st.randoms())
def test_the_order_in_which_runs_end_does_not_matter(runs, limit, random):
    others = list(runs.items())
    random.shuffle(others)
    assert added(runs.items(), limit=limit).summary() == added(others, limit=limit).summary()


@given(st.lists(RUNS, max_size=20))
def test_it_holds_what_all_runs_showed(runs):
    coverage = added(enumerate(runs))
    shown = [set(run) for run in runs]
    expected = {
        one: (
            sum(one in run for run in shown),
            next(i for i, run in enumerate(shown) if one in run),
        )
        for one in set().union(*shown)
    }
    assert dict(coverage) == expected
    assert len(coverage) == sum(coverage.new_by_hundred()) == len(expected)


def test_new_features_are_reported_once():
    coverage = Coverage()
    assert coverage.add(1, RunCoverage({"a": ("x", "y")})) == (("a", "x"), ("a", "y"))
    assert coverage.add(2, RunCoverage({"a": ("x", "z")})) == (("a", "z"),)
    assert coverage.add(3, RunCoverage({"a": ("x",)})) == ()


def test_goals_are_reported_with_their_counts():
    coverage = added([(7, RunCoverage(reached=("a",))), (5, RunCoverage(reached=("a",)))])
    assert coverage.summary().goals == [GoalReached("a", 2, 5), GoalReached("b", 0, None)]
    assert coverage.summary().never_reached == ["b"]


def test_new_ones_are_counted_by_hundreds_of_runs():
    runs = [(seed, RunCoverage({str(min(seed, 150)): ("x",)})) for seed in range(250)]
    assert added(runs).new_by_hundred() == [100, 51, 0]


def test_memory_is_bounded_and_the_number_is_estimated():
    runs = [(seed, RunCoverage({f"{seed}": ("x",)})) for seed in range(20_000)]
    coverage = added(runs, limit=1_000)
    assert 250 < len(dict(coverage)) <= 1_000
    assert 0.8 < len(coverage) / 20_000 < 1.25


def test_it_is_exhausted_once_nothing_new_is_expected():
    same = RunCoverage({"a": ("x",)})
    assert not added((seed, same) for seed in range(HUNDRED - 1)).is_exhausted
    assert added((seed, same) for seed in range(HUNDRED)).is_exhausted
    assert not added((seed, RunCoverage({f"{seed}": ("x",)})) for seed in range(500)).is_exhausted


def test_the_summary_is_json():
    summary = added([(7, RunCoverage({"a": ("x",)}, ("a",)))]).summary()
    read = msgspec.json.decode(msgspec.json.encode(summary), type=CoverageSummary)
    assert msgspec.json.encode(read) == msgspec.json.encode(summary)
