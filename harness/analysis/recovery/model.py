"""Who served what, and when, according to the evidence of a run.

A system may be down as a whole, refuse one kind of operation, fail at one node, or have lost one
key. All four are the same question about different operations, so `Service` classifies each
operation once: its kind, the node of its client, whether it was served (see `kinds`), and whether
it met a fault. It then finds each `Outage` among them.

This module passes no verdicts. The module `checklist` decides which outages count, and hunts ask
`Service` whether a run ended during an outage. The module `watch` derives the same information from
the journal of a run that is still going on.

A run has these phases: "main" (the load, with faults), "heal", "recover" (if the load goes on),
"settle", "final" (the final reads), "retry" (of whatever has not worked again yet) and "collect".

For example, a fault from 5 s to 9 s leaves two quiet periods: until 5 s, and from 9 s on. If writes
fail from 6 s until one succeeds at 30 s, their outage consists of the failures after 9 s, and
counts from that healing.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property

import numpy as np

from splitbrain.analysis.recovery import legacy
from splitbrain.analysis.recovery.chance import Shares, Tally, estimate_chance
from splitbrain.analysis.recovery.key_failover import find_judged_keys
from splitbrain.analysis.recovery.kinds import (
    EVEN_SHARE,
    LEAST_SAMPLE,
    MIN_ATTEMPTS,
    MIN_FAILURES_IN_A_ROW,
    PROOF_CHANCE,
    UNUSUAL_CHANCE,
    are_attempts_conclusive,
    list_outage_outcomes,
    takes_lock,
)
from splitbrain.analysis.recovery.onset import measure_rough_start
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.columns import Booleans, CodedColumn, Codes, Integers
from splitbrain.core.effects import MILD_EFFECTS
from splitbrain.core.evidence import Evidence
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, fault_lives, sort_by_beginning
from splitbrain.core.generator import Invocation
from splitbrain.core.history import FAIL_CODE, INFO_CODE, OK_CODE, History
from splitbrain.core.load_meter import NS, LoadMeter
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Function
from splitbrain.core.quorum import Quorum
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.script import FIRST_RECORDED_PROCESS, read_stopped_nodes, read_transcript
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.user_code.tracebacks import is_programming_error

NEVER = int(np.iinfo(np.int64).max)
"""A time after all others, for what has not happened, such as a phase that never began."""
PROMPT_S = 0.25
"""An error within this time is taken as a real reply. A slower one may be a timeout."""
OUTCOME_CODES = {"ok": OK_CODE, "fail": FAIL_CODE, "info": INFO_CODE}


@dataclass(frozen=True, slots=True)
class QuietPeriod:
    """A time in which the system has to serve: usually, one without faults."""

    after_fault: str
    """The fault whose healing began it; "" before the first, and for an absence."""
    from_ns: int
    until_ns: int = NEVER


@dataclass(frozen=True, slots=True, kw_only=True)
class Outage:
    """Failures in one quiet period, with no answer between them, of something that had worked."""

    kind: str | None
    """None for operations of all kinds."""
    node: str | None
    """None for the clients of all nodes."""
    rows: Integers
    period: QuietPeriod
    from_ns: int
    """When the outage began: at the start of its quiet period, or, if an operation was answered in
    that period, at the start of the first failure."""
    length_s: float
    """As `LoadMeter` measures it."""
    outlasts_bound: bool
    served_again_ns: int | None
    """When there was an answer again, if there was."""
    chance: float
    """How likely so many failures in a row are, given how often there were failures before."""
    keys: tuple[Value, ...] | None = None
    """The failing key, in a tuple; empty for a read of all data; None if no key is singled out."""
    is_relapse: bool = False
    """Whether service came back after the last healing, and then failed until the run ended."""
    is_stuck_lock: bool = False
    """Whether its key is a lock that is refused after its confirmed release."""
    shares: Shares | None = None
    """Set for a *partial* outage, which does have answers between its failures."""

    @property
    def is_open(self) -> bool:
        """Whether it follows the last fault, and has not ended."""
        return self.served_again_ns is None and self.period.until_ns == NEVER

    @property
    def is_unusual(self) -> bool:
        """Whether the healthy system hardly ever has so many failures in a row."""
        return self.chance <= UNUSUAL_CHANCE

    @property
    def is_significant(self) -> bool:
        """Whether there are so many failures in a row that coincidence is ruled out."""
        return len(self.rows) >= MIN_FAILURES_IN_A_ROW and self.chance <= PROOF_CHANCE


class Service:
    """How the clients of a run were served.

    Each array has one element for each operation.

    Four masks classify the outcomes. `is_ok` marks every `Ok` of the client, applied or not.
    `is_proper_reply` keeps those that a healthy system gives. `shows_service` also drops refusals
    to hand something out, because a stuck system gives those too. `shows_outage` marks the failures
    that a healthy system does not give for long. Typically:

                                          is_ok  is_proper_reply  shows_service  shows_outage
        a read or write succeeds            x           x               x
        a compare-and-set is not applied    x           x               x
        a held lock is not granted          x           x
        a plain write is not applied        x
        a dequeue times out (it may wait)
        a read or write fails or times out                                            x

    `meanings[kind]` is the `Function` that declares what a kind does: whether it `only_reads`,
    `may_be_refused`, or `takes` something such as a lock or a job.
    """

    def __init__(self, history: History, evidence: Evidence, bound_s: float) -> None:
        self.history = history
        self.evidence = evidence
        self.facts = Facts(evidence.facts)
        self.bound_s = bound_s
        self.bound_ns = round(bound_s * NS)
        self.started_ns = history.start_ns
        self.ended_ns = history.end_ns.items
        self.is_ok: Booleans = history.outcome == OK_CODE
        self.is_fail: Booleans = history.outcome == FAIL_CODE
        self.has_unknown_outcome: Booleans = history.outcome == INFO_CODE
        self.meter = LoadMeter(evidence)
        self.faults = fault_lives(evidence.faults)
        self.final_start_ns = evidence.phase_start_ns("final") or NEVER
        self.retry_start_ns = evidence.phase_start_ns("retry") or NEVER
        self.is_final: Booleans = self.started_ns >= self.final_start_ns
        """The final reads and the retries."""
        self.is_retry: Booleans = self.started_ns >= self.retry_start_ns
        self.has_ended = history.end_ns.present
        self.meanings = Meanings.of(evidence.facts)
        self.final_record = FinalRecord.from_facts(evidence.facts)
        self.stopped_nodes = read_stopped_nodes(evidence.facts)
        """The nodes that a test has never started, or has stopped for good."""
        self.has_restarted_daemon = any(recorded_rules(evidence.notes, Rule.RESTARTED_DAEMON))
        self.find_serving_nodes = cache(self._find_serving_nodes)

    # Periods and phases.

    @cached_property
    def quiet_periods(self) -> Sequence[QuietPeriod]:
        """The times without faults, beginning with that before the first."""
        periods = self._find_gaps_between_faults()
        if self.has_restarted_daemon:
            # The run had to restart a daemon that had exited, which is a part of healing. So the
            # periods between faults are dropped, and the last one begins after that restart.
            from_ns = self.evidence.phase_start_ns("settle") or periods[-1].from_ns
            periods[1:] = [replace(periods[-1], from_ns=from_ns)]

        if len(periods) == 1:  # without faults, the bound counts from the beginning of the load
            return [self._start_after_holds(periods[0])]
        return [periods[0], *map(self._start_after_holds, periods[1:])]

    def _find_gaps_between_faults(self) -> list[QuietPeriod]:
        """Return the time before the first fault, and that after each group of overlapping ones."""
        periods = [QuietPeriod("", self.evidence.phase_start_ns("main") or 0)]
        for life in sort_by_beginning(self.faults):
            if life.begun_ns is None or life.healed_ns is None:
                continue

            is_for_good = life.id in self._stops_for_good and not self.may_need_stopped_nodes
            after_fault = QuietPeriod(life.id, life.at_ns if is_for_good else life.healed_ns)
            overlaps_earlier_fault = len(periods) > 1 and life.begun_ns <= periods[-1].from_ns
            if not overlaps_earlier_fault:
                periods[-1] = replace(periods[-1], until_ns=life.begun_ns)
                periods.append(after_fault)
            elif after_fault.from_ns > periods[-1].from_ns:
                periods[-1] = after_fault
        return periods

    @cached_property
    def _stops_for_good(self) -> Mapping[str, int]:
        """The faults that have kept the stopped nodes down until the end, with their times."""
        stops = (life for life in sort_by_beginning(self.faults) if life.kind == KEPT_DOWN)
        last_stops = {life.nodes: life for life in stops if {*life.nodes} <= {*self.stopped_nodes}}
        return {life.id: life.at_ns for life in last_stops.values()}

    @cached_property
    def may_need_stopped_nodes(self) -> bool:
        """Whether nothing says that the system can do without the nodes that are stopped.

        Its `tolerates` may say so. Or it has shown that, by serving well until a later fault.
        """
        if not self.stopped_nodes or Quorum.of(self.evidence.facts).promises(self.stopped_nodes):
            return False
        stopped_ns = max(self._stops_for_good.values(), default=NEVER)
        next_fault_ns = self.meter.find_next_fault_ns(stopped_ns + 1) or 0
        is_between = (self.started_ns > stopped_ns) & (self.ended_ns < next_fault_ns)
        is_between &= ~self.select_clients(self.stopped_nodes)
        return int(is_between.sum()) < LEAST_SAMPLE or not self.is_proper_reply[is_between].all()

    def _start_after_holds(self, period: QuietPeriod) -> QuietPeriod:
        """Let a period begin when its clients were released: only then could they reconnect.

        A run holds its clients, so that they send nothing, to compare replicas or for a test.
        """
        ends_ns = self.final_record.clients_held_until_ns
        earlier_ns = (at_ns for at_ns in ends_ns if at_ns <= period.until_ns)
        return replace(period, from_ns=max([period.from_ns, *earlier_ns]))

    @property
    def had_faults(self) -> bool:
        return len(self.quiet_periods) > 1

    @property
    def healed_ns(self) -> int:
        """When the last fault was healed; without faults, when the load began."""
        return self.quiet_periods[-1].from_ns

    @property
    def deadline_ns(self) -> int:
        """When the recovery bound runs out, counted from `healed_ns`."""
        return self.healed_ns + self.bound_ns

    @cached_property
    def rejoined_ns(self) -> int:
        """When the last node came back that was still away after healing, or else `healed_ns`.

        Earlier successes prove little, since it is often the return of a node that does the harm.
        """
        times_ns = [self.healed_ns, self.final_record.last_start_ns or 0]
        if not self.had_faults:
            return max(times_ns)

        for at_node in self.node_masks.values():
            rows = np.flatnonzero(at_node & (self.started_ns >= self.healed_ns))
            success_rows = rows[self.is_ok[rows]]
            came_back_late = len(success_rows) > 0 and not self.is_ok[rows[0]]
            if came_back_late:
                times_ns.append(int(self.started_ns[success_rows[0]]))
        return max(times_ns)

    @cached_property
    def unsettled_reason(self) -> str | None:
        """The system's own message, if it reported that it had not settled."""
        for _, phase in self.evidence.phases or ():
            if phase.name == "final" and phase.settled is False:
                return phase.reason or "no reason given"
        return None

    @cached_property
    def is_unsettled_but_serving(self) -> bool:
        """Whether the system has not settled, although some final operations succeed."""
        return bool(self.unsettled_reason and self.is_ok[self.is_final].any())

    def must_retries_succeed(self, kind: str | None) -> bool:
        """Return whether the retries of a kind are sure to succeed on a healthy system."""
        return kind in (self.final_record.sure_retries or ())

    @property
    def last_retry_round_ns(self) -> int:
        """When the last round of retries began."""
        return self.final_record.last_retries_ns or self.retry_start_ns

    @property
    def fast_reply_limit_ns(self) -> float:
        """The time within which an error is certainly no timeout.

        That is `PROMPT_S` or half the timeout of operations, whichever is less, times the pace.
        """
        timeout_s = self.facts.operation_timeout_s
        if timeout_s is not None and self.facts.has_pace and self.facts.pace is not None:
            return min(PROMPT_S, timeout_s / 2) * self.facts.pace * NS
        return PROMPT_S * NS

    def _locate(self, rows: Integers | slice, periods: Sequence[QuietPeriod]) -> Integers:
        """Return the index of the period in which each operation began and ended; -1 if none."""
        starts_ns = [period.from_ns for period in periods]
        indexes = np.searchsorted(starts_ns, self.started_ns[rows], "right") - 1
        ends_ns = np.array([period.until_ns for period in periods])
        return np.where(self.ended_ns[rows] <= ends_ns[indexes], indexes, -1)

    @cached_property
    def period_indexes(self) -> Integers:
        """The index of each operation's quiet period; -1 if it met a fault."""
        return self._locate(slice(None), self.quiet_periods)

    @cached_property
    def met_no_fault(self) -> Booleans:
        """The operations that began and ended in one quiet period."""
        met_no_fault: Booleans = self.period_indexes >= 0
        return met_no_fault

    # The node, kind and key of each operation.

    @cached_property
    def node_indexes(self) -> Integers:
        """A number for the node of each operation's client, also if a leader answered it."""
        # A process number modulo the concurrency is its client. Clients get the nodes in turn.
        nodes = self.facts.client_nodes or [None]
        indexes = self.history.process % (self.facts.concurrency or 1) % len(nodes)
        # A test's own driver has no such place, so its calls count for the node that they name.
        if read_transcript(self.evidence.facts) is not None:
            for row in np.flatnonzero(self.history.process >= FIRST_RECORDED_PROCESS).tolist():
                node = self.history.node.value(row)
                indexes[row] = nodes.index(node) if node in nodes else 0
        return indexes

    @cached_property
    def node_masks(self) -> Mapping[str, Booleans]:
        """The operations of each node's clients; empty if the run did not record its clients."""
        nodes = (self.facts.client_nodes or ())[: max(0, self.facts.concurrency or 0)]
        return {str(node): self.node_indexes == index for index, node in enumerate(nodes)}

    def rank_nodes(self, rows: Integers, has_failed: Booleans) -> Mapping[str, Integers]:
        """Group operations by node. The node with the lowest share of failures comes first."""
        groups = [(node, rows[at_node[rows]]) for node, at_node in self.node_masks.items()]
        groups.sort(key=lambda group: Tally.of(has_failed[group[1]]).share)
        return {node: node_rows for node, node_rows in groups if len(node_rows)}

    @cached_property
    def kind_masks(self) -> Mapping[str, Booleans]:
        """The operations of each kind."""
        return self.meanings.kinds(self.history)

    @cached_property
    def is_read(self) -> Booleans:
        """The operations that only read."""
        return self.meanings.rows(self.history, lambda function: function.only_reads)

    @cached_property
    def is_write(self) -> Booleans:
        """The operations that may change data."""
        return self.meanings.rows(self.history, lambda function: function.writes)

    @cached_property
    def key_codes(self) -> Integers:
        """A number for the key of each operation."""
        return self.history.key.codes().items.astype(np.int64)

    def sort_by_key(self, rows: Integers) -> Integers:
        """Return operations with those of each key together, and otherwise in the same order."""
        return rows[np.argsort(self.key_codes[rows], kind="stable")]

    def group_by_key(self, rows: Integers) -> list[Integers]:
        """Return the operations of each key, in the same order."""
        rows = self.sort_by_key(rows)
        return np.split(rows, np.flatnonzero(np.diff(self.key_codes[rows])) + 1)

    def select(self, kind: str | None, node: str | None) -> Booleans:
        """Return the operations of a kind at a node; None stands for all."""
        is_kind = np.ones(len(self.history), np.bool_) if kind is None else self.kind_masks[kind]
        return is_kind if node is None else is_kind & self.node_masks[node]

    def select_clients(self, nodes: Collection[str]) -> Booleans:
        """Return the operations of the clients of some nodes, whichever node answered."""
        indexes = [index for index, node in enumerate(self.node_masks) if node in nodes]
        return np.isin(self.node_indexes, indexes)

    def select_served_by(self, nodes: Collection[str]) -> Booleans:
        """Return the operations that the history credits to some nodes, whoever sent them."""
        return _select_texts(self.history.node, nodes.__contains__)

    def get_invocation(self, row: int) -> Invocation:
        history = self.history
        f = str(history.f.value(row))
        return Invocation(f, history.key.value(row), history.argument.value(row))

    def list_keys(self, row: int) -> Sequence[Value]:
        """Return the keys that an operation writes, or else those that it reads."""
        operation = self.get_invocation(row)
        return find_judged_keys(self.meanings, operation.f, operation.key, operation.argument)

    def name_all_keys(self, row: int) -> set[str]:
        """Return the keys that an operation reads or writes, in canonical form."""
        operation = self.get_invocation(row)
        return {*map(canonical, self.meanings.keys(operation.f, operation.key, operation.argument))}

    # Which operations were served.

    @cached_property
    def is_proper_reply(self) -> Booleans:
        """The successes, and the refusals that a healthy system gives too."""
        replies = self._select_successes(
            lambda function: function.only_reads or function.may_be_refused
        )
        return replies & ~self.shows_outage

    @cached_property
    def shows_service(self) -> Booleans:
        """The proper replies, except refusals to hand something out."""
        return self._select_successes(
            lambda function: function.only_reads or (function.may_be_refused and not function.takes)
        )

    def _select_successes(self, need_not_apply: Callable[[Function], bool]) -> Booleans:
        """Return what took effect, and any `Ok` of the functions that need not be applied."""
        is_ok_enough = self.meanings.rows(self.history, need_not_apply)
        return self.history.took_effect | (self.is_ok & is_ok_enough)

    @cached_property
    def on_unused_keys(self) -> Booleans:
        """The operations on keys that no other operation can have changed, such as a new lock."""
        may_change = self.history.may_take_effect
        _, key_indexes = np.unique(self.key_codes, return_inverse=True)
        changes_by_key = np.bincount(key_indexes, weights=may_change)
        changes_by_others = changes_by_key[key_indexes] - may_change
        is_unused: Booleans = changes_by_others == 0
        return is_unused

    @cached_property
    def is_in_load(self) -> Booleans:
        """The operations after the set-up and before the final reads."""
        return (self.started_ns >= self.quiet_periods[0].from_ns) & ~self.is_final

    @cached_property
    def is_undisturbed(self) -> Booleans:
        """The operations that met neither a fault nor the start of their node.

        In each quiet period they count from the first answer of their node, or if it gave none, of
        any node.
        """
        periods = self.period_indexes
        is_quiet = self.met_no_fault & self.has_ended
        answers = is_quiet & self.is_proper_reply
        places = self.node_indexes * len(self.quiet_periods) + periods
        own_ns = find_by_group(places, np.minimum, self.started_ns, answers)
        any_ns = find_by_group(periods, np.minimum, self.started_ns, answers)
        from_ns = np.where(own_ns == NEVER, any_ns, own_ns)
        is_undisturbed: Booleans = is_quiet & (self.started_ns >= from_ns)
        return is_undisturbed

    @cached_property
    def is_before_faults(self) -> Booleans:
        """The *baseline*: the undisturbed load until the first fault, without a rough start."""
        is_early = self.is_undisturbed & self.is_in_load
        is_early &= self.ended_ns <= self.quiet_periods[0].until_ns
        rows = np.flatnonzero(is_early)
        is_early[rows[: measure_rough_start(~self.is_proper_reply[rows])]] = False
        return is_early

    @cached_property
    def usual_interval_ns(self) -> int:
        """The mean time between two operations of the load, before the faults if possible."""
        is_enough = self.is_before_faults.sum() >= LEAST_SAMPLE
        started_ns = self.started_ns[self.is_before_faults if is_enough else self.is_in_load]
        return int(np.ptp(started_ns)) // len(started_ns) if len(started_ns) else 0

    def _find_serving_nodes(self, kind: str) -> Sequence[str]:
        """Return the nodes at which a kind has succeeded in the final phase."""
        served = self.kind_masks[kind] & self.is_proper_reply & self.is_final
        return [node for node, at_node in self.node_masks.items() if at_node[served].any()]

    def select_usual(self, kind: str | None) -> Booleans:
        """Return the operations of a kind on the healthy system.

        That is the load before the faults. If it has fewer than `LEAST_SAMPLE` of them, those in
        the quiet periods between faults are added.
        """
        is_kind = self.select(kind, None)
        usual = is_kind & self.is_before_faults
        if usual.sum() < LEAST_SAMPLE:
            usual |= is_kind & (self.period_indexes > 0) & (self.ended_ns <= self.healed_ns)
        return usual

    def has_many_refusals(self, among: Booleans) -> bool:
        """Return whether some operations failed so often that conflicts or followers are likely."""
        return Tally.of(~self.is_ok[among]).share > EVEN_SHARE

    @cached_property
    def late_successes(self) -> Sequence[tuple[int, Value]]:
        """When operations succeeded that had been given up, each with its `invoke_index`."""
        return [
            (note.time_ns, note.data.get("invoke", -1))
            for _, note in self.evidence.notes
            if isinstance(note.data, dict) and note.data.get("outcome") == "ok"
        ]

    @cached_property
    def succeeded_late(self) -> Booleans:
        return np.isin(self.history.invoke_index, np.array([it for _, it in self.late_successes]))

    @cached_property
    def ended_without_client_bug(self) -> Booleans:
        """The operations that ended, and not by a programming error in the client."""
        return self.history.end_ns.present & ~select_client_bugs(self.history)

    @cached_property
    def shows_outage(self) -> Booleans:
        """The operations whose failure shows that the system did not serve them."""
        failed = np.zeros(len(self.history), np.bool_)
        for kind, is_kind in self.kind_masks.items():
            function = self.meanings[kind]
            for outcome in list_outage_outcomes(function, marks_refusals=self.marks_refusals(kind)):
                failed |= is_kind & (self.history.outcome == OUTCOME_CODES[outcome])
            if self.must_retries_succeed(kind):
                failed |= is_kind & ~self.is_ok & self.is_retry
            if self._must_grant_new_locks(kind):
                failed |= self._select_refused_new_locks(kind)

        # An operation that succeeded after its timeout shows a slow system, not an outage.
        return failed & self.ended_without_client_bug & ~self.succeeded_late

    def _must_grant_new_locks(self, kind: str) -> bool:
        """Return whether a kind takes locks, and has been seen to succeed on a key that was new.

        A new lock can be acquired at once, but a job must be enqueued before it can be taken.
        """
        # A run without retries counts every refusal as an answer, even that of an unused lock.
        if not takes_lock(self.meanings[kind]) or legacy.lacks_retries(self.evidence):
            return False
        change_rows = np.flatnonzero(self.history.may_take_effect)
        _, first_on_each_key = np.unique(self.key_codes[change_rows], return_index=True)
        is_success = self.kind_masks[kind] & self.is_ok
        return bool(is_success[change_rows[first_on_each_key]].any())

    def _select_refused_new_locks(self, kind: str) -> Booleans:
        """Return the final requests that did not get a lock, although nobody had used it before."""
        requests = self.kind_masks[kind] & self.is_final & self.on_unused_keys
        if not self.must_retries_succeed(kind):
            # These retries come from resuming the load, which may ask for anything.
            requests &= ~self.is_retry
        return requests & ~self.history.took_effect

    @property
    def has_served_again(self) -> bool:
        """Whether an operation began after the last healing, and succeeded."""
        return bool(self.is_ok[self.started_ns >= self.healed_ns].any())

    @property
    def has_success_since_healing(self) -> bool:
        """Whether a success ended after the last healing. If none did, the system is down.

        Unlike for `has_served_again`, the operation may have begun before that healing.
        """
        return bool(self.is_ok[self.ended_ns >= self.healed_ns].any())

    def marks_refusals(self, kind: str) -> bool:
        """Return whether the client has returned `Ok(applied=False)` for a kind.

        If it never has, its `Fail` may be a proper refusal, such as a compare-and-set that did not
        match, and so does not show an outage.
        """
        return bool((self.kind_masks[kind] & self.is_ok & ~self.history.applied).any())

    # Outages.

    def outlasts_bound(self, rows: Integers, from_ns: int) -> bool:
        """Return whether at least `MIN_ATTEMPTS` of these failures began after the bound ran out.

        from_ns: the time from which the recovery bound counts.
        """
        return int((self.started_ns[rows] >= from_ns + self.bound_ns).sum()) >= MIN_ATTEMPTS

    @cached_property
    def severe_faults(self) -> Sequence[FaultLife]:
        """The faults that did more than slow the system down."""
        return [life for life in self.faults if not {*life.effects} <= MILD_EFFECTS]

    def measure_failing_at_end_s(self) -> Mapping[str | None, float]:
        """Return for how many seconds each failing kind had only failed when the run ended.

        The entry for None is the time in which nothing at all succeeded. Time under a fault does
        not count, unless the fault only slowed the system down. The result is empty if nothing ever
        succeeded.
        """
        if not self.is_ok.any():
            return {}

        healed_ns = max((life.healed_ns or 0 for life in self.severe_faults), default=0)
        # Nothing can have failed while the clients were held.
        since_ns = max([healed_ns, *self.final_record.clients_held_until_ns])

        until_ns = self._find_end_of_waiting_ns()
        last_success_ns = int(self.ended_ns[self.is_ok].max(initial=since_ns))
        failing_s: dict[str | None, float] = {None: (until_ns - last_success_ns) / NS}
        for kind in self.kind_masks:
            length_s = self._measure_last_failures_s(kind, since_ns)
            if length_s is not None:
                failing_s[kind] = length_s
        return failing_s

    def _find_end_of_waiting_ns(self) -> int:
        """Return until when the run waited for service: usually, until its last request."""
        last_request_ns = int(self.started_ns.max())
        last_success_ns = int(self.started_ns[self.is_ok].max())
        if not any(life.took_hold and life.at_ns > last_success_ns for life in self.severe_faults):
            return last_request_ns

        # Nothing has succeeded since a fault. The run may have gone on waiting for the system
        # without sending operations, and that time counts too.
        phase_after_waiting = (
            "heal" if self.evidence.phase_start_ns("settle") is None else "collect"
        )
        return max(last_request_ns, self.evidence.phase_start_ns(phase_after_waiting) or 0)

    def _measure_last_failures_s(self, kind: str, since_ns: int) -> float | None:
        """Return for how long a kind has failed since its last answer, and since a time.

        Return None if it never worked, or if its failures do not show that it is not served.
        """
        is_kind = self.kind_masks[kind]
        if not self.is_ok[is_kind].any():
            return None

        answered = self.select_answers(kind)
        from_ns = int(self.ended_ns[answered].max(initial=since_ns))
        rows = np.flatnonzero(is_kind & ~answered & (self.started_ns >= from_ns))
        marks_refusals = self.marks_refusals(kind)
        if not are_attempts_conclusive(
            self.meanings[kind], len(rows), marks_refusals=marks_refusals
        ):
            return None
        return self.meter.measure_outage_s(rows, NEVER)

    def select_answers(self, kind: str | None) -> Booleans:
        """Return the operations that end an outage of a kind, or for None, of all kinds.

        A `Fail` that may be a proper refusal ends only an outage of its own kind.
        """
        is_answer = self.is_ok | self.succeeded_late if kind is None else ~self.shows_outage
        return is_answer & self.select(kind, None) & self.ended_without_client_bug

    def find_outages(
        self,
        kind: str | None,
        node: str | None,
        periods: Sequence[QuietPeriod],
        *,
        least_ns: float = 0,
        until_ns: int = NEVER,
    ) -> Iterator[Outage]:
        """Yield the outages of a kind, a node or both, in some times without faults.

        least_ns: as for `split_into_outages`. until_ns: failures that began later do not count.
        """
        attempts = self.select(kind, node)
        rows = np.flatnonzero(attempts & self.shows_outage & (self.started_ns < until_ns))
        if not len(rows) or not self.is_ok[attempts].any():
            return

        # A failure is left out if an answer came while it ran, or if none precedes it. Then the
        # index is -1, which selects the appended `NEVER`.
        answers_ns = np.sort(self.ended_ns[attempts & self.select_answers(kind)])
        previous_answer = np.searchsorted(answers_ns, self.ended_ns[rows]) - 1
        rows = rows[self.started_ns[rows] >= np.append(answers_ns, NEVER)[previous_answer]]
        yield from self.split_into_outages(kind, node, rows, answers_ns, periods, least_ns=least_ns)

    def split_into_outages(
        self,
        kind: str | None,
        node: str | None,
        rows: Integers,
        answers_ns: Integers,
        periods: Sequence[QuietPeriod],
        *,
        least_ns: float,
    ) -> Iterator[Outage]:
        """Cut the failures within some periods into series, and yield the long ones as outages.

        answers_ns: when the answers came, in order. An answer or the end of a period ends a series.
        least_ns: how long after its beginning a series must still have had a new failure. It also
            needs `MIN_ATTEMPTS` failures.

        Series are selected with arrays, because a run may have very many short ones. For example,
        take answers at 1 s and 6 s, a fault from 3.5 s to 4 s, and these failures:

            start of the failure   2 s  3 s  5 s  7 s
            answer_counts          1    1    1    2
            period_indexes         0    0    1    1

        Equal columns form a series, so there are three. They begin at 2 s, at the healing at 4 s,
        and at 7 s. Only the last is open.
        """
        rows = rows[np.argsort(self.started_ns[rows], kind="stable")]
        period_indexes = self._locate(rows, periods)
        rows = rows[period_indexes >= 0]
        period_indexes = period_indexes[period_indexes >= 0]
        answer_counts = np.searchsorted(answers_ns, self.started_ns[rows], "right")
        # Neither number ever falls, so their sum changes whenever one of them does.
        _, begins, sizes = np.unique(
            answer_counts + period_indexes, return_index=True, return_counts=True
        )

        # These arrays have one element for each series.
        period_start_ns = np.array([period.from_ns for period in periods])[period_indexes[begins]]
        follows_answer = answer_counts[begins] > np.searchsorted(answers_ns, period_start_ns)
        from_ns = np.where(follows_answer, self.started_ns[rows[begins]], period_start_ns)
        is_long = self.started_ns[rows[begins + sizes - 1]] - from_ns >= least_ns
        is_outage = is_long & (sizes >= MIN_ATTEMPTS)

        group = self.select(kind, node) & (self.select_answers(kind) | self.shows_outage)
        for begin, size, begin_ns in np.column_stack([begins, sizes, from_ns])[is_outage].tolist():
            series = rows[begin : begin + size]
            answer_count = answer_counts[begin]
            worked_ns = int(answers_ns[answer_count - 1]) if answer_count else begin_ns
            later_answers_ns = answers_ns[answer_count:]
            yield self.build_outage(
                kind,
                node,
                series,
                periods[period_indexes[begin]],
                begin_ns,
                chance=self.estimate_chance(series, group, worked_ns),
                served_again_ns=int(later_answers_ns[0]) if len(later_answers_ns) else None,
            )

    def build_open_outage(
        self,
        kind: str | None,
        node: str | None,
        rows: Integers,
        *,
        chance: float | None = None,
        worked_ns: int = 0,
    ) -> Outage:
        """Return the outage of failures since the last healing that no success has followed.

        worked_ns: when the last success before these failures ended.
        chance: None to compare them with the operations of their kind and node until then.
        """
        if chance is None:
            chance = self.estimate_chance(rows, self.select(kind, node), worked_ns)
        is_relapse = worked_ns > self.healed_ns
        first_failure_ns = int(self.started_ns[rows[0]])
        # The bound counts from the healing if the failures began before the final phase, or during
        # the final reads of a system that has reported that it had not settled. A later failure
        # gets a whole bound of its own.
        late_ns = self.retry_start_ns if self.is_unsettled_but_serving else self.final_start_ns
        from_ns = first_failure_ns if is_relapse or first_failure_ns >= late_ns else self.healed_ns
        outage = self.build_outage(kind, node, rows, self.quiet_periods[-1], from_ns, chance=chance)
        return replace(outage, is_relapse=is_relapse)

    def build_outage(
        self,
        kind: str | None,
        node: str | None,
        rows: Integers,
        period: QuietPeriod,
        from_ns: int,
        *,
        chance: float,
        served_again_ns: int | None = None,
        keys: tuple[Value, ...] | None = None,
    ) -> Outage:
        """Return the outage of some failures. The arguments are its fields."""
        return Outage(
            kind=kind,
            node=node,
            rows=rows,
            period=period,
            from_ns=from_ns,
            length_s=self.meter.measure_outage_s(rows, served_again_ns or NEVER),
            outlasts_bound=self.outlasts_bound(rows, from_ns),
            served_again_ns=served_again_ns,
            chance=chance,
            keys=keys,
        )

    def is_final_read_outage(self, outage: Outage) -> bool:
        """Return whether an outage is that of a key which the first final reads could not read."""
        is_of_key = outage.keys is not None and outage.node is None and not outage.is_stuck_lock
        return is_of_key and not self.is_retry[outage.rows[-1]]

    def estimate_chance(self, rows: Integers, group: Booleans, until_ns: int) -> float:
        """Return how likely these failures in a row are, by their group's operations until a time.

        There are two baselines, since either alone can make an outage look like a coincidence. That
        of all operations includes what faults have caused, and that without faults may be short.
        """
        # The narrowest sort of failure is counted, so that the usual conflicts hide no errors.
        sorts = (self.shows_outage, ~self.is_proper_reply)
        has_failed = next((sort for sort in sorts if sort[rows].all()), ~self.shows_service)
        earlier = group & self.has_ended & (self.ended_ns <= until_ns)
        sample = Tally(len(rows), len(rows))
        baselines = (earlier, earlier & self.met_no_fault)
        return min(estimate_chance(sample, Tally.of(has_failed[among])) for among in baselines)


def find_by_group(
    groups: Integers, reduce: np.ufunc, times_ns: Integers, among: Booleans
) -> Integers:
    """Return for each operation the earliest or latest time of some operations of its group.

    groups: a column such as `key_codes`.
    reduce: `np.minimum` or `np.maximum`. If a group has no such operation, the time is `NEVER` for
        the first, and 0 for the second.
    """
    distinct, indexes = np.unique(groups, return_inverse=True)
    by_group = np.full(len(distinct), NEVER if reduce is np.minimum else 0, np.int64)
    reduce.at(by_group, indexes[among], times_ns[among])
    return by_group[indexes]


def keep_last_of_each(rows: Integers, column: Integers | Codes) -> Integers:
    """Return the last of these rows for each value that they have in a column, in their order."""
    # `np.unique` finds the first occurrence of each value, so the rows are reversed for it.
    latest_first = rows[::-1]
    _, positions = np.unique(column[latest_first], return_index=True)
    return np.sort(latest_first[positions])


def select_client_bugs(history: History) -> Booleans:
    """Return the operations that ended with a programming error in the client."""
    return select_errors(history, is_programming_error)


def select_errors(history: History, test: Callable[[str], object]) -> Booleans:
    """Return the operations whose error passes a test."""
    return _select_texts(history.error, test)


def _select_texts(column: CodedColumn, test: Callable[[str], object]) -> Booleans:
    """Return the rows whose text passes a test. Each distinct text is tested once."""
    passes_by_code = [bool(test(str(from_canonical(text)))) for text in column.dictionary]
    # A row without a text has the code -1, which selects the appended False.
    return np.array([*passes_by_code, False])[column.items]
