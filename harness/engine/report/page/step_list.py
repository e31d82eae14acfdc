"""The list of a test's steps on its page, from the start of the cluster to the final phase.

Each item has a *window*, the time that the page shows when it is chosen. That lasts until the next
step begins, since the test's own code, such as the calls of its driver, runs between the steps.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from splitbrain.core.errors import WaitTimeoutError
from splitbrain.core.run import RunResult
from splitbrain.core.script import Script, SourceLine
from splitbrain.core.spec_changes import describe_changes
from splitbrain.engine.report.durations import NS_PER_MS, duration_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.script_steps import LONGEST_ROUND, StepRow, list_step_rows
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.page.tests_header import LINE_LIMIT, escape_lines
from splitbrain.engine.report.subject import subject_of

STEPS_LIMIT = 20_000
DETAILS_SHOWN = 10
"""Of the results and the outputs of a line that a loop repeats, the last ones are shown."""
LONG_NS = 100 * NS_PER_MS
"""The duration of a shorter step is not worth showing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepItem:
    """The texts for the template. Control characters are escaped, but HTML is not."""

    from_ns: int
    until_ns: int
    result: str
    time: str = ""
    line: SourceLine | None = None
    code: str = ""
    position: int | None = None
    """In the transcript; None for the start and the end of the run."""
    remark: str = ""
    details: Sequence[str] = ()
    has_failed: bool = False
    is_first_shown: bool = False
    """Whether the page opens here."""


def list_step_items(result: RunResult, account: Account, script: Script) -> list[StepItem]:
    """Return the steps of the test that has made a run."""
    rows = list_step_rows(account)
    proof = {item.invoke_index for item in getattr(subject_of(result), "operations", ())}
    proving = [row for row in rows if any(step.invoke_index in proof for step in row.steps)]
    # The page opens at the failure, or else where the anomaly showed or a daemon exited.
    exits = () if result.valid else account.exits
    before_exit = [row for row in rows if exits and row.begin_ns <= exits[0].latest_ns]
    candidates = [row for row in rows if row.is_failure] or proving or before_exit
    first_shown = candidates[-1] if candidates else None

    items = [_describe_start(result, account, script)]
    for row in rows[-STEPS_LIMIT:]:
        item = _describe_row(account, row, is_first_shown=row is first_shown)
        if row.is_failure and len(row.steps) == 1:  # the test's own code led up to it
            item = replace(item, from_ns=_find_lead_up(item, items))
        items.append(item)
    if rows and account.final_phase_ns is not None:
        text = "final phase: the remaining faults are healed, and the system is checked"
        begin_ns = max(account.final_phase_ns, items[-1].until_ns)
        items.append(StepItem(from_ns=begin_ns, until_ns=account.end_ns, result=text))

    extended = [
        item if item.has_failed else replace(item, until_ns=max(item.until_ns, following.from_ns))
        for item, following in pairwise(items)
    ]
    return [*extended, items[-1]]


def _find_lead_up(failure: StepItem, earlier: Sequence[StepItem]) -> int:
    """Return when the code began that has raised: after the last step, or with a whole wait."""
    from_ns = min(failure.from_ns, earlier[-1].until_ns)
    if failure.result.startswith(WaitTimeoutError.__name__):
        tries = [item for item in earlier[-LONGEST_ROUND:] if item.line == failure.line]
        return min([from_ns, *(item.from_ns for item in tries)])
    return from_ns


def _describe_start(result: RunResult, account: Account, script: Script) -> StepItem:
    nodes_by_change: dict[str, list[str]] = {}
    for node, changes in (script.changes or {}).items():
        nodes_by_change.setdefault(describe_changes(changes), []).append(node)
    settings = [f"{', '.join(nodes)}: {change}" for change, nodes in nodes_by_change.items()]
    if script.stopped:
        settings.append(f"not started: {', '.join(script.stopped)}")

    has_failed = account.evidence.phase_start_ns("main") is None and result.failure is not None
    outcome = "the cluster did not start" if has_failed else "the cluster started"
    return StepItem(
        from_ns=account.begin_ns,
        until_ns=account.end_ns if has_failed else account.origin_ns,
        line=script.line,
        code="" if script.line is None else UNICODE.text(script.line.code, LINE_LIMIT),
        result=UNICODE.text("; ".join([outcome, *settings]), LINE_LIMIT),
        has_failed=has_failed,
        is_first_shown=has_failed,
    )


def _describe_row(account: Account, row: StepRow, *, is_first_shown: bool) -> StepItem:
    took_ns = row.end_ns - row.begin_ns
    remarks = [duration_text(took_ns)] if took_ns >= LONG_NS else []
    if row.rounds > 1:
        remarks.append(f"{row.rounds:,} times")

    details = [step.output for step in row.steps if step.output][-DETAILS_SHOWN:]
    if not details and any(text not in row.result for text in row.results):
        details = ["\n".join(row.results[-DETAILS_SHOWN:])]
    return StepItem(
        from_ns=row.steps[0].begin_ns if row.loop_begin_ns is None else row.loop_begin_ns,
        until_ns=row.end_ns,
        time=account.seconds(row.shown_ns),
        line=row.line,
        code=UNICODE.text(row.code, LINE_LIMIT),
        result=UNICODE.text(row.result, LINE_LIMIT),
        position=row.position,
        remark=", ".join(remarks),
        details=[*map(escape_lines, details)],
        has_failed=row.has_failed,
        is_first_shown=is_first_shown,
    )
