"""The phase `collect`, which gathers the evidence from the nodes, even if the run has failed.

This module decides whether there is anything to collect. It then connects the `Collector`, which
does the work, to the run's hosts, journal and directory.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from splitbrain.core.cluster import daemons_facet
from splitbrain.core.errors import ERRORS_AND_EXITS, HarnessError
from splitbrain.core.evidence import LEFTOVER_FACT, Evidence
from splitbrain.core.plugin import implemented
from splitbrain.engine.controller.evidence.collection import Collector
from splitbrain.engine.controller.evidence.fetcher import Fetcher
from splitbrain.engine.controller.evidence.own_logs import OwnLogs
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches
from splitbrain.engine.store.run_directory import MemoryRun


def collect_evidence(
    run: RunState, stop_daemons: Callable[[], None], watches: Watches, replicas: ReplicaEvidence
) -> Evidence:
    """Return the dumps of the daemons, and after `stop_daemons` their traces and logs."""
    has_clients = run.workers is not None  # the phase `setup` creates them
    has_daemons = bool(run.specs)
    # Another thread may ask a run to *stop* early, or to be *abandoned* at once, without evidence.
    was_stopped_before_setup = run.control.stopped and not has_clients
    if run.control.abandoned or was_stopped_before_setup or not has_daemons:
        return Evidence()

    # The daemons may have used data that was left over from before the run, and failed because of
    # it. If so, record that as the run's error, so that the system is not blamed, and go on.
    if LEFTOVER_FACT not in run.measured_facts:
        with run.failures.catching_errors():
            run.require_no_leftover()

    def check_daemons() -> None:
        """Wait for exited daemons to return. If one stays down, no later run may reuse them."""
        if run.daemon_watch is None:
            return
        none_stays_down = run.daemon_watch.finish()
        if not none_stays_down:
            run.is_reusable = False

    run.enter_phase("collect")
    if has_clients and run.system.stops_leaders_last and implemented(run.system.primaries):
        daemons_facet(run.cluster).stop_last(partial(_find_leaders, run))
    return Collector(
        system=run.system,
        cluster=run.cluster,
        specs=run.specs,
        warn=partial(run.records.note, "warning"),
        catching_errors=run.failures.catching_errors,
        check_daemons=check_daemons,
        stop_daemons=stop_daemons,
        never_started=run.node_setup.never_started,
        on_nodes=run.timing.on_nodes,
        fetcher=watches.fetcher,
        own_logs=watches.own_logs,
        record_rule=run.records.note_rule,
        read_replicas=replicas.collect,
        record_fact=run.store_fact,
        keep_trace=run.directory.keep_trace,
        keep_log=run.directory.keep_log,
        has_started=has_clients,
        describes_daemons=run.plan.script is not None,
        has_texts=run.experiment.vocabulary.has_texts,
    ).collect()


def _find_leaders(run: RunState) -> tuple[str, ...]:
    """Return the nodes that lead now; none if the system does not tell at once."""
    ask_leaders = run.timing.wrap_leader_query(partial(run.system.primaries, run.cluster.topology))
    try:
        return ask_leaders()
    except ERRORS_AND_EXITS:  # the daemons must be stopped all the same
        return ()


def peek_at_nodes(run: RunState) -> Evidence:
    """Return the logs and traces that can be read now. This changes and records nothing."""
    return make_peeking_collector(run).collect()


def make_peeking_collector(run: RunState, fetcher: Fetcher | None = None) -> Collector:
    """Return a collector that leaves the daemons running, and keeps its evidence in memory."""
    memory = MemoryRun("peek")

    def ignore(*_arguments: object) -> None:
        """Do nothing."""

    return Collector(
        system=run.system,
        cluster=run.cluster,
        specs=run.specs,
        warn=ignore,
        catching_errors=partial(suppress, HarnessError),
        check_daemons=ignore,
        stop_daemons=ignore,
        never_started=run.node_setup.never_started,
        on_nodes=run.timing.on_nodes,
        fetcher=fetcher or Fetcher(run.cluster, run.system, run.directory.path),
        own_logs=OwnLogs(run.cluster),
        record_rule=ignore,
        read_replicas=dict,
        record_fact=ignore,
        keep_trace=memory.keep_trace,
        keep_log=memory.keep_log,
        has_started=False,  # leaves out the dumps
        has_texts=run.experiment.vocabulary.has_texts,
    )
