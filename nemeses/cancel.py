"""Cancelled requests: clients give up some operations while the system is still working on them.

That tests the code with which a system ends work for a client that has gone. One of
`params["every"]` requests to the target gets a timeout that is shorter than requests take.
"""

from typing import Annotated

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.shared.node_fault import VariedFault, get_valid_nodes, require_facet


class CancelParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which requests; see the module."""

    every: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 4


class Cancel(VariedFault[CancelParameters]):
    """Makes clients give up requests before the reply."""

    kind = "cancel"
    effects = (Effect.BREAKS_REQUESTS,)
    parameters = CancelParameters
    facet = "cancels"
    unavailable_reason = "simulated clients cannot cancel requests"

    def unavailable(self, testbed: Testbed) -> str | None:
        return (
            self.unavailable_reason if testbed.cancels is None else testbed.cancels.cannot_cancel()
        )

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Target the clients of all nodes. That is safe, since the nodes are not disturbed."""
        return structs.replace(fault, target="all", params={"every": round(rng.log_uniform(2, 5))})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Make clients cancel requests; the proof is how many they have cancelled.

        Raises: NotInjectedYetError until a request was cancelled.
        """
        nodes = get_valid_nodes(testbed, resolved)
        every = self.read_parameters(resolved.fault).every
        given_up = require_facet(testbed.cancels, self.unavailable_reason).cancel(
            resolved.fault.id, nodes, every
        )
        if not given_up:
            clients = f"no client of {', '.join(nodes)}"
            raise NotInjectedYetError(f'{clients} has cancelled a request with a "timeout" error')
        return Injection(resolved=resolved, proof={"given_up": given_up})
