"""A command that the engine lost with its container has no exit status, and so accuses nobody."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain.cluster.containers import host
from splitbrain.cluster.containers.engine import EngineError


@pytest.mark.parametrize(
    ("status", "container_lives", "reported"),
    [
        (0, False, 0),
        (1, False, 1),
        (125, False, None),  # Podman could not start it
        (126, False, None),  # Docker could not start it
        (137, False, None),
        (125, True, 125),
        (137, True, 137),
    ],
)
def test_the_status_of_a_command(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    status: int,
    container_lives: bool,
    reported: int | None,
) -> None:
    engine = Mock(execute=Mock(return_value=(status, b"", b"said")))
    monkeypatch.setattr(host.ProcessId, "of", lambda pid: pid if container_lives else None)
    monkeypatch.setattr(host, "tries", lambda _: range(1))
    node = host.ContainerHost("db", engine, Mock(), tmp_path, policy=Mock(), since_s=0.0)
    assert node.execute("/driver", {}, 5.0) == (reported, b"said")


@pytest.mark.parametrize(
    ("ending", "container_lives", "reported"),
    [
        ((1, b"", b""), False, 1),
        ((126, b"", b"cannot exec in a stopped container"), False, 137),
        ((126, b"", b"permission denied"), True, 126),
        (EngineError("the container is not running"), False, 137),
    ],
)
def test_a_command_of_a_test_awaits_its_container_and_is_killed_with_it(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    ending: object,
    container_lives: bool,
    reported: int,
) -> None:
    engine = Mock(execute=Mock(side_effect=[ending]))
    monkeypatch.setattr(host.ProcessId, "of", lambda pid: pid if container_lives else None)
    monkeypatch.setattr(host, "tries", lambda _: range(3))
    node = host.ContainerHost("db", engine, Mock(), tmp_path, policy=Mock(), since_s=0.0)
    monkeypatch.setattr(node, "is_up", Mock(side_effect=[False, False, True]))
    assert node.run_between_kills(["ls"], b"", 5.0).exit_status == reported
