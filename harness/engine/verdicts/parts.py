"""Judges one test's part of a run on a shared cluster, while that run goes on.

Two questions are asked, of different evidence:

    Has the test done harm? The checkers of data get its operations after those of earlier tests on
    the same keys. What they find is confirmed on the whole run, and is then a *suspicion*.

    Has the test checked anything? The checkers get only its own evidence. What would be unknown in
    a run of its own is a *doubt*, unless the final phase could still decide it.

Nobody knows which operations a user's checker relates, so it gets the whole run too, unless the
test has begun a new history.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from splitbrain.checkers.every_run.failing_operations import CHANGED_NOTHING
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.shared.compose import name_verdicts, unwrap_limited
from splitbrain.checkers.shared.history_resets import could_not_check, judges_data
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.rules import Rule
from splitbrain.core.script import CheckpointResult, read_transcript
from splitbrain.core.verdict import Anomaly, Checker, Status, Verdict, found_anomalies
from splitbrain.engine.controller.script.setting import PartEvidence
from splitbrain.engine.report.objectives import read_objective_results, select_worst_results
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.engine.verdicts.warnings import list_warnings
from splitbrain.user_code.calls import is_users

TRACE_LIMIT = 5_000
"""Traces can only be checked from their start. That is done after a test with faults, until they
have this many records. Beyond that it is left to the end of the run."""

Verdicts = Mapping[str, Verdict]


@dataclass
class PartJudge:
    """Judges the parts of one run, in their order."""

    checkers: Sequence[Checker]
    _trace_length: int = 0
    _is_first: bool = True

    def __post_init__(self) -> None:
        self._by_name = {
            # A part has no final phase in which operations could succeed.
            name: replace(checker, floor_after=0) if isinstance(checker, Stats) else checker
            for name, checker in name_verdicts(self.checkers).items()
            if Need.DUMPS not in checker.needs
        }

    def judge(self, part: PartEvidence) -> CheckpointResult:
        """Return a suspicion, or else what the test's row shows."""
        alone = self._run(
            [name for name, it in self._by_name.items() if Need.TRACES not in it.needs], part.own
        )
        verdicts = self._judge_in_run(part, alone)
        for _, anomaly in found_anomalies(verdicts)[:1]:
            return CheckpointResult(suspicion=f"a checker suspects {anomaly.name}")
        # Later tests cannot add requests to a block with objectives.
        if _has_unjudged_objectives(verdicts, part.own):
            return CheckpointResult(suspicion="its objectives could not be judged")

        result = _summarize(
            part.own, alone, verdicts, dict(self._find_doubts(part, alone, verdicts))
        )
        if not self._is_first:  # those about the whole run go to the first test
            old = Facts(part.own.facts).plan_warnings
            result.warnings[:] = [text for text in result.warnings if text not in old]
        self._is_first = False
        return result

    def find_anomaly(self, evidence: Evidence) -> Anomaly | None:
        """Return what the checkers of data and logs find. One that gives up counts too."""
        names = [
            name
            for name, checker in self._by_name.items()
            if (judges_data(unwrap_limited(checker)) or Need.LOGS in checker.needs)
            and not evidence.missing(checker.needs)
        ]
        verdicts = self._run(names, evidence)
        anomalies = [anomaly for _, anomaly in found_anomalies(verdicts)]
        for name, verdict in verdicts.items():
            if could_not_check(verdict):
                anomalies.append(Anomaly(name="undecided", explanation=f"{name} could not decide"))
        return next(iter(anomalies), None)

    def _judge_in_run(self, part: PartEvidence, alone: Verdicts) -> Verdicts:
        """Return the verdicts on a part that take the earlier tests into account."""
        of_data = [name for name in alone if judges_data(unwrap_limited(self._by_name[name]))]
        need_whole = {name for name in alone if _is_opaque(self._by_name[name])}
        verdicts = dict(alone)
        if part.begins_anew:
            need_whole.difference_update(
                name for name in of_data if _needs_only_history(self._by_name[name])
            )
        elif part.in_context is None:
            need_whole.update(of_data)
        elif part.has_context:
            verdicts |= self._run([it for it in of_data if it not in need_whole], part.in_context)

        need_whole.update(name for name, verdict in verdicts.items() if verdict.anomalies)
        if _has_unjudged_objectives(verdicts, part.own):
            need_whole.add("availability")
        is_trace_due = bool(part.own.faults) and self._trace_length <= TRACE_LIMIT
        for name, checker in self._by_name.items():
            if Need.TRACES in checker.needs and (is_trace_due or _is_opaque(checker)):
                need_whole.add(name)
        if not need_whole:
            return verdicts

        whole = part.read_whole({need for it in need_whole for need in self._by_name[it].needs})
        if whole.traces:
            self._trace_length = sum(len(trace.records) for trace in whole.traces.values())
        return verdicts | self._run([name for name in self._by_name if name in need_whole], whole)

    def _find_doubts(
        self, part: PartEvidence, alone: Verdicts, in_run: Verdicts
    ) -> Iterator[tuple[str, str]]:
        """Yield each checker that would make the test unknown on a cluster of its own, and why."""
        has_final_reads = Facts(part.own.facts).has_workload
        for name, verdict in alone.items():
            if verdict.status is not Status.UNKNOWN or not verdict.judges:
                continue
            if name == "recovery" and has_final_reads:
                continue  # the checkpoint has tested that by itself
            if could_not_check(verdict):
                continue  # it may only lack the earlier tests; if not, the whole run says so
            checker = self._by_name[name]
            needs_no_final_reads = checker.relies_on_final_reads is False or in_run[name].valid
            # A node that is stopped for good counts as healed only when the run ends.
            unhealed = {it.text for it in verdict.rules if it.rule == str(Rule.UNCERTAIN_HEALING)}
            # A test need not write if it reads what its fixture or an earlier test has written.
            reasons = [
                reason
                for reason in verdict.reasons
                if reason not in unhealed
                and not (reason.startswith(CHANGED_NOTHING) and part.has_context)
            ]
            if reasons and (needs_no_final_reads or not has_final_reads):
                yield name, reasons[0]

    def _run(self, names: Iterable[str], evidence: Evidence) -> dict[str, Verdict]:
        chosen = {name: self._by_name[name] for name in names}
        return dict(zip(chosen, judge_all([*chosen.values()], evidence).values(), strict=True))


def _is_opaque(checker: Checker) -> bool:
    """Return whether a checker or its model is a user's."""
    checker = unwrap_limited(checker)
    return is_users(checker) or not isinstance(getattr(checker, "model", None), str | None)


def _needs_only_history(checker: Checker) -> bool:
    return {Need.LOGS, Need.FAULTS, Need.OBSERVATIONS}.isdisjoint(checker.needs)


def _has_unjudged_objectives(verdicts: Verdicts, evidence: Evidence) -> bool:
    verdict = verdicts.get("availability")
    if verdict is None or verdict.status is not Status.UNKNOWN:
        return False
    transcript = read_transcript(evidence.facts)
    return transcript is not None and bool(transcript.blocks)


def _summarize(
    own: Evidence, alone: Verdicts, in_run: Verdicts, doubts: Mapping[str, str]
) -> CheckpointResult:
    """Return the result of a part without anomalies."""
    # An anomaly that earlier tests explain also shows that the part has tested something.
    passed = [
        name
        for name, verdict in in_run.items()
        if verdict.judges
        and verdict.valid
        and alone.get(name, verdict).status is not Status.UNKNOWN
    ]
    sound = [verdict for verdict in alone.values() if not verdict.anomalies]
    rules = {record.text: record.rule for verdict in sound for record in verdict.rules}
    guards = [text for text, rule in rules.items() if rule == str(Rule.PROBABLE_MISTAKE)]
    warnings = [text for text in dict.fromkeys(list_warnings(own, sound)) if text not in guards]
    outages_s = [impact.outage_s for impact in measure_impact(own) if impact.harm.requests]
    return CheckpointResult(
        has_history=bool(own.history),
        passed_checkers=passed,
        doubts=dict(doubts),
        warnings=warnings,
        warning_rules=[rules[text] for text in warnings if text in rules],
        guards=guards,
        faults=[life.shown_kind for life in fault_lives(own.faults) if life.took_hold],
        outage_s=max(outages_s, default=None),
        objectives=[*select_worst_results(read_objective_results(alone))],
    )
