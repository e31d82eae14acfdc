"""The nemesis: cut a node off from its peers, while clients still reach it."""

from splitbrain import Nemesis


class Isolate(Nemesis):
    kind = "isolate"

    def unavailable(self, testbed):
        return None if testbed.network else "the machines need nftables"

    def inject(self, testbed, resolved):
        victims = frozenset(resolved.nodes)
        others = frozenset(testbed.nodes) - victims
        drops = dict.fromkeys(victims, others) | dict.fromkeys(others, victims)
        return testbed.network.cut(resolved.fault.id, drops)
