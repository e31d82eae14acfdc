"""An invalid run fails its test whoever swallows its exception, unless the test expects it."""

import pytest

PRELUDE = """
@pytest.fixture
def fail(splitbrain, runs):
    def fail():
        with splitbrain.start():
            runs[-1].harm()
    return fail

def in_thread(act):
    thread = threading.Thread(target=act)
    thread.start()
    thread.join()

def catch(act):
    with contextlib.suppress(AssertionError):
        act()

async def call(act):
    act()

def forget(*coroutines):
    async def main():
        await asyncio.wait([asyncio.create_task(it) for it in coroutines])
    asyncio.run(main())
"""


@pytest.mark.thorough
def test_a_verdict_that_the_test_has_seen_is_its_own_business(run_pytest):
    source = """
        def test_raises(fail):
            with pytest.raises(AssertionError):
                fail()

        def test_unittest(fail):
            unittest.TestCase().assertRaises(AssertionError, fail)

        def test_thread(fail):
            in_thread(lambda: catch(fail))

        def test_future(fail):
            with ThreadPoolExecutor() as pool:
                assert pool.submit(fail).exception()

        def test_task(fail):
            forget(call(lambda: catch(fail)))

        def test_awaited(fail):
            async def main():
                await asyncio.gather(asyncio.to_thread(fail), return_exceptions=True)
            asyncio.run(main())

        def test_other_error_of_the_task(fail):
            def act():
                catch(fail)
                raise KeyError
            forget(call(act))
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert [*session.outcomes.values()] == ["passed"] * 7


@pytest.mark.thorough
def test_a_swallowed_verdict_fails_its_test_and_says_what_swallowed_it(run_pytest):
    source = """
        def test_thread(fail):
            in_thread(fail)

        def test_pool(fail):
            with ThreadPoolExecutor() as pool:
                future = pool.submit(fail)
                wait([future], return_when="FIRST_EXCEPTION")
                wait([future], return_when="FIRST_EXCEPTION")
                assert pool.submit(lambda: 1 / 0).exception()

        def test_task(fail):
            forget(call(fail))

        def test_task_with_thread(fail):
            forget(asyncio.to_thread(fail))

        def test_innocent(splitbrain):
            pass
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert session.outcomes.pop("innocent") == "passed"
    assert [*session.outcomes.values()] == ["failed"] * 4
    assert "a thread of the test has raised this" in session.texts["thread"]
    assert "a thread pool has swallowed this" in session.texts["pool"]
    assert "was never awaited" in session.texts["task"]
    assert "was never awaited" in session.texts["task_with_thread"]


def test_a_later_verdict_that_is_expected_hides_no_lost_one(run_pytest):
    source = """
        def test_other_thread(fail):
            in_thread(fail)
            catch(fail)

        def test_same_thread(fail):
            with ThreadPoolExecutor(1) as pool:
                pool.submit(fail)
                pool.submit(catch, fail)

        def test_thread_that_ends_later(fail):
            def act():
                try:
                    fail()
                finally:
                    in_thread(lambda: catch(fail))
            in_thread(act)

        def test_task_that_ends_later(fail):
            async def act():
                try:
                    fail()
                finally:
                    await asyncio.create_task(call(lambda: catch(fail)))
            forget(act())

        def test_earlier_one_is_expected(fail):
            catch(fail)
            in_thread(fail)
    """
    assert [*run_pytest(source, prelude=PRELUDE).outcomes.values()] == ["failed"] * 5


def test_a_lost_verdict_replaces_a_skip_but_not_the_tests_own_failure(run_pytest):
    source = """
        def test_skips(fail):
            in_thread(fail)
            pytest.skip()

        def test_fails(fail):
            in_thread(fail)
            raise KeyError("my own")

        @pytest.mark.xfail(strict=True)
        def test_marked(fail):
            in_thread(fail)

        def test_only_skips(splitbrain):
            pytest.skip()
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert [*session.outcomes.values()] == ["failed", "failed", "xfailed", "skipped"]
    assert "my own" in session.texts["fails"]
    assert "stale-read" not in session.texts["fails"]


def test_a_test_may_look_at_a_verdict_until_its_function_is_over(run_pytest):
    source = """
        @pytest.fixture
        def future(fail):
            with ThreadPoolExecutor() as pool:
                return pool.submit(fail)

        @pytest.fixture
        def skipping(future):
            pytest.skip()

        @pytest.fixture
        def late(fail):
            yield
            in_thread(fail)

        def test_looks(future, subtests):
            with subtests.test():
                pass
            assert future.exception()

        def test_does_not(future):
            pass

        def test_cannot(skipping):
            pass

        def test_teardown(late):
            pass
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert session.outcomes == {
        "looks": "passed",
        "does_not": "failed",
        "cannot": "setup failed",
        "teardown": "passed, teardown failed",
    }


def test_unittest_cannot_replace_the_verdict_of_a_fixture(run_pytest):
    source = """
        @pytest.fixture
        def invalid(splitbrain, runs):
            with splitbrain.start():
                yield
                runs[-1].harm()

        @pytest.mark.usefixtures("invalid")
        class Tests(unittest.TestCase):
            def tearDown(self):
                self.skipTest("again")

            def test_it(self):
                self.skipTest("once")
    """
    session = run_pytest(source)
    assert session.outcomes == {"it": "skipped, teardown failed"}
    assert "a fixture has raised this" in session.texts["it"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("harm", "code", "expected"),
    [("runs[-1].harm()", 0, 1), ("runs[-1].harm()", 7, 7), ("pass", 0, 0)],
)
def test_an_exit_with_success_hides_no_anomaly(run_pytest, harm, code, expected):
    source = f"""
        def test_it(splitbrain, runs, fail):
            catch(fail)
            with splitbrain.start():
                {harm}
                pytest.exit("enough", returncode={code})
    """
    assert run_pytest(source, prelude=PRELUDE).exit_code == expected


def test_a_block_that_was_never_entered_or_never_left_fails_its_test(run_pytest, runs):
    source = """
        def test_not_entered(splitbrain):
            splitbrain.start()

        def test_not_left(splitbrain):
            splitbrain.start().__enter__()

        def test_used_as_cluster(splitbrain):
            splitbrain.start().kill("n1")
    """
    session = run_pytest(source)
    assert [*session.outcomes.values()] == ["failed", "passed, teardown failed", "failed"]
    assert "was never entered" in session.texts["not_entered"]
    assert "was never left" in session.texts["not_left"]
    assert "for kill, write `with" in session.texts["used_as_cluster"]
    assert [run.is_over for run in runs] == [True]


HYPOTHESIS = """
from hypothesis import HealthCheck, Phase, given, reject, settings, strategies as st
from splitbrain.core.evidence import Evidence
from splitbrain.pytest_plugin.guards import defer_guards

def each_of(*values):
    few = settings(
        database=None, suppress_health_check=[*HealthCheck], phases=[Phase.generate], deadline=None
    )
    return lambda test: few(given(value=st.sampled_from(values))(test))
"""


def test_hypothesis_cannot_abandon_an_invalid_run_in_silence(run_pytest):
    source = """
        from hypothesis.errors import StopTest
        from hypothesis.control import current_build_context

        @each_of(1, 2)
        def test_abandons(splitbrain, runs, value):
            with splitbrain.start():
                if value == 2:
                    runs[-1].harm()
                    current_build_context().data.mark_invalid()

        @each_of(1, 2)
        def test_expects(fail, value):
            catch(fail)
    """
    session = run_pytest(source, prelude=PRELUDE + HYPOTHESIS)
    assert session.outcomes == {"abandons": "failed", "expects": "passed"}
    assert "Hypothesis has abandoned this example" in session.texts["abandons"]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        ("verdict = Rule.TOO_LITTLE_LOAD.apply(valid(), 'few')", "passed"),
        ("verdict = unknown('why'); run.fields['evidence'] = Evidence()", "passed"),
        ("verdict = unknown('why')", "failed"),
        ("verdict = Rule.TOO_LITTLE_LOAD.apply(BAD, 'few')", "failed"),
        (
            "verdict = Rule.TOO_LITTLE_LOAD.apply(valid(), 'few'); run.fields['mistake'] = 'm'",
            "failed",
        ),
    ],
)
def test_only_an_example_that_has_tested_too_little_is_discarded(run_pytest, change, outcome):
    source = f"""
        @each_of(1, 2, 3)
        def test_it(splitbrain, runs, value):
            with splitbrain.start():
                if value > 1:
                    defer_guards(["a guard of that example"])
                    run = runs[-1]
                    run.{change}
    """
    session = run_pytest(source, prelude=HYPOTHESIS)
    assert session.outcomes == {"it": outcome}
    if outcome == "passed":
        assert session.warnings["it"] == [
            "Hypothesis has discarded examples whose runs were unknown"
        ]
        assert sorted(it["is_set_aside"] for it in session.entries["it"]) == [False, True, True]


def test_the_guards_of_a_rejected_example_do_not_fail_the_test(run_pytest):
    source = """
        @each_of(1, 2)
        def test_it(splitbrain, value):
            with splitbrain.start():
                if value == 2:
                    defer_guards(["a guard"])
                    reject()
    """
    session = run_pytest(source, "--splitbrain-strict", prelude=HYPOTHESIS)
    assert session.outcomes == {"it": "passed"}


def test_of_the_runs_of_hypothesis_only_the_last_is_kept_after_a_failure(run_pytest, runs):
    source = """
        @each_of(1, 2)
        def test_it(splitbrain, runs, value):
            with splitbrain.start():
                if value == 2:
                    runs[-1].harm()
    """
    session = run_pytest(source, prelude=HYPOTHESIS)
    assert len(runs) > 1
    assert [run for run in runs if run.path.exists()] == runs[-1:]
    assert [entry["path"] for entry in session.entries["it"]] == [str(runs[-1].path)]
