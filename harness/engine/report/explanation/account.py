"""The account of a run: which faults took hold, when and on whom, and who led.

The terminal, pytest, the page, the files for CI, findings and the folder for maintainers all say
what happened in a run. If each worked that out for itself, they would disagree. So they all take it
from an `Account`, which is built from the journal, and to which traces and logs add elections.

Each thing that happened is an `Event`, and `Account.when` formats its time.
`what_happened.py` selects the part of an account that concerns one anomaly.

That part, in order of time, is the anomaly's story. The proof of an anomaly consists of the
operations and trace records that its checker gave. Suspects are the faults that probably led to it.
To find them, the proof is first narrowed to its decisive part: see `Account.narrowed`.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from math import inf

from splitbrain.analysis.failures import find_standstill_ns
from splitbrain.analysis.log_text import readable
from splitbrain.analysis.node_time import LogLine, NodeTime, Span, log_lines
from splitbrain.analysis.suspect_pauses import suspect_pauses
from splitbrain.analysis.suspects import is_loss, likeliest, period_of
from splitbrain.analysis.teardown import teardown_start
from splitbrain.analysis.undated_lines import date_by_growth
from splitbrain.core.clues import Clue, Window
from splitbrain.core.daemon_outputs import DaemonOutput, read_daemon_outputs
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.fault_history import FaultLife, fault_lives, sort_by_beginning
from splitbrain.core.fault_impact import FaultImpact, measure_impact
from splitbrain.core.findings import OUTAGES
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Operation
from splitbrain.core.places import Pause, read_thread_pauses
from splitbrain.core.roles import recorded_roles
from splitbrain.core.script import TakenStep, TestPart, read_transcript
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import moment_text, span_text
from splitbrain.engine.report.explanation import daemons
from splitbrain.engine.report.explanation.event import Event, EventKind, Source, in_order
from splitbrain.engine.report.explanation.fault_effect import fault_name, node_label
from splitbrain.engine.report.explanation.leaders import Term, terms
from splitbrain.engine.report.explanation.node_records import NodeRecords
from splitbrain.engine.report.explanation.odd_replicas import odd_replicas
from splitbrain.engine.report.explanation.versions import Versions
from splitbrain.engine.report.page.excerpt import is_long
from splitbrain.engine.report.page.fates import writes_of
from splitbrain.engine.report.page.losses import ELEMENTS, Written, disappearance

RECORDS_READ = 12
"""The most trace records of a proof that are read. The limit exists because finding the time of a
record may need a search of its trace."""

Logs = Mapping[str, Sequence[tuple[LogLine, Event | None]]]
"""By the name of each log, its lines, each with its event if its time is known."""


@dataclass(frozen=True, slots=True)
class Loss:
    """How a value that was written disappeared."""

    write: Operation
    last_seen: Operation
    """The last operation that returned the value, or the write if none did."""
    first_missed: Operation
    """The first read after that."""


@dataclass(frozen=True)
class Account:
    """What happened in one run. Parts that need the history or the logs are computed on demand."""

    evidence: Evidence
    faults: Sequence[FaultLife]
    """All faults, also those that were missed, in the order in which their injection began."""
    suspect_ids: Sequence[str] = ()
    """The faults that a hunt suspects. It may have traced the anomaly to an earlier one."""
    # Caches for `signs_of_life` and `find_exception`.
    _signs: dict[str, list[Span]] = field(default_factory=dict, init=False, compare=False)
    _exceptions: dict[tuple[int, int], Clue | None] = field(
        default_factory=dict, init=False, compare=False
    )

    @classmethod
    def of(cls, evidence: Evidence, suspect_ids: Sequence[str] = ()) -> Account:
        """Return the account of a run or of a history file."""
        return cls(evidence, sort_by_beginning(fault_lives(evidence.faults)), suspect_ids)

    @cached_property
    def origin_ns(self) -> int:
        """The zero of all times in reports: the beginning of the load, or else of the run."""
        if self.evidence.origin_ns is None and self.evidence.phases:
            return self.evidence.phases[0][1].time_ns
        return self.evidence.origin_ns or 0

    @cached_property
    def begin_ns(self) -> int:
        """When the daemons first started, as far as their logs show; at the latest the origin."""
        phases = self.evidence.phases
        setup_ns = phases[0][1].time_ns if phases else self.origin_ns
        logged = (
            next((event for _, event in lines if event), None) for lines in self.logs.values()
        )
        first_ns = min((event.earliest_ns for event in logged if event), default=setup_ns)
        return min(max(setup_ns, first_ns), self.evidence.origin_ns or self.end_ns)

    @cached_property
    def final_phase_ns(self) -> int | None:
        """When the load or the test was over, and the final phase began; None if it never did."""
        return self.evidence.phase_start_ns("heal")

    @cached_property
    def end_ns(self) -> int:
        """When the harness stopped the daemons, or else the last time that is known."""
        phases = self.evidence.phases
        last_ns = phases[-1][1].time_ns if phases else self.origin_ns
        return self.evidence.phase_start_ns("collect") or last_ns

    @cached_property
    def meanings(self) -> Meanings:
        """For each name of an operation, whether it reads or writes, and which keys it touches."""
        return Meanings.of(self.evidence.facts)

    @cached_property
    def impacts(self) -> Sequence[FaultImpact]:
        """What each fault cost the clients."""
        return measure_impact(self.evidence)

    @cached_property
    def script_steps(self) -> Sequence[TakenStep]:
        """The steps of the test that drove the run, if one did."""
        transcript = read_transcript(self.evidence.facts)
        return () if transcript is None else transcript.steps

    @cached_property
    def test_parts(self) -> Sequence[TestPart]:
        """Those of the tests that have shared the cluster, if any."""
        transcript = read_transcript(self.evidence.facts)
        return () if transcript is None else transcript.parts

    def moment(self, time_ns: int) -> str:
        """Return a time of the run's clock as reports show it, such as "3.342 s"."""
        return moment_text(time_ns - self.origin_ns)

    def when(self, event: Event) -> str:
        """Return the time of an event, such as "3.342 s", or "3.120 to 3.342 s" if in doubt."""
        if event.kind is EventKind.REMARK:  # a comment on the story, which has no time
            return ""
        if event.shown_ns is not None:
            return self.seconds(event.shown_ns)
        return span_text(event.earliest_ns - self.origin_ns, event.latest_ns - self.origin_ns)

    def seconds(self, time_ns: int) -> str:
        """Return a time as stories show it, always in seconds with three decimals."""
        return span_text(time_ns - self.origin_ns, time_ns - self.origin_ns)

    @cached_property
    def roles(self) -> Mapping[str, str]:
        """The role of each node, if the system has several."""
        roles = recorded_roles(self.evidence.facts)
        by_node = {node: name for name, role in roles.items() for node in role.nodes}
        return by_node if len(roles) > 1 else {}

    def label(
        self, node: str, leaders: Collection[str] = (), during: tuple[int, int] | None = None
    ) -> str:
        """Return a node with its role, such as "n3 (broker)", and its version during a period."""
        version = None if during is None else self.versions.find(node, *during)
        return node_label(node, leaders, self.roles, version)

    @cached_property
    def versions(self) -> Versions:
        """Which build each node ran, if the run has upgrades."""
        return Versions(self.faults, self.roles)

    @cached_property
    def held(self) -> Sequence[FaultLife]:
        """The faults that took hold, in order of time."""
        return sorted((fault for fault in self.faults if fault.took_hold), key=lambda f: f.at_ns)

    @cached_property
    def injected(self) -> Sequence[FaultLife]:
        """The `faults` without those that only record that a test has kept daemons down."""
        return [fault for fault in self.faults if fault.kind != KEPT_DOWN]

    @cached_property
    def faults_by_id(self) -> Mapping[str, FaultLife]:
        return {fault.id: fault for fault in self.faults}

    def fault_text(self, fault: FaultLife) -> str:
        """Return a text such as "a partition of n1 at 3.120 s"."""
        tried = "" if fault.took_hold else " that was attempted"
        return f"{fault_name(fault)}{tried} at {self.hit_when(fault)}"

    def hit_when(self, fault: FaultLife) -> str:
        """Return when a fault was injected, as one time: a range would look like a duration."""
        return self.seconds(fault.injected_ns)

    @cached_property
    def crashes(self) -> Mapping[str, Sequence[FaultLife]]:
        """By node, the faults that ended its daemons."""
        by_node: dict[str, list[FaultLife]] = {}
        for fault in self.held:
            for node in fault.hit(Effect.ENDS_PROCESS):
                by_node.setdefault(node, []).append(fault)
        return by_node

    def is_down(self, node: str, time_ns: int) -> bool:
        """Return whether a fault certainly kept a node down at a time.

        All `crashes` end a process, but only those with `HOLDS_DOWN` keep it from running again.
        That is certain from the latest possible time of the injection until the healing begins.
        """
        return any(
            Effect.HOLDS_DOWN in fault.effects
            and fault.latest_ns <= time_ns < (fault.healing_ns or fault.healed_ns or inf)
            for fault in self.crashes.get(node, ())
        )

    @cached_property
    def exits(self) -> Sequence[Event]:
        """When daemons exited by themselves, in order."""
        return in_order(daemons.exits(self.evidence, self.records))

    def signs_of_life(self, node: str) -> Sequence[Span]:
        """Return, in order, when a node was seen to run."""
        if node not in self._signs:
            self._signs[node] = daemons.signs_of_life(self.evidence, self.records, node)
        return self._signs[node]

    @cached_property
    def records(self) -> NodeRecords:
        """The trace records of the nodes, with their times."""
        return NodeRecords(self.evidence, self.faults)

    @cached_property
    def terms(self) -> Sequence[Term]:
        """Who led when, in order of time; empty if the evidence does not show it."""
        return terms(self.evidence, self.records, self.held, self.exits)

    def leaders_at(self, *times_ns: int) -> frozenset[str]:
        """Return the nodes that are known to have led at all these times, within one term."""
        return frozenset(term.node for term in self.terms if all(map(term.includes, times_ns)))

    @cached_property
    def logs(self) -> Logs:
        """The last lines of each log, by its node, and also its daemon if the node has several.

        Each comes with its event, unless no timestamp precedes it.
        """
        return self._date_logs(self._log_lines)

    @cached_property
    def logs_before_teardown(self) -> Logs:
        """The `logs` up to when the harness stopped the daemons."""
        return self._date_logs(
            [
                (log, lines[: teardown_start(log, lines, self.evidence)])
                for log, lines in self._log_lines
            ]
        )

    @cached_property
    def _log_lines(self) -> Sequence[tuple[Log, Sequence[LogLine]]]:
        time = NodeTime(self.evidence)
        return [
            (log, self._add_times(log, list(log_lines(log, time))))
            for log in self.evidence.logs or ()
        ]

    @cached_property
    def daemon_outputs(self) -> Mapping[tuple[str, str], DaemonOutput]:
        """By node and name, the daemons of a test."""
        return {(it.node, it.daemon): it for it in read_daemon_outputs(self.evidence.facts)}

    def _add_times(self, log: Log, lines: Sequence[LogLine]) -> Sequence[LogLine]:
        """Date the lines that have no timestamp, if their node has noted when they came."""
        output = self.daemon_outputs.get((log.node, log.daemon))
        if output is None or log.truncated or log.node in self.records.skewed:
            return lines
        growth = []
        for item in output.growth:
            after_ns = self.records.of_true_clock(log.node, item.after_unix_ns)
            before_ns = self.records.of_true_clock(log.node, item.before_unix_ns)
            if after_ns is not None and before_ns is not None:
                growth.append((item.lines, Span(after_ns, before_ns)))
        return date_by_growth(lines, len(log.text.splitlines()) - len(lines), growth)

    def _date_logs(self, logs: Sequence[tuple[Log, Sequence[LogLine]]]) -> Logs:
        """Pair each line with an event whose time is on the run's clock, instead of the node's."""
        time = NodeTime(self.evidence)
        counts = Counter(log.node for log, _ in logs)
        lines_by_name: dict[str, list[tuple[LogLine, Event | None]]] = {}
        for log, lines in logs:
            name = log.node if counts[log.node] == 1 else f"{log.node} {log.daemon}"
            lines_by_name.setdefault(name, []).extend(
                (line, _make_log_event(name, line, time.span(log.node, line)))
                for line in lines
                if line.text.strip()
            )
        return lines_by_name

    def find_exception(self, from_ns: int, until_ns: int) -> Clue | None:
        """Return the exception that daemons logged most often while operations failed, if any."""
        from splitbrain.analysis.coverage.unusual_lines import find_exception  # noqa: PLC0415 - slow

        period = (from_ns, until_ns)
        if period not in self._exceptions:
            self._exceptions[period] = find_exception(self.evidence, Window(*period))
        return self._exceptions[period]

    def suspects(self, anomaly: Anomaly) -> Sequence[FaultLife]:
        """Return the few faults that most likely led to an anomaly.

        This is a guess: the run is not repeated without them to confirm it.
        """
        if chosen := [fault for fault in self.faults if fault.id in self.suspect_ids]:
            return sorted(chosen, key=lambda fault: self.suspect_ids.index(fault.id))

        narrowed = self.narrowed(anomaly)
        return likeliest(narrowed, self.faults, self.find_suspect_period(narrowed), self.roles)

    def find_suspect_period(self, narrowed: Anomaly) -> tuple[float, float]:
        """Return the period in which the cause of a narrowed anomaly most likely lies.

        A daemon may give up minutes after the system has stopped serving. The faults at the
        beginning of that standstill are likelier causes than those that came during it.
        """
        # Begin with the period of the proof itself. Only an outage, in which the system stopped
        # working, is extended to the beginning of the standstill.
        from_ns, until_ns = self._find_period_of_records(narrowed) or period_of(
            narrowed, self.meanings
        )
        history = self.evidence.history
        if narrowed.name not in OUTAGES or not history:
            return from_ns, until_ns

        standstill_ns = find_standstill_ns(history, from_ns)
        return from_ns if standstill_ns is None else standstill_ns, until_ns

    def _find_period_of_records(self, anomaly: Anomaly) -> Span | None:
        """Return the period of a proof that consists only of trace records."""
        # `anomaly.evidence` is the part of the proof that is not operations. It is not the evidence
        # of the whole run, which is `self.evidence`.
        if anomaly.operations or not 0 < len(anomaly.evidence) <= RECORDS_READ:
            return None
        spans = [*filter(None, map(self.records.span_of, anomaly.evidence))]
        if len(spans) < len(anomaly.evidence):
            return None
        return Span(min(spans).earliest_ns, max(span.latest_ns for span in spans))

    def suspects_text(self, anomaly: Anomaly) -> str:
        """Return the suspects of an anomaly in words; empty if no fault came before it."""
        return ", ".join(map(self.fault_text, self.suspects(anomaly)))

    def suspect_pauses(self, anomaly: Anomaly) -> Sequence[Pause]:
        """Return the pauses of threads before an anomaly, the likeliest cause first."""
        pauses = read_thread_pauses(self.evidence.facts)
        return suspect_pauses(self.narrowed(anomaly), pauses) if pauses else ()

    def narrowed(self, anomaly: Anomaly) -> Anomaly:
        """Return an anomaly with only the part of its proof that points to the cause.

        A lost element is narrowed to its last sighting and the first read without it.
        Its full proof ends with a final read, which would make every later fault a suspect.
        Diverged replicas are narrowed to the nodes that differ from the majority.
        """
        if odd := odd_replicas(anomaly):
            return replace(anomaly, evidence=tuple({"node": node} for node in sorted(odd)))
        # `ELEMENTS` names the anomalies in which a set or queue has lost an element.
        if anomaly.name in ELEMENTS and (loss := self.loss(anomaly)):
            return replace(anomaly, operations=(loss.last_seen, loss.first_missed))
        return anomaly

    def loss(self, anomaly: Anomaly) -> Loss | None:
        """Return how the value of an anomaly disappeared; None if it is no loss, or not known."""
        if not is_loss(anomaly) or (written := self._written) is None:
            return None
        rows = disappearance(written, anomaly)  # one row of the history for each field of `Loss`
        history = self.evidence.history  # not `written.history`, whose operations are renamed
        return None if rows is None else Loss(*(history[row] for row in rows))

    @cached_property
    def _written(self) -> Written | None:
        """The writes of the history; None without faults, or if it is too long to search."""
        history = self.evidence.history
        if not self.held or not history or is_long(history):
            return None
        return writes_of(history, self.meanings)


def _make_log_event(name: str, line: LogLine, span: Span | None) -> Event | None:
    if span is None:
        return None
    return Event(Source.NODE, *span, EventKind.DETAIL, readable(line.text), node=name)
