"""Markers alone choose the tests of `make test` and of CI."""

import missing_driver
import pytest
from forked_python import run_pytest_in

pytestmark = pytest.mark.thorough

TIERED = """
import pytest

def test_plain(): pass

@pytest.mark.slow("CI has the first case", but=["kept"])
@pytest.mark.parametrize("case", ["kept", "other"])
def test_long(case): pass

@pytest.mark.embedded
def test_hosts(): pass

@pytest.mark.embedded
@pytest.mark.smoke
def test_smoke(): pass

@pytest.mark.wheel
def test_wheel(): pass
"""
MARKED = """
import pytest

@pytest.mark.{mark}
@pytest.mark.parametrize("case", ["kept"])
def test_long(case): pass
"""
MEMBERS = {
    "gate/test_directed_schedules.py": {"test_the_correct_system_survives_the_schedule": 91},
    "system_under_test/databases/test_defaults_are_valid.py": {
        "test_defaults_are_valid": 13 - missing_driver.IS_MISSING
    },
    "workloads/test_promises_can_fail.py": {"test_only_the_correct_store_is_valid": 88},
    "cluster/vagrant/test_vagrant_readme.py": {"test_": 1},
    "cluster/vagrant/test_vagrant_clocks.py": {"test_": 1},
    "cluster/vagrant/test_vagrant_death.py": {"test_machines_whose_controller_is_killed": 1},
    "cluster/containers/test_compose_runs.py": {"test_": 2},
    "cluster/kubernetes/test_kubernetes_runs.py": {"test_": 2},
    "runs/test_overlapping_faults.py": {"test_overlapping_faults": 1},
    "search/sweep/test_sweeps_on_hosts.py": {"test_": 2},
    "examples/test_examples.py": {"test_sweep": 1, "test_release": 1},
}
"""For each costly kind of test, the least number of cases in CI, by the start of their names."""


def collect(folder, *words, **variables):
    return run_pytest_in(folder, "-q", "--collect-only", "-p", "timeout", *words, **variables)


def list_cases(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return [line.partition("::")[2] for line in done.stdout.splitlines() if "::" in line]


@pytest.fixture
def collect_source(repository, tmp_path):
    def write_and_collect(source, *words):
        (tmp_path / "test_some.py").write_text(source)
        options = ("-p", "tiers", "--disable-warnings", *words)
        return collect(tmp_path, *options, PYTHONPATH=f"{repository}/tests/support")

    return write_and_collect


def test_ci_has_all_that_is_not_slow_and_the_excepted_cases(collect_source):
    cases = list_cases(collect_source(TIERED, "-m", "not slow"))
    assert cases == ["test_plain", "test_long[kept]", "test_hosts", "test_smoke", "test_wheel"]


def test_of_the_tests_on_hosts_only_smoke_is_quick(collect_source):
    cases = list_cases(collect_source(TIERED, "-m", "not slow", "--quick"))
    assert cases == ["test_plain", "test_smoke"]


def test_ci_goes_on_with_all_that_is_not_quick(collect_source):
    cases = list_cases(collect_source(TIERED, "-m", "not slow", "--after-quick"))
    assert cases == ["test_long[kept]", "test_hosts", "test_wheel"]


@pytest.mark.parametrize(
    ("mark", "complaint"),
    [
        ("slow", "why CI can do without it"),
        ('slow("takes long")', "why CI can do without it"),
        ('slow("CI has the first case", but=["renamed"])', "has no case renamed"),
    ],
)
def test_a_mark_needs_a_reason_and_cases_that_exist(collect_source, mark, complaint):
    done = collect_source(MARKED.format(mark=mark))
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert complaint in done.stderr


def test_each_costly_kind_of_test_has_members_in_ci(repository):
    done = collect(repository, "-m", "not slow", *(f"tests/{file}" for file in MEMBERS))
    assert done.returncode == 0, done.stdout + done.stderr
    for file, least_by_name in MEMBERS.items():
        for name, least in least_by_name.items():
            assert done.stdout.count(f"tests/{file}::{name}") >= least, (file, name)
