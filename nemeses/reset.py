"""Connection resets: a request arrives and is carried out, and its sender gets a reset.

That tests what a client, a driver or another node does when it sends the request again. One of
`params["every"]` replies of the target is hit, beginning with the first. `params["peers"]` is "all"
or "clients".
"""

from typing import Annotated, Any, Literal

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import VariedFault, get_valid_nodes, require_facet


class ResetParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which replies; see the module."""

    every: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 10
    peers: Literal["all", "clients"] = "all"


class Reset(VariedFault[ResetParameters]):
    """Resets connections between a request and its reply."""

    kind = "reset"
    effects = (Effect.BREAKS_REQUESTS,)
    parameters = ResetParameters
    facet = "resets"
    unavailable_reason = "this cluster cannot reset connections"

    def unavailable(self, testbed: Testbed) -> str | None:
        return self.unavailable_reason if testbed.resets is None else testbed.resets.cannot_reset()

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Hit the clients at all nodes, since some may have none, or everybody at the target."""
        params: dict[str, Value] = {"every": round(rng.log_uniform(3, 100))}
        # The last argument of `integer` only labels the draw, to make it independent.
        if rng.integer(2, 1):
            return structs.replace(fault, target="all", params={**params, "peers": "clients"})
        return structs.replace(fault, params=params)

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        shape = self.read_parameters(fault).peers
        return structs.replace(super().resolve(fault, view), detail={"shape": shape})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Reset connections; the proof is how many replies were lost.

        Raises: NotInjectedYetError until a connection was reset.
        """
        parameters = self.read_parameters(resolved.fault)
        nodes = get_valid_nodes(testbed, resolved)
        proof: Any = require_facet(testbed.resets, self.unavailable_reason).reset(
            resolved.fault.id, nodes, parameters.every, spares_nodes=parameters.peers == "clients"
        )
        if not any(node_proof["resets"] for node_proof in proof.values()):
            raise NotInjectedYetError(f"no daemon of {', '.join(nodes)} has sent a reply by TCP")
        return Injection(resolved=resolved, proof=proof)
