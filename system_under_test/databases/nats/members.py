"""The servers that have a replica of the stream, and how they are changed.

NATS has no request that grows or shrinks a stream by a named server. We can only set the number of
replicas, and NATS chooses the servers. If it chooses an unwanted one, we move that replica away.

`information` is always the answer to a `STREAM.INFO` request. Its list "replicas" has only the
followers, and "desired" is set while the servers are being changed.
"""

import asyncio
import json
from collections.abc import Collection, Mapping
from typing import Any

from nats.errors import Error

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.nats.client import STREAM, connect

ANSWER_LIMIT_S = 2.0
EVACUATES_SINCE = (2, 15)
"""From this release on a replica can be moved without removing it first."""


class RefusedError(Exception):
    """A server answered with an error."""


REQUEST_ERRORS = (OSError, TimeoutError, Error, RefusedError)


def members_of(information: Mapping[str, Any]) -> frozenset[str]:
    """Return the servers that hold the stream; empty during a change or without a leader."""
    cluster = information.get("cluster") or {}
    replicas = cluster.get("replicas") or ()
    is_changing = (
        cluster.get("desired") or len(replicas) + 1 != information["config"]["num_replicas"]
    )
    if is_changing or not cluster.get("leader"):
        return frozenset()
    return frozenset((cluster["leader"], *(replica["name"] for replica in replicas)))


def next_request(
    information: Mapping[str, Any], wanted: Collection[str], version: tuple[int, ...]
) -> tuple[str, Mapping[str, Any]] | None:
    """Return the request that brings a stream closer to the wanted servers; None if there is none.

    A request is the action in the API's subject, with its body. First the number of replicas is
    adjusted. Then the replicas on unwanted servers are moved, one per request.

    Raises: RefusedError while an earlier change is under way, or a removal could lose messages.
    """
    members = members_of(information)
    if not members:
        raise RefusedError("the stream has no leader, or its replicas are still being changed")
    # NATS drops a replica without checking that the others have its messages. So if any server is
    # to be removed, all followers must have caught up first.
    for replica in information["cluster"].get("replicas") or ():
        if replica.get("current") is False and members.difference(wanted):
            raise RefusedError(f"{replica['name']} has not caught up")
    if len(members) != len(wanted):
        return "UPDATE", {**information["config"], "num_replicas": len(wanted)}
    if unwanted := sorted(members.difference(wanted)):
        action = "EVACUATE" if version >= EVACUATES_SINCE else "REMOVE"
        return f"PEER.{action}", {"peer": unwanted[0]}
    return None


def members(topology: Topology, leader: str) -> tuple[str, ...]:
    """Return the stream's servers according to its leader; empty if it cannot name them now."""
    try:
        reported = members_of(_request(topology, leader, "INFO", {})[0])
    except REQUEST_ERRORS:
        return ()
    return tuple(node for node in topology.nodes if node in reported)


def change(topology: Topology, leader: str, wanted: Collection[str]) -> str | None:
    """Request the next step towards the wanted servers; return why it was refused, or None."""
    try:
        information, version = _request(topology, leader, "INFO", {})
        if request := next_request(information, wanted, version):
            _request(topology, leader, *request)
    except REQUEST_ERRORS as error:
        return str(error) or type(error).__name__
    return None


def transfer(topology: Topology, leader: str, node: str) -> str | None:
    """Ask the leader to step down in favour of a node; return why it was refused, or None."""
    try:
        _request(topology, leader, "LEADER.STEPDOWN", {"placement": {"preferred": node}})
    except REQUEST_ERRORS as error:
        return str(error) or type(error).__name__
    return None


def step_down(topology: Topology, node: str) -> object:
    """Ask the stream's leader, through any node, to step down. Raises: one of REQUEST_ERRORS."""
    return _request(topology, node, "LEADER.STEPDOWN", {})[0]


def _request(
    topology: Topology, node: str, action: str, body: Mapping[str, Any]
) -> tuple[Mapping[str, Any], tuple[int, ...]]:
    """Send a request about the stream; return the answer and the server's version.

    Raises: one of REQUEST_ERRORS.
    """
    limit_s = ANSWER_LIMIT_S * topology.pace

    async def ask() -> tuple[Mapping[str, Any], tuple[int, ...]]:
        connection = await connect(topology.addresses[node])
        try:
            subject = f"$JS.API.STREAM.{action}.{STREAM}"
            answer = await connection.request(subject, json.dumps(body).encode(), limit_s)
            version = connection.connected_server_version
            return json.loads(answer.data), (version.major, version.minor)
        finally:
            await connection.close()

    answer, version = asyncio.run(asyncio.wait_for(ask(), limit_s))
    if "error" in answer:
        raise RefusedError(answer["error"].get("description"))
    return answer, version
