"""The README's `pytest system_under_test/suites --cluster vagrant`, with a few of its cases."""

import shutil
import subprocess
import sys

import pytest
from portable_steps import write_portable_test

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(3600)]

CASES = (
    "test_raft[list-append]",
    "test_store[quorum-register]",
    "test_messages_and_members[membership]",
)
"""A case takes minutes on emulated machines. All cases run on embedded hosts."""
BUGS = (
    "test_linearizability[bug-stale-read]",
    "test_store_power_cut[bug-unsynced-ack]",
    "test_failover[bug-unanimous-election]",
)
LATER_TEST = """
def test_nodes_know_only_the_current_addresses_of_redis(splitbrain):
    with splitbrain.start(system="redis", nodes=3, workload="none") as cluster:
        assert "aliases" not in cluster.run("n2", "nft list tables").stdout
        ask = f"redis-cli -h {cluster.address('n1')} client info"
        assert f"laddr={cluster.peer_address('n1')}:" in cluster.run("n2", ask).stdout
"""


@pytest.mark.slow("CI has the README's suite on these machines, and steps on embedded hosts")
def test_a_test_takes_its_steps_and_reaches_a_node(fleet, tmp_path):
    command = (sys.executable, *write_portable_test(tmp_path, "raft", "vagrant"))
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.slow("CI has the README's suite on these machines, and drivers on embedded hosts")
def test_the_example_with_its_own_driver_passes(fleet, repository, tmp_path):
    shutil.copytree(repository / "examples/own_driver", tmp_path, dirs_exist_ok=True)
    command = (sys.executable, "-m", "pytest", "--cluster", "vagrant")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.slow("CI has the README's suite on these machines, and drivers on embedded hosts")
def test_a_driver_follows_a_failover(fleet, repository, tmp_path):
    shutil.copytree(repository / "examples/failover", tmp_path, dirs_exist_ok=True)
    (tmp_path / "test_later.py").write_text(LATER_TEST)
    command = (sys.executable, "-m", "pytest", "--cluster=vagrant", "-kredis or localhost")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "3 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.slow("CI has the README's suite on these machines, and steps on embedded hosts")
def test_the_suites_pass(fleet, repository):
    command = (sys.executable, "-m", "pytest", "-q", "--cluster", "vagrant")
    cases = [f"system_under_test/suites/test_reference_systems.py::{case}" for case in CASES]
    cases += [f"system_under_test/suites/test_guarantees.py::{case}" for case in BUGS]
    done = subprocess.run(
        (*command, *cases), cwd=repository, capture_output=True, text=True, check=False
    )
    assert f"{len(cases)} passed" in done.stdout, done.stdout + done.stderr
