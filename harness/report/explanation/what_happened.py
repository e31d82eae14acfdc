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

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations
from math import inf

from splitbrain.analysis.suspects import is_loss, nodes_of, suspects_of
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import OUTAGES
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.report.durations import NS_PER_MS
from splitbrain.report.explanation.account import RECORDS_READ, Account
from splitbrain.report.explanation.daemons import exit_event
from splitbrain.report.explanation.event import Event, EventKind, Source, in_order
from splitbrain.report.explanation.fault_effect import fault_name
from splitbrain.report.explanation.fault_events import fault_events, pause_event
from splitbrain.report.explanation.leaders import Term
from splitbrain.report.explanation.operation_words import is_change
from splitbrain.report.explanation.record_words import record_phrase
from splitbrain.report.explanation.script_steps import add_source_line
from splitbrain.report.explanation.told_operations import operation_events, unknown_outcomes
from splitbrain.report.glyphs import UNICODE

HEADING = "what happened"
STEPS_SHOWN = 10
RECORDS_SHOWN = 3
OWN_FAULTS_SHOWN = 3
"""How many faults on the nodes that showed the anomaly are given priority."""
EXITS_SHOWN = 2
MAIN_TERMS = 2
"""How many terms (periods in which one node led) come before faults that are not suspected."""
ORDER_UNKNOWN = "where times overlap, the order is not known"


def what_happened(account: Account, anomaly: Anomaly, most: int = STEPS_SHOWN) -> Sequence[Event]:
    """Return the steps around an anomaly, followed by remarks.

    Return nothing if faults were not recorded and the steps would only repeat the proof.

    account: the run's evidence, with the faults, exits and leaders that were derived from it.
    most: the limit on steps, which only the proof itself may exceed.
    """
    proof = proof_steps(account, anomaly)
    context = _Context(account, anomaly, proof)
    steps = [*proof, *context.choose_steps(room=most - len(proof))]
    has_no_context = steps == proof and account.evidence.faults is None
    if not steps or has_no_context:
        return ()

    # A step happened at some time from its `earliest_ns` to its `latest_ns`. It shows that range
    # only if its place in the order is in doubt, and otherwise a single time.
    steps = in_order(steps)
    doubtful_positions = _find_overlapping(steps)
    story = []
    for position, step in enumerate(steps):
        timed_step = step if position in doubtful_positions else _set_shown_time(step)
        story.append(add_source_line(account, timed_step))

    if unknown := unknown_outcomes(account, anomaly):
        # `brief` is a shorter form of the remark, which leaves out the example at its end.
        without_example = unknown.partition(", first ")[0]
        story.append(replace(_make_remark(unknown, steps), brief=without_example))
    remarks = [
        _quote_exception(account, anomaly, proof),
        _list_versions(account, proof),
        ORDER_UNKNOWN if doubtful_positions else "",
        context.name_later_fault(),
        context.name_untold_suspects(steps),
        context.count_left_out(steps),
    ]
    return [*story, *(_make_remark(text, steps) for text in remarks if text)]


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


def _set_shown_time(step: Event) -> Event:
    """Return a step with the one time that its sentence is about, which is usually its latest."""
    if step.kind is EventKind.FAULT and step.fault is not None:
        return replace(step, shown_ns=max(step.earliest_ns, step.fault.injected_ns))
    if step.source is Source.NEMESIS and step.fault and Effect.ENDS_PROCESS in step.fault.effects:
        # This step is the healing of a fault that ended daemons. Show when the healing began,
        # because the daemons may run from then on, while it ends only once they are ready.
        return replace(step, shown_ns=max(step.earliest_ns, step.fault.latest_ns))
    return replace(step, shown_ns=step.latest_ns)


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


def just_before(account: Account, anomaly: Anomaly) -> tuple[str | None, int | None]:
    """Return the node that showed an anomaly and the time just before, as far as is known.

    That is when its last operation began, or for a loss the first read without the value.
    """
    loss = account.loss(anomaly)
    operations = [loss.first_missed] if loss else [op for op in anomaly.operations if op.node]
    if operations:
        last = max(operations, key=lambda item: item.start_ns)
        return last.node, last.start_ns
    if steps := _record_steps(account, anomaly):
        return steps[-1].node, steps[-1].earliest_ns
    nodes = (item.get("node") for item in anomaly.evidence if isinstance(item, dict))
    return next((node for node in nodes if isinstance(node, str)), None), None


def proof_steps(account: Account, anomaly: Anomaly) -> Sequence[Event]:
    """Return the steps that are operations or records of the anomaly itself, in order."""
    steps = [*operation_events(account, anomaly)]

    # Records are added only if the operations leave room for them.
    if len(steps) <= 2:
        steps += _record_steps(account, anomaly)
    return in_order(steps)


def _record_steps(account: Account, anomaly: Anomaly) -> Sequence[Event]:
    """Return steps for the records that prove an anomaly; of many, only the first and the last.

    If those two come from the same node, the last record of another node is added, to show what
    they conflict with.
    """
    records = anomaly.evidence[:RECORDS_READ]
    steps = [step for record in records if (step := _record_step(account, record))]
    steps.sort(key=lambda step: step.time_ns)
    if len(steps) <= RECORDS_SHOWN:
        return steps
    first = steps[0]
    last = steps[-1]
    others = [step for step in steps if first.node == last.node and step.node != last.node]
    return [first, *others[-1:], last]


def _record_step(account: Account, record: Value) -> Event | None:
    match record:
        case {"node": str(node), "daemon": str(daemon), "time_ns": int(exit_ns)}:
            return exit_event(node, daemon, exit_ns)
        case {"node": str(node), "event": str(event)} if isinstance(record, dict):
            if (span := account.records.span_of(record)) is None:
                return None
            return Event(
                source=Source.NODE,
                earliest_ns=span.earliest_ns,
                latest_ns=span.latest_ns,
                kind=EventKind.PROOF,
                text=f"{account.label(node)} {record_phrase(record)}",
                node=node,
                record=event,
            )
    return None


class _Context:
    """The faults and the leaders around the proof of an anomaly.

    The constructor fixes the period of interest, from `_from_ns` to `_until_ns`, which covers the
    proof and the beginnings of the suspected faults. `choose_steps` then takes the steps that fit,
    and the other public methods write remarks about the rest.
    """

    def __init__(self, account: Account, anomaly: Anomaly, proof: Sequence[Event]) -> None:
        self._account = account
        self._anomaly = anomaly
        self._proof = proof
        # Narrowing keeps the part of the proof that points to the cause. For a lost element, that
        # is its last sighting and the first read without it.
        narrowed = account.narrowed(anomaly)
        self._involved_nodes = nodes_of(narrowed) | {step.node for step in proof if step.node}
        # The faults and the pauses of threads that may have caused it, the likeliest first.
        self._suspects = account.suspects(anomaly)
        self._pauses = account.suspect_pauses(anomaly)

        # A fault's `earliest_ns` is the first moment at which nodes can have felt it.
        starts_ns = [step.earliest_ns for step in proof]
        starts_ns += [fault.earliest_ns for fault in self._suspects]
        self._from_ns = min(starts_ns, default=None)
        self._until_ns = self._find_end_ns()

        # `account.held` has the faults that took hold; `account.faults` also has the missed ones.
        self._faults = [fault for fault in account.held if fault.earliest_ns <= self._until_ns]
        self._exits = [event for event in account.exits if event.earliest_ns <= self._until_ns]

    def _find_end_ns(self) -> float:
        """Return when the anomaly was complete, or infinity if that is not known."""
        if not self._proof:
            return inf

        last = self._proof[-1].operation
        if is_loss(self._anomaly) and last is not None and is_change(last, self._account.meanings):
            return inf  # the proof ends with a write, which may have been lost at any later time

        ends_ns = [step.latest_ns for step in self._proof]
        ends_ns += [fault.earliest_ns for fault in self._suspects]
        return max(ends_ns)

    def choose_steps(self, room: int) -> Sequence[Event]:
        """Return the most important steps around the proof, at most `room` of them."""
        # If the likeliest fault does not fit, a remark names it. Another fault in its place would
        # look like the cause.
        shows_faults = all(len(self._fault_steps(fault)) <= room for fault in self._suspects[:1])

        steps: list[Event] = []
        for group in self._offer_groups():
            is_wanted = shows_faults or group[0].fault is None
            if is_wanted and len(steps) + len(group) <= room:
                steps += group
        return steps

    def _offer_groups(self) -> Iterator[Sequence[Event]]:
        """Yield groups of steps that are shown together or not at all, the most important first."""
        if self._from_ns is None:  # there is neither a proof nor a suspect
            return

        # The likeliest fault on a node that showed the anomaly comes right after the top suspect.
        on_anomalous_nodes = self._rank_faults_on_anomalous_nodes()
        main_faults = _drop_repeats([*self._suspects[:1], *on_anomalous_nodes[:1], *self._suspects])
        for fault in main_faults:
            yield self._fault_steps(fault)

        exits = [event for event in self._exits if event.latest_ns >= self._from_ns]
        for event in exits[:EXITS_SHOWN]:
            if event not in self._proof:
                yield [event]

        terms = self._rank_terms(self._from_ns)
        for term in terms[:MAIN_TERMS]:
            yield [self._leader_step(term)]

        main_ids = {fault.id for fault in main_faults}
        candidates = _drop_repeats([*on_anomalous_nodes, *self._rank_other_faults()])
        minor_faults = [fault for fault in candidates if fault.id not in main_ids]
        for fault in minor_faults[:STEPS_SHOWN]:
            yield self._fault_steps(fault)

        for term in terms[MAIN_TERMS:]:
            yield [self._leader_step(term)]

    def name_later_fault(self) -> str:
        """Name the first fault if the proof was complete before any was even attempted."""
        account = self._account
        if not account.held or any(fault.earliest_ns <= self._until_ns for fault in account.faults):
            return ""
        return f"the first fault came only later: {account.fault_text(account.held[0])}"

    def name_untold_suspects(self, steps: Sequence[Event]) -> str:
        """Name the suspected faults that are not among the steps; empty if all are."""
        told = {step.fault.id for step in steps if step.fault}
        untold = [fault for fault in self._suspects if fault.id not in told]
        if not untold:
            return ""

        simultaneous = self._find_simultaneous_suspects(told)
        names = [f"{fault_name(fault)} at the same time" for fault in simultaneous]
        names += [self._account.fault_text(fault) for fault in untold if fault not in simultaneous]
        label = "also suspected" if len(untold) < len(self._suspects) else "suspected"
        return f"{label}: {', '.join(names)}"

    def count_left_out(self, steps: Sequence[Event]) -> str:
        """Count what came before the anomaly and is not among the steps; empty if nothing is."""
        # Suspects are always named, in a step or in a remark.
        named_ids = {step.fault.id for step in steps if step.fault}
        named_ids |= {fault.id for fault in self._suspects}
        faults = sum(fault.id not in named_ids for fault in self._faults)
        exits = sum(event not in steps for event in self._exits)

        told_indexes = {step.operation.invoke_index for step in steps if step.operation}
        operations = sum(item.invoke_index not in told_indexes for item in self._anomaly.operations)

        records = sum(isinstance(item, dict) and "event" in item for item in self._anomaly.evidence)
        told_records = sum(step.record is not None for step in steps)

        parts = []
        for count, singular, plural in (
            (faults, "fault", "faults"),
            (exits, "exit", "exits"),
            (self._count_untold_leader_changes(steps), "change of leader", "changes of leader"),
            (operations, "operation of the proof", "operations of the proof"),
            (records - told_records, "record of the proof", "records of the proof"),
        ):
            if count:
                parts.append(f"{count:,} {plural if count > 1 else singular}")
        return f"not shown: {', '.join(parts)}" if parts else ""

    def _count_untold_leader_changes(self, steps: Sequence[Event]) -> int:
        changes = self._account.terms[1:]  # the first leader replaces nobody
        return len(self._select_untold_terms(changes, self._account.origin_ns, steps))

    def _select_untold_terms(
        self, terms: Sequence[Term], from_ns: int, steps: Sequence[Event]
    ) -> list[Term]:
        """Return the terms that began between a time and the anomaly, and that no step shows."""
        told = {(step.node, step.time_ns) for step in steps}
        in_period = [term for term in terms if from_ns < term.from_ns <= self._until_ns]
        return [term for term in in_period if (term.node, term.from_ns) not in told]

    def _find_simultaneous_suspects(self, shown_ids: set[str]) -> Sequence[FaultLife]:
        """Return the suspects that a story leaves out, although they overlap a fault that it shows.

        Without them, a system that lost two nodes at once would seem to have failed for one.
        """
        periods = [
            (fault.earliest_ns, fault.healed_ns or inf)
            for fault in self._faults
            if fault.id in shown_ids
        ]
        return [
            fault
            for fault in self._suspects
            if fault.id not in shown_ids and any(fault.overlaps(*period) for period in periods)
        ]

    def _rank_faults_on_anomalous_nodes(self) -> Sequence[FaultLife]:
        """Return the few likeliest faults on the nodes that showed the anomaly."""
        anomalous_nodes = self._find_anomalous_nodes()
        faults = [fault for fault in self._faults if not anomalous_nodes.isdisjoint(fault.nodes)]
        operations = tuple(step.operation for step in self._proof if step.operation)
        if operations:
            suspects = suspects_of(replace(self._anomaly, operations=operations), faults)
            faults = [suspect.fault for suspect in suspects] or faults
        elif self._proof:
            faults.reverse()  # the latest first
        else:
            # There is no proof whose time could rank the faults. Prefer those that hit few other
            # nodes, as they explain best why only these nodes show the anomaly.
            faults.sort(
                key=lambda fault: (len({*fault.nodes} - anomalous_nodes), -fault.earliest_ns)
            )
        return faults[:OWN_FAULTS_SHOWN]

    def _find_anomalous_nodes(self) -> frozenset[str]:
        """Return the node of the proof's last step, or without steps all nodes of the anomaly."""
        if not self._proof:
            return self._involved_nodes
        last = self._proof[-1]
        node = last.operation.node if last.operation else last.node
        return frozenset([node] if node else [])

    def _rank_other_faults(self) -> Sequence[FaultLife]:
        """Return the faults during the proof, first those at its beginning and near its end."""
        if not self._proof:
            return ()
        first = self._proof[0]
        last = self._proof[-1]
        before_last = self._proof[-2] if len(self._proof) > 1 else last

        def is_only_in_middle(fault: FaultLife) -> bool:
            is_at_beginning = fault.overlaps(first.earliest_ns, first.latest_ns)
            is_near_end = fault.overlaps(before_last.time_ns, last.time_ns)
            return not (is_at_beginning or is_near_end)

        suspect_ids = {fault.id for fault in self._suspects}
        during_proof = [
            fault
            for fault in self._faults
            if fault.id not in suspect_ids and fault.overlaps(first.earliest_ns, last.time_ns)
        ]
        return sorted(during_proof, key=is_only_in_middle)

    def _fault_steps(self, fault: FaultLife) -> Sequence[Event]:
        """Return the steps for a fault's injection, and for its end unless the anomaly came first.

        A fault that paused threads is represented by its most suspicious pause.
        """
        pauses = [
            pause
            for pause in self._pauses
            if pause.fault == fault.id and pause.time_ns < self._until_ns
        ]
        if pauses:
            return [pause_event(fault, pauses)]
        injection, *ending = fault_events(self._account, fault, self._involved_nodes)

        # Leave out a restart that the proof already shows as a "boot" record.
        starts = [
            (step.earliest_ns, step.latest_ns) for step in self._proof if step.record == "boot"
        ]
        ending = [step for step in ending if (step.earliest_ns, step.latest_ns) not in starts]
        # `healing_ns` is when the healing began, and `healed_ns` when it was complete.
        was_healing = (fault.healing_ns or inf) <= self._until_ns
        return [
            injection,
            *(step for step in ending if was_healing or step.earliest_ns <= self._until_ns),
        ]

    def _find_mentioned_leaders(self) -> set[str]:
        """Return the nodes whose leadership, if they lead, is already shown by another step.

        For example, a fault's step says "n3 (leader) was cut off".
        """
        nodes = {step.node for step in self._proof[:1] if step.operation and step.node}
        nodes |= {step.node for step in self._proof if step.record == "lead" and step.node}
        for fault in self._suspects:
            nodes |= self._account.leaders_at(fault.earliest_ns).intersection(fault.nodes)
        return nodes

    def _rank_terms(self, from_ns: int) -> Sequence[Term]:
        """Return the leaders' terms by importance: the last of the period, then the first.

        Next comes the term in which the period began, unless another step already calls its node
        the leader. The remaining terms of the period come last.
        """
        terms = self._account.terms
        new_terms = self._select_untold_terms(terms, from_ns, self._proof)

        # The election closest to the anomaly matters most, so move the last one to the front. If
        # the time of the anomaly is unknown, the first election stays in front.
        if new_terms and self._until_ns < inf:
            new_terms.insert(0, new_terms.pop())

        mentioned = self._find_mentioned_leaders()
        ongoing = [term for term in terms if term.includes(from_ns) and term.node not in mentioned]
        return [*new_terms[:MAIN_TERMS], *ongoing[-1:], *new_terms[MAIN_TERMS:]]

    def _leader_step(self, term: Term) -> Event:
        """Return the step in which a node became the leader, worded to suit the proof."""
        event = term.beginning
        origin_ns = self._account.origin_ns
        if term.includes(origin_ns):
            text = f"{term.node} was leader when the load began"
            return replace(event, earliest_ns=origin_ns, latest_ns=origin_ns, text=text)
        # `in_detail` also gives the term, the log and the votes. It goes with a proof from traces.
        if term.in_detail and any(step.record for step in self._proof):
            return replace(event, text=term.in_detail)
        if self._lacks_write(term):
            return replace(event, text=f"{event.text}, with a log that ended before that write")
        return event

    def _lacks_write(self, term: Term) -> bool:
        """Return whether a new leader's log ended before the only earlier write of the proof.

        In systems whose traces give `last_index`, a write's version is its index in the log.
        """
        versions = [
            step.operation.version
            for step in self._proof
            if step.operation is not None
            and step.operation.took_effect
            and is_change(step.operation, self._account.meanings)
            and step.latest_ns < term.beginning.earliest_ns
        ]
        if term.last_index is None or len(versions) != 1 or versions[0] is None:
            return False
        return term.last_index < versions[0]


def _drop_repeats(faults: Sequence[FaultLife]) -> list[FaultLife]:
    return list({fault.id: fault for fault in faults}.values())
