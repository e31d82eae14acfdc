"""Short forms for the schedules of planted bugs and known findings."""

from splitbrain.core.fault import At, Fault, Schedule, Start
from splitbrain.core.value import Value


def fault(
    name: str,
    kind: str,
    start: float | Start,
    duration_s: float | None = None,
    target: Value = None,
    **params: Value,
) -> Fault:
    """Return a fault; see `Fault`. start: a number means seconds after the load begins."""
    when = At(start) if isinstance(start, (int, float)) else start
    return Fault(
        id=name, kind=kind, start=when, duration_s=duration_s, target=target, params=params
    )


def schedule(*faults: Fault) -> Schedule:
    """Return a schedule of these faults."""
    return Schedule(faults)


def grudge(*groups: str) -> Value:
    """Return a partition into groups of nodes, such as "n1 n2": which nodes each node drops."""
    nodes = [group.split() for group in groups]
    return {
        node: [other for others in nodes if others is not own for other in others]
        for own in nodes
        for node in own
    }
