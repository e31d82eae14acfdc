"""Draws schedules in which one node misses most of the load, and has to catch up.

A node that lags a little gets the missing entries. One that lags far gets a snapshot or a full
copy, by code that seldom runs; a second fault may hit it meanwhile.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

from collections.abc import Mapping, Sequence

from msgspec import structs

from splitbrain.core.fault import (
    After,
    At,
    DrawContext,
    Fault,
    Schedule,
    restrict_to_role,
    split_role,
)
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.schedules.by_role import make_role_contexts
from splitbrain.nemeses.schedules.varied_faults import VariedFaults

LONG_FAULT_START = (0.05, 0.15)
"""When the long fault begins, as a share of the time limit."""
LONG_FAULT_LENGTH = (0.5, 0.6)
"""How long that fault lasts, as a share of the time limit."""
SECOND_FAULT_DELAY_S = (0.02, 1.5)
"""The time from its end to the second fault."""
SECOND_FAULT_LENGTH = (0.05, 0.2)
"""How long the second fault lasts, as a share of the time limit."""
_SECOND_FAULT_SHARE = 0.5
"""The share of schedules that have a second fault."""
_LEAST_UP_S = 0.5
"""The minimum time for which a `restart` fault lets the daemon run between two restarts."""
_DOWN_S = 0.2
"""The time for which a `restart` fault keeps the daemon down at each restart."""


def draw_catch_up(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Draw a long fault of `nemeses[0]` on one node, and sometimes a second fault after it."""
    faults = VariedFaults(nemeses, seed, context)
    rng = Keyed.of(seed, "catch-up")
    first_kind = nemeses[0].kind
    long_fault, role = _draw_long_fault(faults, first_kind, rng)
    has_second_fault = rng.uniform(0, 1, 4) < _SECOND_FAULT_SHARE
    if not has_second_fault:
        return Schedule((long_fault,))

    other_kinds = [nemesis.kind for nemesis in nemeses[1:]] or [first_kind]
    second_fault = _draw_second_fault(faults, rng.choice(other_kinds, 7), long_fault, rng)
    # Aim the second fault at the same node. In a system with roles it keeps its own target, because
    # its nemesis may be meant for a different role than that node's.
    if role is None:
        params = _choose_outage_parameters(second_fault, rng, context)
        second_fault = structs.replace(second_fault, target={"same": long_fault.id}, params=params)
    return Schedule((long_fault, second_fault))


def _draw_long_fault(faults: VariedFaults, kind: str, rng: Keyed) -> tuple[Fault, str | None]:
    """Return a fault that keeps a single node away, and the role of that node if it has one."""
    context = faults.context
    start = At(round(rng.uniform(*LONG_FAULT_START) * context.time_limit_s, 3))
    lasts_s = rng.uniform(*LONG_FAULT_LENGTH, 1) * context.time_limit_s
    fault = faults.add(kind, start, lasts_s, rng.child("long"))

    # Of the random target, only the role is kept.
    role, _ = split_role(fault.target)
    role_context = context if role is None else make_role_contexts(kind, context)[role]
    # The power "primaries" means that the harness can find the leader. A follower is then chosen
    # twice as often as the leader.
    has_followers = "primaries" in role_context.powers and len(context.nodes) > 1
    target = rng.choice(("one-follower", "one-follower", "leader"), 2) if has_followers else "one"
    params = _choose_outage_parameters(fault, rng, context)
    return structs.replace(fault, target=restrict_to_role(role, target), params=params), role


def _draw_second_fault(faults: VariedFaults, kind: str, long_fault: Fault, rng: Keyed) -> Fault:
    """Draw a fault that starts soon after the long one is healed, even if its node is not ready."""
    delay_s = round(rng.log_uniform(*SECOND_FAULT_DELAY_S, 5), 3)
    start = After(long_fault.id, delay_s, healed=True, ready=False)
    lasts_s = rng.log_uniform(*SECOND_FAULT_LENGTH, 6) * faults.context.time_limit_s
    return faults.add(kind, start, lasts_s, rng.child("again"), earlier=long_fault)


def _choose_outage_parameters(
    fault: Fault, rng: Keyed, context: DrawContext
) -> Mapping[str, Value]:
    """Return parameters with which a fault keeps its target from taking part in the cluster.

    For example, the partition shape "group" cuts the target off from all other nodes. Most kinds
    need nothing special, and keep the parameters that were drawn for them.
    """
    if fault.kind == "partition" and len(context.nodes) > 1:
        return {"shape": "group"}
    if fault.kind == "membership":
        return {"wish": "remove"}
    if fault.kind == "restart":
        up_s = rng.log_uniform(_LEAST_UP_S, max(_LEAST_UP_S, context.failover_s), 3)
        return {"down_s": _DOWN_S, "up_s": round(up_s, 3)}
    return fault.params
