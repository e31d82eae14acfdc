"""Follows the journal of a run, to tell whether the system serves its clients.

model.py answers the same question from a complete history. The pacer asks it many times a second
during the run, so this module keeps running counts instead. Both follow kinds.py, whose
`list_outage_outcomes` returns the outcomes that count as failures for a kind of operation.

A moment is given as the index of a journal record, and `reply.invoke` is the index of a reply's
request. A *step* of a fault is a change of its state, such as from injecting to active.

The *kind* of an operation is its name, such as `read`. An operation ends in one of three ways: it
*succeeds*, it is *properly refused* (as a healthy system may refuse it), or it *fails*. In the
first two cases it is *answered*.

Most counts take only operations that *began* after some moment, because a late reply to an older
request says nothing about the present. For example:

    index 40: a write is sent
    index 41: a kill takes hold      a step, so `_since_step` starts afresh
    index 42: a read is sent
    index 43: the write succeeds     counts in `all_writes`, but not in `_since_step`
    index 44: the read succeeds      counts in `_since_step` and `successes_during_faults`
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from splitbrain.analysis.recovery.absences import Absence, AbsenceWatch
from splitbrain.analysis.recovery.blocking import find_blocked_groups
from splitbrain.analysis.recovery.key_failover import Attempt, KeyFailover, find_judged_keys
from splitbrain.analysis.recovery.kinds import (
    MIN_ATTEMPTS,
    MIN_FAILURES_IN_A_ROW,
    are_attempts_conclusive,
    list_outage_outcomes,
    takes_lock,
)
from splitbrain.analysis.recovery.new_failures import FailureType, NewFailures, is_failure
from splitbrain.core.fault_history import UNDER_WAY
from splitbrain.core.journal import Complete, FaultEvent, FaultState, Invoke, JournalSource, Note
from splitbrain.core.leader_notes import read_leader_notes
from splitbrain.core.meanings import BUILT_IN_MEANINGS, Meanings
from splitbrain.core.quorum import Quorum

KindAtNode = tuple[str, str | None]
"""The kind of an operation and a node: that of its client, unless stated otherwise."""


@dataclass(slots=True)
class _KindState:
    """What became of the operations of one kind."""

    succeeded_at: set[str | None] = field(default_factory=set)
    """The nodes whose clients have had a success; empty if the kind has never worked."""
    marks_refusals: bool = False
    """Whether the client has returned `Ok(applied=False)`, and so tells refusals from errors."""
    tried: int = 0
    """How many operations began since `count_from_now`."""
    is_answered: bool = False
    """Whether an operation that began since `count_from_now` was answered."""
    failures: int = 0
    """The number of failures since the last answer."""
    was_ever_unsuccessful: bool = False
    unsuccessful_without_fault: int = 0
    """How many ended without success while no fault was under way and the system served again."""


@dataclass(slots=True)
class _SinceFaultStep:
    """The operations that began since the last step of a fault, by kind and node."""

    step_index: int = 0
    absence: Absence | None = None
    """Which nodes are away since the step, if the system promises to serve without them."""
    tried: Counter[KindAtNode] = field(default_factory=Counter)
    answered: set[KindAtNode] = field(default_factory=set)
    succeeded: set[KindAtNode] = field(default_factory=set)
    """The node here is the one that answered, which need not be that of the client."""
    keys: KeyFailover | None = None
    """What became of each key; None until `follow_keys` is first called after this step."""
    new_failures: NewFailures = field(default_factory=NewFailures)
    """The unsuccessful replies of the rest, to be compared with those before the first fault."""


@dataclass(slots=True)
class Sample:
    """Counts the requests that begin while `is_open` is set, except those to nodes in `down`."""

    down: Collection[str] = ()
    is_open: bool = False
    """Whether new requests still join the sample."""
    size: int = 0
    failed: int = 0
    pending: set[int] = field(default_factory=set)
    """The indexes of the requests that have not ended."""


@dataclass(slots=True)
class NodeAnswers:
    """Which kinds of operation each node still has to answer."""

    since: int = 0
    """The index from which requests count."""
    missing: set[KindAtNode] = field(default_factory=set)
    failures: Counter[KindAtNode] = field(default_factory=Counter)
    _last_failure_ns: dict[KindAtNode, int] = field(default_factory=dict)

    def note(self, place: KindAtNode, reply: Complete, *, has_failed: bool) -> None:
        """Take note of a reply. place: the kind of its operation, and the node of its client."""
        is_new = reply.invoke >= self.since
        if has_failed:
            self.failures[place] += 1 if is_new else 0
            self._last_failure_ns[place] = reply.time_ns
        elif is_new:
            self.missing.discard(place)

    def find_failing(self, recent_ns: int) -> set[KindAtNode]:
        """Return the pairs in `missing` that have failed repeatedly, or after `recent_ns`."""
        return {
            place
            for place in self.missing & self._last_failure_ns.keys()
            if self.failures[place] >= MIN_ATTEMPTS or self._last_failure_ns[place] > recent_ns
        }


@dataclass(slots=True)
class CalmService:
    """How the system served between its first write and the first fault."""

    attempts: int = 0
    failures: int = 0
    writes: int = 0
    writing_s: float = 0.0
    """The sum of the gaps between successive writes."""

    @property
    def failed_share(self) -> float:
        return self.failures / max(1, self.attempts)

    @property
    def write_gap_s(self) -> float:
        """The mean time between two writes."""
        return self.writing_s / max(1, self.writes)


@dataclass(slots=True)
class ServiceWatch:
    """Keeps running counts of what has succeeded. Call `read_new_records` to bring them up to date.

    Writes are counted separately, because a node that is cut off may go on answering reads.

    The counts cover different times, for different questions:

    - Since `count_from_now`: does the system serve again?
    - Since the last step of a fault (`_since_step`): has the system failed over?
    - Before the first fault (`calm`): how does the healthy system behave?
    - Since `begin_sample` (`_sample`): what share of the requests fails?
    - Since `begin_tracking_answers` (`_answers`): does every node answer again?
    """

    source: JournalSource
    resets_at_fault_steps: bool = False
    """Whether each step of a fault acts like `count_from_now`."""
    groups: Sequence[frozenset[str]] = ()
    """The groups of nodes, such as its roles, of which the system needs at least one node each."""
    # What each kind of operation does: for example, whether it only reads, or takes a lock.
    meanings: Meanings = BUILT_IN_MEANINGS
    quorum: Quorum = field(default_factory=Quorum)
    """How many nodes may be away while the rest must serve."""

    # Public counts.
    fault_steps: int = 0
    """How often a fault has begun, taken hold or been healed."""
    replies: int = 0
    """The operations that began after `count_from_now`, and succeeded."""
    writes: int = 0
    """How many of `replies` are not reads."""
    all_writes: int = 0
    """The successful operations of the whole run that are not reads."""
    successes_during_faults: int = 0
    """All operations that began and succeeded while faults were active."""
    longest_write_gap_s: float = 0.0
    """The longest gap between two successful writes, among the gaps that ended after the latest
    fault began. It only paces faults, and is no outage: it includes time in which nobody wrote."""
    calm: CalmService = field(default_factory=CalmService)

    # The position in the journal.
    _offset: int = 0
    """Where `source` goes on reading the journal."""
    _index: int = 0
    """The index of the record that is being read, or is read next."""
    _in_flight: dict[int, tuple[str, Invoke]] = field(default_factory=dict)
    """The kind and the request of each open operation, by journal index."""

    # Operations in the whole run.
    _kinds: defaultdict[str, _KindState] = field(default_factory=lambda: defaultdict(_KindState))
    _all_successes: int = 0
    _last_write_ns: int | None = None
    _last_write_index_by_node: dict[str | None, int] = field(default_factory=dict)
    _usual_failures: set[FailureType] = field(default_factory=set)
    """The failures that occurred before the first fault."""

    # Operations since some moment.
    _count_from_index: int = 0
    _since_step: _SinceFaultStep = field(default_factory=_SinceFaultStep)
    _sample: Sample = field(default_factory=Sample)
    _answers: NodeAnswers = field(default_factory=NodeAnswers)

    # Faults and leaders. A fault goes through injecting, active, healing, healed.
    _absences: AbsenceWatch = field(default_factory=AbsenceWatch)
    _unhealed: set[str] = field(default_factory=set)
    """The ids of the faults that are injecting, active or healing."""
    _active: set[str] = field(default_factory=set)
    _active_since_index: int = 0
    """The index from which some fault has been active without a break."""
    _serving_since_index: int | None = None
    """The index of the first success since all faults were healed."""
    _has_spared_single_node_groups: bool = False
    """Whether at least one fault has left every single-node group in `groups` available."""
    _leaders: frozenset[str] = frozenset()
    """The leaders that the system has named last."""

    def count_from_now(self) -> None:
        """Count `replies` and `writes` from now on."""
        self.read_new_records()
        self._reset_counts()

    def _reset_counts(self) -> None:
        self.replies = 0
        self.writes = 0
        self._count_from_index = self._index
        for state in self._kinds.values():
            state.tried = 0
            state.is_answered = False

    def begin_sample(self, down: Collection[str]) -> Sample:
        """Return a sample that the requests from now on join, for as long as it is open."""
        self.read_new_records()
        self._sample = Sample(down, is_open=True)
        return self._sample

    def begin_tracking_answers(self) -> NodeAnswers:
        """Follow from now on whether each node answers the kinds that it has ever served."""
        self.read_new_records()
        # Leave out kinds for which no outcome counts as a failure, such as a waiting dequeue.
        missing = {
            (kind, node)
            for kind, state in self._kinds.items()
            if list_outage_outcomes(self.meanings[kind], marks_refusals=state.marks_refusals)
            for node in state.succeeded_at
        }
        self._answers = NodeAnswers(self._index, missing)
        return self._answers

    # Questions about the counts.

    def open_requests(self) -> set[KindAtNode]:
        """Return kind and node of the operations that have not ended."""
        return {(kind, request.node) for kind, request in self._in_flight.values()}

    @property
    def uses_locks(self) -> bool:
        return any(takes_lock(self.meanings[kind]) for kind in self._kinds)

    @property
    def has_faults(self) -> bool:
        """Whether a fault has begun and is not healed yet."""
        return bool(self._unhealed)

    @property
    def has_worked(self) -> bool:
        return self._all_successes > 0

    @property
    def could_serve_under_fault(self) -> bool:
        """Whether the system has had a chance to serve during a fault.

        It has no chance while a fault blocks a needed group that consists of one node, such as an
        application's only database. A system with such a group needs a fault that spares it.
        """
        return self._has_spared_single_node_groups or all(len(group) > 1 for group in self.groups)

    def serves_all_kinds(self) -> bool:
        """Return whether each kind that once worked has worked since `count_from_now`.

        An answer no longer counts once the kind fails in a row: an outage may begin a moment after
        the healing, when the restarted node joins.
        """
        return self.replies > 0 and all(
            (state.is_answered and state.failures < MIN_FAILURES_IN_A_ROW)
            or not self._should_have_answer(kind, state.tried)
            for kind, state in self._kinds.items()
        )

    def _should_have_answer(self, kind: str, attempts: int) -> bool:
        """Return whether a kind once worked, and so many attempts should have got an answer."""
        state = self._kinds[kind]
        return bool(state.succeeded_at) and are_attempts_conclusive(
            self.meanings[kind], attempts, marks_refusals=state.marks_refusals
        )

    def current_absence(self) -> Absence | None:
        """Return which nodes are away now, if the system promises to serve without them."""
        return self._since_step.absence

    def follow_keys(self, absence: Absence) -> KeyFailover:
        """Return what has become of the keys in the current absence."""
        if self._since_step.keys is None:
            self._since_step.keys = KeyFailover(self.meanings, absence.rest)
        return self._since_step.keys

    def has_new_failure_since(self, since_ns: float) -> bool:
        """Return whether the rest has failed since then in a way that only the absence explains."""
        return self._since_step.new_failures.has_any_since(since_ns, self._usual_failures)

    def does_rest_serve(self, absence: Absence) -> bool:
        """Return whether the nodes that remain in the current absence serve their clients.

        A write must have succeeded. In addition, each kind of operation that once worked, and was
        tried often enough at these nodes, must have been answered.

        Replies of *isolated* nodes, which run but are cut off from the rest, normally do not count.
        """
        recent = self._since_step
        answered = {kind for kind, node in recent.answered if node not in absence.isolated}
        for kind in self._kinds:
            attempts = sum(recent.tried[kind, node] for node in absence.rest)
            if kind not in answered and self._should_have_answer(kind, attempts):
                return False

        succeeded = {kind for kind, node in recent.succeeded if node not in absence.isolated}
        rest_has_leader = bool(self._leaders & absence.rest)
        if rest_has_leader:
            # The rest has failed over, but its clients may stay with the old, isolated leader. So a
            # success there counts too, if the client of a node that is not isolated got an answer.
            succeeded |= {kind for kind, _ in recent.succeeded if kind in answered}

        if not self.all_writes:  # a load without writes can only show reads
            return bool(succeeded)
        return any(not self.meanings[kind].only_reads for kind in succeeded)

    def writes_again_on(self, nodes: Collection[str]) -> bool:
        """Return whether each node that ever took a write has taken one since `count_from_now`."""
        last = self._last_write_index_by_node
        return all(last[node] >= self._count_from_index for node in nodes if node in last)

    def find_untested_kind(self) -> str | None:
        """Return a kind that never succeeded, but was hardly tried while no fault was under way.

        Reads are left out, because the final phase tries them anyway.
        """
        if not self.has_worked or not self.fault_steps:
            return None

        for kind, state in self._kinds.items():
            is_untested = (
                state.was_ever_unsuccessful
                and not state.succeeded_at
                and not self.meanings[kind].only_reads
            )
            if is_untested and state.unsuccessful_without_fault < MIN_FAILURES_IN_A_ROW:
                return kind
        return None

    # Reading the journal.

    def read_new_records(self) -> None:
        """Read the records that the journal has gained since the last call."""
        records, self._offset = self.source(self._offset)
        for record in records:
            if isinstance(record, Invoke):
                self._note_request(record)
            elif isinstance(record, Complete):
                self._note_reply(record, *self._in_flight.pop(record.invoke))
            elif isinstance(record, FaultEvent):
                self._note_fault_event(record)
            elif isinstance(record, Note):
                for _, leaders, _ in read_leader_notes([(self._index, record)]):
                    self._leaders = leaders
            self._index += 1

    def _note_request(self, request: Invoke) -> None:
        kind = self.meanings.kind(request.f, request.argument)
        self._in_flight[self._index] = kind, request
        self._kinds[kind].tried += 1
        self._since_step.tried[kind, request.node] += 1
        if self._sample.is_open and request.node not in self._sample.down:
            self._sample.size += 1
            self._sample.pending.add(self._index)

    def _note_reply(self, reply: Complete, kind: str, request: Invoke) -> None:
        """Add a reply to all counts. A request's node is its client's, and need not have served."""
        state = self._kinds[kind]
        has_failed = reply.outcome in list_outage_outcomes(
            self.meanings[kind], marks_refusals=state.marks_refusals
        )

        if reply.invoke > self._since_step.step_index:
            self._note_since_step(reply, kind, request, has_failed=has_failed)

        # `is_failure` is wider than `has_failed`: it includes what may be a proper refusal.
        is_before_faults = self.fault_steps == 0
        if is_before_faults and is_failure(self.meanings[kind], reply):
            self._usual_failures.add((kind, reply.outcome))
        self._answers.note((kind, request.node), reply, has_failed=has_failed)

        if reply.invoke in self._sample.pending:
            self._sample.pending.remove(reply.invoke)
            self._sample.failed += has_failed

        if is_before_faults and self.all_writes:
            self.calm.attempts += 1
            self.calm.failures += has_failed

        self._update_kind(reply, kind, request.node, has_failed=has_failed)

    def _update_kind(
        self, reply: Complete, kind: str, node: str | None, *, has_failed: bool
    ) -> None:
        """Add a reply to the state of its kind."""
        state = self._kinds[kind]
        if reply.outcome == "ok":
            state.succeeded_at.add(node)
            state.marks_refusals |= not reply.applied
            self._note_success(reply, kind, reply.served_by or node)
        else:
            state.was_ever_unsuccessful = True
            if self._serving_since_index is not None and reply.invoke > self._serving_since_index:
                state.unsuccessful_without_fault += 1

        if has_failed:
            state.failures += 1
        else:
            state.failures = 0
            state.is_answered |= reply.invoke >= self._count_from_index

    def _note_since_step(
        self, reply: Complete, kind: str, request: Invoke, *, has_failed: bool
    ) -> None:
        """Record a reply whose request followed the last step: in an absence, for each key too."""
        server = reply.served_by or request.node
        if not has_failed:
            self._since_step.answered |= {(kind, request.node), (kind, server)}
        if reply.outcome == "ok":
            self._since_step.succeeded.add((kind, server))

        if not self._active or (absence := self.current_absence()) is None:
            return

        keys = find_judged_keys(self.meanings, request.f, request.key, request.argument)
        if request.node in absence.rest:
            all_keys = self.meanings.keys(request.f, request.key, request.argument)
            self._since_step.new_failures.add(kind, self.meanings[kind], all_keys, reply)

        attempt = Attempt(kind, keys, request.node, request.time_ns, reply.time_ns)
        if has_failed:
            self.follow_keys(absence).add_failure(attempt)
        elif server not in absence.isolated:
            self.follow_keys(absence).add_answer(attempt, is_success=reply.outcome == "ok")

    def _note_success(self, reply: Complete, kind: str, node: str | None) -> None:
        self._all_successes += 1
        if self._serving_since_index is None and not self._unhealed:
            self._serving_since_index = self._index
        if reply.invoke >= self._count_from_index:
            self.replies += 1
        if self._active and reply.invoke > self._active_since_index:
            self.successes_during_faults += 1

        if not self.meanings[kind].only_reads:
            self.all_writes += 1
            self._last_write_index_by_node[node] = self._index
            if reply.invoke >= self._count_from_index:
                self.writes += 1
            gap_s = (reply.time_ns - (self._last_write_ns or reply.time_ns)) / 1e9
            self.longest_write_gap_s = max(self.longest_write_gap_s, gap_s)
            self._last_write_ns = reply.time_ns
            if not self.fault_steps:
                self.calm.writes += 1
                self.calm.writing_s += gap_s

    def _note_fault_event(self, event: FaultEvent) -> None:
        life = self._absences.note(event, self._index)
        if event.state not in UNDER_WAY and event.fault not in self._unhealed:
            return  # the fault has not begun, or is over already, so this is no step

        self._begin_fault_step()
        if event.state in UNDER_WAY:
            self._unhealed.add(event.fault)
        else:
            self._unhealed.remove(event.fault)

        if event.state == FaultState.INJECTING:
            self.longest_write_gap_s = 0.0
        elif event.state == FaultState.ACTIVE:
            if not self._active:
                self._active_since_index = self._index
            self._active.add(event.fault)
            blocked = find_blocked_groups(life, self.groups)
            self._has_spared_single_node_groups |= all(len(group) > 1 for group in blocked)
        else:
            self._active.discard(event.fault)

    def _begin_fault_step(self) -> None:
        self.fault_steps += 1
        self._since_step = _SinceFaultStep(self._index, self._absences.find_current(self.quorum))
        self._serving_since_index = None
        if self.resets_at_fault_steps:
            self._reset_counts()
