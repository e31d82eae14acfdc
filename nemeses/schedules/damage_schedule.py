"""Draws schedules in which one follower is damaged, and may then become the leader.

Damage on a follower shows only once its data is used. Nothing else fails meanwhile, so the other
nodes hold every acknowledged write.

With the nemeses `corruption`, `stop` and `membership`, in this order, a schedule is:

1. Stop a follower.
2. Corrupt its files `DAMAGES` times while it is down. It then starts again.
3. Stop the leader for a while, so that the damaged node may be elected.
4. Transfer the leadership to the damaged node.

The target {"same": ID} means the nodes of an earlier fault, and {"others": ID, "size": 1} one node
that it did not hit. `After(ID)` starts a fault once that earlier one has taken hold.
"""

from collections.abc import Sequence

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, At, DrawContext, Fault, Schedule, Start
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.schedules.varied_faults import VariedFaults

OUTAGE_START = (0.2, 0.3)
"""When the follower goes down, as a share of the time limit."""
OUTAGE_LENGTH = 0.09
"""How long the follower stays down, and later the leader, as a share of the time limit."""
DAMAGES = 3
"""How many times the follower is damaged while it is down."""
# By kind of fault, the parameters that replace the drawn ones. With `by_size`, larger files are
# more likely to be hit. The wish "transfer" makes the target the leader.
_PARAMETERS: dict[str, dict[str, Value]] = {
    "corruption": {"shape": "bitflip", "by_size": True},
    "membership": {"wish": "transfer"},
}


def draw_damage(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Take a follower down, damage it, and then take the leader down.

    The first nemesis does the damage, and the second takes nodes down. If there is only one, it is
    used for all faults of the follower, and the leader is left alone.

    If the second nemesis is `stop`, the files are damaged after a clean shutdown. That matters
    because most systems verify their files after a crash, but trust them after a clean stop. Any
    further nemeses hit the damaged follower at the end: `membership`, for example, transfers the
    leadership to it.

    Raises: UsageError for a system with roles.
    """
    if context.roles:
        raise UsageError(
            "the strategy `damage` needs nodes that are all alike", advice="use another"
        )
    faults = VariedFaults(nemeses, seed, context)
    rng = Keyed.of(seed, "damage")
    # The power "primaries" means that the run can find out which node leads.
    has_leader = "primaries" in context.powers and len(context.nodes) > 1
    away_s = round(OUTAGE_LENGTH * context.time_limit_s, 3)
    damage = nemeses[0]
    has_outage_nemesis = len(nemeses) > 1
    outage = nemeses[1] if has_outage_nemesis else damage

    def draw_fault(nemesis: Nemesis, start: Start, lasts_s: float, target: Value) -> Fault:
        # `add` chooses an id, a target and parameters. Its random target is not wanted here.
        fault = faults.add(nemesis.kind, start, lasts_s, rng.child(len(faults.drawn_faults)))
        return structs.replace(
            fault, target=target, params=_PARAMETERS.get(fault.kind, fault.params)
        )

    begins = At(round(rng.uniform(*OUTAGE_START) * context.time_limit_s, 3))
    follower_outage = draw_fault(outage, begins, away_s, "one-follower" if has_leader else "one")
    schedule = [follower_outage]
    same_follower: Value = {"same": follower_outage.id}
    for _ in range(DAMAGES):
        schedule.append(draw_fault(damage, After(schedule[-1].id), away_s / 2, same_follower))

    def append_after_healing(nemesis: Nemesis, target: Value) -> None:
        # With `ready=False`, the delay counts from the healing even if daemons are still starting.
        start = After(schedule[-1].id, away_s, healed=True, ready=False)
        schedule.append(draw_fault(nemesis, start, away_s, target))

    if has_outage_nemesis:
        another_node: Value = {"others": follower_outage.id, "size": 1}
        append_after_healing(outage, "leader" if has_leader else another_node)
    for nemesis in nemeses[2:]:
        append_after_healing(nemesis, same_follower)
    return Schedule(tuple(schedule))
