"""Normalises transactions in foreign histories.

A transaction is a list of micro-operations [f, key, value], such as [["r", 1, null], ["w", 2, 5]].
This is the notation of Elle, Jepsen's checker of transactions. In EDN the names are keywords, which
arrive here with a leading colon.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain

from splitbrain.core.value import Value, canonical, quoted_value, same
from splitbrain.formats.event import Event, EventType

TRANSACTION = "txn"
"""The name of an operation that is a transaction; some histories omit it."""

ONLY_COMPLETIONS_FACT = "only_completions"
"""The name of the fact that tells checkers that a file has only the completions of its
transactions, as Elle prints them."""

MICRO_OPERATIONS = ("append", "r", "w")
"""Elle's names of micro-operations."""

MICRO_KEYWORDS = (*MICRO_OPERATIONS, "read", "write")
"""All names of micro-operations: Elle's, and the longer ones of Knossos, Jepsen's checker of
linearizability."""

TRANSFER = ("from", "to", "amount")
"""The fields of a transfer between accounts, which are also keywords in EDN."""

_NAME_BY_KEYWORD = {f":{name}": name for name in MICRO_KEYWORDS}
_READS = ("r", ":r", "read", ":read")
# The types of events in which reads have no result.
_WITHOUT_RESULTS = ("invoke", ":invoke", "fail", ":fail", "info", ":info")
_LONG_FORK_NAMES = ("read", ":read", "write", ":write")
"""Jepsen's names for the transactions of its long-fork test."""


def normalize_transaction_fields(fields: Mapping[str, Value]) -> dict[str, Value]:
    """Return an event's fields, with the usual spelling of a transaction or a transfer.

    For example:

        f           value             becomes
        transfer    {":from": 1}      {"from": 1}
        txn, none   [[":w", 1, 5]]    [["w", 1, 5]], with the `f` "txn"
        txn, none   [[":r", 1]]       [["r", 1, null]], unless the event is a successful completion
        write       [[":w", 1, 5]]    [["w", 1, 5]], with the same `f`, and process 0 by default
        write       5                 5, since this is no transaction
    """
    f = fields.get("f")
    raw_value = fields.get("value")
    if isinstance(raw_value, dict) and f in ("transfer", ":transfer"):
        return {**fields, "value": {name.removeprefix(":"): raw_value[name] for name in raw_value}}
    if fields.get("type") in _WITHOUT_RESULTS:
        raw_value = _with_null_results(raw_value)
    if f in _LONG_FORK_NAMES and is_transaction(raw_value):
        return {"process": 0, **fields, "value": parse_transaction(raw_value)}

    is_other_operation = f not in (None, TRANSACTION, f":{TRANSACTION}")
    if is_other_operation:
        return dict(fields)
    transaction = parse_transaction(raw_value)
    if f is None and transaction is None:  # neither its name nor its value makes it a transaction
        return dict(fields)
    return {**fields, "f": TRANSACTION, "value": transaction or raw_value}


def _with_null_results(value: Value) -> Value:
    """Return a value in which each read that is written as [r, key] is [r, key, null]."""
    if not isinstance(value, list):
        return value
    return [
        [*item, None] if type(item) is list and len(item) == 2 and item[0] in _READS else item
        for item in value
    ]


def is_transaction(value: Value) -> bool:
    """Return whether a value is a list of micro-operations, judging by their names.

    The names matter for a "read" or "write", whose value may also be an ordinary list of triples.
    """
    names = (*MICRO_KEYWORDS, *_NAME_BY_KEYWORD)
    return (
        isinstance(value, list)
        and bool(value)
        and all(isinstance(item, list) and len(item) == 3 and item[0] in names for item in value)
    )


def parse_transaction(value: Value) -> Value:
    """Return a transaction without colons before its names; None if the value is not a transaction.

    An empty list does not count as a transaction. Unlike `is_transaction`, this accepts any string
    as the name of a micro-operation.
    """
    if not isinstance(value, list) or not value:
        return None
    micro: list[Value] = []
    for item in value:
        match item:
            case [str(f), key, result]:
                micro.append([_NAME_BY_KEYWORD.get(f, f), key, result])
            case _:
                return None
    return micro


def with_invocations(events: Iterator[Event | None]) -> tuple[Iterable[Event | None], bool]:
    """Add an invocation before each event if a file holds only completions of transactions.

    Such files are written for Elle, and have no real-time information. The second result says
    whether this is one; events of other files are returned unchanged.
    """
    # Look at the first client event before loading them all. None is an event of the nemesis.
    peeked: list[Event | None] = []
    for event in events:
        peeked.append(event)
        if event is not None:
            break
    first_event = peeked[-1] if peeked else None
    if first_event is None or not _completes_transaction(first_event):
        return chain(peeked, events), False

    all_events = [*peeked, *events]
    client_events = [event for event in all_events if event is not None]
    if not all(map(_completes_transaction, client_events)):
        return all_events, False

    if all(event.index is not None for event in client_events):
        # Elle prints the transactions of a cycle in the order of the cycle, not by their index.
        all_events.sort(key=lambda event: 0 if event is None else event.index or 0)
    if not any(event.has_process for event in client_events):
        # Nothing orders these transactions, so each gets a process of its own.
        all_events = [
            None if event is None else replace(event, process=number)
            for number, event in enumerate(all_events)
        ]
    return chain.from_iterable(map(_with_invocation, all_events)), True


def _completes_transaction(event: Event) -> bool:
    return event.f == TRANSACTION and event.type is not EventType.INVOKE


def _with_invocation(event: Event | None) -> Iterator[Event | None]:
    if event is not None:
        yield replace(event, type=EventType.INVOKE, value=_as_invoked(event.value), error=None)
    yield event


def _as_invoked(value: Value) -> Value:
    """Return a completed transaction as it was invoked: without the results of reads."""
    micro = _get_elle_operations(value)
    if micro is None:
        return value
    return [[f, key, None if f == "r" else item] for f, key, item in micro]


def describe_transaction_mismatch(invoked: Value, completed: Value) -> str | None:
    """Return why a completion does not match the invoked transaction, None if it does.

    Each micro-operation is answered at its position; if all are reads, their order may differ.
    Values other than lists of known micro-operations are not checked.
    """
    requests = _get_elle_operations(invoked)
    answers = _get_elle_operations(completed)
    if not requests:
        return None
    if answers is None:
        has_reads = any(f == "r" for f, _, _ in requests)
        # Only a transaction without reads may complete with null instead of its micro-operations.
        if not has_reads and completed is None:
            return None
        return "the result of its reads is missing"
    if len(answers) != len(requests):
        return f"it has {len(answers)} micro-operations, and {len(requests)} were invoked"
    if all(f == "r" for f, _, _ in (*requests, *answers)):
        requests, answers = (sorted(items, key=_by_key) for items in (requests, answers))
    for request, answer in zip(requests, answers, strict=True):
        f, key, value = request
        answer_f, answer_key, answer_value = answer
        is_same = f == answer_f and same(key, answer_key)
        must_repeat_value = f != "r" and value is not None
        if is_same and must_repeat_value:
            is_same = same(value, answer_value)
        if not is_same:
            return f"{quoted_value(answer)} does not answer {quoted_value(request)}"
    return None


def _get_elle_operations(value: Value) -> list[list[Value]] | None:
    """Return a normalised transaction unchanged if it uses only Elle's names; otherwise None."""
    if not isinstance(value, list):
        return None
    triples = [item for item in value if isinstance(item, list) and len(item) == 3]
    is_known = len(triples) == len(value) and all(item[0] in MICRO_OPERATIONS for item in triples)
    return triples if is_known else None


def _by_key(item: list[Value]) -> str:
    return canonical(item[1])
