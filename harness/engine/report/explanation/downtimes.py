"""When each daemon did not run: a fault or the test had ended or paused it, or it had exited.

A daemon counts as running again once its fault is healed, or once it logs a line with a timestamp.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Literal

from splitbrain.core.effects import Effect
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.script import read_stopped_nodes
from splitbrain.engine.report.durations import NS_PER_MS
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.daemons import OUR_MARKS, exit_event
from splitbrain.engine.report.explanation.fault_effect import daemon_of, find_spared_nodes

_FURTHER_LOG = re.compile(r"\.\d+$")
"""Ends the name of a log that a daemon writes besides its output."""


@dataclass(frozen=True, slots=True)
class Downtime:
    """A period in which a daemon did not run."""

    state: Literal["down", "paused", "restarting", "exited", "exited later"]
    """While "restarting", it was down only for a part of the time. "exited later" begins with its
    last sign of life, if the time of its exit is not known."""
    from_ns: int
    until_ns: int | None
    """None if it lasted to the end of the run."""


def list_daemons(account: Account) -> Sequence[tuple[str, str]]:
    """Return the node and the name of each daemon that has a log."""
    logs = account.evidence.logs or ()
    return [*dict.fromkeys((log.node, _FURTHER_LOG.sub("", log.daemon)) for log in logs)]


def is_log_of(log: str, daemon: str) -> bool:
    """Return whether a name is that of a daemon's output, or of one of its further logs."""
    return _FURTHER_LOG.sub("", log) == daemon


def list_downtimes(account: Account, node: str, daemon: str) -> Sequence[Downtime]:
    """Return the downtimes of a daemon in order. Only those with different states overlap."""
    merged: list[Downtime] = []
    for downtime in sorted(_list_causes(account, node, daemon), key=lambda it: it.from_ns):
        last = merged[-1] if merged and merged[-1].state == downtime.state else None
        if last is None or (last.until_ns is not None and last.until_ns < downtime.from_ns):
            merged.append(downtime)
        elif last.until_ns is not None and (downtime.until_ns or inf) > last.until_ns:
            merged[-1] = replace(last, until_ns=downtime.until_ns)

    # An exit with the status 0, or by SIGKILL or SIGTERM, leaves no mark in the log.
    records = recorded_rules(account.evidence.notes, Rule.DOWN_DAEMON, Rule.ENDED_DAEMON)
    is_gone = any((record.node, record.daemon) == (node, daemon) for record in records)
    if is_gone and not any(it.until_ns is None or it.state == "exited" for it in merged):
        times_ns = [*_date_own_lines(account, node, daemon), *(it.until_ns or 0 for it in merged)]
        merged.append(Downtime("exited later", max(times_ns, default=account.begin_ns), None))
    return merged


def _list_causes(account: Account, node: str, daemon: str) -> Iterator[Downtime]:
    faults = [fault for fault in account.held if _has_hit(fault, node, daemon)]
    crashes = [fault for fault in faults if node in fault.hit(Effect.ENDS_PROCESS)]
    for fault in faults:
        if node in fault.hit(Effect.PAUSES_PROCESS):
            yield Downtime("paused", fault.injected_ns, fault.healed_ns)

    # The run heals every fault in the end, also that of a node which then stays stopped.
    kept_down = [fault for fault in crashes if fault.kind == KEPT_DOWN]
    stays_stopped = kept_down and node in read_stopped_nodes(account.evidence.facts)
    lasting = kept_down[-1:] if stays_stopped else []
    for fault in crashes:
        is_held = Effect.HOLDS_DOWN in fault.effects and not fault.is_rolling
        until_ns = None if fault in lasting else fault.healed_ns
        yield Downtime("down" if is_held else "restarting", fault.injected_ns, until_ns)

    exit_text = exit_event(node, daemon, 0).text
    for event in account.exits:
        if event.text == exit_text:
            starts_ns = [fault.healed_ns for fault in crashes if fault.healed_ns is not None]
            starts_ns += _date_own_lines(account, node, daemon)
            later_ns = (ns for ns in starts_ns if ns > event.latest_ns + NS_PER_MS)
            yield Downtime("exited", event.latest_ns, min(later_ns, default=None))


def _has_hit(fault: FaultLife, node: str, daemon: str) -> bool:
    if node not in fault.nodes or node in find_spared_nodes(fault):
        return False
    match fault.resolved:
        case {"fault": {"params": {"daemons": list(names)}}} if fault.kind == KEPT_DOWN:
            return daemon in names
        case _:
            return daemon_of(fault) in (None, daemon)


def _date_own_lines(account: Account, node: str, daemon: str) -> Iterator[int]:
    for line, event in account.logs.get(f"{node} {daemon}") or account.logs.get(node, ()):
        if event is not None and line.is_dated and not line.text.startswith(OUR_MARKS):
            yield event.earliest_ns
