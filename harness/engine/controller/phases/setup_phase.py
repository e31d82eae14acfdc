"""The phase `setup`: creates the clients, waits for the system, and lets the workload set up."""

import logging
from collections.abc import Callable
from functools import partial

from splitbrain.core.errors import ERRORS_AND_EXITS, UsageError
from splitbrain.core.evidence import VERSION_FACT
from splitbrain.core.plugin import implemented
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.evidence.collection import list_expected_evidence
from splitbrain.engine.controller.fill_room import fit_values_to_hosts
from splitbrain.engine.controller.final.settler import Settler
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.run_clients import RunClients
from splitbrain.engine.controller.phases.run_state import RunState

logger = logging.getLogger(__name__)

SETUP_LIMIT_S = 60.0


def begin_setup(run: RunState, clients: RunClients, faults: FaultSelection) -> None:
    """Journal which evidence the run must leave, and wait until the system can take operations."""
    # Limit the workload's large values to the free disk space and memory of the hosts.
    run.experiment = fit_values_to_hosts(run.experiment, run.specs)
    # Save the facts (with no new ones) and the schedule now, since the controller may die later.
    run.store_facts({})
    faults.select_schedule()

    expected = list_expected_evidence(
        run.system,
        run.cluster,
        run.specs,
        checkers=run.experiment.checkers,
        schedule=faults.get_fixed_faults(),
    )
    run.enter_phase("setup", limit_s=SETUP_LIMIT_S, expected=expected.to_value())

    clients.create_workers()
    # Wait until the system has settled. The text describes the problem if it does not.
    if (set_up := run.node_setup.postponed_set_up) is None:
        Settler(run).settle("the system has not come up")
    else:
        run.node_setup.postponed_set_up = partial(_set_up_later, run, set_up)
    _record_version(run)
    run.failures.plugins.raise_if_fatal()


def set_up_workload(run: RunState) -> None:
    """Perform the workload's first operations, such as creating the accounts of a bank."""
    first_operations = run.experiment.workload.setup(run.experiment.load)
    if first_operations is not None and run.node_setup.postponed_set_up is not None:
        message = "this workload needs a system that serves from the beginning"
        raise UsageError(message, advice="name fewer nodes in stopped=, or use another workload")
    run.run_generator(first_operations, SETUP_LIMIT_S)
    run.control.raise_if_stopped()


def _set_up_later(run: RunState, set_up: Callable[[], None]) -> None:
    """Set up a system that its test has started. Until then, no node may have told its version."""
    set_up()
    _record_version(run)


def _record_version(run: RunState) -> None:
    if implemented(run.system.version) is None:
        return
    try:
        version = one_line(
            str(run.system.version(run.cluster.topology.without(run.node_setup.stopped)))
        )
    except ERRORS_AND_EXITS:
        logger.info("the system does not report its version", exc_info=True)
    else:
        run.store_fact(VERSION_FACT, version)
