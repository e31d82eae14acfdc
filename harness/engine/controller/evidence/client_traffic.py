"""Watches which nodes the clients of a run really talk to, on clusters that can see it."""

import logging
from collections.abc import Callable, Mapping
from contextlib import ExitStack

from splitbrain.core.observed import REACHED_BY_CLIENTS_FACT
from splitbrain.core.value import Value
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.user_code.role_systems import reports_leader

logger = logging.getLogger(__name__)


def watch_clients(
    experiment: Experiment, resources: ExitStack
) -> Callable[[], Mapping[str, Value]]:
    """Watch until `resources` is closed; return a function that gives the facts so far."""
    watch = experiment.cluster.watch_replies
    # Clients may rightly go to a leader, and the run's own queries for it look like their requests.
    has_other_clients = experiment.workload_with_clients is not None
    if watch is None or has_other_clients or reports_leader(experiment.system):
        return _get_no_facts

    try:
        read_reached_nodes = watch(resources)
    except OSError as error:
        logger.info("the traffic of clients is not watched: %s", error)
        return _get_no_facts
    return lambda: {REACHED_BY_CLIENTS_FACT: {**read_reached_nodes()}}


def _get_no_facts() -> Mapping[str, Value]:
    return {}
