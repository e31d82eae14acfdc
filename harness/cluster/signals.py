"""Signals one process of a daemon, and watches for a while what that does to it.

A signal may stop the process, end it, or only tell it something. Which of these happens is up to
the program, so it is observed. `agent/faults/signals.py` is the node's side.
"""

import time
from collections.abc import Callable, Mapping
from typing import Any

from splitbrain.cluster.agent_client import AgentHost, ask
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import SignalOutcome
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

_POLL_S = 0.05
_BRIEF_S = 0.5
"""How long a process is watched after a signal that usually does not end it."""
_ENDING = frozenset({"SIGTERM", "SIGINT", "SIGQUIT", "SIGKILL", "SIGABRT", "SIGSEGV", "SIGSTOP"})
"""The signals that usually end or stop a process, which is then watched for its grace period."""


def send_signal(
    host: AgentHost,
    specs: Mapping[str, DaemonSpec],
    request: Mapping[str, Value],
    *,
    default_grace_s: float,
    mark_log: Callable[[str, str], None],
) -> dict[str, Value]:
    """Send a signal, and return the proof: the "daemon", "process", "pid" and "outcome".

    specs: the daemons among whose processes to look.
    request: the "signal", the "process" and "grace_s" of the fault, and the cluster's "pace".
    mark_log: appends a line to the log of a daemon.
    """
    found = ask(host, "signal-find", {"daemons": [*specs], "process": request["process"]})
    daemon = found["daemon"]
    target = {**found, "signal": request["signal"]}
    usual_s = (
        (specs[daemon].grace_s or default_grace_s) if target["signal"] in _ENDING else _BRIEF_S
    )
    limit_s: Any = request["grace_s"] or usual_s
    pace: Any = request["pace"]

    mark_log(daemon, ACTION_MARK)
    target |= ask(host, "signal-send", target)
    has_ended = False
    try:
        state = _observe(
            host, target, limit_s * pace, lambda it: it["is_stopped"] or not it["is_alive"]
        )
        if not state["is_alive"]:  # the daemon's other processes may follow it
            state = _observe(host, target, _BRIEF_S * pace, lambda it: not it["others"])
        outcome = _name_outcome(state)
        has_ended = outcome in (SignalOutcome.DAEMON_ENDED, SignalOutcome.FIRST_ENDED)
    finally:
        ask(host, "signal-finish", {"daemon": daemon, "has_ended": has_ended})

    if not state["is_alive"]:
        mark_log(daemon, EXPECTED_EXIT_MARK)
    elif target["signal"] in ("SIGKILL", "SIGSTOP") and not state["is_stopped"]:
        raise HarnessError(f"{found['name']} on {host.node} still runs after {target['signal']}")
    return {
        "daemon": daemon,
        "process": found["name"],
        "pid": found["pid"],
        "outcome": str(outcome),
    }


def _observe(
    host: AgentHost, target: dict[str, Any], limit_s: float, is_final: Callable[[Any], bool]
) -> dict[str, Any]:
    deadline_s = time.monotonic() + limit_s
    while True:
        state = ask(host, "signal-observe", target)
        if is_final(state) or time.monotonic() > deadline_s:
            return state
        time.sleep(_POLL_S)


def _name_outcome(state: Mapping[str, Any]) -> SignalOutcome:
    if state["is_stopped"]:
        return SignalOutcome.STOPPED if state["others"] else SignalOutcome.DAEMON_STOPPED
    if state["is_alive"]:
        return SignalOutcome.WENT_ON
    if not state["others"]:
        return SignalOutcome.DAEMON_ENDED
    return SignalOutcome.FIRST_ENDED if state["has_first_ended"] else SignalOutcome.CHILD_ENDED
