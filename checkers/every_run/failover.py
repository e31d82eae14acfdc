"""Failover: whether the healthy nodes serve while others are down, paused or cut off.

The problem: a system that stands still until its failed node returns recovers at once after
healing, and so passes every other check. But failures during a fault are usual: the clients of the
failed node get no answer, followers may refuse, and an election takes time.

The method: `service/absences.py` says when the rest had to serve. Only operations that began and
ended in such a time count. Any answer ends an outage, unless an isolated node gave it to its own
client. Only the failures of the rest's clients prove one, and each of these nodes must have failed
after the bound, since perhaps only one of them serves.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import cached_property

import numpy as np

from splitbrain.checkers.every_run.refusals import error_text, examples
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.episode import failover_s
from splitbrain.core.evidence import CLIENTS
from splitbrain.core.quorum import Quorum
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid
from splitbrain.service.absences import Absence, absences
from splitbrain.service.exemptions import Circumstances, find_exemption
from splitbrain.service.kinds import ATTEMPTS, CHANCE, UNLIKELY
from splitbrain.service.model import NS, Outage, QuietPeriod, Service

NO_FAILOVER = "no-failover"
FAILOVER_OUTAGE = "failover_outage_s"
"""The figure for the longest outage during a fault that was no proof against the system."""
WHILE_ONLY = "while only"
"""The words by which hunts know the warning of such an outage."""
_OTHER_MEMBERS = "the members had been changed, so these nodes may not have been a quorum"
DECLARE_TOLERATES = (
    'if the system is replicated to survive that, declare `tolerates = "minority"` to have it '
    "checked; if not, `tolerates = 0`"
)


def judge_failovers(service: Service) -> Iterator[Verdict]:
    """Yield the failover times, and the first proved outage or else a warning of the longest."""
    quorum = Quorum.of(service.evidence.facts)
    if not (quorum.limits and service.nodes):
        return
    judge, found = _Judge(service), [*absences(service.faults, quorum)]
    times_s: dict[str, float] = {}
    for absence in found:
        if (time_s := judge.failover_time_s(absence)) is not None:
            times_s.setdefault(", ".join(absence.faults), time_s)
    if times_s:
        by_fault: Value = {**times_s}
        yield figures(slowest_failover_s=max(times_s.values()), failovers_s=by_fault)
    warnings = []
    for absence in found:
        for outage in judge.outages(absence):
            if (doubt := judge.doubt(absence, outage)) is None:
                yield invalid([_anomaly(service, absence, outage)])
                return
            if outage.served_ns is None or outage.outlasts_bound:
                warnings.append((outage.length_s, f"{_headline(absence, outage)}; {doubt}"))
    if warnings:
        length_s, text = max(warnings, key=lambda it: it[0])
        yield Rule.OUTAGE_AT_END.apply(figures(**{FAILOVER_OUTAGE: round(length_s, 3)}), text)


class _Judge:
    """Looks at the operations during the absences of one run."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._run = Circumstances(service)
        usual_s = failover_s(service.evidence.facts, service.bound_s)
        suspicious_s = max(2 * usual_s, Rule.OPEN_OUTAGE["share"] * service.bound_s)
        self._notable_ns = min(suspicious_s * NS, service.bound_ns)

    def failover_time_s(self, absence: Absence) -> float | None:
        """Return how long it took until a new write succeeded, if one did."""
        rows = self._heard(absence)
        ends_ns = self._service.ended[rows[self._progress[rows]]]
        return round((int(ends_ns.min()) - absence.from_ns) / NS, 3) if len(ends_ns) else None

    def outages(self, absence: Absence) -> Iterator[Outage]:
        """Yield the outages that are too long for a usual failover, those of all kinds first."""
        if absence.until_ns - absence.from_ns >= self._notable_ns:
            heard = self._heard(absence)
            for kind in (None, *self._service.kinds):
                yield from self._outages_of(kind, absence, heard)

    def _outages_of(self, kind: str | None, absence: Absence, heard: Integers) -> Iterator[Outage]:
        service, own = self._service, self._service.rows(kind, None)
        if not (own & service.ok & (service.ended <= absence.from_ns)).any():
            return
        # A `Fail` that may be an answer speaks for its own kind, but not for the others.
        answered = own & (self._succeeded if kind is None else ~service.unserved)
        answered &= service.completed
        failed = own & service.unserved
        answers_ns = np.sort(service.ended[heard[answered[heard]]])
        failures = heard[failed[heard] & self._are_clients_of(absence.rest, heard)]
        before = np.searchsorted(answers_ns, service.started[failures], "right")
        counts, firsts = np.unique(before, return_index=True)
        for answers, rows in zip(counts.tolist(), np.split(failures, firsts[1:]), strict=False):
            from_ns = int(service.started[rows[0]]) if answers else absence.from_ns
            length_ns = int(service.started[rows[-1]]) - from_ns
            if len(rows) < ATTEMPTS or length_ns < self._notable_ns:
                continue
            chance = service.chance(len(rows), answered, failed, from_ns)
            if chance <= (CHANCE if answers else UNLIKELY):
                yield Outage(
                    kind=kind,
                    node=None,
                    rows=rows,
                    period=QuietPeriod("", absence.from_ns, absence.until_ns),
                    from_ns=from_ns,
                    length_s=length_ns / NS,
                    outlasts_bound=service.outlasts_bound(rows, from_ns),
                    served_ns=int(answers_ns[answers]) if answers < len(answers_ns) else None,
                    chance=chance,
                )

    def doubt(self, absence: Absence, outage: Outage) -> str | None:
        """Return why an outage is no proof against the system."""
        service = self._service
        if not absence.is_promised:
            return _OTHER_MEMBERS if absence.have_members_changed else DECLARE_TOLERATES
        if not outage.outlasts_bound:
            return f"the fault was too short to test the recovery bound of {service.bound_s:g} s"
        from_ns = max(outage.from_ns, absence.counts_from_ns(service.bound_ns))
        late = outage.rows[service.started[outage.rows] >= from_ns + service.bound_ns]
        if len(late) < ATTEMPTS:
            return "the other nodes may still have been recovering from an earlier fault"
        if not all(self._are_clients_of([it], late).any() for it in self._to_ask(absence)):
            return "not every other node was asked after the recovery bound: raise --concurrency"
        exits = recorded_rules(service.evidence.notes, Rule.ENDED_DAEMON, Rule.RESTARTED_DAEMON)
        if any(exits) or find_exemption(self._run, outage) or self._run.nodes.left:
            return "another node may have exited or left"
        return None

    def _to_ask(self, absence: Absence) -> Collection[str]:
        """Return those of the rest that take clients, even if there were too few for all."""
        match self._service.evidence.facts.get(CLIENTS):
            case {"nodes": [*nodes]}:
                return absence.rest.intersection(map(str, nodes))
            case _:
                return absence.rest

    def _heard(self, absence: Absence) -> Integers:
        """Return the operations during an absence, without those that stayed at isolated nodes."""
        service, servers = self._service, self._service.history.node
        is_within = (service.started >= absence.from_ns) & (service.ended <= absence.until_ns)
        rows = np.flatnonzero(is_within & service.has_ended)
        is_of_rest = [from_canonical(name) in absence.rest for name in servers.dictionary]
        reached_rest = np.array([*is_of_rest, False])[servers.items[rows]]
        heard: Integers = rows[reached_rest | ~self._are_clients_of(absence.isolated, rows)]
        return heard

    def _are_clients_of(self, nodes: Collection[str], rows: Integers) -> Booleans:
        found = np.zeros(len(rows), np.bool_)
        for node in self._service.nodes.keys() & nodes:
            found |= self._service.nodes[node][rows]
        return found

    @cached_property
    def _succeeded(self) -> Booleans:
        """The successes, also those that came after their timeout."""
        slow = np.array([invoke for _, invoke in self._service.late_successes])
        return self._service.ok | np.isin(self._service.history.invoke_index, slow)

    @cached_property
    def _progress(self) -> Booleans:
        """The successful writes, if the load has any: reads may need no leader."""
        service = self._service
        writes = service.ok & service.meanings.rows(service.history, lambda it: not it.only_reads)
        return writes if writes.any() else service.ok


def _headline(absence: Absence, outage: Outage) -> str:
    return (
        f"no {outage.kind or 'operation'} succeeded at {', '.join(sorted(absence.rest))} for "
        f"{outage.length_s:.1f} s {WHILE_ONLY} {', '.join(sorted(absence.away))} "
        f"{'was' if len(absence.away) == 1 else 'were'} away ({', '.join(absence.faults)})"
    )


def _anomaly(service: Service, absence: Absence, outage: Outage) -> Anomaly:
    rows = outage.rows
    return Anomaly(
        name=NO_FAILOVER,
        explanation=(
            f"{_headline(absence, outage)}, which the system declares that it tolerates; "
            f"{len(rows):,} were tried; the recovery bound is {service.bound_s:g} s"
            f"{error_text(service, rows)}"
        ),
        operations=examples(service, rows),
    )
