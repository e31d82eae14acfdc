"""The example of docs/extend/roles.md works as printed."""

import json
import re
import shutil
from pathlib import Path

import pytest
from command_line import run_cli


@pytest.mark.embedded
@pytest.mark.thorough
def test_the_example_is_valid_and_its_balancer_is_spared(repository: Path, tmp_path: Path) -> None:
    page = (repository / "docs/extend/roles.md").read_text()
    shutil.copy(repository / "examples/snippets/vault.py", tmp_path)
    command = re.findall(r"^splitbrain (run .*?) +#", page, re.MULTILINE)[1]
    done = run_cli(*command.split(), "--time-limit", "8", "--seed", "1", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "store: n1 n2 n3" in done.stdout
    assert "balancer: n6 (spared)" in done.stdout
    faults = json.loads((tmp_path / "store/latest/schedule.json").read_text())["faults"]
    assert {fault["target"]["role"] for fault in faults} == {"gateway"}
