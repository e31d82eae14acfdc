"""Builds the page of a run: essential content is plain HTML, and a script draws the rest."""

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from splitbrain.analysis.node_time import LINES_LIMIT
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.names import file_name
from splitbrain.core.run import RunResult
from splitbrain.engine.report import builds, objectives
from splitbrain.engine.report.checker_text import FIGURE_TABLES, checker_lines, name_status
from splitbrain.engine.report.commands import command_to_repeat, short_path
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.last_lines import choose_last_lines
from splitbrain.engine.report.explanation.step_words import is_for_good
from splitbrain.engine.report.fault_text import fault_cells, fault_reasons, fault_state
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import (
    LABEL_LIMIT,
    names_text,
)
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.impact import HEADINGS, describe_impact_table, list_impact_rows
from splitbrain.engine.report.output import write_text
from splitbrain.engine.report.page.cards import alike, card
from splitbrain.engine.report.page.excerpt import excerpt
from splitbrain.engine.report.page.script_data import TEXT_LIMIT, ScriptData
from splitbrain.engine.report.page.step_list import STEPS_LIMIT, StepItem, list_step_items
from splitbrain.engine.report.page.tests_header import describe_tests
from splitbrain.engine.report.page.top import build_top
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.subject import needed_faults, subject_first
from splitbrain.engine.report.warnings import all_warnings
from splitbrain.engine.store.recorded_tests import read_tests

CARDS_LIMIT = 200
CARDS_OPEN = 4
"""How many cards (boxes about an anomaly) are unfolded at first. Only these get pictures and
logs."""
LAST_LINES = 6
COMMAND_LIMIT = 4000
SCRIPTS = (
    "data.js",
    "operations.js",
    "time.js",
    "bins.js",
    "labels.js",
    "lanes.js",
    "operation_drawing.js",
    "chart.js",
    "time_axis.js",
    "load_charts.js",
    "clocks.js",
    "leaders.js",
    "fates.js",
    "messages.js",
    "proof_drawing.js",
    "lanes_chart.js",
    "node_lanes.js",
    "test_timeline.js",
    "lists.js",
    "event_list.js",
    "steps.js",
    "parts.js",
    "moment.js",
    "details.js",
    "pointer.js",
    "gestures.js",
    "page.js",
    "replay_command.js",
    "start.js",
)
"""In the order of their dependencies."""


def write_page(result: RunResult, target: Path) -> None:
    """Write the page of a result. Raises: StoreError when it cannot be written."""
    write_text(target, page(result))


def page(result: RunResult, *, is_running: bool = False) -> str:
    """Return a result as self-contained HTML, whose only script is its own.

    is_running: the run is in progress, and the page reloads its data from the server.
    """
    evidence = result.evidence
    glyphs = UNICODE
    account = Account.of(evidence)
    faults = account.injected
    data = ScriptData(result, account)
    scene = Scene(account, glyphs, width=100, run=result.path)
    # The anomaly that the report explains (its subject) comes first. Each group gets one card, and
    # consists of (checker, anomaly) pairs with the same checker, name and signature.
    groups = alike(subject_first(result)[:CARDS_LIMIT])
    anomalies = [anomaly for group in groups for _, anomaly in group]
    total = sum(len(verdict.anomalies) for verdict in result.verdicts.values())
    # Of a long history only an excerpt is drawn, with a note that says which part it is.
    drawn_history, excerpt_note = (
        excerpt(evidence.history, anomalies) if evidence.history else (None, None)
    )
    script = None if result.plan is None else result.plan.script
    steps = [] if script is None else list_step_items(result, account, script)
    scripts = [name for name in SCRIPTS if steps or name != "test_timeline.js"]
    has_proof = bool(anomalies and anomalies[0].operations)
    return html(
        asset(__package__, "card.html", "tests_header.html", "template.html"),
        style=asset(
            __package__, "style.css", "cards.css", "test.css", *(["steps.css"] if steps else [])
        ),
        script=asset(__package__, *(f"script/{name}" for name in scripts)),
        asks_server=is_running,
        is_running=is_running,
        status=result.status.value,
        label=glyphs.text(result.label, LABEL_LIMIT),
        names="" if result.plan is None else names_text(result.plan, glyphs),
        top=build_top(result, account, is_running=is_running),
        warnings=all_warnings(result, glyphs),
        command=_command(result),
        cards=[
            card(group, scene, has_logs=at < CARDS_OPEN, needs=needed_faults(result, group[0][1]))
            for at, group in enumerate(groups)
        ],
        cards_open=CARDS_OPEN,
        cards_missing=total - len(anomalies),
        tests=describe_tests(read_tests(result.path)),
        step_items=steps,
        # Cards are long. They come before the steps only if operations explain the failure.
        are_cards_first=not steps or (has_proof and not any(it.has_failed for it in steps)),
        are_steps_cut=len(steps) > STEPS_LIMIT,
        origin_ns=account.origin_ns,
        last_lines=_list_last_lines(account, steps),
        daemon_commands=_list_daemon_commands(account),
        faults=[_fault_row(fault, account) for fault in faults],
        fault_reasons=[line.text for line in fault_reasons(faults, glyphs)],
        objective_headings=objectives.HEADINGS,
        objective_rows=objectives.list_objective_rows(result.verdicts, glyphs),
        build_headings=builds.HEADINGS,
        build_rows=builds.list_build_rows(account, glyphs),
        build_caption=builds.CAPTION,
        impact_headings=HEADINGS,
        impact_rows=list_impact_rows(account.impacts, glyphs),
        impact_caption=describe_impact_table(account.impacts),
        checkers=[
            (glyphs.text(name, 40), name_status(verdict), lines)
            for name, verdict in result.verdicts.items()
            if (lines := checker_lines(name, verdict, glyphs)) or verdict.judges
        ],
        tables=[
            (table, rows)
            for table in FIGURE_TABLES
            if (rows := table.rows(result.verdicts, glyphs))
        ],
        data=data.text(drawn_history, anomalies),
        is_drawn=bool(drawn_history or steps or account.logs),
        cut_logs=_list_cut_logs(account),
        excerpt=excerpt_note,
    )


def _command(result: RunResult) -> str:
    """Return the command that repeats a run, or checks a history file."""
    return command_to_repeat(short_path(result.path), is_run=result.plan is not None)


def _list_last_lines(account: Account, steps: Sequence[StepItem]) -> list[Mapping[str, object]]:
    """Return the errors and warnings that nodes logged before a test failed, if it has."""
    failures = [step for step in steps if step.is_first_shown and step.has_failed]
    lines = choose_last_lines(account, failures[0].until_ns, LAST_LINES) if failures else ()
    return [
        {
            "time": "" if line.time_ns is None else account.seconds(line.time_ns),
            "us": None if line.time_ns is None else (line.time_ns - account.origin_ns) // 1000,
            "source": UNICODE.text(line.source),
            "text": UNICODE.text(line.text, TEXT_LIMIT),
            "level": line.level,
            "count": line.count,
            "is_of_start": line.is_of_start,
        }
        for line in lines
        # Many daemons warn at every start. Such a warning at the top would mislead.
        if line.level == "error" or (line.level and not line.is_of_start)
    ]


def _list_daemon_commands(account: Account) -> list[tuple[str, str]]:
    """Return the name of each daemon, and its command as for a shell."""
    commands = []
    for it in account.daemon_outputs.values():
        variables = [f"{name}={shlex.quote(value)}" for name, value in it.env.items()]
        command = " ".join([*variables, shlex.join(it.argv)])
        commands.append(
            (UNICODE.text(f"{it.node} {it.daemon}"), UNICODE.text(command, COMMAND_LIMIT))
        )
    return commands


def _list_cut_logs(account: Account) -> list[str]:
    """Return the files of the logs of which the page has only the end."""
    return [
        f"logs/{file_name(log.node)}/{file_name(log.daemon)}.{'cut' if log.is_cut else 'log'}"
        for log in account.evidence.logs or ()
        if log.truncated or log.text.count("\n") > LINES_LIMIT
    ]


def _fault_row(fault: FaultLife, account: Account) -> Mapping[str, object]:
    origin_ns = account.origin_ns
    cells = [*fault_cells(fault, account, UNICODE), fault_state(fault)]
    if is_for_good(account, fault):
        cells[-2:] = ["good", "stayed down"]
    return {
        "cells": cells,
        "begin_s": None if fault.window is None else (fault.window.start_ns - origin_ns) / 1e9,
        "end_s": None if fault.healed_ns is None else (fault.healed_ns - origin_ns) / 1e9,
    }
