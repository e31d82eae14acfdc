"""The clocks of simulated nodes: monotonic ones that drift, and wall clocks that faults skew."""

from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import asdict

from splitbrain.cluster.layers import BasedSkew, Layers, skewed_ns
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.facets import Skew
from splitbrain.core.simulated import WALL_NS, ClockReading
from splitbrain.core.value import Value

_MILLION = 1_000_000


@dataclass(slots=True, kw_only=True)
class NodeClock:
    """The clocks of one host."""

    time: VirtualTime
    rate_ppm: int = 0
    """By how much the monotonic clock runs fast, in parts per million; negative if it is slow."""
    began_ns: int = 0
    """The virtual time of the host's last boot."""
    skews: tuple[BasedSkew, ...] = ()

    def monotonic_ns(self) -> int:
        passed = self.time.now_ns - self.began_ns
        return passed + passed * self.rate_ppm // _MILLION

    def delay_until(self, at_ns: int) -> int:
        """Return the virtual time until the monotonic clock shows `at_ns`."""
        left = at_ns - self.monotonic_ns()
        # Add 1 to make up for rounding down.
        return max(0, left * _MILLION // (_MILLION + self.rate_ppm) + 1)

    def wall_ns(self) -> int:
        """Return the wall clock, as skewed by faults."""
        true_ns = WALL_NS + self.time.now_ns
        return true_ns + skewed_ns(true_ns, self.skews) if self.skews else true_ns

    def moment(self) -> ClockReading:
        """Return a reading of both the monotonic clock and the wall clock."""
        now_ns = self.time.now_ns
        passed = now_ns - self.began_ns
        wall_ns = self.wall_ns() if self.skews else WALL_NS + now_ns
        return ClockReading(passed + passed * self.rate_ppm // _MILLION, wall_ns)


class SimClocks:
    """Skews wall clocks, by layer."""

    def __init__(self, clocks: Mapping[str, NodeClock]) -> None:
        self._clocks = clocks
        self._layers: Layers[str, BasedSkew] = Layers()

    def skew(self, layer: str, skews: Mapping[str, Skew]) -> Value:
        proof: dict[str, Value] = {}
        for node, skew in skews.items():
            before_ns, _ = self.sample(node)
            true_ns = WALL_NS + self._clocks[node].time.now_ns
            self._layers.set(layer, {node: BasedSkew(skew, true_ns)})
            self._update(node)
            after_ns, uncertainty_ns = self.sample(node)
            offsets = {"before_ns": before_ns, "after_ns": after_ns}
            proof[node] = {**offsets, "uncertainty_ns": uncertainty_ns, "asked": asdict(skew)}
        return proof

    def heal(self, layer: str) -> None:
        for node in self._layers.remove_all(layer):
            self._update(node)

    def sample(self, node: str) -> tuple[int, int]:
        """Return the offset of a node's wall clock, and its uncertainty, which here is 0."""
        clock = self._clocks[node]
        return clock.wall_ns() - (WALL_NS + clock.time.now_ns), 0

    def _update(self, node: str) -> None:
        self._clocks[node].skews = tuple(self._layers.on(node).values())
