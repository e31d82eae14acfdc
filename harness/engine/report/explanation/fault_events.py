"""The events of a fault: when it hit, and what was observed of its end.

A restarted node is "seen running again" once it writes a trace event or a timestamped log line.
Without that evidence, it is only "allowed to start again".
"""

from bisect import bisect_left
from collections.abc import Collection, Iterator, Sequence
from math import inf

from splitbrain.analysis.node_time import Span
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.moves import describe_failed_move
from splitbrain.core.places import Pause, describe_place
from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.fault_effect import (
    SERIES,
    daemon_of,
    fault_name,
    find_spared_nodes,
    healing_text,
    hit_text,
    nodes_text,
)
from splitbrain.engine.report.glyphs import UNICODE

REASON_LIMIT = 120
START_NS = NS_PER_S
"""A node's first sign of life (a trace event or a log line) is reported as its restart only if it
comes within this time after the healing."""


def fault_events(account: Account, fault: FaultLife, involved: Collection[str] = ()) -> list[Event]:
    """Return the injection of a fault, and then the events of its end.

    involved: the nodes of the anomaly. The sentence about the injection prefers them to others.
    """
    span = Span(fault.earliest_ns, fault.latest_ns)
    if not fault.took_hold:
        why = f": {UNICODE.text(fault.reason, REASON_LIMIT)}" if fault.reason else ""
        text = f"{fault_name(fault)} was begun, but is counted as missed{why}"
        if failure := describe_failed_move(fault, account.evidence):
            text = UNICODE.text(failure, 2 * REASON_LIMIT)
        return [Event(Source.NEMESIS, *span, EventKind.FAULT, text, fault=fault)]
    text = hit_text(fault, account.leaders_at(fault.earliest_ns), involved, account.roles)
    # To crash a daemon at a file operation of its start-up, the fault first had to kill and restart
    # it. Mention that, since this first kill may itself have caused the anomaly.
    if fault.held_calls and fault.shape == "start":
        text += " (after a kill and restart)"
    injection = Event(Source.NEMESIS, *span, EventKind.FAULT, text, fault=fault)
    return [injection, *_ending(account, fault)]


def date_fault(account: Account, fault: FaultLife) -> tuple[int, int | None]:
    """Return when stories say that a fault began and ended. Without healing it has no end."""
    injection, *ending = fault_events(account, fault)
    end_ns = max((event.moment_ns for event in ending), default=fault.healed_ns)
    return injection.moment_ns, end_ns


def pause_event(fault: FaultLife, pauses: Sequence[Pause]) -> Event:
    """Return an event for the first of these thread pauses.

    Its text also gives their number, since any of them may have caused the anomaly.
    """
    pause = pauses[0]
    length = duration_text(pause.length_ns)
    place = describe_place(pause.place)
    text = f"a thread of {pause.node} was paused for {length} {place}"
    if len(pauses) > 1:
        text += f" (one of {len(pauses):,} pauses)"
    span = Span(pause.time_ns, pause.end_ns)
    return Event(Source.NEMESIS, *span, EventKind.FAULT, text, fault=fault, node=pause.node)


def _ending(account: Account, fault: FaultLife) -> Iterator[Event]:
    """Yield the events of a fault's end; none if healing it changed nothing."""
    # Healing does not undo the membership changes "add" and "transfer".
    if fault.healed_ns is None or fault.member_wish in ("add", "transfer"):
        return
    # A rolling fault restarts one node at a time, and all of them are back before the healing.
    if fault.is_rolling:
        return
    healing = Span(fault.healing_ns or fault.healed_ns, fault.healed_ns)
    hits_all_daemons = daemon_of(fault) is None
    restarts_repeatedly = fault.kind == SERIES
    if fault.hit(Effect.ENDS_PROCESS) and hits_all_daemons and not restarts_repeatedly:
        yield from _restarts(account, fault, healing)
    elif Effect.DAMAGES_FILES not in fault.effects:  # healing does not repair the files
        yield Event(Source.NEMESIS, *healing, EventKind.HEALING, healing_text(fault), fault=fault)


def _restarts(account: Account, fault: FaultLife, healing: Span) -> Iterator[Event]:
    """Yield which nodes were seen running again, and which were merely allowed to."""
    # Some faults keep daemons down until they are healed. After others, they may start at once.
    is_held_down = Effect.HOLDS_DOWN in fault.effects
    from_ns = healing.earliest_ns if is_held_down else fault.latest_ns
    first_signs: dict[str, Span] = {}
    unseen_nodes = set[str]()
    # A spared node is a target on which the effect of the fault was not observed.
    for node in fault.hit(Effect.ENDS_PROCESS) - find_spared_nodes(fault):
        other_crashes = [other for other in account.crashes.get(node, ()) if other.id != fault.id]
        if any(_holds_down(other, from_ns) for other in other_crashes):
            continue
        next_crash_ns = min(
            (other.earliest_ns for other in other_crashes if other.earliest_ns > from_ns),
            default=inf,
        )

        deadline_ns = min(next_crash_ns, healing.latest_ns + START_NS)
        sign = _find_next_sign(account.signs_of_life(node), from_ns)
        if sign is not None and sign.latest_ns < deadline_ns:
            first_signs[node] = sign
        else:
            unseen_nodes.add(node)

    if first_signs:
        span = Span(
            min(first_signs.values()).earliest_ns,
            max(sign.latest_ns for sign in first_signs.values()),
        )
        text = f"{nodes_text({*first_signs})} seen running again"
        yield Event(Source.NODE, *span, EventKind.HEALING, text, fault=fault)
    if unseen_nodes:
        span = healing if is_held_down else Span(fault.earliest_ns, healing.latest_ns)
        text = f"{nodes_text(unseen_nodes)} allowed to start again"
        yield Event(Source.NEMESIS, *span, EventKind.HEALING, text, fault=fault)


def _find_next_sign(signs: Sequence[Span], from_ns: int) -> Span | None:
    """Return the first sign of life whose earliest possible time is `from_ns` or later."""
    position = bisect_left(signs, (from_ns, from_ns))
    return signs[position] if position < len(signs) else None


def _holds_down(fault: FaultLife, time_ns: int) -> bool:
    """Return whether a fault may have kept its nodes from running at a time."""
    is_active = fault.earliest_ns <= time_ns < (fault.healed_ns or inf)
    return is_active and (Effect.HOLDS_DOWN in fault.effects or fault.kind == SERIES)
