"""The README's `pytest system_under_test/suites --cluster vagrant`, a part in each turn of CI."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(3600)]

PARTS = 4
"""A case takes minutes on emulated machines."""


@pytest.mark.parametrize("part", range(PARTS))
def test_the_suites_pass(fleet, repository, part):
    command = (sys.executable, "-m", "pytest", "-q", "--cluster", "vagrant")
    listing = (*command, "--collect-only", "system_under_test/suites")
    lines = subprocess.check_output(listing, cwd=repository, text=True).splitlines()
    cases = [line for line in lines if "::test_" in line][part::PARTS]
    assert cases, lines
    done = subprocess.run(
        (*command, *cases), cwd=repository, capture_output=True, text=True, check=False
    )
    assert f"{len(cases)} passed" in done.stdout, done.stdout + done.stderr
