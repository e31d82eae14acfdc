"""Whether a guard is ignored, shown or fatal, and what no filter can silence."""

from pathlib import Path

import pytest

PRELUDE = """
from splitbrain.pytest_plugin.guards import *

LINE = SourceLine("test_it.py", 700, "")
OTHER_LINE = SourceLine("test_it.py", 8, "")

@pytest.fixture(autouse=True)
def enabled(splitbrain):
    pass
"""
STRICT = "--splitbrain-strict"
GUARD = "splitbrain.core.errors.GuardWarning"
SHOWN, IGNORED, FATAL = ("passed", ["test_it.py:700: odd"]), ("passed", []), ("failed", [])
BOTH_KINDS = """
    def test_raised():
        raise_guard("odd", LINE)

    def test_deferred():
        defer_guards(["test_it.py:700: odd"] * 2)
"""


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], SHOWN),
        (["-Werror"], SHOWN),
        (["-Wignore"], IGNORED),
        (["-Wignore::DeprecationWarning"], SHOWN),
        (["-Wignore:::test_other"], SHOWN),
        ([f"-Werror::{GUARD}"], FATAL),
        (["-Werror:odd"], FATAL),
        (["-Werror:other", "-Wignore:another"], SHOWN),
        (["-Wignore:odd:DeprecationWarning"], SHOWN),
        ([f"-Wignore::{GUARD}:test_it:700"], IGNORED),
        ([f"-Wignore::{GUARD}:test_it:8", f"-Wignore::{GUARD}:test_other"], SHOWN),
        ([STRICT], FATAL),
        ([STRICT, "-Wignore", "-Wignore::UserWarning"], FATAL),
        ([STRICT, "-Wignore:odd"], IGNORED),
        ([STRICT, f"-Wdefault::{GUARD}"], SHOWN),
    ],
)
def test_only_a_filter_that_names_guards_overrides_strictness(run_pytest, options, expected):
    session = run_pytest(BOTH_KINDS, *options, prelude=PRELUDE)
    for name in ("raised", "deferred"):
        assert (session.outcomes[name], session.warnings[name]) == expected


def test_strictness_leaves_other_warnings_to_their_filters(run_pytest):
    source = """
        def test_general():
            warnings.warn("any")

        def test_order():
            with pytest.raises(UserWarning):
                warnings.warn("odd")
    """
    session = run_pytest(source, STRICT, "-Wignore:odd", "-Werror", prelude=PRELUDE)
    assert session.outcomes == {"general": "failed", "order": "passed"}


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("top", "near", "outcome"),
    [("true", None, "failed"), ("true", "false", "passed"), ("false", "true", "failed")],
)
def test_the_setting_that_is_nearest_to_a_test_decides(run_pytest, top, near, outcome):
    Path("tests/unit").mkdir(parents=True)
    Path("splitbrain.toml").write_text(f"strict = {top}")
    if near:
        Path("tests/splitbrain.toml").write_text(f"strict = {near}")
    session = run_pytest(BOTH_KINDS, prelude=PRELUDE, folder="tests/unit")
    assert session.outcomes == {"raised": outcome, "deferred": outcome}


def test_a_session_reads_the_settings_of_a_folder_once(run_pytest, monkeypatch):
    """Parsing a pyproject.toml takes longer than many a test."""
    asked = []
    monkeypatch.setattr("splitbrain.cli.settings.read_strictness", asked.append)
    session = run_pytest(BOTH_KINDS, prelude=PRELUDE)
    assert session.outcomes == {"raised": "passed", "deferred": "passed"}
    assert asked.count(Path.cwd()) == 1


def test_a_setting_that_cannot_be_read_is_a_guard(run_pytest):
    Path("splitbrain.toml").write_text("strict = 1")
    session = run_pytest("def test_it(): pass", prelude=PRELUDE)
    assert session.outcomes == {"it": "passed"}
    assert "strict is 1" in session.warnings["it"][0]


def test_a_session_that_uses_no_runner_reads_no_settings(run_pytest):
    Path("splitbrain.toml").write_text("strict = true")
    source = """
        def test_it():
            warnings.warn("mine", GuardWarning)
    """
    assert run_pytest(source).outcomes == {"it": "passed"}


def test_a_mistake_fails_whatever_the_filters_say_and_replaces_the_guards_of_its_line(run_pytest):
    source = """
        @pytest.mark.filterwarnings("ignore")
        def test_ignored():
            defer_mistake("wrong", LINE)

        def test_with_guards():
            defer_guards(["test_it.py:700: odd", "test_it.py:8: other"])
            defer_mistake("wrong", LINE)
            defer_mistake("worse", LINE)

        def test_with_own_error():
            defer_mistake("wrong", LINE)
            raise KeyError("my own")

        def test_next():
            defer_guards(["test_it.py:700: odd", "without a line"])
    """
    session = run_pytest(source, prelude=PRELUDE)
    assert [*session.outcomes.values()] == ["failed", "failed", "failed", "passed"]
    assert "test_it.py:700: wrong\ntest_it.py:700: worse" in session.texts["with_guards"]
    assert "KeyError: 'my own'" in session.texts["with_own_error"]
    assert session.warnings == {
        "ignored": [],
        "with_guards": ["test_it.py:8: other"],
        "with_own_error": ["test_it.py:700: wrong"],
        "next": ["test_it.py:700: odd", "without a line"],
    }


def test_a_guard_that_the_test_expects_is_not_followed_by_others_of_its_line(run_pytest):
    source = """
        def expect_guard():
            with pytest.raises(GuardWarning):
                raise_guard("odd", LINE)

        def test_same_line():
            expect_guard()
            defer_guards(["test_it.py:700: undone"])

        def test_other_line():
            expect_guard()
            defer_guards(["test_it.py:700: undone", "test_it.py:8: first", "second"])
    """
    session = run_pytest(source, STRICT, prelude=PRELUDE)
    assert session.outcomes == {"same_line": "passed", "other_line": "failed"}
    assert "GuardWarning: test_it.py:8: first\nsecond" in session.texts["other_line"]
    assert session.warnings["other_line"] == ["test_it.py:700: odd"]


def test_a_guard_fails_the_phase_that_has_deferred_it(run_pytest):
    source = """
        @pytest.fixture
        def early():
            defer_guards(["odd"])

        @pytest.fixture
        def late():
            yield
            defer_guards(["odd"])

        def test_setup(early): pass
        def test_teardown(late): pass
        def test_innocent(): pass

        def test_block(splitbrain):
            with pytest.raises(GuardWarning), splitbrain.start():
                defer_guards(["odd"])

        def test_block_in_pool(splitbrain):
            def act():
                with splitbrain.start():
                    defer_guards(["odd"])
            with ThreadPoolExecutor() as pool:
                pool.submit(act)

        def test_checker(splitbrain, runs):
            runs.verdict = Rule.PROBABLE_MISTAKE.apply(valid(), "odd")
            with pytest.raises(GuardWarning):
                splitbrain.run()

        def test_invalid_run(splitbrain, runs):
            runs.verdict = Rule.PROBABLE_MISTAKE.apply(BAD, "odd")
            raise KeyError(splitbrain.run().anomalies)
    """
    session = run_pytest(source, STRICT, prelude=PRELUDE)
    assert session.outcomes == {
        "setup": "setup failed",
        "teardown": "passed, teardown failed",
        "innocent": "passed",
        "block": "passed",
        "block_in_pool": "failed",
        "checker": "passed",
        "invalid_run": "failed",
    }
    assert "KeyError: ('stale-read',)" in session.texts["invalid_run"]
    assert session.warnings["invalid_run"] == ["odd"]


def test_a_step_that_fails_unseen_in_a_thread_or_task_fails_its_test(run_pytest):
    source = """
        @pytest.fixture
        def cluster(splitbrain, runs):
            with splitbrain.start() as cluster:
                runs[-1].failing = (Sleep,)
                yield cluster

        def forget(coroutine):
            async def main():
                await asyncio.wait([asyncio.create_task(coroutine)])
            asyncio.run(main())

        def test_pool(cluster):
            with ThreadPoolExecutor() as pool:
                pool.submit(cluster.sleep, 1)

        def test_own_error(cluster):
            test_pool(cluster)
            raise KeyError

        def test_task(cluster):
            async def work():
                cluster.sleep(1)
            forget(work())

        def test_aio(cluster):
            async def work():
                await cluster.aio.sleep(1)
            forget(work())

        def test_seen(cluster):
            with ThreadPoolExecutor() as pool:
                assert pool.submit(cluster.sleep, 1).exception()
            with pytest.raises(StepError):
                cluster.sleep(1)

        def test_after_block(splitbrain):
            with splitbrain.start() as cluster:
                pass
            test_pool(cluster)
    """
    session = run_pytest(source, "-Wignore", prelude=PRELUDE)
    assert [*session.outcomes.values()] == [*["failed"] * 4, "passed", "passed"]
    assert session.texts["pool"].count("sleep() failed in a thread or task") == 1
    assert "Traceback" not in session.texts["pool"]
    assert session.warnings["pool"] == []
    assert "sleep() failed in a thread or task" in session.warnings["own_error"][0]
