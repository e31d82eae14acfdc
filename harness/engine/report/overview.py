"""What the default report says about a hunt or a series of seeds, before it is laid out.

The texts quote the system under test, so they need escaping. The commands are escaped already.

A series of seeds, also called a campaign, is one plan that is run with many seeds. Both kinds of
summary are turned into an `Overview`, so that one layout serves both.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from splitbrain.core.findings import OUTAGES
from splitbrain.core.rules import Action, Rule
from splitbrain.core.verdict import Status
from splitbrain.engine.report import findings
from splitbrain.engine.report.code_coverage import code_text
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.safe_text import shorten
from splitbrain.engine.report.summary_text import counts_text, seeds_line, seeds_text, warning_lines
from splitbrain.engine.report.warnings import BRIEF_CELLS
from splitbrain.engine.store.summary_file import (
    CampaignSummary,
    HuntedFailure,
    HuntSummary,
    Summary,
    page_of,
)
from splitbrain.util.plurals import count_text, first_few

SHORT_ENDING = 30
"""The longest reason for the end of a hunt, in characters, that is listed among the hunt's figures.
A longer reason is taken to be an error message, and is shown separately."""
_CHANGES: Mapping[Rule, str] = {
    Rule.FEW_VERDICTS: "get a verdict from one `splitbrain run --nemesis none` first",
    Rule.NO_FAULTS: "hunt for longer (--for), or choose other faults with --nemesis",
    Rule.OPEN_OUTAGE: "hunt again on an idle machine, or for longer (--for)",
    Rule.UNDECIDED_FINDING: "give --known more time with --for",
}
"""What to change, by the rule that made a hunt inconclusive."""
_GRAVER_ACTIONS = (Action.WARN, Action.WITHDRAW)
"""Rules that warn or that withdraw anomalies get one of the first notes of a hunt."""
_EXCUSES = (Action.EXCUSE,)
"""Rules that merely excuse something get the last notes. Rules with any other action get no note:
if they make a run unknown, the reason for that verdict says what happened."""
RULE_CELLS = 120
"""The width, in terminal columns, to which the example of a rule is shortened."""
NOTABLE_SETUP_S = 5.0
"""A shorter set-up is not mentioned."""


@dataclass(frozen=True, slots=True)
class Item:
    """One finding of a hunt, or one kind of failure of a series."""

    title: str
    explanation: str
    notes: Sequence[str] = ()
    happened: Sequence[str] = ()
    """The events around the anomaly in the reported run, as lines of text."""
    is_accepted: bool = False
    signature: str = ""
    """The signature of a crash. It is shown because the finding's name has only a hash of it."""
    suspect_ids: Sequence[str] = ()
    """The ids of the faults that probably led to the failure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Overview:
    """The content of the report, from top to bottom."""

    status: Status
    headline: str
    is_weak: bool = False
    """Whether it is valid, but its headline has a caveat."""
    error: str = ""
    """What ended the runs. It is never shortened, since it ends with advice on what to do."""
    reasons: Sequence[str] = ()
    """Why it is inconclusive, and what became of earlier findings."""
    items: Sequence[Item] = ()
    """The report explains the first item in detail, unless the user has accepted it."""
    checkers: Mapping[str, Status] = field(default_factory=dict)
    facts: Sequence[str] = ()
    """Short figures, such as "12 faults of 3 kinds". They are not the facts of checkers."""
    warnings: Sequence[str] = ()
    notes: Sequence[str] = ()
    commands: Mapping[str, str] = field(default_factory=dict)
    """Command lines to suggest, by a label such as "show" or "next"."""


def hunt_overview(summary: HuntSummary, store: Path | None, glyphs: Glyphs) -> Overview:
    """Return the overview of a hunt. store: None if the hunt is not stored."""
    is_error = len(summary.ended_text) > SHORT_ENDING
    failed_checkers = [
        failure.checker
        for failure in summary.failures
        if failure.checker and failure.accepted is None
    ]
    passed_checkers = summary.held
    return Overview(
        status=summary.status,
        headline=findings.findings_text(summary),
        is_weak=summary.status is Status.VALID and bool(findings.list_caveats(summary)),
        error=summary.ended_text if is_error else "",
        reasons=list(_list_hunt_reasons(summary)),
        items=[_finding_item(finding, summary.runs) for finding in summary.by_urgency],
        checkers=dict.fromkeys(failed_checkers, Status.INVALID)
        | dict.fromkeys(passed_checkers, Status.VALID),
        facts=[*_hunt_facts(summary), *([] if is_error else [summary.ended_text])],
        warnings=warning_lines(summary, BRIEF_CELLS),
        notes=list(_list_hunt_notes(summary)),
        commands={} if store is None else _finding_commands(summary, store, glyphs),
    )


def _list_hunt_reasons(summary: HuntSummary) -> Iterator[str]:
    """Yield what became of earlier findings, why the hunt is in doubt, and what would help."""
    yield from (line for _, line in findings.recheck_lines(summary))
    yield from summary.all_doubts
    if summary.status is not Status.UNKNOWN:
        return

    yield from _unknown_runs(summary)
    changes = [text for rule, text in _CHANGES.items() if str(rule) in summary.hunt_rules]
    if changes and str(Rule.ENDED_EARLY) not in summary.hunt_rules:
        yield f"help: {changes[0]}"


def _list_hunt_notes(summary: HuntSummary) -> Iterator[str]:
    """Yield the notes of a hunt. The screen may cut them, so a user's own goals come first."""
    yield from _unreached_goals(summary)
    yield from _describe_rules(summary, _GRAVER_ACTIONS)
    yield from _describe_untested(summary)
    if summary.status is not Status.UNKNOWN:  # otherwise they are among the reasons
        yield from _unknown_runs(summary)
    for group in summary.unsettled:
        yield f"slow to settle in {count_text(len(group.seeds), 'run')}: {group.reason}"
    yield from findings.design_lines(summary)
    yield from _describe_rules(summary, _EXCUSES)


def campaign_overview(summary: CampaignSummary, glyphs: Glyphs) -> Overview:
    """Return the overview of `run --test-count` in the simulator."""
    items = [
        Item(
            f"{group.failure}: in {count_text(len(group.seeds), 'run')}, {seeds_text(group.seeds)}",
            next(iter(group.reasons.values()), ""),
        )
        for group in summary.failures
    ]

    first, last = summary.seeds
    return Overview(
        status=summary.status,
        headline=seeds_line(
            summary.counts, last - first + 1, summary.elapsed_s, interrupted=summary.interrupted
        ),
        reasons=[*_unknown_runs(summary)],
        items=items,
        notes=[
            *_unreached_goals(summary),
            *_describe_rules(summary, (*_GRAVER_ACTIONS, *_EXCUSES)),
        ],
        commands=_suggest_campaign_commands(summary, glyphs),
    )


def _suggest_campaign_commands(summary: CampaignSummary, glyphs: Glyphs) -> dict[str, str]:
    """Return a command that repeats one seed, and one that shrinks the first failure."""
    # Prefer the seed of a failure, and of its runs one that is stored.
    seeds = [seed for group in summary.failures for seed in (*group.stored, *group.seeds)]
    seeds += [seed for group in summary.unknown_reasons for seed in group.seeds]
    commands = {}
    if seeds:
        commands["again"] = glyphs.text(f"{summary.command or 'splitbrain run'} --seed {seeds[0]}")

    if summary.failures and summary.failures[0].stored:
        failure = summary.failures[0]
        run = Path(next(iter(failure.stored.values())))
        choice = ("--anomaly", failure.anomaly) if len(summary.failures) > 1 else ()
        commands["next"] = command_line("shrink", short_path(run), *choice, glyphs=glyphs)
    return commands


def file_commands(path: Path | None, glyphs: Glyphs) -> dict[str, str]:
    """Return the page of a stored summary, and the command that prints all of it."""
    if path is None:
        return {}
    more = {"more": command_line("show", short_path(path), glyphs=glyphs)}
    page = short_path(page_of(path))
    return {"page": glyphs.text(str(page)), **more} if page.is_file() else more


def _finding_item(finding: HuntedFailure, runs: int) -> Item:
    entry = findings.entry_of(finding, runs)
    explanation, *notes = entry.lines or [""]
    explanation = explanation.removeprefix(f"{finding.failure}: ")
    # The field `finding` names the known finding that explains this one, and is None for a new one.
    is_new_crash = finding.anomaly in OUTAGES and finding.finding is None
    return Item(
        entry.title,
        explanation,
        notes,
        finding.happened,
        entry.is_accepted,
        signature=next(iter(finding.signatures), "") if is_new_crash else "",
        suspect_ids=finding.suspect_ids,
    )


def _finding_commands(summary: HuntSummary, store: Path, glyphs: Glyphs) -> dict[str, str]:
    """Return the commands for the finding that is explained."""
    finding = next(iter(summary.by_urgency), None)
    # An entry without a checker is an error, not an anomaly.
    if finding is None or not finding.checker or finding.accepted is not None:
        return {}
    if not (finding.name or finding.stored):  # a command could not refer to it
        return {}

    commands = {"show": findings.finding_command("show", finding, store)}
    steps = findings.next_steps(finding, store)
    is_cause_known = finding.finding is not None
    preferred, fallback = ("retest", "accept") if is_cause_known else ("shrink", "test")
    if step := steps.get(preferred) or steps.get(fallback):
        commands["next"] = step
    return {label: glyphs.text(command) for label, command in commands.items()}


def _hunt_facts(summary: HuntSummary) -> Iterator[str]:
    if name := summary.system:
        version = summary.version or ""
        yield version if name.lower() in version.lower() else f"{name} {version}".strip()
    runs = f"{count_text(summary.runs, 'run')} in {clock_text(summary.elapsed_s)}"
    is_mixed = summary.counts.get(summary.status, 0) != summary.runs
    yield f"{runs} ({counts_text(summary.counts)})" if is_mixed else runs
    if summary.setup_s >= NOTABLE_SETUP_S:
        yield f"{clock_text(summary.setup_s)} of that for set-up"
    if summary.cut_short:
        yield f"{summary.cut_short} more cut short"
    yield count_text(summary.operations, "operation")
    faults = count_text(sum(summary.faults.values()), "fault")
    yield f"{faults} of {len(summary.faults)} kinds" if len(summary.faults) > 1 else faults
    if summary.tested is not None and summary.tested.situations:
        yield f"{summary.tested.covered} of {len(summary.tested.situations)} situations"


def _describe_untested(summary: HuntSummary) -> Iterator[str]:
    if findings.hardly_tested(summary):
        yield "hunt for longer (--for) before you rely on this result"
    if summary.overloaded:
        yield f"this machine was overloaded in {count_text(summary.overloaded, 'run')}"
    if summary.tested is not None and summary.tested.untested:
        lists = (
            first_few(text.split(", "), findings.NAMES_SHOWN) for text in summary.tested.untested
        )
        yield f"not tested: {'; '.join(lists)}"
    if summary.code is not None:
        yield f"code: {code_text(summary.code)}"


def _unreached_goals(summary: Summary) -> Iterator[str]:
    """Yield a note if no run reached some goal, a state that runs are meant to reach."""
    if never := summary.coverage.never_reached:
        yield f"no run reached: {', '.join(never)}"


def _unknown_runs(summary: Summary) -> Iterator[str]:
    for group in summary.unknown_reasons:
        reason = f"{group.checker}: {group.reason}".removeprefix(": ")
        runs = count_text(len(group.seeds), "run")
        yield f"unknown in {runs} ({seeds_text(group.seeds)}): {reason}"


def _describe_rules(summary: Summary, actions: Sequence[Action]) -> Iterator[str]:
    """Yield an example for each rule with one of these actions, unless the report has one."""
    warnings = summary.warnings if isinstance(summary, HuntSummary) else ()
    warning_rules = {group.rule for group in warnings}
    shown_texts = {group.text for group in warnings}
    shown_texts.update(group.reason for group in summary.unknown_reasons)

    for name in (str(rule) for rule in Rule if rule.value.action in actions):
        example = summary.rule_examples.get(name)
        if example is None or example in shown_texts or name in warning_rules:
            continue

        runs = count_text(summary.rules.get(name, 1), "run")
        yield f"{name} in {runs}: {shorten(example, RULE_CELLS, ellipsis='...')}"
