"""Says what the comparison with the service before the faults has left out, or has also found.

A tick for `recovery` must mean that the comparison was made in full. Where it was not, the figure
`not_compared` stands beside the tick, and says why.
"""

from collections.abc import Iterator
from dataclasses import replace

from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE, MIN_FAILURES_IN_A_ROW
from splitbrain.checkers.every_run.outages import judge_checklist_items
from splitbrain.core.facts import Facts
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Verdict, figures

_OLD_CLIENTS = (
    "the load's clients kept failing beyond the recovery bound, while new clients succeeded at "
    "once: look at how the client or its library reconnects"
)


def report_what_was_not_compared(checklist: Checklist) -> Iterator[Verdict]:
    """Yield the figure `not_compared`, if a run with faults lacks a baseline or a sample."""
    service = checklist.service
    is_recent = service.started_ns >= service.healed_ns
    rare_kinds = [
        kind
        for kind, is_kind in service.kind_masks.items()
        if is_recent[is_kind].sum() < MIN_FAILURES_IN_A_ROW <= service.is_in_load[is_kind].sum()
    ]
    if not service.had_faults:
        return
    if service.may_need_stopped_nodes:
        yield figures(not_compared="`tolerates` does not cover the stopped nodes")
    elif service.is_before_faults.sum() < LEAST_SAMPLE:
        yield figures(not_compared="too few operations before the first fault")
    elif rare_kinds:
        yield figures(not_compared=f"too few {rare_kinds[0]} operations after the last fault")


def judge_recorded_calls(checklist: Checklist) -> Iterator[Verdict]:
    """Judge a run in which the system's clients sent nothing."""
    service = checklist.service
    if not service.had_faults:
        return
    if Facts(service.evidence.facts).has_workload or not service.history:
        # Operations such as test commands may succeed without the system.
        yield figures(not_compared="no operation went through the system's clients")
        return

    yield from judge_checklist_items(service, checklist.partial_items)
    yield from report_what_was_not_compared(checklist)
    # In virtual time, a call before a brief fault may be as late as its healing.
    last_fault = max((life.active[0] for life in service.faults if life.active), default=0)
    is_later = (service.started_ns >= service.healed_ns) & (
        service.history.invoke_index > last_fault
    )
    if not service.is_ok[is_later].any():
        yield Rule.UNTESTED_RECOVERY.apply(
            figures(),
            f"no recorded call succeeded after {service.quiet_periods[-1].after_fault} was healed, "
            "so nothing shows that the system kept its data and serves again",
        )


def add_old_clients(verdict: Verdict, checklist: Checklist) -> Verdict:
    """Return a verdict that says so, if only new clients were served."""
    if not checklist.comparer.do_only_new_clients_succeed():
        return verdict
    if not verdict.anomalies:
        return Rule.UNPROVED_OUTAGE.apply(verdict, _OLD_CLIENTS)
    first, *others = verdict.anomalies
    first = replace(first, explanation=f"{_OLD_CLIENTS}; {first.explanation}")
    return replace(verdict, anomalies=(first, *others))
