"""Draws random faults for systems with roles.

A nemesis draws for each role as if its nodes were the whole cluster, and so counts majorities among
them.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import DrawContext, Fault, restrict_to_role
from splitbrain.core.fault_slots import alternating
from splitbrain.core.randomness import Keyed

_KINDS_FOR_LEADING_ROLE = ("membership", "admin", "wipe")
"""The kinds that hit only the role with the system's leader, if there is such a role."""
_KINDS_FOR_OWN_SYSTEM = (*_KINDS_FOR_LEADING_ROLE, "failpoint", "upgrade")
"""The kinds that need the user's own system, rather than a role that runs another system."""


def make_role_contexts(kind: str, context: DrawContext) -> Mapping[str, DrawContext]:
    """Return the context of each role that random faults of a kind may hit.

    Raises: UsageError if there is no such role.
    """
    return {name: _narrow_to_role(context, name) for name in _choose_roles(kind, context)}


def _choose_roles(kind: str, context: DrawContext) -> Sequence[str]:
    """Return the roles that the user has named for a kind, or else all that are not spared.

    A *spared* role is one that faults leave alone unless they name it. For the kinds in the two
    tuples above, the roles are narrowed down further, unless that would leave none.
    """
    roles = context.roles
    names = context.aims.get(kind) or [name for name, role in roles.items() if not role.spared]
    if not names:
        message = f"every role is spared, so that no node is left for {kind!r}"
        raise UsageError(message, advice=f"name one as in --nemesis {kind}@{next(iter(roles))}")

    if kind in _KINDS_FOR_OWN_SYSTEM:
        names = [name for name in names if roles[name].system is None] or names
    if kind in _KINDS_FOR_LEADING_ROLE:
        names = [name for name in names if roles[name].leader] or names
    return names


def _narrow_to_role(context: DrawContext, name: str) -> DrawContext:
    """Return a context in which the nodes of one role are the whole cluster."""
    role = context.roles[name]
    elects_leader = role.leader and role.count > 1
    # "primaries" is the feature that lets a nemesis aim at a leader.
    powers = context.powers if elects_leader else context.powers - {"primaries"}
    return replace(context, nodes=role.nodes, powers=powers)


def draw_by_role(
    kind: str, draw: Callable[[DrawContext], Sequence[Fault]], rng: Keyed, context: DrawContext
) -> tuple[Fault, ...]:
    """Return the random faults of one kind, which hit the roles in turn.

    A full series of faults is drawn for each role, and all series have the same start times. For
    each start time, the fault of only one role is kept. A role with several nodes gets the first
    turn, since the system is then more likely to keep working.
    """
    contexts = make_role_contexts(kind, context)
    if kind == "upgrade":
        # An upgrade has one fault for each node. Taking turns would drop some of these faults, so
        # draw once for the nodes of all roles together.
        nodes = tuple(node for role_context in contexts.values() for node in role_context.nodes)
        return tuple(draw(replace(context, nodes=nodes)))

    faults_by_role = {role: draw(role_context) for role, role_context in contexts.items()}
    singles = [role for role in faults_by_role if context.roles[role].count == 1]
    replicated = [role for role in faults_by_role if context.roles[role].count > 1]
    first_round = alternating(rng, replicated, singles)  # shuffled, with a replicated role first
    return _take_turns(faults_by_role, first_round, rng)


def _take_turns(
    faults_by_role: Mapping[str, Sequence[Fault]], first_round: Sequence[str], rng: Keyed
) -> tuple[Fault, ...]:
    """Take the first fault of one role, the second fault of the next role, and so on.

    In each round, every role that still has faults gets one turn. Later rounds are in random order.
    """
    faults: list[Fault] = []
    waiting_roles = list(first_round)
    for number in range(max(map(len, faults_by_role.values()))):
        roles_with_fault = [role for role in faults_by_role if number < len(faults_by_role[role])]
        waiting_roles = [role for role in waiting_roles if role in roles_with_fault]
        if not waiting_roles:
            waiting_roles = rng.child(number).shuffled(roles_with_fault)

        role = waiting_roles.pop(0)
        fault = faults_by_role[role][number]
        faults.append(structs.replace(fault, target=restrict_to_role(role, fault.target)))
    return tuple(faults)
