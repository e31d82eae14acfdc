"""Conditions that start a fault: predicates over the journal, and over nodes' traces and logs.

Each watch reads only what is new since its last look, and counts the matches.
"""

import contextlib
from collections.abc import Callable, Hashable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.fault import Condition, When
from splitbrain.core.journal import JournalSource
from splitbrain.core.plugin import implemented
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.store.run_directory import TRACE_LIMIT_BYTES

PARALLEL_READS = 16
SHOWN_LINE_BYTES = 200


class Watch(Protocol):
    """A condition that becomes true at some time and then stays true."""

    def poll(self) -> bool:
        """Read what is new, and return whether the condition holds by now."""

    def get_matched_node(self) -> str | None:
        """Return the node whose line has made the condition true, if there is one."""

    def describe(self) -> str:
        """Return what has been seen so far, for the message of a timeout."""


@dataclass(slots=True)
class FileWatch[F: Hashable]:
    """Counts matching lines in files of nodes: records of traces, or lines of logs.

    `F` is what identifies a file. In a run, that is its node and its path.
    """

    condition: Condition
    files: Sequence[F]
    source: Callable[[F, int], bytes]
    """Returns the bytes of a file from an offset on, or empty bytes at the end of the file."""
    size: Callable[[F], int] | None = None
    """Returns the size of a file, or 0 if the file does not exist. If this field is None,
    `skip_existing` finds the size by reading the file."""
    parallel_reads: int = 1
    """Number of files that are read in parallel."""
    offsets: dict[F, int] = field(default_factory=dict)
    partial_lines: dict[F, bytes] = field(default_factory=dict)
    match_count: int = 0
    _files_to_skip: set[F] = field(default_factory=set)
    """The files whose old content is to be ignored, and whose length is not known yet."""
    get_node: Callable[[F], str] = str
    """Returns the name of the node that a file is on."""
    _matched_node: str | None = None
    _last_line: str | None = None

    def describe(self) -> str:
        if self._last_line is None:
            return "no line was logged"
        matches = (
            f"{self.match_count} of {self.condition.count} lines matched, and "
            if self.match_count
            else ""
        )
        return f"{matches}the last line was from {self._last_line}"

    def get_matched_node(self) -> str | None:
        return self._matched_node

    def skip_existing(self) -> None:
        """Ignore what the files contain so far."""
        self._files_to_skip = set(self.files)
        self._map_files(self._skip_to_end)

    def poll(self) -> bool:
        """Read on, and return whether enough lines have matched."""
        for file, data in zip(self.files, self._map_files(self._read), strict=True):
            unparsed = self.partial_lines.get(file, b"") + data
            *lines, partial_line = unparsed.split(b"\n")
            self.partial_lines[file] = partial_line
            if lines:
                self._count_matches(self.get_node(file), lines)
        return self.match_count >= self.condition.count

    def _count_matches(self, node: str, lines: Sequence[bytes]) -> None:
        last_text = lines[-1][:SHOWN_LINE_BYTES].decode(errors="replace")
        self._last_line = f"{node}: {last_text!r}"

        parse = _parse_log_line if self.condition.source == "log" else _parse_trace_record
        for line in lines:
            record = parse(line)
            if record is not None and self.condition.holds_for(record):
                self.match_count += 1
                if self.match_count == self.condition.count:
                    self._matched_node = node

    def _skip_to_end(self, file: F) -> None:
        """Go to the end of a file. If its node is unreachable, the next read tries again."""
        with contextlib.suppress(RemoteError):
            if self.size is not None:
                self.offsets[file] = self.size(file)
            else:
                self.offsets[file] = len(self.source(file, 0))
            self._files_to_skip.discard(file)

    def _read(self, file: F) -> bytes:
        """Return what is new in a file; nothing while its node is down or there is no file yet."""
        if file in self._files_to_skip:
            self._skip_to_end(file)
            return b""
        try:
            data = self.source(file, self.offsets.get(file, 0))
        except RemoteError:
            return b""
        self.offsets[file] = self.offsets.get(file, 0) + len(data)
        return data

    def _map_files[T](self, act: Callable[[F], T]) -> list[T]:
        if self.parallel_reads == 1 or len(self.files) == 1:
            return [act(file) for file in self.files]
        with ThreadPoolExecutor(min(self.parallel_reads, len(self.files)), "condition") as pool:
            return list(pool.map(act, self.files))


@dataclass(slots=True)
class BackgroundWatch:
    """Evaluates a slow watch in a thread; `poll` returns the latest result without waiting."""

    watch: Watch
    _last_look: Future[bool] | None = None

    def get_matched_node(self) -> str | None:
        return self.watch.get_matched_node()

    def describe(self) -> str:
        return self.watch.describe()

    def poll(self) -> bool:
        """Return whether the condition held at the last look, and start another look."""
        if self._last_look is not None and not self._last_look.done():
            return False
        if self._last_look is not None and self._last_look.result():
            return True
        self._last_look = in_background(self.watch.poll, "condition")
        return False


@dataclass(slots=True)
class JournalWatch:
    """Counts matching records of the journal."""

    condition: Condition
    source: JournalSource
    offset: int = 0
    match_count: int = 0

    def get_matched_node(self) -> str | None:
        return None

    def describe(self) -> str:
        return f"{self.match_count} of {self.condition.count} records matched"

    def skip_existing(self) -> None:
        """Ignore the records so far."""
        _, self.offset = self.source(self.offset)

    def poll(self) -> bool:
        """Read on, and return whether enough records have matched."""
        records, self.offset = self.source(self.offset)
        for record in records:
            value: Mapping[str, Value] = msgspec.to_builtins(record)
            if self.condition.holds_for(value):
                self.match_count += 1
        return self.match_count >= self.condition.count


def make_watch(
    start: When,
    system: System,
    cluster: Cluster,
    specs: Mapping[str, Sequence[DaemonSpec]],
    journal: JournalSource,
) -> Watch:
    """Return the watch for a fault's condition. specs: the daemons of each node.

    With `start.ignores_past`, the watch ignores the records and lines that were written before this
    call.

    Raises: HarnessError for a system that writes no traces or logs to wait for.
    """
    condition = start.condition
    if condition.source == "journal":
        journal_watch = JournalWatch(condition, journal)
        if start.ignores_past:
            journal_watch.skip_existing()
        return journal_watch

    files = _list_files(condition, system, cluster, specs)

    def read(file: tuple[str, str], offset: int) -> bytes:
        node, path = file
        return cluster.host(node).get(path, limit_bytes=TRACE_LIMIT_BYTES, offset=offset)

    def size(file: tuple[str, str]) -> int:
        node, path = file
        stat = cluster.host(node).run(("stat", "-c", "%s", path), check=False)
        return int(stat.stdout) if stat.exit_status == 0 else 0

    watch = FileWatch(condition, files, read, get_node=lambda file: file[0])
    is_real = not cluster.cluster_kind.is_simulated
    if is_real:
        watch.size = size
        watch.parallel_reads = PARALLEL_READS
    if start.ignores_past:
        watch.skip_existing()
    return BackgroundWatch(watch) if is_real else watch


def _list_files(
    condition: Condition,
    system: System,
    cluster: Cluster,
    specs: Mapping[str, Sequence[DaemonSpec]],
) -> Sequence[tuple[str, str]]:
    """Return the nodes and paths of the traces or logs in which a condition is looked for."""
    nodes = cluster.topology.nodes if condition.node is None else (condition.node,)
    files: Sequence[tuple[str, str]] = ()
    if condition.source == "log":
        files = [
            (node, path)
            for node in nodes
            for spec in specs.get(node, ())
            for path in cluster.log_paths(node, spec)
        ]
    elif (trace_path := implemented(system.trace_path)) is not None:
        files = [(node, trace_path(node)) for node in nodes]
    if not files:
        raise HarnessError(f"the system {system.name!r} writes no {condition.source}s to wait for")
    return files


def _parse_log_line(line: bytes) -> Mapping[str, Value]:
    return {"line": line.decode(errors="replace")}


def _parse_trace_record(line: bytes) -> Mapping[str, Value] | None:
    try:
        value = msgspec.json.decode(line)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    return value if isinstance(value, dict) else None
