"""Reboot nodes."""

from splitbrain import Injection


class Reboot:
    def unavailable(self, testbed):
        return None if testbed.hosts is not None else "this cluster cannot reboot its hosts"

    def inject(self, testbed, resolved):
        proof = {node: testbed.hosts.reboot(node) for node in resolved.nodes}
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed, injection):
        """Do nothing: the node is up again when inject returns."""
