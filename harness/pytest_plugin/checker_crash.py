"""Shows the traceback of a checker that has crashed as pytest shows its own.

The checker's verdict has one reason for each call, the innermost first. A report would wrap these
like sentences, so they are taken out, and listed below it.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from splitbrain.core.run import RunResult
from splitbrain.report.commands import short_path
from splitbrain.report.glyphs import UNICODE

_CALL = re.compile(r"(?P<file>.+?\.py):(?P<number>\d+) in (?P<function>\S+): (?P<code>.*)")
_MOST_CALLS = 4


def split_tracebacks(result: RunResult) -> tuple[RunResult, list[str]]:
    """Return a result without the calls of crashed checkers, and the lines of those calls."""
    if result.mistake is None:
        return result, []

    verdicts = {}
    lines = []
    for name, verdict in result.verdicts.items():
        calls = [call for reason in verdict.reasons if (call := _CALL.fullmatch(reason))]
        for call in reversed(calls[:_MOST_CALLS]):
            place = f"{short_path(Path(call['file']))}:{call['number']}: in {call['function']}"
            lines += [UNICODE.text(place), UNICODE.text(f"    {call['code']}")]
        reasons = tuple(reason for reason in verdict.reasons if not _CALL.fullmatch(reason))
        verdicts[name] = replace(verdict, reasons=reasons)
    return replace(result, verdicts=verdicts), lines
