"""Selects and formats the warnings of a run for reports.

A warning is a problem that the user should know of, whatever the verdict. The same problem may also
be the reason for the verdict, which reports print anyway. Such warnings are left out, so that
nothing is said twice. Lengths are in cells, which are the columns of a terminal.
"""

from collections.abc import Sequence

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.report.glyphs import Glyphs

BRIEF_CELLS = 220
"""The maximum length of a warning in a short report."""
FULL_CELLS = 1000
"""The maximum length of a warning in the full report and on the HTML page."""
WARNINGS_SHOWN = 3


def all_warnings(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return a line for each warning that does not repeat a reason for the verdict."""
    return [format_warning(text, glyphs) for text in _list_unrepeated_warnings(result)]


def format_warning(text: str, glyphs: Glyphs) -> str:
    """Return the whole line of a warning."""
    return f"warning: {glyphs.text(text, FULL_CELLS)}"


def brief_warnings(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return a line for each of the first few warnings, and one that counts the others."""
    warnings = ranked_warnings(result)
    lines = [f"warning: {glyphs.text(text, BRIEF_CELLS)}" for text in warnings[:WARNINGS_SHOWN]]
    if more := len(warnings) - len(lines):
        lines.append(f"warning: {more:,} more not shown; see --verbose")
    return lines


def ranked_warnings(result: RunResult) -> Sequence[str]:
    """Return the unescaped texts of the warnings, in the order in which reports show them.

    Short reports show only the first few, and one rule may give many similar warnings. So the first
    warning of each rule comes first, and all others follow.
    """
    warnings = _list_unrepeated_warnings(result)
    rule_by_text = {record.text: record.rule for record in result.rules}
    first_by_rule: dict[str, str] = {}
    for text in warnings:
        # A warning that no rule gave is a group of its own.
        first_by_rule.setdefault(rule_by_text.get(text, text), text)
    return [*dict.fromkeys([*first_by_rule.values(), *warnings])]


def _list_unrepeated_warnings(result: RunResult) -> Sequence[str]:
    """Return each warning once, except those that the reasons for the verdict already contain."""
    # Collect what reports print anyway: the first anomaly (a short report explains only one), the
    # checkers' reasons if the run is unknown, and the error that ended the run.
    reasons = [anomaly.explanation for _, anomaly in found_anomalies(result.verdicts)[:1]]
    for verdict in result.verdicts.values():
        if verdict.judges and verdict.status is result.status is Status.UNKNOWN:
            reasons += verdict.reasons
    reported_text = "\n".join([result.failure or "", *reasons])
    repeats = {text for text in result.warnings if text in reported_text}

    # If the system did not settle, a warning and a reason may introduce the same cause in different
    # words. That warning is recognised by its ending, ": <cause>".
    for _, phase in result.evidence.phases or ():
        if phase.settled is False and phase.reason and phase.reason in reported_text:
            repeats.update(text for text in result.warnings if text.endswith(f": {phase.reason}"))
    return [text for text in dict.fromkeys(result.warnings) if text not in repeats]
