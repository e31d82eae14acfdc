"""Checks that all nodes commit and apply the same entry at each index of the Raft log.

The hash at an index covers the whole log up to there. The first hash that any node commits or
applies at an index is remembered, and every later one must equal it.

For example, if n1 commits up to index 5, the hashes of its log at 1 to 5 are remembered. If n2
then commits up to 3 with another hash there, that is a divergent commit.

A *proof* is the record that committed or applied an entry, followed by the one that appended it.
To save memory, the proof of a remembered hash is not kept at first. When a conflict needs it,
`Proofs` notes that, and the checker reads all traces again to collect it.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, chain
from operator import itemgetter
from typing import Literal

from splitbrain.checkers.protocols.raft_traces.hashes import FirstHashes, Proofs
from splitbrain.checkers.protocols.raft_traces.trace import (
    Gap,
    Log,
    RaftFindings,
    Reading,
    Record,
)

COMMITS_LIMIT = 100_000
"""The most commits that `all_commits` collects. If nodes disagree, the logs of leaders are checked
against every commit. Beyond this limit, only the highest commit of each term is used."""

_ANY_TERM = 0
"""A placeholder for the term in the keys of `Proofs`. Only the index of an entry matters here."""

_VERBS = {"commit": "committed", "apply": "applied"}


@dataclass(slots=True)
class _AgreedLog:
    """The first hash at each index, either of all commits or of all applies."""

    event: Literal["commit", "apply"]
    proofs: Proofs
    hashes: FirstHashes = field(default_factory=FirstHashes)
    conflicting: FirstHashes = field(default_factory=FirstHashes)
    """The set of indexes at which a later hash differed."""

    def merge(self, record: Record, implied: Iterable[tuple[int, str]], log: Log) -> int | None:
        """Add a record's pairs of index and hash; return the first index with a conflict.

        log: the log of the node that wrote the record, which knows what appended each entry.
        """
        first_conflict: int | None = None
        for index, digest in implied:
            # If the index has no hash yet, `store_or_compare` stores this one and returns None.
            differs = self.hashes.store_or_compare(index, digest)
            is_first_hash = differs is None
            # `wanted` holds the requested proofs, and `keep` ignores all others.
            if is_first_hash and self.proofs.wanted:
                self.proofs.keep((self.event, _ANY_TERM, index), record, log.record_at(index))
            elif differs:
                self.conflicting.mark(index)
                if first_conflict is None:
                    first_conflict = index
        return first_conflict

    def request_proof(self, index: int) -> tuple[Record | None, ...]:
        """Return the proof of the first hash at an index.

        A new request returns an empty proof, and makes the checker read the traces again. The same
        request in that next pass returns the records.
        """
        return self.proofs.request((self.event, _ANY_TERM, index))


Commit = Record
"""A node's record that, in its `term`, the log was committed up to an `index` with some `hash`."""


def highest_commits(traces: Iterable[Reading]) -> Sequence[Commit]:
    """Return the highest commit of each term. traces: the parsed trace of each node."""
    highest: dict[int, Record] = {}
    for trace in traces:
        for term, record in trace.highest_commits.items():
            if record["index"] > highest.setdefault(term, record)["index"]:
                highest[term] = record
    return list(highest.values())


def all_commits(traces: Iterable[Reading]) -> Sequence[Commit] | None:
    """Return every distinct commit, or None if there are more than `COMMITS_LIMIT`.

    Of several records with the same index and hash, the one with the lowest term is kept, since it
    binds the most leaders.
    """
    earliest: dict[tuple[int, str], Commit] = {}
    for step in chain.from_iterable(trace.steps() for trace in traces):
        # A step is a record, or a `Gap` where records are missing. Index 0 commits nothing.
        if isinstance(step, Gap) or step["event"] != "commit" or not step["index"]:
            continue
        term = step.get("term")
        key = (step["index"], step["hash"])
        if type(term) is int and (key not in earliest or term < earliest[key]["term"]):
            earliest[key] = step
        if len(earliest) > COMMITS_LIMIT:
            return None
    return list(earliest.values())


def _choose_higher(earlier: Commit, later: Commit) -> Commit:
    return later if later["index"] > earlier["index"] else earlier


class Commits:
    """Compares the commits, applies and snapshots of all nodes, as their traces are read.

    known: commits that were collected beforehand. Each leader of a later term must have them.
    consistent: True until two commits are found to contradict each other.
    """

    def __init__(
        self, known: Iterable[Commit] = (), proofs: Proofs | None = None, *, consistent: bool = True
    ) -> None:
        self.known = sorted(known, key=itemgetter("term", "index", "hash"))
        self.consistent = consistent
        proofs = proofs or Proofs()
        self._committed = _AgreedLog("commit", proofs)
        self._applied = _AgreedLog("apply", proofs)
        self._first_snapshots: dict[int, tuple[str, Record]] = {}
        """By index, the digest of the state in the first snapshot there, and its record."""

        self._known_terms = [commit["term"] for commit in self.known]
        self._highest_so_far = list(accumulate(self.known, _choose_higher))
        """Item n is the commit with the highest index among the first n + 1 of `known`."""

    def below(self, term: int) -> Sequence[Commit]:
        """Return the commits of earlier terms, which every leader of this term must have."""
        earlier_count = bisect_left(self._known_terms, term)
        if earlier_count and self.consistent:
            # The hash of the highest commit covers all the others.
            return [self._highest_so_far[earlier_count - 1]]
        return self.known[:earlier_count]

    def commit(self, record: Record, log: Log, first: int, findings: RaftFindings) -> None:
        """Add a commit record, which implies that all entries from `first` on are committed."""
        if record["index"]:
            implied = _implied_hashes(log, first, record["index"], record["hash"])
            self._merge_and_report(self._committed, record, implied, log, findings)

    def apply(self, record: Record, log: Log, first: int, findings: RaftFindings) -> None:
        """Add the record of applied entries, of which those from `first` on are new."""
        implied = _implied_hashes(log, first, record["last"], record["hash"])
        self._merge_and_report(self._applied, record, implied, log, findings)

    def snapshot(self, record: Record, index: int, log_hash: str, findings: RaftFindings) -> None:
        """Add the record of a snapshot at an index, where the log has this hash.

        It implies that everything up to there was committed. Equal logs must lead to equal states.
        """
        if not index:
            return
        implied = [(index, log_hash)]
        empty_log = Log()  # the proof of a snapshot has no append record
        self._merge_and_report(self._committed, record, implied, empty_log, findings)

        state_digest = record.get("digest")
        if not isinstance(state_digest, str):
            return
        first_digest, first_record = self._first_snapshots.setdefault(index, (state_digest, record))
        if first_digest != state_digest:
            findings.report(
                "divergent-state",
                f"at index {index} the snapshot of {first_record.get('node')} holds another "
                f"state than the one that {record.get('node')} has: equal logs lead to equal "
                "states",
                (first_record, record),
                index,
            )

    def check_applied(self, findings: RaftFindings) -> None:
        """Compare what was applied with what was committed, after all records were added."""
        applied = self._applied
        committed = self._committed
        for index in applied.hashes.differing(committed.hashes):
            is_reported = index in applied.conflicting or index in committed.conflicting
            if not is_reported:
                apply_proof = applied.request_proof(index)
                commit_proof = committed.request_proof(index)
                _report_divergence("divergent-apply", index, apply_proof, commit_proof, findings)
                return

    def _merge_and_report(
        self,
        agreed: _AgreedLog,
        record: Record,
        implied: Iterable[tuple[int, str]],
        log: Log,
        findings: RaftFindings,
    ) -> None:
        conflict_index = agreed.merge(record, implied, log)
        if conflict_index is not None:
            self.consistent = False
            # Any other record, such as that of a boot or an install, came through `snapshot`.
            event = record["event"] if record["event"] in _VERBS else "snapshot"
            name = f"divergent-{event}"
            new_proof = (record, log.record_at(conflict_index))
            # Only the first few anomalies of a name are shown with a proof. The rest are counted.
            first_proof = agreed.request_proof(conflict_index) if findings.shows(name) else ()
            _report_divergence(name, conflict_index, first_proof, new_proof, findings)


def _implied_hashes(log: Log, first: int, last: int, digest: str) -> Iterator[tuple[int, str]]:
    """Yield the hashes from first to last by index, as far as the log is known.

    digest: the hash of the log up to last.
    """
    log_start = log.base + 1  # earlier entries are in a snapshot, or missing from the trace
    for index in range(max(first, log_start), min(last, log.last + 1)):
        yield index, log.hashes[index - log_start]
    yield last, digest


def _report_divergence(
    name: str,
    index: int,
    left: Sequence[Record | None],
    right: Sequence[Record | None],
    findings: RaftFindings,
) -> None:
    """Report that two proofs show different entries at one index."""

    def describe(proof: Sequence[Record | None], entry: str) -> str:
        record = (proof[0] if proof else None) or {}
        verb = _VERBS.get(str(record.get("event")), "has in its snapshot")
        return f"{record.get('node')} {verb} {entry}"

    findings.report(
        name,
        f"at index {index} {describe(left, 'one entry')} and {describe(right, 'another one')}: all "
        "nodes have the same entry at an index, forever",
        # Show each append before the record that committed or applied it.
        (*reversed(left), *reversed(right)),
        index,
    )
