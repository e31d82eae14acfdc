"""Corruption of data files of a node's daemons, which healing does not repair.

The daemons are killed first and held down while the fault lasts, unless `params["restart"]` is
false. `params["shape"]` is "bitflip", "truncate", "copy" or "rollback"; the other parameters are
those of `FileCorruption`. Since corrupted data is never restored, a correct system may refuse to
start on it, or lose what no other replica has. So the group "all" does not include this fault:
request it by name. A hunt draws it for a system that declares `survives_corruption`.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal, get_args

import msgspec
from msgspec import structs

from splitbrain.core.effects import KILL, Effect
from splitbrain.core.facets import FileCorruption, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import in_turn
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.host import Topology
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.nemeses.disk import Disk
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    copy_fields,
    read_detail,
    require_facet,
    require_ready,
)

Shape = Literal["bitflip", "truncate", "copy", "rollback"]
SHAPES: tuple[str, ...] = get_args(Shape)
_SEEDS = 2**31


class CorruptionParameters(msgspec.Struct, frozen=True, kw_only=True):
    """What is done to a file; see `FileCorruption`."""

    shape: Shape = "bitflip"
    files: str = "*"
    daemon: str | None = None
    bits: Annotated[int, msgspec.Meta(ge=1, le=1 << 20)] = 1
    bytes: Annotated[int, msgspec.Meta(ge=1, le=1 << 40)] = 16
    chunk_bytes: Annotated[int, msgspec.Meta(ge=1, le=1 << 30)] = 4096
    wait_s: Annotated[float, msgspec.Meta(ge=0, le=20)] = 1.0
    by_size: bool = False
    restart: bool = True


class Corruption(NodeFault[CorruptionParameters]):
    """Corrupts data files permanently; see the module for the shapes."""

    kind = "corruption"
    effects = (*KILL, Effect.DAMAGES_FILES)
    parameters = CorruptionParameters
    facet = "disks"
    unavailable_reason = Disk.unavailable_reason

    @staticmethod
    def is_promised(system: System, topology: Topology) -> bool:
        """Return whether a system claims to survive this fault. Some roles may have no replica."""
        # A system with roles is excluded, since the data of some role may exist on one node only.
        return not topology.roles and system.survives_corruption(topology)

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw corruption of all shapes in turn, always on the same node.

        Most systems do not promise to survive more than a minority of corrupted replicas.
        """
        # The parameter `shape` is the context of the draw, and has nothing to do with `SHAPES`.
        context = shape
        node = rng.child("node").choice(context.nodes)
        turns = in_turn(rng, context, SHAPES)
        return [slot.fault(self.kind, [node], {"shape": name}) for slot, name in turns]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Choose among all shapes, always on the first node: as in `draw`, only one is ever hit."""
        params: dict[str, Value] = {"shape": rng.choice(SHAPES)}
        return structs.replace(fault, target=[context.nodes[0]], params=params)

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        """Flip a bit where most data is, on a node whose data the others have too."""
        # None tells the hunt that the system need not survive corruption of this target. With
        # `by_size`, larger files are more likely to be hit.
        return None if target in ("all", "leader") else {"shape": "bitflip", "by_size": True}

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        nodes = nodes_of(fault, view)
        damages: dict[str, Value] = {}
        for node in nodes:
            seed = view.rng.child("damage", node).integer(_SEEDS)
            corruption = copy_fields(parameters, FileCorruption, what=parameters.shape, seed=seed)
            damages[node] = structs.asdict(corruption)
        detail: dict[str, Value] = {"shape": parameters.shape, "damages": damages}
        detail["restart"] = parameters.restart
        return ResolvedFault(fault=fault, nodes=nodes, detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Corrupt files; the proof names each file and what was done to it for good.

        Raises: HarnessError when data cannot be corrupted, or no file matches.
        """
        disks = require_facet(testbed.disks, self.unavailable_reason)
        corruptions = read_detail(resolved, "damages", dict[str, FileCorruption])
        killed: Value = None
        if read_detail(resolved, "restart", bool):
            killed = testbed.daemons.kill(resolved.fault.id, list(corruptions))
        proof: dict[str, Value] = {"killed": killed, "corrupted": disks.corrupt(corruptions)}
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)
