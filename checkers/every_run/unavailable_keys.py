"""Judges the keys that the final reads could not read, in a system that served after healing.

A key is unavailable if every working node has answered its reads with an error, and that went on
beyond the recovery bound. Only errors that the system answered count, since a slow machine causes
timeouts too. Timeouts and failed connections do count for a key that the system's own report names
in quotes, as in `the queue "queue/14" has no leader`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import cached_property

import numpy as np

from splitbrain.checkers.every_run.refusals import (
    answered_errors,
    error_text,
    failed_disks,
    prompt_refusals,
    restart_hint,
)
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import OWN_READ
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import FAIL_CODE
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid
from splitbrain.service.keys import FailedRead, failed_reads, keys_of
from splitbrain.service.kinds import READS
from splitbrain.service.model import NS, Service

UNAVAILABLE_KEY = "unavailable-key"
SHOWN = 3
_FINAL_READS = READS | {"drain", "subscribers", "view"}
"""The built-in final operations that a healthy system never refuses."""
_KEEPING = READS | {"write", "cas", "add", "append", "increment"}
"""After these a key certainly still exists."""
_NOT_FOUND = re.compile(
    r"n[o']t[ _-]?(?:found|exist)|no[ _-]?such(?![ _-]?file)|unknown[ _-]?key|no[ _-]?rows?\b"
    r"|deleted|nonode|\b404\b",
    re.IGNORECASE,
)
_ADVICE = {
    Rule.DAMAGED_KEYS: "; a fault had damaged or erased files, or a daemon is down",
    Rule.ERROR_AS_ANSWER: "; that may be how the client says that there is nothing to read",
    Rule.OUTAGE_AT_END: "; they were not tried for long enough to judge that",
    Rule.UNPROVED_OUTAGE: (
        "; not every node answered with an error: read at every node, or raise --operation-timeout"
    ),
    Rule.UNCLEAR_FAILURE: (
        "; if it must succeed, name it in the workload's `final_read`; if that is a proper answer, "
        "return `Ok(applied=False)`, or `Ok(None)` for a deleted key"
    ),
}


def judge_keys(service: Service) -> Iterator[Verdict]:
    """Yield what the final reads that only failed amount to."""
    judge = _Judge(service)
    by_rule: dict[Rule, list[FailedRead]] = {}
    proved: list[FailedRead] = []
    for read in judge.reads():
        if rule := judge.excuse(read) or judge.doubt(read):
            by_rule.setdefault(rule, []).append(read)
        else:
            proved.append(read)
    if proved:  # the run stops asking once it is sure of one key
        proved += by_rule.pop(Rule.OUTAGE_AT_END, [])
    for rule, own in by_rule.items():
        advice = _ADVICE.get(rule) or restart_hint(failed_disks(service))
        yield rule.apply(figures(), _description(service, own) + advice, excused=UNAVAILABLE_KEY)
    if proved:
        count = max(1, len(keys_of(proved)))
        yield invalid([_anomaly(service, proved)], found={UNAVAILABLE_KEY: count})


def unexcused_reads(service: Service) -> Sequence[FailedRead]:
    """Return the final reads that only failed, and must succeed in time."""
    judge = _Judge(service)
    return [read for read in judge.reads() if judge.excuse(read) is None]


class _Judge:
    """Finds the rule that applies to a failed read."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def reads(self) -> Sequence[FailedRead]:
        """Return the failed reads. A system that answers nothing at all is judged as a whole."""
        reads = failed_reads(self._service)
        return [read for read in reads if read.others_worked or self._answered[read.rows].any()]

    def excuse(self, read: FailedRead) -> Rule | None:
        """Return why the read need not ever succeed."""
        if self._is_damaged:
            return Rule.DAMAGED_KEYS
        if not self._service.unsettled and self._may_be_answers[read.rows].any():
            return Rule.ERROR_AS_ANSWER
        return None

    def doubt(self, read: FailedRead) -> Rule | None:
        """Return why its failures prove nothing."""
        service, key = self._service, next(iter(read.keys), None)
        if not read.outlasts_bound:
            return Rule.OUTAGE_AT_END
        is_named = isinstance(key, str) and canonical(key) in (service.unsettled or "")
        refused = read.rows if is_named else read.rows[self._answered[read.rows]]
        is_everywhere = self._working_nodes <= self._nodes_of(refused)
        if not (is_everywhere and service.outlasts_bound(refused, read.from_ns)):
            return Rule.UNPROVED_OUTAGE
        if service.unsettled:
            return None
        if self._unclear[refused].any() or self._fails_after_delete[refused].any():
            return Rule.UNCLEAR_FAILURE
        return Rule.OUTAGE_AFTER_DISK_ERROR if self._has_failed_disk else None

    @cached_property
    def _is_damaged(self) -> bool:
        service = self._service
        exits = recorded_gaps(service.evidence.notes, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
        damaged = nodes_hit(service.faults, Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA)
        return bool(damaged) or any(exits)

    @cached_property
    def _has_failed_disk(self) -> bool:
        return bool(failed_disks(self._service))

    @cached_property
    def _answered(self) -> Booleans:
        return answered_errors(self._service)

    @cached_property
    def _working_nodes(self) -> set[Value]:
        service = self._service
        served = service.ok & (service.started >= service.healed_ns)
        if not service.nodes:
            return self._nodes_of(np.flatnonzero(served))
        return {node for node, rows in service.nodes.items() if (rows & served).any()}

    def _nodes_of(self, rows: Integers) -> set[Value]:
        nodes = self._service.history.node
        one_each = rows[np.unique(nodes.items[rows], return_index=True)[1]]
        return {nodes.value(row) for row in one_each.tolist()}

    @cached_property
    def _unclear(self) -> Booleans:
        """Each `Fail` of an operation of the user's own, which may have a condition."""
        service = self._service
        failed: Booleans = (service.history.outcome == FAIL_CODE) & ~service.unserved
        return failed & ~self._of_kinds(_FINAL_READS | {str(service.evidence.facts.get(OWN_READ))})

    @cached_property
    def _fails_after_delete(self) -> Booleans:
        """Each `Fail` on a key that may be deleted. It can mean "not found", in any words."""
        failed: Booleans = self._service.history.outcome == FAIL_CODE
        keys = self._service.keys
        return failed & np.isin(keys, keys[self._of_kinds(frozenset({"delete"})) & ~failed])

    @cached_property
    def _may_be_answers(self) -> Booleans:
        """The failures that a healthy system gives too: a key was deleted, or a queue is empty."""
        service, keys = self._service, self._service.keys
        is_final = service.started >= service.final_ns
        may_delete = ~self._of_kinds(_KEEPING) & ~is_final & (service.history.outcome != FAIL_CODE)
        found = service.has_error(_NOT_FOUND) & np.isin(keys, keys[may_delete])
        found &= service.history.outcome == FAIL_CODE
        for rows in service.kinds.values():
            unclear = self._unclear & rows
            if unclear.any() and self._fails_when_healthy(rows):
                found |= unclear
        return found

    def _fails_when_healthy(self, kind: Booleans) -> bool:
        """Return whether a kind failed before any fault, or at the end on a key it had read."""
        service = self._service
        calm = service.ended < min(service.periods[0].until_ns, service.final_ns)
        if (kind & calm & self._unclear).any():
            return True
        read: set[int] = set()
        for row in np.flatnonzero(kind & (service.started >= service.final_ns)).tolist():
            if service.ok[row]:
                read.add(int(service.keys[row]))
            elif self._unclear[row] and int(service.keys[row]) in read:
                return True
        return False

    def _of_kinds(self, kinds: frozenset[str]) -> Booleans:
        rows = np.zeros(len(self._service.history), np.bool_)
        for kind in kinds & self._service.kinds.keys():
            rows |= self._service.kinds[kind]
        return rows


def _description(service: Service, reads: Sequence[FailedRead]) -> str:
    keys, rows = keys_of(reads), np.concatenate([read.rows for read in reads])
    names = ", ".join([*map(canonical, keys[:SHOWN]), *["..."] * (len(keys) > SHOWN)])
    what = f"the key {names}" if len(keys) == 1 else f"{len(keys):,} keys ({names})"
    length_s = max(int(service.started[read.rows[-1]]) - read.from_ns for read in reads) / NS
    others = "while other keys worked" if reads[0].others_worked else "nor could anything else"
    return (
        f"{what if keys else 'the data'} could not be read for {length_s:.1f} s without faults, "
        f"{others}; the recovery bound is {service.bound_s:g} s{error_text(service, rows)}"
    )


def _anomaly(service: Service, reads: Sequence[FailedRead]) -> Anomaly:
    report = f"; the system reports: {service.unsettled}" if service.unsettled else ""
    nodes = service.history.node.items
    last_at_each_node = {nodes[row]: row for row in reads[0].rows.tolist()}
    return Anomaly(
        name=UNAVAILABLE_KEY,
        explanation=_description(service, reads) + report,
        operations=tuple(service.history[row] for row in sorted(last_at_each_node.values())),
        prompt_refusals=prompt_refusals(service, np.concatenate([read.rows for read in reads])),
    )
