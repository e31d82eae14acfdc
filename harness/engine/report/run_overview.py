"""What the top of a run's report says, before the terminal or the page lays it out."""

from collections.abc import Mapping, Sequence

from splitbrain.core.facts import Facts
from splitbrain.core.guarantee import CheckedLevel, Source
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, Verdict
from splitbrain.engine.report import headline
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.fault_text import count_shortfalls
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.next_steps import changes_to_try
from splitbrain.util.plurals import count_text

_FIRST_REASON_LIMIT = 200


class RunOverview:
    """The reason for a run's verdict, its checkers, its main facts, and what to change.

    anomaly: the anomaly that the report explains, if the run has any.
    """

    def __init__(
        self, result: RunResult, account: Account, anomaly: Anomaly | None, glyphs: Glyphs
    ) -> None:
        self._result = result
        self._account = account
        self._anomaly = anomaly
        self._glyphs = glyphs
        self._has_begun = not _ended_before_load(result)

        # A bug in the user's client makes many checkers complain. The report names the bug once,
        # and takes its other reasons from a copy of the result without those complaints.
        self.client_mistakes, self.without_mistakes = split_client_mistakes(result)

    @property
    def verdicts(self) -> Mapping[str, Verdict]:
        """The verdicts by checker; none if the run ended before there was anything to check."""
        return self._result.verdicts if self._has_begun else {}

    def list_reasons(self) -> Sequence[str]:
        """Return the sentences that explain the verdict. The caller must escape them.

        A valid or invalid run has one. A run with the verdict "unknown" may have several, or none
        if the error that ended it is explanation enough.
        """
        result = self._result
        if self._anomaly is not None:
            return [sentence(self._account, self._anomaly)]
        if result.valid:
            return [self._describe_valid_run()]

        reasons = [headline.INTERRUPTED] if result.interrupted else []
        if self.client_mistakes:
            reasons += self.client_mistakes
            reasons += headline.checker_reasons(self.without_mistakes, self._glyphs)
        elif self._has_begun:
            reasons += headline.unknown_reasons(result, self._glyphs)
        return reasons

    def _describe_valid_run(self) -> str:
        evidence = self._result.evidence
        if evidence.history is None:
            text = "no anomaly was found"
        elif not evidence.history and not Facts(evidence.facts).has_workload:
            text = "no history was checked; the logs and the daemons show no anomaly"
        else:
            text = f"no anomaly in {count_text(len(evidence.history), 'operation')}"
        level = CheckedLevel.from_facts(evidence.facts)
        return text if level is None else f"{text}; {level.text}"

    def list_facts(self, width: int) -> Sequence[str]:
        """Return short facts such as "5 embedded nodes".

        The number of operations and the consistency level are left out for a valid run, whose
        sentence in `list_reasons` already has them.

        width: the number of terminal columns to which the text of the level is shortened.
        """
        result = self._result
        history = result.evidence.history
        facts = list(headline.plan_parts(result, self._glyphs))
        if history is not None and not result.valid:
            facts.append(count_text(len(history), "operation"))
        # Faults can be counted only with evidence. A result that a worker process has sent back, as
        # in a series of runs, has none, and so has no history either.
        if result.plan is not None and self._has_begun and history is not None:
            facts.append(self._count_faults())
        facts += headline.role_texts(result, self._glyphs)

        level = CheckedLevel.from_facts(result.evidence.facts)
        if level is not None and level.source is not Source.DEFAULT and not result.valid:
            facts.append(self._glyphs.text(level.text, width))
        if self._anomaly is not None and (origin := headline.describe_origin(result)):
            facts.append(origin)
        return facts

    def _count_faults(self) -> str:
        held = sum(fault.took_hold for fault in self._account.injected)
        missed = sum(fault.missed for fault in self._account.faults)
        if not held and not missed:
            return "no faults"
        return f"{count_text(held, 'fault')} took hold{count_shortfalls(self._account.faults)}"

    def list_changes(self) -> Sequence[str]:
        """Suggest changes that may turn the verdict "unknown" into a definite one.

        The caller must escape the texts.
        """
        if self._result.status is not Status.UNKNOWN:
            return ()
        if headline.list_script_problems(self._result, self._glyphs):  # no option would help
            return ()
        return changes_to_try(self.without_mistakes, has_client_error=bool(self.client_mistakes))


def split_client_mistakes(result: RunResult) -> tuple[Sequence[str], RunResult]:
    """Return the client's errors that made a run unknown, and the result without their effects."""
    if result.status is not Status.UNKNOWN or result.plan is None:
        return (), result
    from splitbrain.engine.report.client_mistakes import apart_from, client_mistakes  # noqa: PLC0415 - slow to import

    mistakes = client_mistakes(result)
    return [mistake.text for mistake in mistakes], apart_from(mistakes, result)


def _ended_before_load(result: RunResult) -> bool:
    """Return whether a run ended before its load: missing evidence is then to be expected."""
    ended_early = result.failure is not None or result.interrupted
    has_begun = result.evidence.phase_start_ns("main") is not None
    return result.status is Status.UNKNOWN and ended_early and not has_begun


def why(result: RunResult, glyphs: Glyphs) -> str:
    """Return the first reason for a verdict that is not valid."""
    if result.failure is not None:
        return glyphs.text(result.failure, _FIRST_REASON_LIMIT)
    decisive = [
        verdict
        for verdict in result.verdicts.values()
        if verdict.judges and verdict.status is result.status
    ]
    if result.status is Status.INVALID:
        return headline.found_text(result, glyphs)
    mistakes, _ = split_client_mistakes(result)
    reasons = mistakes or [reason for verdict in decisive for reason in verdict.reasons]
    reasons = [*headline.list_script_problems(result, glyphs), *reasons]
    if result.status is Status.VALID or not reasons:
        return ""
    return glyphs.text(reasons[0], _FIRST_REASON_LIMIT)
