"""The findings of a hunt in words. The terminal, the page and the files for CI share them."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.analysis.coverage.summary import REPORTED_LEADER, UNKNOWN_DESIGN
from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.findings import OUTAGES
from splitbrain.core.verdict import Failure, Status, severity_of
from splitbrain.engine.report.code_coverage import code_text
from splitbrain.engine.report.commands import command_line, command_to_repeat, short_path
from splitbrain.engine.report.explanation.clues import Section, evidence_sections
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.known_findings import describe_cause, describe_nature
from splitbrain.engine.report.situations import situations_text
from splitbrain.engine.report.summary_text import pace_text
from splitbrain.engine.store.summary_file import NO_SHRINK, HuntedFailure, HuntSummary
from splitbrain.util.plurals import count_text, first_few

LINE_LIMIT = 1000
"""Explanations quote what systems return, which can be of any length."""
NAMES_SHOWN = 3
FEW_FAULTS = 10
FEW_RUNS = 3
FEW_SITUATIONS = 0.1
"""Below these numbers, or this share of the situations, a hunt has hardly tested anything."""
REPEATED_OUTAGES = 2
"""If the system stopped serving in this many runs, the verdict line of a hunt says so."""
MANY_UNKNOWN = 0.25
"""From this share of unknown runs on, the verdict line of a hunt names them."""
_TIMED = re.compile(r" *(-?\d[\w., ]*?(?:s|min))  (.*)", re.DOTALL)
"""A line of evidence that begins with a time, which two spaces separate from its text."""


@dataclass(frozen=True, slots=True)
class Entry:
    """What reports say about a finding. Title and lines contain users' text, and need escaping."""

    title: str
    lines: Sequence[str]
    command: str | None
    sections: Sequence[Section] = ()
    """The finding's evidence: what happened, files and log lines."""
    is_accepted: bool = False


def entry_of(finding: HuntedFailure, runs: int) -> Entry:
    """Return what broke, which faults that needs, how often it happened, and how to repeat it.

    runs: the total number of runs in the hunt.
    """
    # A finding without a checker is a failure of the harness itself.
    name = finding.name if finding.name and finding.checker else str(finding.failure)
    count = max(len(finding.seeds), finding.run_count)
    title = f"{name}: in {count:,} of {count_text(runs, 'run')}"
    if finding.accepted is not None:
        return Entry(f"{title}, accepted", [finding.accepted], None, is_accepted=True)
    # The count may include runs that had only a related anomaly, not the one in the title.
    if count > 1 and _find_other_anomalies(finding):
        title += ", counting related anomalies"

    if _is_known(finding):
        nature = describe_nature(finding.known_finding) if finding.known_finding else ""
        title += f"; known: {nature}" if nature else "; known"
    path = next(iter(finding.stored.values()), None)
    command = None if path is None else command_to_repeat(Path(path))
    sections = [*evidence_sections(finding.happened, finding.clues)]
    return Entry(title, [*_describe_finding(finding)] if finding.checker else [], command, sections)


def _is_known(finding: HuntedFailure) -> bool:
    """Return whether a known finding of an included database, or an accepted one, explains it."""
    return finding.finding is not None


def _describe_finding(finding: HuntedFailure) -> Iterator[str]:
    """Yield the lines below a finding's title: its proof, its cause, and its other symptoms."""
    explanation = finding.explanation or next(iter(finding.reasons.values()), "")
    yield f"{finding.failure}: {explanation}".removesuffix(": ")
    if finding.known_finding is not None:
        yield describe_cause(finding.known_finding)
    yield from _describe_needed_faults(finding)
    yield from _describe_shrinking(finding)
    # A signature identifies a crash. The explanation of an outage already quotes that crash.
    if finding.anomaly not in OUTAGES:
        yield from (f"signature: {text}" for text in finding.signatures if text not in explanation)
    if other_names := _find_other_anomalies(finding):
        worst_first = sorted(other_names, key=lambda name: (severity_of(name), name))
        yield f"also seen as {first_few(worst_first, NAMES_SHOWN)}"


def _find_other_anomalies(finding: HuntedFailure) -> set[str]:
    """Return the names of the other anomalies that were grouped into a finding."""
    return {Failure.parse(text).anomaly for text in finding.also} - {finding.anomaly}


def _describe_needed_faults(finding: HuntedFailure) -> Iterator[str]:
    """Yield which faults a finding needs or is suspected to need.

    `needs` is what shrinking has tested, while `suspects` are guesses. The first lines are about
    the finding's main example; the later `variants` stand for its other runs.
    """
    if finding.needs is not None:
        yield str(finding.needs)
    elif finding.suspects:
        yield f"{SUSPECTS}: {', '.join(map(str, finding.suspects))}"
    elif finding.triggers:  # its cause was looked for, but no fault is suspected
        yield "no fault came before it"

    other_variants = finding.variants[1:]
    other_suspects = [str(variant.suspects[0]) for variant in other_variants if variant.suspects]
    if other_suspects:
        names = first_few([*dict.fromkeys(other_suspects)], NAMES_SHOWN)
        yield f"suspected in other runs, not tested: {names}"
    if not all(variant.suspects for variant in other_variants):
        yield "in other runs no fault came before it"


def _describe_shrinking(finding: HuntedFailure) -> Iterator[str]:
    """Yield how far a finding was shrunk or why not, and its first seed if no run is stored."""
    if finding.shrunk is not None and finding.needs is None:  # stored by an earlier release
        counts = finding.shrunk.items()
        yield "shrunk to " + ", ".join(f"{new:,} of {old:,} {what}" for what, (old, new) in counts)
    if finding.why_not_shrunk and finding.why_not_shrunk != NO_SHRINK and not _is_known(finding):
        yield f"not shrunk: {finding.why_not_shrunk}"
    if not finding.stored and finding.seeds:
        yield f"first with the workload {finding.workload} and the seed {finding.seeds[0]}"


def coverage_lines(summary: HuntSummary) -> Iterator[str]:
    """Yield the few lines that stand for the tables of coverage.

    Hunts on real nodes count situations, in `summary.tested`. Without that, *behaviours* are shown:
    events, each with the faults that were active. *Goals* are events that some run should reach.
    """
    coverage = summary.coverage
    tested = summary.tested
    if summary.held:
        yield f"checkers that found nothing: {', '.join(summary.held)}"
    if tested is None:
        yield f"behaviours: {pace_text(coverage)}"
    elif tested.situations:
        yield f"situations: {situations_text(tested)}"
    if summary.code is not None:
        yield f"code: {code_text(summary.code)}"
    if coverage.never_reached:
        yield f"goals never reached: {', '.join(coverage.never_reached)}"
    elif coverage.goals:
        yield "goals: all reached"
    if tested is not None and tested.untested:
        yield f"not tested: {'; '.join(tested.untested)}"


def design_lines(summary: HuntSummary) -> Iterator[str]:
    """Yield what the hunt assumed about the system's design, such as that it elects a leader.

    The hunt chooses its faults by this assumption, so a wrong one leaves much untested.
    """
    if summary.tested is None or not (summary.tested.situations and summary.tested.may_have_leader):
        return
    # This has what the hunt has learned about the system, as texts by topic, such as "leader".
    observed = summary.tested.observed
    designs = {name: text for name, text in observed.items() if name.startswith("design")}
    if not designs:
        is_reported = observed.get("leader") == REPORTED_LEADER
        designs["design"] = f"a leader, {REPORTED_LEADER}" if is_reported else UNKNOWN_DESIGN
    for name, text in designs.items():
        if text == UNKNOWN_DESIGN:
            yield f"assumed {name}: {text}; faults were planned as for an elected leader"
        else:
            yield f"assumed {name}: {text}"


def recheck_lines(summary: HuntSummary) -> Sequence[tuple[Status, str]]:
    """Return a status and a line for each earlier finding that `hunt --known` has retested.

    Earlier releases retested a finding with a single run. Their summaries have only
    `known_and_gone`, the files of the findings that passed.
    """
    lines = [(item.status, f"{Path(item.file).stem}: {item.text}") for item in summary.rechecked]
    return lines or [(Status.VALID, f"{file}: passed once") for file in summary.known_and_gone]


def hardly_tested(summary: HuntSummary) -> bool:
    """Return whether a valid hunt was too short for its lack of findings to mean much."""
    if summary.status is not Status.VALID:
        return False
    faults = sum(summary.faults.values())
    tested = summary.tested
    if not faults:  # a hunt without faults is valid only if none were requested
        return summary.judged < FEW_RUNS
    is_narrow = tested is not None and tested.covered < FEW_SITUATIONS * len(tested.situations)
    return faults < FEW_FAULTS or is_narrow


def findings_text(summary: HuntSummary) -> str:
    """Return what follows the verdict of a hunt, such as "2 new findings, 1 accepted"."""
    return add_caveats(_findings_count(summary), summary)


def add_caveats(text: str, summary: HuntSummary) -> str:
    """Return a text about a hunt's findings, followed by the hunt's caveats."""
    caveats = "; ".join(list_caveats(summary))
    if not caveats:
        return text
    if summary.status is Status.VALID:
        return f"{text}, but {caveats}"
    return f"{text}; {caveats}"


def list_caveats(summary: HuntSummary) -> Sequence[str]:
    """Return what somebody who reads only the verdict line of a hunt must not miss."""
    caveats = []
    if summary.stopped_serving >= REPEATED_OUTAGES:
        caveats.append(f"the system stopped serving in {summary.stopped_serving:,} runs")

    unknown = summary.counts.get(Status.UNKNOWN, 0)
    if unknown and unknown >= MANY_UNKNOWN * summary.runs:
        verb = "was" if unknown == 1 else "were"
        caveats.append(f"{unknown:,} of {count_text(summary.runs, 'run')} {verb} unknown")

    if hardly_tested(summary):
        faults = count_text(sum(summary.faults.values()), "fault")
        caveats.append(f"hardly anything was tested: {count_text(summary.judged, 'run')}, {faults}")
    return caveats


def _findings_count(summary: HuntSummary) -> str:
    accepted = sum(finding.accepted is not None for finding in summary.failures)
    others = len(summary.failures) - accepted
    if not accepted:
        return count_text(others, "finding") if others else "no findings"
    return (
        f"{count_text(others, 'new finding') if others else 'no new findings'}, {accepted} accepted"
    )


def time_and_text(line: str) -> tuple[str, str]:
    """Split a stored line of evidence; its time may be empty."""
    timed = _TIMED.fullmatch(line)
    return (timed[1], timed[2]) if timed else ("", line.lstrip())


def finding_command(verb: str, finding: HuntedFailure, store: Path, *options: str) -> str:
    """Return a command such as `splitbrain shrink stale-read`.

    Findings of early releases have no name, so the path of their run stands in for it.
    """
    store = short_path(store)
    in_store = () if store == Path("store") else ("--store", store)
    name = finding.name or next(iter(finding.stored.values()), "latest")
    return command_line(*verb.split(), name, *options, *in_store)


def next_steps(finding: HuntedFailure, store: Path) -> dict[str, str]:
    """Return what can be done with a finding, by a word for each step."""
    steps = {}
    if finding.stored:
        steps["replay"] = finding_command("run --replay", finding, store)
        # A remedy is the arguments that should avoid a known finding, such as a newer --release.
        remedy = finding.known_finding.remedy if finding.known_finding else ()
        if remedy:
            steps["retest"] = finding_command("run --replay", finding, store, *remedy)
        # Shrinking is offered until its runs have shown whether the faults matter.
        is_decided = finding.needs is not None and finding.needs.is_decided
        if not is_decided and not _is_known(finding):
            steps["shrink"] = finding_command("shrink", finding, store)
        steps["test"] = finding_command("new test", finding, store)
    if finding.name and finding.accepted is None:
        steps["accept"] = f"{finding_command('accept', finding, store)} --reason TEXT"
    if finding.claim:  # the folder with a report for the system's maintainers
        steps["report"] = UNICODE.text(finding.claim)
    return steps
