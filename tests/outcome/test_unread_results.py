"""A result that is not valid fails its test, unless some test has looked at it."""

from dataclasses import dataclass

import pytest

from splitbrain.util.watched import Watched, call_on_first_look

PRELUDE = """
@pytest.fixture(scope="module")
def run_bad(runs):
    def run_bad(runner):
        runs.verdict = BAD
        result = runner.run()
        runs.verdict = valid()
        return result
    return run_bad

@pytest.fixture(scope="class")
def shared(splitbrain_class, run_bad):
    return run_bad(splitbrain_class)
"""


def test_only_the_first_read_of_a_public_attribute_is_a_look():
    @dataclass(frozen=True)
    class Result(Watched):
        valid: bool = False
        _private: int = 1

    result, looks = Result(), []
    assert not result.valid
    call_on_first_look(result, lambda: looks.append("look"))
    assert (isinstance(result, int), result._private, looks) == (False, 1, [])
    assert (result.valid, result.valid, looks) == (False, False, ["look"])


@pytest.mark.thorough
def test_a_test_must_look_at_a_result_that_is_not_valid(run_pytest):
    source = """
        @pytest.fixture
        def own(splitbrain, run_bad):
            return run_bad(splitbrain)

        @pytest.fixture
        def late(splitbrain, run_bad):
            yield
            run_bad(splitbrain)

        def test_valid(splitbrain):
            splitbrain.run()

        def test_forgets(splitbrain, run_bad):
            run_bad(splitbrain)

        def test_looks(splitbrain, run_bad):
            assert not run_bad(splitbrain)

        def test_fixture(own):
            pass

        def test_looks_at_fixture(own):
            assert own.anomalies == ("stale-read",)

        def test_teardown(late):
            pass

        def test_fails_anyway(own):
            raise KeyError
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert session.outcomes == {
        "valid": "passed",
        "forgets": "failed",
        "looks": "passed",
        "fixture": "failed",
        "looks_at_fixture": "passed",
        "teardown": "passed, teardown failed",
        "fails_anyway": "failed",
    }
    assert "run() was not valid, and the test never looked" in session.texts["forgets"]
    assert "Traceback" not in session.texts["forgets"]
    assert "never looked" not in session.texts["fails_anyway"]


def test_the_result_of_a_shared_fixture_is_due_after_the_last_test_that_gets_it(run_pytest):
    source = """
        class TestForgetful:
            def test_first(self, shared): pass
            def test_last(self, shared): pass
            def test_unrelated(self): pass

        class TestCareful:
            def test_early(self, shared): pass
            def test_looks(self, shared): assert not shared

        class TestSkipped:
            def test_runs(self, shared): pass
            @pytest.mark.skip
            def test_skipped(self, shared): pass
            def test_ends_class(self): pass
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert {name: it for name, it in session.outcomes.items() if it != "passed"} == {
        "last": "failed",
        "skipped": "setup skipped",
        "ends_class": "passed, teardown failed",
    }


def test_a_shared_fixture_answers_only_for_the_results_that_it_has_made(run_pytest):
    source = """
        @pytest.fixture(scope="module")
        def other():
            pass

        @pytest.fixture(scope="module")
        def inner(splitbrain_module, run_bad):
            return run_bad(splitbrain_module)

        @pytest.fixture(scope="class")
        def outer(request):
            request.getfixturevalue("inner")

        def test_forgets(splitbrain, run_bad, request):
            run_bad(splitbrain)
            request.getfixturevalue("other")

        class TestIt:
            def test_asks_by_name(self, outer): pass

        def test_looks(inner, other):
            assert not inner
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert session.outcomes == {"forgets": "failed", "asks_by_name": "passed", "looks": "passed"}


@pytest.mark.parametrize("flag", ["shouldfail", "shouldstop"])
def test_a_session_that_stops_early_blames_nobody_for_what_later_tests_read(run_pytest, flag):
    source = f"""
        class TestIt:
            def test_stops(self, shared, request): request.session.{flag} = "enough"
            def test_looks(self, shared): assert not shared
    """
    assert run_pytest(source, prelude=PRELUDE).outcomes == {"stops": "passed"}
