"""The user's own commands and assertions: none of them may fail.

Each command is an operation: `f` is its kind, the argument its name, and the result has its exit
status and output. Assertions arrive as observations. A *goal* is an assertion that something
happens at least once. A missed goal is no anomaly, but a run that reaches none proves nothing.

The value of an assertion has its `message` and a `result`, such as "failed", or "reached" or
"missed" for a goal. Its key is the node of the daemon that made it, or None if a command made it.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import History
from splitbrain.core.journal import Observe
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.value import Value
from splitbrain.core.verdict import GOALS, Anomaly, Status, Verdict

ANOMALY_LIMIT = 20
OUTPUT_SHOWN = 500
_DURING_FAULTS = ("_driver", "anytime")
"""Suffixes of the kinds of commands that run while faults are injected.

A command is a program of the user's that the workload `commands` runs, and its kind says when. A
*driver*, such as `parallel_driver`, puts load on the system, and `anytime` runs beside the drivers.
The other kinds run before the load (`first`) or after healing (`finally`, `eventually`).
"""


@dataclass(frozen=True)
class Assertions(HistoryChecker):
    """Checker for the exit statuses of commands, and the assertions of commands and daemons."""

    name = "assertions"
    needs = frozenset({Need.HISTORY, Need.OBSERVATIONS, Need.FAULTS})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        operations = [*history]
        faults = [life for life in fault_lives(evidence.faults) if life.took_hold]
        # Only a command that has ended has a dictionary, with its exit status, as its result.
        ended = [operation for operation in operations if isinstance(operation.result, dict)]

        # An observation is a record in the journal that a client adds beside its operations.
        assertions: list[Observe] = []
        anomalies: list[Anomaly] = []
        for index, observation in evidence.observations or ():
            if observation.f != "assertion":
                continue
            assertions.append(observation)
            if observation.value["result"] == "failed":
                anomalies.append(_describe_failed_assertion(index, observation, operations, faults))
        anomalies += _find_failed_commands(ended, faults)

        goals = _collect_goals(assertions)
        doubts = [*_doubt_commands(operations, faults), *_doubt_unreadable(assertions)]
        if goals and not any(goals.values()) and not anomalies:
            text = "no goal was reached: see in their output whether the commands reach the system"
            doubts.append(Rule.NO_GOAL_REACHED.record(text))

        missed = ", ".join(repr(name) for name, is_reached in goals.items() if not is_reached)
        return Verdict(
            status=Status.INVALID if anomalies else Status.VALID,
            anomalies=tuple(anomalies[:ANOMALY_LIMIT]),
            reasons=(f"not reached in this run: {missed}",) if missed else (),
            stats={
                "commands": len(ended),
                "assertions": len({assertion.value["message"] for assertion in assertions}),
                GOALS: goals,
            },
        ).with_rules(doubts)


def _find_failed_commands(
    ended: Sequence[Operation], faults: Sequence[FaultLife]
) -> Iterator[Anomaly]:
    """Yield an anomaly for the first failure of each command."""
    failures = [command for command in ended if _get_result(command)["status"]]
    # In reversed order, a command's first failure overwrites its later ones.
    first_failures = {command.argument: command for command in reversed(failures)}
    for command in first_failures.values():
        status = _get_result(command)["status"]
        how = f"by signal {-status}" if status < 0 else f"with status {status}"
        text = f"{command.argument} ended {how}{_describe_circumstances(command, faults)}"
        yield Anomaly(name="failed-command", explanation=text, operations=(command,))


def _collect_goals(assertions: Sequence[Observe]) -> dict[str, Value]:
    """Return, by the message of each goal, whether it was ever reached."""
    goals: dict[str, Value] = {}
    for assertion in assertions:
        value = assertion.value
        if value["result"] == "reached":
            goals[value["message"]] = True
        elif value["result"] == "missed":
            goals.setdefault(value["message"], False)
    return goals


def _doubt_unreadable(assertions: Sequence[Observe]) -> Iterator[AppliedRule]:
    for assertion in assertions:
        if assertion.value["result"] == "unreadable":
            text = f"an assertion cannot be read: {assertion.value['details']}"
            yield Rule.LOST_OBSERVATION.record(text, node=assertion.key)


def _doubt_commands(
    operations: Sequence[Operation], faults: Sequence[FaultLife]
) -> Iterator[AppliedRule]:
    """Yield the reasons why the commands have tested too little for a valid verdict."""
    # Every command must have run to its end at least once. Operations that execute no command, such
    # as `setup_complete`, have no argument, and are identified by their `f`.
    completed_names = {
        command.argument or command.f for command in operations if command.outcome is Outcome.OK
    }
    last_attempts = {command.argument or command.f: command for command in operations}
    for name, last in last_attempts.items():
        if name not in completed_names:
            is_skipped = last.argument and last.outcome is Outcome.FAIL
            how = "was skipped" if is_skipped else "never ended by itself"
            yield Rule.SKIPPED_COMMAND.record(f"{name} {how}: {last.error}")

    load_commands = [command for command in operations if command.f.endswith(_DURING_FAULTS)]
    if not load_commands:
        yield Rule.TOO_LITTLE_LOAD.record("no driver and no anytime command ran")
    elif faults and not any(
        _describe_active_faults(faults, command.start_ns, command.end_ns)
        for command in load_commands
    ):
        yield Rule.TOO_LITTLE_LOAD.record("no command ran during a fault")

    # The workload's last operation, `assertions`, collects those of the daemons.
    if not any(command.f == "assertions" for command in operations):
        text = "the run ended before its last commands, and the last assertions of daemons"
        yield Rule.SKIPPED_COMMAND.record(text)


def _describe_failed_assertion(
    index: int, assertion: Observe, operations: Sequence[Operation], faults: Sequence[FaultLife]
) -> Anomaly:
    """Return the anomaly of a failed assertion, which is at `index` in the journal."""
    value = assertion.value
    text = f"{value['message']!r} failed"
    if value["place"]:
        text += f" at {value['place']}"
    if value["details"]:
        text += f" with {value['details']}"

    # A command's assertion belongs to the last command that its client had started.
    earlier_commands = [
        command
        for command in operations
        if command.process == assertion.session and command.invoke_index < index
    ]
    if assertion.key is None and earlier_commands:
        command = earlier_commands[-1]
        text += f", in {command.argument}{_describe_circumstances(command, faults)}"
        return Anomaly(
            name="failed-assertion",
            explanation=text,
            operations=(command,),
            signature=value["message"],
        )

    # A daemon's assertion is collected with a delay: it failed up to `age_s` earlier.
    earliest_ns = assertion.time_ns - round(value.get("age_s", 0) * 1e9)
    active = _describe_active_faults(faults, earliest_ns, assertion.time_ns)
    text += f", in a daemon on {assertion.key}, during {active or 'no fault'}"
    return Anomaly(name="failed-assertion", explanation=text, signature=value["message"])


def _describe_circumstances(command: Operation, faults: Sequence[FaultLife]) -> str:
    output = (_get_result(command).get("output") or command.error or "")[-OUTPUT_SHOWN:]
    lines = " | ".join(line.strip() for line in output.splitlines() if line.strip())
    active = _describe_active_faults(faults, command.start_ns, command.end_ns)
    return f", during {active or 'no fault'}" + (f"; its output: {lines}" if lines else "")


def _describe_active_faults(faults: Sequence[FaultLife], from_ns: int, until_ns: int | None) -> str:
    """Name the faults that were active in a period. The text is empty if there were none."""
    return ", ".join(
        f"{life.id} on {' '.join(life.nodes)}" if life.nodes else life.id
        for life in faults
        if life.overlaps(from_ns, until_ns or inf)
    )


def _get_result(command: Operation) -> Mapping[str, Any]:
    return command.result if isinstance(command.result, dict) else {}
