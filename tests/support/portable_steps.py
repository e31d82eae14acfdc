"""One test with steps, which the tests of each kind of cluster run unchanged."""

from pathlib import Path

TEST = """
import socket

def test_leader_is_cut_off_and_paused(splitbrain):
    with splitbrain.start(nodes=3, rate=20, yes=True) as cluster:
        old = cluster.leader()
        assert cluster.wait_until(lambda: cluster.client(old).read("k")).result is None
        with cluster.partition(old):
            new = cluster.wait_for_leader(other_than=old)
            cluster.wait_until(lambda: cluster.client(new).write("k", 1))
            cluster.client(old).read("k")
        with cluster.pause(old):
            cluster.sleep(0.1)
        assert cluster.wait_until(lambda: cluster.client(old).read("k")).result == 1
        assert "3." in cluster.run(old, ["{program}", "--version"]).stdout
        with socket.create_connection((cluster.address(old), {port}), timeout=60) as driver:
            driver.shutdown(socket.SHUT_WR)
            assert driver.recv(1) == b""  # the server has hung up too; a relay alone would reset
"""


def write_portable_test(folder: Path, system: str, cluster: str) -> tuple[str, ...]:
    """Write a project with the test; return the arguments with which Python runs it there."""
    (folder / "pyproject.toml").write_text(f'[tool.splitbrain]\nsystem = "{system}"\n')
    program = "etcd" if system == "etcd" else "python3"  # an image may have no other one
    port = 2379 if system == "etcd" else 7000
    (folder / "test_portable.py").write_text(TEST.format(program=program, port=port))
    options = ("--assert=plain", "--splitbrain-store=store", f"--cluster={cluster}")
    return ("-m", "pytest", "-q", *options, "test_portable.py")
