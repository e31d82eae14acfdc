"""How outages are judged in runs without retries. `legacy` explains which runs those are."""

from splitbrain.analysis.recovery.legacy import lacks_retries
from splitbrain.analysis.recovery.model import Outage, Service


def has_too_few_failures(service: Service, outage: Outage) -> bool:
    """Return whether an outage in a run without retries has too little evidence to be proved.

    The load may try a rare operation only a few times, so a long time without a success may be
    chance. This does not apply to outages of particular keys.
    """
    if not lacks_retries(service.evidence):
        return False
    return outage.keys is None and not _has_convincing_failures(service, outage)


def only_warns(service: Service, outage: Outage) -> bool:
    """Return whether an undecided outage gives only a warning instead of an unknown verdict.

    In a run without retries that is the normal case. The exception is an outage that affects all
    nodes, lasts longer than the recovery bound, and has failures that neither chance nor normal
    refusals explain.
    """
    if not lacks_retries(service.evidence):
        return False
    is_long = service.started_ns[outage.rows[-1]] > outage.from_ns + service.bound_ns
    is_long_at_all_nodes = outage.node is None and is_long
    return not (
        is_long_at_all_nodes and outage.is_significant and _has_convincing_failures(service, outage)
    )


def _has_convincing_failures(service: Service, outage: Outage) -> bool:
    """Return whether the failures are too many for chance, and include a real failure to serve.

    A refusal that a healthy system may give too is not such a failure.
    """
    return outage.is_unusual and bool(service.shows_outage[outage.rows].any())
