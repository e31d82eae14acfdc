"""Fetches the traces and logs of nodes, starting during the load if they grow long.

Embedded hosts keep their files in memory, which a day of logs would fill. So the start of a long
file is copied to a local file, and its space on the node is freed by punching a hole. The file
keeps its length, so offsets stay valid.
"""

import logging
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.core.plugin import implemented
from splitbrain.core.system import DaemonSpec, System

logger = logging.getLogger(__name__)

PIECE_BYTES = 8 * 1024 * 1024
KEPT_BYTES = 16 * 1024 * 1024
"""How much of a file's end stays on its node. A fault may be set to start when a certain trace
record or log line appears, and it looks for that on the node."""
EVERY_S = 60.0
"""The time between two rounds. A round looks at each growing file once."""


@dataclass(slots=True)
class Fetcher:
    """Fetches files that only grow."""

    cluster: Cluster
    system: System
    """The system's traces are fetched early if it can read them in pieces."""
    folder: Path
    """Where the local copies are. They have no names, and so vanish with this process."""
    _local_copies: dict[tuple[str, str], IO[bytes]] = field(default_factory=dict)
    """By node and path."""
    _queue: list[tuple[str, str]] = field(default_factory=list)
    """The node and path of the files that this round has still to look at."""
    _next_round_s: float | None = None

    def fetch_early(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Fetch the round's next file if it has grown long, and free its space on the node.

        Between rounds this does nothing. A call handles at most one file, because the load cannot
        end until the call returns. Nothing is fetched early from disks that lose data in a power
        cut, since a file may become shorter there.

        specs: the daemons of each node.
        """
        if self.cluster.cluster_kind.is_simulated or self.cluster.topology.loses_unsynced:
            return

        now_s = time.monotonic()
        if self._next_round_s is None:
            self._next_round_s = now_s + EVERY_S
        if not self._queue and now_s >= self._next_round_s:
            self._queue = [*self._list_growing_files(specs)]
            self._next_round_s = now_s + EVERY_S

        if self._queue:
            node, path = self._queue.pop()
            try:
                self._fetch(node, path)
            except (HarnessError, OSError) as error:  # it is tried again, at the latest at the end
                logger.info("%s of %s is not fetched yet: %s", path, node, error)

    def pieces(self, node: str, path: str, offset: int = 0) -> Iterator[bytes]:
        """Yield a node's file in pieces: first the local copy, then the rest from the node.

        offset: where to begin. It must be 0 for a file that may have been fetched early.

        Raises: HarnessError.
        """
        if (node, path) in self._local_copies:
            with self._local_copies.pop((node, path)) as file:
                file.seek(0)
                while piece := file.read(PIECE_BYTES):
                    yield piece
                    offset += len(piece)
        host = self.cluster.host(node)
        while piece := host.get(path, limit_bytes=PIECE_BYTES, offset=offset):
            yield piece
            offset += len(piece)
            if len(piece) < PIECE_BYTES:
                return  # a daemon that still runs may write on and on

    def _list_growing_files(
        self, specs: Mapping[str, Sequence[DaemonSpec]]
    ) -> Iterator[tuple[str, str]]:
        """Yield the traces and captured output. Skip `spec.logs`, which daemons may rotate."""
        system = self.system
        for node in self.cluster.topology.nodes:
            if implemented(system.trace_path) and implemented(system.read_trace_pieces):
                yield node, system.trace_path(node)
            for spec in specs.get(node, ()):
                paths = self.cluster.log_paths(node, spec)
                yield from ((node, path) for path in paths if path not in spec.logs)

    def _fetch(self, node: str, path: str) -> None:
        """Move all but the last `KEPT_BYTES` of a file to its local copy."""
        host = self.cluster.host(node)
        stat = host.run(("stat", "-c", "%s", path), check=False)
        size = int(stat.stdout) if stat.exit_status == 0 and stat.stdout.strip().isdigit() else 0
        if size <= KEPT_BYTES:
            return

        if (node, path) not in self._local_copies:
            self._local_copies[node, path] = tempfile.TemporaryFile(dir=self.folder, buffering=0)  # noqa: SIM115
        file = self._local_copies[node, path]

        start_offset = file.tell()
        offset = start_offset
        while size - offset > KEPT_BYTES:
            length = min(PIECE_BYTES, size - offset - KEPT_BYTES)
            data = host.get(path, limit_bytes=length, offset=offset)
            if not data or file.write(data) != len(data):
                file.seek(offset)
                file.truncate()  # drops a piece that was only partly written
                break
            offset += len(data)

        if offset > start_offset:
            host.run(("fallocate", "--punch-hole", "--length", str(offset), path), check=False)


@dataclass(slots=True)
class TailFetcher(Fetcher):
    """Fetches only the lines that a file has gained since it was last fetched."""

    _offsets: dict[tuple[str, str], int] = field(default_factory=dict)
    """By node and path, the end of the last whole line so far."""

    def pieces(self, node: str, path: str, offset: int = 0) -> Iterator[bytes]:
        """Yield the new whole lines of a file. Raises: HarnessError."""
        offset = max(offset, self._offsets.get((node, path), 0))
        unfinished_line = b""
        for piece in Fetcher.pieces(self, node, path, offset):
            lines, newline, unfinished_line = (unfinished_line + piece).rpartition(b"\n")
            offset += len(lines) + len(newline)
            self._offsets[node, path] = offset
            yield lines + newline
