"""Performs runs in virtual time without writing to disk, for callers that need thousands of them.

Equal plans give equal results, down to the last byte of the journal and of every trace.
"""

import logging
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.plugin import implements
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.evidence.stall_detector import reporting_stalls
from splitbrain.engine.controller.experiment import RunOutcome
from splitbrain.engine.controller.lifecycle import Lifecycle
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import MemoryRun
from splitbrain.runs.deadline import get_deadline_check
from splitbrain.runs.early_stop import make_early_stop, require_early_stop_support
from splitbrain.runs.execute import judge_outcome
from splitbrain.runs.preparation.prepare import Prepared, prepare
from splitbrain.user_code.calls import Supervision, supervised, supervision
from splitbrain.user_code.tracebacks import located_error

logging.getLogger("splitbrain.engine.controller").addHandler(logging.NullHandler())
"""A run without a directory has no log: its failure is reported only in its result."""


def simulate(
    plan: Plan,
    *,
    prepared: Prepared | None = None,
    control: Control | None = None,
    stop_on_violation: bool = False,
    say: Callable[[str], None] | None = None,
) -> RunResult:
    """Execute a plan in the simulator, whatever cluster it names, and judge it.

    The result's path is not a directory but the name of the run. A run that fails because of the
    harness has a `failure`, as on any cluster. stop_on_violation: as for `execute`. say: called
    from another thread if virtual time stands still.
    Raises: UsageError for names that cannot be used, and for a system that cannot be simulated.
    """
    is_simulated = catalog.cluster_kind(plan.cluster).is_simulated
    ready = prepared or prepare(plan if is_simulated else replace(plan, cluster="sim"))
    experiment = ready.experiment
    cluster = experiment.cluster
    if not implements(cluster, SimulatedCluster):
        raise UsageError(f"the cluster {cluster.name!r} is not a simulator")

    run = MemoryRun(f"sim-{plan.seed}")
    if stop_on_violation:
        require_early_stop_support(ready.checkers)
        control = make_early_stop(experiment, run, NullMonitor().message)

    try:
        # Calls into the user's code keep their current timeout, and also obey the caller's
        # deadline.
        plugin_limits = Supervision(
            timeout_s=supervision().timeout_s, is_stopped=get_deadline_check()
        )
        with supervised(plugin_limits), reporting_stalls(cluster, say) if say else nullcontext():
            outcome = Lifecycle(experiment, run, NullMonitor(), control or Control()).perform()
    except Exception as error:  # noqa: BLE001 - one failed run must not stop the remaining seeds
        outcome = RunOutcome(evidence=Evidence(), schedule=None, failure=located_error(error))
    return judge_outcome(ready, run, outcome)
