"""Warns about entries of the file of accepted findings that do not do what their author expects.

These are no errors: the file may have entries for other systems, and anomalies of users' checkers.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from difflib import get_close_matches
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.findings import Symptom
from splitbrain.core.verdict import Failure
from splitbrain.engine.findings.accepted import AcceptedFinding
from splitbrain.engine.findings.matching import has_frames

_TYPO_SIMILARITY = 0.8
"""The least similarity of a typo: one wrong letter in five. Equal names have a similarity of 1."""
_CYCLE_ORDER = re.compile(r"-(?:process|realtime)$")


def describe_likely_mistakes(findings: Sequence[AcceptedFinding], system: str) -> Iterator[str]:
    """Yield a line for each likely mistake in the entries, for a hunt of a system."""
    for finding in findings:
        if finding.is_about(system):
            problems = [*_misspelt_anomalies(finding), *describe_vague_signatures(finding)]
        else:
            problems = [*_misspelt_system(finding.system, system)]
        yield from (f"the accepted finding {finding.name} {problem}" for problem in problems)


def describe_vague_signatures(finding: AcceptedFinding) -> Iterator[str]:
    """Yield which other crashes an entry accepts, because a signature has no frames."""
    if any(Symptom(*Failure.parse(text)).is_outage for text in finding.anomalies):
        for signature in finding.signatures:
            if not has_frames(signature):
                yield (
                    f"also accepts other bugs that end with {signature!r}, since this signature "
                    "has no frames: let the daemon print its stack, and accept the finding again"
                )


def _misspelt_anomalies(finding: AcceptedFinding) -> Iterator[str]:
    for checker, anomaly in map(Failure.parse, finding.anomalies):
        is_known = _CYCLE_ORDER.sub("", anomaly) in ANOMALIES
        if is_known or not catalog.is_builtin("checker", checker):
            continue
        if meant := _nearest(anomaly, ANOMALIES):
            yield f"names the unknown anomaly {anomaly!r}: did you mean {meant!r}?"


def _misspelt_system(named: str, hunted: str) -> Iterator[str]:
    """Yield a problem unless the entry seems to be about another system that exists."""
    systems = catalog.names("system")
    hunted_name = Path(hunted).name
    file = Path(named).name.partition(":")[0]
    is_other_file = file != hunted_name.partition(":")[0] and any(
        (folder / file).exists() for folder in (Path(), Path(hunted).parent)
    )
    if named in systems or is_other_file:
        return
    if meant := _nearest(Path(named).name, {hunted_name, hunted_name.partition(":")[0], *systems}):
        yield f"is ignored, since its system is {named!r}: did you mean {meant!r}?"
    elif "." not in file and ":" not in named:
        yield f"is ignored, since there is no system {named!r}"


def _nearest(name: str, names: Collection[str]) -> str | None:
    return next(iter(get_close_matches(name, sorted(names), 1, _TYPO_SIMILARITY)), None)
