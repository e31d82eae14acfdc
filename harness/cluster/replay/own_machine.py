"""What a run records about its emulated machine, so that it can be repeated in the same one.

The record names an image in the cache (see `image`), and the saved states through which the run
passed. The machine is deterministic, so resuming these with the same messages repeats the run.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import msgspec

from splitbrain.cluster.replay.image import Image, SavedState, cached_image
from splitbrain.core.errors import UsageError
from splitbrain.engine.store.run_directory import OWN_MACHINE, RunDirectory
from splitbrain.util.untrusted_files import JSON_LIMIT_BYTES, read_regular

Name = Annotated[str, msgspec.Meta(pattern=r"^[a-z0-9-]+$")]


class Step(msgspec.Struct, frozen=True):
    """A saved state, and the message with which the machine continued from it."""

    state: Name
    message: bytes


class OwnMachine(msgspec.Struct, frozen=True, kw_only=True):
    """The machine of a run."""

    image: Name
    fingerprint: str
    """The fingerprint of the first state: a rebuilt image has the same name, but other keys."""
    steps: Annotated[list[Step], msgspec.Meta(min_length=1)]
    """The first starts with the system set up. Each runs until the next one's state, or the end."""
    qemu: str
    files: Sequence[str]
    """The files and directories of the user in it."""
    secrets: Sequence[str]
    """What looks like a secret among them."""

    @classmethod
    def of(cls, run: Path) -> OwnMachine | None:
        """Read the record of a run, if it has one. Raises: UsageError if it is damaged."""
        file = run / OWN_MACHINE
        if not file.exists():
            return None
        try:
            return msgspec.json.decode(read_regular(file, JSON_LIMIT_BYTES), type=cls)
        except msgspec.DecodeError as error:
            raise UsageError(f"{file} does not describe an emulated machine: {error}") from error

    def write(self, run: RunDirectory) -> None:
        run.write(OWN_MACHINE, msgspec.json.encode(self))

    def first_state(self) -> SavedState | None:
        """Return the state from which the run began; None if the cache does not have it."""
        image = cached_image(self.image)
        state = None if image is None else self.state(image, 0)
        return state if state and state.exists and state.fingerprint == self.fingerprint else None

    def require_state(self, run: Path) -> SavedState:
        """Return the `first_state`. Raises: UsageError if there is none."""
        if (state := self.first_state()) is None:
            advice = "`splitbrain run --replay` repeats its plan in a new one"
            raise UsageError(f"the emulated machine of {run} is not in the cache", advice=advice)
        return state

    def state(self, image: Image, number: int) -> SavedState:
        return SavedState(image, image.path / self.steps[number].state)


def protect_machine(run: Path) -> None:
    """Keep the machine of a run in the cache for as long as the run exists."""
    machine = OwnMachine.of(run)
    if machine is not None and (state := machine.first_state()) is not None:
        state.keep_for(run)
