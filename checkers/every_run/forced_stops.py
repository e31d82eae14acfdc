"""Judges the daemons that a fault asked to stop, and then had to kill.

A `grace_s` is a promise, so exceeding it is the anomaly `slow-shutdown`. Without a promise, or if
another fault slowed the node down, there is only a warning. An unreachable peer is no excuse: a
shutdown that waits for one for ever is a common bug.
"""

from collections.abc import Sequence
from dataclasses import replace

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.forced_stop import ForcedStop
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, Status, Verdict

_SLOWING_EFFECTS = (
    Effect.SLOWS_DISK,
    Effect.DENIES_WRITES,
    Effect.SLOWS_PROCESS,
    Effect.PAUSES_THREADS,
)
"""A pause of the whole process is not among them, since a stop resumes the process."""


def judge_forced_stops(verdict: Verdict, faults: Sequence[FaultLife]) -> Verdict:
    """Return the verdict with an anomaly or a warning for the stops that needed SIGKILL."""
    anomalies = []
    stops_by_remark: dict[tuple[str, str], list[ForcedStop]] = {}
    for fault in faults:
        for stop in fault.forced_stops:
            excuse = _find_excuse(stop, faults)
            if excuse is None:
                anomalies.append(_make_anomaly(stop, fault))
            else:
                remark = f"after {stop.grace_s:g} s{excuse}"
                stops_by_remark.setdefault((stop.daemon, remark), []).append(stop)

    for (daemon, remark), stops in stops_by_remark.items():
        nodes = ", ".join(sorted({stop.node for stop in stops}))
        text = f"stopping the daemon {daemon} on {nodes} needed SIGKILL {remark}"
        verdict = Rule.FORCED_STOP.apply(verdict, text)

    if not anomalies:
        return verdict
    return replace(verdict, status=Status.INVALID, anomalies=tuple(anomalies), judges=True)


def _find_excuse(stop: ForcedStop, faults: Sequence[FaultLife]) -> str | None:
    """Return the end of the warning about a stop, or None if the daemon is to blame."""
    for fault in faults:
        slows_node = stop.node in fault.hit(*_SLOWING_EFFECTS)
        if slows_node and fault.overlaps(stop.signalled_ns, stop.killed_ns):
            return f", during a {fault.kind} fault"
    if not stop.is_declared:
        return ": if it needs longer, set `grace_s`"
    return None


def _make_anomaly(stop: ForcedStop, fault: FaultLife) -> Anomaly:
    return Anomaly(
        name="slow-shutdown",
        explanation=(
            f"the daemon {stop.daemon} on {stop.node} did not end within its grace period of "
            f"{stop.grace_s:g} s, so {fault.id} needed SIGKILL"
        ),
        evidence=({"node": stop.node, "fault": fault.id, "time_ns": stop.killed_ns},),
    )
