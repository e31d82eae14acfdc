"""Keeps clients away from roles that have no port, such as the workers of a job queue.

Each client belongs to a node. Reports show its operations there, and faults on that node's requests
hit it. Unless a role says `clients=True`, clients belong to the roles that run the user's own
daemons. This module narrows that down to the roles whose daemons declare a port.
"""

from msgspec import structs

from splitbrain.core.cluster import Cluster
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.system import System
from splitbrain.user_code.near_misses import names_used_by
from splitbrain.user_code.role_systems import own_system


def assign_clients(system: System, cluster: Cluster) -> str | None:
    """Mark the roles that clients belong to; return a warning if the user has to choose them."""
    topology = cluster.topology
    # Look only at the user's own system, without the other systems that its roles run.
    system = own_system(system)
    roles = topology.roles
    # There is nothing to infer if the user has chosen the roles, or if the daemons are containers
    # that the cluster defines.
    if any(role.clients for role in roles.values()) or cluster.daemons_of(topology.nodes[0]):
        return None

    # A role with a `system` runs another system, such as a database, not the user's daemons.
    user_roles = [name for name, role in roles.items() if not role.system]
    serving = [name for name in user_roles if _may_have_port(system, topology, name)]
    if serving == user_roles:
        return None
    if not serving:
        # A daemon may listen on a port that it does not declare, and a client may rely on that.
        has_only_user_roles = len(user_roles) == len(roles)
        if _may_use_its_node(system) or has_only_user_roles:
            names = ", ".join(user_roles)
            return (
                f"clients are assigned to the nodes of {names}, which declare no port: "
                "set clients=True on the Role that they connect to"
            )
        # The clients must be connecting to the other systems, so assign them to those roles.
        serving = [name for name in roles if name not in user_roles]

    cluster.assign_roles(
        {name: structs.replace(role, clients=name in serving) for name, role in roles.items()}
    )
    return None


def _may_have_port(system: System, topology: Topology, role: str) -> bool:
    """Return False only if the role's daemons are known, and none of them declares a port."""
    try:
        specs = system.daemons(topology.roles[role].nodes[0], topology)
    except Exception:  # noqa: BLE001 - the run reports a real error later
        # `daemons` may fail here merely because it needs the hosts to be up.
        return True
    return not specs or any(spec.ports or spec.ready_port for spec in specs)


def _may_use_its_node(system: System) -> bool:
    """Return whether a client might connect to the node that it is assigned to.

    This is judged from the names in the code of the client class. It is False only if the class
    looks addresses up by role or by name, and mentions nothing that refers to its own node.
    """
    client_class = system.client_class
    # The names tell nothing if the system creates clients in its own method `client`, or if
    # `client_class` is not a class with the usual attribute `address`.
    if (
        implemented(system.client)
        or not isinstance(client_class, type)
        or not hasattr(client_class, "address")
    ):
        return True
    used_names = {*names_used_by(client_class)}
    looks_up = bool(used_names & {"addresses_of", "addresses"})
    return not looks_up or bool(used_names & {"address", "node", "open"})
