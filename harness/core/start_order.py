"""The order in which daemons start, by `after` in their `DaemonSpec`."""

from collections.abc import Iterable, Mapping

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
