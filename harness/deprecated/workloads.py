"""The protocols that described the optional members of a workload; `Workload` has them all now."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from splitbrain.core.workload import Drawable, Load


@runtime_checkable
class DeclaresDrawableParameters(Protocol):
    """A workload with parameters that hunts may vary."""

    @property
    def drawable_parameters(self) -> Drawable: ...


@runtime_checkable
class ChecksLevels(Protocol):
    """A workload that can be checked for several levels of consistency."""

    @property
    def level_parameter(self) -> str | None: ...

    def level(self, load: Load) -> str | None: ...


@runtime_checkable
class DoesWithout(Protocol):
    """A workload that does not need all of its operations."""

    @property
    def optional(self) -> frozenset[str]: ...
