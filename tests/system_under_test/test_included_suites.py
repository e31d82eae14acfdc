"""The included suites work on real nodes. They are examples, and so have no marks of our tiers."""

import subprocess
import sys

import pytest


@pytest.mark.embedded
def test_a_known_finding_shows_and_its_control_is_valid(repository, tmp_path):
    case = "system_under_test/suites/test_known_findings.py::test_etcd_serializable_reads"
    command = (sys.executable, "-m", "pytest", "--cluster=embedded", f"--basetemp={tmp_path}", case)
    done = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " 2 passed" in done.stdout
