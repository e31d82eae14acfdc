"""Judges the outages of single kinds of operation, and of single nodes.

A system that serves reads and refuses all writes has not recovered. Nor has one that works on two
nodes of three, or that stayed down until a later fault happened to restart it. An outage counts if
it goes on beyond the recovery bound, and is too long to be chance. That of a kind must have been
seen at every node. That of a node counts while others serve, unless they have taken its place.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

import numpy as np

from splitbrain.checkers.every_run.refusals import (
    error_text,
    failed_disks,
    prompt_refusals,
    restart_hint,
)
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid
from splitbrain.service.failover import has_handed_over, others_serve
from splitbrain.service.kinds import LEAST_FAILURES
from splitbrain.service.model import NEVER, NS, Outage, Service

NO_RECOVERY = "no-recovery"
CHANCE, UNLIKELY = Rule.UNPROVED_OUTAGE["chance"], Rule.UNPROVED_OUTAGE["unlikely"]
_NOT_EXPECTED_BACK = (Effect.CHANGES_MEMBERS, Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA)
_EXIT_MARKS = ("ended by itself", "ends by itself")
"""What the harness writes to the log of a daemon that exits."""


def judge_kinds(service: Service) -> Iterator[Verdict]:
    """Yield what the outages of each kind of operation after faults amount to."""
    outages = [
        outage
        for kind in service.kinds
        # Final reads go on with the keys that fail, which says nothing about the other keys.
        for outage in service.outages(kind=kind, until_ns=service.final_ns)
        if outage.period.after and _is_significant(outage)
    ]
    proved = [it for it in outages if it.outlasts_bound and _is_at_every_node(service, it)]
    exits = (GapKind.RESTARTED_DAEMON, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
    if any(recorded_gaps(service.evidence.notes, *exits)):
        yield _excused(Rule.OUTAGE_AFTER_EXIT, service, proved)
        return
    if proved and _has_exit_in_log(service):
        earlier = (outage for outage in proved if outage.period.until_ns != NEVER)
        yield _excused(Rule.OUTAGE_AFTER_EXIT, service, earlier)
        proved = [outage for outage in proved if outage.period.until_ns == NEVER]
    if proved:
        yield _accused_kind(service, proved)
        return
    for outage in outages:
        if outage.served_ns is not None and outage.from_ns == service.healed_ns:
            yield figures(recovery_s=round((outage.served_ns - outage.from_ns) / NS, 3))
    yield from _open_ends(service, outages)


def _is_at_every_node(service: Service, outage: Outage) -> bool:
    # Perhaps only a primary serves this kind. Successes may name nodes that clients never ask.
    nodes = service.history.node.items
    return bool(np.isin(np.unique(nodes[~service.ok]), nodes[outage.rows]).all())


def _accused_kind(service: Service, outages: Sequence[Outage]) -> Verdict:
    """Describe the first outage, and name the other kinds that failed in the same period."""
    first = min(outages, key=lambda outage: outage.from_ns)
    text = (
        f"{_headline(first)}, though no fault was active and {len(first.rows):,} were tried; the "
        f"recovery bound is {service.bound_s:g} s"
    )
    kinds = {str(outage.kind) for outage in outages if outage.period == first.period}
    if others := sorted(kinds - {str(first.kind)}):
        text += f"; {', '.join(others)} failed too"
    if successes := _other_successes(service, first):
        text += f"; {successes:,} other operations succeeded meanwhile"
    if first.served_ns is not None and first.served_ns > first.period.until_ns:
        text += "; it worked again only after a later fault"
    text += error_text(service, first.rows) + restart_hint(failed_disks(service, first.from_ns))
    return _accused(service, first, text)


def _open_ends(service: Service, outages: Sequence[Outage]) -> Iterator[Verdict]:
    """Name the kinds that still failed when the load ended, while others worked.

    That is a warning, or unknown if their failures in quiet periods add up to the bound.
    """
    by_kind: dict[str | None, list[Outage]] = {}
    for outage in outages:
        if outage.served_ns is None and _other_successes(service, outage) >= LEAST_FAILURES:
            by_kind.setdefault(outage.kind, []).append(outage)
    for kind, own in by_kind.items():
        failed_s = sum(outage.length_s for outage in own)
        text = (
            f"no {kind} succeeded again: {sum(len(outage.rows) for outage in own):,} failed in "
            f"{failed_s:.1f} s without faults, while other operations worked; to judge that, the "
            f"load must go on at every node for over {service.bound_s:g} s after the last fault"
        )
        rule = Rule.UNPROVED_OUTAGE if failed_s > service.bound_s else Rule.OUTAGE_AT_END
        yield rule.apply(figures(recovery_s=None), text)


def _other_successes(service: Service, outage: Outage) -> int:
    """Count the operations that began and succeeded between the first and the last failure."""
    between = slice(int(outage.rows[0]), int(outage.rows[-1]))
    has_ended = service.ended[between] <= service.started[outage.rows[-1]]
    return int((service.ok[between] & has_ended).sum())


def judge_nodes(service: Service) -> Iterator[Verdict]:
    """Yield what the gravest outage of each node amounts to, the earliest first."""
    unexplained, expected = node_outages(service), nodes_expected_back(service)
    for node in service.nodes:
        if node not in unexplained:
            long = [outage for outage in _outages_at(service, node) if outage.outlasts_bound]
            rule = Rule.REPLACED_NODE if node in expected else Rule.REMOVED_NODE
            yield _excused(rule, service, long[:1])
    has_exit = bool(unexplained) and _has_exit_in_log(service)
    for node, outage in sorted(unexplained.items(), key=lambda item: item[1].from_ns):
        if has_exit and outage.period.until_ns != NEVER:
            yield _excused(Rule.OUTAGE_AFTER_EXIT, service, [outage])
        else:
            yield _of_node(service, node, outage)


def nodes_expected_back(service: Service) -> Sequence[str]:
    """Return the nodes that have served, and were neither removed nor damaged."""
    if "leave" in service.kinds:  # the workload itself removes members
        return ()
    exits = recorded_gaps(service.evidence.notes, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
    excused = {gap.node for gap in exits} | nodes_hit(service.faults, *_NOT_EXPECTED_BACK)
    served = (node for node, rows in service.nodes.items() if (rows & service.ok).any())
    return [node for node in served if node not in excused]


def node_outages(service: Service) -> Mapping[str, Outage]:
    """Return the gravest outage of each node that has one without a good reason."""
    found = {}
    for node in nodes_expected_back(service):
        own = [it for it in _outages_at(service, node) if not has_handed_over(service, node, it)]
        if own:
            found[node] = max(own, key=lambda it: (it.outlasts_bound, it.served_ns is None))
    return found


def _outages_at(service: Service, node: str) -> Iterator[Outage]:
    """Yield a node's outages that are as long as the bound or open, while other nodes served."""
    for kind in (None, *service.kinds):
        for outage in service.outages(kind=kind, node=node):
            is_long = outage.length_s >= service.bound_s or outage.is_open
            is_usual = outage.outlasts_bound and outage.chance > UNLIKELY
            if not is_long or is_usual or not others_serve(service, node, outage):
                continue
            if kind is None or _serves_other_kinds(service, node, outage):
                yield outage


def _serves_other_kinds(service: Service, node: str, outage: Outage) -> bool:
    """Return whether the node answered other operations until the end of this outage."""
    last_ns = service.started[outage.rows[-1]]
    recent = (service.started >= (outage.from_ns + last_ns) // 2) & (service.ended <= last_ns)
    return int((recent & service.ok & service.nodes[node]).sum()) >= LEAST_FAILURES


def _of_node(service: Service, node: str, outage: Outage) -> Verdict:
    text = f"{_headline(outage)}, while other nodes served; {len(outage.rows):,} were tried"
    text += error_text(service, outage.rows)
    if not outage.outlasts_bound:
        text += (
            f"; to judge that, the load must go on for over {service.bound_s:g} s without faults"
        )
        return Rule.OUTAGE_AT_END.apply(figures(), text) if _is_significant(outage) else figures()
    text += f"; the recovery bound is {service.bound_s:g} s"
    verdict = figures(recovery_s=None) if outage.served_ns is None else figures()
    if outage.served_ns is not None:
        meanwhile = range(outage.period.until_ns, outage.served_ns)
        cures = (life for life in service.faults if (life.begun_ns or 0) in meanwhile)
        if node not in nodes_hit(cures, Effect.ENDS_PROCESS):
            text += (
                f"; it served again after {(outage.served_ns - outage.from_ns) / NS:.1f} s: if "
                "that is acceptable, raise recovery_bound_s"
            )
            return Rule.LATE_NODE.apply(verdict, text, excused=NO_RECOVERY)
        text += "; it served again only after a later fault had restarted it"
    if node in nodes_hit(service.faults, Effect.DENIES_WRITES):
        text += restart_hint([node])
        return Rule.OUTAGE_AFTER_DISK_ERROR.apply(verdict, text, excused=NO_RECOVERY)
    if outage.chance > CHANCE:
        text += "; too few were tried to be sure: raise --rate"
        return Rule.UNPROVED_OUTAGE.apply(verdict, text)
    return _accused(service, outage, text)


def _is_significant(outage: Outage) -> bool:
    return len(outage.rows) >= LEAST_FAILURES and outage.chance <= CHANCE


def _has_exit_in_log(service: Service) -> bool:
    """Return whether a daemon exited by itself at some time."""
    pieces = (piece for log in service.evidence.logs or () for piece in log.pieces())
    return any(mark in piece for piece in pieces for mark in _EXIT_MARKS)


def _headline(outage: Outage) -> str:
    where = f" at {outage.node}" if outage.node else ""
    since = f" after {outage.period.after} was healed" if outage.period.after else ""
    return f"no {outage.kind or 'operation'} succeeded{where} for {outage.length_s:.1f} s{since}"


def _excused(rule: Rule, service: Service, outages: Iterable[Outage]) -> Verdict:
    texts = (_headline(outage) + error_text(service, outage.rows) for outage in outages)
    return rule.apply(figures(), *texts, excused=NO_RECOVERY)


def _accused(service: Service, outage: Outage, text: str) -> Verdict:
    shown = outage.rows[[0, len(outage.rows) // 2, -1]].tolist()
    is_overcome = outage.served_ns is not None and outage.served_ns <= outage.period.until_ns
    anomaly = Anomaly(
        name=NO_RECOVERY,
        explanation=text,
        operations=tuple(service.history[row] for row in shown),
        prompt_refusals=0 if is_overcome else prompt_refusals(service, outage.rows),
    )
    return invalid([anomaly], recovery_s=None)
