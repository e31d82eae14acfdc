"""The steps of a test in reports: a row for each of its lines, and those lines in stories.

The rows differ from the transcript in three ways. The steps that one line takes in a row are
merged. A loop that polls shows only its last round. And the test's failure comes when it was
raised: the run hears of it only after the test has left its blocks, and so has healed its faults.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from msgspec import structs

from splitbrain.core.script import SourceLine, TakenStep
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event, EventKind
from splitbrain.engine.report.explanation.fault_events import date_fault
from splitbrain.engine.report.explanation.step_words import describe_step

RESULTS_SHOWN = 2
"""A line with more results than this, such as a loop, shows only its last one."""
FOLDED_ROUNDS = 6
LONGEST_ROUND = 8
"""A loop is folded if it has at least so many rounds, of at most so many rows."""

_Numbered = tuple[int, TakenStep]
"""A step with its position in the transcript."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepRow:
    """The steps that one line of a test took in a row. Its texts have to be escaped."""

    line: SourceLine
    steps: Sequence[TakenStep]
    position: int
    """That of its first step in the transcript."""
    shown_ns: int
    """The time to print: that of the operation or fault that the line caused, or else its end."""
    result: str
    results: Sequence[str]
    """Those of all its steps."""
    is_failure: bool
    """Whether the test ended with an exception here. A step that has failed may be caught."""
    rounds: int = 1
    """How often a loop has come by, if this row stands for all those times."""
    loop_begin_ns: int | None = None
    """When such a loop began."""

    @property
    def begin_ns(self) -> int:
        return self.steps[0].begin_ns

    @property
    def end_ns(self) -> int:
        return self.steps[-1].end_ns

    @property
    def has_failed(self) -> bool:
        return self.steps[-1].has_failed

    @property
    def code(self) -> str:
        """Its line of the test. Leaving a `with` block is a step of the line that began it."""
        is_exit = self.steps[0].healed is not None and self.line.code.startswith("with ")
        return f"end of `{self.line.code.removesuffix(':')}`" if is_exit else self.line.code


def list_step_rows(account: Account) -> list[StepRow]:
    """Return what the test of a run did, in order; nothing for a run without a script."""
    steps = account.script_steps
    failure = len(steps) - 1 if steps and steps[-1].has_failed else None
    numbered = [*enumerate(steps)]
    rows: list[StepRow] = []
    # The tests of a shared cluster may run the same lines, but share no row.
    for first, end in pairwise([0, *(part.first_step for part in account.test_parts), len(steps)]):
        own = _move_failure(numbered[first:end]) if end == len(steps) else numbered[first:end]
        groups = _group_by_line(own, failure)
        rows += _fold_loops([_merge_steps(account, group, failure) for group in groups])
    return rows


def _move_failure(steps: Sequence[_Numbered]) -> Sequence[_Numbered]:
    """Put the failure that ends a test before the steps that its exception has caused."""
    if not steps or not steps[-1][1].has_failed:
        return steps
    *earlier, (position, failure) = steps
    for at, (_, step) in enumerate(earlier):
        if step.handling == failure.text and _is_cleanup(earlier[at:], failure):
            raised = structs.replace(failure, begin_ns=step.begin_ns, end_ns=step.begin_ns)
            return [*earlier[:at], (position, raised), *earlier[at:]]
    return steps


def _is_cleanup(steps: Sequence[_Numbered], failure: TakenStep) -> bool:
    """Return whether the test never got to its failing line again, as after catching the error."""
    return all(step.handling is not None or step.line != failure.line for _, step in steps)


def _group_by_line(steps: Sequence[_Numbered], failure: int | None) -> list[list[_Numbered]]:
    """Group successive steps of one line. Each fault begins a group, and the failure ends one."""
    groups: list[list[_Numbered]] = []
    for position, step in steps:
        group = groups[-1] if groups else []
        is_same_line = bool(group) and group[-1][1].line == step.line and group[-1][0] != failure
        is_next_fault = step.injected is not None and any(it.text for _, it in group)
        is_exit = step.healed is not None and step.line.code.startswith("with ")
        if is_same_line and not is_next_fault and not (is_exit and group[0][1].healed is None):
            group.append((position, step))
        else:
            groups.append([(position, step)])
    return groups


def _merge_steps(account: Account, group: Sequence[_Numbered], failure: int | None) -> StepRow:
    steps = [step for _, step in group]
    injected: Collection[str] = {step.injected for step in steps if step.injected}
    results = [text for step in steps if (text := describe_step(account, step, injected))]
    if steps[-1].has_failed:
        result = steps[-1].text
    elif len(results) > RESULTS_SHOWN:
        result = f"{results[-1]} (the last of {len(results):,})"
    else:
        result = "; ".join(results)

    # A test learns of an event a little after it happened, but the event must have the same time
    # here as in a story. An operation or injection takes two steps: one begins it, and one waits.
    begin_ns = steps[0].begin_ns
    end_ns = steps[-1].end_ns
    dated_steps = [step for step in steps if step.injected] or reversed(steps[-2:])
    times_ns = (_date_effect(account, step) for step in dated_steps)
    shown_ns = next((ns for ns in times_ns if ns is not None and begin_ns <= ns <= end_ns), end_ns)
    return StepRow(
        line=steps[0].line,
        steps=steps,
        position=group[0][0],
        shown_ns=shown_ns,
        result=result,
        results=results,
        is_failure=group[-1][0] == failure,
    )


def _fold_loops(rows: Sequence[StepRow]) -> Iterator[StepRow]:
    """Yield the rows, but only the last round of a loop whose rounds all went the same way."""
    at = 0
    while at < len(rows):
        for length in range(2, LONGEST_ROUND + 1):
            if (rounds := _count_rounds(rows, at, length)) >= FOLDED_ROUNDS:
                begin_ns = rows[at].begin_ns
                at += length * rounds
                for row in rows[at - length : at]:
                    yield replace(row, rounds=rounds, loop_begin_ns=begin_ns)
                break
        else:
            yield rows[at]
            at += 1


def _count_rounds(rows: Sequence[StepRow], first: int, length: int) -> int:
    """Return how often some rows occur in succession. A row with a fault is never a repetition."""
    end = first + length
    while end < len(rows):
        row = rows[end]
        earlier = rows[end - length]
        has_fault = any(step.injected or step.healed for step in row.steps)
        if has_fault or (row.line, row.result) != (earlier.line, earlier.result):
            break
        end += 1
    return (end - first) // length


def _date_effect(account: Account, step: TakenStep) -> int | None:
    """Return when a step's operation was answered, or its fault began or ended; else None."""
    history = account.evidence.history
    if step.invoke_index is not None and history is not None:
        row = int(history.invoke_index.searchsorted(step.invoke_index))
        is_recorded = row < len(history) and history.invoke_index[row] == step.invoke_index
        return history[row].end_ns if is_recorded else None

    fault = account.faults_by_id.get(step.injected or step.healed or "")
    if fault is None or not fault.took_hold:
        return None
    begin_ns, end_ns = date_fault(account, fault)
    return begin_ns if step.injected else end_ns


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
