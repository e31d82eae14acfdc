"""Lists other ways to interpret a history file, so that no verdict depends on a wrong guess.

A file from another tool leaves things unsaid. If a read returns 0 and nobody wrote 0, the database
may have invented the value, or every key may have started at 0. A *reading* is one set of answers
to such questions, and `reading.py` chooses the most likely one.

This module proposes the alternatives that the data makes plausible. Each is the same check with one
more option, here `--initial 0`, so the user can repeat it. None is proposed for a question that an
option or the file has answered. `history_file.py` checks them, and usually reports unknown if they
change the verdict:

- `other_readings` follow an invalid verdict, and might explain its anomalies.
- `stricter_readings` follow a valid verdict, and use answers that the first reading ignored.
- `readings_of_deletes` follow a valid verdict too; at least one of them must be valid.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.columns import mark_present_rows
from splitbrain.core.facts import Facts
from splitbrain.core.history import OPEN, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, quoted, same
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.verdicts.options import CHECKERS_WITH_CONSISTENCY, INITIAL, CheckOptions
from splitbrain.engine.verdicts.selection import READ_STEP_NAMES
from splitbrain.formats.checking import final_reads
from splitbrain.formats.checking.delete_answers import (
    DELETE_ANSWER_MEANINGS,
    list_plausible_meanings,
)
from splitbrain.formats.checking.dropped_answers import has_informative_errors, may_return_previous
from splitbrain.formats.checking.field_guesses import ALL_GUESSES, FLAG_GUESSES
from splitbrain.formats.checking.field_meanings import IGNORED
from splitbrain.formats.checking.field_names import ARGUMENT, COMPLETED_VALUE, RESULT, find_field
from splitbrain.formats.checking.initial_value import (
    NOT_FOUND_MARKER,
    ZERO_VALUES,
    Accesses,
    collect_written_values,
    count_reads_before_writes,
    find_preloaded_values,
    has_read_of_unwritten_null,
    may_be_initial,
)
from splitbrain.formats.checking.reading import HistoryFile, Reading
from splitbrain.formats.field_names import LOGGER_FIELDS, to_snake_case

_WITHOUT_INITIAL = ("set", "queue", "log", "stream", "delivery", "mutex", "bank", "list-append")
"""The checkers for which no initial value is proposed."""
_VALUES_TRIED = 3
"""How many of the values in the anomalies are tried as initial or missing values."""
_METADATA_FIELD = re.compile(
    r"(?:^|_)(?:time|ns|us|ms|s|index|seq|node|server|replica|leader|term|final\??|exception|"
    r"attempt|retries|phase|(?:op|request|txn|tx)_id)$"
)
"""Matches the names of fields that say when and where an operation ran, not on what."""

_SERVER_FIELD = re.compile(
    r"(?:^|_)(?:node|server|replica|endpoint|host|addr|address|url|ip|port|peer|member|broker|pod|"
    r"instance|coordinator|region|zone|dc|site|via|target|served_by)(?:_?(?:id|name))?$"
)
"""Matches the names of fields that identify a server. Such a field is considered only if the
operations have no keys, since it might then be the key."""


@dataclass(frozen=True, slots=True)
class OtherReading:
    """Another way to understand a file."""

    options: CheckOptions
    condition: str
    """What the reading assumes, worded to follow "if" in a message."""
    option: str
    """The option that chooses it."""
    opposite_option: str
    """The option that rules it out."""
    is_evident: bool = False
    """Whether the history itself shows that this is the right reading."""


def other_readings(
    file: HistoryFile, reading: Reading, options: CheckOptions, anomalies: Sequence[Anomaly]
) -> Iterator[OtherReading]:
    """Yield the readings that might remove these anomalies, the cheap ones first."""
    if file.is_written_by_splitbrain:  # such a file says what it means
        return
    suspects = _find_suspect_values(anomalies)
    yield from _propose_missing_value(reading.history, options, suspects)
    yield from _propose_initial_values(file, reading, options, anomalies, suspects)
    yield from _propose_log_conventions(file, reading, options)
    yield from _propose_weaker_level(file, reading, options)
    # `ignored` has the fields of the file that the importer did not use. `COMPLETED_VALUE` has the
    # values in the completion records of writes.
    if options.written is None and COMPLETED_VALUE in file.imported.ignored:
        yield OtherReading(
            replace(options, written="completed"),
            "writes stored the value that they completed with",
            "--written completed",
            "--written invoked",
        )
    yield from _propose_ignored_field(file, reading, options)


def stricter_readings(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[OtherReading]:
    """Yield the readings that use more of the answers, and might find an anomaly in them."""
    imported = file.imported
    if file.is_written_by_splitbrain or options.has_user_code:
        return
    if options.errors is None and has_informative_errors(reading.history):
        yield OtherReading(
            replace(options, errors="observed"),
            'errors such as "key does not exist" say what the key held',
            "--errors observed",
            "--errors dropped",
        )
    # `RESULT` is the name by which `--field` refers to what the database answered to a write or a
    # delete. If it is in `options.fields`, the user has said what these answers mean.
    is_undecided = (
        options.written is None
        and RESULT not in options.fields
        and COMPLETED_VALUE in imported.ignored
    )
    if (
        is_undecided
        and "write" in imported.history.functions
        and may_return_previous(imported.history, imported.ignored[COMPLETED_VALUE])
    ):
        yield OtherReading(
            replace(options, written="swapped"),
            "writes return the value that they replaced",
            "--written swapped",
            "--written invoked",
        )


def readings_of_deletes(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[OtherReading]:
    """Yield the plausible meanings of what deletes answered; one of them must have no anomaly."""
    is_decided = options.deleted is not None or RESULT in options.fields
    if is_decided or file.is_written_by_splitbrain or options.has_user_code:
        return
    if reading.checker != "linearizable":
        return

    write_answers = file.imported.ignored.get(COMPLETED_VALUE)
    if write_answers is not None and len(write_answers) != len(reading.history):
        # `--preloaded` has added writes, so the rows of the file no longer match the history's.
        write_answers = None
    for meaning in list_plausible_meanings(reading.history, write_answers):
        yield OtherReading(
            replace(options, deleted=meaning),
            DELETE_ANSWER_MEANINGS[meaning],
            f"--deleted {meaning}",
            "--deleted ignored",
        )


def _find_suspect_values(anomalies: Sequence[Anomaly]) -> Mapping[str, Value]:
    """Return a few values that the anomalies' operations saw, by their JSON; empty ones first."""
    seen = {
        canonical(value): value
        for anomaly in anomalies
        for operation in anomaly.operations
        for value in _list_observed_values(operation)
    }
    seen.pop("null", None)
    texts = sorted(seen, key=lambda text: not _looks_empty(text))
    return {text: seen[text] for text in texts[:_VALUES_TRIED]}


def _looks_empty(text: str) -> bool:
    """Return whether a JSON text may stand for the lack of a value, as 0 or "not found" may."""
    return text in ZERO_VALUES or NOT_FOUND_MARKER.fullmatch(text) is not None


def _propose_missing_value(
    history: History, options: CheckOptions, suspects: Mapping[str, Value]
) -> Iterator[OtherReading]:
    """Yield the readings in which a value stands for a deleted key or an empty queue."""
    if options.missing is not None or {"delete", "dequeue"}.isdisjoint(history.functions):
        return
    for text, value in suspects.items():
        if _looks_empty(text) and not mask_equal(collect_written_values(history), value).any():
            yield OtherReading(
                replace(options, missing=text),
                f"the result {shown(value)} means that there was nothing",
                f"--missing {_quote_for_shell(text)}",
                "--missing null",
            )


def _propose_initial_values(
    file: HistoryFile,
    reading: Reading,
    options: CheckOptions,
    anomalies: Sequence[Anomaly],
    suspects: Mapping[str, Value],
) -> Iterator[OtherReading]:
    """Yield the readings in which keys had values before the history began."""
    history = reading.history
    if Facts(options.facts).has_initial or file.imported.states_initial_value:
        return
    if reading.checker in _WITHOUT_INITIAL or not suspects:
        return
    for text, value in suspects.items():
        if _may_begin_with(file, reading, value):
            yield OtherReading(
                replace(options, facts={**options.facts, INITIAL: value}),
                f"every key held {shown(value)} at first",
                f"--initial {_quote_for_shell(text)}",
                "--initial null",
                is_evident=text in ZERO_VALUES and count_reads_before_writes(history, value) > 1,
            )

    # Keys may also have begun with different values, unless the Jepsen test that produced the file
    # (`file.test`) names one initial value for all.
    has_read_of_unwritten_value = any(anomaly.name == "thin-air-read" for anomaly in anomalies)
    if (
        has_read_of_unwritten_value
        and options.preloaded is None
        and file.test.initial is None
        and _may_be_preloaded(history)
    ):
        yield OtherReading(
            replace(options, preloaded=True),
            "each key began with a value of its own",
            "--preloaded",
            "--not-preloaded",
        )


def _list_observed_values(operation: Operation) -> Iterator[Value]:
    """Yield the values that an operation read, or that a compare-and-set expected."""
    if operation.f == "cas" and isinstance(operation.argument, list):
        yield from operation.argument[:1]
    elif operation.f in ("read", "dequeue"):
        yield operation.result
    if not isinstance(operation.result, list):
        return

    # A reading step of a transaction is ["r", key, value].
    for step in operation.result:
        if (
            isinstance(step, list)
            and len(step) == 3
            and str(step[0]).removeprefix(":") in READ_STEP_NAMES
        ):
            yield step[2]


def _quote_for_shell(text: str) -> str:
    """Quote a text for a suggested command; a long or unprintable one becomes a placeholder."""
    return shlex.quote(text) if len(text) <= 60 and text.isprintable() else "VALUE"


def _may_begin_with(file: HistoryFile, reading: Reading, value: Value) -> bool:
    """Return whether a value is plausible as the initial value of every key.

    A usual default such as 0 (`ZERO_VALUES`) normally needs no evidence. A value such as 42 needs
    signs in the history (`may_be_initial`), such as several reads of it before anybody wrote it.
    """
    history = reading.history
    if reading.checker == "counter":
        return _was_read_before_counting(history, value)

    is_assumed_already = same(value, Facts(reading.facts).initial)
    if is_assumed_already or has_read_of_unwritten_null(history):
        return False

    # These checkers cannot tell a written 0 from an initial 0. So if somebody wrote the value, even
    # a usual default needs such signs.
    needs_unique_values = reading.checker in ("rw-register", "long-fork")
    is_ambiguous = needs_unique_values and mask_equal(collect_written_values(history), value).any()
    if is_ambiguous and not may_be_initial(history, value):
        return False

    if canonical(value) in ZERO_VALUES:
        return True
    return file.test.initial is None and may_be_initial(history, value)


def _was_read_before_counting(history: History, value: Value) -> bool:
    """Return whether a value was read before any change of its counters began, even a failed one.

    Counters that nobody tried to change do not count.
    """
    accesses = Accesses.of(history)
    reads = accesses.is_read & mask_equal(history.result, value)
    changes = accesses.is_change & np.isin(accesses.key_number, accesses.key_number[reads])
    # Without any such read, this is `OPEN`, an index after all others.
    first_read_end = history.complete_index[reads].min(initial=OPEN)
    return bool(changes.any() and first_read_end < history.invoke_index[changes].min())


def _may_be_preloaded(history: History) -> bool:
    """Return whether several keys had one unwritten value each, and these differ."""
    return len({canonical(value) for _, value in find_preloaded_values(history)}) > 1


def _propose_log_conventions(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[OtherReading]:
    """Yield the readings for Jepsen's text logs, which lack some fields of its history.edn."""
    history = reading.history
    is_jepsen_log = file.imported.format == final_reads.JEPSEN_LOG_FORMAT
    if not is_jepsen_log:
        return
    if options.failed_cas is None and not history.applied.all():
        yield OtherReading(
            replace(options, failed_cas="dropped"),
            "a failed compare-and-set says nothing about the value",
            "--failed-cas dropped",
            "--failed-cas observed",
        )
    is_undecided = options.final_reads is None and "consistency" not in options.parameters
    if is_undecided and _may_have_unmarked_final_reads(file, reading):
        yield OtherReading(
            replace(options, final_reads="last"),
            "only the last reads, which a log cannot mark as final, must be up to date",
            "--final-reads last",
            "--final-reads none",
        )


def _may_have_unmarked_final_reads(file: HistoryFile, reading: Reading) -> bool:
    """Return whether a log of sets or counters ends with reads, and has no usable history.edn."""
    if reading.checker not in final_reads.CHECKERS or reading.parameters:
        return False
    if not final_reads.ends_with_reads(reading.history):
        return False
    return final_reads.read_marks_from_sibling_edn(file.path, reading.history) is None


def _propose_weaker_level(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[OtherReading]:
    """Yield a reading with a weaker consistency level, if we lack the level that the test names.

    A model that the Jepsen test names may lie between two levels of our checker. Anomalies at the
    stronger level need not violate that model, so the weaker level is proposed.
    """
    models = file.test.models
    if (
        reading.checker not in CHECKERS_WITH_CONSISTENCY
        or options.consistency is not None
        or not models
    ):
        return
    from splitbrain.formats.checking.stated_levels import find_nearest_levels  # noqa: PLC0415 - slow to import

    nearest_levels = {model: find_nearest_levels(model, reading.checker) for model in models}
    for model, (stronger, weaker) in nearest_levels.items():
        if stronger != weaker:
            yield OtherReading(
                replace(options, consistency=weaker),
                f"{model}, which {reading.checker} does not have, is taken as {weaker}",
                f"--consistency {weaker}",
                f"--consistency {stronger}",
            )


def _propose_ignored_field(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[OtherReading]:
    """Yield the readings in which an ignored field is the key, the value or a flag of success.

    A *guess* is one of these meanings, with a test of whether a field's content fits it. For
    example, a field that has only 0 and 1 may say whether the operation succeeded.
    """
    if options.preloaded:
        return

    guesses_by_field = dict.fromkeys(_list_candidate_fields(file, reading), ALL_GUESSES)
    # The answer to a change, unlike a field of the file, is tried only as a flag.
    guesses_by_field.setdefault(RESULT, FLAG_GUESSES)

    for name, guesses in guesses_by_field.items():
        if name in options.fields:
            continue

        history = reading.history
        column = find_field(file.imported, name)
        if name == RESULT and options.deleted in DELETE_ANSWER_MEANINGS:
            # Leave out the deletes, because `--deleted` explains their answers.
            rows = np.flatnonzero(~file.imported.history.is_f("delete"))
            column = column.take(rows)
            history = history.take(rows)

        for guess in guesses:
            if name != guess.meaning and guess.is_plausible(history, column):
                yield OtherReading(
                    replace(options, fields={**options.fields, name: guess.meaning}),
                    f"the field {quoted(name)} {guess.wording}",
                    f"--field {_quote_for_shell(f'{name}={guess.meaning}')}",
                    f"--field {_quote_for_shell(f'{name}={IGNORED}')}",
                )


def _list_candidate_fields(file: HistoryFile, reading: Reading) -> list[str]:
    """Return the fields that may hold data, unlike those that say when or where something ran."""
    names = [
        name
        for name in file.imported.ignored
        if name != COMPLETED_VALUE and name not in LOGGER_FIELDS
    ]
    names = [name for name in names if not _METADATA_FIELD.search(to_snake_case(name))]
    has_keys = mark_present_rows(reading.history.key).any()
    if has_keys:
        names = [name for name in names if not _SERVER_FIELD.search(to_snake_case(name))]
    if reading.checker == "mutex":
        # The argument of an acquire may name the lock.
        names.append(ARGUMENT)
    return names
