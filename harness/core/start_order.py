"""The order in which daemons start, by `after` in their `DaemonSpec`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from splitbrain.core.system import DaemonSpec

Daemon = tuple[str, str]
"""Its node and its name."""


def awaited_daemons(specs: Mapping[str, Iterable[DaemonSpec]]) -> dict[Daemon, list[Daemon]]:
    """Return for each daemon those that must be ready before it starts."""
    after = {(node, spec.name): spec.after for node in specs for spec in specs[node]}
    daemons = [*after]
    return {
        own: [
            other
            for name in after[own]
            for other in (daemons[:number] if name == own[1] else daemons)
            if other[1] == name
        ]
        for number, own in enumerate(daemons)
    }
