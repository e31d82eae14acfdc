"""Reconnecting to a jump host: once, and only if its connection is dead."""

import paramiko
import pytest

from splitbrain.cluster.ssh.connection import Endpoint
from splitbrain.cluster.ssh.login import JumpError, JumpHost

KEY = paramiko.ECDSAKey.generate()
GATE = Endpoint(node="gate", address="10.0.0.1", host_keys=(KEY,), client_keys=(KEY,))
TARGET = Endpoint(node="n1", address="10.0.0.2", host_keys=(KEY,), client_keys=(KEY,))


class Transport:
    """A connection that opens channels, dies, or refuses a channel and stays open."""

    def __init__(self, behaviour: str) -> None:
        self.behaviour = behaviour
        self.active = True
        self.opened = 0

    def is_active(self) -> bool:
        return self.active

    def open_channel(self, *arguments: object, timeout: float) -> str:
        self.opened += 1
        if self.behaviour == "dies":
            self.active = False
            raise EOFError
        if self.behaviour == "refuses":
            raise paramiko.SSHException("Administratively prohibited")
        return "channel"


def gate(monkeypatch: pytest.MonkeyPatch, *behaviours: str) -> tuple[JumpHost, list[Transport]]:
    transports = [Transport(behaviour) for behaviour in behaviours]
    waiting = iter(transports)
    monkeypatch.setattr(
        "splitbrain.cluster.ssh.login.open_transport", lambda *arguments: next(waiting)
    )
    return JumpHost(
        GATE, lambda endpoint, timeout_s: pytest.fail("no connection is expected")
    ), transports


def test_dead_connection_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    host, transports = gate(monkeypatch, "dies", "works")
    assert host.connect(TARGET, 5.0) == "channel"
    assert [transport.opened for transport in transports] == [1, 1]


def test_second_connection_failure_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    host, transports = gate(monkeypatch, "dies", "dies", "works")
    with pytest.raises(JumpError, match=r"gate cannot reach 10\.0\.0\.2:22: EOFError"):
        host.connect(TARGET, 5.0)
    assert transports[2].opened == 0


def test_refused_channel_is_not_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    host, transports = gate(monkeypatch, "refuses", "works")
    with pytest.raises(JumpError, match="prohibited"):
        host.connect(TARGET, 5.0)
    assert transports[1].opened == 0
