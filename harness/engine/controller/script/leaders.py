"""Decides which system a test means when it asks for the leader.

Roles may run systems of their own, such as a cluster and its standby, and each has a leader. Only
one system is asked, so that the leader of another is never taken for a successor, and so that a
system which is down does not delay the answer of one that is up.
"""

from collections.abc import Callable
from functools import partial

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.roles import require_role
from splitbrain.core.script import AwaitLeader
from splitbrain.core.system import System
from splitbrain.user_code.role_systems import own_system, parts_of, reports_leader

Query = Callable[[], tuple[str, ...]]
"""Returns the nodes that lead now."""


class Leaders:
    """The queries for leaders. wrap: keeps a query from waiting long for a paused node."""

    def __init__(self, system: System, topology: Topology, wrap: Callable[[Query], Query]) -> None:
        self._system = system
        self._topology = topology
        self._own_query: Query | None = None
        if reports_leader(system):
            self._own_query = wrap(partial(own_system(system).primaries, topology))
        self._query_by_role = {
            role: wrap(partial(part.primaries, topology.of(role)))
            for role, part in parts_of(system).items()
            if implemented(part.primaries)
        }

    def choose_query(self, step: AwaitLeader) -> Query:
        """Return the query for a step. Raises: UsageError if its system cannot tell who leads."""
        if step.role is not None:
            return self._choose_query_of(step.role)

        for role in map(self._topology.role_of, step.other_than):
            if role in self._query_by_role:
                return self._query_by_role[role]
        if self._own_query is not None:
            return self._own_query
        serving = map(self._topology.role_of, self._topology.client_nodes)
        for role in (*serving, *self._query_by_role):
            if role in self._query_by_role:
                return self._query_by_role[role]
        raise _refuse(self._system)

    def _choose_query_of(self, role: str) -> Query:
        nodes = require_role(role, self._topology.roles).nodes
        if role in self._query_by_role:
            return self._query_by_role[role]
        if (ask := self._own_query) is None:
            raise _refuse(parts_of(self._system).get(role, self._system))
        return lambda: tuple(node for node in ask() if node in nodes)


def _refuse(system: System) -> UsageError:
    message = f"the system {system.name} cannot tell who leads"
    return UsageError(message, advice="give it a method `primaries`")
