"""Comments: a read that sees a row also sees every row acknowledged before its insert began.

Each `write` inserts a row, and each `read` returns all rows, as in Jepsen's tests "comments" and
"causal-reverse". Strict serializability forbids a read that sees a write but misses one that was
acknowledged before that write began. Serializability alone allows it.

For example, write(a) is acknowledged at time 2, write(b) begins at time 3, and a read returns only
b. The latest write that it saw began at 3. One write had been acknowledged by then, but the read
returned none of those, so it is an anomaly. Counting in this way avoids comparing pairs of writes.
"""

from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.set import find_never_added
from splitbrain.checkers.data_types.set.contents import Contents, extract_sets
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.shapes import COLLECTION, SCALARS, WRITE, Shape
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.verdict import Verdict


@dataclass(frozen=True)
class Comments(HistoryChecker):
    """Checker for `write` of single values and `read` of all of them, with one table per key."""

    name = "comments"
    functions = frozenset({"write", "read"})
    shapes: ClassVar = {"write": WRITE, "read": Shape(result=COLLECTION, of_scalars=SCALARS)}
    unchecked = "stale reads and lost rows, unless a later row was seen"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        # A table is treated as a set: a write is an *add*, and its value a *member*. Members and
        # reads are numbered. By member, `add_begun` and `add_acknowledged` have the times of its
        # write, and `may_be_added` is false if that was refused. By read, `read_results` has the
        # members that it returned, and `read_row` its position in the history.
        tables = extract_sets(history, ["write"])
        reasons = []
        if len(tables.malformed):
            first = history[int(tables.malformed[0])]
            reasons.append(f"{Phrases().describe(first)}, which is not a list of rows")
        elif not len(tables.read_row):
            return build_vacuous_verdict(evidence, "no rows were read")

        # For each read, find the latest start among the writes that it saw, or -1 if it saw none.
        write_begun = np.where(tables.may_be_added, tables.add_begun, -1)
        latest = tables.read_results.max_over_members(write_begun, -1)

        def describe(read: int) -> Description:
            missing, later = _find_reversed_pair(tables, read, int(latest[read]))
            text = (
                f"{Phrases().name(tables.get_read(read))} saw {tables.format_member(later)} "
                f"and not {tables.format_member(missing)}, which had been acknowledged "
                f"before the write of {tables.format_member(later)} began"
            )
            return text, [tables.get_add(missing), tables.get_add(later), tables.get_read(read)]

        findings = [
            Violations("causal-reverse", _find_reversed_reads(tables, latest), describe),
            *find_never_added(tables),
        ]
        return build_verdict(findings, {"reads": len(tables.read_row)}, reasons)


def _find_reversed_reads(tables: Contents, latest: Integers) -> Integers:
    """Return the reads that miss a write acknowledged before the start of one that they saw.

    For each read, count the writes to its table that were acknowledged before `latest`, and compare
    that with how many of them it returned.

    latest: by read, the latest start among the writes that it saw; -1 for none.
    """
    # Each table has its own range of times, its window. So counting from the start of that window
    # leaves out the writes to other tables.
    table_of_read = tables.windows.key[tables.read_row]
    window_start = tables.windows.first(table_of_read)
    # A write that was never acknowledged has the last time of its window, and so is not counted.
    acked = np.sort(tables.add_acknowledged)
    expected_count = np.searchsorted(acked, latest) - np.searchsorted(acked, window_start)

    members = tables.read_results.members
    # `members` has the results of all reads one after the other. Find the read of each item.
    read_of_member = np.repeat(np.arange(len(tables.read_row)), tables.read_results.member_count)
    is_expected = tables.add_acknowledged[members] < latest[read_of_member]
    seen_count = np.bincount(read_of_member[is_expected], minlength=len(tables.read_row))
    return np.flatnonzero((latest >= 0) & (seen_count < expected_count))


def _find_reversed_pair(tables: Contents, read: int, latest: int) -> tuple[int, int]:
    """Return the missing write that was acknowledged first, and the seen write that began last."""
    members = tables.read_results.get_members(read)
    key = tables.windows.key[tables.read_row[read]]
    is_same_table = tables.windows.key[tables.first_add_row] == key
    is_missing = (tables.add_acknowledged < latest) & is_same_table
    is_missing[members] = False
    missing = np.flatnonzero(is_missing)
    seen = members[tables.may_be_added[members]]
    first_missing = int(missing[np.argmin(tables.add_acknowledged[missing])])
    last_seen = int(seen[np.argmax(tables.add_begun[seen])])
    return first_missing, last_seen
