"""Bad patterns of causal consistency.

Bouajjani, Enea, Guerraoui and Hamza, "On verifying causal consistency", POPL 2017: a history with
unique values is causally consistent (CC), convergent (CCv) or causal memory (CM) if and only if it
has none of the bad patterns of that model.

The *source* of a read is the write that it returned. *Causal order* (CO) is the transitive closure
of *program order*, the order within a session, and of the edges from each source to its reads. A
read *knows* the writes that precede it in causal order. It *missed* a write of its key if it knows
that write and its source does not. For example:

    session 1:  write x=1, write x=2
    session 2:  read x=2, read x=1

The last read missed x=2. It is *stale*, because that write follows its source. Had a third session
written x=2, the two writes would be *concurrent*, and the read would only imply that x=2 came
first. Such an implied order is a *derived* edge.

In the code, `past` is the causal order, and `case` is the history with methods that describe its
operations. An *entry* is the index of an operation in the arrays of `case.accesses`. The initial
value precedes all writes, and a read of it has a negative source.

The patterns, by the names of their anomalies, are:

- `cyclic-co` (all models): causal order has a cycle.
- `write-co-read`, `write-co-init-read` (all models): a read of a written or initial value is stale.
- `cyclic-cf` (CCv): putting each missed write before the read's source creates a cycle.
- `cyclic-hb` (CM): the derived edges of a single session create a cycle.
- `write-hb-init-read` (CM): those edges put a write before the session's read of the initial value
  of the same key.
"""

from collections.abc import Iterator, Sequence
from itertools import islice, pairwise
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import (
    DerivedEdges,
    MissedWrites,
    Past,
    approximate_order,
    find_missed_writes,
    pick_closest_pairs,
)
from splitbrain.checkers.registers.causal_order.clocks import compute_clocks
from splitbrain.checkers.registers.causal_order.graphs import (
    find_cyclic_components,
    find_strong_components,
    shortest_cycle,
)
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.verdict import Anomaly

_DERIVED_EDGE_COST = 2
"""The cost of a derived edge in the search for the cycle that is easiest to explain. Program
order costs 0, and an edge from a source to its read costs 1."""


class _StaleProof(NamedTuple):
    """The two causal paths, as lists of entries, that show a read to be stale."""

    source_to_write: list[int]
    """The path from the source to the missed write. It is empty for an initial value."""
    write_to_read: list[int]

    @property
    def read(self) -> int:
        return self.write_to_read[-1]

    @property
    def entry_count(self) -> int:
        return len({*self.source_to_write, *self.write_to_read})


def check_causal_order(
    case: RegisterHistory, past: Past, findings: AnomalyCollector
) -> MissedWrites | None:
    """Check plain causal consistency.

    Returns the writes that reads missed, which other models constrain further; None if the history
    is not causally consistent.
    """
    missed = past.find_missed()
    if missed is None:  # causal order has a cycle
        findings.extend(_explain_causal_cycles(case, past))
        return None
    if len(missed.stale):
        _add_stale_reads(case, past, missed, findings)
        return None
    return missed


def _explain_causal_cycles(case: RegisterHistory, past: Past) -> list[Anomaly]:
    """Return anomalies of CyclicCO: operations that precede each other."""
    anomalies = []
    components = find_cyclic_components(past.build_graph(), approximate_order(case.accesses))
    for component in components[:PROOFS_SHOWN]:
        cycle = _shorten_cycle(past, shortest_cycle(component))

        # Rotate the cycle so that it starts with the operation that began first.
        start = cycle.index(min(cycle, key=lambda entry: int(case.accesses.row[entry])))
        cycle = cycle[start:] + cycle[:start]
        described = describe_path(case, [*cycle, cycle[0]])
        explanation = f"operations come before themselves: {described}"
        anomalies.append(case.anomaly("cyclic-co", explanation, cycle))
    return anomalies


def _add_stale_reads(
    case: RegisterHistory, past: Past, missed: MissedWrites, findings: AnomalyCollector
) -> None:
    """Add WriteCOInitRead and WriteCORead: reads of values overwritten in their own past."""
    # `missed` has pairs of a read and a write as two arrays, and `stale` has indexes into them.
    read = missed.read[missed.stale]
    write = missed.write[missed.stale]

    # Report each read once, with the first write that it missed.
    _, first_pairs = np.unique(read, return_index=True)
    first_pairs = np.sort(first_pairs)
    read = read[first_pairs]
    write = write[first_pairs]

    is_initial = case.accesses.source[read] < 0
    for name, mask in (("write-co-init-read", is_initial), ("write-co-read", ~is_initial)):
        proofs = _prove_stale_reads(past, read[mask], write[mask])
        anomalies = [_explain_stale_read(case, name, proof) for proof in proofs]
        findings.extend(anomalies, int(mask.sum()))


def _prove_stale_reads(past: Past, reads: Integers, missed_writes: Integers) -> list[_StaleProof]:
    """Return a few short proofs that these reads are stale.

    To save time, paths are searched only for the reads that are closest to the start of their
    proof. That start is the source, or the missed write if the read returned the initial value.
    """
    sources = past.accesses.source[reads]
    proof_starts = np.where(sources < 0, missed_writes, sources)

    proofs = []
    for index in pick_closest_pairs(proof_starts, reads):
        source = int(sources[index])
        write = int(missed_writes[index])
        source_to_write = past.find_path(source, write) if source >= 0 else []
        proofs.append(_StaleProof(source_to_write, past.find_path(write, int(reads[index]))))

    proofs.sort(key=lambda proof: (proof.entry_count, proof.read))
    return proofs[:PROOFS_SHOWN]


def _explain_stale_read(case: RegisterHistory, name: str, proof: _StaleProof) -> Anomaly:
    to_write, to_read = proof
    newer = case.name(to_read[0])
    how = describe_path(case, to_read)
    if to_write:
        why = (
            f"although that had been overwritten by {newer}, of which it knew: "
            f"{describe_path(case, to_write)}; and {how}"
        )
    else:
        why = f"the initial value, although it comes after {newer}: {how}"
    explanation = f"{case.describe_read(proof.read)}, {why}"
    return case.anomaly(name, explanation, [*to_write, *to_read])


def find_conflicting_orders(
    case: RegisterHistory, past: Past, missed: MissedWrites
) -> list[Anomaly]:
    """Return anomalies of CyclicCF: no single order of all writes agrees with the reads.

    A write that a read knew but did not return must precede the one that it returned.
    """
    read, write = missed.concurrent
    if not len(read):
        return []
    # Extend causal order by a derived edge from each missed write to the read's source.
    edges = past.build_graph((write, case.accesses.source[read], _DERIVED_EDGE_COST))
    components = find_cyclic_components(edges, approximate_order(case.accesses))
    return [
        _explain_conflict(case, past, shortest_cycle(component), (read, write))
        for component in components[:PROOFS_SHOWN]
    ]


def _explain_conflict(
    case: RegisterHistory, past: Past, cycle: Sequence[int], pairs: tuple[Integers, Integers]
) -> Anomaly:
    """Explain each step of a cycle, either by causal order or by a read that missed a write.

    pairs: the reads, and the concurrent writes that they missed.
    """
    entries: set[int] = set()
    sentences = []
    steps = _shorten_cycle(past, cycle)
    for before, after in zip(steps, [*steps[1:], steps[0]], strict=True):
        path = past.find_path(before, after)
        if path:
            sentences.append(describe_path(case, path))
        else:
            path = _find_shortest_proof(case, past, before, after, pairs)
            sentences.append(
                f"{case.name(before)} must come before {case.name(after)}, since "
                f"{case.describe_read(path[-1])} and yet knew of the former: "
                f"{describe_path(case, path)}"
            )
        entries |= {before, after, *path}

    explanation = "no order of all writes agrees with what was read: " + "; ".join(sentences)
    return case.anomaly("cyclic-cf", explanation, entries)


def _find_shortest_proof(
    case: RegisterHistory, past: Past, before: int, after: int, pairs: tuple[Integers, Integers]
) -> list[int]:
    """Return the path from `before` to a read that knew it, but returned `after`."""
    read, write = pairs
    rows = np.flatnonzero((write == before) & (case.accesses.source[read] == after))
    readers = read[rows][pick_closest_pairs(write[rows], read[rows])]
    paths = [past.find_path(before, reader) for reader in readers.tolist()]
    return min(paths, key=lambda path: (len(path), path[-1]))


def _shorten_cycle(past: Past, cycle: Sequence[int]) -> list[int]:
    """Return a cycle without the entries that a report can skip.

    If the cycle passes a, b and c, which are consecutive in one session, then b is dropped, since a
    precedes c anyway. But b stays if it read from a, or if c read from it.
    """
    previous = past.previous
    source = past.accesses.source
    kept = []
    for number, entry in enumerate(cycle):
        before = cycle[number - 1]
        after = cycle[(number + 1) % len(cycle)]
        continues_session = int(previous[entry]) == before and int(previous[after]) == entry
        passes_value = int(source[entry]) == before or int(source[after]) == entry
        if passes_value or not continues_session:
            kept.append(entry)
    return kept or list(cycle)


def describe_path(case: RegisterHistory, entries: Sequence[int]) -> str:
    """Describe how the first of these entries precedes the last, step by step."""
    text = case.name(entries[0])
    for number, (before, after) in enumerate(pairwise(entries)):
        is_read = int(case.accesses.source[after]) == before
        how = "seen" if is_read else "followed in its session"
        text += f"{', which' if number else ''} was {how} by {case.name(after)}"
    return text


def check_causal_memory(
    case: RegisterHistory, past: Past, missed: MissedWrites
) -> Iterator[Anomaly]:
    """Yield an anomaly for each session that violates causal memory, up to `PROOFS_SHOWN`.

    Causal memory (Ahamad, Neiger, Burns, Kohli and Hutto 1995) lets each session have its own order
    of the writes, which must explain all its reads. So each session is checked separately. Its
    derived edges are added to causal order, which may imply further ones, until none is new.

    missed: the writes missed in plain causal order. A session that missed none needs no check.
    """
    if past.program.has_many_chains:
        # The history has so many sessions that `Past.find_missed` has left out some pairs of a read
        # and a missed write. This check needs all pairs, so compute them again.
        missed = find_missed_writes(case.accesses, past.clocks, np.flatnonzero(case.accesses.reads))
    readers, _ = missed.concurrent
    anomalies = (
        _Session(case, past, last).find_anomaly()
        for last in _find_last_entries(case, past, readers)
    )
    return islice(filter(None, anomalies), PROOFS_SHOWN)


def _find_last_entries(case: RegisterHistory, past: Past, readers: Integers) -> Iterator[int]:
    """Yield the last entry of each session that must be checked.

    An entry is *detached* if its outcome is unknown and its session went on. The later entries of
    the session need not follow it. So a detached entry that read something is checked as the end of
    a separate session.

    readers: the reads that missed a concurrent write.
    """
    program = past.program
    attached_readers = readers[~program.detached[readers]]
    sessions = np.unique(program.session[attached_readers])

    # `program.order` has the entries that are not detached, sorted by session.
    session_ends = np.searchsorted(program.session[program.order], sessions, side="right")
    yield from program.order[session_ends - 1].tolist()

    is_detached_read = program.detached & case.accesses.reads
    in_checked_session = np.isin(program.session, sessions)
    has_missed_write = np.isin(np.arange(len(case.accesses)), readers)
    yield from np.flatnonzero(is_detached_read & (in_checked_session | has_missed_write)).tolist()


def _mask_session_up_to(past: Past, last: int) -> Booleans:
    """Return a mask of an entry and those that precede it in program order."""
    program = past.program
    mask: Booleans = (program.session == program.session[last]) & ~program.detached
    mask &= program.position < program.position[last]
    mask[last] = True
    return mask


def _mask_causal_past(past: Past, last: int) -> Booleans:
    """Return a mask of an entry and those that precede it in causal order."""
    # A vector clock says how many entries of each chain (usually a session) precede its entry.
    (known_by_chain,) = past.clocks.get_vectors(np.array([last]))
    mask: Booleans = past.clocks.position < known_by_chain[past.clocks.chain]
    mask[last] = True
    return mask


class _Session:
    """What one session knows at its last entry, and the edges that follow from its reads."""

    def __init__(self, case: RegisterHistory, past: Past, last: int) -> None:
        self._case = case
        self._past = past
        self._reads = np.flatnonzero(_mask_session_up_to(past, last) & case.accesses.reads)

        # Of the edges from sources to their reads, keep those that the session knows.
        later_ends, earlier_ends = past.edges
        is_known = _mask_causal_past(past, last)[later_ends]
        self._later_ends = later_ends[is_known]
        self._earlier_ends = earlier_ends[is_known]
        self._derived = DerivedEdges(case.accesses)

    def find_anomaly(self) -> Anomaly | None:
        """Derive edges until there are no more, or one of them is impossible."""
        accesses = self._case.accesses
        while True:
            # Compute vector clocks for causal order together with the edges derived so far.
            session_clocks = compute_clocks(
                self._past.program,
                np.concatenate([self._later_ends, self._derived.after]),
                np.concatenate([self._earlier_ends, self._derived.before]),
                approximate_order(accesses),
            )
            if len(session_clocks.cyclic):
                return self._explain_cycle()

            missed = find_missed_writes(accesses, session_clocks, self._reads)
            source = accesses.source[missed.read]
            initial_reads = np.flatnonzero(source < 0)
            if len(initial_reads):
                pair = int(initial_reads[0])
                return self._explain_initial_read(int(missed.read[pair]), int(missed.write[pair]))
            if not len(missed.read):
                return None

            # A write that was known but not returned must precede the one that was returned. The
            # path from `start` to `end` is recorded as the reason.
            self._derived.add(
                before=missed.write, after=source, start=missed.write, end=missed.read
            )

    def _explain_cycle(self) -> Anomaly:
        edges = self._past.build_graph(
            (self._derived.before, self._derived.after, _DERIVED_EDGE_COST)
        )
        cycle = shortest_cycle(find_strong_components(edges)[0])
        steps = list(zip(cycle, [*cycle[1:], cycle[0]], strict=True))
        session = self._case.accesses.operation(int(self._reads[0])).session
        return self._case.anomaly(
            "cyclic-hb",
            f"no order of what session {session} knows explains what it read: "
            f"{self._describe(steps)}",
            {*_shorten_cycle(self._past, cycle), *self._derived.collect_proof(steps)},
        )

    def _explain_initial_read(self, read: int, write: int) -> Anomaly:
        path = self._derived.build_past().find_path(write, read)
        steps = list(pairwise(path))
        return self._case.anomaly(
            "write-hb-init-read",
            f"{self._case.describe_read(read)}, the initial value, although its session cannot "
            f"have seen it before {self._case.name(write)}: {self._describe(steps)}",
            {*path, *self._derived.collect_proof(steps)},
        )

    def _describe(self, steps: Sequence[tuple[int, int]]) -> str:
        """Explain each step that is a derived edge by the read from which it follows."""
        case = self._case
        derived = self._derived
        return "; ".join(
            f"{case.name(int(derived.before[edge]))} must come before "
            f"{case.name(int(derived.after[edge]))}, since "
            f"{case.describe_read(int(derived.end[edge]))} and the former comes before that read"
            for edge in derived.find_among(steps)
        )
