"""Base classes of the nemeses: parameters, random faults, targets, injecting and healing.

A fault goes through four steps. Before the run, `draw` creates it with a target such as "leader",
or `varied` gives random parameters to a fault that already has a target. When it is due, `resolve`
turns the target into nodes and records every random decision in its `detail`, so that another run
can repeat it. `inject` applies it and returns a proof: what was observed of its effect. `heal`
undoes it.

A *facet* is the part of the testbed that applies one family of faults, such as `network`. It keeps
the changes of each fault apart, as a *layer* named by the fault's id, so that overlapping faults
heal independently. A *shape* is a variant of a fault, such as a "full" or a "slow" disk.

In the plug-in interface, the `DrawContext` parameter of `draw` is also named `shape`. That name
stays for compatibility; everywhere else it is `context`.
"""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import (
    HarnessError,
    NotInjectedYetError,
    NotReadyYetError,
    NotTriggeredYetError,
)
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import in_turn
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.options import options_of
from splitbrain.core.plugin import computed_default
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value


class NoParameters(msgspec.Struct, frozen=True):
    """No parameters."""


class NodeFault[P: msgspec.Struct](Nemesis):
    """Base class for nemeses: draws targets in turn, resolves them to nodes, heals its layer.

    Subclasses define `kind`, `effects`, the struct `parameters`, and `inject`.
    """

    effects: tuple[Effect, ...]
    parameters: ClassVar[type[msgspec.Struct]] = NoParameters
    facet: ClassVar[str] = "daemons"
    """The name of the testbed's facet that this nemesis uses."""
    unavailable_reason: ClassVar[str] = ""
    """The error message for a cluster without this facet."""
    changes_programs: ClassVar[bool] = False
    """Whether the fault modifies the code of running programs. An attached system then gets it only
    if the user names it."""
    # The plug-in interface asks for the names of the parameters, which the struct provides.
    params = computed_default(lambda nemesis: frozenset(nemesis.parameters.__struct_fields__))

    def read_parameters(self, fault: Fault) -> P:
        """Return the parameters of a fault. Raises: UsageError naming an invalid one."""
        owner = f"the {self.kind} fault {fault.id!r}"
        # With `is_lax`, a number may also be given as text, such as "5".
        parameters: Any = options_of(
            self.parameters, fault.params, owner=owner, word="parameter", is_lax=True
        )
        return parameters  # type: ignore[no-any-return]

    def unavailable(self, testbed: Testbed) -> str | None:
        """Return why the cluster does not support this fault; None if it does."""
        return self.unavailable_reason if getattr(testbed, self.facet) is None else None

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        context = shape
        # A slot is the time for one fault. The slots take the gentle and harsh targets in turn.
        turns = in_turn(rng, context, list_gentle_targets(context), ["majority", "all"])
        return [slot.fault(self.kind, target) for slot, target in turns]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Return the fault unchanged: without parameters it can have any target."""
        return fault

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        """Decide which nodes the fault hits, and how.

        Raises: UsageError for an invalid parameter or target, HarnessError for a target that
        matches nothing now.
        """
        target = "one" if fault.target is None else fault.target
        # Such a fault has no variants, so the name of its target is recorded as its shape.
        detail: dict[str, Value] = {"shape": target if isinstance(target, str) else "nodes"}
        return ResolvedFault(fault=fault, nodes=nodes_of(fault, view), detail=detail)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Remove this fault, and no other."""
        facet = getattr(testbed, self.facet)
        if facet is not None:
            facet.heal(injection.layer)


class VariedFault[P: msgspec.Struct](NodeFault[P]):
    """Base class for faults whose random parameters all come from `varied`."""

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        context = shape
        faults = super().draw(rng, context)
        return [self.varied(fault, rng.child("varied", fault.id), context) for fault in faults]


class ShapedFault[P: msgspec.Struct](NodeFault[P]):
    """Base class for faults that come in several shapes."""

    shapes: ClassVar[Sequence[str]]
    """The shapes that random faults take in turn."""

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        context = shape
        candidates = self.random_targets(context)
        faults = []
        for slot, shape_name in in_turn(rng, context, self.shapes):
            target = slot.rng.child("target").choice(candidates)
            faults.append(
                slot.fault(self.kind, target, self.random_parameters(slot.rng, shape_name))
            )
        return faults

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        shape = rng.child("shape").choice(self.shapes)
        return structs.replace(fault, params=self.random_parameters(rng, shape))

    def random_targets(self, context: DrawContext) -> Sequence[str]:
        return list_gentle_targets(context)

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        raise NotImplementedError


class UniformFault[P: msgspec.Struct](ShapedFault[P]):
    """Base class for faults that are the same on each of their nodes.

    Their parameters have a `shape`, and a method `to_instruction` that returns what the facet is to
    do.
    """

    instruction_type: ClassVar[type[msgspec.Struct]]
    """The type that the parameters' method `to_instruction` returns."""
    detail_key: ClassVar[str]
    """The key under which the instruction is stored in the detail of a resolved fault."""
    facet_method: ClassVar[str] = "fail"
    """The method of the facet that injects the fault, and returns the proof."""

    def make_instruction(self, fault: Fault, parameters: Any) -> msgspec.Struct:  # noqa: ANN401
        instruction: msgspec.Struct = parameters.to_instruction()
        return instruction

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters: Any = self.read_parameters(fault)
        instruction: dict[str, Value] = structs.asdict(self.make_instruction(fault, parameters))
        detail: dict[str, Value] = {"shape": parameters.shape, self.detail_key: instruction}
        return ResolvedFault(fault=fault, nodes=nodes_of(fault, view), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Inject the fault; the proof is what the facet measured.

        Raises: HarnessError when the cluster does not support it.
        """
        apply_fault = getattr(
            require_facet(getattr(testbed, self.facet), self.unavailable_reason), self.facet_method
        )
        instruction = read_detail(resolved, self.detail_key, self.instruction_type)
        proof = apply_fault(resolved.fault.id, dict.fromkeys(resolved.nodes, instruction))
        return Injection(resolved=resolved, proof=proof)


def list_gentle_targets(context: DrawContext) -> list[str]:
    """Return the targets that hit less than a majority."""
    targets = ["one"]
    if len(context.nodes) >= 3:
        targets.append("minority")
    if "primaries" in context.powers:
        targets.append("leader")
    return targets


def require_facet[T](facet: T | None, reason: str) -> T:
    """Return a facet. Raises: HarnessError with `reason` if the cluster has none."""
    if facet is None:
        raise HarnessError(reason)
    return facet


def get_valid_nodes(testbed: Testbed, resolved: ResolvedFault) -> tuple[str, ...]:
    """Return the nodes of a resolved fault, which may come from a run on another cluster.

    Raises: HarnessError naming a node that does not exist here.
    """
    if not resolved.nodes:
        raise HarnessError(f"no node is named; there are {', '.join(testbed.nodes)}")
    require_nodes(resolved.nodes, testbed)
    return resolved.nodes


def require_nodes(nodes: Sequence[str], testbed: Testbed) -> None:
    """Check that nodes exist. Raises: HarnessError naming the first that does not."""
    unknown = [node for node in nodes if node not in testbed.nodes]
    if unknown:
        raise HarnessError(f"there is no node {unknown[0]!r}; there are {', '.join(testbed.nodes)}")


def require_ready(testbed: Testbed, nodes: Sequence[str]) -> None:
    """Check that daemons restarted on these nodes are ready.

    Raises: NotReadyYetError, so that healing is retried soon: a slow system should be up before the
    next fault.
    """
    if (reason := testbed.daemons.starting(nodes)) is not None:
        raise NotReadyYetError(reason)


def explain_wait(reports: Mapping[str, Mapping[str, Value]]) -> NotInjectedYetError:
    """Return the error for a fault for which each node reports why it still "waits"."""
    for node, report in reports.items():
        if not report.get("is_armed"):
            return NotInjectedYetError(f"{node}: {report['waits']}")
    node, report = next(iter(reports.items()))
    return NotTriggeredYetError(f"{node}: {report['waits']}")


def why_cannot_hit_clients(testbed: Testbed) -> str | None:
    """Return why packets of clients cannot be hit here, or None if they can."""
    if testbed.network is not None and testbed.network.hits_clients:
        return None
    return "only embedded hosts support faults between clients and nodes"


def read_detail[T](resolved: ResolvedFault, name: str, kind: type[T]) -> T:
    """Return one field of a resolved fault's detail, which may come from a stored run.

    Raises: HarnessError when it is missing or has another type than `kind`.
    """
    detail = resolved.detail
    try:
        return msgspec.convert(detail.get(name) if isinstance(detail, dict) else None, kind)
    except msgspec.ValidationError as error:
        message = f"the resolved {resolved.fault.kind} fault does not say what it does: {error}"
        raise HarnessError(message) from error


def copy_fields[S: msgspec.Struct](parameters: msgspec.Struct, kind: type[S], **more: object) -> S:
    """Build a struct from the parameters named like its fields, and from `more`."""
    fields = structs.asdict(parameters)
    return kind(**{name: fields[name] for name in kind.__struct_fields__ if name in fields}, **more)
