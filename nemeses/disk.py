"""Disk faults: the data folders of a node's daemons are full, read-only, slow, hung or failing.

`params["shape"]` is one of

- "full": a write that needs room is cut short, and the next one fails (ENOSPC).
- "read-only": nothing can be changed (EROFS).
- "slow": each read, write and sync takes `slow_ms` longer.
- "hang": no sync of a file returns until the fault is healed. Random faults leave this shape out.
- "error": the share `error` (from 0 to 1) of writes and syncs fails with EIO.

The kind `fsync` fails the share `error` of syncs, and drops their data as Linux does. Many
databases do not survive that, so it is in no package. A hunt draws it if it is named, or if the
system declares `survives_failed_fsync`.

A daemon may exit when its disk fails; healing restarts those that are down, unless another fault
holds them. One that exits only after the healing is restarted by its node. If a system reports that
a daemon runs on but stays disabled until a restart, healing restarts it.

A failed sync undoes the file's unsynced writes: overwritten bytes get their old content, and
appended bytes become zeros. It does not undo writes from before the fault, or those that were
followed by `close`, `truncate` or `fallocate`. The simulator fails the write together with its
sync.
"""

import logging
from collections.abc import Mapping, Sequence
from typing import Annotated, Literal

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.facets import HANG_MS, DiskFault, SyncFault, Testbed
from splitbrain.core.fault import DrawContext, Injection
from splitbrain.core.host import Topology
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import UniformFault, require_facet, require_ready

logger = logging.getLogger(__name__)
_MAX_RANDOM_MS = 150.0
"""The longest delay of a random "slow" fault."""
Shape = Literal["full", "read-only", "slow", "hang", "error"]


class DiskParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How a disk fails; see the module."""

    shape: Shape = "full"
    slow_ms: Annotated[float, msgspec.Meta(ge=0, le=10_000)] = 0.0
    error: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.0

    def __post_init__(self) -> None:
        needed = {"slow": "slow_ms", "error": "error"}.get(self.shape)
        if needed is not None and not getattr(self, needed):
            raise ValueError(f'the shape {self.shape!r} needs "{needed}"')

    def to_instruction(self) -> DiskFault:
        if self.shape == "hang":
            return DiskFault(slow_ms=HANG_MS)
        return DiskFault(
            full=self.shape == "full",
            read_only=self.shape == "read-only",
            slow_ms=self.slow_ms if self.shape == "slow" else 0.0,
            error=self.error if self.shape == "error" else 0.0,
        )


class FsyncParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How many syncs fail."""

    error: Annotated[float, msgspec.Meta(gt=0, le=1)] = 1.0

    @property
    def shape(self) -> str:
        return "failed-fsync"

    def to_instruction(self) -> SyncFault:
        return SyncFault(error=self.error)


class _FailingDisk[P: DiskParameters | FsyncParameters](UniformFault[P]):
    """Base class of disk faults; the proof is the result of a test write to each data folder.

    `UniformFault` does the injecting. It calls the parameters' `to_instruction`, stores the result
    under `detail_key` in the resolved fault for replays, and passes it to the facet's `fail`.
    This class adds the restarts that healing needs.
    """

    facet = "disks"
    unavailable_reason = "this cluster does not support faults of disks"
    detail_key = "trouble"

    def __init__(self) -> None:
        self._restarted_layers: set[str] = set()
        """The layers whose daemons were restarted, so that a repeated `heal` skips that step."""

    def unavailable(self, testbed: Testbed) -> str | None:
        return self.unavailable_reason if testbed.disks is None else testbed.disks.cannot_fail()

    def prepare(self, testbed: Testbed) -> None:
        """Put the data of daemons that are about to start on disks that can fail."""
        require_facet(testbed.disks, self.unavailable_reason).arm()

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Remove this fault, start the daemons that died of it, and restart the disabled ones."""
        super().heal(testbed, injection)
        had_errors = self.read_parameters(injection.resolved.fault).shape not in ("slow", "hang")
        if injection.layer not in self._restarted_layers:
            for node in injection.resolved.nodes:
                mark_for_restart(testbed, injection.layer, node, had_errors=had_errors)
            testbed.daemons.heal(injection.layer)
            self._restarted_layers.add(injection.layer)
        require_ready(testbed, injection.resolved.nodes)


class Disk(_FailingDisk[DiskParameters]):
    """Makes disks full, read-only, slow or failing."""

    kind = "disk"
    effects = (Effect.DENIES_WRITES, Effect.SLOWS_DISK)
    parameters = DiskParameters
    shapes = ("full", "read-only", "slow", "error")
    instruction_type = DiskFault

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        params: dict[str, Value] = {"shape": shape}
        if shape == "slow":
            params["slow_ms"] = round(rng.child("slow").uniform(5.0, _MAX_RANDOM_MS), 1)
        if shape == "error":
            params["error"] = round(rng.child("error").uniform(0.05, 1.0), 2)
        return params

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return random parameters for a fault that a hunt aims at this target."""
        shapes: list[str] = [*self.shapes]
        if target == "all":
            # Hunts slow all nodes down with `mild` already.
            shapes = [shape for shape in shapes if shape != "slow"]
        return self.random_parameters(rng, rng.child("shape").choice(shapes))

    def mild(self, rng: Keyed) -> Mapping[str, Value]:
        """Return the parameters of a short delay, which a hunt keeps for a whole run."""
        return {"shape": "slow", "slow_ms": round(rng.log_uniform(2, 12), 1)}


class Fsync(_FailingDisk[FsyncParameters]):
    """Makes syncs fail and drop their data, so that syncing again does not help."""

    kind = "fsync"
    effects = (Effect.DENIES_WRITES,)
    parameters = FsyncParameters
    shapes = (FsyncParameters().shape,)
    instruction_type = SyncFault

    @staticmethod
    def is_promised(system: System, topology: Topology) -> bool:
        """Return whether a system claims to survive this fault."""
        return system.survives_failed_fsync(topology)

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        return {"error": round(rng.child("error").uniform(0.05, 1.0), 2)}


def mark_for_restart(testbed: Testbed, layer: str, node: str, *, had_errors: bool) -> None:
    """Add a node's dead and disabled daemons to a layer, so that healing the layer starts them.

    A daemon that another fault holds down stays down.

    had_errors: whether the disk returned errors, rather than only being slow.
    """
    running = testbed.daemons.running(node)
    for daemon, is_running in running.items():
        if not is_running:
            # The daemon is paused only in order to add it to the layer. `kill` would add it too,
            # but would end a daemon that another fault has only paused.
            testbed.daemons.pause(layer, [node], daemon)

    if had_errors:
        for daemon in _list_disabled_daemons(testbed, node):
            if running.get(daemon):
                testbed.daemons.terminate(layer, [node], daemon)


def _list_disabled_daemons(testbed: Testbed, node: str) -> Sequence[str]:
    """Return the daemons of a node that its system wants restarted after a disk fault."""
    if testbed.to_restart is None:
        return ()
    try:
        return testbed.to_restart(node)
    except Exception as error:  # noqa: BLE001 - another fault may keep the node from answering
        logger.debug("%s does not report which daemons need a restart: %s", node, error)
        return ()
