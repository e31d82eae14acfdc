"""Raft's safety properties, checked against the traces that the nodes wrote.

Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014, figure 3:
election safety, leader append-only, log matching, leader completeness, state-machine safety. Also
what they depend on: one vote per term, elections by a majority, terms that only increase, the
commit rule of section 5.4.2. A snapshot (section 7) stands for the committed prefix whose hash it
carries, and equal prefixes must lead to equal states. Members change one at a time (Ongaro's
thesis, chapter 4); elections and commits are checked against the configuration in force on their
leader.

Clocks are not used, only terms, indices, hashes of log prefixes, and the order in which a node
wrote its own records.

A `Reading` summarises one node's trace, which `is_whole` if no records are known to be missing. A
`Replica` replays a trace and checks the rules of a single node, and `Commits` compares what the
nodes committed. This module adds the other checks that need several traces: elections, log
matching, and entries that were lost in a restart.

A power cut may remove a node's last records without a sign. For example, if its last record is of
term 3 and its next `boot` record of term 5, it may have voted or led in the terms 3 to 5. These are
its *hidden terms*, in which the absence of a record proves nothing.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, islice

from splitbrain.checkers.protocols.raft_traces.commits import (
    Commit,
    Commits,
    all_commits,
    highest_commits,
)
from splitbrain.checkers.protocols.raft_traces.hashes import FirstHashes, Proofs
from splitbrain.checkers.protocols.raft_traces.replica import Forgotten, Replica, choice
from splitbrain.checkers.protocols.raft_traces.trace import (
    Gap,
    RaftFindings,
    Reading,
    Record,
    find_untraced,
    records_of,
)
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict, unknown

LEADERS_SHOWN = 100


class Raft(DataclassChecker):
    """Checker for Raft's safety from traces in the format of reference/raft/README.md."""

    name = "raft"
    needs = frozenset({Need.TRACES})

    def check(self, evidence: Evidence) -> Verdict:
        """Check every property. A proven violation counts even if other evidence is missing."""
        traces = [Reading.of(trace) for _, trace in sorted((evidence.traces or {}).items())]
        if not traces:
            return unknown("no node left a trace")
        untraced = find_untraced(traces)

        # Leader completeness says that a new leader has every entry committed in earlier terms. We
        # call the commits that it is compared with *binding*.
        findings, commits = _judge(traces, untraced, highest_commits(traces))

        # The first pass compared new leaders only with the highest commits, whose hashes cover all
        # earlier entries. If commits contradict each other that is not enough, so use all of them.
        # `all_commits` returns None if there are too many, and the first result then stands.
        binding_commits = None if commits.consistent else all_commits(traces)
        if binding_commits is not None:
            findings, commits = _judge(traces, untraced, binding_commits, consistent=False)
        return _make_verdict(traces, untraced, findings, commits)


def _judge(
    traces: Sequence[Reading],
    untraced: Mapping[str, str],
    binding_commits: Sequence[Commit],
    *,
    consistent: bool = True,
) -> tuple[RaftFindings, Commits]:
    """Check all traces, and return the findings and what the nodes committed.

    To save memory, a pass keeps few records. If an anomaly needs an earlier record as proof,
    `Proofs` notes that, and another pass collects it.

    untraced: the nodes that left no trace, each with how it took part.
    binding_commits: the commits that leaders of later terms must have.
    consistent: False if commits are already known to contradict each other. Leaders are then
        compared with every binding commit, not only with the highest.
    """
    proofs = Proofs()
    while True:
        commits = Commits(binding_commits, proofs, consistent=consistent)
        findings = _judge_once(traces, untraced, commits, proofs)
        if proofs.is_complete:
            return findings, commits
        # The next pass clears this flag again if it needs still more records.
        proofs.is_complete = True


def _judge_once(
    traces: Sequence[Reading], untraced: Mapping[str, str], commits: Commits, proofs: Proofs
) -> RaftFindings:
    findings = RaftFindings()
    _check_elections(traces, untraced, findings)

    log_matching = _LogMatching(findings, proofs)
    # An entry is *forgotten* if it was on a node's disk, and is missing after a restart.
    forgotten: list[Forgotten] = []
    for trace in traces:
        replica = Replica(trace.node, findings, commits, on_append=log_matching.check)
        for step in trace.steps():  # a record, or a `Gap` where records are missing
            replica.take(step)
        forgotten += replica.forgotten
    commits.check_applied(findings)

    # A node without a trace may have led, and made the others drop entries.
    if not untraced:
        _check_forgotten(traces, forgotten, findings)
    return findings


class _LogMatching:
    """Checks that logs with an entry of the same index and term are equal up to that entry."""

    def __init__(self, findings: RaftFindings, proofs: Proofs) -> None:
        self._findings = findings
        self._proofs = proofs
        self._hashes_by_term: dict[int, FirstHashes] = defaultdict(FirstHashes)

    def check(self, record: Record, skip: int) -> None:
        """Check the entries of an append record, except the first `skip`, which were checked."""
        # The record has consecutive entries from the index "first" on. The hash of each covers the
        # whole log up to that entry, so equal hashes mean equal logs.
        entries = zip(record["terms"], record["hashes"], strict=True)
        for index, (term, digest) in islice(enumerate(entries, record["first"]), skip, None):
            # The first hash seen for an entry is stored, and later ones are compared with it.
            differs = self._hashes_by_term[term].store_or_compare(index, digest)
            is_first_hash = differs is None
            if is_first_hash and self._proofs.wanted:
                # `keep` stores the record only if an earlier pass has requested this entry.
                self._proofs.keep(("append", term, index), record)
            elif differs:
                # Later entries of this record differ for the same reason, so report only this one.
                self._report(record, term, index)
                return

    def _request_first_append(self, term: int, index: int) -> Record | None:
        """Return the first record of an entry, once a pass has collected it for the report."""
        if not self._findings.shows("log-mismatch"):
            return None
        records = self._proofs.request(("append", term, index))
        return records[0] if records else None

    def _report(self, record: Record, term: int, index: int) -> None:
        # The first record is missing in two cases: the anomaly will be counted but not shown, or
        # another pass will collect the record and report again. In both, the text below is
        # discarded, so `record` can serve as a placeholder.
        first = self._request_first_append(term, index) or record
        self._findings.report(
            "log-mismatch",
            f"{first.get('node')} and {record.get('node')} both have an entry {index} of "
            f"term {term}, but their logs up to it differ: logs with the same index and "
            "term of an entry are equal up to there",
            (first, record),
            index,
        )


def _check_elections(
    traces: Sequence[Reading], untraced: Mapping[str, str], findings: RaftFindings
) -> None:
    """Check that each term has at most one leader, elected by a majority."""
    leaders: dict[int, tuple[str, Record]] = {}
    for node, record in records_of(traces, "lead"):
        term = record["term"]
        other, first = leaders.setdefault(term, (node, record))
        if first is not record:
            who = f"{other} and {node} both" if other != node else f"{node} twice"
            findings.report(
                "two-leaders",
                f"{who} became leader of term {term}: a term has at most one leader, once",
                (first, record),
            )

    voters = {trace.node: _Voter.of(trace) for trace in traces}
    for node, record in records_of(traces, "lead"):
        if untraced and "votes" not in record:
            continue  # a node without a trace may have voted
        _check_majority(node, record, voters, findings)


@dataclass(frozen=True, slots=True)
class _Voter:
    """What a node's trace shows of its votes."""

    candidates: Mapping[int, set[str]]
    """By term, the candidates that the node voted for. A `boot` record repeats the stored vote, so
    it can show a vote whose own record was lost."""
    trace: Reading
    hidden_terms: Sequence[range]

    @classmethod
    def of(cls, trace: Reading) -> _Voter:
        candidates: dict[int, set[str]] = {}
        for event in ("vote", "boot"):
            for record in trace.by_event.get(event, ()):
                chosen = choice(record)
                if chosen is not None:
                    candidates.setdefault(record["term"], set()).add(chosen)
        hidden_terms = [range(last_term, boot["term"] + 1) for last_term, boot in trace.restarts]
        return cls(candidates, trace, hidden_terms)

    def gave(self, term: int, candidate: str) -> bool:
        return candidate in self.candidates.get(term, ())

    def denies(self, term: int, candidate: str) -> bool:
        """Return whether the trace proves that the candidate got no vote in a term.

        A vote is written to the voter's trace before it is sent. So if the trace has no gap and
        continues into a later term, a vote that is not there was not given.
        """
        highest_recorded_term = self.trace.latest
        covers_term = self.trace.is_whole and highest_recorded_term > term
        if not covers_term or self.gave(term, candidate):
            return False
        return not any(term in terms for terms in self.hidden_terms)


def _find_supporters(node: str, lead: Record, voters: Mapping[str, _Voter]) -> set[str] | None:
    """Return the nodes that are said to have elected a leader, or None if they are unknown."""
    if "votes" in lead:
        return {node, *lead["votes"]}

    # The leader did not record its votes, so take them from the voters' traces.
    term = lead["term"]
    supporters = {node, *(name for name, voter in voters.items() if voter.gave(term, node))}
    is_complete = all(voters[name].denies(term, node) for name in voters.keys() - supporters)
    return supporters if is_complete else None


def _check_majority(
    node: str, lead: Record, voters: Mapping[str, _Voter], findings: RaftFindings
) -> None:
    """Check that a leader had a majority of votes, not counting those that traces disprove."""
    supporters = _find_supporters(node, lead, voters)
    if supporters is None:
        return

    member_count = len(voters)
    if "members" in lead:
        members = set(lead["members"])
        member_count = len(members)
        supporters &= members
    needed = member_count // 2 + 1

    term = lead["term"]
    traced_supporters = (supporters - {node}).intersection(voters)
    denied = {name for name in traced_supporters if voters[name].denies(term, node)}
    valid = supporters - denied
    if len(valid) < needed:
        disproved = f" ({', '.join(sorted(denied))} gave it none)" if denied else ""
        findings.report(
            "elected-without-majority",
            f"{node} led term {term} by the votes of {', '.join(sorted(valid))}{disproved}: "
            f"{needed} of {member_count} nodes are a majority",
            (lead,),
        )


def _find_hidden_leads(trace: Reading) -> Iterator[range]:
    """Yield, for each restart, the hidden terms in which the node may have led."""
    recorded_leads = {record["term"] for record in trace.by_event.get("lead", ())}
    for last_term, boot in trace.restarts:
        boot_term = boot["term"]
        # The term of the boot itself is ruled out if the boot record shows that the node did not
        # vote for itself, or if its leadership of that term is recorded and so not hidden.
        may_have_voted_for_itself = "vote" not in boot or boot["vote"] == trace.node
        if may_have_voted_for_itself and boot_term not in recorded_leads:
            yield range(last_term, boot_term + 1)
        else:
            yield range(last_term, boot_term)


def _drop_explained_by_hidden_leads(
    trace: Reading, entries: Sequence[Forgotten]
) -> Sequence[Forgotten]:
    """Return the lost entries that no unrecorded leadership of this node can explain."""
    hidden_leads = list(_find_hidden_leads(trace))
    unexcused = []
    for entry in entries:
        # A leader that made a node drop the entry had a later term than the entry. The node adopted
        # that term, so it is at most the term with which the node restarted.
        possible_terms = range(entry.term + 1, entry.boot["term"] + 1)
        if not any(_overlap(terms, possible_terms) for terms in hidden_leads):
            unexcused.append(entry)
    return unexcused


def _overlap(first: range, second: range) -> bool:
    return max(first.start, second.start) < min(first.stop, second.stop)


def _drop_explained_by_recorded_leads(
    trace: Reading, entries: Sequence[Forgotten]
) -> Sequence[Forgotten]:
    """Return the lost entries that no recorded leadership of this node can explain.

    A loss is explained if this node was elected in a term after the entry's, and lacked the entry
    at that moment.
    """
    # The trace is replayed only to know the node's log at each election. Findings are ignored.
    replica = Replica(trace.node, RaftFindings(), Commits(), on_append=lambda _record, _skip: None)
    for step in trace.steps():
        replica.take(step)
        if not isinstance(step, Gap) and step["event"] == "lead":
            entries = [
                entry
                for entry in entries
                if step["term"] <= entry.term or replica.log.hash_at(entry.index) == entry.hash
            ]
    return entries


def _check_forgotten(
    traces: Sequence[Reading], forgotten: Sequence[Forgotten], findings: RaftFindings
) -> None:
    """Report entries that a node lost although no leader can have made it drop them.

    A node may crash after it dropped entries at a leader's request and before it recorded that. A
    leader requests this only if its own log lacked them when it was elected. So the loss is a
    violation only if no leader of a higher term lacked the entries.
    """
    if not forgotten or not all(trace.is_whole for trace in traces):
        return

    unexcused = forgotten
    for trace in traces:
        unexcused = _drop_explained_by_hidden_leads(trace, unexcused)
        unexcused = _drop_explained_by_recorded_leads(trace, unexcused)

    for entry in unexcused:
        findings.report(
            "forgotten-entries",
            f"{entry.node} had the entry {entry.index} on its disk, and after its restart it was "
            "gone, although no leader since then can have requested that",
            (entry.append, entry.boot),
            entry.index,
        )


def _describe_gaps(reading: Reading, findings: RaftFindings) -> Iterator[str]:
    """Describe the gaps noted when a trace was loaded, and those that its replay found."""
    consequence = "log matching, leader completeness and state-machine safety cannot be checked"
    load_gaps = list(reading.trace.gaps)
    if not reading.trace.records and not load_gaps:
        load_gaps = ["its trace is empty"]

    for gap in load_gaps:
        yield f"{gap}; {consequence}"
    # If loading noted gaps, they include the wrong sequence numbers and have stated the
    # consequence. Repeat neither.
    for gap in findings.gaps_of(reading.node, with_misnumbered=not load_gaps):
        yield gap if load_gaps else f"{gap}; {consequence}"


def _make_verdict(
    traces: Sequence[Reading], untraced: Mapping[str, str], findings: RaftFindings, commits: Commits
) -> Verdict:
    for reading in traces:
        gaps = _describe_gaps(reading, findings)
        findings.reasons += [f"the trace of {reading.node}: {gap}" for gap in gaps]
    findings.reasons += [f"{node} {part}, but left no trace" for node, part in untraced.items()]

    elections = sorted((record["term"], node) for node, record in records_of(traces, "lead"))
    if not elections:
        findings.reasons.append("no node ever led: there was nothing to check")
    elif not commits.known:
        findings.reasons.append("nothing was ever committed: there was nothing to check")
    findings.stats |= _collect_stats(traces, elections)
    return findings.verdict()


_HIGHEST = {"commit": "index", "apply": "last"}
"""The field of each event whose highest value is a statistic."""


def _collect_stats(
    traces: Sequence[Reading], elections: Sequence[tuple[int, str]]
) -> dict[str, Value]:
    """Return statistics of all records, including unusable ones as far as they can be read."""
    events = Counter[object]()
    highest = {"term": 0, "commit": 0, "apply": 0}
    for record in chain.from_iterable(trace.trace.records for trace in traces):
        event = record.get("event")
        term = record.get("term")
        events[event if isinstance(event, str) else None] += 1
        if isinstance(term, int) and term > highest["term"]:
            highest["term"] = term
        if isinstance(event, str) and event in _HIGHEST:
            index = record.get(_HIGHEST[event])
            if isinstance(index, int) and index > highest[event]:
                highest[event] = index
    leaders: list[Value] = [
        {"term": term, "node": node} for term, node in elections[:LEADERS_SHOWN]
    ]
    return {
        "records": events.total(),
        "boots": events["boot"],
        "votes": events["vote"],
        "elections": len(elections),
        "leaders": leaders,
        "highest_term": highest["term"],
        "highest_commit": highest["commit"],
        "highest_apply": highest["apply"],
    }
