"""Clock faults: the daemons see a wrong time of day; their monotonic clocks stay right.

`params["shape"]` is one of

- "jump": the clock is off by `offset_s` seconds, forward or backward.
- "strobe": that offset alternates, on for `period_s` seconds and off for as long.
- "rate": the clock runs fast by `rate_ppb` parts per billion, or slow if it is negative.
- "scramble": each node gets an offset of its own, up to `offset_s` either way.

"jump" and "strobe" accept all parameters together. A missing parameter is 0; if the shape needs it,
the fault is rejected.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal, get_args

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import NotInjectedYetError
from splitbrain.core.facets import Skew, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import in_turn
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    read_detail,
    require_facet,
    require_nodes,
)

NS = 1_000_000_000
Shape = Literal["jump", "strobe", "rate", "scramble"]
_SHAPES: tuple[str, ...] = get_args(Shape)
_VARIANTS = (
    ("jump", 1),
    ("jump", -1),
    ("strobe", 1),
    ("strobe", -1),
    ("rate", 1),
    ("rate", -1),
    ("scramble", 1),
)
"""Each shape with a sign: 1 for forward, -1 for backward. A scramble goes both ways anyway."""
_OFFSET_LIMIT_S = 10 * 365 * 24 * 3600


class ClockParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How a clock is wrong; see the module."""

    shape: Shape = "jump"
    offset_s: float = 0.0
    rate_ppb: Annotated[float, msgspec.Meta(le=1e12)] = 0.0
    period_s: Annotated[float, msgspec.Meta(ge=0, le=1e9)] = 0.0

    def __post_init__(self) -> None:
        needed = "rate_ppb" if self.shape == "rate" else "offset_s"
        strobes = self.shape == "strobe"
        if not getattr(self, needed) or (strobes and not self.period_s):
            also = ' and "period_s"' if strobes else ""
            raise ValueError(f'the shape {self.shape!r} needs "{needed}"{also}')
        # The comparisons are negated so that NaN is rejected too.
        if not abs(self.offset_s) <= _OFFSET_LIMIT_S:
            raise ValueError("an offset is at most ten years")
        if not self.rate_ppb > -NS:
            raise ValueError(f"a clock that is slow by {NS} ppb or more does not advance")

    def skew(self, rng: Keyed) -> Skew:
        """Return the skew of one node, given that node's own randomness."""
        offset_ns = round(self.offset_s * NS)
        if self.shape == "scramble":
            offset_ns = round(rng.uniform(-self.offset_s, self.offset_s) * NS)
        strobe_ns = max(1, round(self.period_s * NS)) if self.shape == "strobe" else 0
        return Skew(offset_ns=offset_ns, rate_ppb=round(self.rate_ppb), strobe_ns=strobe_ns)


class Clock(NodeFault[ClockParameters]):
    """Skews the wall clocks of daemons; see the module for the shapes."""

    kind = "clock"
    effects = (Effect.CHANGES_CLOCKS,)
    parameters = ClockParameters
    facet = "clocks"
    unavailable_reason = "this cluster cannot skew its clocks"

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw all shapes in turn, forward and backward, on one node, some or all."""
        # The interface calls this parameter `shape`. It is unrelated to the shape of a skew.
        context = shape
        candidates = ["one", "majority"]
        if len(context.nodes) >= 3:
            candidates.append("minority")

        faults = []
        for slot, (shape_name, sign) in in_turn(rng, context, _VARIANTS):
            target = (
                "all" if shape_name == "scramble" else slot.rng.child("target").choice(candidates)
            )
            faults.append(
                slot.fault(self.kind, target, _draw_parameters(slot.rng, shape_name, sign))
            )
        return faults

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        shape = rng.child("shape").choice(_SHAPES)
        sign = rng.child("sign").choice((1, -1))
        return structs.replace(fault, params=_draw_parameters(rng, shape, sign))

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return parameters for a hunt: mostly a jump by at least three failover times."""
        sign = rng.choice((1, -1, -1))  # backward two times in three
        # The last argument of each draw below (1 or 2) is not a bound. It is a label that makes the
        # draw independent of the earlier ones.
        is_jump = rng.integer(5, 1) != 0  # four times in five
        if is_jump:
            return {"offset_s": sign * round(context.failover_s * rng.log_uniform(3, 3000, 2), 3)}
        return _draw_parameters(rng, rng.choice(("strobe", "rate", "scramble"), 2), sign)

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        nodes = nodes_of(fault, view)
        skews: dict[str, Value] = {
            node: structs.asdict(parameters.skew(view.rng.child("skew", node))) for node in nodes
        }
        detail: dict[str, Value] = {"shape": parameters.shape, "skews": skews}
        return ResolvedFault(fault=fault, nodes=nodes, detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Skew the clocks; the proof is the measured offsets.

        Raises: HarnessError when clocks cannot be skewed, or when a replayed fault names nodes that
        do not exist here; NotInjectedYetError while no daemon runs that would see the skew.
        """
        clocks = require_facet(testbed.clocks, self.unavailable_reason)
        skews = read_detail(resolved, "skews", dict[str, Skew])
        require_nodes(list(skews), testbed)
        proof = clocks.skew(resolved.fault.id, skews)
        if not isinstance(proof, dict):
            return Injection(resolved=resolved, proof=proof)

        # The proof has an entry for each node. A skew counts only where a daemon runs to see it.
        unseen = [node for node, node_proof in proof.items() if not _is_seen(node_proof)]
        if proof and len(unseen) == len(proof):
            clocks.heal(resolved.fault.id)
            message = f"nothing would see the clock fault: no daemon runs on {', '.join(unseen)}"
            raise NotInjectedYetError(message)

        for node in unseen:
            node_proof = proof[node]
            assert isinstance(node_proof, dict)
            proof[node] = {**node_proof, "unproved": "no daemon ran there"}
        return Injection(resolved=resolved, proof=proof)


def _is_seen(node_proof: Value) -> bool:
    """Return whether a daemon sees a node's clock; true where the proof does not name daemons."""
    daemons = node_proof.get("daemons") if isinstance(node_proof, dict) else None
    if not isinstance(daemons, dict) or not daemons:
        return True
    return any(daemons.values())


def _draw_parameters(rng: Keyed, shape: str, sign: int) -> Mapping[str, Value]:
    """Draw the offset, rate or period for a shape. `sign` is 1 for forward and -1 for backward."""
    params: dict[str, Value] = {"shape": shape}
    if shape == "rate":
        params["rate_ppb"] = sign * round(rng.child("rate").log_uniform(1_000_000, 500_000_000))
    else:
        params["offset_s"] = sign * round(rng.child("offset").log_uniform(0.01, 300.0), 3)
    if shape == "strobe":
        params["period_s"] = round(rng.child("period").log_uniform(0.02, 0.5), 3)
    return params
