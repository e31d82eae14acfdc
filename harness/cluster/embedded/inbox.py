"""Gives large input to commands on an embedded host as a file, instead of through SSH.

To encrypt a program of 10 MB and pass it through sshd takes a third of a second of processor time,
for each host of each run. So the input is written into a folder that the host has mounted, and only
the command goes over SSH.
"""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

FOLDER = "inbox"
"""The name of the shared folder, within the host's folder on this machine."""
MOUNT_POINT = "/dev/.inbox"
"""Where `boot.sh` mounts it."""
LEAST_BYTES = 64 * 1024
"""Less than this is a packet or two of SSH, which cost no more than a file."""


@contextlib.contextmanager
def as_file(host_folder: Path, data: bytes) -> Iterator[str | None]:
    """Yield the path on the host of a file with the data; None if they are to go through SSH."""
    path = None
    with contextlib.ExitStack() as stack:
        if len(data) >= LEAST_BYTES:
            with contextlib.suppress(OSError):  # such as no room for a second copy
                descriptor, name = tempfile.mkstemp(dir=host_folder / FOLDER)
                stack.callback(Path(name).unlink, missing_ok=True)
                with os.fdopen(descriptor, "wb") as file:
                    file.write(data)
                path = f"{MOUNT_POINT}/{Path(name).name}"
        if path is None:
            stack.close()  # a part of the file would take room that the command needs
        yield path
