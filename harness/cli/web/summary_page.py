"""The page of a hunt or of `--test-count`. It is served, or is one file beside the summary.

A summary is the stored result of a campaign, which is a hunt or a series of seeds. The functions
here return the values for the template campaign.html. A group is one kind of failure with the seeds
that showed it, and a card is the box that explains an anomaly, as on the page of a run.

Stored texts may come from the tested system. So they pass through `UNICODE.text(text, limit)`,
which escapes unprintable characters and shortens the text to the limit.
"""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

from splitbrain import catalog
from splitbrain.analysis.coverage.code_summary import CodeSummary
from splitbrain.analysis.coverage.summary import Tested
from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.errors import HarnessError
from splitbrain.core.verdict import Failure
from splitbrain.engine.findings.quoted import quoted_anomaly
from splitbrain.engine.report.applied_rules import summary_rule_lines
from splitbrain.engine.report.code_coverage import code_tables, code_text
from splitbrain.engine.report.commands import command_line, command_to_repeat, short_path
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.findings import (
    design_lines,
    entry_of,
    findings_text,
    next_steps,
    recheck_lines,
)
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.output import write_text
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.report.page.cards import card
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.situations import TEXT_LIMIT, full_grid, points_grid, situations_text
from splitbrain.engine.report.summary_text import (
    LINE_LIMIT,
    counts_text,
    pace_text,
    rare_error_lines,
    reached_text,
    runs_text,
    tested_text,
    warning_lines,
)
from splitbrain.engine.store.summary_file import (
    CampaignSummary,
    FailureGroup,
    HuntedFailure,
    HuntSummary,
    Summary,
    page_of,
    read_summary,
)
from splitbrain.formats.checking.check import show_path
from splitbrain.util.plurals import count_text

NAME_LIMIT = 200
REASON_LIMIT = 1000
CARD_WIDTH = 100
_RUN_LINK = "the page of this run, with all operations"
_RUN_PAGE = "splitbrain.engine.report.page"
"""The package of a run's page, whose card template and styles this page shares."""


@dataclass(frozen=True, slots=True)
class _Store:
    """The store that holds a summary. It may have been moved since the summary was written.

    So only the last two parts of a recorded path are used: the run's folder and its name.
    """

    path: Path
    is_served: bool

    def run(self, stored: str) -> Path | None:
        """Return the directory of a run; None if its name or a link leads out of the store."""
        path = self.path.joinpath(*Path(stored).parts[-2:])
        has_folder_and_name = len(path.parts) == len(self.path.parts) + 2
        return (
            path
            if has_folder_and_name and path.resolve().parent.parent == self.path.resolve()
            else None
        )

    def find_first_run(self, group: FailureGroup) -> Path | None:
        """Return the directory of the first run that was stored for a kind of failure, if any."""
        return next(map(self.run, group.stored.values()), None)

    def address(self, run: Path) -> str | None:
        """Return the link to a run's page; None without a server if that page was not written."""
        name = quote(os.fsencode("/".join(run.parts[-2:])))
        if self.is_served:
            return f"/runs/{name}"
        return f"../{name}/{PAGE}" if (run / PAGE).is_file() else None


def write_summary_page(file: Path) -> Path:
    """Write the page beside a summary, and return it. Raises: UsageError, StoreError."""
    write_text(page_of(file), campaign_page(file, is_served=False))
    return page_of(file)


def campaign_page(file: Path, *, is_served: bool = True) -> str:
    """Return the page of a summary: findings with their evidence, and what was tested."""
    plan, summary = read_summary(file)
    # A summary is stored as STORE/FOLDER/FILE.
    store = _Store(Path(os.path.normpath(file / "../..")), is_served)
    system = plan.get("system")
    if isinstance(summary, HuntSummary):
        system = summary.system or system
        values = _describe_hunt(summary, store)
    else:
        assert isinstance(summary, CampaignSummary)
        values = _describe_series(summary, store)

    workload = str(plan.get("workload")).rpartition(":")[2]
    return html(
        asset(_RUN_PAGE, "card.html")
        + asset(_RUN_PAGE, "summary_parts.html")
        + asset(__package__, "assets/campaign.html"),
        style=asset(_RUN_PAGE, "style.css", "cards.css", "store.css"),
        is_served=is_served,
        label=UNICODE.text(f"{system} {workload}", NAME_LIMIT),
        status=summary.status.value,
        goals=[
            (UNICODE.text(goal.goal, NAME_LIMIT), reached_text(goal))
            for goal in summary.coverage.goals
        ],
        **values,
    )


def _describe_hunt(hunt: HuntSummary, store: _Store) -> dict[str, Any]:
    """Return the values of the template for a hunt."""
    run_count = sum(hunt.counts.values())
    findings = [
        {**_describe_group(finding, None, store), **_describe_finding(finding, run_count, store)}
        for finding in hunt.failures
    ]
    about = [tested_text(hunt), *design_lines(hunt)]
    about += summary_rule_lines(hunt.rules, hunt.hunt_rules)
    return {
        "headline": findings_text(hunt),
        "runs": UNICODE.text(runs_text(hunt), REASON_LIMIT),
        "doubts": [UNICODE.text(doubt, REASON_LIMIT) for doubt in hunt.all_doubts],
        "groups": [*findings, *_list_unknown_groups(hunt, None, store)],
        # The guarantees that held: each checker without a finding, and how many runs passed it.
        "held": [
            (UNICODE.text(name, NAME_LIMIT), count_text(count, "run"), _what_it_checks(name))
            for name, count in hunt.held.items()
        ],
        "rechecked": [
            (status, UNICODE.text(line, TEXT_LIMIT)) for status, line in recheck_lines(hunt)
        ],
        "warnings": [UNICODE.text(line, LINE_LIMIT) for line in warning_lines(hunt)],
        "errors": [UNICODE.text(line, LINE_LIMIT) for line in rare_error_lines(hunt)],
        "about": [UNICODE.text(line, REASON_LIMIT) for line in about],
        "tables": _tested_tables(hunt.tested, hunt.code) if hunt.tested else (),
        # Here "pace" is how many distinct behaviours the runs showed, and how many more to expect.
        "pace": pace_text(hunt.coverage) if hunt.coverage.behaviours and not hunt.tested else "",
    }


def _describe_series(series: CampaignSummary, store: _Store) -> dict[str, Any]:
    """Return the values of the template for `--test-count`."""
    failures = [
        {**_describe_group(group, series.command, store), **_draw_first_run(group, store)}
        for group in series.failures
    ]
    first, last = series.seeds
    done = sum(series.counts.values())
    planned = max(done, last - first + 1)  # early releases did not store the seeds
    doubts = [] if series.failure is None else [UNICODE.text(series.failure, REASON_LIMIT)]
    if series.interrupted:
        doubts.append("the runs were interrupted")
    return {
        "headline": counts_text(series.counts) or "no runs",
        "runs": f"{done:,} of {count_text(planned, 'seed')} in {clock_text(series.elapsed_s)}",
        "doubts": doubts,
        "groups": [*failures, *_list_unknown_groups(series, series.command, store)],
        "about": [UNICODE.text(line, REASON_LIMIT) for line in summary_rule_lines(series.rules)],
        "pace": pace_text(series.coverage) if series.coverage.behaviours else "",
        # Only a hunt has these sections.
        **dict.fromkeys(("held", "rechecked", "warnings", "errors", "tables"), ()),
    }


def _draw_first_run(group: FailureGroup, store: _Store) -> Mapping[str, object]:
    """Return the card and the commands for a group's first stored run; empty if it has none.

    This is the same run that the report in the terminal explains.
    """
    run = store.find_first_run(group)
    drawn = None if run is None else _make_card(run, group.failure)
    if run is None or drawn is None:
        return {}

    address = store.address(run)
    return {
        "card": drawn,
        "commands": [
            ("replay", command_to_repeat(short_path(run))),
            ("shrink", command_line("shrink", short_path(run), "--anomaly", group.anomaly)),
        ],
        "links": [(_RUN_LINK, address)] if address else (),
    }


def _list_unknown_groups(
    summary: Summary, command: str | None, store: _Store
) -> list[Mapping[str, object]]:
    """Return the unknown runs, grouped by their reason."""
    groups = [
        FailureGroup(checker=group.checker, anomaly=group.reason, seeds=group.seeds)
        for group in summary.unknown_reasons
    ]
    return [{**_describe_group(group, command, store), "is_failure": False} for group in groups]


def _what_it_checks(checker: str) -> str:
    """Return the beginning of a built-in checker's summary, without its citations.

    It is empty for a user's checker, since showing a page must not import a user's code.
    """
    entry = catalog.CHECKERS.get(checker)
    return "" if entry is None else re.split(r" \(|\. ", entry.summary)[0]


def _tested_tables(tested: Tested, code: CodeSummary | None) -> list[tuple[str, list[list[str]]]]:
    tables: dict[str, Sequence[Sequence[str]]] = {
        "Not tested": [*tested.untested.items()],
        "Observed": [*tested.observed.items()],
        f"Situations: {situations_text(tested)}": full_grid(tested),
        "Crash points": points_grid(tested),
    }
    if code is not None:
        tables["Code"] = [("coverage", code_text(code))]
        tables |= {heading.capitalize(): rows for heading, rows in code_tables(code).items()}
    return [
        (name, [[UNICODE.text(cell, TEXT_LIMIT) for cell in row] for row in rows])
        for name, rows in tables.items()
        if rows
    ]


def _describe_finding(finding: HuntedFailure, run_count: int, store: _Store) -> dict[str, object]:
    """Return what the page shows above the runs of a hunt's finding."""
    # The entry is the finding as the terminal shows it: a title, lines and sections of evidence.
    entry = entry_of(finding, run_count)
    # `accepted` is the reason for which the finding was accepted. It then gets no card or commands.
    needs_details = finding.accepted is None and bool(finding.checker)
    run = store.find_first_run(finding)
    needed_faults = "" if finding.needs is None else str(finding.needs)
    anomaly_card = (
        _make_card(run, finding.failure, finding.explanation, needed_faults)
        if run and needs_details
        else None
    )
    commands = next_steps(finding, store.path) if needs_details else {}
    address = store.address(run) if run else None

    # Do not repeat what a card shows: the explanation, which is the entry's first line, the
    # suspected faults, the context, and the sections of evidence.
    lines = entry.lines
    sections = () if anomaly_card else entry.sections
    if anomaly_card:
        lines = [line for line in lines[1:] if not line.startswith(SUSPECTS)]
        lines = [line for line in lines if line != anomaly_card["context"]]

    return {
        "name": UNICODE.text(entry.title, TEXT_LIMIT),
        "is_finding": True,
        "reason": UNICODE.text(finding.accepted or finding.explanation, TEXT_LIMIT),
        "is_failure": finding.accepted is None,
        "lines": [UNICODE.text(line, REASON_LIMIT) for line in lines],
        "card": anomaly_card,
        "sections": [
            (heading, [UNICODE.text(line, REASON_LIMIT) for line in section_lines])
            for heading, section_lines in sections
        ],
        "commands": [(purpose, UNICODE.text(text)) for purpose, text in commands.items()],
        "links": [(_RUN_LINK, address)] if address else (),
    }


def _make_card(
    path: Path, failure: Failure, explanation: str = "", needs: str = ""
) -> Mapping[str, object] | None:
    """Return the card of the anomaly that a finding quotes; None if its run is gone.

    explanation: the finding's text, by which its anomaly is found among those of the run.
    needs: a text about the faults that reruns have shown to be necessary.
    """
    try:
        run = show_path(path)
    except HarnessError:
        return None
    anomaly = quoted_anomaly(run, failure, explanation)
    scene = Scene(Account.of(run.evidence), UNICODE, width=CARD_WIDTH, run=path)
    return None if anomaly is None else card([(failure.checker, anomaly)], scene, needs=needs)


def _describe_group(
    group: FailureGroup, command: str | None, store: _Store
) -> Mapping[str, object]:
    """Return a kind of failure with its seeds, for the page.

    command: the command line that repeats a run once `--seed N` is appended. It is None for hunts,
        and for summaries that earlier releases wrote.
    """
    rows = []
    stored = {**group.stored, **group.runs} if isinstance(group, HuntedFailure) else group.stored
    for seed in group.seeds:
        run = store.run(stored[seed]) if seed in stored else None
        replay = command_to_repeat(run) if run else None
        reason = UNICODE.text(group.reasons.get(seed, ""), REASON_LIMIT)
        repeat_command = f"{command} --seed {seed}" if command else replay
        address = store.address(run) if run else None
        rows.append((seed, address, reason, repeat_command))
    return {
        "name": UNICODE.text(str(group.failure), NAME_LIMIT),
        "seeds": rows,
        "is_finding": False,
        "is_failure": True,
        **dict.fromkeys(("lines", "card", "sections", "commands", "links"), ()),
    }
