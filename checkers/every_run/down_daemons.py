"""Judges the daemons that did not run at the end, although every fault was healed.

A fault may give a daemon a good reason to exit (see `controller/evidence/exit_reasons.py`). The run
starts such a daemon once more before it records it as down. A crashed one gets no second start.

A daemon that is down is an anomaly, except in these cases:

- A fault has damaged its files. That is only a warning.
- A fault has erased its files in a way that `survives_wipe` does not cover, or no operation ever
  succeeded. The verdict is unknown.
- Something other than the harness is responsible for restarting daemons, as on Kubernetes and on
  attached hosts. The verdict is unknown too.
"""

from collections.abc import Iterator, Sequence

from splitbrain.analysis.recovery.node_events import RESTART_MARK
from splitbrain.checkers.every_run.crash_reports import Crash
from splitbrain.checkers.every_run.crash_times import describe_crash_time, find_exit_time_ns
from splitbrain.checkers.every_run.daemon_exits import Exit, find_exits
from splitbrain.checkers.every_run.log_messages import strip_prefix
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives, find_erased_nodes, nodes_hit
from splitbrain.core.findings import FORMER_SIGNATURE
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.moves import read_failed_move
from splitbrain.core.rules import AppliedRule, Rule, recorded_rules
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid


def judge_daemons(history: History, evidence: Evidence, *, others_serve: bool = True) -> Verdict:
    """Return a verdict with an anomaly for each daemon that is down without an excuse.

    Other daemons that exited are recorded in the verdict under one of three rules:

    - `RESTARTED_DAEMON`, a warning: it was started again.
    - `ENDED_DAEMON`, a warning: it is not blamed for its exit.
    - `DOWN_DAEMON`, which makes the verdict unknown: it stays down, but may not be to blame.

    others_serve: whether the system still serves its clients. This only chooses the anomaly's name.
    """
    lives = fault_lives(evidence.faults)
    records = [*recorded_rules(evidence.notes, Rule.RESTARTED_DAEMON, Rule.ENDED_DAEMON)]
    records += _warn_of_restarts(evidence)

    accused = []
    # A daemon is blamed only if the harness controls restarts, because Kubernetes may delay one for
    # minutes. Some operation must also have succeeded, or the setup itself may be wrong.
    harness_restarts_daemons = evidence.expected is not None and evidence.expected.marks_exits
    # Without a workload, it is enough that the daemons got ready.
    has_ever_served = (history.outcome == OK_CODE).any() or not Facts(evidence.facts).has_workload
    can_accuse = harness_restarts_daemons and has_ever_served
    for record in recorded_rules(evidence.notes, Rule.DOWN_DAEMON):
        if record.node in nodes_hit(lives, Effect.DAMAGES_FILES):
            text = f"after a fault damaged its files, {record.text}"
            records.append(Rule.ENDED_DAEMON.record(text, node=record.node, daemon=record.daemon))
        elif can_accuse and record.node not in find_erased_nodes(lives):
            accused.append(record)
        else:
            records.append(record)

    name = "daemon-down" if others_serve else "no-recovery"
    anomalies = [_build_anomaly(name, record, evidence) for record in accused]
    # `figures()` is an empty verdict, which makes the run neither valid nor invalid.
    return (invalid(anomalies) if anomalies else figures()).with_rules(records)


def _warn_of_restarts(evidence: Evidence) -> Iterator[AppliedRule]:
    """Yield a warning for each daemon that was restarted automatically, as `restarts=True` asks."""
    for log in evidence.logs or ():
        if count := sum(piece.count(RESTART_MARK) for piece in log.pieces()):
            times = "once" if count == 1 else f"{count} times"
            text = f"the daemon {log.daemon} on {log.node} exited by itself {times}"
            text += ", and was restarted"
            yield Rule.RESTARTED_DAEMON.record(text, node=log.node, daemon=log.daemon)


def _build_anomaly(name: str, record: AppliedRule, evidence: Evidence) -> Anomaly:
    """Return the anomaly for a daemon that stays down, with the crash from its log if possible."""
    # The record's text ends with the daemon's last lines. They are used if no whole log exists.
    headline, _, last_lines = record.text.partition(": ")
    explanation = record.text
    crash = Crash(strip_prefix(last_lines) or "exit without output")
    details: dict[str, Value] = {"node": record.node, "daemon": record.daemon}
    for log in evidence.logs or ():
        if (log.node, log.daemon) == (record.node, record.daemon) and not log.is_cut:
            exits = find_exits(log, has_died=True)
            last_exit = exits[-1]
            time_ns = find_exit_time_ns(evidence, log.node, _find_first_alike(exits, last_exit))
            if time_ns is not None:
                details["time_ns"] = time_ns
            crash = Logs().final_crash(log, evidence) or last_exit.last_words
            when = describe_crash_time(evidence, log, last_exit.line, last_exit)
            explanation = f"{headline}{when}: {crash.description}"
    # If the node's last change of build has failed, that is why it is down.
    lives = fault_lives(evidence.faults)
    for life in [life for life in lives if record.node in life.hit(Effect.UPGRADES)][-1:]:
        if (move := read_failed_move(life)) and move.node == record.node:
            change = "rollback" if life.is_rollback else "upgrade"
            explanation = f"the {change} failed: {move.summary}: {crash.description}"

    # Accepted findings may still name the crash by the signature that an earlier release gave it.
    if crash.former_signature is not None:
        details[FORMER_SIGNATURE] = crash.former_signature
    return Anomaly(
        name=name,
        explanation=explanation,
        evidence=(details,),
        signature=crash.signature,
    )


def _find_first_alike(exits: Sequence[Exit], last_exit: Exit) -> Exit:
    """Return the first exit with the same crash as the last. It is the nearest to the cause."""
    signature = last_exit.last_words.signature
    return next(ending for ending in exits if ending.last_words.signature == signature)
