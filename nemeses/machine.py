"""Reboots and power cuts: of one machine, of some, or of all at the same moment.

A reboot ends everything on a node and starts it again; written data survives. A power cut also
loses what the node had written and not synced, if its disk can lose data at all. A reboot closes
the node's connections, but a power cut sends nothing, and leaves them half-open at its peers.

The fault becomes active once the machines are back and their daemons had some time to get ready. It
stays active for its duration from then on, while the system recovers. With `stay_off`, the nodes
of a power cut stay silent and without daemons until it is healed.
"""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import msgspec

from splitbrain.core.effects import POWER_CUT, REBOOT
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, Fault, Injection, ResolvedFault
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    NoParameters,
    get_valid_nodes,
    require_facet,
    require_ready,
)

_MAX_PARALLEL_REBOOTS = 16
_ANSWER_LIMIT_S = 5.0


class Reboot(NodeFault[NoParameters]):
    """Restarts machines, with everything that runs on them."""

    kind = "reboot"
    effects = REBOOT
    facet = "hosts"
    unavailable_reason = "this cluster cannot restart its hosts"

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Restart the machines in parallel; the proof is each host's report, once all are back.

        Raises: HarnessError when one does not come back.
        """
        hosts = require_facet(testbed.hosts, self.unavailable_reason)
        nodes = get_valid_nodes(testbed, resolved)
        # Only a simulated cluster has `later`. It allows no threads, and needs none, since each
        # reboot takes effect at once.
        if testbed.later is not None:
            proof = {node: hosts.reboot(node) for node in nodes}
        else:
            with ThreadPoolExecutor(max_workers=min(_MAX_PARALLEL_REBOOTS, len(nodes))) as pool:
                futures = {node: pool.submit(hosts.reboot, node) for node in nodes}
            proof = {node: future.result() for node, future in futures.items()}
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Restart machines that do not answer, if injecting the fault failed half-way.

        Raises: NotReadyYetError until the daemons are ready.
        """
        # There is no proof if `inject` did not finish, which may have left machines down.
        if injection.proof is None and testbed.hosts is not None:
            for node in injection.resolved.nodes:
                if node not in testbed.nodes:
                    continue
                try:
                    testbed.host(node).run(("true",), timeout_s=_ANSWER_LIMIT_S)
                except RemoteError:
                    testbed.hosts.reboot(node)
        require_ready(testbed, injection.resolved.nodes)


class PowerParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the nodes stay down until the fault is healed."""

    stay_off: bool = False


class Power(Reboot):
    """Cuts the power of machines; see the module for what that loses."""

    kind = "power"
    effects = POWER_CUT
    parameters = PowerParameters

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters: Any = self.read_parameters(fault)
        resolved = super().resolve(fault, view)
        assert isinstance(resolved.detail, dict)
        if parameters.stay_off:  # otherwise left out, so that old seeds give the same journal
            resolved.detail["stay_off"] = True
        return resolved

    def unavailable(self, testbed: Testbed) -> str | None:
        """Return why power cannot be cut here, or would prove nothing; None if it can."""
        return (
            self.unavailable_reason if testbed.hosts is None else testbed.hosts.cannot_cut_power()
        )

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Cut the power of all at the same moment, and start them again.

        Raises: HarnessError where power cannot be cut, or when one does not come back.
        """
        hosts = require_facet(testbed.hosts, self.unavailable_reason)
        nodes = get_valid_nodes(testbed, resolved)
        if not _stays_off(resolved):
            return Injection(resolved=resolved, proof=hosts.cut_power(nodes))

        # The machines boot at once, since only then can the cut be proved. This fault's layer keeps
        # their daemons from starting, except where a machine starts them itself. It also keeps the
        # machines from answering in place of their daemons.
        layer = resolved.fault.id
        if testbed.network is not None and testbed.network.cannot_silence() is None:
            testbed.network.silence(layer, nodes, through_reboot=True)
        testbed.daemons.kill(layer, nodes)
        proof = hosts.cut_power(nodes)
        if started := [node for node in nodes if any(testbed.daemons.running(node).values())]:
            testbed.daemons.kill(layer, started)
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Start the daemons that stayed off. Raises: NotReadyYetError until they are ready."""
        if not _stays_off(injection.resolved):
            super().heal(testbed, injection)
            return
        if injection.proof is None:  # machines may be down, and must be back before their daemons
            super().heal(testbed, injection)
        if testbed.network is not None:
            testbed.network.heal(injection.layer)
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)


def _stays_off(resolved: ResolvedFault) -> bool:
    return isinstance(resolved.detail, dict) and resolved.detail.get("stay_off") is True
