"""Applies the options that say what the fields and values of a history file mean.

An *extra field* is one that the importer did not understand. `Imported.ignored` has a column for
each of them. `--field` makes it the key, the value or a flag of success. `--written`, `--missing`
and `--failed-cas` reinterpret values. Acquires that did not get their lock are recognised without
an option.
"""

from dataclasses import replace

import numpy as np

from splitbrain.checkers.shared.numbering import mask_equal, select_by_json
from splitbrain.core.columns import Column, build_blank_column, mark_present_rows
from splitbrain.core.errors import UsageError
from splitbrain.core.history import INFO_CODE, History
from splitbrain.core.value import from_canonical, quoted
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.engine.verdicts.selection import select_named
from splitbrain.formats.checking import final_reads
from splitbrain.formats.checking.column_edits import choose_where, mark_refused
from splitbrain.formats.checking.declined_acquires import refuse_declined_acquires
from splitbrain.formats.checking.field_meanings import FIELD_MEANINGS, IGNORED
from splitbrain.formats.checking.field_names import COMPLETED_VALUE, RESULT, find_field
from splitbrain.formats.checking.initial_value import collect_written_values
from splitbrain.formats.checking.misfit import with_unknown_outcomes
from splitbrain.formats.imported import Imported, Topic
from splitbrain.formats.operation_names import FINAL_READ_FIELD


def apply_meanings(imported: Imported, options: CheckOptions) -> Imported:
    """Return the history with the meaning that options give to its fields and values.

    Raises: UsageError for a field that the file does not have, or that needs a meaning.
    """
    history = imported.history
    notes = []
    for name, meaning in options.fields.items():
        column = find_field(imported, name)
        if meaning != IGNORED:
            description, apply = FIELD_MEANINGS[meaning]
            history = apply(history, column)
            notes.append(f"{quoted(name)} read as {description}")

    # The next steps assume that operations such as `write` and `acquire` have their usual meaning.
    # Skip them if the user brings their own checkers, or if the file names its checkers, as the
    # files that splitbrain writes do.
    if not options.has_user_code and not imported.checkers:
        _require_values(history, imported, options)
        if "acquire" in history.functions and RESULT not in options.fields:
            history, lock_notes = refuse_declined_acquires(history, find_field(imported, RESULT))
            notes += lock_notes

    if options.written == "completed" and COMPLETED_VALUE in imported.ignored:
        history = _use_completed_values(history, imported.ignored[COMPLETED_VALUE])
        notes.append("writes stored the value that they completed with")
    if options.missing not in (None, "null"):
        history = _replace_result_with_null(history, str(options.missing))
        notes.append(f"the result {quoted(str(options.missing))} means that there was nothing")
    # In Jepsen's logs, a failed compare-and-set is imported as "not
    # applied". `--failed-cas dropped` makes it a refusal, which checkers ignore.
    is_jepsen_log = imported.format == final_reads.JEPSEN_LOG_FORMAT
    if options.failed_cas == "dropped" and is_jepsen_log:
        history = mark_refused(history, history.is_f("cas") & ~history.applied)

    imported = _drop_settled_assumptions(imported, options)
    return replace(imported, history=history).with_assumptions(*notes)


def _replace_result_with_null(history: History, result_json: str) -> History:
    is_missing = mask_equal(history.result, from_canonical(result_json))
    return replace(
        history, result=choose_where(is_missing, build_blank_column(len(history)), history.result)
    )


def _drop_settled_assumptions(imported: Imported, options: CheckOptions) -> Imported:
    """Drop the importer's notes about the assumptions that options have now settled."""
    if options.written == "completed":
        imported = imported.without_assumptions_about(Topic.WRITTEN_VALUE)
    # Completed values and the marks of final reads need no `--field`.
    unexplained_fields = imported.ignored.keys() - {
        COMPLETED_VALUE,
        FINAL_READ_FIELD,
        *options.fields,
    }
    if not unexplained_fields:
        imported = imported.without_assumptions_about(Topic.IGNORED_FIELDS)
    return imported


def _require_values(history: History, imported: Imported, options: CheckOptions) -> None:
    """Raise UsageError if no write has a value, but an extra field may hold the values."""
    writes = select_named(history, "write", "append", "enqueue")
    if not writes.any() or mark_present_rows(history.argument)[writes].any():
        return

    candidates = [
        quoted(name)
        for name in imported.ignored
        if name not in options.fields and mark_present_rows(imported.ignored[name])[writes].any()
    ]
    if candidates:
        raise UsageError(
            f"no write has a value: if it is in {' or '.join(candidates)}, add --field NAME=value, "
            "otherwise --field NAME=ignored"
        )


def _use_completed_values(history: History, completed: Column) -> History:
    """Return the history in which each write stored the value that it completed with."""
    is_change = ~history.is_f("read")
    has_completed_value = is_change & history.took_effect & mark_present_rows(completed)
    changed = replace(
        history, argument=choose_where(has_completed_value, completed, history.argument)
    )
    if "write" not in history.functions or not (is_change & (history.outcome == INFO_CODE)).any():
        return changed

    # A write without a completion stored a value that only its readers know. So reads of values
    # that nobody is known to have written get an unknown outcome.
    written = {*collect_written_values(changed).codes().dictionary}
    is_new = select_by_json(history.result, lambda text: text not in written)
    return with_unknown_outcomes(changed, np.flatnonzero(is_new & ~is_change))
