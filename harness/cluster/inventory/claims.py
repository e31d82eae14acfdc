"""Claims one of the user's own hosts for a run, so that two runs never share it.

The lock is on the host itself. It names its *owner*, and has a *lease*: a deadline that the owner
keeps extending. A *token* is a random text that identifies the owner. A host is either

- free, and can be claimed;
- in use, since the lease of another run has time left; or
- left by a dead run, whose lease is over but whose files remain. It is cleaned, and then claimed.

The agent is not installed yet at this point. So each request sends the text of `agent/host_lock.py`
to the host's Python.
"""

import functools
import getpass
import json
import logging
import os
import socket
from collections.abc import Mapping
from importlib import resources
from typing import Any

from splitbrain.cluster.agent_client import find_python
from splitbrain.cluster.inventory.preflight import Problem, summarize_problems
from splitbrain.cluster.lasting_cluster import LastingHost
from splitbrain.cluster.lease import LEASE_S
from splitbrain.cluster.ssh_cluster import clean
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

_CLAIM_LIMIT_S = 120.0


class HostInUseError(SetupError):
    """Another run holds a host."""


class InventoryHost(LastingHost):
    """A host that records files written outside the harness's own folders."""

    records_files = True
    chosen_python: str | None = None
    """The path that the inventory names, or that the checks have found."""
    python_version = ""
    """The version that the checks have found, such as "3.11"."""

    @functools.cached_property
    def python(self) -> str:
        """Path of the Python that runs the agent on this host."""
        return find_python(self, self.chosen_python)


def claim_host(
    host: InventoryHost, token: str, directory: str | None, *, after_reboot: bool
) -> None:
    """Claim a host; if a dead run has left anything there, remove that first.

    directory: where the harness may store its data; None for /var.
    after_reboot: whether this run has just rebooted the host. That erases the lock, and the run's
        own files must then not be taken for those of a dead run.

    Raises: HostInUseError.
    """
    node = host.node
    request: dict[str, Value] = {
        "command": "take",
        "owner": {
            "token": token,
            "user": getpass.getuser(),
            "host": socket.gethostname(),
            "pid": os.getpid(),
        },
        "lease_s": LEASE_S,
        "directory": directory,
        "after_reboot": after_reboot,
    }

    answer = _run_lock_script(host, request)
    is_blocked_by_dead_run = not answer["taken"] and _describe_live_owner(node, answer) is None
    if is_blocked_by_dead_run:
        logger.warning("%s", _remove_dead_run(host, answer))
        answer = _run_lock_script(host, request)
    if not answer["taken"]:
        problem = _describe_live_owner(node, answer) or Problem(
            node=node, what="another run has just taken it"
        )
        raise HostInUseError(summarize_problems([problem]))


def check_not_in_use(host: InventoryHost) -> Problem | None:
    """Return a problem if a live run holds the host; change nothing."""
    return _describe_live_owner(host.node, _run_lock_script(host, {"command": "look"}))


def clean_unless_in_use(host: InventoryHost) -> str:
    """Remove what a dead run has left on a host, and return a line for the user."""
    lock_state = _run_lock_script(host, {"command": "look"})
    in_use = _describe_live_owner(host.node, lock_state)
    if in_use is not None:
        return summarize_problems([in_use])
    if not lock_state["remains"]:
        return f"{host.node}: nothing was left behind"
    return _remove_dead_run(host, lock_state)


def _run_lock_script(host: InventoryHost, request: Mapping[str, Value]) -> dict[str, Any]:
    """Query who holds a host, or claim it, in one atomic step.

    The answer has the "owner", the seconds left of its lease ("left_s"), and any leftovers
    ("remains"). After a claim, "taken" says whether we got the host. Raises: RemoteError.
    """
    script = (resources.files("splitbrain.cluster.agent") / "host_lock.py").read_text(
        encoding="utf-8"
    )
    argv = (host.python, "-ISc", script, json.dumps(request))
    completed = host.run(argv, timeout_s=_CLAIM_LIMIT_S)
    try:
        answer: dict[str, Any] = json.loads(completed.stdout)
    except ValueError as error:
        raise RemoteError(host.node, ("claim",), reason="its answer is not JSON") from error
    return answer


def _describe_live_owner(node: str, lock_state: Mapping[str, Any]) -> Problem | None:
    """Return a problem that names the live run which holds a host; None if there is none."""
    if lock_state["left_s"] <= 0:
        return None
    owner = _describe_owner(lock_state["owner"])
    what = f"it is in use by the run of {owner}"
    advice = f"wait until that ends; if it is dead, its lease runs out within {LEASE_S} s"
    return Problem(node=node, what=what, advice=advice)


def _describe_owner(owner: Mapping[str, Any] | None) -> str:
    if owner is None:
        return "an unknown user"
    return f"{owner.get('user')} on {owner.get('host')}, process {owner.get('pid')}"


def _remove_dead_run(host: InventoryHost, lock_state: Mapping[str, Any]) -> str:
    """Remove what a dead run has left on a host, and return a line that reports it."""
    owner = lock_state["owner"]
    answer = clean(host, owner.get("token") if owner else None)

    actions = []
    if answer["undone"]:
        actions.append(f"healed {', '.join(answer['undone'])}")
    if answer["ended"]:
        actions.append(f"ended {', '.join(answer['ended'])}")
    details = f": {'; '.join(actions)}" if actions else ""
    return f"{host.node}: removed what the dead run of {_describe_owner(owner)} left{details}"
