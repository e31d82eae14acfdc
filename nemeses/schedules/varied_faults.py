"""Draws single faults with random targets and parameters, from which schedules are built.

The caller chooses a fault's kind and times. `VariedFaults.add` then draws a role if the system has
roles, draws a target, and lets the nemesis choose the parameters. A target is a word such as
"leader", or is *related* to an earlier fault: {"same": ID} means the nodes of that fault, and
{"others": ID, "size": 2} means two nodes that it did not hit.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

from collections.abc import Iterable, Sequence

from msgspec import structs

from splitbrain.core.effects import KILL, POWER_CUT, Effect, declared_effects
from splitbrain.core.fault import Condition, DrawContext, Fault, Start, restrict_to_role, split_role
from splitbrain.core.nemesis import Nemesis, by_kind
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.schedules.by_role import make_role_contexts
from splitbrain.nemeses.schedules.valid_faults import draw_valid_faults, validate_draw

_RELATED_SHARE = 0.6
"""The share of faults whose target refers to an earlier fault: its nodes, or other nodes."""
# An item that is listed twice is drawn twice as often.
_TARGETS_WITH_LEADER = ("leader", "leader", "one-follower")
_OTHER_NODE_COUNTS = (1, 1, 2)


class VariedFaults:
    """The faults of one schedule, drawn one after the other."""

    def __init__(
        self,
        nemeses: Iterable[Nemesis],
        seed: int,
        context: DrawContext,
        events: Sequence[Condition] = (),
    ) -> None:
        """Raises: UsageError when two nemeses are of one kind."""
        self.nemeses = dict(sorted(by_kind(nemeses).items()))
        self.seed = seed
        self.context = context
        self.events = events
        """Events at which faults start, if there are any."""
        self.drawn_faults: list[Fault] = []
        self._samples_by_kind: dict[str, Sequence[Fault]] = {}

    def draw_kinds(self, rng: Keyed, count: int = 1) -> Sequence[str]:
        """Draw `count` different kinds of fault.

        The kinds that only crash nodes (`only_ends_daemons`) form one group, which is as likely as
        any other single kind. At most one of them is drawn.
        """
        crash_kinds = [kind for kind, nemesis in self.nemeses.items() if only_ends_daemons(nemesis)]
        groups = [[kind] for kind in self.nemeses if kind not in crash_kinds]
        if crash_kinds:
            groups.append(crash_kinds)
        return [rng.choice(group) for group in rng.child("groups").sample(groups, count)]

    def add(
        self, kind: str, start: Start, duration_s: float, rng: Keyed, earlier: Fault | None = None
    ) -> Fault:
        """Draw one more fault. earlier: a fault, to whose targets this one may be related.

        Raises: ContractError when a nemesis draws an invalid fault.
        """
        role = None
        context = self.context
        if context.roles:
            contexts = make_role_contexts(kind, context)
            role = rng.child("role").choice([*contexts])
            context = contexts[role]
            if earlier is not None:
                earlier = _restrict_to_role(earlier, role, context)

        draft = Fault(
            id=f"{kind}-{len(self.drawn_faults) + 1}",
            kind=kind,
            start=start,
            duration_s=round(duration_s, 3),
            target=self._draw_target(rng.child("victims"), earlier, context),
        )
        fault = self._draw_parameters(draft, rng.child("parameters"), role, context)
        self.drawn_faults.append(fault)
        return fault

    def _draw_target(self, rng: Keyed, earlier: Fault | None, context: DrawContext) -> Value:
        if len(context.nodes) == 1 and not self.context.roles:
            return "one"  # a single node has no followers and no other nodes

        prefers_related = rng.uniform(0, 1) < _RELATED_SHARE
        if prefers_related and earlier is not None and earlier.target is not None:
            return _draw_related_target(rng, earlier)

        candidates = ["one", "majority", "all"]
        if len(context.nodes) >= 3:
            candidates.append("minority")
        if "primaries" in context.powers:  # the system can report which nodes lead
            candidates += _TARGETS_WITH_LEADER
        return rng.choice(candidates, 3)

    def _draw_parameters(
        self, draft: Fault, rng: Keyed, role: str | None, context: DrawContext
    ) -> Fault:
        """Complete a draft with the nemesis's method `varied`, if it has one."""
        nemesis = self.nemeses[draft.kind]
        if not implemented(nemesis.varied):
            return self._copy_from_sample(draft, rng)

        (fault,) = validate_draw(draft.kind, lambda: [nemesis.varied(draft, rng, context)])
        return structs.replace(fault, target=restrict_to_role(role, fault.target))

    def _copy_from_sample(self, draft: Fault, rng: Keyed) -> Fault:
        """Copy the target and parameters from one of the faults that the nemesis draws itself."""
        nemesis = self.nemeses[draft.kind]
        if draft.kind not in self._samples_by_kind:
            kind_rng = Keyed.of(self.seed, "draw", draft.kind)
            self._samples_by_kind[draft.kind] = draw_valid_faults(nemesis, kind_rng, self.context)

        samples = self._samples_by_kind[draft.kind]
        if not samples:
            return draft
        chosen = rng.choice(samples)
        return structs.replace(draft, target=chosen.target, params=chosen.params)


def _draw_related_target(rng: Keyed, earlier: Fault) -> Value:
    """Choose the nodes of an earlier fault, or in half of the cases others, if there are any."""
    if earlier.target == "all" or rng.uniform(0, 1, 1) < 0.5:
        return {"same": earlier.id}
    return {"others": earlier.id, "size": rng.choice(_OTHER_NODE_COUNTS, 2)}


def only_ends_daemons(nemesis: Nemesis) -> bool:
    """Return whether a nemesis is a plain crash: one that waits for no particular moment."""
    # Crashes at a file operation or at a failpoint use other facets than these two.
    is_aimed = getattr(nemesis, "facet", "daemons") not in ("daemons", "hosts")
    if is_aimed:
        return False
    effects = declared_effects(nemesis)
    return Effect.ENDS_PROCESS in effects and effects <= {*KILL, *POWER_CUT}


def _restrict_to_role(earlier: Fault, role: str, context: DrawContext) -> Fault | None:
    """Return an earlier fault without the role in its target; None if it hit another role."""
    earlier_role, target = split_role(earlier.target)
    if earlier_role != role:
        return None

    # In a role of one or two nodes, the earlier fault may have hit them all. Its target is then
    # replaced by "all", so that `_draw_related_target` does not ask for other nodes.
    may_hit_whole_role = len(context.nodes) == 1 or (len(context.nodes) == 2 and target != "one")
    return structs.replace(earlier, target="all" if may_hit_whole_role else target)
