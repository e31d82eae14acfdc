"""A machine's lease must not run out during a slow set-up, or it heals the first fault at once."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from splitbrain.cluster import ssh_cluster
from splitbrain.cluster.lease import LEASE_S
from splitbrain.cluster.vagrant import cluster as vagrant


@pytest.fixture
def steps(tmp_path, monkeypatch):
    """The recorded steps of setting up one imitated machine with a pace of 5."""
    monkeypatch.setenv("SPLITBRAIN_VAGRANT_STATE", str(tmp_path))
    cluster, steps = vagrant.Vagrant(node_count=1), MagicMock()
    roster = MagicMock(peers={"n1": "127.0.0.1"}, entrances={"n1": MagicMock()}, pace=5.0)
    cluster._fleet = MagicMock(up=lambda: roster, choice=MagicMock(memory_mb=512))
    monkeypatch.setattr(vagrant, "require_local_network", lambda _: None)
    monkeypatch.setattr(
        cluster, "_install_agent", lambda node: ssh_cluster.SshCluster._begin_run(cluster, node)
    )
    monkeypatch.setattr(cluster, "_provide", steps.provide)
    monkeypatch.setattr(ssh_cluster, "ask", steps.ask)
    monkeypatch.setattr(ssh_cluster, "start_renewing", steps.renew)
    cluster.up()
    cluster._running.parent.shutdown()
    return steps


def test_leases_are_renewed_while_packages_are_installed(steps):
    assert [name for name, *_ in steps.method_calls] == ["ask", "renew", "provide"]


def test_the_first_lease_follows_the_pace(steps):
    *_, request = steps.ask.call_args.args
    assert request["lease_s"] == 5 * LEASE_S
