"""A worker of pytest-xdist can fetch packages and releases, although its tests have no network."""

import os
import subprocess
import sys

import pytest

TEST = """
import os
from splitbrain.cluster.embedded.network_namespace import machine_network

def read_network():
    return os.readlink("/proc/thread-self/ns/net")

def test_networks():
    assert read_network() != os.environ["MACHINE"]
    with machine_network():
        assert read_network() == os.environ["MACHINE"]
    assert read_network() != os.environ["MACHINE"]
"""


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_worker_visits_the_network_in_which_pytest_was_started(tmp_path):
    (tmp_path / "test_it.py").write_text(TEST)
    plugins = ("--disable-plugin-autoload", "-p", "splitbrain.pytest_plugin", "-p", "xdist")
    done = subprocess.run(
        (sys.executable, "-m", "pytest", *plugins, "-n", "1", "--cluster", "embedded"),
        cwd=tmp_path,
        env=os.environ | {"MACHINE": os.readlink("/proc/thread-self/ns/net")},  # noqa: PTH115
        capture_output=True,
        text=True,
        check=False,
    )
    assert "1 passed" in done.stdout, done.stdout + done.stderr
