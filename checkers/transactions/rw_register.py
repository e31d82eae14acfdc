"""Transactions over registers: find the consistency levels that their history satisfies.

Each value is written once to its key, so a read shows which write it saw. This decides read
committed, read atomic and causal consistency (Biswas and Enea, "On the complexity of checking
transactional consistency", OOPSLA 2019), all with session order. These are the *weak* levels.

Stronger levels depend on the order of the writes to each key, which reads do not show. Such a level
holds if a guessed order explains all reads, and is violated if the dependencies that every order
must have form a cycle. Otherwise the checker searches for an order. If that search gives up, the
level is unknown.

For example, T1 writes x=1 and y=1, and T2 reads the initial x and then y=1. T1 is the *source* of
the second read, which gives a write-read (WR) edge from T1 to T2. T2 missed the write of x, which
gives a read-write (RW) edge back. This cycle violates read atomic. A third kind of edge,
write-write (WW), leads from a writer of a key to a later one.

If a weak level is required and holds, stronger ones are not examined, except for anomalies that a
single read shows.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, cast

import numpy as np

from splitbrain.checkers.shared.phrases import shown
from splitbrain.checkers.shared.shapes import EVERY_OPERATION, Shape, build_transaction_form
from splitbrain.checkers.transactions import levels
from splitbrain.checkers.transactions.accesses import READ, WRITE, split_register_transactions
from splitbrain.checkers.transactions.cycles import (
    NONE,
    RW,
    WR,
    WW,
    Edges,
    GraphBuilder,
    Step,
    find_cycles,
    is_acyclic,
)
from splitbrain.checkers.transactions.dependencies import (
    decode_write_proof,
    encode_write_proof,
    is_write_proof,
)
from splitbrain.checkers.transactions.levels import (
    LevelChecker,
    build_cycle_anomaly,
    describe_repeated_change,
)
from splitbrain.checkers.transactions.registers import (
    MAX_ANOMALIES,
    Pairs,
    Registers,
    Sources,
    find_sources,
)
from splitbrain.checkers.transactions.search import OrderSearch
from splitbrain.core.arrays import find_group_starts, index_in
from splitbrain.core.columns import Integers, order_by
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical, same
from splitbrain.core.verdict import Anomaly, Verdict, unknown

_FIND_SEEN_WRITERS: Mapping[str, Callable[[Registers], Pairs]] = {
    "read-committed": Registers.find_writers_read_earlier,
    "read-atomic": Registers.find_writers_seen_by_session,
    "causal": Registers.find_writers_seen_causally,
}
"""For each weak level, the method that pairs each read with the writers that it must not miss.

At read committed, these are the writers that the transaction had read from before that read. Read
atomic adds those that it reads from later, and its session's last writer of the key. Causal
consistency adds the writers in its causal past.
"""

UNCOMMITTED = "read-uncommitted"


@dataclass(frozen=True)
class RwRegister(LevelChecker):
    """Checker for transactions of writes and reads.

    consistency: the level that is checked; see `transactions.levels`.
    """

    adya: bool = False
    """Whether read committed is Adya's, as in Elle: without session order or monotonic reads."""

    name = "rw-register"
    shapes: ClassVar = {EVERY_OPERATION: Shape(argument=build_transaction_form(*READ, *WRITE))}
    unchecked = "anomalies of predicates, such as phantoms"
    known_levels = levels.REGISTER_LEVELS

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        # `accesses` has all reads and writes as arrays, in which a transaction is its row in the
        # history. It also serves transactions over lists, so it calls the writes "appends".
        accesses = split_register_transactions(history, Facts(evidence.facts).initial)
        if not accesses.committed.any():
            return unknown("no transaction is known to be committed")

        read_sources = find_sources(accesses)
        has_time = Facts(evidence.facts).has_real_time
        ambiguity_reasons = []

        # A value that was written twice makes its reads ambiguous. That does not matter if simply
        # running the transactions in the order of their ends explains every read.
        if _has_ambiguous_values(read_sources):
            if _is_serial(history, Facts(evidence.facts).initial):
                return self.verdict(history, (), has_time=has_time, reasons=())
            ambiguity_reasons.append(
                describe_repeated_change(
                    accesses, read_sources.repeated_writes, "write the same value"
                )
            )

        # `Registers` infers edges from the sources. Start with the direct anomalies, which a single
        # read shows, such as that of an aborted write.
        registers = Registers(accesses, read_sources)
        anomalies = list(registers.find_direct_anomalies())

        # Adya's read committed also forbids cycles, but only those of observed WR and WW edges.
        if self.adya and self.consistency == "read-committed" and not ambiguity_reasons:
            anomalies += _describe_cycles(registers, registers.collect_observed_edges().build())
            return self._judge_single_level(history, anomalies, has_time=has_time)

        # A weak level can be proved without an order of writes, if each read has only one possible
        # source. `known_levels` has the names of the anomalies that each level forbids.
        is_ruled_out = any(item.name in self.known_levels[self.consistency] for item in anomalies)
        may_be_proved = not (is_ruled_out or ambiguity_reasons or len(read_sources.ambiguous_reads))
        if may_be_proved and self._is_weak_level_proved(registers):
            return self._judge_single_level(history, anomalies, has_time=has_time)

        anomalies, undecided = self._examine_all_levels(registers, anomalies, has_time=has_time)
        if self.consistency not in undecided and not anomalies:
            ambiguity_reasons = []  # the search found a source for each read
        return self.verdict(
            history, anomalies, undecided, has_time=has_time, reasons=ambiguity_reasons
        )

    def _examine_all_levels(
        self, registers: Registers, direct_anomalies: list[Anomaly], *, has_time: bool
    ) -> tuple[list[Anomaly], Sequence[str]]:
        """Return all anomalies, including the given ones, and the levels that stay undecided.

        The search gives up mostly at levels without real time, if the order that explains the reads
        is far from the order of the history. `consistent-view` has no search of its own: it holds
        if snapshot isolation does.
        """
        sources = registers.sources

        # One order of the writes that explains every read is enough. Guess it, or search for it.
        guess = registers.build_guessed_graph(has_time=has_time)
        unexplained_count = len(sources.self_contradicting_reads) + len(sources.ambiguous_reads)
        if is_acyclic(guess) and not unexplained_count:
            return direct_anomalies, ()
        search = OrderSearch(registers, self.consistency, has_time=has_time)
        if not direct_anomalies and search.has_strongest_order():
            return [], ()

        # The strongest level is not proved. Rule out levels by the cycles that every order has, and
        # search for an order at each level that is then still in doubt.
        anomalies = [*direct_anomalies, *_infer_anomalies(registers, has_time=has_time)]
        in_doubt = _find_levels_in_doubt(sources, guess)
        search_anomalies, undecided = search.decide_levels(anomalies, in_doubt)
        anomalies += search_anomalies

        # If the search did not decide the checked level, guess that writes took effect in the
        # order of their invocation. The levels that this order satisfies hold.
        if self.consistency in undecided and not len(sources.ambiguous_reads):
            second_guess = registers.build_guessed_graph(has_time=has_time, by_invocation=True)
            violated = _find_violated_levels(second_guess)
            undecided = [level for level in undecided if level in violated]

        if _may_have_write_cycle(registers):
            undecided = [*undecided, UNCOMMITTED]
        return anomalies, undecided

    def _is_weak_level_proved(self, registers: Registers) -> bool:
        """Return whether the checked level holds and needs no examination of the stronger ones."""
        if self.consistency == UNCOMMITTED:
            return not _may_have_write_cycle(registers)
        find_seen_writers = _FIND_SEEN_WRITERS.get(self.consistency)
        if find_seen_writers is None:
            return False
        return is_acyclic(registers.build_graph(find_seen_writers(registers)))

    def _judge_single_level(
        self, history: History, anomalies: Sequence[Anomaly], *, has_time: bool
    ) -> Verdict:
        """Return a verdict that leaves open all levels that the checked one does not imply."""
        # The table has the anomalies that each level forbids. The checked level implies another one
        # if it forbids everything that the other one does.
        table = self.known_levels
        unexamined = [name for name in table if not table[name] <= table[self.consistency]]
        verdict = self.verdict(history, anomalies, unexamined, has_time=has_time, reasons=())
        return verdict if anomalies else replace(verdict, reasons=())


def _has_ambiguous_values(sources: Sources) -> bool:
    """Return whether a value was written twice, and a read has several possible sources.

    `ambiguous_reads` lists such reads only if they are their transaction's first access to the key.
    A later read needs a source only if it is self-contradicting: it differs from what its own
    transaction last read or wrote there.

    If null was written, a read of null is ambiguous too, since it may show the initial state. The
    search tries both.
    """
    if not len(sources.repeated_writes):
        return False
    has_ambiguous_contradiction = bool(sources.is_ambiguous[sources.self_contradicting_reads].any())
    return len(sources.ambiguous_reads) > 0 or has_ambiguous_contradiction


def _find_levels_in_doubt(sources: Sources, guess: Edges) -> Sequence[str]:
    """Return the levels that neither the reads alone nor a guessed order of writes decide."""
    if len(sources.ambiguous_reads):
        # The guess ignores ambiguous reads, so it proves nothing.
        return [level for level in levels.REGISTER_LEVELS if level != UNCOMMITTED]
    return [level for level in _find_violated_levels(guess) if level not in levels.DECIDED_BY_READS]


def _find_violated_levels(edges: Edges) -> Sequence[str]:
    return levels.find_ruled_out(
        (cycle.name for cycle in find_cycles(edges)), levels.REGISTER_LEVELS
    )


def _is_serial(history: History, initial: Value) -> bool:
    """Return whether the committed transactions explain all reads in the order of their ends."""
    # Versions that the system gave to the transactions may demand another order.
    if history.version.present.any():
        return False
    rows = np.flatnonzero(history.took_effect)
    state = dict[str, Value]()
    for row in rows[np.argsort(history.complete_index[rows])].tolist():
        steps = history.result.value(row) or history.argument.value(row) or []
        for f, key, value in cast("list[list[Value]]", steps):
            if f in WRITE:
                state[canonical(key)] = value
            elif not same(value, state.get(canonical(key), initial)):
                return False
    return True


def _may_have_write_cycle(registers: Registers) -> bool:
    """Return whether there is a cycle of transactions that read and then overwrite each other.

    For example, T1 reads T2's x and then writes x, while T2 reads T1's y and then writes y. That is
    a write cycle (G0) if a write always takes effect after the value that its transaction read, as
    Elle can be told to assume. But G0 is not proved: a store that orders writes by timestamps may
    put a write before the one that its transaction had read.
    """
    reads = registers.accesses.reads
    # Take the reads of another transaction's write. Keep those that are their transaction's first
    # access to the key, and whose transaction also writes that key.
    read = registers.external_reads
    read = read[registers.sources.is_clear_first_access[read]]
    read = read[registers.find_write_entries(reads.txn[read], reads.key[read]) >= 0]
    edges = GraphBuilder(len(registers.accesses.history))
    edges.add(WW, registers.sources.writer[read], reads.txn[read])
    return not is_acyclic(edges.build())


def _infer_anomalies(registers: Registers, *, has_time: bool) -> Iterator[Anomaly]:
    """Yield the anomalies that every order of the writes has, as far as no search is needed."""
    updates = _Updates(registers)
    yield from updates.find_lost_updates()
    yield from _find_forced_cycles(registers, has_time=has_time)
    for cycle in find_cycles(updates.build_graph(has_time=has_time)):
        yield build_cycle_anomaly(registers.accesses.history, cycle, updates.explain_edge)


def _find_forced_cycles(registers: Registers, *, has_time: bool) -> Iterator[Anomaly]:
    """Yield the cycles that every order of the writes must have, given what transactions had seen.

    Causal order has all edges of the weaker levels. So if it has no cycle, these need no check,
    unless keys were read twice with different values.
    """

    def describe(pairs: Pairs, name: str | None, *, sessions: bool = True) -> Iterator[Anomaly]:
        return _describe_cycles(registers, registers.build_graph(pairs, sessions=sessions), name)

    causal = list(describe(registers.find_writers_seen_causally(), "stale-read"))
    yield from causal
    if causal or len(registers.sources.self_contradicting_reads):
        yield from describe(registers.find_writers_seen_by_session(), "fractured-read")
        yield from describe(registers.find_writers_read_earlier(), "non-monotonic-read")
        yield from describe(registers.find_writers_seen_by_transaction(), None, sessions=False)
    if has_time:
        edges = registers.build_graph(registers.find_writers_ended_earlier(), in_time=True)
        yield from _describe_cycles(registers, edges, suffix="-realtime")


def _describe_cycles(
    registers: Registers, edges: Edges, name_if_inferred: str | None = None, suffix: str = ""
) -> Iterator[Anomaly]:
    """Yield the cycles of a graph.

    name_if_inferred: the anomaly name for a cycle with a WW or RW edge. Such edges are inferred
        from what transactions had seen.
    suffix: appended to the names where "seen" includes real-time order.
    """

    def reason(step: Step, first: str, second: str) -> str:
        # Explain the edge `step` between the transactions named `first` and `second`. Its `proof`
        # is the index of the read that justifies it, or a write, encoded as a negative number.
        if is_write_proof(step.proof):
            return _explain_later_version(registers, step, first, second)
        _, key, value = map(shown, registers.accesses.get_read(step.proof))
        if step.kind == WR:
            return f"{second} read {first}'s {value} in key {key}"
        if step.kind == RW:
            return f"{first} read key {key} before {second} wrote it"
        return (
            f"{second}'s {value} in key {key} was read by a transaction that had seen {first}, "
            "which wrote the key too"
        )

    for cycle in find_cycles(edges):
        name = cycle.name.removesuffix(suffix)
        if any(step.kind in (WW, RW) for step in cycle.steps):
            # An inferred edge is no observed overwrite, so the cycle is neither G0 nor G1c.
            if name_if_inferred:
                name = name_if_inferred
            elif name.startswith(("G0", "G1c")):
                name = "G-single-item"
        yield build_cycle_anomaly(registers.accesses.history, cycle, reason, name + suffix)


def _explain_later_version(registers: Registers, step: Step, first: str, second: str) -> str:
    """Return the reason that one write has a later version than another."""
    _, key, value = map(shown, registers.accesses.get_append(decode_write_proof(step.proof)))
    return f"the version of {second}'s {value} in key {key} is later than that of {first}"


class _Updates:
    """The order of transactions that follows from updates, which read a key and then write it.

    A *version* here is one state of a key, identified by the key and the transaction that wrote it.
    If T1 read a version of x and then wrote x, it must have written the very next version. So no
    other transaction may update the version that T1 read, and all its other readers precede T1.

    Two more facts order the writes: the initial value precedes every write, and some systems report
    version numbers with their operations.
    """

    def __init__(self, registers: Registers) -> None:
        self._registers = registers
        accesses = registers.accesses
        sources = registers.sources
        # Reads of a key that their transaction had not accessed before.
        has_known_source = sources.is_initial | (sources.writer >= 0)
        self._read = np.flatnonzero(sources.is_clear_first_access & has_known_source)
        self._reader = accesses.reads.txn[self._read]
        self._key = accesses.reads.key[self._read]

        # Number the versions that were read. An update is a read whose transaction also wrote the
        # key.
        self._codes_per_key = len(accesses.history) + 1
        code = self._encode_version(self._key, sources.writer[self._read])
        self._code_by_version, self._version_by_read = np.unique(code, return_inverse=True)
        self._is_update = registers.find_write_entries(self._reader, self._key) >= 0

    def _encode_version(self, key: Integers, writer: Integers | int) -> Integers:
        """Pack keys and writers into one number each. The writer of an initial value is `NONE`."""
        return key * self._codes_per_key + writer + 1

    def find_lost_updates(self) -> Iterator[Anomaly]:
        """Yield pairs of transactions that read the same version of a key and both replaced it."""
        update = self._read[self._is_update]
        version = self._version_by_read[self._is_update]
        by_version = np.argsort(version, kind="stable")
        for at in np.flatnonzero(np.diff(version[by_version]) == 0)[:MAX_ANOMALIES].tolist():
            pair = by_version[at : at + 2]
            read, other_read = update[pair].tolist()
            yield self._registers.build_anomaly(
                "lost-update",
                "{0} and {1} both read {value} in key {key} and then wrote it: one of them did not "
                "see the other",
                read,
                self._registers.accesses.reads.txn[other_read],
            )

    def build_graph(self, *, has_time: bool) -> Edges:
        """Return the observed edges, the RW edges of updates, and session and real-time order."""
        edges = self._registers.collect_observed_edges()

        # Whoever read a version precedes those that replaced it. The proof is the replacing write.
        writer, version = self._find_replacements()
        key = self._code_by_version[version] // self._codes_per_key
        write_index = self._registers.find_write_entries(writer, key)
        reads = (self._reader, self._version_by_read)
        edges.add_anti_dependencies(
            reads, (writer, version), encode_write_proof(write_index), len(self._code_by_version)
        )
        return edges.build_with_orders(self._registers.accesses, has_time=has_time)

    def explain_edge(self, step: Step, first: str, second: str) -> str:
        accesses = self._registers.accesses
        if step.kind == WR:
            _, key, value = map(shown, accesses.get_read(step.proof))
            return f"{second} read {first}'s {value} in key {key}"
        if step.kind == WW:
            return _explain_later_version(self._registers, step, first, second)
        _, key, value = map(shown, accesses.get_append(decode_write_proof(step.proof)))
        return f"{first} read key {key} before {second} wrote {value}"

    def _find_replacements(self) -> tuple[Integers, Integers]:
        """Return two parallel arrays: transactions, and the versions that they replaced.

        A version is an index into `_code_by_version`. Those that nobody read are left out.
        """
        # Every write replaced the initial value of its key.
        txn, key = self._registers.effective_writes()
        initial_version = index_in(self._code_by_version, self._encode_version(key, NONE))

        # If the system gave versions to writes, each also replaced the version before its own.
        previous_txn, next_txn, write_index = self._registers.consecutive_writes.T
        versioned_key = self._registers.accesses.appends.key[write_index]
        previous_version = index_in(
            self._code_by_version, self._encode_version(versioned_key, previous_txn)
        )

        # An update replaced the version that it read.
        writer = np.concatenate([self._reader[self._is_update], txn, next_txn])
        version = np.concatenate(
            [self._version_by_read[self._is_update], initial_version, previous_version]
        )
        was_read = version >= 0
        return _sort_distinct_pairs(writer[was_read], version[was_read])


def _sort_distinct_pairs(writer: Integers, version: Integers) -> tuple[Integers, Integers]:
    """Return each pair of a writer and a version once, sorted by version."""
    order = order_by((writer, version))
    writer = writer[order]
    version = version[order]
    is_new = find_group_starts(writer, version)
    return writer[is_new], version[is_new]
