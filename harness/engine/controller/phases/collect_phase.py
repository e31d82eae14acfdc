"""The phase `collect`, which gathers the evidence from the nodes, even if the run has failed.

This module decides whether there is anything to collect. The `Collector` does the work.
"""

from collections.abc import Callable
from functools import partial

from splitbrain.core.cluster import daemons_facet
from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.evidence import LEFTOVER_FACT, Evidence
from splitbrain.core.plugin import implemented
from splitbrain.engine.controller.evidence.collection import Collector
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches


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

    run.enter_phase("collect")
    if has_clients and run.system.stops_leaders_last and implemented(run.system.primaries):
        daemons_facet(run.cluster).stop_last(partial(_find_leaders, run))
    return Collector(run, watches.fetcher, watches.own_logs).collect(stop_daemons, replicas)


def _find_leaders(run: RunState) -> tuple[str, ...]:
    """Return the nodes that lead now; none if the system does not tell at once."""
    ask_leaders = run.timing.wrap_leader_query(partial(run.system.primaries, run.cluster.topology))
    try:
        return ask_leaders()
    except ERRORS_AND_EXITS:  # the daemons must be stopped all the same
        return ()
