"""The nemesis example: isolate nodes from all others."""


class Example:
    kind = "example"
    effects = ("cuts-messages",)  # hunts choose its situations by them

    def unavailable(self, testbed):
        return None if testbed.network else "this cluster has no network faults"

    def inject(self, testbed, resolved):
        """Inject the fault, and return the proof that it is in effect."""
        victims = frozenset(resolved.nodes)
        others = frozenset(testbed.nodes) - victims
        deaf = dict.fromkeys(victims, others) | dict.fromkeys(others, victims)
        return testbed.network.cut(resolved.fault.id, deaf)

    def heal(self, testbed, injection):
        """Undo the fault; may be called more than once."""
        testbed.network.heal(injection.layer)
