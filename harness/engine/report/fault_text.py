"""What all reports say about each fault: its nodes, start, duration and final state."""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.journal import FaultState
from splitbrain.core.roles import recorded_roles
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.util.plurals import first_few

# The greatest widths of a list of nodes, and of a reason. `glyphs.text` cuts texts to a width.
NODES_LIMIT = 26
REASON_LIMIT = 200
# How many nodes the summary lists, and how many faults are named for one reason.
NODES_COUNTED = 10
IDS_SHOWN = 5


def fault_cells(fault: FaultLife, account: Account, glyphs: Glyphs) -> Sequence[str]:
    """Return the table cells of a fault: its name, shape, nodes, start and duration.

    The shape is the variant of its kind, such as "majority" for a partition.

    A fault that was never healed lasts until the run's last phase. One that was aimed at the leader
    says "assumed leader" if nothing in the run shows who really led.
    """
    evidence = account.evidence
    end_ns = evidence.phases[-1][1].time_ns if evidence.phases else None
    start_ns = fault.injected_ns if fault.took_hold else None

    # `account.terms` lists who led when. Older runs did not record that, and are recognised by
    # having no list of expected evidence.
    records_leaders = evidence.expected is not None
    is_guess = fault.shape == "leader" and fault.took_hold and records_leaders and not account.terms

    # An id such as "kill-3" already says the kind.
    name = fault.id if fault.shown_kind in fault.id else f"{fault.id} {fault.shown_kind}"
    return (
        glyphs.text(name, 24),
        "assumed leader" if is_guess else glyphs.text(fault.variant, 24),
        glyphs.text(_nodes_text(fault.nodes, evidence), NODES_LIMIT),
        account.hit_when(fault) if fault.took_hold or fault.begun_ns is not None else "-",
        _seconds(start_ns, end_ns if fault.healed_ns is None else fault.healed_ns),
    )


def _nodes_text(nodes: Sequence[str], evidence: Evidence) -> str:
    """Return nodes, after the name of their role if they have one."""
    groups = [
        f"{name}: {' '.join(members)}"
        for name, role in recorded_roles(evidence.facts).items()
        if (members := [node for node in nodes if node in role.nodes])
    ]
    return ", ".join(groups) or " ".join(nodes)


def fault_summary(faults: Sequence[FaultLife], glyphs: Glyphs) -> str:
    """Return one line with the number of injected faults, and how often each node was hit."""
    held = [fault for fault in faults if fault.took_hold]
    words = [f"{len(held)} took hold{count_shortfalls(faults)}"]
    hits = Counter(node for fault in held for node in fault.nodes)
    shown_hits = sorted(hits.items())[:NODES_COUNTED]
    if shown_hits:
        words.append(" ".join(f"{glyphs.text(n, 16)} {glyphs.times}{c}" for n, c in shown_hits))

    # Ids such as "kill-17" keep their numbers when other faults are removed, as by shrinking. Say
    # so, or the reader would look for the missing ones. Nine digits are enough to compare.
    numbers = (fault.id.rpartition("-")[2][:9] for fault in faults)
    if any(number.isdecimal() and int(number) > len(faults) for number in numbers):
        words.append("numbered as in a longer plan")
    return f" {glyphs.dot} ".join(words)


def count_shortfalls(faults: Sequence[FaultLife]) -> str:
    """Return what follows the number of faults that took hold, such as ", 2 missed"."""
    unmet = sum(fault.unmet is not None for fault in faults)
    missed = sum(fault.missed for fault in faults)
    text = f" ({unmet:,} not met by the system)" if unmet else ""
    return f"{text}, {missed:,} missed" if missed else text


def _seconds(from_ns: int | None, to_ns: int | None) -> str:
    """Return a duration with one decimal, since all values of a column are in seconds."""
    return "-" if from_ns is None or to_ns is None else f"{(to_ns - from_ns) / 1e9:,.1f} s"


class FaultReason(NamedTuple):
    """Why some faults ended in a state such as "missed". The text names them and the state."""

    state: str
    text: str


def fault_reasons(faults: Sequence[FaultLife], glyphs: Glyphs) -> list[FaultReason]:
    """Return a line for each reason why faults were missed, not healed, not proved or not met."""
    ids_by_reason: dict[tuple[str, str], list[str]] = {}
    for fault in faults:
        went_wrong = fault.missed or fault.state != FaultState.HEALED
        # EXPIRED only records that a node healed itself, since the controller's lease ran out.
        if went_wrong and fault.state != FaultState.EXPIRED:
            state = "missed" if fault.missed else "not healed"
            reason = fault.reason or (f"it stayed {fault.state}" if fault.missed else "")
            ids_by_reason.setdefault((state, reason), []).append(fault.id)
        # `unproved` says why the nemesis could not show that the fault was active.
        if fault.unproved is not None:
            ids_by_reason.setdefault(("unproved", fault.unproved), []).append(fault.id)
        if fault.unmet is not None:
            ids_by_reason.setdefault(("not met", fault.unmet), []).append(fault.id)

    lines = []
    for (state, reason), ids in ids_by_reason.items():
        if reason:
            names = first_few([glyphs.text(item, 24) for item in ids], IDS_SHOWN)
            why = glyphs.text(reason, REASON_LIMIT)
            lines.append(FaultReason(state, f"{names} {state}: {why}"))
    return lines


def fault_state(fault: FaultLife) -> str:
    """Return the final state of a fault in a word or two."""
    if fault.state == FaultState.EXPIRED:
        return "lease ran out"
    if fault.missed:
        return "missed"
    if fault.unmet is not None:
        return "not met"
    if fault.state == FaultState.HEALED and fault.unproved is not None:
        return "unproved"
    if fault.state == FaultState.HEALED:
        return "healed"
    return "not healed"
