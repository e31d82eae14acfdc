"""The init process of an embedded host, seen from outside; needs no root."""

import os
import subprocess
from types import SimpleNamespace

import pytest

from splitbrain.cluster.agent import pidfd
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.host import REBOOT_STATUS, HostProcess

pytestmark = pytest.mark.linux


def test_kill_is_possible_while_its_death_is_awaited(monkeypatch):
    """This happens on Ctrl-C during a reboot."""
    with subprocess.Popen(["sleep", "60"]) as process:
        host_process = HostProcess(None, 1, process)
        host_process._init_pidfd = pidfd.open_process(process.pid)
        host_process.kill()
        close = os.close

        def close_late(descriptor):
            close(descriptor)
            host_process.kill()

        monkeypatch.setattr(os, "close", close_late)
        host_process.await_death()
    assert host_process.exit_status() == -9


def test_failed_restart_does_not_affect_other_hosts(monkeypatch, caplog):
    """One thread watches all hosts, so any error must be caught."""

    def fail(_node):
        raise OSError("too many open files")

    cluster = Embedded(node_count=1)
    monkeypatch.setattr(cluster, "_bring_back", fail)
    rebooted = SimpleNamespace(exit_status=lambda: REBOOT_STATUS)
    cluster._running = SimpleNamespace(processes={"n1": rebooted})
    cluster._restart_if_rebooted("n1")
    assert "n1 did not come back: too many open files" in caplog.text
