"""Reads a history that another tool wrote, and reports the assumptions that this required.

For each file the format is recognised, its reader yields events, and pairing combines each
invocation with its completion into an operation. Several files are then merged by time.

While it reads, a reader records renamed and ignored fields in a `ReaderState`, which it gets as the
argument `reader_state` and changes in place. Only the names of ignored fields are kept. If their
values are needed later, the files are read again, with `Labels` that link each operation to these
values.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path

from splitbrain.core.columns import Column
from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.value import Value, quoted_value
from splitbrain.formats.etcd_revisions import find_revision_contradictions
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.header import Header, read_header, without_first_writes
from splitbrain.formats.ignored_fields import IgnoredFields, Labels
from splitbrain.formats.imported import INITIAL_VALUE_PHRASE, Assumption, Imported, Topic
from splitbrain.formats.kafka import KAFKA_FACTS, KAFKA_NOTE, convert_kafka_history
from splitbrain.formats.known_formats import DBCOP, Format, read_with
from splitbrain.formats.operation_names import (
    ALIASES,
    ALIASES_FOR_USER_CODE,
    COMPLETED_VALUE_FIELD,
    FINAL_READ_FIELD,
    FINAL_READS,
)
from splitbrain.formats.pairing import Paired, Pairing
from splitbrain.formats.pasted_text import explaining_pasted_text
from splitbrain.formats.recognize import detect_format
from splitbrain.formats.source import STANDARD_INPUT, plain_file
from splitbrain.formats.time_order import (
    CONCATENATED_LOGS_NOTE,
    in_time_order,
    looks_like_concatenated_logs,
    merge_logs,
)
from splitbrain.formats.transactions import ONLY_COMPLETIONS_FACT, TRANSACTION, with_invocations
from splitbrain.formats.vectorized_pairing import pair_quickly
from splitbrain.util.plurals import count_text

_OBSERVED = "observed"
_DROPPED = "dropped"
"""The two meanings of a failed compare-and-set; see `read_history`."""

_NAMES_SHOWN = 10
_DOUBTS_SHOWN = 3


def read_history(
    path: Path, *, failed_cas: str | None = None, for_own_code: bool = False
) -> Imported:
    """Read the history in a file, which may be compressed; `-` is standard input.

    failed_cas: the meaning of a failed compare-and-set without an error: "observed" (it saw another
    value) or "dropped" (ignored); None: observed in Jepsen's logs, dropped in the other formats.
    for_own_code: whether a user's own model or checker gets the history. Operations then keep their
    spelling, such as `SET`, instead of getting the standard names.
    Raises: UsageError if the file cannot be read or its format is unknown, MalformedHistoryError
    naming file and line if it breaks a rule.
    """
    imported = read_logs_of_clients([path], failed_cas=failed_cas, for_own_code=for_own_code)
    assert imported is not None
    return imported


def read_logs_of_clients(
    paths: Sequence[Path],
    *,
    failed_cas: str | None = None,
    is_certain: bool = True,
    for_own_code: bool = False,
) -> Imported | None:
    """Read files that form one history: each the log of a client, with times of a common clock.

    is_certain: the user says that the files are one history. Processes of different files are then
    different, whatever their numbers. Otherwise return None if a process is in two files or an
    event has no time: each file is a separate history.
    Raises: as `read_history`; with is_certain also for events without a time.
    """
    if failed_cas not in (None, _OBSERVED, _DROPPED):
        raise UsageError(f"a failed compare-and-set is observed or dropped, not {failed_cas!r}")

    # Readers need a file, so `piped` is a temporary copy of standard input, or else None.
    with plain_file(STANDARD_INPUT) if STANDARD_INPUT in paths else nullcontext() as piped:
        files = [piped if piped and path == STANDARD_INPUT else path for path in paths]
        reader_state = ReaderState(for_own_code=for_own_code)
        imported = _read_and_merge(files, failed_cas, reader_state, is_certain=is_certain)
        if imported is None or not reader_state.ignored_names:
            return imported

        # Attach a way to get the values of the ignored fields.
        names = sorted(reader_state.ignored_names)
        read_values = partial(_read_ignored_values, files, failed_cas, names)
        if piped:  # standard input cannot be read again later
            return replace(imported, ignored=read_values())
        return replace(imported, ignored=IgnoredFields(names, read_values))


def _read_ignored_values(
    paths: Sequence[Path], failed_cas: str | None, names: Sequence[str]
) -> Mapping[str, Column]:
    """Read the files again, and return a column for each of the named ignored fields."""
    labels = Labels()
    imported = _read_and_merge(
        paths, failed_cas, ReaderState(store_ignored_values=labels.add), labels, is_certain=True
    )
    assert imported is not None
    return labels.columns(imported.history, names)


def _read_and_merge(
    paths: Sequence[Path],
    failed_cas: str | None,
    reader_state: ReaderState,
    labels: Labels | None = None,
    *,
    is_certain: bool,
) -> Imported | None:
    """Read each file and merge the histories; return None if they are separate ones.

    Adds the names of all files' ignored fields to `reader_state.ignored_names`.
    """
    parts = []
    for path in paths:
        # Each file gets its own notes on fields. `replace` makes a shallow copy, so all files share
        # `process_numbers` and `etcd_answers`.
        file_state = replace(reader_state, key_aliases=set(), remarks=set(), ignored_names=set())
        with plain_file(path) as plain, explaining_pasted_text(plain):
            parts.append(_read_file(plain, failed_cas, file_state, labels))
        reader_state.ignored_names |= file_state.ignored_names

    # Doubts are contradictions among etcd's responses. They are stored in the first part, which
    # also supplies the format and facts of the whole history.
    doubts = tuple(islice(find_revision_contradictions(reader_state.etcd_answers), _DOUBTS_SHOWN))
    parts[0] = replace(parts[0], doubts=doubts)
    if len(parts) == 1:
        return parts[0]

    histories = [part.history for part in parts]
    history = merge_logs(histories)
    if history is None and is_certain:
        history = merge_logs(histories, renumber=True)
    if history is None:
        return None

    notes = dict.fromkeys(line for part in parts for line in part.assumptions)
    merge_note = f"{len(paths)} files are one history: their events are ordered by time"
    topics = {line: topic for part in parts for line, topic in part.topics.items()}
    return replace(parts[0], history=history, assumptions=(merge_note, *notes), topics=topics)


def _read_file(
    path: Path, failed_cas: str | None, reader_state: ReaderState, labels: Labels | None
) -> Imported:
    """Read one uncompressed file, and record its renamed and ignored fields in `reader_state`."""
    file_format = detect_format(path)
    # Some formats hold a finished history, which needs none of the steps below.
    if file_format.history_reader:
        imported: Imported = read_with(file_format.history_reader, path, reader_state)
        return imported

    # A header is a first line with facts and checkers, which splitbrain writes when it exports.
    header = read_header(path) if file_format.has_header else None
    cas_meaning = failed_cas or (_OBSERVED if file_format.observes_failed_cas else _DROPPED)
    paired = _read_operations(
        path, file_format, reader_state, labels, observe_failed_cas=cas_meaning == _OBSERVED
    )

    _offer_dropped_fields(paired, reader_state, labels)
    if not len(paired.history) and not paired.nemesis_event_count:
        raise MalformedHistoryError("no operations were found", path=path)

    facts = _collect_facts(file_format, header, is_timed=paired.is_timed)
    notes: list[Assumption | str] = []

    # The order of lines is not real-time order if each row is a whole operation, or if the file
    # holds the logs of several clients one after another.
    history = paired.history
    if reader_state.needs_time_order:
        history = in_time_order(history)
    elif header is None and looks_like_concatenated_logs(history):
        history = in_time_order(history)
        notes.append(CONCATENATED_LOGS_NOTE)

    # A history of Kafka is converted to plain sends and polls. For any other, this returns None.
    kafka_history = convert_kafka_history(history)
    if kafka_history is not None:
        history = kafka_history
        notes.append(KAFKA_NOTE)
        facts = {**KAFKA_FACTS, **facts}

    # The header may say that the first few operations only set each key to its initial value.
    if header and header.first_writes:
        history = without_first_writes(history, header.first_writes, Facts(facts).initial, path)

    return Imported(
        history=history,
        format=file_format.name,
        facts=facts,
        checkers=header.checkers if header else (),
        states_initial_value=header is not None or Facts(file_format.facts).has_initial,
    ).with_assumptions(
        *_describe_assumptions(paired, cas_meaning, Facts(facts).initial),
        *_describe_events(paired, reader_state),
        *reader_state.describe_fields(),
        *notes,
        *file_format.notes,
    )


def _offer_dropped_fields(paired: Paired, reader_state: ReaderState, labels: Labels | None) -> None:
    """List what pairing has dropped among the ignored fields, so that it can be recovered.

    Pairing loses two things. It renames final reads to plain reads (`paired.aliases` has the names
    that it replaced). And if a write completes with another value, it keeps only the invoked one.
    """
    if not FINAL_READS.isdisjoint(paired.aliases):
        reader_state.ignored_names.add(FINAL_READ_FIELD)
    if paired.changed_value_count:
        reader_state.ignored_names.add(COMPLETED_VALUE_FIELD)
    # If pairing has split values of the form [key value], do the same for the recovered values.
    if paired.extracted_key_count and labels:
        labels.remove_keys(paired.history)


def _collect_facts(
    file_format: Format, header: Header | None, *, is_timed: bool
) -> dict[str, Value]:
    """Return the facts for checkers. The file's header overrides the defaults of its format."""
    facts: dict[str, Value] = {"initial": None, **file_format.facts}
    if not is_timed:
        facts["realtime"] = False
        # Some formats never have times. In the others, a file lacks them only if it lists just the
        # completions of transactions, as files for Jepsen's checker Elle do.
        is_always_untimed = bool(file_format.operation_reader) or file_format is DBCOP
        if not is_always_untimed:
            facts[ONLY_COMPLETIONS_FACT] = True
    if header:
        facts.update(header.facts)
    return facts


def _read_operations(
    path: Path,
    file_format: Format,
    reader_state: ReaderState,
    labels: Labels | None,
    *,
    observe_failed_cas: bool,
) -> Paired:
    """Return the operations of a file, from the first of its format's readers that applies.

    1. `operation_reader` is for files that list whole operations, which need no pairing.
    2. `fast_reader` reads all events as columns, but gives up on an unusual file.
    3. `event_reader` yields the events one by one.

    labels: collects the values of ignored fields. It is None when a file is first read.
    observe_failed_cas: whether a failed compare-and-set proves that the key had another value.
    """
    if file_format.operation_reader:
        untimed: Paired = read_with(file_format.operation_reader, path, reader_state)
        return untimed

    aliases = ALIASES_FOR_USER_CODE if reader_state.for_own_code else ALIASES
    if file_format.fast_reader and labels is None:
        paired = _try_fast_reader(
            path, file_format, reader_state, observe_failed_cas=observe_failed_cas
        )
        # The fast reader renames operations by all of `ALIASES`. A user's own code allows only the
        # renamings in `ALIASES_FOR_USER_CODE`, so the result is discarded if any other was made.
        if paired is not None and aliases.keys() >= {*paired.aliases}:
            return paired

    # The slow reader handles every case, one event at a time, and names the line of an error.
    events = read_with(file_format.event_reader, path, reader_state)
    events, is_untimed = with_invocations(labels.label_events(events) if labels else events)
    paired = Pairing(path, observe_failed_cas, reader_state.process_numbers, aliases).run(events)
    return replace(paired, is_timed=not is_untimed)


def _try_fast_reader(
    path: Path, file_format: Format, reader_state: ReaderState, *, observe_failed_cas: bool
) -> Paired | None:
    """Read and pair events as whole columns; return None for an invalid or unusual file."""
    try:
        table = read_with(file_format.fast_reader, path, reader_state)
    except MalformedHistoryError:
        return None
    return None if table is None else pair_quickly(table, observe_failed_cas=observe_failed_cas)


def _describe_assumptions(
    paired: Paired, failed_cas: str, initial: Value
) -> Iterator[Assumption | str]:
    """Yield a sentence for each way in which operations were interpreted."""
    initial_text = "an empty string" if initial == "" else quoted_value(initial)
    if paired.history.functions == (TRANSACTION,):
        initial_text = f"{initial_text}, and every list is empty"
    yield Assumption(Topic.INITIAL_VALUE, f"{INITIAL_VALUE_PHRASE} {initial_text}")
    if not paired.is_timed:
        yield "the file has no real-time order: transactions are judged by what they read"
    if paired.failed_cas_count:
        meaning = {
            _OBSERVED: "counted as an observation that the value was another",
            _DROPPED: "ignored",
        }[failed_cas]
        yield f"{count_text(paired.failed_cas_count, 'failed compare-and-set')}: {meaning}"
    if paired.extracted_key_count:
        keys = count_text(paired.extracted_key_count, "key")
        yield f"values are [key value], as of independent keys: {keys}"
    if paired.changed_value_count:
        yield Assumption(
            Topic.WRITTEN_VALUE,
            f"{count_text(paired.changed_value_count, 'operation')} completed with another value "
            "than invoked with: the invoked value is used",
        )
    if paired.aliases:
        names = " and ".join(paired.aliases)
        is_register = {ALIASES[name] for name in paired.aliases} <= {"read", "write", "cas"}
        kind = " on registers" if is_register and FINAL_READS.isdisjoint(paired.aliases) else ""
        yield f"{names} read as the equivalent operations{kind}"
    if paired.unfinished_count:
        operations = count_text(paired.unfinished_count, "operation")
        yield f"{operations} without a completion: outcome unknown"
    if paired.renumbered_count:
        yield (
            f"a process that continued after an unknown outcome got a new number: "
            f"{count_text(paired.renumbered_count, 'time')}"
        )


def _describe_events(paired: Paired, reader_state: ReaderState) -> Iterator[str]:
    """Yield a sentence about processes that got numbers, and one about ignored events."""
    if paired.process_names:
        shown = [
            f"{quoted_value(name)} is {reader_state.process_numbers[name]}"
            for name in paired.process_names
        ]
        if len(shown) > _NAMES_SHOWN:
            shown[_NAMES_SHOWN:] = ["the others follow in the order of the file"]
        yield f"processes got numbers: {', '.join(shown)}"
    # Here "notes" are events of type info that belong to no operation.
    if paired.note_count or reader_state.has_notes:
        events = count_text(paired.nemesis_event_count + paired.note_count, "event")
        yield f"{events} ignored: of the nemesis, or of type info and part of no operation"
    elif paired.nemesis_event_count:
        yield f"{count_text(paired.nemesis_event_count, 'event')} of the nemesis ignored"
