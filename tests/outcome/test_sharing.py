"""Which of the tests that share a cluster gets its verdict, and when the cluster ends."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.core.scenario import Sleep
from splitbrain.core.script import BeginTest, Checkpoint, End
from splitbrain.pytest_plugin.shared_block import find_definition
from splitbrain.pytest_plugin.steps.block import Block

PRELUDE = """
DOUBT = CheckpointResult(doubts={"faults": "nothing was tested"})

@pytest.fixture(scope="module")
def cluster(splitbrain_module):
    with splitbrain_module.start() as cluster:
        yield cluster

@pytest.fixture
def tidy(cluster):
    yield
    cluster.sleep(7)

@pytest.fixture
def idle(cluster):
    yield
"""
LAST, NOT_LAST, HEALING = Checkpoint(), Checkpoint(allows_stopped=True), Checkpoint(only_heals=True)


@pytest.fixture
def share(run_pytest):
    return lambda source, *options, **more: run_pytest(source, *options, prelude=PRELUDE, **more)


def list_tests(run):
    return [step.test.rpartition("::test_")[2] for step in run.list_steps(BeginTest)]


def test_tests_that_do_no_harm_share_one_run_with_a_checkpoint_each(share, runs):
    session = share("""
        def test_first(cluster): cluster.kill("n1")
        def test_unrelated(): pass
        def test_skipped(cluster): pytest.skip()
        def test_by_name(request): request.getfixturevalue("cluster").sleep(1)
        def test_idle(idle): pass
        def test_end(): pass
    """)
    assert [*session.outcomes.values()] == ["passed", "passed", "skipped", *["passed"] * 3]
    (run,) = runs
    assert list_tests(run) == ["first", "skipped", "by_name", "idle"]
    assert run.list_steps(Checkpoint) == [LAST] * 4
    rows = {name: [it["fixture"] for it in entries] for name, entries in session.entries.items()}
    assert rows.pop("end")[0].endswith(".py::cluster (shared)")
    assert rows == {name: [None] for name in list_tests(run)}


def test_what_a_checkpoint_prints_is_output_of_its_test(share, monkeypatch):
    check_test = Block.check_test

    def print_and_check(*arguments, **keywords):
        print("checking the cluster")
        return check_test(*arguments, **keywords)

    monkeypatch.setattr(Block, "check_test", print_and_check)
    session = share("""
        def test_user(cluster): pass
        def test_end(): pass
    """)
    assert "checking the cluster" in session.texts["user"]
    assert "checking the cluster" not in session.texts["end"]


def test_the_test_that_does_harm_gets_the_verdict_and_the_next_a_new_cluster(share, runs):
    session = share("""
        def test_first(cluster): pass
        def test_culprit(cluster, runs): runs[-1].harm()
        def test_next(cluster): pass
        def test_later(cluster): pass
    """)
    assert [*session.outcomes.values()] == ["passed", "failed", "passed", "passed"]
    assert [*map(list_tests, runs)] == [["first", "culprit"], ["next", "later"]]
    (entry,) = session.entries["culprit"]
    assert (entry["status"], entry["fixture"]) == ("invalid", None)
    (warning,) = session.warnings["next"]
    assert warning.endswith("is new: it ended with test_culprit (a checker suspects stale-read)")
    assert session.warnings["later"] == []


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("step", "why"),
    [
        ("runs[-1].checkpoint = CheckpointResult(suspicion='odd')", "odd"),
        ("runs[-1].failing = (Checkpoint,)", "it has failed"),
        ("cluster.finish()", "the test has called finish()"),
    ],
)
def test_a_wrong_suspicion_costs_a_cluster_but_accuses_nobody(share, step, why):
    session = share(f"""
        def test_first(cluster, runs): {step}
        def test_next(cluster): pass
    """)
    assert session.outcomes == {"first": "passed", "next": "passed"}
    assert [entry["fixture"] for entry in session.entries["first"]] == [None]
    assert session.warnings["next"][0].endswith(f"test_first ({why})")


def test_harm_that_only_the_final_phase_finds_fails_the_last_teardown(share):
    session = share("""
        def test_first(cluster, runs): runs[-1].harm(is_noticed=False)
        def test_last(cluster): pass
    """)
    assert session.outcomes == {"first": "passed", "last": "passed, teardown failed"}
    assert [entry["fixture"] for entry in session.entries["last"]] == [None, None]


def test_a_failed_test_ends_its_cluster_at_once_and_keeps_its_error(share, runs):
    session = share("""
        def test_fails(cluster): raise KeyError("my own")
        def test_subtests(cluster, subtests):
            for text in ("first", "second"):
                with subtests.test():
                    raise KeyError(text)
            cluster.sleep(1)
        def test_excused_subtests(cluster, subtests):
            for excuse in (pytest.skip, pytest.xfail):
                with subtests.test():
                    excuse()
    """)
    assert [*session.outcomes.values()] == ["failed", "failed", "passed"]
    assert "KeyError: 'my own'" in session.texts["fails"]
    ends = [run.list_steps(End)[0].error for run in runs]
    assert ends == ["KeyError: 'my own'", "KeyError: 'first'", None]
    assert [run.list_steps(Checkpoint) for run in runs] == [[], [HEALING], [LAST]]


def test_a_test_that_would_be_unknown_alone_fails_unless_its_teardown_checks_more(share, runs):
    session = share("""
        @pytest.fixture
        def checking(cluster, runs):
            yield
            runs[-1].checkpoint = CheckpointResult()

        def test_alone(cluster, runs): runs[-1].checkpoint = DOUBT
        def test_mended(checking, runs): runs[-1].checkpoint = DOUBT
        def test_not_mended(idle, runs): runs[-1].checkpoint = DOUBT
        def test_last(idle, runs): runs[-1].checkpoint = DOUBT
    """)
    assert session.outcomes == {
        "alone": "failed",
        "mended": "passed",
        "not_mended": "passed, teardown failed",
        "last": "passed, teardown failed",
    }
    for name in ("alone", "not_mended", "last"):
        assert "unknown: nothing was tested" in session.texts[name]
    assert "Traceback" not in session.texts["alone"]
    assert [*map(list_tests, runs)] == [["alone"], ["mended", "not_mended"], ["last"]]


def test_the_steps_of_a_teardown_are_checked_too(share, runs):
    session = share("""
        @pytest.fixture
        def harmful(cluster, runs):
            yield
            cluster.kill("n1")
            runs[-1].harm()

        def test_tidy(tidy): pass
        def test_harmful(harmful): pass
        def test_next(cluster): pass
    """)
    assert [*session.outcomes.values()] == ["passed", "passed, teardown failed", "passed"]
    assert runs[0].list_steps(Checkpoint) == [LAST] * 4


def test_a_node_may_stay_down_until_a_teardown_that_can_start_it(share, runs):
    session = share("""
        @pytest.fixture
        def down(cluster):
            cluster.kill("n1")

        @pytest.fixture
        def plain(cluster):
            pass

        def test_fault_of_fixture(down): pass
        def test_own_fault(cluster): cluster.kill("n2")
        def test_later_fixture(plain): pass
        def test_driver(cluster): cluster._addresses.used_nodes["n1"] = None
        def test_driver_and_teardown(idle): pass
        def test_end(): pass
    """)
    assert {*session.outcomes.values()} == {"passed"}
    assert runs[0].list_steps(Checkpoint) == [NOT_LAST, LAST, LAST, LAST, LAST, NOT_LAST, LAST]


def test_no_test_passes_without_the_fault_that_its_fixture_seems_to_hold(share):
    session = share("""
        @pytest.fixture(scope="class")
        def cut(cluster):
            cluster.kill("n1")

        @pytest.fixture(scope="class")
        def healed(cluster):
            cluster.kill("n1").heal()

        class TestHealed:
            def test_one(self, healed): pass
            def test_two(self, healed): pass

        class TestFirst:
            def test_has_it(self, cut): pass

        class TestSecond:
            def test_has_it_anew(self, cut): pass
            def test_needs_none(self, cluster): pass
            def test_lacks_it(self, cut): pass
    """)
    assert [*session.outcomes.values()] == [*["passed"] * 5, "failed"]
    assert "kill-3 of `cut` ended with an earlier test" in session.texts["lacks_it"]


@pytest.mark.parametrize("fixture", ["tidy", "finalizer", "indirect"])
def test_the_cluster_of_a_failed_test_is_healed_and_ends_after_other_fixtures(share, runs, fixture):
    session = share(f"""
        @pytest.fixture
        def finalizer(cluster, request):
            request.addfinalizer(lambda: cluster.sleep(7))

        @pytest.fixture(scope="module")
        def between(cluster):
            return cluster

        @pytest.fixture(scope="module")
        def indirect(between):
            yield
            between.sleep(7)

        def test_fails({fixture}, runs):
            runs[-1].harm()
            error = KeyError("my own")
            error.add_note("an old note")
            raise error

        def test_next(cluster): pass
    """)
    assert session.outcomes == {"fails": "failed", "next": "passed"}
    assert runs[0].steps[2:] == [HEALING, Sleep(7), End("KeyError: 'my own'")]
    assert "invalid: " in session.texts["fails"]


def test_a_late_end_adds_the_runs_report_to_the_tests_own_assertion(share):
    session = share("""
        def test_fails(tidy, runs):
            runs[-1].harm()
            error = AssertionError("my own")
            error.add_note("an old note")
            raise error
    """)
    assert session.outcomes == {"fails": "failed"}
    assert session.texts["fails"].count("an old note") == 1
    assert session.texts["fails"].count("the run is invalid") == 1


def test_a_fixture_that_does_not_need_the_cluster_does_not_delay_its_end(share, runs):
    share("""
        @pytest.fixture(scope="module")
        def other():
            yield

        def test_fails(cluster, other): raise KeyError
    """)
    assert runs[0].list_steps(Checkpoint) == []


def test_a_late_verdict_fails_a_test_whose_failure_was_excused(share):
    session = share("""
        def test_it(tidy, runs):
            runs[-1].harm()
            pytest.xfail()

        def test_next(cluster): pass
    """)
    assert session.outcomes == {"it": "xfailed, teardown failed", "next": "passed"}


@pytest.mark.thorough
def test_a_teardown_that_finds_its_cluster_gone_fails_only_a_test_that_has_passed(share):
    session = share("""
        @pytest.fixture
        def also_tidy(cluster):
            yield
            cluster.sleep(7)

        @pytest.fixture
        def broken():
            yield
            raise OSError

        def fail_with_end(cluster, runs):
            runs[-1].ending = (Sleep,)
            cluster.sleep(1)

        def test_passes(tidy, cluster): cluster.finish()
        def test_fails(tidy, cluster, runs): fail_with_end(cluster, runs)
        def test_twice(tidy, also_tidy, cluster, runs): fail_with_end(cluster, runs)
        def test_other_error(tidy, broken, cluster, runs): fail_with_end(cluster, runs)
    """)
    assert session.outcomes == {
        "passes": "passed, teardown failed",
        "fails": "failed",
        "twice": "failed",
        "other_error": "failed, teardown failed",
    }
    assert "has ended with test_passes" in session.texts["passes"]


def test_a_debugger_finds_the_faults_of_a_failed_test_in_place(share, runs):
    class Debugger:
        @pytest.hookimpl(trylast=True)
        def pytest_configure(self, config):
            config.option.usepdb = True

        def pytest_exception_interact(self):
            seen.append(([*runs[0].faults], runs[0].list_steps(End)))

    seen = []
    source = """
        def test_fails(cluster):
            cluster.kill("n1")
            raise KeyError

        def test_next(cluster): pass
    """
    session = share(source, "-pno:debugging", plugins=[Debugger()])
    assert seen == [(["kill-1"], [])]
    assert (session.outcomes["next"], len(runs)) == ("passed", 2)


@pytest.mark.parametrize(
    ("earlier", "harm", "end", "outcome"),
    [
        ("def test_plain(cluster): pass", "harm()", "pass", "xfailed"),
        ("def test_plain(cluster): pass", "harm()", "raise KeyError", "xfailed"),
        ("def test_plain(cluster): pass", "harm(is_noticed=False)", "raise KeyError", "failed"),
        ("def test_unrelated(): pass", "harm(is_noticed=False)", "raise KeyError", "xfailed"),
        ("def test_plain(cluster): pass", "is_over", "raise KeyError", "xfailed"),
    ],
)
def test_xfail_covers_a_verdict_only_if_no_other_test_can_have_done_the_harm(
    share, earlier, harm, end, outcome
):
    session = share(f"""
        @pytest.mark.xfail
        def test_marked(cluster): pass

        {earlier}

        @pytest.mark.xfail
        def test_it(cluster, runs, subtests):
            with subtests.test():
                pass
            runs[-1].{harm}
            {end}
    """)
    assert session.outcomes["it"] == outcome
    assert ("xfail does not cover" in session.texts["it"]) is (outcome == "failed")


@pytest.mark.parametrize(
    ("who", "options", "outcome"),
    [("it", [], "xfailed"), ("it", ["--splitbrain-strict"], "failed"), ("plain", [], "failed")],
)
def test_xfail_of_a_test_with_faults_covers_a_doubtful_verdict_with_a_guard(
    share, who, options, outcome
):
    source = f"""
        def kill(cluster, name):
            if name == "{who}":
                cluster.kill("n1")

        def test_plain(cluster): kill(cluster, "plain")

        @pytest.mark.xfail
        def test_it(cluster, runs):
            kill(cluster, "it")
            runs[-1].harm(is_noticed=False)
            raise KeyError
    """
    session = share(source, *options)
    assert session.outcomes["it"] == outcome
    assert session.exit_code == (outcome == "failed")
    assert any("xfail covers" in it for it in session.warnings["it"]) is (outcome == "xfailed")


@pytest.mark.parametrize("fixtures", ["", "broken"])
def test_xfail_of_the_last_test_does_not_cover_the_end_of_a_cluster_of_others(share, fixtures):
    session = share(f"""
        @pytest.fixture
        def broken():
            yield
            raise OSError

        def test_plain(cluster, runs): runs[-1].harm(is_noticed=False)

        @pytest.mark.xfail
        def test_last({fixtures}): raise KeyError
    """)
    assert session.outcomes["last"] == "xfailed, teardown failed"


def test_an_expected_failure_of_unittest_keeps_the_cluster_and_expects_the_verdict(share, runs):
    session = share("""
        @pytest.mark.usefixtures("cluster")
        class Base(unittest.TestCase):
            @pytest.fixture(autouse=True)
            def keep(self, runs):
                self.runs = runs

        class TestMethods(Base):
            @unittest.expectedFailure
            def test_a_harmless(self): raise KeyError

            @unittest.expectedFailure
            def test_b_harmful(self):
                self.runs[-1].harm()
                raise KeyError

            @unittest.expectedFailure
            def test_c_passes(self): self.runs[-1].harm()

            def test_d_plain(self):
                self.runs[-1].harm()
                pytest.xfail()
    """)
    assert [*session.outcomes.values()] == ["xfailed", "xfailed", "failed", "failed"]
    assert list_tests(runs[0]) == ["a_harmless", "b_harmful"]


def test_a_cluster_that_other_parameters_replace_is_judged_with_its_own_last_test(share, runs):
    session = share("""
        import numpy

        @pytest.fixture(scope="module")
        def size(request):
            return request.param

        @pytest.fixture(scope="module")
        def sized(splitbrain_module, size):
            with splitbrain_module.start() as cluster:
                yield cluster

        array = numpy.zeros(2)
        SIZES = [[1], [1], [2], array, array, numpy.zeros(2)]

        @pytest.mark.parametrize("size", SIZES, indirect=True, ids=[*"abcdef"])
        def test_it(sized, runs):
            runs[-1].harm(is_noticed=False)
    """)
    judged = [name for name, it in session.outcomes.items() if it == "passed, teardown failed"]
    assert judged == ["it[b]", "it[c]", "it[e]", "it[f]"]
    assert len(runs) == 4


def test_a_test_uses_only_the_cluster_of_the_fixture_that_it_can_see(share, runs):
    share("""
        class TestOwn:
            @pytest.fixture(scope="module")
            def db(self, splitbrain_module, request):
                request.getfixturevalue("cluster")
                with splitbrain_module.start() as cluster:
                    yield cluster

            def test_first(self, db): pass

        @pytest.fixture
        def db():
            pass

        def test_other(db): pass
        def test_outer(cluster): pass
    """)
    assert [*map(list_tests, runs)] == [["first", "outer"], ["first"]]
    assert [len(run.list_steps(Checkpoint)) for run in runs] == [2, 1]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("end", "harm", "code"),
    [
        ("pytest.exit('enough', returncode=0)", True, 1),
        ("pytest.exit('enough', returncode=0)", False, 0),
        ("raise KeyboardInterrupt", True, 2),
    ],
)
@pytest.mark.parametrize("fixtures", ["", "cluster"])
def test_a_session_that_ends_early_still_judges_its_clusters(
    share, runs, fixtures, end, harm, code
):
    session = share(f"""
        def test_first(cluster, runs):
            if {harm}:
                runs[-1].harm(is_noticed=False)

        def test_ends({fixtures}): {end}
        def test_never(cluster): pass
    """)
    assert session.exit_code == code
    assert ("failed" in session.outcomes["first"]) is (harm and not fixtures)
    assert [run.is_over for run in runs] == [True]


def test_a_guard_of_a_checkpoint_fails_its_test_but_replaces_no_error(share):
    source = """
        def test_passes(cluster, runs): runs[-1].guards = ("odd",)
        def test_fails(cluster, runs):
            runs[-1].guards = ("odd",)
            raise KeyError("my own")
    """
    session = share(source, "--splitbrain-strict")
    assert session.outcomes == {"passes": "failed", "fails": "failed"}
    assert "GuardWarning: odd" in session.texts["passes"]
    assert "KeyError: 'my own'" in session.texts["fails"]


@pytest.mark.parametrize(("index", "number"), [(None, 1), (0, 1), (5, 6), (6, 7)])
def test_a_verdict_without_a_line_is_shown_at_the_definition_of_its_test(index, number):
    item = SimpleNamespace(location=("", index, ""), path=Path("tests/test_it.py"), name="test_it")
    assert str(find_definition(item)) == f"test_it.py:{number}"
