"""Tests that share the cluster of a fixture, and `--splitbrain-repeat`."""

import re

import pytest
from forked_python import run_pytest_in

FIXTURE = """
import pytest

starts = []

@pytest.fixture(scope="module")
def cluster(splitbrain_module):
    with splitbrain_module.start(system="raft", nodes=3, load=False, bug="stale-read") as cluster:
        starts.append(cluster)
        assert cluster.client(cluster.leader()).write("setup", 1)
        yield cluster
"""
SHARING = """
def test_first_leaves_a_fault(cluster):
    assert cluster.client(cluster.leader()).write("k", 1)
    cluster.kill("n1", "n2")

def test_second_finds_the_data_and_no_fault(cluster):
    cluster.wait_until(lambda: cluster.client("n1").read("k").result == 1)
    assert len(starts) == 1

def test_third_causes_an_anomaly(cluster):
    old = cluster.leader()
    with cluster.partition(old):
        assert cluster.client(cluster.wait_for_leader(other_than=old)).write("k", 2)
        cluster.client(old).read("k")

def test_fourth_gets_a_new_cluster(cluster):
    assert len(starts) == 2
    assert cluster.client(cluster.leader()).read("setup").result == 1

def test_fifth_tests_nothing(cluster):
    cluster.partition("n1").heal()

def test_sixth_fails_by_itself(cluster):
    assert cluster.leader() == "nobody"

def test_seventh_is_skipped(cluster):
    pytest.skip()

def test_eighth_is_not_blamed(cluster):
    assert len(starts) == 4
"""
FLAKY = """
import pytest

@pytest.mark.parametrize("nodes", [3])
def test_flaky(splitbrain, nodes):
    with splitbrain.start(system="raft", nodes=nodes) as cluster:
        cluster.wait_for_operations(5)
        assert splitbrain.seed not in (6, 8)

def test_shared(cluster):
    assert cluster.client(cluster.leader()).read("setup").result == 1

def test_unrelated():
    pass
"""
BY_NAME = """
@pytest.fixture(scope="module")
def loaded(splitbrain_module):
    with splitbrain_module.start(system="raft", nodes=3) as cluster:
        yield cluster

def test_first(cluster, loaded):
    pass

def test_load(request):
    request.getfixturevalue("loaded").wait_for_operations(5)

def test_culprit(request):
    cluster = request.getfixturevalue("cluster")
    old = cluster.leader()
    with cluster.partition(old):
        assert cluster.client(cluster.wait_for_leader(other_than=old)).write("setup", 2)
        cluster.client(old).read("setup")

def test_next(cluster):
    pass
"""
FAILING_TEARDOWN = """
@pytest.fixture
def careless(cluster):
    yield
    cluster.kill("all")
    raise ValueError

def test_first(careless):
    pass

def test_next(cluster):
    cluster.wait_until(lambda: cluster.client("n1").read("setup").result == 1)
"""
CLEANUPS = """
@pytest.fixture
def cut(cluster):
    with cluster.partition("n1"):
        cluster.sleep(1)
        yield

@pytest.fixture
def tidy(cluster):
    yield
    cluster.client("n1").write("last", 1)

def test_fails(cut, tidy):
    assert False

def test_finishes(cluster, cut):
    cluster.finish()

def test_loses_its_teardown(cluster, tidy):
    cluster.finish()
"""
LATE_END = """
@pytest.fixture(scope="module")
def schema(cluster):
    yield
    flush(cluster, "schema")

@pytest.fixture
def rows(cluster, request):
    yield
    flush(cluster, request.node.name)

def flush(cluster, name):
    cluster.wait_until(lambda: cluster.client("n1").read("setup").result == 1)
    with open("flushed", "a") as file:
        print(name, file=file)

def test_leaves_a_fault(cluster, rows):
    cluster.kill("all")
    assert False

def test_has_an_anomaly(cluster, rows):
    old = cluster.leader()
    with cluster.partition(old):
        assert cluster.client(cluster.wait_for_leader(other_than=old)).write("k", 2)
        assert cluster.client(old).read("k").result == 2

def test_last(schema):
    raise ValueError
"""
FAULT_OF_A_CLASS = """
@pytest.fixture(scope="class")
def one_down(cluster):
    with cluster.kill("n3"):
        yield

@pytest.fixture(scope="class")
def restarted(cluster):
    cluster.kill("n3").heal()

class TestDown:
    def test_first(self, cluster, one_down):
        cluster.sleep(1)

    def test_second(self, cluster, one_down):
        cluster.sleep(1)

class TestRestarted:
    def test_third(self, restarted):
        pass

    def test_fourth(self, restarted):
        pass
"""
STOPPING_FIXTURE = """
@pytest.fixture
def one_down(cluster):
    cluster.stop("n3", for_good=True)
    yield
    cluster.start("n3")

@pytest.fixture
def left_down(cluster):
    cluster.stop("n3", for_good=True)

def test_first(one_down):
    pass

def test_second(left_down):
    assert len(starts) == 1

def test_third(cluster):
    assert len(starts) == 2
"""
IN_ORDER = """
def test_writes(cluster):
    assert cluster.client(cluster.leader()).write("k", len(starts))

def test_reads(cluster):
    assert cluster.client(cluster.leader()).read("k").result == len(starts)
"""
WRONG_SCOPE = """
import pytest

@pytest.fixture(scope="class")
def cluster(splitbrain):
    pass

def test_it(cluster):
    pass
"""


def run_pytest(folder, source, *options):
    (folder / "test_it.py").write_text(source)
    done = run_pytest_in(folder, "-v", "--cluster", "sim", *options, COLUMNS="120")
    return done.stdout + done.stderr


def list_outcomes(output):
    return re.findall(r"^test_it.py::(?:\w+::)?test_(\w+ [A-Z]+)", output, re.MULTILINE)


@pytest.mark.thorough
def test_a_failure_belongs_to_its_test_and_later_tests_get_a_new_cluster(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + SHARING)
    outcomes = re.findall(r"^test_it.py::test_([a-z]+)\S* ([A-Z]+)", output, re.MULTILINE)
    failed = [name for name, outcome in outcomes if outcome not in ("PASSED", "SKIPPED")]
    assert failed == ["third", "fifth", "sixth"], output
    assert len(outcomes) == 8
    assert re.search(r"test_third\S+ - AssertionError: invalid: stale-read", output), output
    assert "the cluster of `cluster` is new: it ended with test_third" in output
    assert "4 runs" in output
    assert "3 faults" in output


@pytest.mark.slow("CI has other rows under xdist", but=["plain"])
@pytest.mark.parametrize("options", [(), ("-p", "xdist", "-n", "2")], ids=["plain", "xdist"])
def test_repetitions_share_one_row_with_a_seed_that_failed(tmp_path, options):
    repeat = ("--splitbrain-seed", "5", "--splitbrain-repeat", "4", "--splitbrain-store", "store")
    output = run_pytest(tmp_path, FIXTURE + FLAKY, *repeat, *options)
    table = output.partition("= splitbrain =")[2].partition("= short test summary")[0]
    line = "2 of 4 seeds failed (50%); repeat one with --splitbrain-seed 6"
    assert table.count("test_flaky[3]") == 1, output
    assert line in table
    assert "0 of 4 seeds failed" in table
    assert line in (tmp_path / "store/index.html").read_text()
    assert "2 failed, 7 passed" in output


@pytest.mark.thorough
def test_a_fixture_with_the_runner_of_one_test_is_told_which_to_use(tmp_path):
    assert "use splitbrain_class, splitbrain_module" in run_pytest(tmp_path, WRONG_SCOPE)


@pytest.mark.thorough
def test_a_test_that_asks_for_its_cluster_by_name_has_its_load_and_its_verdict(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + BY_NAME)
    expected = ["first PASSED", "load PASSED", "culprit FAILED", "next PASSED"]
    assert list_outcomes(output) == expected, output


@pytest.mark.thorough
def test_the_fault_of_a_teardown_that_fails_does_not_reach_the_next_test(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + FAILING_TEARDOWN)
    assert list_outcomes(output) == ["first PASSED", "first ERROR", "next PASSED"], output


@pytest.mark.thorough
def test_fixtures_clean_up_quietly_after_a_test_has_ended_their_cluster(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + CLEANUPS)
    lost = ["loses_its_teardown PASSED", "loses_its_teardown ERROR"]
    assert list_outcomes(output) == ["fails FAILED", "finishes PASSED", *lost], output
    assert "ended with test_loses_its_teardown (the test has called finish())" in output


@pytest.mark.thorough
def test_the_cluster_of_a_failed_test_ends_after_its_other_fixtures(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + LATE_END)
    expected = ["leaves_a_fault FAILED", "has_an_anomaly FAILED", "last FAILED"]
    assert list_outcomes(output) == expected, output
    flushed = (tmp_path / "flushed").read_text().split()
    assert flushed == ["test_leaves_a_fault", "test_has_an_anomaly", "schema"]
    assert re.search(r"Captured splitbrain teardown -+\nthe run is invalid: stale-read", output)
    assert "3 runs" in output


@pytest.mark.thorough
def test_no_test_passes_without_the_fault_that_its_fixture_holds(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + FAULT_OF_A_CLASS)
    expected = ["first PASSED", "second FAILED", "third PASSED", "fourth PASSED"]
    assert list_outcomes(output) == expected, output
    assert "kill-1 of `one_down` ended with an earlier test" in output


@pytest.mark.thorough
def test_a_fixture_may_keep_a_node_down_until_its_teardown(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + STOPPING_FIXTURE)
    assert list_outcomes(output) == ["first PASSED", "second PASSED", "third PASSED"], output


@pytest.mark.thorough
def test_a_fixture_that_is_set_up_again_ends_only_its_old_cluster(tmp_path):
    output = run_pytest(tmp_path, FIXTURE + IN_ORDER, "--splitbrain-repeat", "2")
    assert "4 passed" in output, output
    assert "2 runs: 2 valid" in output
