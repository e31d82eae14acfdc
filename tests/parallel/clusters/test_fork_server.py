"""The processes of clusters share their imports, and otherwise behave like new interpreters."""

import os
import subprocess
import sys

import pytest

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux uses the fork server"),
]

PROGRAM = """
import atexit, os, sys
from splitbrain.parallel.calls.local_executor import LocalExecutor
from splitbrain.parallel.clusters.fork_server import choose_start_method

def describe_process():
    atexit.register(print, "exited", flush=True)
    return "pyarrow.parquet" in sys.modules, os.environ.get("COLOUR")

def ask_new_process():
    executor = LocalExecutor(1, leaving_s=100, start_method=choose_start_method())
    executor.submit(describe_process)
    (job,) = executor.done(None)
    print(*job.result(), flush=True)
    executor.close()

if __name__ == "__main__":
    ask_new_process()
    os.environ["COLOUR"] = "red"
    ask_new_process()
"""


def run_program(tmp_path, **variables):
    """Run it in a directory with files that are named like libraries."""
    (tmp_path / "program.py").write_text(PROGRAM)
    folder = tmp_path / "project"
    folder.mkdir()
    (folder / "splitbrain").mkdir()
    for name in ("numpy.py", "random.py", "threading.py", "splitbrain/__init__.py"):
        (folder / name).write_text("print('the file of the user was imported', flush=True)")
    command = [sys.executable, tmp_path / "program.py"]
    output = subprocess.check_output(command, cwd=folder, env=os.environ | variables, text=True)
    return output.splitlines()


def test_imports_are_shared_until_the_environment_changes(tmp_path):
    assert run_program(tmp_path) == ["True None", "exited", "False red", "exited"]


@pytest.mark.slow("other cases in CI take all its branches")
def test_processes_start_although_tmpdir_is_too_long_for_a_socket(tmp_path):
    folder = tmp_path / ("t" * 120)
    folder.mkdir()
    assert run_program(tmp_path, TMPDIR=str(folder)).count("exited") == 2
