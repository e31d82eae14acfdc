"""Writes the scenario that brings one situation about.

A state such as "just elected" lasts for moments, at a time that nobody knows beforehand. So a
scenario waits for what the system does: a fault takes hold, another node serves, so many writes
succeed. Only the short pauses between these events are random. Their distribution is
log-uniform, since the window of a bug may be ten milliseconds or a second long.

For example, the situation "crash the leader in the state `ELECTED`" becomes: make the leader fail,
wait until a new one has taken a write, and crash that one.

A `StepWriter` holds the situation and the kind of fault to use, and collects the steps. Faults that
are left are healed when the scenario ends. Chains of failovers are written by `chain_writer.py`.
"""

from collections.abc import Callable, Mapping

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import AwaitFault, CheckService, CompareReplicas, Scenario, Sleep
from splitbrain.core.value import Value
from splitbrain.search.planner import (
    overlap_steps,
    recovery_steps,
    role_steps,
    series_steps,
    single_fault_steps,
)
from splitbrain.search.planner.fault_kinds import FaultKind
from splitbrain.search.planner.situations import State
from splitbrain.search.planner.step_writer import StepWriter

_STEPS_BY_STATE: Mapping[State, Callable[[StepWriter, FaultKind, str], None]] = {
    State.SERVING: single_fault_steps.hit_while_serving,
    State.PARTIAL: single_fault_steps.deliver_partly,
    State.ELECTED: recovery_steps.hit_after_election,
    State.ELECTION: recovery_steps.hit_during_election,
    State.LAGGING: recovery_steps.hit_while_follower_lags,
    State.CATCHING_UP: recovery_steps.hit_during_catch_up,
    State.FAR_BEHIND: recovery_steps.leave_far_behind,
    State.STARTING: recovery_steps.hit_during_start,
    State.REPEATED: series_steps.crash_repeatedly,
    State.SURVEY: series_steps.survey,
    State.NEEDED: series_steps.hit_each_in_turn,
    State.OVERLAPPING: overlap_steps.overlap_faults,
    State.BESIDE: overlap_steps.hit_beside_other_fault,
    State.IDLE: overlap_steps.hit_when_idle,
    State.ROLE_AWAY: role_steps.hit_while_role_away,
    State.ROLE_CUT: role_steps.cut_from_role,
    State.ROLE_CHANGED: role_steps.hit_after_role_change,
}
"""For each state that the system can be in when the fault comes, the function that appends the
steps. It gets the writer, the kind of fault, and whom to hit, such as "leader"."""
WITH_OLD_STATE = (State.LAGGING, State.CATCHING_UP, State.OVERLAPPING)
"""The states that can leave a node with outdated data. Half of their scenarios end by comparing the
replicas, before later writes can overwrite a difference. That is left out under a *heavy* load, in
which clients send at the cluster's full rate."""


def write_scenario(writer: StepWriter) -> Scenario:
    """Return the scenario of a situation whose state is in `_STEPS_BY_STATE`."""
    situation = writer.situation
    add_steps = _STEPS_BY_STATE[situation.state]
    add_steps(writer, writer.kind, situation.who)
    if situation.state in WITH_OLD_STATE and not writer.is_heavy and writer.has_chance(1, out_of=2):
        writer.steps.append(CompareReplicas())

    # Without a failover nobody was elected, so the run must not count this situation as reached.
    needs_failover = situation.state is State.ELECTED
    return Scenario(situation.name, (*writer.steps,), needs_failover=needs_failover)


def write_outage(writer: StepWriter) -> Scenario:
    """Return a scenario in which a fault with its default parameters takes a node out."""
    role_steps.take_node_out(writer, writer.kind, writer.situation.who)
    return Scenario(writer.situation.name, (*writer.steps,))


def write_throughout(
    writer: StepWriter, params: Mapping[str, Value], alone_s: float = 0.0
) -> Scenario:
    """Return a scenario whose fault hits all nodes, and stays for the whole load.

    alone_s: for how long the next scenario is delayed, so that this is the only fault.
    """
    fault = writer.begin_fault(writer.kind, restrict_to_role(writer.kind.role, "all"), params)
    writer.steps.append(AwaitFault(fault, writer.get_injection_timeout_s(writer.kind)))
    if alone_s:
        writer.steps.append(Sleep(round(alone_s, 3)))
    return Scenario(writer.situation.name, (*writer.steps,), when="throughout")


def write_last(writer: StepWriter, target: Value) -> Scenario:
    """Return a scenario whose fault is injected when the load reaches its time limit."""
    writer.steps.append(CheckService())  # a crash cures most stuck states, and would hide them
    writer.inject_and_wait(writer.kind, writer.situation.who, target)
    return Scenario(writer.situation.name, (*writer.steps,), when="last")
