"""Resumes an emulated machine from a saved state, and receives what it sends.

The *guest* (`guest.py`) is the program that performs a run inside the machine. It is resumed with a
*message*, a pickled request that says what to do next. It then sends its progress and its files,
and does one of two things:

- It finishes the run, and sends the outcome (`Ended`).
- It stops the machine on the way, for example once the system is set up. That state is saved in a
  cache, so that other runs can begin there.

`Saved` names the files of a state. `SavedState` is the entry in the cache that holds these files,
and may not exist yet. The `Image` is the booted machine from which all states descend.
"""

import shutil
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from splitbrain.cluster.replay.image import Image, SavedState, boot_error
from splitbrain.cluster.replay.machine import Machine, Saved
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.run import Monitor, Progress
from splitbrain.engine.controller.control import Control
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.runs.emulator.guest import (
    FILES_FRAME,
    MESSAGE_FRAME,
    OUTCOME_FRAME,
    PROGRESS_FRAME,
    Ended,
)
from splitbrain.user_code.portable_files import require_relative, write_files

CONSOLE = "machine.log"
"""The file in the run directory with what the emulated machine wrote to its console."""
_POLL_S = 0.1


class MachineRunner:
    """Continues emulated machines from saved states, and stores what they send in a run."""

    def __init__(self, run: RunDirectory, monitor: Monitor, control: Control) -> None:
        self._run = run
        self._monitor = monitor
        self._control = control

    def ensure_state(self, state: SavedState, earlier: Saved, message: bytes) -> Ended | None:
        """Create a saved state by running on from an earlier one, unless it exists already.

        Return None on success, or the outcome of a run that ended before it reached the state.
        """
        ended = None
        if not state.exists:
            with state.creating(earlier) as private_copy:
                if not state.exists:  # another process may have created it meanwhile
                    ended = self.resume(state.image, private_copy, message, state)
        if ended is None:
            state.touch()  # the cache removes the least recently used states first
        return ended

    def resume(
        self, image: Image, saved: Saved, message: bytes, keep: SavedState | None = None
    ) -> Ended | None:
        """Resume a saved machine. Return how its run ended, or None if it stopped to be saved.

        keep: the cache entry for the state in which the guest stops. `saved` must then be a private
            copy, because it is overwritten.
        """
        with (
            tempfile.TemporaryDirectory(prefix="splitbrain-replay-") as folder,
            Machine(Path(folder), memory_mb=image.memory_mb) as machine,
        ):
            machine.resume(image.kernel, message, saved, is_own=keep is not None)
            try:
                ended = self._follow(machine)
            finally:
                shutil.copyfile(machine.console, self._run.path / CONSOLE)
            if ended is None and keep is not None:
                machine.save(saved)
                keep.keep()  # marks the cache entry as complete
            return ended

    def _follow(self, machine: Machine) -> Ended | None:
        """Take what the guest sends until its run has ended; None if it stopped to be saved."""
        for kind, data in self._read_frames(machine):
            if kind == MESSAGE_FRAME:
                self._monitor.message(data.decode())
            elif kind == PROGRESS_FRAME:
                self._monitor.progress(msgspec.json.decode(data, type=Progress))
            elif kind == FILES_FRAME:
                files = msgspec.msgpack.decode(zlib.decompress(data), type=dict[str, bytes])
                for name in files:
                    require_relative(Path(name))
                write_files(files, self._run.path)
            elif kind == OUTCOME_FRAME:
                return msgspec.msgpack.decode(data, type=Ended)

        if machine.state() == "stopped":
            return None
        raise boot_error(machine)

    def _read_frames(self, machine: Machine) -> Iterator[tuple[bytes, bytes]]:
        """Yield the kind and content of each frame that the guest sends, until it stops.

        A frame is a line with its kind and its length, followed by the content.
        """
        pending = b""
        with machine.output.open("rb") as output:
            while True:
                # Check the state before reading, so that the last output is not missed.
                is_over = machine.state(_POLL_S) != "running"
                pending += output.read()
                while (header_end := pending.find(b"\n")) >= 0:
                    kind, _, size = pending[:header_end].partition(b" ")
                    frame_end = header_end + 1 + int(size)
                    if len(pending) < frame_end:
                        break
                    yield kind, pending[header_end + 1 : frame_end]
                    pending = pending[frame_end:]
                if is_over:
                    return
                if self._control.stopped:
                    message = "stopped; an emulated run leaves nothing before its end"
                    raise InterruptedRunError(message)
