"""The nemesis `deaf`: a node can send to the others, but receives nothing from them."""

from splitbrain import Nemesis


class Deaf(Nemesis):
    """A one-way partition. A deaf leader's heartbeats may keep the others from replacing it."""

    kind = "deaf"
    effects = ["cuts-messages"]

    def unavailable(self, testbed):
        return None if testbed.network else "it needs a cluster that supports partitions"

    def inject(self, testbed, resolved):
        drops = {node: frozenset(testbed.nodes) - {node} for node in resolved.nodes}
        return testbed.network.cut(resolved.fault.id, drops)  # returns the proof
