"""The README's commands for a suite on Vagrant work as they are printed."""

import re
import subprocess
from pathlib import Path

import pytest

from splitbrain.cluster.vagrant.fleet import Fleet

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(1800)]


def test_the_commands_run_a_suite_and_leave_no_machine(
    fleet_to_destroy: Fleet, state_folder: Path, repository: Path
) -> None:
    section = (repository / "README.md").read_text().split("\n## Run a suite\n")[1]
    commands = section.split("```\n")[1]
    assert fleet_to_destroy.libvirt_host.running()

    done = subprocess.run(
        ("bash", "-ec", commands), cwd=repository, capture_output=True, text=True, check=False
    )

    assert done.returncode == 0, done.stdout + done.stderr
    # One case has the planted bug, and one does not.
    assert re.search(r" 2 passed, \d+ deselected", done.stdout), done.stdout
    assert not state_folder.exists()
