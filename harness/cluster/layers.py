"""Tracks which fault holds what: the state of a node is the union of its layers. No I/O."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum

from splitbrain.core.facets import Skew

Target = tuple[str, str]
"""A node and one of its daemons."""


class Hold(Enum):
    """What a layer does to a daemon."""

    DOWN = "down"
    PAUSED = "paused"


@dataclass(slots=True)
class Layers[K: Hashable, T]:
    """For each layer, what it does to each of its targets: nodes or daemons."""

    _layers: dict[str, dict[K, T]] = field(default_factory=dict)

    def __iter__(self) -> Iterator[str]:
        return iter(self._layers)

    def set(self, layer: str, by_target: Mapping[K, T]) -> None:
        """Set what a layer does to these targets; its other targets are unchanged."""
        if by_target:
            self._layers.setdefault(layer, {}).update(by_target)

    def targets(self, layer: str) -> tuple[K, ...]:
        return tuple(self._layers.get(layer, ()))

    def on(self, target: K) -> dict[str, T]:
        """Return what is done to a target, by layer, the oldest first."""
        return {
            name: by_target[target]
            for name, by_target in self._layers.items()
            if target in by_target
        }

    def remove(self, layer: str, target: K) -> None:
        """Remove a layer from a target; idempotent."""
        by_target = self._layers.get(layer, {})
        by_target.pop(target, None)
        if not by_target:
            self._layers.pop(layer, None)

    def remove_all(self, layer: str) -> tuple[K, ...]:
        """Remove a layer; return the targets that it had."""
        return tuple(self._layers.pop(layer, ()))


class DaemonLayers(Layers[Target, Hold]):
    """The layers that hold daemons down or paused."""

    def add(self, layer: str, hold: Hold, targets: Iterable[Target]) -> None:
        """Let a layer hold daemons; within one layer, down takes precedence over paused."""
        down = {target for target in self.targets(layer) if self.on(target)[layer] is Hold.DOWN}
        self.set(layer, dict.fromkeys(set(targets) - down, hold))

    def held(self, target: Target, *, apart_from: str | None = None) -> Hold | None:
        """Return what the union of the layers does to a daemon; None when it may run."""
        holds = {hold for layer, hold in self.on(target).items() if layer != apart_from}
        if Hold.DOWN in holds:
            return Hold.DOWN
        return Hold.PAUSED if holds else None


@dataclass(frozen=True, slots=True)
class BasedSkew:
    """A skew and its start: base_ns is on the node's true wall clock, None before the start."""

    skew: Skew
    base_ns: int | None = None


def skewed_ns(real_ns: int, layers: Iterable[BasedSkew]) -> int:
    """Return by how much layers skew a clock at a true time, like the preload library."""
    total = 0
    for layer in layers:
        if layer.base_ns is None:
            continue
        passed = real_ns - layer.base_ns
        strobe = layer.skew.strobe_ns

        # A strobe switches the offset on and off: it applies in every other interval.
        if not strobe or (passed // strobe) % 2 == 0:
            total += layer.skew.offset_ns
        total += passed * layer.skew.rate_ppb // 1_000_000_000
    return total
