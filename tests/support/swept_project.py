"""A folder with one test, which a pytest session of its own sweeps."""

import os
import subprocess
import sys
from pathlib import Path

from forked_python import run_pytest_in

from splitbrain.engine.store.sweep_file import list_sweeps

SUPPORT = Path(__file__).parent
PRELUDE = """
import asyncio, contextlib, os, random, threading, time, unittest, uuid
import pytest
from swept_shop import PORT, FragileShop, Shop, call, start_store

def count(cluster, name):
    return int(call(cluster, f"COUNT {name}"))

def push_again_and_again(cluster, name):
    while True:
        try:
            return call(cluster, f"PUSH {name}")
        except ConnectionError:
            pass
"""


class Project:
    def __init__(self, folder, options=""):
        self.folder = folder
        self.environment = os.environ | {
            "PYTHONPATH": str(SUPPORT),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTEST_ADDOPTS": f"--splitbrain-store store --splitbrain-sweep-jobs 4 {options}",
        }

    def write(self, text):
        (self.folder / "test_it.py").write_text(PRELUDE + text)

    def start(self, command):
        return subprocess.Popen(
            ["sh", "-c", f"exec {command}"],
            cwd=self.folder,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, command, exit_code):
        with self.start(command) as process:
            output = process.communicate()[0]
        print(output)
        assert process.returncode == exit_code
        return output

    def run_pytest(self, *options, exit_code):
        """Like `run`, but cheaper: without a shell, a new interpreter, or plug-ins of others."""
        done = run_pytest_in(self.folder, *options, **self.environment)
        output = done.stdout + done.stderr
        print(output)
        assert done.returncode == exit_code
        return output

    def read_outcomes(self, test="test_it"):
        sweep = next(it for it in list_sweeps(self.folder / "store") if it.test.endswith(test))
        return {trial.name: trial.outcome for trial in sweep.trials}
