"""Extracts the behaviours of a run: from traces, logs and client results, with active faults.

A behaviour is something that happened, such as a kind of log line or client error, together with
the kinds of fault that were active then. Numbers, times and ids are masked, which means replaced
with `MARK`, so that the same behaviour is equal in all runs. `coverage.py` counts behaviours to
show whether further runs still reach anything new.

For example, the daemon `db` on n1 logs "lost peer 10.0.0.2" while n2 is killed. That becomes
`Behaviour("log db lost peer #", "kill elsewhere")`.
"""

import re
import zlib
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import batched, groupby
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from splitbrain.analysis.node_time import NodeTime, log_lines
from splitbrain.core.columns import CodedColumn, Integers
from splitbrain.core.evidence import Evidence, Log, Message, Trace
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import OUTCOMES, History
from splitbrain.core.value import Value, from_canonical
from splitbrain.util.resource_limits import no_collection

RUN_LIMIT = 2_000
"""Maximum number of behaviours per run."""
WORD_LIMIT = 32
"""The longest string in a trace record that counts as a word, such as a role, rather than as
data."""
_DELETE_DIGITS = str.maketrans("", "", "0123456789")

RATE = 0.03
"""Two accurate clocks differ at most by this share of the elapsed time."""
SLACK_NS = 1_000_000
"""How much two accurate clocks may differ beyond `RATE`."""

AT_ONCE = 1 << 12
"""How many records or operations are held as objects at a time."""

MARK = "#"
READ_LIMIT = 2_000
"""How many characters of a line are masked. The rest is ignored."""
NAME_LIMIT = 160
"""How many characters of a masked line are kept."""

# Each line is masked independently, so that it has the same name in every run and on every machine.
# Methods that learn templates from previous lines, such as Drain, give one line several names.
_ID = r"[^\W\d]*+\d\w*+(?:-[0-9a-f]{4,12}\b)*+"  # a word with a digit, and the rest of a UUID
_HEX = r"[0-9a-fA-F]{8,}+(?!\w)"
_DATE = r"(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)(?!\w)"
_VARIES = rf"(?<!\w)(?:{_ID}|{_HEX}|{_DATE})"
_MASKED = re.compile(rf"[-+]?{_VARIES}(?:\W*+{_VARIES})*+")


class Behaviour(NamedTuple):
    """An observed behaviour."""

    what: str
    faults: str
    """The kinds of fault active at the node, and elsewhere."""

    @property
    def rank(self) -> int:
        """A hash that is equal in all runs. Of too many behaviours, the lowest ranks are kept."""
        return zlib.crc32(f"{self.what}\n{self.faults}".encode(errors="replace"))


QUIET = "no fault"
UNDATED = "at an unknown time"


@dataclass(frozen=True, slots=True)
class Circumstances:
    """The faults that were active over time, as seen from one node.

    They change at the times in `bounds`. For bounds [10, 20], `names` has three texts: for the
    time before 10, from 10 to 20, and from 20 on.
    """

    bounds: Sequence[int]
    names: Sequence[str]

    def at(self, time_ns: int | None) -> str:
        """Return the active faults at a time, which may be None for unknown."""
        return UNDATED if time_ns is None else self.names[bisect_right(self.bounds, time_ns)]


ActiveFaults = Callable[[str | None], Circumstances]
"""Returns the faults of a run from the point of view of a node, or of a client."""


@no_collection()  # turns the garbage collector off, for speed
def behaviours_of(evidence: Evidence) -> frozenset[Behaviour]:
    """Return the behaviours of a run, at most `RUN_LIMIT`."""
    faults_seen_from = cache(partial(circumstances, fault_lives(evidence.faults)))
    time = NodeTime(evidence)
    behaviours: set[Behaviour] = set()
    for node, trace in (evidence.traces or {}).items():
        behaviours.update(
            _extract_from_trace(node, trace, faults_seen_from, time, evidence.traces or {})
        )
    for log in evidence.logs or ():
        behaviours.update(_extract_from_log(log, faults_seen_from, time))
    if evidence.history is not None:
        behaviours.update(_extract_from_history(evidence.history, faults_seen_from))
    behaviours.update(
        _extract_from_message(message, faults_seen_from) for message in evidence.messages or ()
    )
    if len(behaviours) <= RUN_LIMIT:
        return frozenset(behaviours)
    return frozenset(
        sorted(behaviours, key=lambda behaviour: (behaviour.rank, behaviour))[:RUN_LIMIT]
    )


_Fields = tuple[tuple[str, Value], ...]
"""The names and values of some fields of a trace record."""


class _Words(dict[Value, bool]):
    """Caches which strings are short words, since most of them repeat."""

    def __missing__(self, text: str) -> bool:
        is_word = self[text] = len(text) <= WORD_LIMIT and text.replace("-", "").isalpha()
        return is_word


def _extract_from_trace(
    node: str, trace: Trace, faults_seen_from: ActiveFaults, time: NodeTime, nodes: Collection[str]
) -> Iterator[Behaviour]:
    """Yield the events of a trace, each with its fields that are booleans or short words.

    If the time of any record is unknown, the whole trace counts as `UNDATED`.
    """
    faults_at_time = faults_seen_from(node).at
    is_dated = True
    seen: set[tuple[str, _Fields]] = set()
    for piece, times in timed_pieces(trace, node, time):
        is_dated = times is not None
        faults_of_records = (
            [UNDATED] * len(piece) if times is None else map(faults_at_time, times.tolist())
        )
        seen.update(zip(faults_of_records, _select_word_fields(piece), strict=True))

    # Leave out fields that name a node: the same event on another node is nothing new.
    for active_faults, fields in seen:
        texts = [_field_text(name, value) for name, value in fields if value not in nodes]
        yield Behaviour(" ".join(["trace", *texts]), active_faults if is_dated else UNDATED)


def _select_word_fields(records: Iterable[Mapping[str, Value]]) -> Iterator[_Fields]:
    """Yield for each record its fields that are short words or booleans."""
    is_word = _Words()
    for record in records:
        fields = [
            (name, value)
            for name, value in record.items()
            if (value.__class__ is str and is_word[value]) or value.__class__ is bool
        ]
        yield tuple(fields)


def _field_text(name: str, value: Value) -> str:
    if isinstance(value, str):
        return value if name == "event" else f"{name} {value}"
    return name if value else f"not {name}"


def _extract_from_log(
    log: Log, faults_seen_from: ActiveFaults, time: NodeTime
) -> Iterator[Behaviour]:
    node_faults = faults_seen_from(log.node)
    masked_lines: dict[str, str] = {}  # most lines differ from earlier ones only in digits
    for time_ns, line, _, _ in log_lines(log, time):
        without_digits = line.translate(_DELETE_DIGITS)
        masked_line = masked_lines.get(without_digits)
        if masked_line is None:
            masked_line = masked_lines[without_digits] = masked(line)
        if masked_line:
            yield Behaviour(f"log {log.daemon} {masked_line}", node_faults.at(time_ns))


def _extract_from_history(history: History, faults_seen_from: ActiveFaults) -> Iterator[Behaviour]:
    """Yield the results of operations, each with the faults active at the node that was asked.

    The history's columns store each text as an integer code. The distinct combinations of codes
    are collected first, so that only those few have to be decoded.
    """
    nodes = history.node
    errors = history.error

    # The counts are unused. They are requested because `np.unique` otherwise imports numpy.ma.
    node_codes, _ = np.unique(nodes.items, return_counts=True)
    faults_by_node = {
        code: faults_seen_from(_decode(nodes, code)).at for code in node_codes.tolist()
    }

    seen: set[tuple[int, int, bool, int, str]] = set()
    for begin in range(0, len(history), AT_ONCE):
        rows = slice(begin, begin + AT_ONCE)
        ends = history.end_ns
        end_or_start_ns = np.where(ends.present[rows], ends.items[rows], history.start_ns[rows])
        seen |= {
            (f_code, outcome, applied, error_code, faults_by_node[node_code](time_ns))
            for f_code, outcome, applied, error_code, node_code, time_ns in zip(
                history.f.items[rows].tolist(),
                history.outcome[rows].tolist(),
                history.applied[rows].tolist(),
                errors.items[rows].tolist(),
                nodes.items[rows].tolist(),
                end_or_start_ns.tolist(),
                strict=True,
            )
        }

    for f_code, outcome, applied, error_code, active_faults in seen:
        # In the name of a behaviour, "refused" stands for what the glossary calls "not applied".
        words = [_decode(history.f, f_code), OUTCOMES[outcome].value, "" if applied else "refused"]
        words.append(masked(_decode(errors, error_code) or ""))
        yield Behaviour(" ".join(["client", *filter(None, words)]), active_faults)


def _decode(column: CodedColumn, code: int) -> str | None:
    return None if code < 0 else str(from_canonical(column.dictionary[code]))


def _extract_from_message(message: Message, faults_seen_from: ActiveFaults) -> Behaviour:
    active_faults = faults_seen_from(message.sender).at(message.sent_ns)
    return Behaviour(f"message {message.kind} {message.fate}", active_faults)


def timed_pieces(
    trace: Trace, node: str, time: NodeTime
) -> Iterator[tuple[Sequence[Mapping[str, Value]], Integers | None]]:
    """Yield the records of a node's trace in pieces of `AT_ONCE`, each with its `trace_times`.

    The first record is dated by its wall clock. Each later piece is timed from an anchor, the last
    record before it. So if the times of one piece are unknown (None), so are all later ones.
    """
    records = trace.records
    anchor: list[Mapping[str, Value]] = []
    # `time.of` converts the node's wall clock to the run's clock, on which faults are recorded.
    wall_ns = records[0].get("wall_ns") if records else None
    anchor_ns = time.of(node, wall_ns) if isinstance(wall_ns, int) else None
    for piece in map(list, batched(records, AT_ONCE, strict=False)):
        times = None if anchor_ns is None else trace_times([*anchor, *piece], anchor_ns)
        if times is None:
            yield piece, None
            anchor_ns = None
        else:
            yield piece, times[len(anchor) :]
            anchor = piece[-1:]
            anchor_ns = int(times[-1])


def trace_times(records: Sequence[Mapping[str, Value]], first_ns: int) -> Integers | None:
    """Return the time of each record on the run's clock; None if a record lacks a timestamp.

    first_ns: the time of the first record.

    Each record has a wall-clock time, `wall_ns`, and a monotonic one, `boot_ns`. The time between
    two records is normally taken from the wall clock. If the clocks disagree, the monotonic one is
    used, since it cannot be set. But it restarts at a reboot, so across a reboot the wall clock is
    always used.
    """
    try:
        wall = np.fromiter(map(itemgetter("wall_ns"), records), np.int64, len(records))
        boot = np.fromiter(map(itemgetter("boot_ns"), records), np.int64, len(records))
    except KeyError, TypeError, ValueError, OverflowError:
        return None
    by_wall = np.diff(wall)
    by_boot = np.diff(boot)
    has_booted = by_boot < 0
    clocks_agree = np.abs(by_wall - by_boot) <= RATE * by_boot + SLACK_NS
    elapsed = np.where(clocks_agree | has_booted, by_wall, by_boot)
    times: Integers = first_ns + np.concatenate([[0], np.cumsum(np.maximum(elapsed, 0))])
    return times


def masked(text: str) -> str:
    """Replace the numbers, times, addresses and ids in a text with `MARK`.

    Several in a row get a single mark: "peers 1, 2, 3 left" becomes "peers # left".
    """
    words = " ".join(_MASKED.sub(MARK, text[:READ_LIMIT]).split())
    return words[:NAME_LIMIT]


def circumstances(lives: Iterable[FaultLife], node: str | None) -> Circumstances:
    """Return which kinds of fault were active over time, as seen from a node.

    A fault counts as "here" if it hits this node, even among others, and otherwise as "elsewhere".
    """
    # Each item has a time, +1 for a start or -1 for an end, whether this node is hit, and a kind.
    steps: list[tuple[int, int, bool, str]] = []
    for life in lives:
        if life.active_ns is not None:
            is_here = node in life.nodes
            steps.append((life.active_ns, 1, is_here, life.kind))
            if life.healed_ns is not None:
                steps.append((life.healed_ns, -1, is_here, life.kind))
    here = Counter[str]()
    elsewhere = Counter[str]()
    bounds = []
    names = [QUIET]
    for at_ns, changes in groupby(sorted(steps), key=itemgetter(0)):
        for _, change, is_here, kind in changes:
            (here if is_here else elsewhere)[kind] += change
        bounds.append(at_ns)
        names.append(_describe_faults(here, elsewhere))
    return Circumstances(bounds, names)


def _describe_faults(here: Counter[str], elsewhere: Counter[str]) -> str:
    parts = []
    for where, counts in (("here", here), ("elsewhere", elsewhere)):
        kinds = sorted(kind for kind, count in counts.items() if count > 0)
        if kinds:
            parts.append(f"{'+'.join(kinds)} {where}")
    return ", ".join(parts) or QUIET
