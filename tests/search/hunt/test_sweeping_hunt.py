"""A hunt finds a defect of the first start by its sweep, in a store that declares no files."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

import splitbrain
from splitbrain.core.exit_code import INVALID, VALID

pytestmark = [pytest.mark.embedded, pytest.mark.timeout(400)]

TEMPLATES = Path(splitbrain.__file__).parent / "cli/templates"
FIRST_START = """
VERSION = FILE.with_name("version")
if not VERSION.exists():
    VERSION.write_text("1")
if VERSION.read_text() != "1":
    sys.exit("unknown version")
values ="""
HUNT = "hunt --system example.py --nodes 1 --workload register --nemesis file-crash --json"
HUNT += " --time-limit 2"


def call(folder, words):
    command = [sys.executable, "-m", "splitbrain", *words.split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout


@pytest.fixture
def finding(tmp_path):
    system = (TEMPLATES / "system.py").read_text().replace("data_dirs=DATA_DIRS, ", "")
    (tmp_path / "example.py").write_text(system)
    server = (TEMPLATES / "system_server.py").read_text().replace("saved_s + 1", "saved_s")
    (tmp_path / "example_server.py").write_text(server.replace("\nvalues =", FIRST_START))

    code, output = call(tmp_path, f"{HUNT} --for 3m --fail-fast")
    (finding,) = json.loads(output)["failures"]
    assert (code, finding["anomaly"]) == (INVALID, "no-recovery")
    return finding


@pytest.mark.slow("CI has sweeps on hosts, and replays the findings of hunts")
def test_the_finding_of_a_sweep_is_labelled_and_replayed(tmp_path, finding):
    assert "write of /var/lib/example/version" in finding["why_not_shrunk"]
    assert "only modelled" in finding["why_not_shrunk"]
    (claim,) = tmp_path.glob("store/claims/*/README.md")
    assert "only modelled" in claim.read_text()

    (run,) = finding["stored"].values()
    code, output = call(tmp_path, f"run --replay {run}")
    assert (code, "unknown version" in " ".join(output.split())) == (INVALID, True)


@pytest.mark.slow("CI has the same hunt up to its replay, and accepts other findings")
def test_it_is_checked_again_and_accepted(tmp_path, finding):
    code, output = call(tmp_path, f"{HUNT} --for 3m --fail-fast --known --trust")
    assert [it["status"] for it in json.loads(output)["rechecked"]] == ["invalid"]

    assert call(tmp_path, f"accept {finding['name']} --reason harmless")[0] == VALID
    (table,) = tmp_path.glob("store/*/situations-*.json")
    table.unlink()  # so that the next hunt tries the same image
    code, output = call(tmp_path, f"{HUNT} --for 60s")
    assert (code, len(json.loads(output)["failures"])) == (VALID, 1)
