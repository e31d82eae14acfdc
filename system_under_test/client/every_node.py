"""Queries to every node of a system: its leader, its followers, and whether it has settled."""

import contextlib
import logging
import queue
import socket
import threading
import time
from collections.abc import Callable, Mapping
from contextvars import copy_context

from splitbrain.core.host import Topology
from splitbrain.user_code.tracebacks import error_text
from splitbrain.util.polling import report_obstacle

logger = logging.getLogger(__name__)

# How long the other nodes may still take once one answer suffices.
GRACE_S = 0.25
LEADER_LIMIT_S = 2.0
"""Time limit for a leader's answer: on a busy machine the leader is the busiest node."""


def node_at(addresses: Mapping[str, str], host: str) -> str | None:
    """Return the node that has an address or a host name, as servers advertise them."""
    with contextlib.suppress(OSError):
        host = socket.gethostbyname(host)
    return next((node for node, address in addresses.items() if address == host), None)


def ask_every_node[T](
    topology: Topology,
    ask: Callable[[str], T],
    *,
    limit_s: float = 1.0,
    enough: Callable[[T], bool] | None = None,
) -> dict[str, T]:
    """Ask all nodes concurrently, and return the answers by node, in the order of the nodes.

    Nodes that fail, or do not answer within `limit_s` times the cluster's pace, are left out.
    enough: whether an answer suffices, such as that of a leader; the others then have only
        `GRACE_S` left.
    """
    answers: dict[str, T] = {}
    errors: dict[str, Exception] = {}
    ended: queue.SimpleQueue[str] = queue.SimpleQueue()

    def put(node: str) -> None:
        try:
            answers[node] = ask(node)
        except Exception as error:  # noqa: BLE001 - a node that is down can fail in any way
            logger.debug("%s does not answer: %s", node, error)
            errors[node] = error
        finally:
            ended.put(node)

    for node in topology.nodes:
        run = copy_context().run  # see `util/own_polls.py`
        threading.Thread(target=run, args=(put, node), name=f"ask-{node}", daemon=True).start()
    deadline_s = time.monotonic() + limit_s * topology.pace
    for _ in topology.nodes:
        try:
            node = ended.get(timeout=max(0.0, deadline_s - time.monotonic()))
        except queue.Empty:
            break
        if enough is not None and node in answers and enough(answers[node]):
            deadline_s = min(deadline_s, time.monotonic() + GRACE_S * topology.pace)
    # Take a copy, since late threads may still add answers and errors.
    answered = dict(answers)
    for node, error in sorted(dict(errors).items()):
        report_obstacle(f"{node}: {error_text(error)}")
    return {node: answered[node] for node in topology.nodes if node in answered}


def leading_nodes(topology: Topology, leads: Callable[[str], bool]) -> tuple[str, ...]:
    """Return the nodes for which `leads` returns True; nodes that do not answer are left out."""
    answers = ask_every_node(topology, leads, limit_s=LEADER_LIMIT_S, enough=bool)
    return tuple(node for node, is_leader in answers.items() if is_leader)


def silent(topology: Topology, answers: Mapping[str, object]) -> str | None:
    """Return which nodes did not answer, or None when all did."""
    missing = [node for node in topology.nodes if node not in answers]
    verb = "does" if len(missing) == 1 else "do"
    return f"{', '.join(missing)} {verb} not answer" if missing else None


def no_common_leader(topology: Topology, followed: Mapping[str, str | None]) -> str | None:
    """Return why the nodes do not all follow the same leader, or None when they do.

    followed: the leader that each responding node reports, possibly itself; None: no leader.
    """
    if (reason := silent(topology, followed)) is not None:
        return reason
    for node, leader in followed.items():
        if leader is None:
            return f"{node} has no leader"
    if len(set(followed.values())) > 1:
        return ", ".join(f"{node} follows {leader}" for node, leader in followed.items())
    return None
