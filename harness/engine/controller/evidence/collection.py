"""Collects evidence from the nodes after the load: dumps, traces and logs.

If one item cannot be collected, the others still are. `list_expected_evidence` lists in advance
which items a run must produce, so that missing ones can be noticed.

A daemon has two kinds of log: its *output*, which the cluster captures, and its own *log files*,
which it names in `spec.logs`. Long files are read in *pieces*, which are chunks of bytes.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from itertools import chain

import msgspec

from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.daemon_outputs import DAEMON_OUTPUTS
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import (
    LOG_LENGTHS,
    REFUSED_CALL_FACT,
    Evidence,
    ExpectedEvidence,
    ExpectedLog,
    Log,
    Trace,
)
from splitbrain.core.fault import Schedule
from splitbrain.core.plugin import implemented
from splitbrain.core.rules import Rule
from splitbrain.core.system import DaemonSpec, System, compares_replicas
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.translation import dumps_with_numbers, with_numbers
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.evidence.daemon_outputs import describe_daemons
from splitbrain.engine.controller.evidence.fetcher import PIECE_BYTES, Fetcher
from splitbrain.engine.controller.evidence.own_logs import OwnLogs
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.store.log_file import TEXT_LIMIT_BYTES, log_of
from splitbrain.engine.store.run_directory import TRACE_LIMIT_BYTES, MemoryRun
from splitbrain.util.log_encodings import without_utf_16
from splitbrain.util.masking import mask_pieces

_NO_LOGIN = "splitbrain logs in to attached hosts only if their inventory allows `faults`"


def list_expected_evidence(
    system: System,
    cluster: Cluster,
    specs: Mapping[str, Sequence[DaemonSpec]],
    *,
    checkers: Sequence[str],
    schedule: Schedule,
) -> ExpectedEvidence:
    """Return the evidence that a run must leave. specs: the daemons of each node."""
    nodes = tuple(cluster.topology.nodes)
    return ExpectedEvidence(
        nodes=nodes,
        traces=nodes if implemented(system.trace_path) else (),
        logs=tuple(
            ExpectedLog(node=node, daemon=name)
            for node in nodes
            for spec in specs.get(node, ())
            for name, _ in _list_log_files(cluster, node, spec)
        ),
        dumps=implemented(system.dump) is not None or compares_replicas(system, cluster.topology),
        checkers=tuple(checkers),
        faults=tuple(fault.id for fault in schedule),
        marks_exits=daemons_facet(cluster).marks_exits,
    )


def _list_log_files(cluster: Cluster, node: str, spec: DaemonSpec) -> Iterator[tuple[str, str]]:
    """Yield the name of each log of a daemon and its path on the node."""
    for number, path in enumerate(cluster.log_paths(node, spec)):
        yield spec.name if number == 0 else f"{spec.name}.{number}", path


class Collector:
    """Collects the evidence of one run. The daemons must still be running when it begins.

    own_logs: provides the copies that the nodes keep of the daemons' log files.
    """

    def __init__(self, run: RunState, fetcher: Fetcher, own_logs: OwnLogs) -> None:
        self.run = run
        self.system = run.system
        self.cluster = run.cluster
        self.specs = run.specs
        self.on_nodes = run.timing.on_nodes
        self.fetcher = fetcher
        self.own_logs = own_logs
        self.directory = run.directory
        """Stores traces and long logs as they come."""
        self.has_texts = run.experiment.vocabulary.has_texts
        """Whether the clients wrote texts in place of the workload's numbers. The texts in dumps
        and traces are then turned back into numbers, so that they match the history."""

    def warn(self, text: str, node: str | None) -> None:
        self.run.records.note("warning", text, node)

    def catching_errors(self) -> AbstractContextManager[None]:
        """Return a context that records an error as a failure of the run, and continues."""
        return self.run.failures.catching_errors()

    def collect(self, stop_daemons: Callable[[], None], replicas: ReplicaEvidence) -> Evidence:
        """Collect dumps from the running daemons, stop them, then collect traces and logs."""
        run = self.run
        dumps = None
        # Skip the dumps if the system never started, and so has no clients. The requests would take
        # minutes to fail, or might reach an unrelated service that listens on the daemons' ports.
        if run.workers is not None:
            with self.catching_errors():
                dumps = self._collect_dumps(replicas)

        with self.catching_errors():
            # Wait for exited daemons to return. If one stays down, no later run may reuse them.
            if run.daemon_watch is not None and not run.daemon_watch.finish():
                run.is_reusable = False
        with self.catching_errors():
            if refused_call := self.cluster.find_refused_call():
                run.store_fact(REFUSED_CALL_FACT, refused_call)
        with self.catching_errors():
            self._record_log_lengths()
        if run.plan.script is not None:
            with self.catching_errors():
                self._record_daemons()
        with self.catching_errors():
            try:
                stop_daemons()
            except HarnessError as error:
                self.warn(f"not every daemon was stopped: {error}", None)

        return Evidence(dumps=dumps, traces=self.collect_traces(), logs=self.collect_logs())

    def collect_logs(self) -> tuple[Log, ...]:
        """Return the logs of all daemons."""

        def collect_logs(node: str) -> list[Log]:
            logs: list[Log] = []
            with self.catching_errors():
                logs += self._collect_logs(node)
            return logs

        logs_by_node = self.on_nodes(self.cluster.topology.nodes, collect_logs)
        return tuple(chain.from_iterable(logs_by_node.values()))

    def _collect_dumps(self, replicas: ReplicaEvidence) -> Mapping[str, Value] | None:
        """Return the system's dumps, or else the readings of its replicas."""
        topology = self.cluster.topology
        if implemented(self.system.dump):
            dumps = self.system.dump(topology)
            return dumps_with_numbers(dumps) if self.has_texts else dumps
        return replicas.collect() if compares_replicas(self.system, topology) else None

    def collect_traces(self) -> dict[str, Trace] | None:
        """Return the trace of each node; None if the system writes none."""
        if not implemented(self.system.trace_path):
            return None

        def collect_trace(node: str) -> Trace | None:
            with self.catching_errors():
                path = self.system.trace_path(node)
                # The trace of a node that a test has never started is empty, and not lost.
                never_started = node in self.run.node_setup.never_started
                records = iter(()) if never_started else self._read_trace(node, path)
                records = map(with_numbers, records) if self.has_texts else records
                return self.directory.keep_trace(node, records)
            return None

        traces = self.on_nodes(self.cluster.topology.nodes, collect_trace)
        return {node: trace for node, trace in traces.items() if trace is not None}

    def _record_log_lengths(self) -> None:
        """Record how many lines each daemon's output has before the daemons are stopped.

        Reports use this to tell errors of the shutdown from errors of the run, even in lines
        without timestamps. No verdict depends on it.
        """
        if self.cluster.cluster_kind.is_simulated:  # simulated logs always have timestamps
            return
        lengths: dict[str, Value] = {}

        def count_lines(node: str) -> None:
            with suppress(HarnessError):  # collecting the node's logs will report it
                lengths.update(self._count_output_lines(node))

        self.on_nodes(self.specs, count_lines)
        if lengths:
            with suppress(HarnessError):
                self.run.store_fact(LOG_LENGTHS, dict(sorted(lengths.items())))

    def _record_daemons(self) -> None:
        """Record what the page of a test shows of each daemon."""
        if self.cluster.cluster_kind.is_simulated:  # it runs no commands
            return
        by_node = self.on_nodes(
            self.specs, lambda node: describe_daemons(self.cluster, node, self.specs[node])
        )
        daemons = [daemon for node in self.specs for daemon in by_node[node]]
        with suppress(HarnessError):
            self.run.store_fact(DAEMON_OUTPUTS, msgspec.json.decode(msgspec.json.encode(daemons)))

    def _count_output_lines(self, node: str) -> Iterator[tuple[str, int]]:
        """Yield the name and length of each daemon's output, except where that is very long."""
        for spec in self.specs[node]:
            for name, path in _list_log_files(self.cluster, node, spec):
                # Skip the daemon's own log files, which may be rotated or older than the run.
                if path in spec.logs:
                    continue
                data = self.cluster.host(node).get(path, limit_bytes=PIECE_BYTES)
                if len(data) < PIECE_BYTES:
                    log = log_of(node, name, b"".join(without_utf_16([data])))
                    yield f"{node}/{name}", len(log.text.splitlines())

    def _read_trace(self, node: str, path: str) -> Iterator[Mapping[str, Value] | str]:
        """Yield the records of a node's trace, and a line for each gap."""
        system = self.system
        try:
            if implemented(system.read_trace_pieces):
                yield from system.read_trace_pieces(node, self.fetcher.pieces(node, path))
                return
            data = self.cluster.host(node).get(path, limit_bytes=TRACE_LIMIT_BYTES)
        except HarnessError as error:
            yield f"not collected: {error}"
            return

        trace = system.read_trace(node, data)
        yield from trace.records
        yield from trace.gaps
        if len(data) >= TRACE_LIMIT_BYTES:
            yield f"cut after {TRACE_LIMIT_BYTES} bytes"

    def _collect_logs(self, node: str) -> Iterator[Log]:
        for spec in self.specs.get(node, ()):
            if self.cluster.is_attached and spec.logs and not self.cluster.log_paths(node, spec):
                self.warn(f"log not collected: {', '.join(spec.logs)}: {_NO_LOGIN}", node)
            for name, path in _list_log_files(self.cluster, node, spec):
                try:
                    yield self._read_log(node, name, path)
                except HarnessError as error:
                    self.warn(f"log not collected: {error}", node)
                    # A log file that was never written is empty, and not missing evidence.
                    if path in spec.logs and self._was_never_written(node, path):
                        yield Log(node=node, daemon=name, text="")

    def _read_log(self, node: str, name: str, path: str) -> Log:
        """Fetch a log from its node.

        A long log is streamed into the store. A short one stays in memory for now, so that checkers
        can read it even if the disk of the store is full.
        """
        pieces = mask_pieces(self._read_log_pieces(node, name, path))
        data = b""
        for piece in pieces:
            data += piece
            if len(data) > TEXT_LIMIT_BYTES:
                return self.directory.keep_log(node, name, chain([data], pieces))
        return log_of(node, name, data)

    def _read_log_pieces(self, node: str, name: str, path: str) -> Iterator[bytes]:
        """Yield what the run wrote to a log, and record what was lost of it.

        A daemon's own log file may be rotated or emptied, so its node keeps a copy, which may have
        several parts. A log without such a copy is read directly.
        """
        copy = self.own_logs.fetch_copy(node, path)
        if copy is None:
            yield from without_utf_16(self.fetcher.pieces(node, path))
            return

        if copy.lost:
            text = one_line(f"a part of the log {path} on {node} is missing: {copy.lost[0]}")
            self.run.records.note_rule(Rule.LOST_LOG.record(text, node=node, daemon=name))
        elif not copy.has_files:
            self.warn(f"log not collected: there is no such file: {path}", node)
        yield from self._join_parts(node, copy.parts)

    def _join_parts(self, node: str, parts: Sequence[tuple[str, int]]) -> Iterator[bytes]:
        """Concatenate files, given as (path, start offset), and begin each on a new line."""
        is_line_start = True
        for part, offset in parts:
            if not is_line_start:
                yield b"\n"
                is_line_start = True
            for piece in without_utf_16(self.fetcher.pieces(node, part, offset)):
                # A daemon that keeps writing at its old offset in a truncated file leaves zeros.
                written = piece.lstrip(b"\0") if is_line_start else piece
                if written:
                    yield written
                    is_line_start = written.endswith(b"\n")

    def _was_never_written(self, node: str, path: str) -> bool:
        """Return whether a log file is known not to exist on its node.

        The result is False for a glob pattern, and for a log of which the node keeps a copy.
        """
        if self.own_logs.is_followed(node, path) or "*" in path:
            return False
        try:
            return self.cluster.host(node).run(["test", "-e", path], check=False).exit_status == 1
        except HarnessError:
            return False


class PeekingCollector(Collector):
    """Reads the logs and traces of running daemons into memory. It changes and records nothing."""

    def __init__(self, run: RunState, fetcher: Fetcher | None = None) -> None:
        fetcher = fetcher or Fetcher(run.cluster, run.system, run.directory.path)
        super().__init__(run, fetcher, OwnLogs(run.cluster))
        self.directory = MemoryRun("peek")

    def warn(self, text: str, node: str | None) -> None:
        """Do nothing."""

    def catching_errors(self) -> AbstractContextManager[None]:
        return suppress(HarnessError)
