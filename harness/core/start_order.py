"""The order in which daemons start and stop, by `after` in their `DaemonSpec`."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from splitbrain.core.system import DaemonSpec

Daemon = tuple[str, str]
"""A daemon, identified by its node and its name."""


def awaited_daemons(specs: Mapping[str, Iterable[DaemonSpec]]) -> dict[Daemon, list[Daemon]]:
    """Return for each daemon those that must be ready before it starts."""
    after = {(node, spec.name): spec.after for node in specs for spec in specs[node]}
    daemons = list(after)

    awaited: dict[Daemon, list[Daemon]] = {}
    for position, daemon in enumerate(daemons):
        _, own_name = daemon
        awaited[daemon] = []
        for awaited_name in after[daemon]:
            # A daemon that names itself waits only for its peers on earlier nodes.
            candidates = daemons[:position] if awaited_name == own_name else daemons
            awaited[daemon] += [(node, name) for node, name in candidates if name == awaited_name]
    return awaited


def stop_order(awaited: Mapping[Daemon, Sequence[Daemon]]) -> Iterator[list[Daemon]]:
    """Yield groups of daemons, each of which no later group depends on.

    Peers that only start one after the other stop together, as do daemons in a circle.
    """
    left = [*awaited]
    while left:
        needed = {other for daemon in left for other in awaited[daemon] if other[1] != daemon[1]}
        group = [daemon for daemon in left if daemon not in needed] or left
        yield group
        left = [daemon for daemon in left if daemon not in group]
