"""Check the trace of one node against the rules of Raft, record by record.

`Replica` rebuilds the node's log, term, votes and commit index. `take` passes each record to the
method `_on_EVENT`, which checks it against that state and then updates the state. Commits, applies
and snapshots also go to `Commits`, which compares them between nodes.

A *boot* is one run of the node's process. After its boot record, a node repeats the log on its disk
as append records. Once that log is complete, it is compared with the log before the restart. A
*gap* is a place where records are missing or contradict each other: the state that they may have
changed is dropped, and the checks that need it are skipped. The hash at an index covers the whole
log up to there.

The log starts after its `base`, the last index that a snapshot covers. It is `whole` unless a gap
has hidden where it starts and ends. Many fields keep a record only to show it as proof of a later
anomaly. `findings.report` takes the anomaly's name, its explanation, and those records.
If it also gets a log index, it shows only that entry of each append record.
"""

from collections.abc import Callable, Sized
from dataclasses import dataclass, field

from splitbrain.checkers.protocols.raft_traces.commits import Commit, Commits
from splitbrain.checkers.protocols.raft_traces.trace import (
    Gap,
    Log,
    RaftFindings,
    Record,
    Step,
    position_of,
)

_NO_ENTRY = ""
"""The hash at an index at which a log has no entry. An unknown hash is None."""


def majority(members: Sized) -> int:
    """Return the size of a majority."""
    return len(members) // 2 + 1


def choice(record: Record) -> str | None:
    """Return the candidate in a node's `vote` record, or in the `boot` record of a later start."""
    name = "for" if record["event"] == "vote" else "vote"
    chosen: str | None = record.get(name)
    return chosen


@dataclass(frozen=True, slots=True, kw_only=True)
class Forgotten:
    """An entry that was on a node's disk and missing after a restart."""

    node: str
    index: int
    hash: str
    term: int
    """The term in which the entry was created."""
    append: Record
    boot: Record


@dataclass(frozen=True, slots=True)
class _Configuration:
    """The members of the cluster from a log index on."""

    index: int
    members: frozenset[str]


@dataclass(slots=True)
class Replica:
    """The state of a node while its trace is read."""

    node: str
    findings: RaftFindings
    commits: Commits
    on_append: Callable[[Record, int], None]
    """Receives an append record, and how many of its first entries were seen before."""

    # The log.
    log: Log = field(default_factory=lambda: Log(whole=False))
    configs: list[_Configuration] = field(default_factory=list)
    """The configurations in the log, the latest last. It is empty if they are unknown."""

    # Elections.
    term: int = 0
    term_record: Record | None = None
    votes: dict[int, Record] = field(default_factory=dict)
    """By term, the first record of the node's vote, or the boot record if only that shows it."""
    double_votes: set[tuple[int, str]] = field(default_factory=set)
    """The term and candidate of each second vote, so that it is reported only once."""
    lead_record: Record | None = None
    """The record of the node's election. It is None unless the node leads now."""

    # Progress since the last boot.
    snapshot_index: int = 0
    """The index of the snapshot that this boot began with or received since."""
    commit_record: Record | None = None
    """The last commit record since that snapshot."""
    is_commit_unknown: bool = True
    """True from a gap until the next boot or commit record."""
    last_applied: int | None = None
    """The index of the last applied entry. It is None after a gap."""
    applied_record: Record | None = None

    # Progress over all boots.
    highest_commit: Record | None = None
    """The record of the highest commit. Its entry must stay in the log."""
    submitted_prefixes: dict[str, tuple[int, str]] = field(default_factory=dict)
    """For "commit" and "apply", the index and hash of the last entry passed to `commits`."""

    # Restarts.
    restoring_boot: Record | None = None
    """The boot record while the node is repeating the log on its disk, and otherwise None."""
    log_before_restart: Log = field(default_factory=lambda: Log(whole=False))
    forgotten: list[Forgotten] = field(default_factory=list)

    def take(self, step: Step) -> None:
        if isinstance(step, Gap):
            self._add_gap(step)
            if step.restarted:
                self.commit_record = self.applied_record = None
            return

        event = step["event"]
        if self.restoring_boot is not None and event not in ("append", "boot", "config"):
            self._add_contradiction("it acts before its log was restated after its start", step)
        self._check_term(step, event)
        check = getattr(self, f"_on_{event.replace('-', '_')}", None)
        if check is not None:
            check(step)

    def _add_gap(self, gap: Gap) -> None:
        self.findings.add_gap(self.node, gap)
        self.log = Log(whole=False)
        self.log_before_restart = Log(whole=False)
        self.configs.clear()
        self.submitted_prefixes.clear()
        self.restoring_boot = None
        self.lead_record = None
        self.last_applied = None
        self.is_commit_unknown = True

    def _add_contradiction(self, text: str, record: Record) -> None:
        self._add_gap(Gap(f"contradicts itself: {text}", position_of(record)))

    def _check_term(self, record: Record, event: str) -> None:
        """Check that the term of a node never decreases.

        Step-down records are skipped: they name the term that the node led, not its current term.
        """
        term = record.get("term")
        if type(term) is not int or event == "step-down":
            return
        before = self.term_record
        if before is not None and term < self.term:
            rebooted = before.get("boot") != record.get("boot")
            self.findings.report(
                "forgotten-term" if rebooted else "term-decreased",
                f"{self.node} was in term {self.term} and then "
                f"{'continued after a restart' if rebooted else 'acted'} in term {term}: a node's "
                "term never decreases, not even across restarts",
                (before, record),
            )
        self.term = term
        self.term_record = record
        if self.lead_record is not None and term != self.lead_record["term"]:
            self.lead_record = None

    def _on_boot(self, record: Record) -> None:
        # If the previous boot crashed while it repeated its log, keep the log from before that.
        if self.restoring_boot is None:
            self.log_before_restart = self.log
        self._check_restored_vote(record)

        base = record.get("base", 0)
        base_hash = record.get("base_hash")
        self._restart_log(record, base, base_hash)
        self.lead_record = None
        self.snapshot_index = base
        self.commit_record = None
        self.last_applied = base
        self.applied_record = None
        self.is_commit_unknown = False
        self.restoring_boot = record

        if base_hash is not None:
            self.commits.snapshot(record, base, base_hash, self.findings)
        has_entries_to_repeat = record["last_index"] != base
        if not has_entries_to_repeat:
            self._finish_restoring()

    def _restart_log(self, record: Record, base: int, base_hash: str | None) -> None:
        """Start an empty log after `base`, with the members that a boot or install record names."""
        self.log = Log(base=base, base_hash=base_hash)
        self.configs = []
        if "members" in record:
            self.configs.append(_Configuration(base, frozenset(record["members"])))

    def _check_restored_vote(self, record: Record) -> None:
        """Check that a boot record still has the vote that the node cast in that term.

        If the trace has no earlier vote for the term, the one in the boot record counts as cast.
        """
        term = record["term"]
        vote = record.get("vote")
        voted = self.votes.get(term)
        if voted is None and vote is not None:
            self.votes[term] = record
        elif voted is not None and "vote" in record and vote != choice(voted):
            self.findings.report(
                "forgotten-vote",
                f"{self.node} voted for {choice(voted)} in term {term}, and after its restart in "
                f"the same term its vote was {vote or 'for no node'}",
                (voted, record),
            )

    def _finish_restoring(self) -> None:
        """Compare the complete log after a restart with what was known before."""
        boot = self.restoring_boot
        assert boot is not None
        self.restoring_boot = None
        digest = boot.get("hash")
        log_hash = self.log.hash_at(boot["last_index"])
        hashes_differ = digest and log_hash and digest != log_hash
        if self.log.last != boot["last_index"] or hashes_differ:
            self._add_contradiction(
                f"after its start the log is not the one of {boot['last_index']}", boot
            )
            return

        self._check_commit_survived(boot)
        self._find_forgotten(boot)
        self.log_before_restart = Log(whole=False)

    def _check_commit_survived(self, boot: Record) -> None:
        """Check that the highest committed entry is still in the log, or before its snapshot."""
        highest = self.highest_commit
        if highest is None or highest["index"] < self.log.base:
            return
        if self.log.hash_at(highest["index"]) != highest["hash"]:
            self._report_lost_commit(
                f"had committed the entry {highest['index']}, and after its restart its log (up to "
                f"{self.log.last}) no longer has it",
                boot,
            )

    def _find_forgotten(self, boot: Record) -> None:
        """Note the first entry that a restart lost. `raft.py` decides whether that is allowed."""
        old = self.log_before_restart
        if old.hashes and self.log.hash_at(old.last) == old.hashes[-1]:
            return  # the last hash is unchanged, so no earlier entry was lost either
        for index in range(max(old.base, self.log.base) + 1, old.last + 1):
            digest = old.hash_at(index)
            if self.log.hash_at(index) == digest or digest is None:
                continue
            append = old.record_at(index)
            assert append is not None
            self.forgotten.append(
                Forgotten(
                    node=self.node,
                    index=index,
                    hash=digest,
                    term=old.terms[index - old.base - 1],
                    append=append,
                    boot=boot,
                )
            )
            return  # the hash covers the prefix, so all later entries are missing too

    def _on_append(self, record: Record) -> None:
        """Add entries to the log. An append within the log replaces the entries from there on."""
        first = record["first"]
        # After a gap, the end of the log is unknown until the next append.
        is_end_known = self.log.whole or bool(self.log.hashes)
        leaves_hole = is_end_known and first > self.log.last + 1
        if first < 1 or leaves_hole:
            self._add_contradiction(
                f"it appends at {first}, although its log ends at {self.log.last}", record
            )
        elif is_end_known and first <= self.log.last:
            self._drop_entries(first, record)

        self.log.append(record)
        self.on_append(record, self._count_restated_entries(record))
        if self.restoring_boot is not None and self.log.last >= self.restoring_boot["last_index"]:
            self._finish_restoring()

    def _count_restated_entries(self, record: Record) -> int:
        """Return how many entries of a record only repeat the log from before a restart."""
        if self.restoring_boot is None:
            return 0
        count = len(record["hashes"])
        start = record["first"] - self.log_before_restart.base - 1
        if start < 0:
            return 0
        span = slice(start, start + count)
        old = self.log_before_restart
        is_same = (old.hashes[span], old.terms[span]) == (record["hashes"], record["terms"])
        return count if is_same else 0

    def _on_truncate(self, record: Record) -> None:
        self._drop_entries(record["from"], record)

    def _drop_entries(self, start: int, record: Record) -> None:
        """Drop the entries from `start` on, and check that the node was allowed to.

        A leader must never drop entries, and no node may drop committed ones.
        """
        if self.lead_record is not None:
            self.findings.report(
                "leader-rewrote-log",
                f"{self.node} dropped its entries from {start} on while it led term "
                f"{self.lead_record['term']}: a leader only appends to its log",
                (self.lead_record, record),
            )
        highest = self.highest_commit
        if highest is not None and start <= highest["index"]:
            self._report_lost_commit(
                f"had committed the entries up to {highest['index']}, and then dropped those from "
                f"{start} on",
                record,
            )

        self.log.cut(start)
        # If none is left, the configuration in force is from before a gap, and unknown.
        self.configs = [config for config in self.configs if config.index < start]

    def _report_lost_commit(self, what: str, record: Record) -> None:
        explanation = f"{self.node} {what}: committed entries are never lost"
        self.findings.report("committed-entry-lost", explanation, (self.highest_commit, record))
        self.highest_commit = None

    def _on_vote(self, record: Record) -> None:
        """Check that a node votes once per term, across all boots."""
        term = record["term"]
        chosen = record["for"]
        first = self.votes.setdefault(term, record)
        if chosen != choice(first) and (term, chosen) not in self.double_votes:
            self.double_votes.add((term, chosen))
            self.findings.report(
                "double-vote",
                f"{self.node} voted in term {term} for {choice(first)} and for {chosen}: one node "
                "has one vote in a term",
                (first, record),
            )

    def _on_lead(self, record: Record) -> None:
        """Check that a new leader has every entry that was committed in an earlier term."""
        last = record["last_index"]
        if self.log.whole and self.log.last != last:
            self._add_contradiction(
                f"it leads with a log up to {last}, which ends at {self.log.last}", record
            )
        self.lead_record = record
        self._check_hash(record, last)

        for commit in self.commits.below(record["term"]):
            if not self._lacks_commit(record, commit):
                continue
            index = commit["index"]
            lacks = "ends before it" if index > last else "has another entry there"
            self.findings.report(
                "leader-incomplete",
                f"{self.node} became leader of term {record['term']} without the entry {index}, "
                f"which {commit.get('node')} had committed in term {commit['term']}: its log "
                f"{lacks}, and a leader has every entry that was committed",
                (commit, record, self.log.record_at(index)),
                index,
            )
            return

    def _lacks_commit(self, lead: Record, commit: Commit) -> bool:
        """Return whether a new leader's log is known to lack a committed entry."""
        if commit["index"] > lead["last_index"]:
            leader_hash: str | None = _NO_ENTRY
        elif commit["index"] == lead["last_index"] and isinstance(lead.get("hash"), str):
            leader_hash = lead["hash"]
        else:
            leader_hash = self.log.hash_at(commit["index"])
        return leader_hash is not None and leader_hash != commit["hash"]

    def _on_step_down(self, record: Record) -> None:
        self.lead_record = None

    def _on_commit(self, record: Record) -> None:
        index = record["index"]
        before = self._committed_index()
        if index < before:
            self.findings.report(
                "commit-backwards",
                f"{self.node} had committed up to {before} and then only up to {index}: the commit "
                "index of a running node never decreases",
                (self.commit_record, record),
            )

        self._check_commit_term(record)
        self._check_commit_majority(record)
        if self.log.whole and index > self.log.last:
            self.findings.report(
                "commit-beyond-log",
                f"{self.node} committed up to {index}, but its log ends at {self.log.last}",
                (record, self.log.record_at(self.log.last)),
                self.log.last,
            )
        self._check_hash(record, index)
        first = self._skip_submitted_prefix("commit", before + 1, index, record["hash"])
        self.commits.commit(record, self.log, first, self.findings)
        self.commit_record = record
        self.is_commit_unknown = False
        if index and (self.highest_commit is None or index > self.highest_commit["index"]):
            self.highest_commit = record

    def _skip_submitted_prefix(self, event: str, first: int, last: int, last_hash: str) -> int:
        """Return from which index on the entries `first` to `last` are new to `commits`.

        After a restart a node commits and applies its log again. The prefix that was already
        submitted to `commits` is skipped if its hash is unchanged. This method also records that
        the caller is about to submit the entries up to `last`.
        """
        submitted_index, submitted_hash = self.submitted_prefixes.get(event, (0, _NO_ENTRY))
        is_prefix_unchanged = (
            submitted_index > 0 and self.log.hash_at(submitted_index) == submitted_hash
        )
        if not is_prefix_unchanged:
            self.submitted_prefixes[event] = last, last_hash
            return first

        if last > submitted_index:
            self.submitted_prefixes[event] = last, last_hash
        return max(first, submitted_index + 1)

    def _check_commit_term(self, record: Record) -> None:
        """Check that a leader advances its commit index only to an entry of its own term."""
        lead = self.lead_record
        if lead is None or not record["index"]:
            return
        if record.get("term") == lead["term"] and record["entry_term"] != lead["term"]:
            self.findings.report(
                "stale-term-commit",
                f"{self.node}, the leader of term {lead['term']}, committed the entry "
                f"{record['index']} of term {record['entry_term']}: a leader counts replicas only "
                "for entries of its own term (paper, section 5.4.2)",
                (lead, record),
            )

    def _committed_index(self) -> int:
        return max(self.snapshot_index, self.commit_record["index"] if self.commit_record else 0)

    def _check_commit_majority(self, record: Record) -> None:
        """Check that a leader commits what a majority of the members has (paper 5.3, thesis 4)."""
        if self.lead_record is None or not self.configs or "by" not in record:
            return
        members = self.configs[-1].members
        holders = members & set(record["by"])
        if len(holders) < majority(members):
            others = sorted(set(record["by"]) - members)
            also = f"; {', '.join(others)} does not count" if others else ""
            self.findings.report(
                "committed-without-majority",
                f"{self.node} committed the entry {record['index']} when "
                f"{', '.join(sorted(holders)) or 'no member'} had it{also}: {majority(members)} of "
                f"{', '.join(sorted(members))} are a majority",
                (self.lead_record, record),
            )

    def _on_config(self, record: Record) -> None:
        """Add a configuration, and check the change unless it is only repeated after a boot."""
        members = frozenset(record["members"])
        before = self.configs[-1] if self.configs else None
        self.configs.append(_Configuration(record["index"], members))
        if before is None or self.restoring_boot is not None:
            return

        self._check_majorities_overlap(record, before, members)
        self._check_leader_may_change(record, before)

    def _check_majorities_overlap(
        self, record: Record, before: _Configuration, members: frozenset[str]
    ) -> None:
        # Two majorities can be disjoint if both fit side by side into the union of the members.
        if majority(before.members) + majority(members) <= len(before.members | members):
            self.findings.report(
                "disjoint-majorities",
                f"{self.node} went from the members {', '.join(sorted(before.members))} to "
                f"{', '.join(sorted(members))} in one step: both can have majorities that do not "
                "overlap, and elect a leader each",
                (record,),
            )

    def _check_leader_may_change(self, record: Record, before: _Configuration) -> None:
        """Check that a leader had committed the previous change, and an entry of its own term."""
        if self.lead_record is None or self.is_commit_unknown:
            return
        committed = self._committed_index()
        if before.index > committed:
            self.findings.report(
                "two-changes",
                f"{self.node} changed the members by the entry {record['index']} while its change "
                f"{before.index} was not committed (it had committed up to {committed}): one at "
                "a time",
                (self.lead_record, self.commit_record, record),
            )
        if committed <= self.lead_record["last_index"]:
            self.findings.report(
                "unready-change",
                f"{self.node} changed the members by the entry {record['index']} before it had "
                f"committed an entry of its own term {self.lead_record['term']}: two leaders' "
                "changes can then have majorities that do not overlap",
                (self.lead_record, self.commit_record, record),
            )

    def _on_snapshot(self, record: Record) -> None:
        """Check that a snapshot covers only applied entries, and compact the log."""
        index = record["index"]
        if self.last_applied is not None and index > self.last_applied:
            self.findings.report(
                "snapshot-ahead",
                f"{self.node} took a snapshot at {index}, and had only applied up to "
                f"{self.last_applied}: a snapshot contains only applied entries",
                (self.applied_record, record),
            )
        self._check_hash(record, index)
        self.commits.snapshot(record, index, record["hash"], self.findings)
        self.log.compact(index, record["hash"])
        self._compact_configs(index)

    def _on_install(self, record: Record) -> None:
        """Replace the state, and the log that it covers, by a leader's snapshot."""
        index = record["index"]
        digest = record["hash"]
        self.commits.snapshot(record, index, digest, self.findings)
        keeps_later_entries = record.get("kept") is True
        if keeps_later_entries:
            self._check_hash(record, index)
            self.log.compact(index, digest)
            self._compact_configs(index)
        else:
            self._check_discarded_log(record)
            self._restart_log(record, index, digest)

        self.snapshot_index = index
        self.last_applied = index
        self.applied_record = record
        self.commit_record = None

    def _check_discarded_log(self, record: Record) -> None:
        """Check that a node that drops its whole log for a snapshot loses no needed entry."""
        index = record["index"]
        committed = self._committed_index()
        log_extends_snapshot = self.log.hash_at(index) == record["hash"] and self.log.last > index
        loses_commits = index < committed and not self.is_commit_unknown
        if log_extends_snapshot or loses_commits:
            commit_text = f" and committed up to {committed}" if committed > index else ""
            self.findings.report(
                "install-discarded-entries",
                f"{self.node} had the log up to {self.log.last}{commit_text}, and dropped it all "
                f"for a leader's snapshot at {index}: entries after a snapshot are kept (paper, "
                "figure 13)",
                (self.commit_record, record),
            )
            self.highest_commit = None

    def _compact_configs(self, index: int) -> None:
        """Keep the configuration that is in force at a snapshot's index, and all later ones."""
        older = [config for config in self.configs if config.index <= index][-1:]
        self.configs = [*older, *(config for config in self.configs if config.index > index)]

    def _on_apply(self, record: Record) -> None:
        first = record["first"]
        last = record["last"]
        if self.last_applied is not None and first != self.last_applied + 1:
            missing = first > self.last_applied + 1
            self.findings.report(
                "apply-gap" if missing else "apply-twice",
                f"{self.node} had applied the entries up to {self.last_applied} since its start, "
                f"and continued with {first}: each is applied once, in order",
                (self.applied_record, record),
            )
        committed = self._committed_index()
        if last > committed and not self.is_commit_unknown:
            self.findings.report(
                "applied-uncommitted",
                f"{self.node} applied the entry {last}, but had only committed up to {committed}",
                (self.commit_record, record),
            )

        self._check_hash(record, last)
        first = self._skip_submitted_prefix("apply", first, last, record["hash"])
        self.commits.apply(record, self.log, first, self.findings)
        self.last_applied = last
        self.applied_record = record

    def _check_hash(self, record: Record, index: int) -> None:
        """Check that a record's hash is that of the node's own log."""
        digest = record.get("hash")
        log_hash = self.log.hash_at(index)
        if digest is None or log_hash is None or digest == log_hash:
            return
        self.findings.report(
            "log-mismatch",
            f"the {record['event']} record of {self.node} gives its log up to {index} another "
            "hash than the entries that it wrote",
            (self.log.record_at(index), record),
            index,
        )
