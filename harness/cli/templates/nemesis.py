"""The nemesis example: isolate nodes from all others."""

from splitbrain import Nemesis, Proof, ResolvedFault, Testbed, override


class Example(Nemesis):
    kind = "example"
    effects = ("cuts-messages",)  # hunts choose its situations by them

    @override
    def unavailable(self, testbed: Testbed) -> str | None:
        return None if testbed.network else "this cluster has no network faults"

    @override
    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Proof:
        """Inject the fault, and return the proof that it is in effect.

        What facets such as `network` do is undone by default. For commands, override `heal`.
        """
        assert testbed.network
        victims = frozenset(resolved.nodes)
        others = frozenset(testbed.nodes) - victims
        deaf = dict.fromkeys(victims, others) | dict.fromkeys(others, victims)
        return testbed.network.cut(resolved.fault.id, deaf)
