"""Shows the traceback of a checker that has crashed as pytest shows its own.

The checker's verdict has one reason for the error, and then one for each call, the innermost first.
A report would wrap these like sentences, so they are taken out, and listed above it.
"""

import re
from dataclasses import replace
from pathlib import Path

from splitbrain.core.run import RunResult
from splitbrain.engine.report.commands import short_path
from splitbrain.engine.report.glyphs import UNICODE

_CRASH = re.compile(r"the checker crashed: (?P<error>.*?)( \([^()]*, line \d+\))?")
_CALL = re.compile(r"(?P<file>.+?\.py):(?P<number>\d+) in (?P<function>\S+): (?P<code>.*)")
_MOST_CALLS = 4
_SHORT_REASON = "the checker crashed, as shown above"


def split_tracebacks(result: RunResult) -> tuple[RunResult, list[str]]:
    """Return a result without the tracebacks of crashed checkers, and the lines of those."""
    if result.mistake is None:
        return result, []

    verdicts = dict(result.verdicts)
    rules = result.rules
    lines = []
    for name, verdict in result.verdicts.items():
        crash = _CRASH.fullmatch(verdict.reasons[0]) if verdict.reasons else None
        calls = [call for reason in verdict.reasons if (call := _CALL.fullmatch(reason))]
        if crash is None or not calls:
            continue
        for call in reversed(calls[:_MOST_CALLS]):
            place = f"{short_path(Path(call['file']))}:{call['number']}: in {call['function']}"
            lines += [UNICODE.text(place), UNICODE.text(f"    {call['code']}")]
        lines += [UNICODE.text(f"E   {crash['error']}"), ""]
        others = (reason for reason in verdict.reasons[1:] if not _CALL.fullmatch(reason))
        verdicts[name] = replace(verdict, reasons=(_SHORT_REASON, *others))

        # The rule that made the run unknown quotes the error too, and a note would repeat that.
        rules = tuple(
            replace(rule, text=_SHORT_REASON) if rule.text == crash[0] else rule for rule in rules
        )
    return replace(result, verdicts=verdicts, rules=rules), lines
