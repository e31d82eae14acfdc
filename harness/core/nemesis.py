"""The base class of nemeses, which inject and heal faults.

A nemesis draws faults for a schedule (`draw`), chooses their nodes when they are due (`resolve`),
and then injects and heals them. It usually acts through the facets of `core/facets.py`.

`MemberSpec` and `STRICT` say how the members of a user's subclass are checked and called (see
`core/plugin.py`).

The optional methods `varied`, `aimed`, `mild`, `partial` and `repeated` supply the parameters of
faults that a random schedule or a hunt has chosen. Each is named after the sort of fault that is
wanted. For example, `mild` of the nemesis `packets` returns a delay of 4 to 30 ms.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Annotated

import msgspec

from splitbrain.core import fault_targets
from splitbrain.core.effects import Effect
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    ClusterView,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
    split_role,
)
from splitbrain.core.fault_slots import slots
from splitbrain.core.plugin import (
    REASON_TYPES,
    STRICT,
    Duration,
    MemberSpec,
    Plugin,
    class_name,
    computed_default,
)
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import require_role
from splitbrain.core.value import Value

Proof = Mapping[str, object] | Sequence[object] | float | None
"""What shows that a fault is active, as JSON."""

LAYERED_FACETS = (
    "network",
    "clocks",
    "stress",
    "disks",
    "dns",
    "resets",
    "taps",
    "cancels",
    "data_files",
    "threads",
    "daemons",
)
"""The names of the facets that record each fault's changes as a layer, which `heal` can undo. They
are healed in this order. Daemons come last, so that they restart on a healthy host."""


def _are_effects(names: object) -> bool:
    return isinstance(names, Collection) and all(name in [*Effect] for name in names)


_EFFECTS = MemberSpec(strict=True, check=(f"a list of some of {', '.join(Effect)}", _are_effects))


class Nemesis(Plugin):
    """Injects and heals the faults of one kind. Only `inject` is required."""

    kind: Annotated[str, STRICT] = computed_default(class_name)
    """The name of its faults in reports and schedules. Default: the class name."""
    effects: Annotated[Collection[str] | None, _EFFECTS] = None
    """What its faults may do, such as "denies-writes". Default: what its facets record."""
    params: Collection[str] | None = None
    """The names of the parameters that a schedule may use. Default: any."""
    own_times: bool | None = None
    """Set it to keep the start times that `draw` returns; runs then default to the `even` strategy.
    Default: true if `draw` returns a fixed number of faults, or faults that wait for an event."""
    runs_alone: bool = False
    """Whether its faults wait until all others are healed."""
    invites_crash: bool = False
    """Whether random schedules also crash the same nodes during its faults."""
    stops_cleanly: bool = False
    """Whether it shuts daemons down cleanly, so that hunts may use it in place of `stop`."""
    at_file_operations: bool = False
    """Whether it waits for a file operation, like `file-crash`. Hunts then use it only alone."""

    # Any return value is accepted. If it is not JSON, the fault merely counts as unproved.
    @MemberSpec(required=True, accepts=object)
    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Proof | Injection:
        """Inject the fault on `resolved.nodes`, and return the proof once it is active.

        Raises: NotInjectedYetError without delay if it has to wait for something: it is called
        again later, with the same nodes. HarnessError if the injection failed; `heal` undoes what
        was done.
        """
        raise NotImplementedError

    @MemberSpec(
        strict=True, may_raise=True, undoes_faults=True, synonyms=("undo", "recover", "stop")
    )
    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Undo the fault. It must be safe to call twice, or after `inject` failed halfway.

        By default, changes made through facets are undone, but commands are not.
        Raises: NotHealedYetError without delay if other faults are in the way: it is called again
        later.
        """
        for name in LAYERED_FACETS:
            if (facet := getattr(testbed, name)) is not None:
                facet.heal(injection.layer)

    @MemberSpec(strict=True, accepts=REASON_TYPES)
    def unavailable(self, testbed: Testbed) -> str | None:
        """Return why the cluster cannot run this nemesis, or None. A reason prevents the run."""
        return None

    @MemberSpec(accepts=REASON_TYPES)
    def refused(self, fault: Fault, testbed: Testbed) -> str | None:
        """Return why the cluster cannot inject this fault, or None. Called before hosts exist."""
        return None

    @MemberSpec(strict=True, duration=Duration.LONG, synonyms=("setup", "set_up"))
    def prepare(self, testbed: Testbed) -> None:
        """Prepare the cluster; called once, before the daemons start."""

    # Any sequence is accepted here, because its faults are checked when the schedule is drawn.
    @MemberSpec(strict=True, accepts=Sequence[object])
    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Return the faults for one run, all of this `kind`.

        Start the first fault within the first two thirds of the run. Use `rng` for all random
        choices, so that the same seed repeats them. By default, a fault hits one random node about
        every ten seconds.
        """
        return [slot.fault(self.kind, "one") for slot in slots(rng, shape)]

    @MemberSpec(strict=True)
    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        """Choose the nodes to hit, without side effects. Default: those of the fault's target.

        Raises: HarnessError if the target matches nothing now; the fault is then missed.
        """
        return ResolvedFault(fault=fault, nodes=fault_targets.nodes_of(fault, view))

    @MemberSpec(strict=True)
    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Return the fault with random `params`. Without this method, those of `draw` are used.

        A target that is not valid with them is replaced, by None if they determine the nodes.
        """
        return fault

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        """Return `params` for a hunt that aims at "leader", "one-follower", "one" or "all".

        None means that the system need not survive that. Without this method, `varied` decides.
        """
        return {}

    def mild(self, rng: Keyed) -> Mapping[str, Value] | None:
        """Return `params` that only slow a system down. Hunts keep such a fault for whole runs."""
        return None

    def partial(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        """Return `params` under which only some messages arrive, for hunts."""
        return None

    @MemberSpec(only_inherited=True)
    def repeated(self, rng: Keyed) -> Mapping[str, Value] | None:
        """Return `params` under which it pauses threads again and again, for hunts."""
        return None


def resolved_by(nemesis: Nemesis, fault: Fault, view: ClusterView) -> ResolvedFault:
    """Let a nemesis choose the nodes of a fault, from among the permitted candidates.

    If the target names a role, the candidates are the nodes of that role. Otherwise they are all
    nodes except those of *spared* roles, which a fault hits only if it names them explicitly. If
    the fault names a daemon, only nodes that run it are candidates. If no candidate is left, all
    nodes are candidates.

    Raises: as `Nemesis.resolve`.
    """
    role_name, target = split_role(fault.target)
    candidates = _list_candidates(role_name, view)
    daemon = fault.params.get("daemon")
    if isinstance(daemon, str):
        candidates = _narrow_to_daemon(candidates, daemon, role_name, view)

    narrowed_view = replace(view, nodes=tuple(candidates or view.nodes), cluster=view.nodes)
    resolved = nemesis.resolve(msgspec.structs.replace(fault, target=target), narrowed_view)
    if role_name is None:
        return resolved
    # The nemesis saw the target without its role, but the journal must have the original.
    return msgspec.structs.replace(resolved, fault=fault)


def _list_candidates(role_name: str | None, view: ClusterView) -> Sequence[str]:
    """Return the nodes of a role, or without a role all nodes that are not spared."""
    if role_name is not None:
        return require_role(role_name, view.roles).nodes
    spared = {node for role in view.roles.values() if role.spared for node in role.nodes}
    return [node for node in view.nodes if node not in spared]


def _narrow_to_daemon(
    candidates: Sequence[str], daemon: str, role_name: str | None, view: ClusterView
) -> Sequence[str]:
    """Return the candidates that run a daemon; all of them if no node is known to run it."""
    daemon_nodes = [node for node in view.nodes if daemon in view.daemons.get(node, ())]
    if not daemon_nodes:
        return candidates

    candidates_with_daemon = [node for node in candidates if node in daemon_nodes]
    if candidates_with_daemon:
        return candidates_with_daemon
    if role_name is not None:
        raise UsageError(f"the role {role_name!r} has no daemon {daemon!r}")
    # Only spared nodes run this daemon. The fault asks for it explicitly, so it may hit them.
    return daemon_nodes


def by_kind(nemeses: Iterable[Nemesis]) -> Mapping[str, Nemesis]:
    """Return nemeses by their kind.

    Raises: UsageError if two nemeses have the same kind.
    """
    table: dict[str, Nemesis] = {}
    for nemesis in nemeses:
        if nemesis.kind in table:
            raise UsageError(f"two nemeses are named {nemesis.kind!r}")
        table[nemesis.kind] = nemesis
    return table
