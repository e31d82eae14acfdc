"""The frames by which the emulated machine sends the results of a run."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.engine.controller.control import Control
from splitbrain.runs.emulator import guest
from splitbrain.runs.emulator.emulated import EmulatedLifecycle

_SENT = [
    (guest.MESSAGE_FRAME, b"two\nlines"),
    (guest.FILES_FRAME, bytes(range(256))),
    (guest.OUTCOME_FRAME, b""),
]


@pytest.fixture
def output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a file to which the guest has sent its frames."""
    path = tmp_path / "output"
    monkeypatch.setattr(guest, "OUTPUT", path)
    reporter = guest._Reporter()
    for kind, data in _SENT:
        reporter.send(kind, data)
    reporter._output.close()
    return path


def _received(output: Path) -> list[tuple[bytes, bytes]]:
    machine = SimpleNamespace(output=output, state=lambda *_: "ended")
    lifecycle = EmulatedLifecycle(None, None, None, Control())  # type: ignore[arg-type]
    return list(lifecycle._read_frames(machine))  # type: ignore[arg-type]


def test_frames_arrive_as_they_were_sent(output: Path):
    assert _received(output) == _SENT


def test_incomplete_frames_are_left_out(output: Path):
    output.write_bytes(output.read_bytes() + b"files 5\nabc")
    assert _received(output) == _SENT
