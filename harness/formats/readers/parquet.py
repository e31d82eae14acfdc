"""Reads a history in Parquet, whose rows are operations already."""

from dataclasses import replace
from pathlib import Path

from splitbrain.core.columns import build_coded_column
from splitbrain.core.facts import Facts
from splitbrain.core.value import quoted_value
from splitbrain.engine.store.parquet import read_parquet, unknown_columns, unknown_values
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.imported import INITIAL_VALUE_PHRASE, Assumption, Imported, Topic
from splitbrain.formats.lines import raise_malformed


def parquet_history(path: Path, reader_state: ReaderState) -> Imported:
    """Read the operations of a file, and the facts in its metadata.

    reader_state: collects the names of the columns that are ignored, so that the user can be told.
    """
    history, facts = read_parquet(path)
    if not len(history):
        raise_malformed("no operations were found", path)
    reader_state.ignored_names.update(unknown_columns(path))
    if reader_state.store_ignored_values is not None:
        # The caller is reading the file again to get the values of the ignored columns.
        # Each row's values are stored under a label. The label replaces the row's node, so that
        # it stays with the row when rows are sorted (see `ignored_fields`).
        history = replace(
            history,
            node=build_coded_column(map(reader_state.store_ignored_values, unknown_values(path))),
        )

    # The value of keys that were never written. It is null unless the metadata states another.
    initial = Facts(facts).initial
    initial_assumption = Assumption(
        Topic.INITIAL_VALUE, f"{INITIAL_VALUE_PHRASE} {quoted_value(initial)}"
    )
    return Imported(
        history=history,
        format="parquet",
        facts={**facts, "initial": initial},
        states_initial_value=Facts(facts).has_initial,
    ).with_assumptions(initial_assumption, *reader_state.describe_fields())
