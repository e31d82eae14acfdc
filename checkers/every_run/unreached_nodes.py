"""Finds nodes that the history credits with answers, although they sent clients nothing.

A driver that is given all addresses may always take the first. Then a run seems to test every node,
and tests one. A client that follows a redirect has reached its node, and one that returns
`served_by` credits the right one, even behind a load balancer, so neither is reported.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.rules import Rule
from splitbrain.core.value import from_canonical


def warn_of_unreached_nodes(history: History, evidence: Evidence, load: Booleans) -> Iterator[str]:
    """Yield a warning about the nodes that no client reached, if traffic was watched.

    load: a mask of the operations of the main phase.
    """
    # By node, whether it sent any packet to the clients; None if traffic was not watched.
    is_reached = Facts(evidence.facts).reached_by_clients
    # With `knows_servers`, clients have returned `served_by`. Otherwise the history credits each
    # operation to the node that its client was assigned to, which may be wrong.
    if is_reached is None or evidence.knows_servers:
        return

    # Count the successes credited to each node. The column stores each name once, as JSON, in
    # `dictionary`. Its `items` are indexes into that, or -1 for an operation without a node.
    nodes = [str(from_canonical(name)) for name in history.node.dictionary]
    codes = history.node.items[load & (history.outcome == OK_CODE)]
    successes = np.bincount(codes[codes >= 0], minlength=len(nodes))

    min_successes = Rule.UNREACHED_NODE["operations"]
    reached = sorted(node for node in nodes if is_reached.get(node))
    unreached = sorted(
        node
        for node, count in zip(nodes, successes, strict=True)
        if is_reached.get(node) is False and count >= min_successes
    )
    if reached and unreached:  # if none was reached, clients use a proxy or other addresses
        yield (
            f"no client reached {', '.join(unreached)}: all requests went to {', '.join(reached)}; "
            "let each client connect to its own node, or return served_by if this is intended"
        )
