"""How many nodes a system may lose and still serve: its `tolerates`, for the nodes of one run.

A node is away if it is down, paused or cut off. `tolerates` is "minority" or a number. A run turns
it into limits, one for each role and one for the roles together, and stores them for its checkers.
"""

from collections.abc import Collection, Mapping, Sequence

import msgspec

from splitbrain.core.errors import ContractError
from splitbrain.core.facts import MINORITY
from splitbrain.core.roles import Roles
from splitbrain.core.value import Value, convert_if_valid

QUORUM = "quorum_guarantee"
"""The name of the fact that holds `Quorum`. Runs of releases up to 0.7.0 do not have it."""


class Limit(msgspec.Struct, frozen=True):
    """A limit on failures: no more than `most` of these nodes may be away."""

    nodes: tuple[str, ...]
    most: int
    is_declared: bool = True
    """Whether the system declared it. Otherwise a minority is assumed, and an outage within the
    limit is only a warning."""


class Quorum(msgspec.Struct, frozen=True):
    """The limits of a run. All of them must hold."""

    limits: tuple[Limit, ...] = ()
    # Whether the limits also hold in partitions that cut only some of the links of a node.
    covers_partial_partitions: bool = False
    holds_after_faults: bool = True
    """Whether the limits hold if a remaining node has had a fault, and may not have rejoined."""
    hit_in_earlier_runs: tuple[str, ...] = ()
    """The nodes that had a fault in an earlier run, whose daemons and data this run has kept."""

    @classmethod
    def of(cls, facts: Mapping[str, Value]) -> Quorum:
        """Read the quorum from a run's facts. It has no limits if it is missing or damaged."""
        return convert_if_valid(facts.get(QUORUM), cls) or cls()

    @property
    def nodes(self) -> frozenset[str]:
        return frozenset(node for limit in self.limits for node in limit.nodes)

    @property
    def has_promise(self) -> bool:
        """Whether the system has declared that it can do without some node."""
        return any(limit.is_declared and limit.most for limit in self.limits)

    def allows(self, away: Collection[str]) -> bool:
        """Return whether the absence of these nodes is within all limits, declared or assumed."""
        is_within = all(len({*away} & {*limit.nodes}) <= limit.most for limit in self.limits)
        return is_within and self.nodes.issuperset(away)

    def promises(self, away: Collection[str]) -> bool:
        """Return whether `allows` holds, and the system itself declared the limits concerned."""
        assumed = {node for limit in self.limits if not limit.is_declared for node in limit.nodes}
        return self.allows(away) and assumed.isdisjoint(away)


def build_failure_limits(
    tolerates: object, nodes: Sequence[str], roles: Roles
) -> tuple[Limit, ...]:
    """Return the limits for a system's `tolerates`. Raises: ContractError for an invalid one.

    A role without its own `tolerates` inherits that of the system. The nodes of all inheriting
    roles also share one limit: with `tolerates = 1`, only one of them may be away in total. A role
    that runs another system, such as the application's database, does not inherit, because the
    application may well use only one of that role's nodes.
    """
    if not roles:
        return (_build_limit(tolerates, nodes),)

    limits = []
    inheriting_nodes = list[str]()
    for role in roles.values():
        if role.tolerates is None and role.system is None:
            limits.append(_build_limit(tolerates, role.nodes))
            inheriting_nodes.extend(role.nodes)
        else:
            limits.append(_build_limit(role.tolerates, role.nodes))
    return (*limits, _build_limit(tolerates, inheriting_nodes))


def _build_limit(tolerates: object, nodes: Sequence[str]) -> Limit:
    all_but_one = max(0, len(nodes) - 1)
    if tolerates is None or tolerates == MINORITY:
        return Limit(tuple(nodes), all_but_one // 2, is_declared=tolerates is not None)
    if type(tolerates) is not int or tolerates < 0:
        message = f"`tolerates` cannot be {tolerates!r}"
        raise ContractError(message, advice=f'write "{MINORITY}", or a number of nodes')
    return Limit(tuple(nodes), min(tolerates, all_but_one))
