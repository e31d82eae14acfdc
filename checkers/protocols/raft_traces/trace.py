"""Read one node's Raft trace record by record: its log, its term, and what is missing.

reference/raft/README.md has the format. After a gap nothing is assumed: the log is unknown except
for entries appended from then on, until the node restarts and traces its whole log. Lines that are
duplicated, out of order or from another node's trace are gaps too, and prove nothing.

A *boot* is one run of the node's process. Each record names its boot, and has a sequence number
`seq` that counts from 0 within it. A *gap* is a place where records are missing or unusable. A
*step* is a usable record or a gap, and a `Reading` is the summary of one pass over a trace.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any

import msgspec

from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.core.evidence import Trace

Record = Mapping[str, Any]
Natural = Annotated[int, msgspec.Meta(ge=0)]


_FIELD_TYPES: Mapping[str, Any] = {
    **dict.fromkeys(("term", "index", "entry_term", "first"), Natural),
    **dict.fromkeys(("last", "last_index", "base", "from"), Natural),
    **dict.fromkeys(("hash", "base_hash", "for"), str),
    **dict.fromkeys(("vote", "digest"), str | None),
    **dict.fromkeys(("hashes", "members", "votes", "by"), list[str]),
    "terms": list[int],
}


def _define_format(required: str, optional: str = "") -> type[msgspec.Struct]:
    """Return a struct that validates a record with these space-separated fields.

    Its attributes end with an underscore, because `for` and `from` are keywords of Python.
    """
    fields: list[Any] = [(f"{name}_", _FIELD_TYPES[name]) for name in required.split()]
    fields += [(f"{name}_", _FIELD_TYPES[name], msgspec.UNSET) for name in optional.split()]
    return msgspec.defstruct("Event", fields, rename=lambda name: name.removesuffix("_"))


_FORMATS = {
    "append": _define_format("first terms hashes"),
    "apply": _define_format("first last hash"),
    "boot": _define_format("term last_index", optional="vote hash base base_hash digest members"),
    "commit": _define_format("index entry_term hash", optional="by"),
    "config": _define_format("index members"),
    "install": _define_format("index hash", optional="digest members"),
    "lead": _define_format("term last_index", optional="votes hash members"),
    "snapshot": _define_format("index hash", optional="digest members"),
    "step-down": _define_format("term"),
    "truncate": _define_format("from"),
    "vote": _define_format("term for"),
}
"""The required and optional fields of each event. Other events are ignored."""

_FIELD_IN_ERROR = re.compile(r"\$\.(\w+)|field `(\w+)`")
"""Finds the name of the wrong or missing field in an error message of msgspec."""
_SHOWN_LIMIT = 60
"""How many characters of a wrong value a message quotes."""


def complaint_about(record: Record) -> str | None:
    """Return what makes a record unusable, or None."""
    event = record.get("event")
    if not isinstance(event, str):
        return f"a record has the event {_quote(event)}"
    if event not in _FORMATS:
        return None
    try:
        msgspec.convert(record, _FORMATS[event])
    except msgspec.ValidationError as error:
        wrong_field, missing_field = _FIELD_IN_ERROR.findall(str(error))[0]
        name = wrong_field or missing_field
        return f"its {event} record has the {name} {_quote(record.get(name))}"
    if event == "append" and len(record["terms"]) != len(record["hashes"]):
        return "its append record does not have as many terms as hashes"
    if event == "apply" and not 1 <= record["first"] <= record["last"]:
        return "its apply record ends before it starts"
    return None


def _quote(value: object) -> str:
    return repr(value)[:_SHOWN_LIMIT]


def _explain_stray(
    record: Record, node: str, next_seq: int, finished: Collection[object]
) -> Gap | None:
    """Return a gap that says why a record does not belong at its position in a node's trace.

    next_seq: the next expected number in its boot.
    finished: the boots before the current one.
    """
    boot = record.get("boot")
    seq = record.get("seq")
    author = record.get("node", node)
    if author != node:
        return Gap(f"a record of node {_quote(author)}")
    if not isinstance(boot, str):
        return Gap(f"a record has the boot {_quote(boot)}")
    if type(seq) is not int or seq < 0:
        return Gap(f"boot {boot}: a record has the seq {_quote(seq)}")
    if boot in finished:
        return Gap(f"boot {boot}: record {seq} after another boot began")
    if seq < next_seq:
        return Gap(f"boot {boot}: record {seq} where {next_seq} was due", is_misnumbered=True)
    return None


@dataclass(slots=True)
class Log:
    """The part of a node's log that its trace shows.

    Entries up to the index `base` are in a snapshot, or hidden by a gap. The lists hold those after
    it: with a base of 10, the entry with *index* 11 is at *position* 0. The hash of an entry covers
    the whole log up to that entry.
    """

    base: int = 0
    base_hash: str | None = None
    """Hash of the log up to the base; None if unknown."""
    whole: bool = True
    """Whether the indexes at which the log starts and ends are known. A gap in the trace makes them
    unknown."""
    terms: list[int] = field(default_factory=list)
    hashes: list[str] = field(default_factory=list)
    records: list[Record] = field(default_factory=list)
    """By entry, the record that appended it."""

    @property
    def last(self) -> int:
        return self.base + len(self.hashes)

    def hash_at(self, index: int) -> str | None:
        """Return the hash of the log up to an index, None if unknown."""
        position = index - self.base - 1
        if position == -1:
            return self.base_hash
        return self.hashes[position] if 0 <= position < len(self.hashes) else None

    def record_at(self, index: int) -> Record | None:
        """Return the record that appended an entry, None if unknown."""
        position = index - self.base - 1
        return self.records[position] if 0 <= position < len(self.records) else None

    def append(self, record: Record) -> None:
        """Add the entries of an append record.

        After a gap no entries are known, so the record's first index determines the new base.
        """
        first = record["first"]
        if not self.hashes and not self.whole:
            self.base = first - 1
            self.base_hash = None
        self.terms += record["terms"]
        self.hashes += record["hashes"]
        self.records += [record] * len(record["hashes"])

    def cut(self, start: int) -> None:
        """Drop the entries from index `start` on."""
        keep = max(0, start - self.base - 1)
        if start <= self.base:
            self.base = max(0, start - 1)
            self.base_hash = None
        del self.terms[keep:], self.hashes[keep:], self.records[keep:]

    def compact(self, index: int, digest: str) -> None:
        """Drop the entries up to an index, where the log has this hash."""
        count = min(max(0, index - self.base), len(self.hashes))
        del self.terms[:count], self.hashes[:count], self.records[:count]
        self.base = index
        self.base_hash = digest


@dataclass(frozen=True, slots=True)
class Gap:
    """A missing part of a trace before the next record, or an unusable record."""

    what: str
    position: str = ""
    """Where the unusable record is in the trace."""
    restarted: bool = False
    """Whether the node restarted there."""
    is_misnumbered: bool = False
    """Whether it shows as a wrong sequence number, which loading the trace may have noted too."""


Step = Record | Gap

_NO_TERM = -1
_KEPT_EVENTS = ("boot", "lead", "vote")
"""The events whose records are stored in `Reading.by_event`."""
_FIELDS_WITH_NODES: Mapping[str, Sequence[str]] = {
    **dict.fromkeys(("boot", "config", "snapshot", "install"), ("members",)),
    "lead": ("votes", "members"),
    "vote": ("for",),
    "commit": ("by",),
}
"""The fields of each event that name nodes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """A summary of one node's trace. Use `steps` to read all of its records."""

    trace: Trace
    by_event: Mapping[str, Sequence[Record]]
    """Usable records of elections and restarts, by event, in order."""
    highest_commits: Mapping[int, Record]
    """By term, the first record of the highest commit in it."""
    voters: frozenset[str]
    """The nodes that voted or were voted for."""
    members: frozenset[str]
    """The nodes that are or were members."""
    latest: int
    """The highest term of usable records, or `_NO_TERM`."""
    restarts: Sequence[tuple[int, Record]]
    """For each restart, the highest term recorded before it, and its boot record."""
    is_whole: bool
    """Whether there are records, and none are known to be missing."""

    @property
    def node(self) -> str:
        return self.trace.node

    def steps(self) -> Iterator[Step]:
        """Yield the usable records in order, and the gaps between them."""
        return iter(self.trace.records) if self.is_whole else _read_steps(self.trace)

    @classmethod
    def of(cls, trace: Trace) -> Reading:
        """Summarise a trace in one pass."""
        by_event: dict[str, list[Record]] = {event: [] for event in _KEPT_EVENTS}
        highest_commits: dict[int, Record] = {}
        nodes_by_field: dict[str, set[str]] = defaultdict(set)
        restarts: list[tuple[int, Record]] = []
        highest_term = _NO_TERM
        is_whole = bool(trace.records) and not trace.gaps
        for step in _read_steps(trace):
            if isinstance(step, Gap):
                is_whole = False
                continue

            event = step["event"]
            term = step.get("term")
            for field_name in _FIELDS_WITH_NODES.get(event, ()):
                nodes = step.get(field_name, ())
                nodes_by_field[field_name].update((nodes,) if isinstance(nodes, str) else nodes)

            if event in _KEPT_EVENTS:
                by_event[event].append(step)
            is_restart = event == "boot" and highest_term != _NO_TERM
            if is_restart:
                restarts.append((highest_term, step))

            if type(term) is int:
                highest_term = max(highest_term, term)
                if event == "commit" and step["index"]:
                    highest = highest_commits.setdefault(term, step)
                    if step["index"] > highest["index"]:
                        highest_commits[term] = step

        return cls(
            trace=trace,
            by_event=by_event,
            highest_commits=highest_commits,
            voters=frozenset(nodes_by_field["for"] | nodes_by_field["votes"]),
            members=frozenset(nodes_by_field["members"] | nodes_by_field["by"]),
            latest=highest_term,
            restarts=restarts,
            is_whole=is_whole,
        )


def _read_steps(trace: Trace) -> Iterator[Step]:
    """Yield the usable records of a trace in order, and a gap wherever something is wrong.

    A *stray* record is repeated, out of order or from another node, and is skipped. For example,
    the sequence numbers 0, 1, 1, 0, 2, 4 give the steps 0, 1, gap, 2, gap, 4.
    """
    # This placeholder differs from the boot of every record, so the first record begins a new boot.
    boot = object()
    next_seq = 0
    finished_boots = set[object]()
    follows_stray = False
    records: Sequence[Record] = trace.records
    for record in records:
        seq = record.get("seq")
        is_new_boot = record.get("boot") != boot
        is_next_in_boot = not is_new_boot and type(seq) is int and seq == next_seq
        if not is_next_in_boot or record.get("node") != trace.node:
            expected_seq = 0 if is_new_boot else next_seq
            stray_gap = _explain_stray(record, trace.node, expected_seq, finished_boots)
            if stray_gap is not None:
                if not follows_stray:  # consecutive stray records make a single gap
                    yield stray_gap
                follows_stray = True
                continue

            if is_new_boot:
                finished_boots.add(boot)
                boot = record["boot"]
            if gap := _find_gap_before(record, expected_seq, is_new_boot=is_new_boot):
                yield gap

        next_seq = record["seq"] + 1
        follows_stray = False
        complaint = complaint_about(record)
        if complaint is None:
            yield record
        else:
            yield Gap(complaint, position_of(record), restarted=record.get("event") == "boot")


def _find_gap_before(record: Record, expected_seq: int, *, is_new_boot: bool) -> Gap | None:
    """Return a gap if records are missing just before this one."""
    boot = record["boot"]
    seq = record["seq"]
    if seq != expected_seq:
        return Gap(
            f"boot {boot}: record {seq} where {expected_seq} was due",
            restarted=is_new_boot,
            is_misnumbered=True,
        )
    if is_new_boot and record.get("event") != "boot":
        return Gap(f"boot {boot} does not begin with its boot record", restarted=True)
    return None


def position_of(record: Record) -> str:
    """Return the position of a record in its node's trace, as a string."""
    return f"boot {record['boot']}: record {record['seq']}: "


def only_entry(record: Record, index: int | None) -> dict[str, Any]:
    """Return a copy of a record for a proof, with an append reduced to the entry at `index`."""
    shown = dict(record)
    if index is None or record.get("event") != "append":
        return shown
    position = index - record["first"]
    if len(record["terms"]) > 1 and 0 <= position < len(record["terms"]):
        shown |= {
            "first": index,
            "terms": [record["terms"][position]],
            "hashes": [record["hashes"][position]],
            "shortened": f"one of {len(record['terms'])} entries",
        }
    return shown


def records_of(readings: Iterable[Reading], event: str) -> Iterator[tuple[str, Record]]:
    """Yield the usable records of one event, each with its node."""
    for reading in readings:
        for record in reading.by_event.get(event, ()):
            yield reading.node, record


def find_untraced(readings: Sequence[Reading]) -> dict[str, str]:
    """Return the nodes that records name but that left no trace, each with how it took part."""
    traced = {reading.node for reading in readings}
    voters = frozenset[str]().union(*(reading.voters for reading in readings)) - traced
    members = frozenset[str]().union(*(reading.members for reading in readings)) - traced
    return {
        node: "voted or was voted for" if node in voters else "is or was a member"
        for node in sorted(voters | members)
    }


@dataclass(slots=True)
class RaftFindings(AnomalyCollector):
    """The anomalies found so far, and the gaps in the traces."""

    gaps: dict[tuple[str, str, bool], tuple[str, int]] = field(default_factory=dict)
    """By node and problem, where it first occurred, and how often."""

    def shows(self, name: str) -> bool:
        """Return whether the next anomaly of this name will be shown, and so needs a proof.

        After the first `PROOFS_SHOWN` anomalies of a name, further ones are only counted.
        """
        return self.counts[name] < PROOFS_SHOWN

    def add_gap(self, node: str, gap: Gap) -> None:
        key = node, gap.what, gap.is_misnumbered
        first, count = self.gaps.get(key, (gap.position, 0))
        self.gaps[key] = first, count + 1

    def gaps_of(self, node: str, *, with_misnumbered: bool) -> list[str]:
        """Describe the gaps in the trace of a node, with equal ones combined."""
        return [
            position + what + (f" ({count} such records, this is the first)" if count > 1 else "")
            for (owner, what, is_misnumbered), (position, count) in self.gaps.items()
            if owner == node and (with_misnumbered or not is_misnumbered)
        ]

    def report(
        self,
        name: str,
        explanation: str,
        records: Iterable[Record | None],
        index: int | None = None,
    ) -> None:
        """Add an anomaly that some records prove. Appends are reduced to the entry at `index`."""
        # A record that is passed twice is shown once.
        proof = {id(record): record for record in records if record is not None}
        self.add(name, explanation, (only_entry(record, index) for record in proof.values()))
