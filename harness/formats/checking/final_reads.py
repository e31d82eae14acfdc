"""Decides which reads of sets and counters in a file were made after the system had settled.

An eventually consistent system may return old data during the load, but not in these final reads.
There are three ways to find them, each of which returns a mask over the rows of the history:

- `marked_reads`: Jepsen marks them with `:final? true`.
- `read_marks_from_sibling_edn`: Jepsen's text log omits that field, but the history.edn in the
  same folder has it.
- `last_reads`: without marks, the last read of each session may be taken as final.
"""

import re
from dataclasses import replace
from mmap import ACCESS_READ, mmap
from pathlib import Path

import numpy as np

from splitbrain.checkers.shared.final_reads import FACT as FINAL_READS_FACT
from splitbrain.checkers.shared.numbering import number_column, select_by_json
from splitbrain.core.arrays import mark_last
from splitbrain.core.columns import Booleans
from splitbrain.core.errors import UsageError
from splitbrain.core.history import History
from splitbrain.formats.checking.jepsen_store import EDN, LOG
from splitbrain.formats.imported import Imported
from splitbrain.formats.read import read_history

CHECKERS = ("set", "counter")
"""The checkers for which some reads may be final."""

JEPSEN_LOG_FORMAT = "jepsen-log"
"""The file format that cannot mark reads as final."""

_MARK_FIELDS = ("final?", "final")
_MARK_IN_TEXT = re.compile(rb'final\??"?\s*:?\s*true')
_LONG_HISTORY = 20_000
_RECOVERY = b"Waiting for recovery"
"""What Maelstrom, a workbench built on Jepsen, logs before the final reads."""


def marked_reads(file: Path, imported: Imported) -> Booleans | None:
    """Return the reads that a file marks as final, None if it marks none."""
    # `imported.ignored` has the fields of the file that are not part of the history itself.
    name = next((name for name in _MARK_FIELDS if name in imported.ignored), None)
    if name is None or "read" not in imported.history.functions:
        return None
    if len(imported.history) > _LONG_HISTORY and file.is_file():
        # Parsing the fields is slow. Usually exactly the last reads are marked, each at its
        # invocation and its completion, which counting the marks in the raw file can confirm.
        last = last_reads(imported.history)
        mark_count = _count_marks(file)
        if mark_count > 0 and mark_count == 2 * last.sum():
            return last

    is_true = select_by_json(imported.ignored[name], lambda text: text == "true")
    is_final: Booleans = is_true & imported.history.is_f("read")
    return is_final if is_final.any() else None


def _count_marks(file: Path) -> int:
    with file.open("rb") as opened, mmap(opened.fileno(), 0, access=ACCESS_READ) as content:
        return len(_MARK_IN_TEXT.findall(content))


def with_final_facts(file: Path, imported: Imported) -> Imported:
    """Prepare a history for export: marks are not exported, so facts say that reads are final.

    The facts declare that the system had settled, and that the read with which each process ends is
    final. Facts that the file already has take precedence.
    """
    if marked_reads(file, imported) is None:
        return imported
    return replace(imported, facts={"settled": True, FINAL_READS_FACT: True, **imported.facts})


def read_marks_from_sibling_edn(file: Path, history: History) -> Booleans | None:
    """Return the final reads of Jepsen's log, going by the history.edn in the same folder.

    Return None if that file is missing, is unreadable, or has a different number of operations.
    """
    try:
        edn = read_history(file.with_name(EDN)) if file.with_name(EDN).is_file() else None
    except UsageError:
        return None
    reads = np.flatnonzero(history.is_f("read"))
    if edn is None or len(edn.history) != len(history):
        return None

    marked = marked_reads(file.with_name(EDN), edn)
    count = 0 if marked is None else int(marked.sum())
    # The log has the same operations in a slightly different order, so rows cannot be matched. But
    # final reads come last in both files, so the same number of last reads is marked.
    is_final = np.zeros(len(history), np.bool_)
    is_final[reads[max(0, len(reads) - count) :]] = True
    return is_final


def last_reads(history: History) -> Booleans:
    """Return the reads that are a session's last operation on a key, and follow all changes."""
    is_read = history.is_f("read")
    key, _ = number_column(history.key)
    is_last = mark_last(key, history.session, by=history.invoke_index)

    # The journal index at which the last change began or, if it succeeded, ended.
    last_change = max(
        history.invoke_index[~is_read].max(initial=-1),
        history.complete_index[~is_read & history.took_effect].max(initial=-1),
    )
    is_final: Booleans = is_last & is_read & (history.invoke_index > last_change)
    return is_final


def ends_with_reads(history: History) -> bool:
    """Return whether every process that did not crash ends with a read after all changes.

    As in Jepsen, a process has crashed if one of its operations has an unknown outcome.
    """
    is_last = last_reads(history)
    crashed = history.session[history.may_take_effect & ~history.took_effect]
    finished_or_crashed = np.concatenate([history.session[is_last], crashed])
    return bool(is_last.any() and np.isin(history.session, finished_or_crashed).all())


def log_ends_before_final_reads(file: Path) -> bool:
    """Return whether a file is the log of a test of Maelstrom that never got to its final reads."""
    return file.name == LOG and _RECOVERY not in file.read_bytes()
