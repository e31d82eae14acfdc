"""The members of a replica set, and how they are changed."""

import pymongo
from pymongo.errors import PyMongoError

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.mongodb.client import (
    PORT,
    Connections,
    Document,
    node_at,
)

ANSWER_LIMIT_S = 3.0


def member(topology: Topology, node: str) -> Document:
    """Return the entry of a node in the configuration of the replica set."""
    return {"_id": topology.nodes.index(node), "host": f"{topology.addresses[node]}:{PORT}"}


def members(topology: Topology, connections: Connections, primary: str) -> tuple[str, ...]:
    """Return the members; none if the primary is silent or its configuration is uncommitted."""
    try:
        with pymongo.timeout(ANSWER_LIMIT_S * topology.pace):
            answer = connections[primary].admin.command("replSetGetConfig", commitmentStatus=True)
    except PyMongoError:
        return ()
    if not answer["commitmentStatus"]:
        return ()
    configured = {
        node_at(entry["host"], topology.addresses) for entry in answer["config"]["members"]
    }
    return tuple(node for node in topology.nodes if node in configured)


def change(
    topology: Topology, connections: Connections, primary: str, wish: str, node: str
) -> str | None:
    """Request a change; return why it was refused, or None. A removed node keeps its data.

    wish: "add" or "remove" the node, or "transfer" the leadership to it.
    """
    admin = connections[primary].admin
    try:
        with pymongo.timeout(ANSWER_LIMIT_S * topology.pace):
            if wish == "transfer":
                connections[node].admin.command("replSetStepUp")
            # A primary cannot remove itself. It only steps down, so that a later request can remove
            # it.
            elif wish == "remove" and node == primary:
                admin.command("replSetStepDown", 5, secondaryCatchUpPeriodSecs=2)
            else:
                configuration = admin.command("replSetGetConfig")["config"]
                node_entry = member(topology, node)
                others = [
                    entry for entry in configuration["members"] if entry["_id"] != node_entry["_id"]
                ]
                configuration["members"] = [*others, node_entry] if wish == "add" else others
                configuration["version"] += 1
                admin.command("replSetReconfig", configuration)
    except PyMongoError as error:
        return str(error).partition(", full error")[0]
    return None
