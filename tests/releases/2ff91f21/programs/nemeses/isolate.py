"""Isolate a node from all others, with its clock an hour ahead."""

from splitbrain.core.facets import Skew


class Isolate:
    kind = "isolate"

    def unavailable(self, testbed):
        return None if testbed.network and testbed.clocks else "it needs partitions and clocks"

    def inject(self, testbed, resolved):
        drops = {}
        for node in resolved.nodes:
            others = frozenset(testbed.nodes) - {node}
            drops |= {node: others, **{other: frozenset({node}) for other in others}}
        ahead = {node: Skew(offset_ns=3600 * 10**9) for node in resolved.nodes}
        layer = resolved.fault.id
        return {
            "partition": testbed.network.cut(layer, drops),
            "clocks": testbed.clocks.skew(layer, ahead),
        }

    def heal(self, testbed, injection):
        testbed.clocks.heal(injection.layer)
        testbed.network.heal(injection.layer)
