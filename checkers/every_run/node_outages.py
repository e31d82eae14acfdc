"""Finds nodes that served their clients, and do not serve them again while other nodes do.

A system that works on two nodes of three has not recovered, although operations of every kind
succeed. So the method of `outages` is applied to the clients of each node: a series of failures
without a fault is an outage if it outlasts the recovery bound and is too long to be chance. An
operation counts for the node that its client was given, also if a leader answered it.

A node may be right to refuse. A former primary that is now a replica shows in two ways: other nodes
now serve what they refused before, or its errors send the client on to a leader. A node that was
removed, or whose files a fault destroyed, is not expected back either.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.every_run.outages import (
    CHANCE,
    NEVER,
    NS,
    QuietPeriod,
    chance_of_series,
    has_exit_in_log,
    quiet_periods,
    rows_by_kind,
    unserved,
)
from splitbrain.checkers.every_run.refusals import errors_matching, with_refusals
from splitbrain.checkers.every_run.stats import ERROR_SHOWN, most_frequent_error
from splitbrain.checkers.every_run.unavailable_keys import ATTEMPTS
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import CLIENTS, Evidence
from splitbrain.core.fault_history import by_beginning, fault_lives, nodes_hit
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation_kinds import LEAST_FAILURES
from splitbrain.core.verdict import Anomaly, Status, Verdict

ANY_KIND = "operation"
UNLIKELY = 1e-3
"""A series that is more likely than `CHANCE`, but less than this, leaves the verdict unknown."""

_NOT_EXPECTED_BACK = (Effect.CHANGES_MEMBERS, Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA)
_REDIRECT = re.compile(
    r"not[ _-]?(?:the |a )?(?:current |writable ?)?(?:leader|primary|master)|redirect|\bmoved\b"
    r"|(?:leader|primary|master) is (?!un|not|down|lost|gone|dead)|read[ -]?only (?:replica|slave)"
    r"|\b(?:is|am) an? (?:replica|standby|secondary|follower|backup)\b",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeOutage:
    """Failures at one node in a time without faults, with no success there between them."""

    node: str
    kind: str
    """The kind of operation, or `ANY_KIND`."""
    rows: Integers
    period: QuietPeriod
    from_ns: int
    """The healing, or the first failure if the node has served since."""
    served_ns: int | None
    """When the node served again, if it did."""
    chance: float


def with_node_outages(
    verdict: Verdict, history: History, evidence: Evidence, bound_s: float
) -> Verdict:
    """Return a verdict on recovery with what the clients of single nodes saw."""
    if verdict.anomalies:
        return verdict
    outages = Service(history, evidence, bound_s).outages()
    if outages and has_exit_in_log(evidence):
        # A daemon may rightly exit under a fault, and during the load only a crash restarts it.
        outages = [outage for outage in outages if outage.period.until_ns == NEVER]
    for outage in outages:
        text = _description(history, outage)
        if not _outlasts(history, outage, bound_s):
            if len(outage.rows) >= LEAST_FAILURES and outage.chance <= CHANCE:
                advice = f"to judge that, the load must go on for over {bound_s:g} s without faults"
                verdict = replace(verdict, warnings=(*verdict.warnings, f"{text}; {advice}"))
            continue
        text += f"; the recovery bound is {bound_s:g} s"
        if outage.served_ns is None:
            verdict = replace(verdict, stats={**verdict.stats, "recovery_s": None})
        if (doubt := _doubt(outage, evidence)) is None:
            return with_refusals(
                _accused(verdict, history, outage, text), history, evidence, outage.rows
            )
        reasons = (*verdict.reasons, f"{text}; {doubt}")
        verdict = replace(verdict, status=Status.UNKNOWN, reasons=reasons, judges=True)
    return verdict


class Service:
    """How the clients of each node were served in a run."""

    def __init__(self, history: History, evidence: Evidence, bound_s: float) -> None:
        self._history, self._evidence, self._bound_s = history, evidence, bound_s
        self._started, self._ended = history.start_ns, history.end_ns.items
        self._ok: Booleans = history.outcome == OK_CODE
        self._periods = _periods(evidence)
        self._nodes = _rows_by_node(history, evidence)
        self._kinds = dict(rows_by_kind(history))
        self._failed = np.zeros(len(history), np.bool_)
        for kind, rows in self._kinds.items():
            self._failed |= unserved(history, evidence, kind, rows)
        self._period_of = (
            np.searchsorted([it.from_ns for it in self._periods], self._started, "right") - 1
        )
        until_ns = np.array([*(period.until_ns for period in self._periods), -1])
        self._is_quiet: Booleans = self._ended <= until_ns[self._period_of]

    def outages(self) -> Sequence[NodeOutage]:
        """Return the series that outlast the bound or last to the end, at most one for a node."""
        worst = map(self._worst_at, self._expected_back())
        return sorted(filter(None, worst), key=lambda outage: outage.from_ns)

    def not_asked_again(self) -> Sequence[str]:
        """Return the nodes that have served, and got no operation since the last healing."""
        healed = self._started >= self._periods[-1].from_ns
        return [node for node in self._expected_back() if not (self._nodes[node] & healed).any()]

    def _expected_back(self) -> Sequence[str]:
        if "leave" in self._history.functions:  # the workload itself removes members
            return ()
        exits = recorded_gaps(self._evidence.notes, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
        excused = {gap.node for gap in exits}
        excused |= nodes_hit(fault_lives(self._evidence.faults), *_NOT_EXPECTED_BACK)
        served = (node for node, rows in self._nodes.items() if (rows & self._ok).any())
        return [node for node in served if node not in excused]

    def _worst_at(self, node: str) -> NodeOutage | None:
        found = [*self._series(node, ANY_KIND, self._nodes[node])]
        for kind, rows in self._kinds.items():
            own = self._series(node, kind, self._nodes[node] & rows)
            found += filter(self._serves_other_kinds, own)

        def gravity(outage: NodeOutage) -> tuple[bool, bool]:
            return _outlasts(self._history, outage, self._bound_s), outage.served_ns is None

        return max(filter(self._is_unexplained, found), key=gravity, default=None)

    def _series(self, node: str, kind: str, own: Booleans) -> Iterator[NodeOutage]:
        rows = np.flatnonzero(own & self._failed & self._is_quiet)
        if not len(rows):
            return
        successes_ns = np.sort(self._ended[own & self._ok])
        # The failures of one series have the same period, and the same successes before them.
        before = np.searchsorted(successes_ns, self._ended[rows])
        follows = self._started[rows] >= np.append(successes_ns, NEVER)[before - 1]
        rows, before = rows[follows], before[follows]
        edges = np.flatnonzero(np.diff(before) | np.diff(self._period_of[rows])) + 1
        for begin, end in zip([0, *edges], [*edges, len(rows)], strict=True) if len(rows) else ():
            successes, period = int(before[begin]), self._periods[self._period_of[rows[begin]]]
            worked_ns, is_last = int(successes_ns[successes - 1]), successes == len(successes_ns)
            from_ns = period.from_ns if worked_ns < period.from_ns else self._started[rows[begin]]
            is_long = self._started[rows[end - 1]] - from_ns >= self._bound_s * NS
            if is_long or (is_last and period.until_ns == NEVER):
                yield NodeOutage(
                    node=node,
                    kind=kind,
                    rows=rows[begin:end],
                    period=period,
                    from_ns=int(from_ns),
                    served_ns=None if is_last else int(successes_ns[successes]),
                    chance=self._chance(int(end - begin), own & (self._ended <= worked_ns)),
                )

    def _chance(self, length: int, earlier: Booleans) -> float:
        return min(
            chance_of_series(length, int((rows & self._ok).sum()), int((rows & self._failed).sum()))
            for rows in (earlier, earlier & self._is_quiet)
        )

    def _serves_other_kinds(self, outage: NodeOutage) -> bool:
        """Return whether the node answered other operations until the end of this series."""
        last_ns = self._started[outage.rows[-1]]
        recent = (self._started >= (outage.from_ns + last_ns) // 2) & (self._ended <= last_ns)
        return int((recent & self._ok & self._nodes[outage.node]).sum()) >= LEAST_FAILURES

    def _is_unexplained(self, outage: NodeOutage) -> bool:
        redirects = errors_matching(self._history, _REDIRECT)[
            self._history.error.items[outage.rows]
        ]
        if 2 * redirects.sum() >= len(outage.rows):
            return False
        if outage.chance > UNLIKELY and _outlasts(self._history, outage, self._bound_s):
            return False
        failed_kinds = (rows for rows in self._kinds.values() if rows[outage.rows].any())
        return any(self._others_serve_as_before(outage, rows) for rows in failed_kinds)

    def _others_serve_as_before(self, outage: NodeOutage, kind: Booleans) -> bool:
        """Return whether other nodes serve a kind of operation, and have not replaced this one.

        They have if their shares of successes grew, together, by half of what the node's share was.
        """
        until_ns = min(outage.served_ns or NEVER, outage.period.until_ns)
        tried = self._ok | self._failed
        now = tried & kind & (self._started >= outage.from_ns) & (self._ended <= until_ns)
        others = [rows for node, rows in self._nodes.items() if node != outage.node]
        if not any((rows & now & self._ok).any() for rows in others):
            return False
        own, before = self._nodes[outage.node], self._baseline(outage, kind)
        lost, gained = self._share(own & before), 0.0
        for rows in others:
            # A node that nobody asked may have taken over too.
            share = (
                self._share(self._from_first_success(rows & now)) if (rows & now).any() else lost
            )
            gained += max(0.0, share - self._share(rows & before)) if (rows & before).any() else 0.0
        return gained < lost / 2

    def _baseline(self, outage: NodeOutage, kind: Booleans) -> Booleans:
        """Return the operations that show who served at first; of other kinds if there are none."""
        own = self._nodes[outage.node]
        worked_ns = self._ended[
            own & self._ok & (self._ended <= self._started[outage.rows[0]])
        ].max()
        earlier = self._from_first_success((self._ok | self._failed) & (self._ended <= worked_ns))
        before_faults = earlier & (self._ended <= self._periods[0].until_ns)
        choices = (before_faults & kind, before_faults)
        has_all = (all((it & rows).any() for rows in self._nodes.values()) for it in choices)
        return next((it for it, fits in zip(choices, has_all, strict=True) if fits), earlier)

    def _from_first_success(self, rows: Booleans) -> Booleans:
        """Leave out the failures of the time in which nobody had been elected yet."""
        later: Booleans = rows & (self._ended >= self._ended[rows & self._ok].min(initial=NEVER))
        return later

    def _share(self, rows: Booleans) -> float:
        return int((rows & self._ok).sum()) / max(1, int(rows.sum()))


def _rows_by_node(history: History, evidence: Evidence) -> dict[str, Booleans]:
    """Return the operations of each node's clients; nothing for runs that did not record them."""
    match evidence.facts.get(CLIENTS):
        case {"concurrency": int(concurrency), "nodes": [_, *_] as nodes} if concurrency > 0:
            numbers = history.process % concurrency % len(nodes)
            return {str(node): numbers == at for at, node in enumerate(nodes[:concurrency])}
        case _:
            return {}


def _periods(evidence: Evidence) -> Sequence[QuietPeriod]:
    """Return the times without faults, beginning with that before the first."""
    begun = (life.begun_ns for life in by_beginning(fault_lives(evidence.faults)))
    periods = [QuietPeriod("", evidence.phase_start_ns("main") or 0, next(begun, None) or NEVER)]
    periods += quiet_periods(evidence)
    if any(recorded_gaps(evidence.notes, GapKind.RESTARTED_DAEMON)):  # that is part of healing
        from_ns = evidence.phase_start_ns("settle") or periods[-1].from_ns
        periods[1:] = [replace(periods[-1], from_ns=from_ns)]
    return periods


def _outlasts(history: History, outage: NodeOutage, bound_s: float) -> bool:
    is_late = history.start_ns[outage.rows] >= outage.from_ns + round(bound_s * NS)
    return int(is_late.sum()) >= ATTEMPTS


def _doubt(outage: NodeOutage, evidence: Evidence) -> str | None:
    """Return why an outage beyond the bound is no anomaly, or None."""
    lives = fault_lives(evidence.faults)
    if outage.served_ns is not None:
        meanwhile = range(outage.period.until_ns, outage.served_ns)
        cures = (life for life in lives if (life.begun_ns or 0) in meanwhile)
        if outage.node not in nodes_hit(cures, Effect.ENDS_PROCESS):
            return (
                f"it served again after {(outage.served_ns - outage.from_ns) / NS:.1f} s: if that "
                "is acceptable, raise recovery_bound_s"
            )
    if outage.node in nodes_hit(lives, Effect.DENIES_WRITES):
        return "it may have stopped serving on purpose when its disk failed"
    return None if outage.chance <= CHANCE else "too few were tried to be sure: raise --rate"


def _description(history: History, outage: NodeOutage) -> str:
    length_s = (int(history.start_ns[outage.rows[-1]]) - outage.from_ns) / NS
    since = f" after {outage.period.after} was healed" if outage.period.after else ""
    text = (
        f"no {outage.kind} succeeded at {outage.node} for {length_s:.1f} s{since}, while other "
        f"nodes served; {len(outage.rows):,} were tried"
    )
    failed = np.zeros(len(history), np.bool_)
    failed[outage.rows] = True
    if error := most_frequent_error(history, failed):
        text += f", and {error[1]:,} ended with: {error[0][:ERROR_SHOWN]}"
    return text


def _accused(verdict: Verdict, history: History, outage: NodeOutage, text: str) -> Verdict:
    if outage.served_ns is not None:
        text += "; it served again only after a later fault had restarted it"
    shown = outage.rows[[0, len(outage.rows) // 2, -1]].tolist()
    anomaly = Anomaly(
        name="no-recovery", explanation=text, operations=tuple(history[row] for row in shown)
    )
    stats = {**verdict.stats, "recovery_s": None}
    return replace(
        verdict, status=Status.INVALID, anomalies=(anomaly,), reasons=(), stats=stats, judges=True
    )
