"""The kinds of fault that a run of a hunt may have, by their effects, and how each is aimed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from splitbrain import catalog
from splitbrain.core.abilities import abilities_of
from splitbrain.core.effects import TRANSIENT, Effect, declared_effects
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Aims, At, DrawContext, Fault, Nemesis, Schedule, Varies, in_role
from splitbrain.core.observed import Observed
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject
from splitbrain.core.value import Value
from splitbrain.nemeses.by_role import contexts_for
from splitbrain.nemeses.corruption import Corruption
from splitbrain.nemeses.even_schedule import checked
from splitbrain.runs.prepare import draw_context, prepare
from splitbrain.runtime.experiment import Experiment
from splitbrain.runtime.testbed import make_testbed

LEADER, FOLLOWER, ALL, SINGLE, ANY = "leader", "follower", "all", "single node", "any"
"""Whom a fault hits. With `ANY` its nemesis decides that."""
_TARGETS = {LEADER: "leader", FOLLOWER: "one-follower", ALL: "all", SINGLE: "one"}

CRASH, POWER_CUT, PAUSE, PARTITION = "crash", "power cut", "pause", "partition"
CLOCK, PACKETS, DISK, ADMIN = "clock skew", "late packets", "disk fault", "admin command"
REQUESTS, MEMBERS, CORRUPTION = "broken requests", "member change", "corruption"
STRESS, DNS = "stress", "DNS fault"
_NAMES = {
    Effect.UPGRADES: "upgrade",
    Effect.DAMAGES_FILES: CORRUPTION,
    Effect.LOSES_ALL_DATA: "lost disk",
    Effect.LOSES_UNSYNCED: POWER_CUT,
    Effect.ENDS_PROCESS: CRASH,
    Effect.PAUSES_PROCESS: PAUSE,
    Effect.CUTS_MESSAGES: PARTITION,
    Effect.CHANGES_MEMBERS: MEMBERS,
    Effect.CHANGES_CLOCKS: CLOCK,
    Effect.DENIES_WRITES: DISK,
    Effect.SLOWS_DISK: DISK,
    Effect.DELAYS_MESSAGES: PACKETS,
    Effect.BREAKS_REQUESTS: REQUESTS,
    Effect.ADMINISTERS: ADMIN,
    Effect.BREAKS_DNS: DNS,
    Effect.SLOWS_PROCESS: STRESS,
}
"""What the table of situations calls each effect, the gravest first."""
_DRAWS = 12
"""How often a nemesis is asked for a fault that keeps its target."""


@dataclass(frozen=True)
class FaultKind:
    """A nemesis, for the nodes of one role or for all."""

    nemesis: Nemesis
    context: DrawContext
    role: str | None
    testbed: Testbed
    requested: str
    """What names it in a plan."""
    recorded: frozenset[Effect] = frozenset()
    """What its faults did in earlier runs, if it declares no effects."""

    @property
    def name(self) -> str:
        return self.nemesis.kind

    @cached_property
    def effects(self) -> frozenset[Effect]:
        """Those that its nemesis declares, or else those that were recorded."""
        return self.recorded or declared_effects(self.nemesis)

    @cached_property
    def effect(self) -> str:
        """Its gravest effect; its own name if none is known."""
        return next((_NAMES[one] for one in _NAMES if one in self.effects), self.name)

    @property
    def may_damage(self) -> bool:
        return not self.effects <= TRANSIENT | {Effect.UNKNOWN}

    @property
    def is_trap(self) -> bool:
        """Whether it crashes at a file operation."""
        return getattr(self.nemesis, "at_file_operations", False)

    @property
    def is_clean_stop(self) -> bool:
        """After a crash most systems verify their files; after a clean stop they trust them."""
        return getattr(self.nemesis, "stops_cleanly", False)

    @property
    def runs_alone(self) -> bool:
        return getattr(self.nemesis, "runs_alone", False)

    @property
    def ends_by_itself(self) -> bool:
        """Whether its nodes are back by the time that it has taken hold."""
        return Effect.REBOOTS in self.effects or self.runs_alone

    @cached_property
    def victims(self) -> Sequence[str]:
        """Whom it can be aimed at."""
        wanted = (LEADER, FOLLOWER, ALL) if len(self.context.nodes) > 1 else (SINGLE,)
        return [who for who in wanted if self.aimed(who, Keyed.of(0)) is not None] or [ANY]

    def target(self, who: str) -> str:
        has_leader = "primaries" in self.context.powers
        return _TARGETS.get(who, "one") if has_leader or who == ALL else "one"

    def aimed(self, who: str, rng: Keyed) -> Inject | None:
        """Return a fault with random parameters, and no id yet; None if there is none for them."""
        target = self.target(who)
        for fault in (one for n in range(_DRAWS) for one in self._draw(target, rng.child(n))):
            if (fault.target == target or who in (ANY, SINGLE)) and not self._is_refused(fault):
                return Inject("", self.name, in_role(self.role, fault.target), fault.params)
        return None

    def mild(self, rng: Keyed) -> Mapping[str, Value] | None:
        """Return parameters under which a system just works more slowly, if it has such."""
        mild = getattr(self.nemesis, "mild", None)
        return mild(rng) if callable(mild) else None

    def lacks_files(self, observed: Observed) -> str | None:
        """Return what to do if it needs files of the daemons, and none are known."""
        has_files = bool(observed.file_operations or observed.reason)
        if self.effect == DISK and observed.on_lasting_hosts and not observed.declared:
            return 'it could hit files of others: add `data_dirs=("/PATH",)` to the DaemonSpec'
        is_declared = has_files and not observed.data_dirs
        if (self.is_trap and not has_files) or (
            self.effect == DISK and not (observed.has_directory or is_declared)
        ):
            return 'no data directory was seen: add `data_dirs=("/PATH",)` to the DaemonSpec'
        return None

    def _is_refused(self, fault: Fault) -> bool:
        nemesis = self.nemesis
        return hasattr(nemesis, "refused") and nemesis.refused(fault, self.testbed) is not None

    def _draw(self, target: str, rng: Keyed) -> Sequence[Fault]:
        def fault(target: Value, params: Mapping[str, Value]) -> Fault:
            return Fault(
                id=self.name,
                kind=self.name,
                start=At(0),
                duration_s=1,
                target=target,
                params=params,
            )

        nemesis, context = self.nemesis, self.context
        if isinstance(nemesis, Aims):
            params = nemesis.aimed(target, rng, context)
            return [] if params is None else [fault(target, params)]
        if isinstance(nemesis, Varies):
            return checked(self.name, lambda: [nemesis.varied(fault(target, {}), rng, context)])
        # What is meant for one node may be aimed at any, but the system need not survive it on all.
        drawn = rng.shuffled(checked(self.name, lambda: nemesis.draw(rng, context)))
        return [
            fault(target, one.params) if one.target == "one" and target != "all" else one
            for one in drawn
            if not isinstance(one.target, dict)
        ]


def experiment_of(plan: Plan) -> Experiment:
    """Return what a plan names, without drawing faults. Raises: as `prepare`."""
    return prepare(replace(plan, schedule=Schedule(()))).experiment


def kinds_of(experiment: Experiment, failover_s: float) -> list[FaultKind]:
    """Return the kinds that the system has the means for, once for each role that they may hit."""
    plan, system, cluster = experiment.plan, experiment.system, experiment.cluster
    context = draw_context(replace(plan, observes=True), system, cluster)
    context, testbed = replace(context, failover_s=failover_s), make_testbed(system, cluster)
    names, optional = catalog.expanded(plan.nemeses)
    requested = {catalog.nemesis(name).kind: name for name in names if name not in optional}
    nemeses = [
        nemesis
        for kind, nemesis in experiment.nemeses.items()
        if not cluster.forbidden(kind)
        and (
            testbed.members
            or kind not in optional
            or Effect.CHANGES_MEMBERS not in declared_effects(nemesis)
        )
    ]
    survives = abilities_of(system).survives_corruption
    wants_more = "all" in plan.nemeses and Corruption.kind not in requested and not context.roles
    if wants_more and survives and survives(cluster.topology):
        nemeses.append(Corruption())
    # Scenarios are set up with the first kind of an effect, which a user's must not displace.
    own = {kind for kind, name in requested.items() if not catalog.is_builtin("nemesis", name)}
    nemeses.sort(key=lambda nemesis: nemesis.kind in own)
    found = []
    for nemesis in nemeses:
        name = requested.get(nemesis.kind, f"{nemesis.kind}?")
        roles = contexts_for(nemesis.kind, context).items() if context.roles else [(None, context)]
        found += [FaultKind(nemesis, within, role, testbed, name) for role, within in roles]
    return found


def with_recorded(
    kinds: Sequence[FaultKind], effects: Mapping[str, frozenset[Effect]]
) -> list[FaultKind]:
    """Return the kinds with the effects that runs have recorded, by the name of the kind."""
    return [
        kind
        if hasattr(kind.nemesis, "effects")
        else replace(kind, recorded=effects.get(kind.name, frozenset()))
        for kind in kinds
    ]


def plainest(kinds: Sequence[FaultKind], *effects: str) -> list[FaultKind]:
    """Return for each of these effects the first kind that has it at once, on any node."""
    usable = [kind for kind in kinds if not kind.is_trap and kind.victims != [ANY]]
    found = (next((kind for kind in usable if kind.effect == one), None) for one in effects)
    return [kind for kind in found if kind is not None]


def effect_names(effects: Iterable[Effect]) -> Sequence[str]:
    """Return what the table of situations calls these effects."""
    return [_NAMES[effect] for effect in effects if effect in _NAMES]
