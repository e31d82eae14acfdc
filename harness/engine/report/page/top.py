"""The top of a run's page: one sentence, the checkers, and a folded table with everything else."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from splitbrain.core.run import RunResult
from splitbrain.engine.report import headline
from splitbrain.engine.report.checker_text import CheckerMark, list_checker_marks
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.run_overview import RunOverview
from splitbrain.engine.report.scene import EXPLANATION_LIMIT
from splitbrain.engine.report.subject import subject_of
from splitbrain.util.plurals import count_text

FACT_LIMIT = 100
ENDED_EARLY = "no anomaly was found, but the test did not reach its end"


@dataclass(frozen=True, slots=True, kw_only=True)
class Top:
    """The texts for the template. Control characters are escaped, but HTML is not."""

    sentence: str
    has_ended_early: bool
    """Whether the run is unknown because its test has raised an exception."""
    notes: Sequence[tuple[str, str]]
    """The few lines that a reader must not miss, each after its label."""
    checkers: Sequence[CheckerMark]
    facts: Sequence[str]
    """The caption of the table, which is visible while the table is folded."""
    table: Mapping[str, Sequence[str]]
    """The lines of each row, by its heading."""


def build_top(result: RunResult, account: Account, *, is_running: bool) -> Top:
    """Return the top of a page, in the words of the terminal's short report."""
    anomaly = subject_of(result)
    overview = RunOverview(result, account, anomaly, UNICODE)
    reasons = [UNICODE.text(text, EXPLANATION_LIMIT) for text in overview.list_reasons()]
    steps = account.script_steps
    has_raised = bool(steps) and steps[-1].has_failed and not result.interrupted
    has_ended_early = has_raised and anomaly is None and result.failure is None
    if has_ended_early:  # the steps show that exception
        where = f"test failed at {steps[-1].line}"
        reasons = [ENDED_EARLY, *(text for text in reasons if where not in text)]
    if result.failure is not None:
        reasons.insert(0, headline.failure_text(result, UNICODE))
    sentence, *other_reasons = dict.fromkeys(reasons)

    remarks = [headline.losses_text(result), *map(headline.finding_text, result.known_findings)]
    if result.interrupted and sentence != headline.INTERRUPTED:
        remarks.append(headline.INTERRUPTED)
    notes = [("note", UNICODE.text(text)) for text in remarks if text]
    if not (is_running or has_ended_early):
        notes += [("help", UNICODE.text(text)) for text in overview.list_changes()]

    table = headline.describe_run(result, UNICODE)
    facts = list(overview.list_facts(FACT_LIMIT))
    if other_reasons:
        table = {"more reasons": other_reasons, **table}
        facts.append(count_text(len(other_reasons), "more reason"))
    if "notes" in table:
        facts.append(count_text(len(table["notes"]), "note"))

    checkers = list_checker_marks(overview.verdicts, UNICODE)
    return Top(
        sentence=sentence,
        has_ended_early=has_ended_early,
        notes=notes,
        checkers=checkers,
        facts=facts,
        table=table,
    )
