"""The `threads` facet: pauses single threads, and keeps what the nodes report of it.

A race condition shows only if a thread is delayed at the right place while the others run on.

The controller reads the programs, and tells each node at which offsets to set breakpoints. The node
decides when to pause (`agent/ptrace/turns.py`), and reports offsets, which get their names here.

A place is a source line or a system call at which a thread can be paused. In reports, a system call
is a string, and a line is a pair of a program's digest and an offset. These offsets are also called
sites. A layer is the id under which one fault is applied and healed. The *tracer* is the
process on a node that stops the threads.
"""

import base64
import contextlib
import hashlib
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from functools import partial, reduce
from typing import Any

from msgspec import structs

from splitbrain.cluster.agent_client import AgentChannel, ask
from splitbrain.cluster.host_facets import HostFacet
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.code_coverage import CodeCoverage, compute_coverage
from splitbrain.core.errors import (
    HarnessError,
    NotInjectedYetError,
    RemoteError,
    StillInjectingError,
)
from splitbrain.core.facets import ThreadPause
from splitbrain.core.places import EVERYWHERE, Pause, Program, is_system_call
from splitbrain.core.value import Value

_READING_S = 0.2
"""How long one call waits for a program to be read, before the scheduler has to try again."""
_FETCH_LIMIT_S = 120.0
_NS = 1_000_000_000

_DaemonFiles = Mapping[str, Mapping[str, Any] | None]
"""For each daemon of a node, the descriptions of its programs by digest; None if it is down."""


@dataclass(slots=True)
class _Job:
    """What one layer does on one node."""

    request: Mapping[str, Any]
    pauses: list[Pause] = field(default_factory=list)
    waits: str | None = None
    """What the node says that it is still waiting for."""


class AgentThreads(HostFacet[_Job]):
    """The facet, for the nodes of one run.

    The base class keeps the jobs: `_layers.on(node)` has those of a node by layer, and
    `_layers.targets(layer)` the nodes of a layer. Its `apply_layer` stores new jobs and calls
    `_apply` for each node, and its `heal` calls `_heal`. `ask` sends a command to a node's agent.
    """

    kind = "paused_threads"

    def __init__(self, host: Callable[[str], AgentChannel], addresses: Mapping[str, str]) -> None:
        super().__init__(host, addresses)
        self.counts: Counter[str] = Counter()
        """How many pauses each place has had, by its name. Nodes prefer those with the fewest."""
        self.failure: str | None = None
        """How pausing went wrong, so that the daemons may have been harmed."""
        self.packages: Sequence[str] = ()
        """The system's `code_packages`, which can add the code of dependencies to the places."""
        self._finished_pauses: list[Pause] = []
        self._programs: dict[str, Future[Program]] = {}
        """By digest (a hash of its file), each program that has been read or is being read."""
        self._place_names: dict[str, Mapping[int, str]] = {}
        """By a program's digest and an offset, the name of that place."""
        self._first_reached_ns: dict[str, dict[int, int]] = {}
        """By a program's digest, when each offset was first reached. This measures coverage, so it
        has only the programs in which every place had a breakpoint."""
        self._report_lock = threading.Lock()

    def cannot_pause(self) -> str | None:
        return self._reason("thread-pause-reason")

    def pause(self, layer: str, nodes: Sequence[str], pause: ThreadPause, seed: int) -> Value:
        """Start a layer's pauses, or on later calls fetch the nodes' reports.

        Return for each node the place of its first pause, or why there has been none yet.
        """
        has_started = bool(self._layers.targets(layer))
        if has_started:
            on_nodes(
                nodes, lambda node: self._fetch_report(node, layer, self._layers.on(node)[layer])
            )
        else:
            self.apply_layer(layer, self._plan_jobs(layer, nodes, pause, seed))
        return {node: _make_proof(self._layers.on(node)[layer]) for node in nodes}

    def collect(self, node: str) -> None:
        """Fetch what a node has recorded so far, which a power cut would lose."""
        for layer, job in self._layers.on(node).items():
            with contextlib.suppress(RemoteError):  # another fault has taken the node down
                self._fetch_report(node, layer, job)

    def pauses(self) -> Sequence[Pause]:
        return sorted(self._finished_pauses, key=lambda pause: pause.time_ns)

    def coverage(self, calm_ns: int | None) -> CodeCoverage | None:
        """Return which lines have run, by the breakpoints reached; None if that was not measured.

        calm_ns: when other faults began, if any did. Lines that ran before are also listed apart.
        """
        if not self._first_reached_ns:
            return None
        parts = [
            compute_coverage(self._programs[digest].result(), first_ns, calm_ns)
            for digest, first_ns in self._first_reached_ns.items()
        ]
        return reduce(CodeCoverage.merged, parts, CodeCoverage(named=(*self.packages,)))

    def apply_again(self, node: str) -> None:
        """Resume the pausing on a node that has rebooted.

        A fault with "once" pauses just one thread. It is not repeated if that pause has happened.
        """
        with self._lock:
            for layer, job in self._layers.on(node).items():
                if not (job.request["once"] and job.pauses):
                    self._apply(node, layer)

    def _apply(self, node: str, layer: str) -> Value:
        job = self._layers.on(node)[layer]
        self._record_report(node, layer, job, ask(self._host(node), "thread-pause", job.request))
        return None

    def _heal(self, node: str, layer: str) -> None:
        job = self._layers.on(node)[layer]
        report = self._fetch_report(node, layer, job, ends=True)
        has_lost_tracer = "ended" in report
        if has_lost_tracer and not job.request["once"] and not self.failure:
            self.failure = f"the tracer on {node} ended during {layer}: {report['ended']}"
        now_ns = time.monotonic_ns()
        for pause in job.pauses:
            # A pause without a length has lasted until now.
            length_ns = pause.length_ns or now_ns - pause.time_ns
            self._finished_pauses.append(structs.replace(pause, length_ns=length_ns))
        self._layers.remove(layer, node)

    def _fetch_report(
        self, node: str, layer: str, job: _Job, *, ends: bool = False
    ) -> dict[str, Any]:
        report = ask(self._host(node), "thread-pause-report", {"layer": layer, "ends": ends})

        # "left": a dead tracer left breakpoints behind. "ended": the tracer is gone, and why.
        if report["left"]:
            self.failure = f"the tracer on {node} was killed, which may have crashed its daemons"
        if "ended" not in report:
            self._record_report(node, layer, job, report)
        return report

    def _record_report(self, node: str, layer: str, job: _Job, report: Mapping[str, Any]) -> None:
        """Record the places that a node's threads have reached, and their pauses."""
        # The node gives times as seconds before its report, which was made "late_s" ago.
        reported_ns = time.monotonic_ns() - round(report.get("late_s", 0) * _NS)
        with self._report_lock:
            job.waits = report["waits"]
            for place, ago_s in report["reached"]:
                if isinstance(place, str):
                    continue  # a system call has no coverage
                digest, offset = place
                if digest in self._first_reached_ns:
                    first_ns = self._first_reached_ns[digest]
                    time_ns = reported_ns - round(ago_s * _NS)
                    first_ns[offset] = min(time_ns, first_ns.get(offset, time_ns))

            for place, ago_s, length_s in report["pauses"]:
                if isinstance(place, str):
                    name = place
                else:
                    digest, offset = place
                    name = self._place_names[digest][offset]
                time_ns = reported_ns - round(ago_s * _NS)
                length_ns = round((length_s or 0) * _NS)
                job.pauses.append(Pause(node, name, time_ns, length_ns, layer))
                self.counts[name] += 1

    # -- from a fault to the requests of its nodes

    def _plan_jobs(
        self, layer: str, nodes: Sequence[str], pause: ThreadPause, seed: int
    ) -> Mapping[str, _Job]:
        """Return the job of each node. Raises: HarnessError for a place that no program has."""
        self._require_known(nodes)
        asked = {"daemon": pause.daemon}
        files = on_nodes(nodes, lambda node: ask(self._host(node), "thread-pause-programs", asked))
        if all(
            daemon_programs is None
            for daemons in files.values()
            for daemon_programs in daemons.values()
        ):
            raise NotInjectedYetError(f"{nodes[0]}: no daemon runs")

        programs = self._read_programs(files)
        patterns = _choose_patterns(pause, programs)
        sites = _find_sites(
            programs, [pattern for pattern in patterns if not is_system_call(pattern)]
        )

        # Coverage is measured only if every place has a breakpoint throughout the fault.
        if EVERYWHERE in patterns and not pause.once:
            for digest in programs:
                self._first_reached_ns.setdefault(digest, {})
        with self._report_lock:
            counts = [*self._counts_at(sites)]

        jobs = {}
        for node, daemons in files.items():
            request = {
                **structs.asdict(pause),
                # The share of this node's time that its pauses may take together.
                "share": pause.share_among(len(nodes)),
                "layer": layer,
                "seed": f"{seed} {node}",
                **_select_places(daemons, programs, sites, patterns),
                "counts": counts,
            }
            jobs[node] = _Job(request)
        return jobs

    def _counts_at(self, sites: Mapping[str, Sequence[int]]) -> Iterator[tuple[object, int]]:
        """Yield the number of earlier pauses at each system call and site that had any."""
        yield from ((name, count) for name, count in self.counts.items() if is_system_call(name))
        for digest, offsets in sites.items():
            names = self._place_names[digest]
            for offset in offsets:
                if count := self.counts.get(names[offset]):
                    yield (digest, offset), count

    def _read_programs(self, files_by_node: Mapping[str, _DaemonFiles]) -> Mapping[str, Program]:
        """Return the programs of some nodes by digest. They are read in the background.

        Raises: StillInjectingError while the reading goes on, so that no other fault starts.
            NotInjectedYetError if the reading failed, but a later attempt may succeed.
        """
        futures = {}
        for node, daemons in files_by_node.items():
            for files in filter(None, daemons.values()):
                for digest, description in files.items():
                    if digest not in self._programs:
                        self._programs[digest] = self._start_reading(node, description)
                    futures[digest] = self._programs[digest]

        if wait(futures.values(), _READING_S).not_done:
            raise StillInjectingError("the programs of its daemons are being read")
        for digest, future in futures.items():
            if (error := future.exception()) is not None:
                del self._programs[digest]  # the next call tries again
                if isinstance(error, HarnessError):  # for example, its process has ended
                    raise NotInjectedYetError(f"a program could not be read: {error}") from error
            if digest not in self._place_names:
                self._place_names[digest] = dict(future.result().places())
        return {digest: future.result() for digest, future in futures.items()}

    def _start_reading(self, node: str, description: Mapping[str, Any]) -> Future[Program]:
        """Start a thread that finds the places of a program, and downloads it if necessary."""
        from splitbrain.analysis.symbols.program import RemoteFile, cached_program  # noqa: PLC0415 - slow

        def make_remote_file(file: Mapping[str, Any]) -> RemoteFile:
            fetch = partial(self._fetch, node, file["path"], file["bytes"], file["digest"])
            return RemoteFile(file["digest"], file["bytes"], fetch)

        code = make_remote_file(description)
        debug = make_remote_file(description["debug"]) if description["debug"] else None
        reader = ThreadPoolExecutor(1, "program reader")
        future = reader.submit(cached_program, description["name"], code, self.packages, debug)
        reader.shutdown(wait=False)
        return future

    def _fetch(self, node: str, path: str, size: int, digest: str) -> bytes:
        """Download a program from a node.

        Raises: HarnessError if the process has ended or has become another program.
        """
        content = bytearray()
        while len(content) < size:
            request: dict[str, Value] = {"path": path, "offset": len(content)}
            piece = ask(self._host(node), "thread-pause-read", request, timeout_s=_FETCH_LIMIT_S)
            if not piece["base64"]:
                break
            content += base64.b64decode(piece["base64"])
        if not hashlib.sha256(content).hexdigest().startswith(digest):
            raise HarnessError(f"{node}: the program of a daemon changed while it was read")
        return bytes(content)


def _select_places(
    daemons: _DaemonFiles,
    programs: Mapping[str, Program],
    sites: Mapping[str, Sequence[int]],
    patterns: Sequence[str],
) -> dict[str, Any]:
    """Return the fields of one node's request that say where its daemons may pause."""
    sites_by_digest = {}
    calls_by_daemon = {}
    for daemon, files in daemons.items():
        # The programs of a daemon that is down are unknown. It most likely runs the same ones as on
        # another node, so it gets the sites of all known programs.
        digests = list(programs) if files is None else list(files)
        for digest in digests:
            sites_by_digest[digest] = sites[digest]
        if calls := _select_system_calls(patterns, [programs[digest] for digest in digests]):
            calls_by_daemon[daemon] = calls
    return {"daemons": [*daemons], "sites": sites_by_digest, "calls": calls_by_daemon}


def _choose_patterns(pause: ThreadPause, programs: Mapping[str, Program]) -> Sequence[str]:
    """Return the patterns of the places at which threads are to pause.

    If `pause.at` has its default, `EVERYWHERE`, the patterns in `pause.prefer` that match some code
    replace it. In all other cases `pause.at` applies.
    """
    preferred = [
        pattern
        for pattern in (pause.prefer if pause.at == EVERYWHERE else ())
        if any(program.offsets_at(pattern) for program in programs.values())
    ]
    return preferred or pause.patterns


def _find_sites(
    programs: Mapping[str, Program], patterns: Sequence[str]
) -> Mapping[str, Sequence[int]]:
    """Return the offsets that match in each program. Raises: HarnessError if a pattern has none."""
    sites: dict[str, set[int]] = {digest: set() for digest in programs}
    for pattern in patterns:
        offsets_by_digest = {
            digest: program.offsets_at(pattern) for digest, program in programs.items()
        }
        if pattern != EVERYWHERE and not any(offsets_by_digest.values()):
            raise HarnessError(_explain_missing_place(pattern, [*programs.values()]))
        for digest, offsets in offsets_by_digest.items():
            sites[digest].update(offsets)
    return {digest: sorted(offsets) for digest, offsets in sites.items()}


def _explain_missing_place(pattern: str, programs: Sequence[Program]) -> str:
    if not programs:
        advice = 'name a system call, such as "before send"'
        return f"no daemon runs a compiled program, so {pattern!r} is no pause point: {advice}"
    # `lack` says why a program has no line numbers, and is None if it has them.
    lacks = [f"{program.name} {program.lack}" for program in programs if program.lack]
    names = ", ".join(program.name for program in programs)
    advice = "; ".join(lacks) or "if its source has changed, write the line that it has now"
    if any(program.left_out for program in programs):
        advice += "; if it is in a dependency, add that to the system's `code_packages`"
    return f"this build of {names} has no pause point {pattern!r}: {advice}"


def _select_system_calls(patterns: Sequence[str], programs: Sequence[Program]) -> Sequence[str]:
    """Return the system calls that are places of a daemon; all if it has no source lines."""
    has_lines = any(program.functions and not program.lack for program in programs)
    if EVERYWHERE in patterns and not has_lines:
        return [EVERYWHERE]
    return [pattern for pattern in patterns if is_system_call(pattern)]


def _make_proof(job: _Job) -> Value:
    """Return the place of a job's first pause, or else the reason why there has been none."""
    if job.pauses:
        return {"at": job.pauses[0].place}
    return {"waits": job.waits or "no thread has reached a pause point", "is_armed": not job.waits}
