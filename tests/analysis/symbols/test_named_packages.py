"""A system's `code_packages`, from its class to the coverage of a run."""

import json
import subprocess
import sys

import pytest

from splitbrain.cluster.clock_libraries import C_STANDARD
from splitbrain.engine.store.places_files import CODE_COVERAGE, read_coverage

pytestmark = pytest.mark.linux

SYSTEM = """
from splitbrain import Client, DaemonSpec, System

class Reader(Client):
    def invoke(self, *arguments):
        raise TimeoutError

class Own(System):
    client_class = Reader
    mounts = ["PROGRAM"]
    code_packages = ["lua"]
    recovery_bound_s = 1.0

    def daemons(self, topology, node):
        return [DaemonSpec(name="own", argv=("PROGRAM",), ready_line="ready")]
"""
MAIN = """#include <unistd.h>
void eval(void);
int main(void) { for (write(1, "ready\\n", 6);; usleep(1000)) eval(); }
"""


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_run_measures_the_packages_that_its_system_names(tmp_path):
    (tmp_path / "deps/lua").mkdir(parents=True)
    (tmp_path / "deps/lua/lua.c").write_text("void eval(void) {}")
    (tmp_path / "main.c").write_text(MAIN)
    subprocess.run(["cc", C_STANDARD, "-g", "main.c", "deps/lua/lua.c"], cwd=tmp_path, check=True)
    (tmp_path / "own.py").write_text(SYSTEM.replace("PROGRAM", str(tmp_path / "a.out")))
    fault = {"id": "it", "kind": "thread-pause", "start": {"at_s": 0}, "duration_s": 1}
    (tmp_path / "faults.json").write_text(json.dumps({"version": 1, "faults": [fault]}))
    options = ("--system=own.py", "--nodes=1", "--schedule=faults.json", "--time-limit=3")
    command = [sys.executable, "-m", "splitbrain", "run", "--store=store", *options]
    subprocess.run(command, cwd=tmp_path, check=False, timeout=120)  # no client gets an answer
    coverage = read_coverage(next(tmp_path.rglob(CODE_COVERAGE)).parent)
    assert [it.name for it in coverage.functions if it.package == "lua" and it.ran] == ["eval"]
