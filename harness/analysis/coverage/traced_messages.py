"""Messages between nodes, from the events `message-sent` and `message-received` of their traces."""

from splitbrain.analysis.coverage.behaviour import timed_pieces
from splitbrain.analysis.node_time import NodeTime
from splitbrain.analysis.trace_events import event_counts
from splitbrain.core.evidence import Evidence, Message


def traced_messages(evidence: Evidence) -> tuple[Message, ...] | None:
    """Return the messages in the order of sending; None if no trace has any."""
    traces = (evidence.traces or {}).values()
    clock = NodeTime(evidence)
    sent: list[tuple[int, int, str, str, str]] = []  # time, id, sender, receiver, kind
    arrivals: dict[int, int] = {}  # the time for each id
    if not any("message-sent" in event_counts(trace) for trace in traces):
        return None
    for trace in traces:
        for records, times in timed_pieces(trace, trace.node, clock):
            if times is None:
                continue
            for record, time_ns in zip(records, times.tolist(), strict=True):
                match record:
                    case {"event": "message-sent", "id": int(number)}:
                        sender = str(record.get("from"))
                        receiver = str(record.get("to"))
                        kind = str(record.get("kind"))
                        sent.append((time_ns, number, sender, receiver, kind))
                    case {"event": "message-received", "id": int(number)}:
                        arrivals[number] = time_ns

    # The two times come from different clocks, so `max` keeps an arrival from preceding its
    # sending.
    return tuple(
        Message(
            number=number,
            sender=sender,
            receiver=receiver,
            kind=kind,
            sent_ns=time_ns,
            arrived_ns=max(time_ns, arrivals[id_]) if id_ in arrivals else None,
            fate="delivered" if id_ in arrivals else "lost",
        )
        for number, (time_ns, id_, sender, receiver, kind) in enumerate(sorted(sent))
    )
