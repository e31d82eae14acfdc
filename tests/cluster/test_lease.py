"""Renewing the lease of a node; needs no root."""

import subprocess
import threading
from types import SimpleNamespace

import pytest

from splitbrain.cluster import lease
from splitbrain.cluster.agent import host_lock, paths, watchdog


@pytest.mark.thorough
def test_lease_can_be_read_during_renewal(tmp_path, monkeypatch):
    """An empty lease file would never expire, and the node would not be healed."""
    file = tmp_path / "lease"
    monkeypatch.setattr(paths, "LEASE", file)
    monkeypatch.setattr(host_lock, "LEASE", file)
    watchdog.grant(15)
    argv = ["sh", "-c", lease._RENEW, "renew", "15", file]
    with subprocess.Popen(argv, stdin=subprocess.PIPE) as keeper:
        try:
            for _ in range(200):
                keeper.stdin.write(b"\n" * 50)
                keeper.stdin.flush()
                assert all(float(file.read_text()) > 0 for _ in range(50))
            assert 0 < watchdog.lease_left_s() <= 15
            assert 0 < host_lock.lease_left_s() <= 15
        finally:
            keeper.kill()


def test_unexpected_error_does_not_end_the_renewal(capsys):
    ended, calls = threading.Event(), []

    def feed(_argv, _ticks):
        calls.append("feed")
        if len(calls) == 2:
            ended.set()
        raise AttributeError

    lease.renew(SimpleNamespace(feed=feed), 15, 0.01, ended)
    assert len(calls) == 2
    assert "AttributeError" in capsys.readouterr().err
