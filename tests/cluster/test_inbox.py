"""Large input reaches embedded hosts as a file."""

import os

import pytest

from splitbrain.cluster.embedded import inbox

DATA = os.urandom(inbox.LEAST_BYTES)


@pytest.mark.embedded
def test_large_input_comes_from_a_file_that_is_removed(one):
    host = one.host("n1")
    assert host.run(["cat"], stdin=DATA).stdout == DATA
    source = host.run(["readlink", "/proc/self/fd/0"], stdin=DATA).stdout.decode()
    assert source.startswith(inbox.MOUNT_POINT)
    assert host.run(["ls", "-A", inbox.MOUNT_POINT]).stdout == b""


def test_input_that_cannot_be_stored_is_left_to_ssh(tmp_path):
    with inbox.as_file(tmp_path / "missing", DATA) as path:
        assert path is None
