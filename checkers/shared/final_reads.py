"""Which reads were made after a system had settled, in a history without a final phase.

An imported history can *mark* such reads, by naming them `final-read` instead of `read`. Checkers
turn the marks into a mask, and then treat all reads alike.
"""

from dataclasses import replace

import numpy as np

from splitbrain.core.columns import Booleans, CodedColumn
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History

FINAL_READ = "final-read"
"""The `f` of a marked read. Unlike a separate mask, it survives when a history is cut or saved."""

FACT = "final_reads"
MARKED = "marked"
"""If `FACT` has this value, only reads named `FINAL_READ` are final, even if there are none."""


def mark_final_reads(history: History, is_final: Booleans) -> History:
    """Return the history with these reads marked as final."""
    f = history.f
    codes = np.where(is_final, len(f.dictionary), f.items).astype(np.int32)
    return replace(history, f=CodedColumn(codes, (*f.dictionary, f'"{FINAL_READ}"')))


def extract_final_marks(history: History, evidence: Evidence) -> tuple[History, Booleans | None]:
    """Return the history with plain reads, and which of them are final; None if it does not say."""
    is_final = history.is_f(FINAL_READ)
    if not is_final.any():
        return history, is_final if Facts(evidence.facts).final_reads_are_marked else None

    # The column `f` holds indexes into a dictionary of names as JSON. Add "read" to it if
    # necessary, and point the marked rows there.
    names = tuple(dict.fromkeys((*history.f.dictionary, '"read"')))
    codes = np.array([names.index(name) for name in history.f.dictionary], np.int32)
    items = np.where(is_final, names.index('"read"'), codes[history.f.items]).astype(np.int32)
    return replace(history, f=CodedColumn(items, names)), is_final
