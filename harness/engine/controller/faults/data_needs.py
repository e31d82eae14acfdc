"""Finds the kinds of fault that need data directories which the system does not declare."""

from collections.abc import Mapping

from splitbrain.core.errors import UsageError
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.hosts import Specs

_ADVICE = 'add `data_dirs=("/PATH",)` to the DaemonSpec'


def find_kinds_without_data(experiment: Experiment, specs: Specs) -> Mapping[str, str]:
    """Return the kinds of fault that have no files to act on, each with its reason.

    experiment: the plan of a run, with its cluster and nemeses.
    specs: the daemons of each node, as the system declares them.

    Raises: UsageError for a kind that the user requested by name; a hunt goes on without it.
    """
    plan = experiment.plan
    cluster = experiment.cluster

    # An attached service is one that the harness has not started, and that runs on afterwards.
    if not cluster.uses_data_dirs or cluster.is_attached:
        return {}
    if any(spec.data_dirs for node_specs in specs.values() for spec in node_specs):
        return {}

    # The harness can infer directories from the files that daemons write: either in this run
    # (`observes`), or in an earlier one (`data_dirs`). That is never enough for `wipe`, since they
    # may be incomplete.
    has_inferred_directories = plan.observes or bool(plan.data_dirs)
    if cluster.outlives_run:
        # Other programs on such hosts may write there too. Disk faults would hit them all, whereas
        # corruption hits single files.
        kinds = ["wipe", "disk", "fsync"]
    elif has_inferred_directories:
        kinds = ["wipe"]
    else:
        kinds = ["wipe", "disk", "fsync", "corruption"]

    reason = f"no daemon declares a data directory: {_ADVICE}"
    unusable_kinds = [kind for kind in kinds if kind in experiment.nemeses]
    is_hunt = bool(plan.scenarios)
    for kind in unusable_kinds:
        is_requested_by_name = kind not in experiment.optional
        if is_requested_by_name and not is_hunt:
            raise UsageError(f"the nemesis {kind!r} cannot work here: {reason}")
    return dict.fromkeys(unusable_kinds, reason)
