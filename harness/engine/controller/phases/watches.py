"""Starts, polls and ends everything in `evidence/` that watches the nodes during the load.

Each *watch* gathers one thing that the history does not show, and that would be gone by the end:

    observer   where the daemons keep data, and which node seems to lead by its traffic
    threads    where the fault `thread-pause` has stopped threads, and which code has run
    files      each change of the data files, for a sweep
    leaks      how many file descriptors and threads each daemon has after each fault
    fetcher    the beginnings of long logs and traces, which would fill a node's memory
    own_logs   the log files that daemons write themselves, and may rotate or empty
    _leaders   which nodes the system itself names as leaders
    _rejoins   whether all nodes have *rejoined* after a fault: they could vote and take over again

The system's report that all have rejoined is the *rejoin proof*. Some systems promise to survive
the next fault only from then on.
"""

from collections.abc import Callable
from functools import partial

from msgspec import json

from splitbrain.core.episode import failover_s
from splitbrain.core.observed import OBSERVED_FACT
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import Quorum
from splitbrain.core.system import recovery_bound_s
from splitbrain.engine.controller.evidence.fetcher import Fetcher
from splitbrain.engine.controller.evidence.file_recording import FileRecorder
from splitbrain.engine.controller.evidence.leader_watch import LeaderWatch
from splitbrain.engine.controller.evidence.leak_watch import LeakWatch
from splitbrain.engine.controller.evidence.observer import Observer
from splitbrain.engine.controller.evidence.own_logs import OwnLogs
from splitbrain.engine.controller.evidence.rejoin_watch import RejoinWatch
from splitbrain.engine.controller.evidence.thread_watch import ThreadWatch
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule
from splitbrain.engine.controller.phases.run_state import RunState


class Watches:
    """The watches of one run. They exist from its start, since several phases use them."""

    def __init__(self, run: RunState) -> None:
        self._run = run
        self.observer = Observer(run.plan, run.cluster)
        self.threads = ThreadWatch(run.plan, run.cluster, run.directory)
        self.files = FileRecorder(run)
        self.leaks = LeakWatch(run.cluster)
        self.fetcher = Fetcher(run.cluster, run.system, run.directory.path)
        self.own_logs = OwnLogs(run.cluster)
        self._leaders: LeaderWatch | None = None
        self._rejoins: RejoinWatch | None = None

    def watch_leaders(self) -> None:
        """Record who leads, except in the simulator, where the traces show it."""
        run = self._run
        primaries = implemented(run.system.primaries)
        if primaries and not run.cluster.cluster_kind.is_simulated:
            query = partial(primaries, run.cluster.topology)
            self._leaders = LeaderWatch(query, run.records.append, run.timing.now_ns)

    def watch_rejoins(self, scheduler: ActiveSchedule) -> None:
        """Start asking the system between faults whether all nodes have rejoined.

        This is needed only if the system promises to serve without some node (`has_promise`), but
        not while another node has yet to rejoin after a fault (`holds_after_faults` is false).
        """
        run = self._run
        all_rejoined = implemented(run.system.all_rejoined)
        quorum = Quorum.of(run.experiment.facts)
        if all_rejoined is None or quorum.holds_after_faults or not quorum.has_promise:
            return

        topology = run.cluster.topology
        facts = run.system.facts
        self._rejoins = RejoinWatch(
            start_query=lambda: run.timing.start_query(partial(all_rejoined, topology)),
            now_ns=run.timing.now_ns,
            events=scheduler.events,
            earlier_faults=run.experiment.earlier_faults,
            failover_s=failover_s(facts, recovery_bound_s(facts)),
            pace=topology.pace,
        )
        scheduler.has_rejoin_proof = self._rejoins.has_proof

    def lacks_rejoin_proof(self) -> bool:
        """Return whether rejoins are watched, and a node may not have rejoined after a fault."""
        return self._rejoins is not None and self._rejoins.lacks_proof()

    def poll(self, is_loading: Callable[[], bool]) -> None:
        """Let each watch do what is due. On real hosts, a separate thread calls this repeatedly."""
        run = self._run
        run.records.sample_clocks(run.cluster, is_loading)
        self.observer.poll()
        self.threads.poll()
        if run.scheduler is not None:
            self.leaks.poll(run.scheduler.events)
        # The queries of this watch would pass for messages of a test's own driver.
        taps = run.cluster.taps if run.plan.script else None
        if self._leaders is not None and not (taps and taps.is_running()):
            self._leaders.poll()
        if self._rejoins is not None:
            self._rejoins.poll()
        self.fetcher.fetch_early(run.specs)

    def end(self) -> None:
        """Store the pauses of threads and the nodes' observations as facts."""
        run = self._run
        if run.scheduler is not None and (pause_facts := self.threads.end(run.scheduler.events)):
            run.store_facts(pause_facts)
        if not run.control.abandoned and (observed := self.observer.end()):
            # Encoding and decoding turns the observations into plain JSON values.
            run.store_fact(OBSERVED_FACT, json.decode(json.encode(observed)))
