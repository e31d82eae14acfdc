"""Stress faults: other processes use the hosts' processors, memory and disks.

`params`: "cpu" (number of processes that compute), "memory_mb" (memory that is held and touched),
"io" (number of processes that write and sync files of "io_mb" each). One of the first three is
required.
"""

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.facets import StressLoad
from splitbrain.core.fault import DrawContext, Fault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import UniformFault

_MARGIN_S = 60.0
"""If a fault is never healed, its stress stops by itself this long after the planned end."""
_ENDLESS_S = 3600.0
"""After this time the stress stops by itself, if its fault has no duration."""
_AMOUNTS_BY_SHAPE: Mapping[str, tuple[str, tuple[int, int]]] = {
    "cpu": ("cpu", (1, 4)),
    "memory": ("memory_mb", (32, 256)),
    "io": ("io", (1, 2)),
}
"""For each shape (the resource under stress), the parameter that sets the amount of stress, and
the range from which random amounts are drawn."""


class StressParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How much load; see the module."""

    cpu: Annotated[int, msgspec.Meta(ge=0, le=64)] = 0
    memory_mb: Annotated[int, msgspec.Meta(ge=0, le=1 << 20)] = 0
    io: Annotated[int, msgspec.Meta(ge=0, le=64)] = 0
    io_mb: Annotated[int, msgspec.Meta(ge=0, le=4096)] = 0

    def __post_init__(self) -> None:
        if not self.shape:
            raise ValueError('it needs "cpu", "memory_mb" or "io"')

    @property
    def shape(self) -> str:
        """The resources under stress, such as "cpu+io"; empty if there are none."""
        return "+".join(
            name for name, (parameter, _) in _AMOUNTS_BY_SHAPE.items() if getattr(self, parameter)
        )

    def to_instruction(self) -> StressLoad:
        return StressLoad(
            cpu_workers=self.cpu,
            memory_mb=self.memory_mb,
            io_workers=self.io,
            io_mb=self.io_mb or StressLoad().io_mb,
        )


class Stress(UniformFault[StressParameters]):
    """Loads hosts; the proof is what the load used in its first moments."""

    kind = "stress"
    effects = (Effect.SLOWS_PROCESS,)
    parameters = StressParameters
    facet = "stress"
    unavailable_reason = "this cluster cannot load its hosts"
    shapes = tuple(_AMOUNTS_BY_SHAPE)
    # The base class injects the fault. It stores the result of `make_instruction` under "burden" in
    # the resolved fault, and passes it to `testbed.stress.stress` for each node.
    instruction_type = StressLoad
    detail_key = "burden"
    facet_method = "stress"

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Return the fault with a random resource and a random amount of stress."""
        shape = rng.child("what").choice(self.shapes)
        return structs.replace(fault, params=self.random_parameters(rng, shape))

    def make_instruction(self, fault: Fault, parameters: Any) -> StressLoad:  # noqa: ANN401
        """Return the load, with a time limit that ends it even if it is never healed."""
        limit_s = _ENDLESS_S if fault.duration_s is None else fault.duration_s + _MARGIN_S
        load: StressLoad = parameters.to_instruction()
        return structs.replace(load, limit_s=limit_s)

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        name, (low, high) = _AMOUNTS_BY_SHAPE[shape]
        amount = low + rng.child("amount").integer(high - low + 1)
        if shape == "io":
            return {name: amount, "io_mb": 8}
        return {name: amount}
