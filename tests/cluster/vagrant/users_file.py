"""A nemesis and a checker as users write them."""

from splitbrain.core.evidence import Need
from splitbrain.core.verdict import unknown, valid


class Freeze:
    """Pauses daemons by a facet, and asks their hosts for the proof."""

    def inject(self, testbed, resolved):
        paused = testbed.daemons.pause(resolved.fault.id, resolved.nodes)
        for node, daemons in paused.items():
            files = [f"/proc/{pid}/status" for pids in daemons.values() for pid in pids]
            testbed.host(node).run(["grep", "(stopped)", *files])
        return paused

    def heal(self, testbed, injection):
        testbed.daemons.heal(injection.layer)


class Answered:
    name = "answered"
    needs = frozenset({Need.HISTORY})

    def check(self, evidence):
        count = sum(operation.took_effect for operation in evidence.history)
        return valid(count=count) if count else unknown("nothing took effect")
