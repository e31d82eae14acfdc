"""What a report tells its reader to do next: commands, and for an unknown run what to change."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.run import MatchedFinding, RunResult
from splitbrain.core.verdict import Anomaly, Failure, found_anomalies
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.store.needs_file import NEEDS
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.user_code import client_exceptions

_OVERLOADED = "repeat the run on an idle machine, or with lower --nodes and --rate"
_INCOMPLETE = "repeat the run, since its evidence is incomplete"
_UNFINISHED = "repeat the run, and let it finish"
_CHANGES: Mapping[Rule, str] = {
    Rule.FAILED_PLUGIN: "fix the error in your code",
    Rule.UNFIT_CLIENT: "fix the client, or choose the --workload that it was written for",
    Rule.NEVER_STARTED: "read the daemon's output in logs/, and check how it is started",
    Rule.FAILING_OPERATION: "run with --nemesis none until every kind of operation succeeds",
    Rule.OVERLOAD: _OVERLOADED,
    Rule.OVERLOAD_IN_TIMING: _OVERLOADED,
    Rule.OVERLOAD_IN_RECOVERY: _OVERLOADED,
    Rule.OVERLOAD_IN_SETTLING: _OVERLOADED,
    Rule.UNCERTAIN_HEALING: "run `splitbrain cleanup`, and repeat the run",
    Rule.LEFTOVER_DATA: "remove the old data, and repeat the run",
    Rule.DISTURBED_DAEMONS: "repeat the run without the kind of fault that disturbed the daemons",
    Rule.DOWN_DAEMON: "read in logs/ why the daemon stays down",
    Rule.BYPASSED_FAULT: "see `splitbrain manual faults` on faults that the system escapes",
    Rule.UNFINISHED_SCHEDULE: "raise --time-limit, so that the whole schedule fits into the load",
    Rule.UNFINISHED_UPGRADE: "read in logs/ what the nodes did after the last step",
    Rule.UNPROVED_BUILD: "use the home and options in `daemons` or `install`, or define `version`",
    Rule.MISSED_SCHEDULE: "correct the start or the target of the first fault that was missed",
    Rule.MISSED_FAULTS: "raise --time-limit, or remove from --nemesis what cannot take hold",
    Rule.UNMET_FAULTS: "add a fault that hits what the system uses, or give it work meanwhile",
    Rule.TOO_LITTLE_LOAD: "raise --time-limit or --rate, so that more operations succeed",
    Rule.TOO_FEW_SAMPLES: "raise --time-limit or --rate, so that more requests are measured",
    Rule.UNREAD_WRITES: "let the workload read the keys that it writes",
    Rule.UNFINISHED_READS: "use fewer keys, or raise --concurrency",
    Rule.UNREAD_SERVER: "let the load balancer send new connections to every server",
    Rule.SHORTENED_WAIT: "replay the run, which then waits for the whole settle_limit_s",
    Rule.UNPROVED_OUTAGE: "raise --time-limit or --rate, to see whether the outage lasts",
    Rule.UNTESTED_RECOVERY: "heal the last fault, and then record reads until one succeeds",
    Rule.STILL_DRAINING: "lower --rate, or raise the system's recovery_bound_s",
    Rule.SKIPPED_COMMAND: "raise --time-limit, so that every command runs to its end",
    Rule.NO_GOAL_REACHED: "raise --time-limit, or check that the goals can be reached",
    Rule.NOT_PROMISED: "choose another --workload, or name the checker with --checker",
    Rule.FOREIGN_CHECKER: "name your checker: `splitbrain check RUN --checker FILE.py:NAME`",
    Rule.NOTHING_CHECKED: "add a checker that gives a verdict, with --checker",
    Rule.MISSING_EVIDENCE: _INCOMPLETE,
    Rule.INCOMPLETE_RUN: _INCOMPLETE,
    Rule.LOST_OBSERVATION: _INCOMPLETE,
    Rule.LOST_LOG: "check the paths in the daemon's `logs`, and repeat the run",
    Rule.ENDED_EARLY: _UNFINISHED,
}
"""Advice for each rule that can make a run unknown. Only the first few that apply are shown, so the
rules for causes are listed before those for their consequences."""
CHANGES_SHOWN = 2
_LIMIT_REACHED = re.compile(r"the (time|memory) limit of .* ran out")
_LOG_BYTES_SEARCHED = 1 << 22


def changes_to_try(result: RunResult, *, has_client_error: bool = False) -> Sequence[str]:
    """Return what the user could change so that an unknown run gets a verdict.

    No advice by rule is given for a run that ended with an error, whose message has its own, or for
    a history file, which cannot be run again.

    has_client_error: the report gives an error of the client as its reason.
    """
    changes = [_for_client_error(result)] if has_client_error else []
    if result.failure is not None or result.plan is None:
        return changes
    if result.interrupted:
        return changes or [_UNFINISHED]
    applied = {record.rule for record in result.rules}
    if applied & {str(Rule.UNFINISHED_SCHEDULE), str(Rule.MISSED_SCHEDULE)}:
        applied.discard(str(Rule.MISSED_FAULTS))  # its advice is for random faults
    changes += dict.fromkeys(_for_rule(rule, result) for rule in _CHANGES if str(rule) in applied)
    if not changes:
        own_reasons = (str(Rule.NOT_CHECKED), str(Rule.UNDECIDED))
        records = [record for record in result.rules if record.rule in own_reasons]
        changes += dict.fromkeys(_for_checker(record, result) for record in records)
    return changes[:CHANGES_SHOWN]


def _for_checker(record: AppliedRule, result: RunResult) -> str:
    """Return the advice for a checker that has not decided, for a reason that no rule has."""
    if _LIMIT_REACHED.search(record.text):
        limits = ("--time-limit", 600, "--memory-limit", 8192)
        return f"give the checker more: {command_line('check', short_path(result.path), *limits)}"
    if record.rule == str(Rule.NOT_CHECKED):
        return "choose a checker that fits this system, its operations and the cluster"

    name = str(record.checker).partition("#")[0]
    return f"see what {name} needs: in `splitbrain manual checkers/{name}`, or in your own code"


def _for_client_error(result: RunResult) -> str:
    file = result.path / client_exceptions.FILE
    # The client raised exceptions. The system may have caused them, so do not blame the client.
    if file.is_file():
        return f"fix this error first; the client's tracebacks are in {short_path(file)}"
    return "fix this error in the client, and repeat the run"


def _for_rule(rule: Rule, result: RunResult) -> str:
    """Return the advice for a rule, adapted if the usual one does not fit this run."""
    if rule is Rule.UNPROVED_OUTAGE and (change := _for_doubt(result)):
        return change
    # A plan with a script comes from a test, whose steps decide how long the run lasts.
    if result.plan is not None and result.plan.script and "--time-limit" in _CHANGES[rule]:
        return "let the test send more operations, or keep the load and wait for some of its own"
    if rule is Rule.FAILING_OPERATION and not result.evidence.faults:
        return "find out why the operation fails: read logs/, or see each reply with --debug"
    if rule is Rule.FAILED_PLUGIN and _has_logged_traceback(result):
        return f"{_CHANGES[rule]}; run.log has its traceback"
    if rule is Rule.TOO_LITTLE_LOAD and result.plan is not None and result.plan.schedule_is_written:
        return "raise --rate or the duration_s of the faults, so that more operations succeed"
    return _CHANGES[rule]


def _for_doubt(result: RunResult) -> str | None:
    """Return the advice for an outage that a longer or faster load would leave unproved."""
    from splitbrain.analysis.recovery import doubts  # noqa: PLC0415 - slow

    if any(phase.settled is False for _, phase in result.evidence.phases or ()):
        return "read in logs/ why the system does not settle, or raise its settle_limit_s"
    changes = {
        doubts.DRIFT: "repeat the run without faults, to see whether the refusals come anyway",
        doubts.AFTER_LOAD: "raise the system's quota or rate limit, or let the client wait",
        doubts.NO_BASELINE: "start the first fault later, so that more operations come before it",
        doubts.TEST_ENDED: "let the test go on recording calls until they succeed",
    }
    texts = [record.text for record in result.rules]
    return next((changes[doubt] for doubt in changes for text in texts if doubt in text), None)


def _has_logged_traceback(result: RunResult) -> bool:
    """Return whether run.log has a traceback for the failure of a plug-in.

    It has none if the plug-in only returned a wrong value, or failed in a later `splitbrain check`.
    """
    log = RunDirectory(result.path).log_path
    if result.check_options or not log.is_file():
        return False
    try:
        with log.open("rb") as file:
            return b"Traceback (most recent call last)" in file.read(_LOG_BYTES_SEARCHED)
    except OSError:
        return False


def next_commands(result: RunResult, anomaly: Anomaly | None, glyphs: Glyphs) -> dict[str, str]:
    """Return how to open the HTML report ("page"), and what to type after an anomaly ("next").

    If `splitbrain check` judged a stored run with extra options, the result may differ from the
    stored verdict. The HTML report and `shrink` both use the stored verdict, so neither is offered.
    """
    path = short_path(result.path)
    options = result.check_options
    is_run_as_stored = result.plan is not None and not options
    commands = {}
    if is_run_as_stored and (path / PAGE).is_file():
        commands["page"] = glyphs.text(str(path / PAGE))
    elif is_run_as_stored or (path.is_file() and not options):
        commands["page"] = command_line("show", "--html", path, glyphs=glyphs)
    if anomaly is None:
        return commands

    if is_run_as_stored:
        if words := _choose_next_command(result, anomaly, path):
            commands["next"] = command_line(*words, glyphs=glyphs)
    elif path.exists() and not result.minimal:
        commands["next"] = command_line("check", path, *options, "--minimize", glyphs=glyphs)
    return commands


def _choose_next_command(
    result: RunResult, anomaly: Anomaly, path: Path
) -> Sequence[object] | None:
    """Return the words of the command to type after a stored run with an anomaly, if any."""
    is_shrunk = (path / NEEDS).is_file()
    if is_shrunk:
        return ["new", "test", path]

    # A known finding needs no shrinking. Its remedy is the arguments that fix or avoid it.
    if finding := _find_known_finding(result, anomaly):
        return ["run", "--replay", path, *finding.remedy] if finding.remedy else None
    return ["shrink", path, *_make_anomaly_option(result, anomaly)]


def _find_known_finding(result: RunResult, anomaly: Anomaly) -> MatchedFinding | None:
    for finding in result.known_findings:
        if any(Failure.parse(text).anomaly == anomaly.name for text in finding.failures):
            return finding
    return None


def _make_anomaly_option(result: RunResult, anomaly: Anomaly) -> Sequence[str]:
    """Return `--anomaly NAME` if `shrink` might otherwise preserve a different anomaly.

    That can happen if the run has several kinds of anomalies and a planted bug, which is one that
    was enabled on purpose. By default `shrink` preserves the anomaly that this bug should cause.
    """
    has_others = any(item.name != anomaly.name for _, item in found_anomalies(result.verdicts))
    return ("--anomaly", anomaly.name) if has_others and result.plan and result.plan.bug else ()
