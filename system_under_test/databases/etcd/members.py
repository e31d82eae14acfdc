"""Members of an etcd cluster: lists them, removes a node, and adds it again without data.

A member that was added but has not started yet has no name, and appears here as `_UNSTARTED`.

The daemon is restarted whenever it exits, by `start.sh`, which obeys two files in the configuration
directory. While `removed` exists, it waits instead of starting etcd. If `joined` exists, etcd joins
the cluster that this file lists.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Any

from splitbrain.core.errors import HarnessError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.etcd.client import FAILURES, Gateway

PEER_PORT = 2380
_LIST = "/v3/cluster/member/list"
_ADD = "/v3/cluster/member/add"
_REMOVE = "/v3/cluster/member/remove"
_TRANSFER = "/v3/maintenance/transfer-leadership"
_NEWEST = {"linearizable": True}
"""Without it, etcd 3.5 and later answer from the node's own state, which may be old."""
_LIMIT_S = 3.0
_UNSTARTED = ""
_NO_MEMBER_ID = "0"
_LEAVE = 'touch "$1/removed"; kill -KILL $(cat "$1/pid" || pgrep -x etcd); true'
"""A script that kills etcd and keeps it down, whether or not it has learned of its removal. $1 is
the configuration directory."""
_JOIN = f"""[ -e "$1/added-$4" ] && exit; {_LEAVE}
printf %s "$2" >"$1/joined" && rm -rf "$3"/* && rm -f "$1/removed" && touch "$1/added-$4"
"""
"""A script that restarts a node without data. The marker file `added-$4` makes a second call for
the same member id do nothing. $1 is the configuration directory, $2 the list of members, $3 the
data directory, and $4 the member id."""
Member = Mapping[str, Any]


def members(topology: Topology) -> Mapping[str, str]:
    """Return the member ids by node; empty while a member is joining, or when no node answers."""
    ids = _ids(_list_members(topology))
    return {} if _UNSTARTED in ids else ids


def change(
    topology: Topology, action: str, node: str, leader: str | None, paths: tuple[str, str]
) -> str | None:
    """Request a membership change; return why it was refused, or None.

    An earlier "add" may have taken effect although its answer was lost, and left a member that was
    never started. In that case this call only starts that member, and refuses the new change.

    action: "add" or "remove" the node, or "transfer" the leadership to it.
    paths: the directories of the configuration and of the data.
    """
    listed = _list_members(topology)
    member_ids = _ids(listed)
    if not member_ids or leader is None:
        return "no node can list the members"
    try:
        if _UNSTARTED in member_ids:
            _start_added(topology, listed, paths)
            return "a member is joining"

        if action == "transfer":
            target = {"targetID": member_ids.get(node, _NO_MEMBER_ID)}
            _ask_any(topology, [leader], lambda gateway: gateway.post(_TRANSFER, target))
        elif action == "remove":
            member = {"ID": member_ids.get(node, _NO_MEMBER_ID)}
            others = [name for name in member_ids if name != node]
            _ask_any(topology, others, lambda gateway: gateway.post(_REMOVE, member))
            config, _ = paths
            topology.host(node).run(["sh", "-c", _LEAVE, "leave", config])
        else:
            peer = {"peerURLs": [_peer(topology, node)]}
            answer = _ask_any(topology, [leader], lambda gateway: gateway.post(_ADD, peer))
            _start_added(topology, answer["members"], paths)
    except (*FAILURES, HarnessError) as error:
        return str(error) or type(error).__name__
    return None


def _list_members(topology: Topology) -> Sequence[Member]:
    """Return the members as etcd describes them; empty when no node answers."""
    try:
        answer = _ask_any(topology, topology.nodes, lambda gateway: gateway.post(_LIST, _NEWEST))
    except FAILURES:
        return ()
    return [*answer["members"]]


def _ids(listed: Sequence[Member]) -> Mapping[str, str]:
    """Return the member ids by name, which is empty for a member that has not started."""
    return {member.get("name", _UNSTARTED): str(member["ID"]) for member in listed}


def _start_added(topology: Topology, listed: Sequence[Member], paths: tuple[str, str]) -> None:
    """Start the nodes of the members that have no name yet."""
    config, data = paths
    nodes = {_peer(topology, node): node for node in topology.nodes}
    by_node = {nodes[member["peerURLs"][0]]: member for member in listed}
    cluster = ",".join(f"{node}={_peer(topology, node)}" for node in by_node)
    for node, member in by_node.items():
        if not member.get("name"):
            arguments = (config, cluster, data, str(member["ID"]))
            topology.host(node).run(["sh", "-c", _JOIN, "join", *arguments])


def _peer(topology: Topology, node: str) -> str:
    return f"http://{topology.addresses[node]}:{PEER_PORT}"


def _ask_any[T](topology: Topology, nodes: Any, ask: Callable[[Gateway], T]) -> T:  # noqa: ANN401
    """Ask the first reachable node. Raises: one of FAILURES when none answers."""
    failure: Exception = OSError("no node can be reached")
    for node in nodes:
        try:
            gateway = Gateway(topology.addresses[node], _LIMIT_S * topology.pace)
        except OSError as error:
            failure = error
            continue
        with closing(gateway):
            return ask(gateway)
    raise failure
