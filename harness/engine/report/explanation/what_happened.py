"""What happened around one anomaly, in a few lines in order of time.

    0.815 s  n3 (leader) was cut off from n1, n2, n4 and n5
    1.783 s  n2 became leader
    2.309 s  n2 (leader) acknowledged the write of 19 to key 2
    2.342 s  n3 answered the read of key 2 with null, not 19

Each step is an `Event`: an operation or a record that proves the anomaly, a fault, or a
change of leader. None says that it caused another, since only experiments can show that.

A run may have more such events than anybody reads, so they are taken in order of importance until
`STEPS_SHOWN` is reached: the proof, the suspected faults and those on the node that showed the
anomaly, exits, who led, and other faults.

A fault and its healing are shown together or not at all, so that the fault does not seem to last
longer than it did. Suspected faults that do not fit are named in a *remark*, a line after the
steps. A last remark counts everything else that is *untold*, which means that no step shows it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations

from splitbrain.core.findings import OUTAGES
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import NS_PER_MS
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event, EventKind, Source, in_order
from splitbrain.engine.report.explanation.fault_steps import build_fault_steps, rank_faults
from splitbrain.engine.report.explanation.leader_steps import (
    MAIN_TERMS,
    build_leader_step,
    rank_terms,
)
from splitbrain.engine.report.explanation.proof_steps import proof_steps
from splitbrain.engine.report.explanation.script_steps import add_source_line
from splitbrain.engine.report.explanation.surroundings import Surroundings
from splitbrain.engine.report.explanation.told_operations import unknown_outcomes
from splitbrain.engine.report.explanation.untold import (
    count_left_out,
    name_later_fault,
    name_untold_suspects,
)
from splitbrain.engine.report.glyphs import UNICODE

HEADING = "what happened"
STEPS_SHOWN = 10
EXITS_SHOWN = 2
ORDER_UNKNOWN = "where times overlap, the order is not known"


def what_happened(account: Account, anomaly: Anomaly, most: int = STEPS_SHOWN) -> Sequence[Event]:
    """Return the steps around an anomaly, followed by remarks.

    Return nothing if faults were not recorded and the steps would only repeat the proof.

    account: the run's evidence, with the faults, exits and leaders that were derived from it.
    most: the limit on steps, which only the proof itself may exceed.
    """
    proof = proof_steps(account, anomaly)
    around = Surroundings(account, anomaly, proof)
    steps = [*proof, *_choose_steps(around, room=most - len(proof))]
    has_no_context = steps == proof and account.evidence.faults is None
    if not steps or has_no_context:
        return ()

    # A step happened at some time from its `earliest_ns` to its `latest_ns`. It shows that range
    # only if its place in the order is in doubt, and otherwise a single time.
    steps = in_order(steps)
    doubtful_positions = _find_overlapping(steps)
    story = []
    for position, step in enumerate(steps):
        is_in_doubt = position in doubtful_positions
        timed_step = step if is_in_doubt else replace(step, shown_ns=step.moment_ns)
        story.append(add_source_line(account, timed_step))

    if unknown := unknown_outcomes(account, anomaly):
        # `brief` is a shorter form of the remark, which leaves out the example at its end.
        without_example = unknown.partition(", first ")[0]
        story.append(replace(_make_remark(unknown, steps), brief=without_example))
    remarks = [
        _quote_exception(account, anomaly, proof),
        _list_versions(account, proof),
        ORDER_UNKNOWN if doubtful_positions else "",
        name_later_fault(around),
        name_untold_suspects(around, steps),
        count_left_out(around, steps),
    ]
    return [*story, *(_make_remark(text, steps) for text in remarks if text)]


def _choose_steps(around: Surroundings, room: int) -> Sequence[Event]:
    """Return the most important steps around the proof, at most `room` of them."""
    # If the likeliest fault does not fit, a remark names it. Another fault in its place would
    # look like the cause.
    shows_faults = all(
        len(build_fault_steps(around, fault)) <= room for fault in around.suspects[:1]
    )

    steps: list[Event] = []
    for group in _offer_groups(around):
        is_wanted = shows_faults or group[0].fault is None
        if is_wanted and len(steps) + len(group) <= room:
            steps += group
    return steps


def _offer_groups(around: Surroundings) -> Iterator[Sequence[Event]]:
    """Yield groups of steps that are shown together or not at all, the most important first."""
    if around.from_ns is None:  # there is neither a proof nor a suspect
        return

    main_faults, minor_faults = rank_faults(around)
    for fault in main_faults:
        yield build_fault_steps(around, fault)

    exits = [event for event in around.exits if event.latest_ns >= around.from_ns]
    for event in exits[:EXITS_SHOWN]:
        if event not in around.proof:
            yield [event]

    terms = rank_terms(around, around.from_ns)
    for term in terms[:MAIN_TERMS]:
        yield [build_leader_step(around, term)]

    for fault in minor_faults[:STEPS_SHOWN]:
        yield build_fault_steps(around, fault)

    for term in terms[MAIN_TERMS:]:
        yield [build_leader_step(around, term)]


def _quote_exception(account: Account, anomaly: Anomaly, proof: Sequence[Event]) -> str:
    """Quote the server's exception during an outage, of which clients see only a status code."""
    failures = [step for step in proof if step.operation and step.operation.outcome != Outcome.OK]
    if anomaly.name not in OUTAGES or not failures or not account.evidence.logs:
        return ""

    clue = account.find_exception(failures[0].earliest_ns, failures[-1].latest_ns)
    return "" if clue is None else f"{clue.nodes[0]} logged: {clue.text}"


def _list_versions(account: Account, proof: Sequence[Event]) -> str:
    """List the build of each node at the end of a proof; nothing for a run without upgrades."""
    if not proof:
        return ""

    time_ns = proof[-1].latest_ns
    nodes_by_version: dict[str, list[str]] = {}
    for node in dict.fromkeys(log.node for log in account.evidence.logs or ()):
        if (version := account.versions.find(node, time_ns, time_ns)) is not None:
            nodes_by_version.setdefault(version, []).append(node)

    parts = [f"{version} on {' '.join(nodes)}" for version, nodes in nodes_by_version.items()]
    return f"running then: {', '.join(parts)}" if parts else ""


def _find_overlapping(steps: Sequence[Event]) -> set[int]:
    """Return the positions of the steps whose time ranges overlap, so their order is unknown.

    An overlap of a fault with its own healing does not count, since their order is certain.
    """
    positions = set[int]()
    for (above, first), (below, second) in combinations(enumerate(steps), 2):
        is_own_end = first.kind is EventKind.FAULT and first.fault is second.fault
        if first.latest_ns - second.earliest_ns >= NS_PER_MS and not is_own_end:
            positions |= {above, below}
    return positions


def _make_remark(text: str, steps: Sequence[Event]) -> Event:
    return Event(
        source=Source.HARNESS,
        earliest_ns=min(step.earliest_ns for step in steps),
        latest_ns=max(step.latest_ns for step in steps),
        kind=EventKind.REMARK,
        text=text,
    )


def step_lines(account: Account, steps: Sequence[Event]) -> Sequence[str]:
    """Return a line of plain text for each step, with the times in a column."""
    moments = [account.when(step) for step in steps]
    width = max(map(len, moments), default=0)
    return [
        f"{moment:>{width}}  {UNICODE.text(step.text)}"
        for moment, step in zip(moments, steps, strict=True)
    ]
