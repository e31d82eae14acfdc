"""A sweep that was asked for, and has not happened, is no pass."""

import pytest
from forked_python import run_pytest_in

pytestmark = pytest.mark.thorough

TESTS = """
import pytest

def test_plain():
    pass

def test_without_cluster(splitbrain):
    pass

@pytest.mark.splitbrain_sweep
def test_marked():
    pass

def test_asks_late(request):
    with request.getfixturevalue("splitbrain").start(system="raft", cluster="sim", nodes=3) as it:
        it.wait_for_operations(50)
"""


@pytest.fixture
def run(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)
    return lambda *options: run_pytest_in(tmp_path, "-p", "no:cacheprovider", *options)


def test_a_marked_test_without_a_cluster_fails(run):
    done = run("-k", "marked or plain")
    assert "not swept: the test has started no cluster" in done.stdout
    assert "1 failed, 1 passed" in done.stdout


def test_a_runner_that_the_test_asks_for_late_is_noticed(run):
    done = run("-k", "late", "--splitbrain-sweep")
    assert (
        "not swept: a sweep needs embedded hosts, Vagrant or a Compose file, not sim" in done.stdout
    )
    assert done.returncode == pytest.ExitCode.TESTS_FAILED


def test_a_session_that_has_swept_nothing_fails(run):
    done = run("-k", "plain or without", "--splitbrain-sweep")
    assert "2 passed" in done.stdout
    assert "not swept: test_it.py::test_without_cluster: it calls no splitbrain" in done.stdout
    assert "--splitbrain-sweep has swept no test, so the session fails" in done.stdout
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert run("--collect-only", "--splitbrain-sweep").returncode == pytest.ExitCode.OK
