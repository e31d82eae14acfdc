"""Removing the harness from a node; needs no root."""

import subprocess

import pytest

from splitbrain.cluster.agent import paths, uninstall

_RENEW = 'while :; do echo 15 > "$1/lease"; done 2>/dev/null'


@pytest.mark.thorough
def test_lease_renewal_does_not_prevent_removal(tmp_path, wait_until, monkeypatch):
    """Renewal continues until the end, so that no other run claims the node before."""
    folder = tmp_path / "run"
    monkeypatch.setattr(paths, "VOLATILE", folder)
    with subprocess.Popen(["sh", "-c", _RENEW, "renew", folder]) as keeper:
        try:
            for _ in range(50):
                folder.mkdir()
                wait_until((folder / "lease").exists, "it is renewed")
                uninstall._remove_volatile()

                assert list(tmp_path.iterdir()) == []
        finally:
            keeper.kill()
