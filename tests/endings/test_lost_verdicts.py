"""An invalid run fails its test whoever catches its exception, unless the test expects it."""

import re

import pytest
from forked_python import run_pytest_in
from installed_sources import AS_INSTALLED

pytestmark = pytest.mark.thorough

PRELUDE = """
import asyncio, threading, unittest
from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain import Anomaly, Checker, Need, Verdict

starts = []

class Picky(Checker):
    "Objects to 13 at once, and to 14 only in the final phase."
    needs = (Need.HISTORY,)

    def check(self, evidence):
        bad = (13, 14) if evidence.phase_start_ns("final") else (13,)
        found = [op for op in evidence.history if op.f == "write" and op.argument in bad]
        return Verdict.of([Anomaly(name="unlucky", explanation="a bad number") for _ in found[:1]])

def start(runner):
    return runner.start(system="raft", nodes=3, load=False, checkers=[Picky])

def write(cluster, value):
    assert cluster.client(cluster.leader()).write("k", value)

def run_invalid(runner):
    with start(runner) as cluster:
        write(cluster, 13)

@pytest.fixture(scope="class")
def cluster(splitbrain_class, request):
    with start(splitbrain_class) as cluster:
        starts.append(cluster)
        request.cls.cluster = cluster
        write(cluster, 1)
        yield cluster
"""
OWN_CLUSTERS = """
from hypothesis import given, settings, strategies as st

from splitbrain.pytest_plugin.hypothesis import SETTINGS

FEW = settings(SETTINGS, max_examples=4, database=None, derandomize=True)

def abandon_invalid(runner, value, data):
    with start(runner) as cluster:
        write(cluster, value)
        data.draw(st.sampled_from([2, 3]).filter(lambda other: other > value))

@FEW
@given(value=st.sampled_from([1, 13]), data=st.data())
def test_abandoned(splitbrain, value, data):
    abandon_invalid(splitbrain, value, data)

@pytest.mark.xfail(raises=AssertionError, strict=True)
@FEW
@given(value=st.sampled_from([1, 13]), data=st.data())
def test_abandoned_as_expected(splitbrain, value, data):
    abandon_invalid(splitbrain, value, data)

def test_search_is_expected_to_fail(splitbrain):
    @FEW
    @given(value=st.sampled_from([1, 13]))
    def search(value):
        with start(splitbrain) as cluster:
            write(cluster, value)

    with pytest.raises(AssertionError):
        search()

def test_thread(splitbrain):
    thread = threading.Thread(target=run_invalid, args=[splitbrain])
    thread.start()
    thread.join()
    with pytest.raises(AssertionError):  # which excuses only this run
        run_invalid(splitbrain)

def test_pool(splitbrain):
    with ThreadPoolExecutor() as pool:
        pool.submit(run_invalid, splitbrain)

def test_task(splitbrain):
    async def work():
        run_invalid(splitbrain)
    async def forget():
        await asyncio.wait([asyncio.create_task(work())])
    asyncio.run(forget())

def test_gathered(splitbrain):
    async def work():
        run_invalid(splitbrain)
    async def gather():
        return await asyncio.gather(work(), return_exceptions=True)
    assert isinstance(asyncio.run(gather())[0], AssertionError)

def test_raises(splitbrain):
    with pytest.raises(AssertionError, match="unlucky"):
        run_invalid(splitbrain)

def test_assert_raises(splitbrain):
    unittest.TestCase().assertRaises(AssertionError, run_invalid, splitbrain)

def test_except(splitbrain):
    try:
        run_invalid(splitbrain)
    except AssertionError:
        pytest.skip("a known bug")
"""
UNITTEST = """
@pytest.mark.usefixtures("cluster")
class TestCases(unittest.TestCase):
    def test_1_skips(self):
        write(self.cluster, 13)
        self.skipTest("no time")

    def test_2_fails(self):
        self.fail("no luck")

    def test_3_fails_in_part(self):
        assert len(starts) == 3
        with self.subTest():
            self.fail("no luck")
        write(self.cluster, 2)

    @unittest.expectedFailure
    def test_4_expects(self):
        write(self.cluster, 13)
        self.fail("a known bug")

    def test_5_has_a_new_cluster(self):
        assert len(starts) == 5
"""
MARKS = """
class Plain:
    def test_plain(self, cluster):
        write(cluster, 14)

class TestBystander(Plain):
    @pytest.mark.xfail
    def test_bystander(self):
        assert False

class TestUser(Plain):
    @pytest.mark.xfail
    def test_user(self, cluster):
        assert False

class TestSuspect(Plain):
    @pytest.mark.xfail
    def test_suspect(self, cluster):
        cluster.kill("n1").heal()
        assert False

class TestCulprit(Plain):
    @pytest.mark.xfail
    def test_culprit(self, cluster):
        write(cluster, 13)
        assert False

@pytest.mark.xfail
class TestAllMarked(Plain):
    def test_marked(self, cluster):
        write(cluster, 2)
"""
INTERRUPTED = """
class TestShared:
    def test_first(self, cluster):
        write(cluster, 14)

    def test_second(self):
        {}
"""
EXIT_IN_BLOCK = """
def test_first(splitbrain):
    with start(splitbrain) as cluster:
        write(cluster, 13)
        pytest.exit("enough", returncode=0)
"""
DEBUGGED = """
class TestShared:
    def test_first(self, cluster):
        assert False

    def test_second(self, cluster):
        assert len(starts) == 2
"""


def run_pytest(folder, source, *options, typed=""):
    (folder / "test_it.py").write_text(PRELUDE + source)
    usual = ("-v", "--cluster=sim", "--splitbrain-store=store")
    done = run_pytest_in(folder, *usual, *options, typed=typed, COLUMNS="200")
    return done.returncode, done.stdout + done.stderr


def list_outcomes(output):
    return re.findall(r"^test_it.py::(?:\w+::)?test_(\w+ [A-Z]+)", output, re.MULTILINE)


def test_a_verdict_counts_unless_the_test_itself_catches_it(tmp_path):
    (tmp_path / "conftest.py").write_text(AS_INSTALLED)
    _, output = run_pytest(tmp_path, OWN_CLUSTERS, "-p", "hypothesispytest")
    assert list_outcomes(output) == [
        *("abandoned FAILED", "abandoned_as_expected XFAIL", "search_is_expected_to_fail PASSED"),
        *("thread FAILED", "pool FAILED", "task FAILED", "gathered PASSED"),
        *("raises PASSED", "assert_raises PASSED", "except SKIPPED"),
    ], output
    assert re.search(r"test_abandoned - AssertionError: invalid: unlucky", output)
    assert "a thread pool has swallowed this: ask its future" in output


def test_unittest_and_subtests_end_a_shared_cluster_as_other_tests_do(tmp_path):
    _, output = run_pytest(tmp_path, UNITTEST)
    outcomes = [it for it in list_outcomes(output) if not it.startswith("3")]
    expected = ["1_skips FAILED", "2_fails FAILED", "4_expects XFAIL", "5_has_a_new_cluster PASSED"]
    assert outcomes == expected, output
    assert "SharingEndedError" not in output


def test_xfail_covers_the_verdict_of_a_shared_cluster_only_for_its_own_harm(tmp_path):
    _, output = run_pytest(tmp_path, MARKS)
    assert [it for it in list_outcomes(output) if not it.startswith("plain")] == [
        *("bystander XFAIL", "bystander ERROR", "user FAILED", "suspect XFAIL", "culprit XFAIL"),
        *("marked XPASS", "marked XFAIL"),
    ], output
    assert re.search(r"test_suspect\n +warning: xfail covers a verdict", output)

    code, output = run_pytest(tmp_path, MARKS, "--splitbrain-strict", "-k", "TestSuspect")
    assert (code, list_outcomes(output)) == (1, ["plain PASSED", "suspect FAILED"]), output


@pytest.mark.parametrize(
    ("source", "expected_code"),
    [
        (INTERRUPTED.format("raise KeyboardInterrupt"), pytest.ExitCode.INTERRUPTED),
        (INTERRUPTED.format("pytest.exit('enough', returncode=0)"), pytest.ExitCode.TESTS_FAILED),
        (EXIT_IN_BLOCK, pytest.ExitCode.TESTS_FAILED),
    ],
    ids=["ctrl-c", "exit", "exit-in-block"],
)
def test_a_session_that_ends_early_reports_its_invalid_run(tmp_path, source, expected_code):
    code, output = run_pytest(tmp_path, source)
    assert code == expected_code, output
    assert re.search(r"test_first +INVALID", output), output
    assert "Traceback" not in output
    page = (tmp_path / "store/index.html").read_text()
    assert "1 run: 1 invalid" in page
    assert 'class="badge">passed' not in page


def test_the_debugger_finds_a_shared_cluster_running(tmp_path):
    typed = "p 'led by', cluster.leader()\ncontinue\n"
    _, output = run_pytest(tmp_path, DEBUGGED, "--pdb", typed=typed)
    assert "('led by', 'n" in output, output
    assert list_outcomes(output) == ["first FAILED", "second PASSED"], output
