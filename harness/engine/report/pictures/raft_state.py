"""Replays the trace of a Raft node, to learn what its log held at some moment.

Nothing is validated here: a record is applied even if it breaks the rules of Raft, since pictures
have to show just such states. The checker `raft` judges traces.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from splitbrain.analysis.trace_events import Record, records_with
from splitbrain.core.evidence import Trace

EVENTS = frozenset(
    {"boot", "vote", "lead", "step-down", "config"}
    | {"append", "truncate", "commit", "apply", "snapshot", "install"}
)


class RaftRecord(msgspec.Struct, frozen=True):
    """The fields of all of `EVENTS` that pictures use."""

    event: str
    node: str = ""
    term: int | None = None
    index: int = 0
    # `first` is the first index that an "append" adds, `last` is the last index that an "apply"
    # covers, and `last_index` is the end of the stored log at a "boot".
    first: int = 0
    last: int = 0
    last_index: int = 0
    base: int = 0
    """For "boot": the last index of the snapshot from which the node started."""
    dropped_from: int = msgspec.field(default=0, name="from")
    """For "truncate": the first index that is removed."""
    candidate: str = msgspec.field(default="", name="for")
    terms: tuple[int, ...] = ()
    hashes: tuple[str, ...] = ()
    """For "append": `terms` and `hashes` have one item for each new entry."""
    members: tuple[str, ...] = ()
    kept: bool = False
    """For "install": whether the node kept its entries after the snapshot."""


class Entry(NamedTuple):
    """An entry of a log."""

    term: int
    hash: str
    members: tuple[str, ...] = ()
    """The new members of the cluster, if this entry is a change of configuration."""


@dataclass(slots=True)
class RaftState:
    """What a node has recorded about itself so far."""

    term: int = 0
    is_leader: bool = False
    snapshot: int = 0
    """The last index that its snapshot covers."""
    commit_index: int = 0
    applied: int = 0
    restored: int = 0
    """The index of the snapshot from which it last loaded its state machine."""
    highest_commit: tuple[int, Entry | None] = (0, None)
    """The furthest that it has ever committed, with the entry there."""
    entries: dict[int, Entry] = field(default_factory=dict)
    """By index, in order."""

    @property
    def last(self) -> int:
        """The index at which its log ends."""
        return next(reversed(self.entries), self.snapshot)

    @property
    def committed(self) -> int:
        """The highest index of the present log that the node is known to have committed.

        A restart resets `commit_index`. An earlier commit still counts if the log has the same
        entry at that index as it had then.
        """
        index, entry = self.highest_commit
        is_kept = entry is not None and self.entries.get(index) == entry
        return max(self.commit_index, index if is_kept else 0)

    def take(self, record: RaftRecord) -> None:
        """Change the state as a record says."""
        self._follow_term(record)
        match record.event:
            case "boot":
                self.entries = {}
                self.snapshot = self.commit_index = self.applied = self.restored = record.base
            case "lead":
                self.is_leader = True
            case "append":
                self._drop_from(record.first)
                added = map(Entry, record.terms, record.hashes, strict=False)
                self.entries.update(enumerate(added, record.first))
            case "apply":
                self.applied = record.last
            case "truncate":
                self._drop_from(record.dropped_from)
            case "commit":
                self._commit(record.index)
            case "config" if entry := self.entries.get(record.index):
                self.entries[record.index] = entry._replace(members=record.members)
            case "snapshot" | "install":
                self._compact(record)

    def _follow_term(self, record: RaftRecord) -> None:
        """Update the term. A new term, a restart and stepping down each end leadership."""
        if record.term not in (None, self.term) or record.event in ("boot", "step-down"):
            self.is_leader = False
        if record.term is not None and record.event != "step-down":
            self.term = record.term

    def _commit(self, index: int) -> None:
        self.commit_index = index
        if index >= self.highest_commit[0]:
            self.highest_commit = index, self.entries.get(index)

    def _drop_from(self, index: int) -> None:
        while self.entries and self.last >= index:
            self.entries.popitem()

    def _compact(self, record: RaftRecord) -> None:
        self.snapshot = record.index
        if record.event == "install":
            self.commit_index = self.applied = self.restored = record.index
            if not record.kept:
                self.entries.clear()
        self.entries = {at: entry for at, entry in self.entries.items() if at > record.index}


def replay_trace(trace: Trace, stops_at: Callable[[Record], bool], *, inclusive: bool) -> RaftState:
    """Return the state of a node before, or just after, the first record that meets a condition.

    After a "boot", a node *restates* its stored log: it records the entries again as appends. The
    replay never stops among these, or the node would seem to have lost entries. For example, in
    boot (last_index 5), append 1-5, append 6, the state just after the boot has five entries.

    inclusive: whether the record that meets the condition is applied too.
    Raises: msgspec.ValidationError if the trace has another format.
    """
    state = RaftState()
    has_matched = False
    restated_to = 0  # the end of the stored log while the node restates it, and otherwise 0

    for raw in records_with(trace, EVENTS):
        record = msgspec.convert(raw, RaftRecord)
        continues_restating = record.event in ("append", "config") and record.first <= restated_to
        if not continues_restating:
            restated_to = 0

        matched_earlier = has_matched
        has_matched = has_matched or stops_at(raw)
        is_past_end = matched_earlier if inclusive else has_matched
        is_restating = restated_to != 0
        if is_past_end and not is_restating:
            break

        state.take(record)
        if record.event == "boot":
            restated_to = record.last_index
    return state
