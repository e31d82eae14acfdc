"""Draws random faults for systems with roles.

A nemesis draws for each role as if its nodes were the whole cluster, and so counts majorities among
them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import DrawContext, Fault, in_role
from splitbrain.core.fault_slots import alternating
from splitbrain.core.randomness import Keyed

_OF_MEMBERS = ("membership", "admin", "wipe")
"""The kinds that are for the role which has the system's leader, if one has."""


def contexts_for(kind: str, context: DrawContext) -> Mapping[str, DrawContext]:
    """Return the context of each role that random faults of a kind may hit.

    Raises: UsageError if there is no such role.
    """
    roles = context.roles
    names = context.aims.get(kind) or [name for name, role in roles.items() if not role.spared]
    if not names:
        message = f"every role is spared, so that no node is left for {kind!r}"
        raise UsageError(message, advice=f"name one as in --nemesis {kind}@{next(iter(roles))}")
    if kind in (*_OF_MEMBERS, "failpoint", "upgrade"):  # these need the user's own system
        names = [name for name in names if roles[name].system is None] or names
    if kind in _OF_MEMBERS:
        names = [name for name in names if roles[name].leader] or names
    electing = {name for name in names if roles[name].leader and roles[name].count > 1}
    return {
        name: replace(
            context,
            nodes=roles[name].nodes,
            powers=context.powers - (set() if name in electing else {"primaries"}),
        )
        for name in names
    }


def drawn_by_role(
    kind: str, draw: Callable[[DrawContext], Sequence[Fault]], rng: Keyed, context: DrawContext
) -> tuple[Fault, ...]:
    """Draw the faults of a kind for each role, at the same times, and let the roles take turns.

    One with several nodes begins, since the system is then more likely to keep working.
    """
    contexts = contexts_for(kind, context)
    if kind == "upgrade":  # it has one fault for each node, and turns would leave some out
        nodes = tuple(node for within in contexts.values() for node in within.nodes)
        return tuple(draw(replace(context, nodes=nodes)))
    drawn = {role: draw(within) for role, within in contexts.items()}
    singles = [role for role in drawn if context.roles[role].count == 1]
    found: list[Fault] = []
    turns = [*alternating(rng, [r for r in drawn if context.roles[r].count > 1], singles)]
    for number in range(max(map(len, drawn.values()))):
        left = [role for role in drawn if number < len(drawn[role])]
        turns = [role for role in turns if role in left] or rng.child(number).shuffled(left)
        fault = drawn[role := turns.pop(0)][number]
        found.append(structs.replace(fault, target=in_role(role, fault.target)))
    return tuple(found)
