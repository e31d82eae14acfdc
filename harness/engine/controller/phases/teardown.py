"""The phase `down`: closes the clients, and removes the hosts or keeps them for another run."""

from splitbrain.core.errors import HarnessError
from splitbrain.core.fault_history import fault_lives
from splitbrain.engine.controller.hosts import CleanEnd, RunHosts
from splitbrain.engine.controller.phases.run_clients import RunClients
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.stuck_agents import StuckAgents


def tear_down(run: RunState, hosts: RunHosts, clients: RunClients, agents: StuckAgents) -> None:
    """Release everything that the run holds. A step that fails does not prevent the next."""
    run.enter_phase("down")
    agents.close()
    run.failures.plugins.warn_of_unfinished_calls()

    with run.failures.catching_errors():
        clients.close()
    with run.failures.catching_errors():
        run.system.after_end(run.cluster.topology)
    with run.failures.catching_errors():
        try:
            hosts.take_down(_describe_clean_end(run))
        except HarnessError as error:
            run.records.note("error", f"teardown: {error}")
            run.monitor.message(f"teardown: {error}")


def _describe_clean_end(run: RunState) -> CleanEnd | None:
    """Return what the next run on these hosts has to know, or None if anything went wrong."""
    if run.failures.plugins.has_failures or run.failures.is_cut_short():
        return None
    if not run.is_reusable or run.scheduler is None:
        return None

    value_bytes = 0 if run.workers is None else run.workers.value_bytes()
    faults = fault_lives([*enumerate(run.scheduler.events)])
    return CleanEnd(run.specs, run.scheduler.effects(), value_bytes, faults)
