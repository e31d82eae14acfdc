"""Quotes a test's command and its output for reports, as a terminal would show them."""

import shlex
from collections.abc import Sequence

from splitbrain.core.host import Completed
from splitbrain.util.masking import mask_bytes, mask_value

STREAM_BYTES = 4000
"""How much of standard output and of standard error is kept. Of more, both ends are."""
COMMAND_CHARACTERS = 1000


def quote_command(node: str, argv: Sequence[str], completed: Completed | None) -> str:
    """Return a line such as "n1$ ls /data", followed by what the command wrote."""
    argv = mask_value(argv)  # before it is quoted and cut
    is_shell_line = tuple(argv[:-1]) == ("sh", "-c")
    command = argv[-1] if is_shell_line else shlex.join(argv)
    streams = () if completed is None else (completed.stdout, completed.stderr)
    texts = [f"{node}$ {command[:COMMAND_CHARACTERS]}", *map(_shorten, streams)]
    return "\n".join(text.rstrip("\n") for text in texts if text)


def _shorten(data: bytes) -> str:
    data = mask_bytes(data)
    if len(data) > STREAM_BYTES:
        half = STREAM_BYTES // 2
        gap = f"\n({len(data) - STREAM_BYTES:,} bytes are left out)\n".encode()
        data = data[:half] + gap + data[-half:]
    return data.decode(errors="replace")
