"""Build small runs of members from their traces, views and faults."""

from dataclasses import replace

import msgspec

from splitbrain.core import journal
from splitbrain.core.evidence import Trace, from_journal

MS = 1_000_000
OPTIONS = {
    "heartbeat_ns": 100 * MS,
    "phi_threshold": 8.0,
    "window": 100,
    "least_deviation_ns": 50 * MS,
    "helpers": 3,
    "suspicion_ns": 1000 * MS,
}


class Diary:
    """The trace of one node. Its clock shows ahead_ms more than the controller's."""

    def __init__(self, node, ahead_ms=0):
        self.node, self.ahead_ms = node, ahead_ms
        self.records = []
        self._boots = self._seq = 0

    def boot(self, at_ms, **options):
        self._boots, self._seq = self._boots + 1, 0
        self.write("boot", at_ms, bugs=[], **(OPTIONS | options))

    def write(self, event, at_ms, **fields):
        life = f"{self.node}-{self._boots}"
        head = {"node": self.node, "boot": life, "seq": self._seq, "event": event}
        self.records.append(head | {"at_ns": round((at_ms + self.ahead_ms) * MS)} | fields)
        self._seq += 1

    def claim(self, at_ms, incarnation, status="alive", metadata=None, reason="boot"):
        account = {"status": status, "incarnation": incarnation, "metadata": metadata}
        self.write("claim", at_ms, reason=reason, **account)

    def learn(self, at_ms, member, incarnation, status="alive", metadata=None, source=None):
        account = {"status": status, "incarnation": incarnation, "metadata": metadata}
        self.write("member", at_ms, member=member, source=source or member, **account)

    def doubt(self, at_ms, peer, asked=(), phi=None, silence_ms=400):
        figures = {"mean_ns": 100.0 * MS, "deviation_ns": 50.0 * MS}
        phi = 9.0062 if phi is None else phi  # of six deviations
        silence = {"silence_ns": silence_ms * MS}
        self.write("doubt", at_ms, peer=peer, phi=phi, asked=list(asked), **silence, **figures)


def view(node, at_ms, members, ahead_ms=0, since_ms=0, took_ms=0.5):
    """Return the journal's records of a read view. members: (status, incarnation) by name."""
    account = {
        name: {"status": status, "incarnation": incarnation, "metadata": None}
        for name, (status, incarnation) in members.items()
    }
    clock = {"at_ns": round((at_ms + ahead_ms) * MS), "since_ns": (since_ms + ahead_ms) * MS}
    begun_ns, ended_ns = round((at_ms - took_ms / 2) * MS), round((at_ms + took_ms / 2) * MS)
    client = int(node[1:])
    yield journal.Invoke(
        process=client, session=client, f="view", key=node, node=node, time_ns=begun_ns
    )
    result = {**clock, "members": account}
    yield journal.Complete(invoke=client, outcome="ok", time_ns=ended_ns, result=result)


def fault(kind, nodes, start_ms, end_ms, grudge=None):
    """Return the journal's records of a fault."""
    resolved = {"nodes": nodes, "detail": {} if grudge is None else {"grudge": grudge}}
    for state, at_ms in (
        ("injecting", start_ms),
        ("active", start_ms),
        ("healing", end_ms),
        ("healed", end_ms),
    ):
        account = resolved if state == "injecting" else None
        yield journal.FaultEvent(
            fault=f"{kind}-1", kind=kind, state=state, time_ns=at_ms * MS, resolved=account
        )


def phase(name, at_ms, settled=None, reason=None):
    """Return the journal's record of a phase."""
    yield journal.Phase(name=name, time_ns=at_ms * MS, settled=settled, reason=reason)


def evidence(diaries, *stories, **facts):
    """Return the evidence of a run from its traces and journal records."""
    records = [journal.Header(run="toy")]
    invoked = {}
    for record in sorted(
        (record for story in stories for record in story), key=lambda item: item.time_ns
    ):
        if isinstance(record, journal.Invoke):
            invoked[record.process] = len(records)
        elif isinstance(record, journal.Complete):
            record = msgspec.structs.replace(record, invoke=invoked[record.invoke])
        records.append(record)
    traces = {diary.node: Trace(node=diary.node, records=tuple(diary.records)) for diary in diaries}
    return replace(from_journal(records), traces=traces, facts=facts)
