"""DNS faults: name resolution fails for every program of a node, whichever resolver it uses.

`params["shape"]` is one of

- "no-answer": no name server answers; look-ups end when the program's timeout does.
- "slow": answers come `delay_ms` later.
- "wrong-address": every name resolves to the IPv4 address `address`.
"""

import ipaddress
from collections.abc import Mapping
from typing import Annotated, Literal, get_args

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.facets import DnsFault, Testbed
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import UniformFault

Shape = Literal["no-answer", "slow", "wrong-address"]


class DnsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How look-ups fail; see the module."""

    shape: Shape = "no-answer"
    delay_ms: Annotated[float, msgspec.Meta(ge=0, le=20_000)] = 0.0
    address: str = "192.0.2.1"
    """The default is unused (RFC 5737)."""

    def __post_init__(self) -> None:
        if self.shape == "slow" and not self.delay_ms:
            raise ValueError("the shape 'slow' needs \"delay_ms\"")
        ipaddress.IPv4Address(self.address)  # raises ValueError if it is invalid

    def to_instruction(self) -> DnsFault:
        return DnsFault(
            silent=self.shape == "no-answer",
            delay_ms=self.delay_ms,
            address=self.address if self.shape == "wrong-address" else None,
        )


class Dns(UniformFault[DnsParameters]):
    """Breaks name resolution; the proof is the result of looking up another node's name."""

    # `UniformFault` injects and heals. It calls the parameters' `to_instruction`, stores the result
    # under `detail_key` in the resolved fault for replays, and passes it to `testbed.dns.fail`.
    # Random faults take the `shapes` in turn.
    kind = "dns"
    effects = (Effect.BREAKS_DNS,)
    parameters = DnsParameters
    facet = "dns"
    unavailable_reason = "this cluster cannot change how its hosts look names up"
    shapes = get_args(Shape)
    instruction_type = DnsFault
    detail_key = "fault"

    def unavailable(self, testbed: Testbed) -> str | None:
        # `cannot_fail` returns why look-ups cannot be broken on these hosts, or None if they can.
        return self.unavailable_reason if testbed.dns is None else testbed.dns.cannot_fail()

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        delay_ms = round(rng.child("delay").uniform(50.0, 3000.0), 1)
        if shape == "slow":
            return {"shape": shape, "delay_ms": delay_ms}
        return {"shape": shape}
