"""Says what a step of a test did to the cluster, instead of naming its fault by an id."""

from collections.abc import Collection
from math import inf

from splitbrain.core.effects import Effect
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.script import TakenStep
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.fault_effect import (
    daemon_of,
    fault_name,
    healing_text,
    hit_text,
    nodes_text,
)


def describe_step(account: Account, step: TakenStep, injected_here: Collection[str]) -> str:
    """Return the result of a step; nothing if there is nothing to tell.

    injected_here: the ids of the faults that the same line of the test has just injected.
    """
    # The answers to steps for faults begin with the id, as in "kill-1 hit n2".
    fault_id, _, rest = step.text.partition(" ")
    fault = account.faults_by_id.get(fault_id)
    if fault is None or step.has_failed:  # the test got the text of a failure as an exception
        return step.text
    if fault.kind == "message" and rest.startswith("was armed"):
        return f"{fault.shape} was armed for the message {fault.params.get('at')}"
    if rest.startswith("hit ") or (fault.struck_message and rest == "had struck"):
        return hit_text(fault, account.leaders_at(fault.earliest_ns), (), account.roles)
    if rest == "was healed":
        return _describe_healing(account, fault, step, is_at_once=fault.id in injected_here)
    return f"{fault_name(fault)} {rest}"


def _describe_healing(
    account: Account, fault: FaultLife, step: TakenStep, *, is_at_once: bool
) -> str:
    if not fault.took_hold or fault.is_rolling:
        return ""
    if ended := fault.hit(Effect.ENDS_PROCESS):
        started = {node for node in ended if not _is_held_down(account, node, fault, step.end_ns)}
        daemon = f"{name} on " if (name := daemon_of(fault)) else ""
        return f"{daemon}{nodes_text(started)} started again" if started else ""
    # Healing does not repair files or bring a message back, and a signal that the daemon has
    # survived leaves nothing.
    leaves_nothing = Effect.DAMAGES_FILES in fault.effects or (
        fault.kind == "signal" and is_at_once
    )
    return "" if leaves_nothing or fault.struck_message else healing_text(fault)


def is_for_good(account: Account, fault: FaultLife) -> bool:
    """Return whether the test kept the daemons down that a fault had ended."""
    healing_ns = fault.healing_ns or 0
    return any(
        fault.at_ns <= other.at_ns <= healing_ns < (other.healing_ns or inf)
        for node in fault.hit(Effect.ENDS_PROCESS)
        for other in account.crashes.get(node, ())
        if other.kind == KEPT_DOWN and other is not fault
    )


def _is_held_down(account: Account, node: str, healed: FaultLife, time_ns: int) -> bool:
    """Return whether something else than a healed fault still keeps its daemons down."""
    return any(
        other is not healed
        and (other.kind == KEPT_DOWN or Effect.HOLDS_DOWN in other.effects)
        and daemon_of(other) in (None, daemon_of(healed))
        and other.window is not None
        and other.window.overlaps(time_ns, time_ns)
        for other in account.crashes.get(node, ())
    )
