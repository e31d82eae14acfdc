"""Ctrl-C signals the foreground process group, and must not reach tools that set up hosts."""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from splitbrain.cluster import clock_libraries
from splitbrain.cluster.embedded import cluster as embedded
from splitbrain.cluster.embedded import disk
from splitbrain.core.errors import SetupError

PROGRAM = '#!/bin/sh\ncat >/dev/null\ncut -d" " -f5 /proc/$$/stat >"{group_file}"\nexit 1\n'
"""Writes its process group to a file, and fails like an interrupted program."""


@pytest.mark.linux
@pytest.mark.parametrize(
    ("name", "use"),
    [
        ("ip", lambda _: embedded._ip("link show")),
        ("nft", lambda _: embedded.nft_reason()),
        ("mkfs.ext4", disk.prepare_disk),
        ("cc", lambda folder: clock_libraries._compile({}, "clock_preload", folder / "made.so")),
    ],
)
def test_tools_run_outside_the_foreground_process_group(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, use: Callable[[Path], object]
) -> None:
    group_file, program = tmp_path / "group_file", tmp_path / name
    program.write_text(PROGRAM.format(group_file=group_file))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with suppress(SetupError):
        use(tmp_path)
    assert int(group_file.read_text()) != os.getpgrp()
