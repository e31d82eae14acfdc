"""What the databases' commands of administration share."""

import contextlib
from collections.abc import Callable

from splitbrain.core.host import Topology

LIMIT_S = 10.0
"""How long a command may take on plain hardware."""
Command = Callable[[Topology, str], object]


def at_primary(command: Command) -> Command:
    """Wrap a command that only the primary accepts, so that it works whichever node is chosen.

    The wrapper tries all nodes until one accepts. If none does, it runs the command once more on
    the chosen node, so that this node's error is the one raised.
    """

    def run(topology: Topology, node: str) -> object:
        for other in topology.nodes:
            with contextlib.suppress(Exception):
                return f"at {other}: {command(topology, other)}"
        return command(topology, node)

    return run
