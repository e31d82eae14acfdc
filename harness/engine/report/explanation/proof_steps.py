"""Turns the operations and records that prove an anomaly into steps.

A *step* is an `Event`, one line in the story of an anomaly. It happened between its `earliest_ns`
and `latest_ns`, and is sorted by `time_ns`, which is one of the two.
"""

from collections.abc import Sequence

from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import RECORDS_READ, Account
from splitbrain.engine.report.explanation.daemons import exit_event
from splitbrain.engine.report.explanation.event import Event, EventKind, Source, in_order
from splitbrain.engine.report.explanation.record_words import record_phrase
from splitbrain.engine.report.explanation.told_operations import operation_events

RECORDS_SHOWN = 3


def proof_steps(account: Account, anomaly: Anomaly) -> Sequence[Event]:
    """Return the steps that are operations or records of the anomaly itself, in order."""
    steps = [*operation_events(account, anomaly)]

    # Records are added only if the operations leave room for them.
    if len(steps) <= 2:
        steps += _record_steps(account, anomaly)
    return in_order(steps)


def just_before(account: Account, anomaly: Anomaly) -> tuple[str | None, int | None]:
    """Return the node that showed an anomaly and the time just before, as far as is known.

    That is when its last operation began, or for a loss the first read without the value.
    """
    loss = account.loss(anomaly)
    operations = [loss.first_missed] if loss else [op for op in anomaly.operations if op.node]
    if operations:
        last = max(operations, key=lambda item: item.start_ns)
        return last.node, last.start_ns
    if steps := _record_steps(account, anomaly):
        return steps[-1].node, steps[-1].earliest_ns
    nodes = (item.get("node") for item in anomaly.evidence if isinstance(item, dict))
    return next((node for node in nodes if isinstance(node, str)), None), None


def _record_steps(account: Account, anomaly: Anomaly) -> Sequence[Event]:
    """Return steps for the records that prove an anomaly; of many, only the first and the last.

    If those two come from the same node, the last record of another node is added, to show what
    they conflict with.
    """
    records = anomaly.evidence[:RECORDS_READ]
    steps = [step for record in records if (step := _record_step(account, record))]
    steps.sort(key=lambda step: step.time_ns)
    if len(steps) <= RECORDS_SHOWN:
        return steps
    first = steps[0]
    last = steps[-1]
    others = [step for step in steps if first.node == last.node and step.node != last.node]
    return [first, *others[-1:], last]


def _record_step(account: Account, record: Value) -> Event | None:
    match record:
        case {"node": str(node), "daemon": str(daemon), "time_ns": int(exit_ns)}:
            return exit_event(node, daemon, exit_ns)
        case {"node": str(node), "event": str(event)} if isinstance(record, dict):
            if (span := account.records.span_of(record)) is None:
                return None
            text = f"{account.label(node)} {record_phrase(record)}"
            return Event(Source.NODE, *span, EventKind.PROOF, text, node=node, record=event)
    return None
