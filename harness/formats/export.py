"""Writes histories for other tools; reading the file returns the same history.

The formats are JSON Lines, Parquet and EDN. Only EDN is adapted, so that Jepsen and its checker
Knossos judge it as splitbrain does:

- Named null. To Knossos, a read of nil has an unknown value, which matches any. So a real null is
  written as the keyword `:splitbrain/null`.
- First writes. The registers of Knossos initially hold nil. If a read returned null, or keys had an
  initial value, the file begins with a write of that value to each key. The header, which other
  tools take for a comment, says how many of these writes there are.
- Key tuples. A value becomes the tuple [key value], by which jepsen.independent splits a history
  into registers. Tuples are tagged, so that plain Knossos rejects them instead of misreading them.
- Deletes become writes of null, and increments and decrements become additions.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from pathlib import Path

import msgspec
import numpy as np

from splitbrain.core.columns import build_blank_coded_column, mark_present_rows
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, from_canonical, quoted, quoted_value
from splitbrain.engine.store.parquet import write_parquet
from splitbrain.formats.edn_value import NULL, TUPLE, write_edn
from splitbrain.formats.header import COMMENT, Header, first_writes, unusual_facts
from splitbrain.formats.pairing import OPERATIONS_WITHOUT_RESULT
from splitbrain.formats.time_order import looks_like_concatenated_logs
from splitbrain.formats.transactions import MICRO_KEYWORDS, TRANSACTION, TRANSFER, is_transaction
from splitbrain.util.plurals import count_text

_KEYS_SHOWN = 10

Fields = dict[str, Value]
"""The fields of one event."""


def write_history(history: History, path: Path, facts: Mapping[str, Value]) -> tuple[str, ...]:
    """Write a history in the format given by the file's suffix.

    Return a line for each thing that the format cannot express, or that other tools interpret
    differently. facts: "initial" is the value of each key before the first operation.
    Raises: UsageError for an unknown suffix, StoreError when the file cannot be written.
    """
    require_writable(path)
    try:
        return WRITERS[path.suffix](history, path, facts)
    except OSError as error:
        raise StoreError(f"cannot write {path}: {error.strerror}") from error


def require_writable(path: Path) -> None:
    """Check that a history can be written to a file with this suffix.

    Raises: UsageError for an unknown suffix.
    """
    if path.suffix not in WRITERS:
        message = f"{path}: unknown format: the file name must end with {', '.join(WRITERS)}"
        raise UsageError(message)


def _write_parquet(history: History, path: Path, facts: Mapping[str, Value]) -> tuple[str, ...]:
    write_parquet(history, path, facts)
    return ()


def _write_jsonl(history: History, path: Path, facts: Mapping[str, Value]) -> tuple[str, ...]:
    """Write JSON Lines, with a header only if readers would misinterpret the history without it."""
    # Without a header, our reader would sort the events of concatenated logs by time.
    needs_header = Facts(facts).initial is not None or looks_like_concatenated_logs(history)
    header = [Header(facts=facts).to_text()] if needs_header else []
    _write(path, chain(header, json_lines(history)))

    notes = []
    if not header and (lost_facts := unusual_facts(facts)):
        notes.append(f"left out: the facts {', '.join(lost_facts)}; .edn and .parquet keep them")
    return (*notes, *_describe_dropped_values(history))


def json_lines(history: History) -> Iterator[str]:
    """Yield the events of a history as lines of JSON."""
    for event in events_of(history):
        yield json.dumps(event, ensure_ascii=False, separators=(",", ":"))


def _write_edn(history: History, path: Path, facts: Mapping[str, Value]) -> tuple[str, ...]:
    _write(path, edn_lines(history, facts))
    return (*edn_notes(history, facts), *_describe_dropped_values(history))


def _write(path: Path, lines: Iterable[str]) -> None:
    with path.open("w", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in lines)


WRITERS: Mapping[str, Callable[[History, Path, Mapping[str, Value]], tuple[str, ...]]] = {
    ".edn": _write_edn,
    ".jsonl": _write_jsonl,
    ".parquet": _write_parquet,
}
"""The writer for each suffix."""


def _describe_dropped_values(history: History) -> Iterator[str]:
    """Yield a note if operations have values for which their events have no place."""
    is_write_like = np.logical_or.reduce([history.is_f(name) for name in OPERATIONS_WITHOUT_RESULT])
    loses_result = mark_present_rows(history.result) & (
        is_write_like | (history.outcome != OK_CODE)
    )
    loses_argument = mark_present_rows(history.argument) & history.is_f("read")
    dropped = int((loses_result | loses_argument).sum())
    if dropped:
        yield (
            f"{count_text(dropped, 'operation')} with a value that the format cannot "
            "express: .parquet keeps it"
        )


def write_judged(path: Path, history: History, header: Header) -> None:
    """Write a header and a history, replacing an existing file.

    Raises: StoreError when it cannot be written.
    """
    try:
        _write(path, [header.to_text(), *json_lines(history)])
    except OSError as error:
        raise StoreError(f"cannot write {path}: {error.strerror}") from error


def history_of_key(history: History, name: str) -> History:
    """Return the operations on one key, without their key.

    name: the key as typed. `7` selects the number 7 if that is a key, and else the string "7".
    Raises: UsageError listing the existing keys.
    """
    keys = history.key.codes()
    used = [keys.dictionary[code] for code in np.unique(keys.items).tolist() if code >= 0]
    wanted = next((text for text in (_as_json(name), canonical(name)) if text in used), None)
    if wanted is None:
        shown = [quoted(text) for text in used[:_KEYS_SHOWN]]
        if len(used) > _KEYS_SHOWN:
            shown.append(f"{len(used) - _KEYS_SHOWN} more")
        raise UsageError(f"there is no key {quoted(name)}; there are {', '.join(shown) or 'none'}")
    operations = history.take(keys.items == keys.dictionary.index(wanted))
    return replace(operations, key=build_blank_coded_column(len(operations)))


def _as_json(name: str) -> str | None:
    try:
        return canonical(from_canonical(name))
    except ValueError, msgspec.MsgspecError, RecursionError:
        return None


_KEYWORD = re.compile(r"[A-Za-z*!_?<>=+-][\w*!?<>=+.-]*", re.ASCII)
_TUPLE_OPERATIONS = frozenset({"read", *OPERATIONS_WITHOUT_RESULT})
_REGISTER_OPERATIONS = frozenset({"read", "write", "cas"})
_SIGNS = {"increment": 1, "decrement": -1}


def edn_lines(history: History, facts: Mapping[str, Value]) -> Iterator[str]:
    """Yield the header, if needed, and a map for each event."""
    history = _with_writes_of_null(_with_additions(history))
    events = events_of(history)
    first_write_count = 0
    has_key_tuples = _uses_key_tuples(history)
    # A file with first writes also spells null as `:splitbrain/null`; see the module docstring.
    names_null = _needs_first_writes(history, facts)
    if names_null:
        initial_writes = first_writes(history, Facts(facts).initial)
        events = chain(events_of(initial_writes), events)
        first_write_count = len(initial_writes)
    if first_write_count or unusual_facts(facts) or looks_like_concatenated_logs(history):
        yield COMMENT + Header(facts=facts, first_writes=first_write_count).to_text()
    for index, event in enumerate(events):
        yield _format_event(
            {**event, "index": index}, has_key_tuples=has_key_tuples, names_null=names_null
        )


def edn_notes(history: History, facts: Mapping[str, Value]) -> Iterator[str]:
    """Yield the differences in how other tools interpret the file."""
    original_functions = history.functions
    initial = Facts(facts).initial
    history = _with_writes_of_null(_with_additions(history))
    if "delete" in original_functions and "delete" not in history.functions:
        yield "deletes are writes of null, since the registers of Knossos have none"
    if "decrement" in original_functions and "decrement" not in history.functions:
        yield "decrements are additions below 0, which Jepsen's checker of counters refuses"
    if _needs_first_writes(history, facts):
        yield (
            f"a first write to each key says that it held {quoted_value(initial)}, and null is "
            f"{NULL}: Knossos takes nil for a value that is not known"
        )
    elif initial is not None:
        yield f"other tools do not read the initial value of the keys, {quoted_value(initial)}"
    not_applied = int((~history.applied & (history.outcome == OK_CODE)).sum())
    if not_applied:
        yield (
            f"{count_text(not_applied, 'refused operation')} written as :fail, "
            "from which other tools learn nothing about the value"
        )
    if _uses_key_tuples(history):
        yield "keys are in tuples for jepsen.independent; for Knossos, export one key with --key"
    elif _has_keys(history):
        yield "keys are in :key, which other tools ignore; export one key with --key"


def _has_keys(history: History) -> bool:
    return bool(mark_present_rows(history.key).any())


def _uses_key_tuples(history: History) -> bool:
    """Return whether keys are put into the values, as by jepsen.independent.

    When the file is read back, key tuples are recognised only by its read operations. The history
    must therefore have reads, and these must have no argument.
    """
    if "read" not in history.functions or not set(history.functions) <= _TUPLE_OPERATIONS:
        return False
    is_read_with_argument = history.is_f("read") & mark_present_rows(history.argument)
    return bool(mark_present_rows(history.key).all() and not is_read_with_argument.any())


def _needs_first_writes(history: History, facts: Mapping[str, Value]) -> bool:
    if not set(history.functions) <= _REGISTER_OPERATIONS:
        return False
    if _has_keys(history) and not _uses_key_tuples(history):
        return False
    is_ok_read = history.is_f("read") & (history.outcome == OK_CODE)
    is_read_of_null = is_ok_read & ~mark_present_rows(history.result)
    return Facts(facts).initial is not None or bool(is_read_of_null.any())


def _format_event(event: Fields, *, has_key_tuples: bool, names_null: bool) -> str:
    fields = dict(event)
    if fields.get("applied") is False:
        fields["type"] = "fail"  # Jepsen's type for a compare-and-set that was not applied
    texts = {name: _format_field(name, value) for name, value in fields.items()}
    if event["f"] == TRANSACTION or is_transaction(event["value"]):
        texts["value"] = _format_transaction(event["value"])
    if event["f"] == "transfer":
        texts["value"] = _format_transfer(event["value"])
    if names_null:
        texts["value"] = _with_named_null(event)
    if has_key_tuples:
        texts["value"] = f"#{TUPLE} [{texts.pop('key')} {texts['value']}]"
    return "{" + ", ".join(f":{name} {text}" for name, text in texts.items()) + "}"


def _with_named_null(event: Fields) -> str:
    """Return the value of a register's event; nil only occurs in reads without an answer yet."""
    value = event["value"]
    if event["f"] == "cas" and isinstance(value, list):
        return f"[{' '.join(NULL if item is None else write_edn(item) for item in value)}]"
    is_value_known = event["f"] != "read" or event["type"] == "ok"
    return NULL if value is None and is_value_known else write_edn(value)


def _format_transaction(value: Value) -> str:
    """Write micro-operations as usual, with a keyword first; write other values unchanged."""
    micro = []
    for item in value if isinstance(value, list) else []:
        match item:
            case [str(f), key, result] if f in MICRO_KEYWORDS:
                micro.append(f"[:{f} {write_edn(key)} {write_edn(result)}]")
            case _:
                return write_edn(value)
    return f"[{' '.join(micro)}]" if micro else write_edn(value)


def _format_transfer(value: Value) -> str:
    """Write a transfer with keywords, as usual; write other values unchanged."""
    if not isinstance(value, dict) or value.keys() != set(TRANSFER):
        return write_edn(value)
    return f"{{{', '.join(f':{name} {write_edn(value[name])}' for name in TRANSFER)}}}"


def _format_field(name: str, value: Value) -> str:
    if name in ("type", "f") and isinstance(value, str) and _KEYWORD.fullmatch(value):
        return f":{value}"
    if name in ("f", "node", "error"):
        return json.dumps(value, ensure_ascii=False)  # a string, whatever it looks like
    return write_edn(value)


def _with_writes_of_null(history: History) -> History:
    """Replace the deletes in a history of compare-and-set registers by writes of null.

    The history is unchanged if it is of another kind, or if any delete returned a result.
    """
    if {*history.functions} != {*_REGISTER_OPERATIONS, "delete"}:
        return history
    if (history.is_f("delete") & mark_present_rows(history.result)).any():
        return history
    return History.of(
        replace(item, f="write", argument=None) if item.f == "delete" else item for item in history
    )


def _with_additions(history: History) -> History:
    """Return a history of counters in which all changes are additions.

    The history is unchanged if a change returned something or its amount is not an integer.
    """
    functions = set(history.functions)
    if not functions & _SIGNS.keys() or not functions <= {"read", "add", *_SIGNS}:
        return history
    operations = list(history)
    changes = [item for item in operations if item.f in _SIGNS]
    for change in changes:
        has_integer_amount = change.argument is None or type(change.argument) is int
        if change.result is not None or not has_integer_amount:
            return history
    return History.of(map(_as_addition, operations))


def _as_addition(operation: Operation) -> Operation:
    if operation.f not in _SIGNS:
        return operation
    amount = 1 if operation.argument is None else operation.argument
    assert isinstance(amount, int)
    return replace(operation, f="add", argument=_SIGNS[operation.f] * amount)


def events_of(history: History) -> Iterator[Fields]:
    """Yield the events of a history in order, with the field names of docs/guides/histories.md."""
    events: list[tuple[int, int, bool]] = []
    for row, (invoke_index, complete_index) in enumerate(
        zip(history.invoke_index.tolist(), history.complete_index.tolist(), strict=True)
    ):
        events += [(invoke_index, row, False), (complete_index, row, True)]
    open_operations: dict[int, Operation] = {}
    for _, row, is_completion in sorted(events):
        if not is_completion:
            open_operations[row] = history[row]
            yield _build_invocation(open_operations[row])
            continue
        operation = open_operations.pop(row)
        if operation.complete_index is not None:
            yield _build_completion(operation)


def _build_invocation(operation: Operation) -> Fields:
    fields: Fields = {"process": operation.process, "type": "invoke", "f": operation.f}
    if operation.key is not None:
        fields["key"] = operation.key
    fields["value"] = operation.argument
    if operation.session != operation.process:
        fields["session"] = operation.session
    return fields | {"time": operation.start_ns} | _drop_nulls(node=operation.node)


def _build_completion(operation: Operation) -> Fields:
    fields: Fields = {
        "process": operation.process,
        "type": operation.outcome.value,
        "f": operation.f,
    }
    if operation.key is not None:
        fields["key"] = operation.key
    returns = operation.outcome is Outcome.OK and operation.f not in OPERATIONS_WITHOUT_RESULT
    fields["value"] = operation.result if returns else operation.argument
    if operation.outcome is Outcome.OK and not operation.applied:
        # Only successful operations get this field. On any other, a reader would take it to mean
        # that the operation ran and found its condition false.
        fields["applied"] = False
    return fields | _drop_nulls(
        time=operation.end_ns, node=operation.node, error=operation.error, version=operation.version
    )


def _drop_nulls(**fields: Value) -> Fields:
    return {name: value for name, value in fields.items() if value is not None}
