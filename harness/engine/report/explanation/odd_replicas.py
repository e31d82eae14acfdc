"""Finds the replicas that differ from the others, which the proof of a divergence does not name."""

from collections import Counter

from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly


def odd_replicas(anomaly: Anomaly) -> frozenset[str]:
    """Return the nodes whose value of some key is not that of a majority."""
    odd = set[str]()
    for item in anomaly.evidence if anomaly.name == "diverged-replicas" else ():
        if isinstance(item, dict) and isinstance(item.get("values"), dict):
            value_by_node = {node: canonical(value) for node, value in item["values"].items()}

            # Nodes that lack the key agree with each other. No JSON value has an empty text.
            if isinstance(missing := item.get("missing"), list):
                value_by_node |= dict.fromkeys(map(str, missing), "")
            counts = Counter(value_by_node.values())
            odd.update(
                node
                for node, text in value_by_node.items()
                if 2 * counts[text] <= len(value_by_node)
            )
    return frozenset(odd)
