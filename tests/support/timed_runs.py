"""Builds the evidence of a run from operations, faults and phases at given seconds."""

from splitbrain.core.evidence import CLIENTS_FACT, Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, Phase
from splitbrain.core.operation import Operation, Outcome

NODES = ("n1", "n2", "n3")


def ns(seconds):
    return round(seconds * 10**9)


def op(at_s, outcome="ok", *, took_s=0.001, f="read", node="n1", **fields):
    """Return an operation for `timed_run`. took_s: None if it never completed."""
    end_ns = None if took_s is None else ns(at_s) + ns(took_s)
    times = {"start_ns": ns(at_s), "end_ns": end_ns}
    return {"f": f, "node": node, "outcome": Outcome(outcome), **times, **fields}


def fault(kind, from_s, until_s, nodes=("n1",), **fields):
    """Return the events of a fault. until_s: None if it is never healed."""
    fields = {"fault": f"{kind}-{from_s}", "resolved": {"nodes": [*nodes]}, **fields}
    times_s = {"active": from_s} | ({} if until_s is None else {"healed": until_s})
    return [
        FaultEvent(kind=kind, state=state, time_ns=ns(at_s), **fields)
        for state, at_s in times_s.items()
    ]


def promised_wipe(from_s, until_s, node="n1", unsettled=None):
    """Return the events of a `wipe` that the system declares to survive.

    unsettled: what the system still reported when the fault stopped waiting for it.
    """
    resolved = {"nodes": [node], "detail": {"promised": True}}
    return fault("wipe", from_s, until_s, resolved=resolved, proof={"unsettled": unsettled})


def timed_run(operations=(), faults=(), phases=None, notes=(), facts=None, **fields):
    """Return evidence whose journal is in the order of time. Each node has one client.

    phases: when each begins; by default there is only the load, from 0.
    """
    begun = [Phase(name=name, time_ns=ns(at)) for name, at in (phases or {"main": 0}).items()]
    events = [event for one in faults for event in one]
    operations = [dict(one) for one in sorted(operations, key=lambda one: one["start_ns"])]
    journal = [(record.time_ns, record, None) for record in (*begun, *events)]
    for number, one in enumerate(operations):
        process = number * len(NODES) + NODES.index(one["node"])
        one.update(process=process, session=process, complete_index=None)
        journal.append((one["start_ns"], one, "invoke_index"))
        if one["end_ns"] is not None:
            journal.append((one["end_ns"], one, "complete_index"))
    records = []
    for index, (_, item, field) in enumerate(sorted(journal, key=lambda entry: entry[0])):
        if field is None:
            records.append((index, item))
        else:
            item[field] = index
    return Evidence(
        history=History.of(Operation(**one) for one in operations),
        faults=tuple(item for item in records if isinstance(item[1], FaultEvent)),
        phases=tuple(item for item in records if isinstance(item[1], Phase)),
        notes=tuple(enumerate(notes, len(journal))),
        facts={CLIENTS_FACT: {"concurrency": len(NODES), "nodes": [*NODES]}, **(facts or {})},
        **fields,
    )
