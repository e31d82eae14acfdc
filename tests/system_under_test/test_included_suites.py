"""The included suites work on real nodes. They are examples, and so have no marks of our tiers."""

import pytest
from forked_python import run_pytest_in


@pytest.mark.embedded
def test_a_known_finding_shows_and_its_control_is_valid(repository, tmp_path):
    case = "system_under_test/suites/test_known_findings.py::test_etcd_serializable_reads"
    options = ("-p", "timeout", "--cluster=embedded", f"--basetemp={tmp_path}")
    done = run_pytest_in(repository, *options, case)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " 2 passed" in done.stdout
