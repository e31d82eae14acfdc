"""The steps with which a test operates the cluster as an administrator does, as data.

They read and write files, run commands, and start daemons with other settings. `core/script.py`
lists them among all steps.
"""

import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import Seconds

STORED_BYTES = 256 * 1024
"""The most data that a step carries itself, and so the most that a script stores for it."""

Argv = Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
NodePath = Annotated[str, msgspec.Meta(pattern=r"^/[^\x00]*$")]
Size = Annotated[int, msgspec.Meta(ge=0)]


class Parcel(msgspec.Struct, frozen=True, omit_defaults=True):
    """Bytes on their way between a test and its run. Many travel as a file in the shared folder."""

    data: bytes = b""
    file: str | None = None

    @classmethod
    def pack(cls, data: bytes, folder: Path | None) -> Parcel:
        """Return a parcel for the other side. Without a folder, as in a replay, it is empty."""
        if folder is None:
            return cls()
        if len(data) <= STORED_BYTES:
            return cls(data)
        try:
            descriptor, path = tempfile.mkstemp(prefix="parcel-", dir=folder)
            with os.fdopen(descriptor, "wb") as file:
                os.fchmod(descriptor, 0o644)  # the run may be root; the folder itself is private
                file.write(data)
        except OSError as error:
            message = f"cannot keep {len(data):,} bytes in {folder}: {error.strerror}"
            raise UsageError(message, advice="set TMPDIR to a folder with more room") from None
        return cls(file=Path(path).name)

    def unpack(self, folder: Path | None) -> bytes:
        """Return the bytes, and delete their file. Raises: UsageError in a replay without them."""
        if self.file is None:
            return self.data
        if folder is None:
            raise UsageError("the data of this step was not stored")
        path = folder / Path(self.file).name
        data = path.read_bytes()
        path.unlink()
        return data

    def explain_unrepeatable(self) -> str | None:
        """Return why a replay cannot repeat a step with this parcel; None if it can."""
        if self.file is None:
            return None
        return f"its data was too large to store (over {STORED_BYTES // 1024} KiB)"


class Output(msgspec.Struct, frozen=True):
    """How a command has ended."""

    exit_status: int
    stdout: Parcel
    stderr: Parcel
    duration_s: float


class PutFile(msgspec.Struct, frozen=True, tag="put-file"):
    """Write a file on a node."""

    node: str
    path: NodePath
    content: Parcel
    mode: Annotated[int, msgspec.Meta(ge=0, le=0o7777)] = 0o644


class GetFile(msgspec.Struct, frozen=True, tag="get-file"):
    """Read a file on a node. The answer is a `Parcel`."""

    node: str
    path: NodePath
    offset: Size = 0
    limit_bytes: Size | None = None


class RunCommand(msgspec.Struct, frozen=True, tag="run-command"):
    """Run a command on a node, and wait for it. The answer is an `Output`."""

    node: str
    argv: Argv
    timeout_s: Seconds
    check: bool = True
    stdin: Parcel = Parcel()


class BeginCommand(RunCommand, frozen=True, tag="begin-command", kw_only=True):
    """Start a command on a node, and let it run beside the next steps."""

    id: int


class AwaitCommand(msgspec.Struct, frozen=True, tag="await-command"):
    """Wait until the command of a `BeginCommand` has ended. The answer is an `Output`."""

    command: int
    timeout_s: Seconds
    stops: bool = False
    """Whether to end the command if it still runs."""


class AwaitArmed(msgspec.Struct, frozen=True, tag="await-armed"):
    """Wait until a fault needs only its trigger. From then on it waits without a limit."""

    fault: str
    within_s: Seconds


class RecordMessages(msgspec.Struct, frozen=True, tag="record-messages"):
    """Begin to record the messages on all connections to nodes."""

    id: int


class EndRecording(msgspec.Struct, frozen=True, tag="end-recording"):
    """End an earlier `RecordMessages`. The answer is a `Recording`."""

    recording: int


class AskHit(msgspec.Struct, frozen=True, tag="ask-hit"):
    """Ask what a fault at a message has hit so far. The answer is a `HitSoFar`, or None."""

    fault: str
    disarms: bool = False


class SpecChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a test has changed the `DaemonSpec` of one daemon. See `core/spec_changes.py`."""

    daemon: str
    old_argv: tuple[str, ...] = ()
    new_argv: tuple[str, ...] = ()
    """Both are empty if the command is unchanged."""
    env: Mapping[str, str | None] = {}
    """The variables that differ; None for one that was removed."""
    fields: Mapping[str, Any] = {}
    """The other fields that differ."""


SpecChanges = dict[str, tuple[SpecChange, ...]]
"""By node."""


class ListDaemons(msgspec.Struct, frozen=True, tag="list-daemons"):
    """Ask for the daemons that a node has now."""

    node: str


class StartNodes(msgspec.Struct, frozen=True, tag="start-nodes", omit_defaults=True):
    """Start the daemons of nodes, and wait until they are ready."""

    nodes: SpecChanges
    """Each node, with the changes to its daemons."""
    waits: bool = True


class KeepDown(msgspec.Struct, frozen=True, tag="keep-down"):
    """Keep the daemons of nodes down until a `StartNodes`, even in the final phase."""

    nodes: tuple[str, ...]


HostStep = PutFile | GetFile | RunCommand | BeginCommand | AwaitCommand
MessageStep = RecordMessages | EndRecording | AskHit
DaemonStep = ListDaemons | StartNodes | KeepDown
