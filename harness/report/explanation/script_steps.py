"""The steps of a test in reports: a row for each of its lines, and those lines in stories."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import groupby

from splitbrain.core.script import SourceLine, TakenStep
from splitbrain.report.explanation.account import Account
from splitbrain.report.explanation.event import Event, EventKind

RESULTS_SHOWN = 2
"""A line with more results than this, such as a loop, shows only its last one."""


@dataclass(frozen=True, slots=True)
class StepRow:
    """The steps that one line of a test took in a row. Its texts have to be escaped."""

    line: SourceLine
    begin_ns: int
    end_ns: int
    result: str
    has_failed: bool


def list_step_rows(account: Account) -> list[StepRow]:
    """Return what the test of a run did, in order; nothing for a run without a script."""
    lines = groupby(account.script_steps, key=lambda step: step.line)
    return [_merge_steps(list(steps)) for _, steps in lines]


def _merge_steps(steps: Sequence[TakenStep]) -> StepRow:
    results = [step.text for step in steps if step.text]
    has_failed = steps[-1].has_failed
    if has_failed:
        result = steps[-1].text
    elif len(results) > RESULTS_SHOWN:
        result = f"{results[-1]} (the last of {len(results):,})"
    else:
        result = "; ".join(results)
    return StepRow(steps[0].line, steps[0].begin_ns, steps[-1].end_ns, result, has_failed)


def add_source_line(account: Account, event: Event) -> Event:
    """Return an event of a story with the line of the test that caused it, if one did."""
    for step in account.script_steps:
        if _has_caused(step, event):
            return replace(event, text=f"{event.text} ({step.line})")
    return event


def _has_caused(step: TakenStep, event: Event) -> bool:
    if event.operation is not None:
        return event.operation.invoke_index == step.invoke_index
    if event.fault is not None and event.kind is EventKind.FAULT:
        return event.fault.id == step.injected
    if event.fault is not None and event.kind is EventKind.HEALING:
        return event.fault.id == step.healed
    return False
