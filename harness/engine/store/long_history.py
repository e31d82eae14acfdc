"""Joins the parts of a history; the columns of a long one are mapped from a temporary file."""

from collections.abc import Callable, Iterable
from itertools import chain
from pathlib import Path
from typing import Any

import numpy as np

from splitbrain.core.columns import concatenate_columns
from splitbrain.core.history import History, join_history_parts
from splitbrain.util.resource_limits import give_back_memory
from splitbrain.util.spill_file import Shelf

IN_MEMORY = 500_000
"""Histories of up to so many operations stay in memory."""


def history_of(parts: Iterable[History], folder: Path) -> History:
    """Return what `join_history_parts` does, with one column of a long history in memory at a time.

    folder: for the temporary files.
    Raises: MalformedHistoryError.
    """
    rest = iter(parts)
    first = list[History]()
    count = 0
    for part in rest:
        first.append(part)
        count += len(part)
        if count > IN_MEMORY:
            break
    else:
        return join_history_parts(first)

    # Pop the parts that were read, so that each can be freed as soon as it is on disk.
    history = _merge_into_mapped_files(
        chain((first.pop(0) for _ in range(len(first))), rest), folder
    )
    history.validate()
    return history


def _merge_into_mapped_files(parts: Iterable[History], folder: Path) -> History:
    """Join the parts in the order of invocation, with little memory.

    A `Shelf` keeps objects in a temporary file. All columns of all parts go onto one shelf first.
    Then each column in turn is loaded, joined, sorted, and mapped from a second shelf.
    """
    waiting = Shelf(folder)
    finished = Shelf(folder)
    pieces: dict[str, list[Callable[[], Any]]] = {name: [] for name in History.__slots__}
    for part in parts:
        for name, loaders in pieces.items():
            loaders.append(waiting.put(getattr(part, name)))

    def column(name: str) -> Any:  # noqa: ANN401 - an array or a column
        loaded_pieces = [load() for load in pieces[name]]
        if isinstance(loaded_pieces[0], np.ndarray):
            return np.concatenate(loaded_pieces)
        return concatenate_columns(loaded_pieces)

    order = np.argsort(column("invoke_index"), kind="stable")
    columns = {}
    for name in pieces:
        whole = column(name)
        give_back_memory()
        columns[name] = finished.mapped(whole.take(order))
        del whole
    return History(**columns)
