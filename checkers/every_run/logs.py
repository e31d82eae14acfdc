"""Logs: panics, crashes and sanitizer reports in the logs of daemons.

Finding nothing proves nothing, since a daemon may crash silently. So the checker affects the result
only if it matches something, or if there were no logs.

Each log is searched for the built-in `PATTERNS`, and for the system's own fatal messages, which are
called *alarming*. A matching line begins a *report*, which is one of three things:

- A crash, which is an anomaly. The daemon exits right after it, or it is of a type that always
  counts, such as a failed assertion. If something other than splitbrain restarts the daemons, their
  exits do not show in the log. Every stack trace of the main thread then counts as a crash too.
- A stack trace that the daemon *survived*, which is a warning.
- *Excused*, because the system declares the line as ordinary, or because a fault explains it.

Any fault explains a survived network error, and `corruption` on the daemon's node explains a
survived error about damaged files. A `disk` fault there explains a disk error, and even an exit or
abort after it. Nothing explains a *defect*: a signal such as SIGSEGV.

A log goes through these steps:

1. `search_log` finds the matching lines, each as a `Hit`.
2. `LogScan` reads the report at each hit, and either excuses it or makes it a `LogMatch`.
3. `join_by_crash` and `join_by_exit` merge the matches that are about the same crash.
4. `join_across_logs` merges them with those in the daemon's other logs.
5. `group_repetitions` collects those of each crash, and `Logs.check` builds the verdict.
"""

from collections.abc import Mapping, Sequence

from splitbrain.checkers.every_run.crash_reports import Crash
from splitbrain.checkers.every_run.daemon_exits import describe_unnoticed_exits
from splitbrain.checkers.every_run.daemon_logs import join_across_logs
from splitbrain.checkers.every_run.damage_reports import find_damage_in_log, record_damage
from splitbrain.checkers.every_run.exit_reports import LogMatch
from splitbrain.checkers.every_run.expected_exits import blank_expected_exits
from splitbrain.checkers.every_run.log_excuses import list_injected_errors
from splitbrain.checkers.every_run.log_patterns import (
    PATTERNS,
    LogPatterns,
    compile_pattern,
)
from splitbrain.checkers.every_run.log_report import quote_line
from splitbrain.checkers.every_run.log_scan import LogScan
from splitbrain.checkers.every_run.log_tally import (
    build_anomalies,
    describe_survived_traces,
    group_repetitions,
)
from splitbrain.core.evidence import Evidence, Log, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import FAIL_CODE
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Status, Verdict, unknown


class Logs(Checker):
    r"""Checker for crashes in the daemons' logs. Errors that a fault explains are ignored.

    patterns: regular expressions that replace the built-in ones.
    alarming: additional regular expressions.
    ordinary: lines that match one of these are ignored. One that contains \n is searched in the
        next five lines too.

    Raises: UsageError for an invalid expression, or one that only backtracking could match.
    """

    name = "logs"
    relies_on_final_reads = False
    needs = frozenset({Need.LOGS})

    def __init__(
        self,
        patterns: Sequence[str] | None = None,
        alarming: Sequence[str] = (),
        ordinary: Sequence[str] = (),
    ) -> None:
        self._parameters: dict[str, Value] = {
            "patterns": None if patterns is None else list(patterns)
        }
        if alarming:
            self._parameters["alarming"] = list(alarming)
        if ordinary:
            self._parameters["ordinary"] = list(ordinary)

        wanted = [*(PATTERNS if patterns is None else patterns), *alarming]
        self._patterns = LogPatterns(
            searched=[compile_pattern(text) for text in wanted],
            alarming=frozenset(alarming),
            ordinary=[compile_pattern(text) for text in ordinary],
        )

    def parameters(self) -> Mapping[str, Value]:
        return self._parameters

    def check(self, evidence: Evidence) -> Verdict:
        logs = [*map(blank_expected_exits, evidence.logs or ())]
        if not logs:
            return unknown("no log of any daemon was collected")
        lives = fault_lives(evidence.faults)

        all_matches: list[LogMatch] = []
        excuses: list[AppliedRule] = []
        for log in logs:
            scan = LogScan(log, evidence, self._patterns, list_injected_errors(log, lives))
            matches = scan.find_matches()
            excuses += scan.excuser.excuses.values()
            all_matches += matches
            if self._parameters["patterns"] is None:  # else the user has replaced the built-in ones
                all_matches += scan.find_silent_crashes(matches)

        groups = group_repetitions(join_across_logs(all_matches, evidence, self._patterns.alarming))
        anomalies = build_anomalies(groups, evidence)
        verdict = Verdict(
            status=Status.INVALID if anomalies else Status.VALID,
            anomalies=tuple(anomalies),
            reasons=tuple(
                f"the log of {log.daemon} on {log.node} was cut: its end was not read"
                for log in logs
                if log.is_cut
            ),
            stats={
                "logs": len(logs),
                "characters": sum(len(piece) for log in logs for piece in log.pieces()),
                "matches": sum(map(len, groups)),
            },
            # Logs without a crash prove nothing, so they must not make a run valid, unless
            # it has no workload. Its report says that no history was checked.
            judges=bool(anomalies) or not Facts(evidence.facts).has_workload,
        )
        if anomalies and _never_started(evidence):
            # The system may just be set up wrongly, so its crashes do not count as anomalies.
            why = f"the system never started: {anomalies[0].explanation}"
            return Rule.NEVER_STARTED.withdraw(verdict, why)

        # For the daemons without a crash, also mention damaged data and exits. The last two rules
        # only warn, and do nothing if they get no text.
        crashed = {
            (match.log.node, match.log.daemon) for match in all_matches if not match.is_survived
        }
        uncrashed = [log for log in logs if (log.node, log.daemon) not in crashed]
        verdict = verdict.with_rules([*excuses, *self._record_damage(uncrashed, lives)])
        unnoticed_exits = describe_unnoticed_exits(uncrashed, evidence)
        verdict = Rule.RESTARTED_DAEMON.apply(verdict, *unnoticed_exits)
        return Rule.SURVIVED_TRACE.apply(verdict, *describe_survived_traces(groups, evidence))

    def _record_damage(self, logs: Sequence[Log], lives: Sequence[FaultLife]) -> list[AppliedRule]:
        """Return the first report of damaged data that a fault explains, and the first other."""
        first_by_rule: dict[Rule, AppliedRule] = {}
        for log in logs:
            for rule, number, line in find_damage_in_log(log, lives):
                if rule not in first_by_rule and not self._patterns.is_ordinary([line]):
                    first_by_rule[rule] = record_damage(rule, quote_line(log, number, line))
        return [*first_by_rule.values()]

    def final_crash(self, log: Log, evidence: Evidence) -> Crash | None:
        """Return the crash that ended a daemon for the last time, even if a fault explains it."""
        matches = LogScan(log, evidence, self._patterns, injected_errors=()).find_matches()
        return next((match.crash for match in matches if match.led_to_final_exit), None)


def _never_started(evidence: Evidence) -> bool:
    """Return whether the run tried to start the system, but the system never served a client.

    Either the run got to the phase `install` but not to the next one, `setup`, or every operation
    was refused.
    """
    phases = {phase.name for _, phase in evidence.phases or ()}
    history = evidence.history
    if "install" not in phases:
        return False
    are_all_refused = (
        history is not None and len(history) > 0 and (history.outcome == FAIL_CODE).all()
    )
    return "setup" not in phases or bool(are_all_refused)
