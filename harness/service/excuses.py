"""Says why an item of the checklist need not pass, or why its failures prove nothing.

An excuse lets the run be valid, and a doubt makes it unknown. Each is about one item, and rests on
a fault or on something that the run has observed. What an error says is never a reason: a broken
node can call itself a replica, and a store can call lost data "not found".
"""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import cache, cached_property

import numpy as np

from splitbrain.core.columns import Integers
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.history import FAIL_CODE
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.value import Value, canonical
from splitbrain.service.failover import has_handed_over
from splitbrain.service.kinds import ATTEMPTS, UNLIKELY
from splitbrain.service.model import NEVER, NS, Outage, Service

CHANCE = Rule.UNPROVED_OUTAGE["chance"]
_DAMAGE = (Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA)
_EXIT_MARKS = ("ended by itself", "ends by itself")
"""What the harness writes to the log of a daemon that exits."""
_BEFORE_OR_AFTER_REQUEST = re.compile(
    r"^(?:no connection|cannot open|ValueError|JSONDecodeError|UnicodeDecodeError)\b"
)
"""How the harness records that a client could not connect, or could not parse a reply."""
_DECLARE = (
    "that may be a proper answer: if so, return `Ok(applied=False)`; if not, declare the "
    'operation, as in `Function(name="{kind}", writes=True)`'
)


class Excuses:
    """The excuses and doubts in one run."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._fails_for_removed_keys = cache(self._is_never_read_after)
        self._fails_once_empty = cache(self._fails_after_success)

    def excuse(self, outage: Outage) -> tuple[Rule, str] | None:
        """Return the rule under which an outage does not count, and the reason."""
        node = outage.node
        if node is not None and node not in self.expected_nodes:
            return Rule.EXPLAINED_OUTAGE, f"{node} was removed or damaged, or its daemon is down"
        if outage.keys is not None:
            return self._excuse_of_key(outage)
        return self._excuse_of_kind_or_node(outage)

    def _excuse_of_kind_or_node(self, outage: Outage) -> tuple[Rule, str] | None:
        service, node = self._service, outage.node
        if node is not None and has_handed_over(service, node, outage):
            return Rule.EXPLAINED_OUTAGE, "other nodes have taken over"
        if outage.period.until_ns != NEVER and self._had_exit:
            return Rule.EXPLAINED_OUTAGE, "a daemon had exited, and only a later fault started it"
        if node is None and self._nodes_with(Rule.DOWN_DAEMON):
            return Rule.EXPLAINED_OUTAGE, "a daemon is down, which is reported by itself"
        if self._are_refusals(outage) and not self._are_suspicious(outage):
            return Rule.OUTAGE_AT_END, "these were taken for proper refusals"
        return None

    def doubt(self, outage: Outage) -> str | None:
        """Return why an outage that has outlasted the bound is no proof against the system."""
        service, rows = self._service, outage.rows
        proves = service.unserved[rows]
        if service.is_of_final_reads(outage):  # whatever they are called, they must be answered
            is_error = (service.history.outcome[rows] != FAIL_CODE) | service.reports_problem
            proves = proves | (is_error & service.completed[rows])
        if not service.outlasts_bound(rows[proves], outage.from_ns):
            if not service.completed[rows].all():
                return "the client raised that error, and may be at fault"
            if outage.kind is not None and not service.meanings[outage.kind].is_declared:
                return _DECLARE.format(kind=outage.kind)
            return "the system may have refused these rightly, or answered after the timeout"
        if outage.keys is not None:
            return self._doubt_of_key(outage)
        # A hunt looks at millions of series in its loads, but at few retries.
        is_retried = service.started[rows[-1]] >= service.retry_ns
        is_sure = is_retried and service.has_sure_retries(outage.kind)
        if not is_sure and outage.chance > (UNLIKELY if is_retried else CHANCE):
            return "too few were tried to be sure: raise --rate"
        node = outage.node
        return self._doubt_of_kind(outage) if node is None else self._doubt_of_node(outage, node)

    @cached_property
    def expected_nodes(self) -> Collection[str]:
        """The nodes with clients that were neither removed nor damaged."""
        service = self._service
        if "leave" in service.kinds and service.meanings["leave"].may_be_refused:
            return ()  # the workload itself removes members
        excused = self._nodes_with(Rule.ENDED_DAEMON, Rule.DOWN_DAEMON)
        excused |= nodes_hit(service.faults, *_DAMAGE)
        excused |= {node for life in service.faults for node in life.changed_members}
        return [node for node in service.nodes if node not in excused]

    # Kinds and nodes.

    def _are_refusals(self, outage: Outage) -> bool:
        service, rows = self._service, outage.rows
        if outage.kind is not None and not service.meanings[outage.kind].may_be_refused:
            return False
        # A node that was still starting has failed for other reasons at first.
        rows = rows[::-1][np.unique(service.history.node.items[rows[::-1]], return_index=True)[1]]
        is_answer = service.ok[rows] | (service.history.outcome[rows] == FAIL_CODE)
        return bool((is_answer & service.completed[rows] & ~service.unserved[rows]).all())

    def _are_suspicious(self, refusals: Outage) -> bool:
        """Return whether refusals leave it unproved that the system serves."""
        service, kind, rows = self._service, refusals.kind, refusals.rows
        is_declared = kind is None or service.meanings[kind].is_declared
        if not is_declared and (service.ok & ~service.on_unused_keys)[rows[-ATTEMPTS:]].all():
            return False  # `Ok(applied=False)` is how a client says "sold out"
        return service.has_retries and self._follows_fault(refusals)

    def _follows_fault(self, outage: Outage) -> bool:
        """Return whether it had worked until a fault came. An item that is sold out needs none."""
        service = self._service
        own = service.rows(outage.kind, outage.node)
        worked_ns = int(service.ended[own & service.worked].max(initial=0))
        until_ns = next(it.until_ns for it in service.periods if it.until_ns > worked_ns)
        was_quiet = any(it.from_ns <= worked_ns < it.until_ns for it in service.periods)
        refused = int((own & (service.started > worked_ns) & (service.ended < until_ns)).sum())
        chance = service.chance(refused, own & service.worked, own & ~service.worked, worked_ns)
        if outage.is_relapse:
            return service.had_faults and worked_ns <= service.rejoined_ns + service.prompt_ns
        return not (was_quiet and chance <= CHANCE)

    def _doubt_of_kind(self, outage: Outage) -> str | None:
        service, rows = self._service, outage.rows
        # Successes may name nodes that clients never ask.
        nodes = service.history.node.items
        if not np.isin(np.unique(nodes[~service.ok]), nodes[rows]).all():
            return "not every node was asked, and perhaps only a primary serves that"
        if not service.had_faults:
            return "there was no fault, so the system may be full or set up wrongly"
        if self._nodes_with(Rule.ENDED_DAEMON):
            return "a daemon has exited"
        of_load = rows[~service.is_final[rows]]
        if self._is_damaged and not service.outlasts_bound(of_load, outage.from_ns):
            return "a fault had damaged or erased files"
        return None

    def _doubt_of_node(self, outage: Outage, node: str) -> str | None:
        service = self._service
        if outage.served_ns is not None:
            meanwhile = range(outage.period.until_ns, outage.served_ns)
            cures = (life for life in service.faults if (life.begun_ns or 0) in meanwhile)
            if node not in nodes_hit(cures, Effect.ENDS_PROCESS):
                return (
                    f"it served again after {(outage.served_ns - outage.from_ns) / NS:.1f} s: if "
                    "that is acceptable, raise recovery_bound_s"
                )
        return restart_hint({node} & nodes_hit(service.faults, Effect.DENIES_WRITES))

    # Keys.

    def _excuse_of_key(self, outage: Outage) -> tuple[Rule, str] | None:
        service, kind = self._service, str(outage.kind)
        if self._is_damaged or self._nodes_with(Rule.ENDED_DAEMON, Rule.DOWN_DAEMON):
            return Rule.EXCUSED_KEYS, "a fault had damaged or erased files, or a daemon is down"
        if service.reports_problem:
            return None
        usual = service.usual_failures(kind, served=True)
        is_removed = any(
            usual > 0 or self._fails_for_removed_keys(kind, it) for it in self._removals(outage)
        )
        if is_removed or (
            self._are_refusals(outage) and (usual > 0 or self._fails_once_empty(kind))
        ):
            return Rule.EXCUSED_KEYS, "that seems to be how the client says that nothing is there"
        return None

    def _doubt_of_key(self, outage: Outage) -> str | None:
        service, rows, key = self._service, outage.rows, next(iter(outage.keys or ()), None)
        # A large key may always time out. A system's own report can settle that.
        if not (isinstance(key, str) and canonical(key) in (service.unsettled or "")):
            rows = rows[service.ended[rows] - service.started[rows] <= service.prompt_ns]
            if len(rows) and service.has_error(_BEFORE_OR_AFTER_REQUEST)[rows].all():
                return "the client raised that error, and may be at fault"
        asked = {outage.node} if outage.node else {*service.serving_nodes(str(outage.kind))}
        if not (asked <= self._nodes_of(rows) and service.outlasts_bound(rows, outage.from_ns)):
            return "not every node answered at once with an error: raise --operation-timeout"
        if service.reports_problem:
            return None
        if self._removals(outage):
            return "the key may have been deleted: return `Ok(None)` for such a key"
        if not (service.had_faults or service.is_of_final_reads(outage)):
            return "there was no fault, so the key may be full"
        return restart_hint(failed_disks(service))

    def _removals(self, outage: Outage) -> Collection[str]:
        """Return the kinds that may have removed a key whose reads end with `Fail`."""
        service, rows = self._service, outage.rows
        is_fail = service.history.outcome == FAIL_CODE
        if not (service.meanings[str(outage.kind)].only_reads and is_fail[rows].all()):
            return ()
        on_key = np.flatnonzero((service.keys == service.keys[rows[0]]) & ~is_fail)
        kinds = {
            kind: int(own[on_key].argmax())
            for kind, own in service.kinds.items()
            if service.meanings[kind].writes and own[on_key].any()
        }
        creator = min(kinds, key=kinds.__getitem__, default=None)
        return [
            kind
            for kind in kinds
            if service.meanings[kind].removes
            and (service.meanings[kind].is_declared or kind != creator)
        ]

    def _is_never_read_after(self, read: str, removal: str) -> bool:
        """Return whether final reads succeed, but on no key whose last change was this removal."""
        service = self._service
        was_read = service.keys[service.kinds[read] & service.ok & service.is_final]
        changes = service.meanings.rows(service.history, lambda it: it.writes)
        latest_first = np.flatnonzero(changes & service.history.took_effect)[::-1]
        last = latest_first[np.unique(service.keys[latest_first], return_index=True)[1]]
        removed = service.keys[last[service.kinds[removal][last]]]
        has_examples = len(was_read) > 0 and len(removed) >= ATTEMPTS
        return has_examples and not np.isin(removed, was_read).any()

    def _fails_after_success(self, kind: str) -> bool:
        """Return whether a final read failed on a key that it had read, as on an emptied queue."""
        service, read = self._service, set()
        own = service.kinds[kind] & service.is_final & (service.started < service.retry_ns)
        for row in np.flatnonzero(own).tolist():
            if service.ok[row]:
                read.add(int(service.keys[row]))
            elif service.history.outcome[row] == FAIL_CODE and int(service.keys[row]) in read:
                return True
        return False

    # What happened in the run.

    def _nodes_of(self, rows: Integers) -> set[Value]:
        return {node for node, own in self._service.nodes.items() if own[rows].any()}

    def _nodes_with(self, *rules: Rule) -> set[str | None]:
        return {record.node for record in recorded_rules(self._service.evidence.notes, *rules)}

    @cached_property
    def _is_damaged(self) -> bool:
        return bool(nodes_hit(self._service.faults, *_DAMAGE))

    @cached_property
    def _had_exit(self) -> bool:
        pieces = (piece for log in self._service.evidence.logs or () for piece in log.pieces())
        return any(mark in piece for piece in pieces for mark in _EXIT_MARKS)


def failed_disks(service: Service, at_ns: int = NEVER) -> Collection[str]:
    """Return the nodes that had a disk error before a time, and that no fault restarted since."""
    healed = [life for life in service.faults if (life.healed_ns or NEVER) <= at_ns]
    nodes: set[str] = set()
    for life in sorted(healed, key=lambda life: life.healed_ns or 0):
        nodes = (nodes - life.hit(Effect.ENDS_PROCESS)) | life.hit(Effect.DENIES_WRITES)
    return nodes


def restart_hint(nodes: Collection[str]) -> str | None:
    """Return advice about `to_restart` for nodes that had a disk error, if there are any."""
    if not nodes:
        return None
    return (
        f"{', '.join(sorted(nodes))} had a disk error: if the system needs a restart after that "
        "by design, return its daemon from `to_restart`"
    )
