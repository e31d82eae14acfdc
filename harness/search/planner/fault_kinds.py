"""The kinds of fault that a run of a hunt may have, by their effects, and how each is aimed.

The planner reasons about effects, such as a crash, and not about particular nemeses. That lets it
use a user's nemesis like a built-in one. Throughout this package, `who` and "victims" name the
nodes that a fault hits: `LEADER`, `FOLLOWER` and so on. A "trap" is a fault that waits for a file
operation and then crashes the node.

For example, the nemesis `kill` for the role `store` is one `FaultKind`. Its `effects` are members
of `Effect`, such as `ENDS_PROCESS`. Its `effect` is the label of the most severe one, `CRASH`, and
that label is what the planner compares. `draw_fault_for(FOLLOWER, rng)` draws a step that kills a
follower.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from splitbrain import catalog
from splitbrain.core.effects import (
    EFFECTS,
    TRANSIENT_EFFECTS,
    Effect,
    declared_effects,
    find_gravest_effect,
)
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, DrawContext, Fault, Schedule, restrict_to_role
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.observed import Observed
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject
from splitbrain.core.value import Value
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.testbed import explain_forbidden, make_testbed
from splitbrain.nemeses.corruption import Corruption
from splitbrain.nemeses.disk import Disk, Fsync
from splitbrain.nemeses.restarts.rolling_restart import RollingRestart
from splitbrain.nemeses.schedules.by_role import make_role_contexts
from splitbrain.nemeses.schedules.valid_faults import validate_draw
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.run_faults import make_draw_context
from splitbrain.search.planner.design import Design

# The values of `who`. These strings and the labels of effects below are saved in stores.
LEADER = "leader"
FOLLOWER = "follower"
ALL = "all"
RANDOM_NODE = "one node"
"""One random node out of several, in a system without a known leader."""
ONLY_NODE = "single node"
"""The only node of the cluster, or of a role."""
UNAIMED = "any"
"""Whichever nodes the nemesis chooses, for a kind that cannot be aimed."""
_TARGETS = {LEADER: "leader", FOLLOWER: "one-follower", ALL: "all"}
"""The names that nemeses use for the values of `who`. All other values become "one"."""

# The labels of effects, which are the values of `FaultKind.effect`.
CRASH = EFFECTS[Effect.ENDS_PROCESS].label
POWER_CUT = EFFECTS[Effect.LOSES_UNSYNCED].label
PAUSE = EFFECTS[Effect.PAUSES_PROCESS].label
PARTITION = EFFECTS[Effect.CUTS_MESSAGES].label
CLOCK = EFFECTS[Effect.CHANGES_CLOCKS].label
PACKETS = EFFECTS[Effect.DELAYS_MESSAGES].label
DISK = EFFECTS[Effect.DENIES_WRITES].label
ADMIN = EFFECTS[Effect.ADMINISTERS].label
REQUESTS = EFFECTS[Effect.BREAKS_REQUESTS].label
MEMBERS = EFFECTS[Effect.CHANGES_MEMBERS].label
CORRUPTION = EFFECTS[Effect.DAMAGES_FILES].label
THREAD_PAUSE = EFFECTS[Effect.PAUSES_THREADS].label
STRESS = EFFECTS[Effect.SLOWS_PROCESS].label
DNS = EFFECTS[Effect.BREAKS_DNS].label
UPGRADE = EFFECTS[Effect.UPGRADES].label
_STORAGE_EFFECTS = (DISK, CRASH, POWER_CUT, THREAD_PAUSE, ADMIN, CORRUPTION)
_DISK_ERRORS = ("full", "error", "full", "error", "read-only")
"""The shapes that disk faults take in turn. The shapes that can leave half of a change in the files
come first, and twice as often."""
_ONLY_IF_PROMISED = (Corruption, Fsync)
"""Nemeses that are added to the group `all` only if the system promises to survive them. Many
correct systems make no such promise."""
_DRAWS = 12
"""How many times `draw_fault_for` asks a nemesis for a fault with the wanted target."""


@dataclass(frozen=True)
class FaultKind:
    """A nemesis, for the nodes of one role or for all."""

    nemesis: Nemesis
    context: DrawContext
    role: str | None
    """The role whose nodes it hits; None if the system has no roles."""
    testbed: Testbed
    name_in_plan: str
    """The name of the nemesis in `Plan.nemeses`."""
    is_built_in: bool = True
    design: Design = Design()
    """How the nodes of its role work together, for example whether they have a leader."""
    recorded_effects: frozenset[Effect] = frozenset()
    """What its faults did in earlier runs, if it declares no effects."""

    @property
    def name(self) -> str:
        return self.nemesis.kind

    @cached_property
    def effects(self) -> frozenset[Effect]:
        """The effects of its faults. `recorded_effects` is empty if the nemesis declares them."""
        return self.recorded_effects or declared_effects(self.nemesis)

    @cached_property
    def effect(self) -> str:
        """The label of the most severe effect, or the kind's name if no effect is known."""
        return EFFECTS[find_gravest_effect(self.effects)].label or self.name

    def is_avoided(self, avoided: Collection[str]) -> bool:
        """Return whether a run should leave this kind out, so as not to repeat a finding.

        avoided: labels such as `CRASH`, and values of `Effect`.
        Only the effects that give this kind its label count. For example, a power cut also ends
        processes, but is labelled `POWER_CUT`. So avoiding crashes leaves power cuts in the run.
        """
        effects_with_label = {
            effect for effect in self.effects if EFFECTS[effect].label == self.effect
        }
        return not {self.effect, *effects_with_label}.isdisjoint(avoided)

    @property
    def may_damage(self) -> bool:
        """Whether a fault of this kind can leave damage after it is healed."""
        return not self.effects <= TRANSIENT_EFFECTS | {Effect.UNKNOWN}

    @property
    def is_trap(self) -> bool:
        """Whether it crashes at a file operation."""
        return self.nemesis.at_file_operations

    @property
    def is_clean_stop(self) -> bool:
        """Whether daemons stop cleanly. Most systems then trust their files without a check."""
        return self.nemesis.stops_cleanly

    @property
    def runs_alone(self) -> bool:
        return self.nemesis.runs_alone

    @property
    def ends_by_itself(self) -> bool:
        """Whether the injection itself brings the nodes back, as a reboot does."""
        is_rolling = isinstance(self.nemesis, RollingRestart)
        return Effect.REBOOTS in self.effects or self.runs_alone or is_rolling

    @property
    def seldom_matters(self) -> bool:
        """Whether this kind is unlikely to reveal a failure that other kinds miss.

        That applies to stress and DNS faults, and to slow kinds such as a rolling restart, whose
        effect a quicker kind has too. Power cuts are never counted among those.
        """
        return self.effect in (STRESS, DNS) or (self.ends_by_itself and self.effect != POWER_CUT)

    @property
    def can_find_leader(self) -> bool:
        """Whether a leader can be found (the power "primaries"), and the design may have one."""
        return "primaries" in self.context.powers and self.design.may_have_leader

    @property
    def has_replaceable_leader(self) -> bool:
        """Whether a leader can be found, and another node may take over from it."""
        return self.can_find_leader and self.design.may_fail_over

    @property
    def tests_storage(self) -> bool:
        """Whether this kind disturbs a server's files or threads. A user's kind is assumed to."""
        return self.effect in _STORAGE_EFFECTS or not self.is_built_in

    @property
    def has_spare_node(self) -> bool:
        """Whether the system can be expected to go on while one of these nodes is away."""
        return len(self.context.nodes) >= 3 and self.design.may_lag

    @property
    def can_chain(self) -> bool:
        """Whether it can make one leader after the other fail."""
        has_failovers = self.has_replaceable_leader and self.has_spare_node
        return has_failovers and LEADER in self.victims and not self.ends_by_itself

    @property
    def can_deliver_partly(self) -> bool:
        return bool(implemented(self.nemesis.partial)) and len(self.testbed.nodes) > 1

    @property
    def can_cut_one_role(self) -> bool:
        """Whether it is a partition that takes the parameter `peers`."""
        parameters = getattr(self.nemesis, "parameters", None)
        return self.effect == PARTITION and hasattr(parameters, "peers")

    @property
    def can_pause_repeatedly(self) -> bool:
        """Whether it can pause threads again and again.

        The seed affects only which parameters are drawn, so one draw with the seed 0 is enough.
        """
        return self.draw_repeated_parameters(Keyed.of(0)) is not None

    @cached_property
    def victims(self) -> Sequence[str]:
        """The values of `who` that this kind can be aimed at."""
        if len(self.context.nodes) == 1:
            wanted = [ONLY_NODE]
        else:
            wanted = [LEADER, FOLLOWER, ALL] if self.can_find_leader else [RANDOM_NODE, ALL]
        # Draw a sample fault for each value, only to see whether the nemesis has one.
        supported = [who for who in wanted if self.draw_fault_for(who, Keyed.of(0)) is not None]
        return supported or [UNAIMED]

    def choose_supported_victim(self, who: str) -> str:
        """Return `who` if this kind can be aimed at it, or else the first of `victims`."""
        return who if who in self.victims else self.victims[0]

    def target(self, who: str, rng: Keyed) -> Value:
        """Return the value of `Fault.target` that hits `who`.

        If the design has a fixed primary, leader and follower are given as node names, so that the
        run need not guess which node leads.
        """
        nodes = self.context.nodes
        primary = self.design.primary
        if primary in nodes and who == LEADER:
            return [primary]
        if primary in nodes and who == FOLLOWER:
            return [rng.choice([node for node in nodes if node != primary])]
        return restrict_to_role(self.role, self._get_target_name(who))

    def _get_target_name(self, who: str) -> str:
        """Translate `who` into the name of a target that nemeses know, such as "one-follower"."""
        if who in (LEADER, FOLLOWER) and not self.can_find_leader:
            return "one"
        return _TARGETS.get(who, "one")

    def draw_fault_for(self, who: str, rng: Keyed) -> Inject | None:
        """Draw a fault that hits `who`, without an id. Return None if the nemesis has none."""
        target_name = self._get_target_name(who)
        for attempt in range(_DRAWS):
            for fault in self._draw_candidates(target_name, rng.child(attempt)):
                if self._is_refused(fault):
                    continue
                if fault.target == target_name:
                    return Inject("", self.name, self.target(who, rng), fault.params)
                # The nemesis has chosen another target, which will do if any node may be hit.
                if who in (UNAIMED, ONLY_NODE):
                    return Inject(
                        "", self.name, restrict_to_role(self.role, fault.target), fault.params
                    )
        return None

    def draw_disk_parameters(self, turn: int, rng: Keyed) -> Mapping[str, Value] | None:
        """Draw a disk fault of the shape whose turn it is; None unless the kind is `disk`."""
        if not (self.is_built_in and self.name == Disk.kind):
            return None
        return Disk().random_parameters(rng, _DISK_ERRORS[turn % len(_DISK_ERRORS)])

    def draw_partial_parameters(self, who: str, rng: Keyed) -> Mapping[str, Value] | None:
        """Return parameters under which only some messages arrive; None if there are none."""
        return self.nemesis.partial(self._get_target_name(who), rng, self.context)

    def draw_mild_parameters(self, rng: Keyed) -> Mapping[str, Value] | None:
        """Return parameters that only slow the system down; None if there are none."""
        return self.nemesis.mild(rng)

    def draw_repeated_parameters(self, rng: Keyed) -> Mapping[str, Value] | None:
        """Return parameters that pause threads again and again; None if there are none."""
        return self.nemesis.repeated(rng) if self.effect == THREAD_PAUSE else None

    def explain_missing_files(self, observed: Observed) -> str | None:
        """Return advice for the user if this kind needs data files that are unknown; else None."""
        observed = observed.of_role(self.role)
        # On hosts that outlive the run, disk faults may only hit directories that are declared.
        if self.effect == DISK and observed.on_lasting_hosts and not observed.declared:
            return 'it could hit files of others: add `data_dirs=("/PATH",)` to the DaemonSpec'
        # `reason` says why something could not be observed. Files are then assumed to exist.
        is_assumed = bool(observed.reason) and not observed.data_dirs
        trap_lacks_files = self.is_trap and not (observed.has_files or observed.reason)
        disk_lacks_directory = self.effect == DISK and not (observed.has_directory or is_assumed)
        if trap_lacks_files or disk_lacks_directory:
            return 'no data directory was seen: add `data_dirs=("/PATH",)` to the DaemonSpec'
        return None

    def accepts(self, params: Mapping[str, Value]) -> bool:
        """Return whether the nemesis is built in, and accepts these parameters on this cluster."""
        fault = Inject(self.name, self.name, "one", params).fault()
        return self.is_built_in and not self._is_refused(fault)

    def _is_refused(self, fault: Fault) -> bool:
        return self.nemesis.refused(fault, self.testbed) is not None

    def _draw_candidates(self, target: str, rng: Keyed) -> Sequence[Fault]:
        """Draw candidate faults for a target, with the most specific method of the nemesis."""

        def fault(target: Value, params: Mapping[str, Value]) -> Fault:
            return Fault(
                id=self.name,
                kind=self.name,
                start=At(0),
                duration_s=1,
                target=target,
                params=params,
            )

        nemesis = self.nemesis
        context = self.context
        if implemented(nemesis.aimed):
            params = nemesis.aimed(target, rng, context)
            return [] if params is None else [fault(target, params)]
        if implemented(nemesis.varied):
            return validate_draw(
                self.name, lambda: [nemesis.varied(fault(target, {}), rng, context)]
            )

        # The nemesis can only draw whole schedules. Its faults for "one" node may be aimed at any
        # single node, but not at all nodes, which the system need not survive. Faults whose target
        # is a dictionary, such as a reference to another fault, are left out.
        candidates = []
        for drawn in rng.shuffled(validate_draw(self.name, lambda: nemesis.draw(rng, context))):
            if drawn.target == "one" and target != "all":
                candidates.append(fault(target, drawn.params))
            elif not isinstance(drawn.target, dict):
                candidates.append(drawn)
        return candidates


def prepare_without_faults(plan: Plan) -> Experiment:
    """Load a plan's system, workload and nemeses, but draw no faults. Raises: as `prepare`."""
    return prepare(replace(plan, schedule=Schedule(()), observes=True)).experiment


def list_fault_kinds(experiment: Experiment, failover_s: float) -> list[FaultKind]:
    """Return the kinds that the system has the means for, once for each role that they may hit."""
    plan = experiment.plan
    system = experiment.system
    cluster = experiment.cluster
    context = make_draw_context(plan, system, cluster)
    context = replace(context, failover_s=failover_s)
    testbed = make_testbed(system, cluster)

    names, optional = catalog.expanded(plan.nemeses)
    name_by_kind = {catalog.nemesis(name).kind: name for name in names if name not in optional}
    user_kinds = {
        kind for kind, name in name_by_kind.items() if not catalog.is_builtin("nemesis", name)
    }

    nemeses = _list_usable_nemeses(experiment, testbed, optional)
    # Scenarios are set up with the first kind of an effect, so the user's kinds must come last.
    nemeses.sort(key=lambda nemesis: nemesis.kind in user_kinds)

    kinds = []
    for nemesis in nemeses:
        # The question mark makes a nemesis optional: a run leaves it out where it cannot work.
        requested = name_by_kind.get(nemesis.kind, f"{nemesis.kind}?")
        is_built_in = nemesis.kind not in user_kinds
        context_by_role = _make_role_contexts(nemesis, context, cluster.topology.client_nodes)
        for role, role_context in context_by_role.items():
            kinds.append(FaultKind(nemesis, role_context, role, testbed, requested, is_built_in))
    return kinds


def _list_usable_nemeses(
    experiment: Experiment, testbed: Testbed, optional: Collection[str]
) -> list[Nemesis]:
    """Return the nemeses that the cluster allows.

    An optional nemesis that changes members is also left out if the system cannot do that.
    """
    usable = []
    for kind, nemesis in _add_promised_nemeses(experiment).items():
        if explain_forbidden(kind, nemesis, experiment.cluster):
            continue
        changes_members = Effect.CHANGES_MEMBERS in declared_effects(nemesis)
        if changes_members and kind in optional and not testbed.members:
            continue
        usable.append(nemesis)
    return usable


def _add_promised_nemeses(experiment: Experiment) -> Mapping[str, Nemesis]:
    """Return the nemeses of a run by kind; for `all`, also those that need a promise."""
    nemeses = dict(experiment.nemeses)
    if "all" in experiment.plan.nemeses:
        for nemesis in _ONLY_IF_PROMISED:
            if nemesis.is_promised(experiment.system, experiment.cluster.topology):
                nemeses.setdefault(nemesis.kind, nemesis())
    return nemeses


def _make_role_contexts(
    nemesis: Nemesis, context: DrawContext, client_nodes: Sequence[str]
) -> Mapping[str | None, DrawContext]:
    """Return the context for each role that a nemesis is to hit, in order of priority."""
    if not context.roles:
        return {None: context}
    contexts = make_role_contexts(nemesis.kind, context)
    serving = [role for role in contexts if contexts[role].nodes[0] in client_nodes]
    roles = [*contexts]
    user_chose_roles = nemesis.kind in context.aims
    if Effect.BREAKS_REQUESTS in declared_effects(nemesis) and not user_chose_roles:
        roles = serving or roles
    # Replicated roles come before single nodes, and within each group those that serve clients.
    roles.sort(key=lambda role: (len(contexts[role].nodes) == 1, role not in serving))
    return {role: contexts[role] for role in roles}


def filter_by_role(kinds: Sequence[FaultKind], role: str | None) -> list[FaultKind]:
    """Return the kinds that hit the nodes of a role."""
    return [kind for kind in kinds if kind.role == role]


def add_recorded_effects(
    kinds: Sequence[FaultKind], effects: Mapping[str, frozenset[Effect]]
) -> list[FaultKind]:
    """Return the kinds with the effects that runs have recorded, by the name of the kind."""
    return [
        kind
        if kind.nemesis.effects is not None
        else replace(kind, recorded_effects=effects.get(kind.name, frozenset()))
        for kind in kinds
    ]


def select_simplest_kinds(kinds: Sequence[FaultKind], *effects: str) -> list[FaultKind]:
    """Return the simplest kind for each of these effects, leaving out effects without one.

    That is the first kind that takes hold at once, unlike a trap, and that can be aimed.
    """
    first_by_effect: dict[str, FaultKind] = {}
    for kind in kinds:
        if not kind.is_trap and kind.victims != [UNAIMED]:
            first_by_effect.setdefault(kind.effect, kind)
    return [first_by_effect[effect] for effect in effects if effect in first_by_effect]


def list_effect_labels(effects: Iterable[Effect]) -> Sequence[str]:
    """Return the labels of these effects, such as `CRASH`, skipping effects without one."""
    return [EFFECTS[effect].label for effect in effects if EFFECTS[effect].label]
