"""Reads operations.json, which etcd's robustness tests write into a client's report.

It holds one JSON object after another, each on a line or indented, in the form of Porcupine's
operations: ClientId, Input, Call, Output and Return. Successful operations have the revision of the
store, which becomes the version of the operation.

Checkers judge one key at a time. So each transaction, and each range (etcd's read), is split into
parts, one for each key. A deleted key holds null. Revoking a lease may delete each key that was put
with it. What a response says about revisions goes into an `Answer`, which `etcd_revisions` checks.

For example, this record, without its client and times, puts "k" if that key does not exist. It
becomes one part, a compare-and-set of "k" from null to "7", with the version 5:

    {"Input": {"Type": "txn", "Txn": {
         "Conditions": [{"Key": "k", "ExpectedRevision": 0}],
         "OperationsOnSuccess": [
             {"Type": "put-operation", "Put": {"Key": "k", "Value": {"Value": "7"}}}],
         "OperationsOnFailure": null}},
     "Output": {"Txn": {"Failure": false, "Results": [{}]}, "Revision": 5}}

"Failure" is not an error: it means that a condition was false, so that the other branch ran.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any

from splitbrain.core.value import Value, quoted, quoted_value
from splitbrain.formats.etcd_revisions import Answer
from splitbrain.formats.event import Event, EventType, require_int64
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.lines import raise_malformed, require_shallow
from splitbrain.formats.readers.json_lines import json_objects

_EXTRA_PROCESSES_PER_CLIENT = 10**6
"""The size of each client's block of numbers for the extra processes of `_in_order`.

Each client has its own file, so separate blocks keep the processes of different files apart.
"""

_NEVER = 2**63 - 1
"""The end of an operation that got no answer."""

_LAST_CHARACTER = "\U0010ffff"
"""Appended to a prefix, this gives the end of the range of keys with that prefix."""
_NO_UPPER_BOUND = "\0"
"""The end of a range that has all keys from its start on."""

_SHOWN = 120
_READ = "range-operation"
_PUT = "put-operation"
_DELETE = "delete-operation"
_OLD_NAMES = {"range": _READ, "put": _PUT, "delete": _DELETE}
_WITHOUT_EFFECT = ("leaseGrant", "defragment", "compact")

Object = Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Part:
    """The effect of an operation on one key."""

    f: str
    key: Value
    value: Value = None
    result: Value = None
    """What a read returned, or true for a delete that found its key."""
    lease: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class _Operation:
    """An operation of a client."""

    line: int
    client: int
    call: int
    """The time at which it began."""
    end: int | None
    """None if its outcome is unknown."""
    version: int | None
    parts: Sequence[_Part]


@dataclass(slots=True)
class _Reader:
    """Converts records to operations, and collects their keys, leases and revisions on the way.

    A range also shows that the keys which it does not return are absent. That requires knowing all
    keys, so a file is read twice, the first time only to fill `keys`.
    """

    path: Path
    line: int = 1
    keys: set[str] = field(default_factory=set)
    """All keys seen so far. If a range covers one but does not return it, that key was absent."""
    answers: list[Answer] = field(default_factory=list)
    _leased: dict[int, set[str]] = field(default_factory=dict)
    """The keys that were ever put with each lease."""
    _revocations: list[tuple[int, _Operation]] = field(default_factory=list)

    def operation(self, line: int, record: Object) -> _Operation:
        """Read one operation.

        Raises: MalformedHistoryError if it is not an operation of etcd's tests.
        """
        self.line = line
        try:
            request = record["Input"]
            response = record["Output"]
            client, call, end = (
                require_int64(record[name], name, self.path, line)
                for name in ("ClientId", "Call", "Return")
            )
            failure_fields = ("Error", "ClientError", "PartialResponse", "Persisted")
            has_outcome = not any(response.get(name) for name in failure_fields) and end != _NEVER
            if has_outcome and end < call:
                raise_malformed("the operation ends before it starts", self.path, line)

            revision = require_int64(response.get("Revision") or 0, "Revision", self.path, line)
            operation = _Operation(
                line=line,
                client=client,
                call=call,
                end=end if has_outcome else None,
                version=revision if revision > 0 else None,
                parts=tuple(self._split_by_key(request, response, has_outcome=has_outcome)),
            )

            # Remember what is needed later: keys for ranges, revisions, and revoked leases.
            self.keys.update(str(part.key) for part in operation.parts)
            has_revision = has_outcome and revision > 0
            if has_revision and request["Type"] in ("range", "txn", "leaseRevoke"):
                place = f"line {line} of client {client}"
                answer = Answer(place=place, call=call, end=end, revision=revision)
                self.answers.append(_with_keys(answer, request, response, operation.parts))
            if request["Type"] == "leaseRevoke":
                self._revocations.append((request["LeaseRevoke"]["LeaseID"], operation))
        except KeyError, TypeError, AttributeError, IndexError, ValueError, OverflowError:
            raise_malformed("not an operation of etcd's robustness tests", self.path, line)
        return operation

    def infer_lease_deletions(self) -> Iterator[_Operation]:
        """Yield the deletions that revoked leases may have caused, at an unknown time."""
        for lease, revocation in self._revocations:
            for key in sorted(self._leased.get(lease, ())):
                yield replace(revocation, end=None, parts=(_Part(f="write", key=key, value=None),))

    def _split_by_key(
        self, request: Object, response: Object, *, has_outcome: bool
    ) -> Iterator[_Part]:
        """Yield the effect of an operation on each key, as far as it is known."""
        kind = request["Type"]
        if kind == "range":
            # A request with a "Revision" reads an old state, whose values are not checked.
            if has_outcome and not request["Range"].get("Revision"):
                yield from self._split_range(request["Range"], response["Range"])
        elif kind == "txn":
            yield from self._split_transaction(
                request["Txn"], response.get("Txn"), has_outcome=has_outcome
            )
        elif kind not in _WITHOUT_EFFECT and kind != "leaseRevoke":
            raise_malformed(
                f"requests of the type {quoted_value(kind)} are not known", self.path, self.line
            )

    def _split_transaction(
        self, request: Object, response: Object | None, *, has_outcome: bool
    ) -> Iterator[_Part]:
        """Yield the parts of a transaction; those of both branches if its outcome is unknown.

        In etcd, a key that does not exist has the revision 0. So if a condition expected revision
        0 and was true, its key was absent. A put to that key then becomes a compare-and-set from
        null. Without a put, the condition becomes a read of null.
        """
        results: Sequence[Object] = ()
        if has_outcome and response is not None:
            branch = "OperationsOnFailure" if response["Failure"] else "OperationsOnSuccess"
            inner_requests: Sequence[Object] = request[branch] or ()
            results = response["Results"] or ()
        else:
            on_success = request["OperationsOnSuccess"] or ()
            on_failure = request["OperationsOnFailure"] or ()
            inner_requests = [*on_success, *on_failure]

        touched_keys = set()
        true_conditions = _find_true_conditions(request, response) if has_outcome else ()
        absent_keys = {
            condition["Key"] for condition in true_conditions if not condition["ExpectedRevision"]
        }
        for index, inner_request in enumerate(inner_requests):
            result = results[index] if index < len(results) else None
            for part in self._convert_request(inner_request, result):
                if part.f == "read" and part.key in touched_keys:
                    continue  # an earlier part of this transaction has read or written that key
                touched_keys.add(part.key)
                is_put = part.value is not None
                if is_put and part.key in absent_keys:
                    absent_keys.remove(part.key)
                    yield replace(part, f="cas", value=[None, part.value])
                else:
                    yield part
        yield from (_Part(f="read", key=key) for key in sorted(absent_keys))

    def _convert_request(self, item: Object, result: Object | None) -> Iterator[_Part]:
        """Yield the parts of one request in a transaction. result: None if it is not known."""
        # The arguments are either nested, as under "Put", or directly in the request.
        kind = _OLD_NAMES.get(item["Type"], item["Type"])
        if kind == _READ:
            if result is not None:
                yield from self._split_range(item.get("Range") or item, result)
        elif kind == _PUT:
            put = item.get("Put") or item
            if put.get("LeaseID"):
                self._leased.setdefault(put["LeaseID"], set()).add(put["Key"])
            yield _Part(
                f="write",
                key=put["Key"],
                value=_value(put["Value"]),
                lease=int(put.get("LeaseID") or 0) or None,
            )
        elif kind == _DELETE:
            key = (item.get("Delete") or item)["Key"]
            deleted_count = (result or {}).get("Deleted")
            if deleted_count is None:  # it is unknown whether the key existed
                yield _Part(f="write", key=key, value=None)
            elif deleted_count:
                yield _Part(f="delete", key=key, result=True)
            else:  # to delete nothing is to read that the key is missing
                yield _Part(f="read", key=key, result=None)
        else:
            raise_malformed(
                f"operations of the type {quoted_value(item['Type'])} are not known",
                self.path,
                self.line,
            )

    def _split_range(self, request: Object, response: Object) -> Iterator[_Part]:
        """Yield a read for each key that a range covers; none if it reads an old revision."""
        if request.get("Revision"):
            return
        start = request["Start"] if "Start" in request else request["Key"]
        values = {
            item.get("Key", start): _value(item["Value"]) for item in response.get("KVs") or ()
        }
        end = f"{start}{_LAST_CHARACTER}" if request.get("WithPrefix") else request.get("End")

        # A range that has reached its limit says nothing about the keys after its last one.
        if end and 0 < (request.get("Limit") or 0) <= len(values):
            end = max(values)

        if not end:
            keys = {start}
        elif end == _NO_UPPER_BOUND:
            keys = {key for key in self.keys if start <= key}
        else:
            keys = {key for key in self.keys if start <= key < end}
        for key in sorted(keys | values.keys()):
            yield _Part(f="read", key=key, result=values.get(key))


def _find_true_conditions(request: Object, response: Object | None) -> list[Object]:
    """Return the conditions on revisions that a transaction found to be true."""
    if not response or response["Failure"]:
        return []
    return [
        condition
        for condition in request.get("Conditions") or ()
        if "ExpectedRevision" in condition and not condition.get("ExpectedVersion")
    ]


def _with_keys(answer: Answer, request: Object, response: Object, parts: Sequence[_Part]) -> Answer:
    """Return a copy of an answer with the keys that its operation changed or found unchanged.

    An entry ("k", 4, 9) of `unchanged` says that at revision 9, the last change of "k" was still
    that of revision 4.
    """
    if request["Type"] == "leaseRevoke":
        return replace(answer, revoked=int(request["LeaseRevoke"]["LeaseID"]))
    leases = {str(part.key): part.lease for part in parts if part.lease is not None}
    changed = {str(part.key) for part in parts if part.value is not None}
    if request["Type"] == "range":
        seen_at_revision = int(request["Range"].get("Revision") or answer.revision)
        observations = (response["Range"] or {}).get("KVs") or ()
        last_change_field = "ModRevision"
    else:
        # Conditions are evaluated before the transaction's own change raises the revision.
        seen_at_revision = answer.revision - 1 if changed else answer.revision
        observations = _find_true_conditions(request["Txn"], response.get("Txn"))
        last_change_field = "ExpectedRevision"
    unchanged = [
        (str(observed.get("Key")), int(observed[last_change_field]), seen_at_revision)
        for observed in observations
        if observed.get(last_change_field)
    ]
    return replace(answer, changed=changed, unchanged=unchanged, leases=leases)


def etcd_operation_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of all clients in the order of their times."""
    records = [*_objects(path)]
    # The first pass only collects keys. It starts with those that were changed in the history's
    # earlier files, whose answers are in `reader_state`.
    key_collector = _Reader(path)
    key_collector.keys.update(key for answer in reader_state.etcd_answers for key in answer.changed)
    for line, record in records:
        key_collector.operation(line, record)
    reader = _Reader(path, keys=key_collector.keys, answers=reader_state.etcd_answers)
    operations = [reader.operation(line, record) for line, record in records]
    operations += reader.infer_lease_deletions()
    yield from _in_order(operations)


def _in_order(operations: Sequence[_Operation]) -> Iterator[Event]:
    """Return all events by time. Operations whose events have the same time count as concurrent.

    The operations of a process must not overlap. So only the first part of a finished operation
    belongs to the client's own process, and every other part gets an extra one.
    """
    last_client = max((operation.client for operation in operations), default=0)
    extra_processes = count(_EXTRA_PROCESSES_PER_CLIENT * (last_client + 1))

    # Each entry is (time, is_completion, event), so that invocations come first at equal times.
    events: list[tuple[int, bool, Event]] = []
    for operation in operations:
        for index, part in enumerate(operation.parts):
            uses_own_process = index == 0 and operation.end is not None
            process = operation.client if uses_own_process else next(extra_processes)
            invocation = Event(
                line=operation.line,
                process=process,
                session=operation.client,
                type=EventType.INVOKE,
                f=part.f,
                key=part.key,
                value=part.value,
                time_ns=operation.call,
            )
            events.append((operation.call, False, invocation))
            if operation.end is not None:
                completion = replace(
                    invocation,
                    type=EventType.OK,
                    value=part.result if part.f in ("read", "delete") else part.value,
                    time_ns=operation.end,
                    version=operation.version,
                )
                events.append((operation.end, True, completion))
    events.sort(key=lambda entry: entry[:2])
    return (event for _, _, event in events)


def _value(record: Any) -> Value:  # noqa: ANN401 - whatever JSON has there
    """Return a value; long values are recorded only as a hash."""
    if not isinstance(record, dict):
        return str(record)
    return f"hash {record['Hash']}" if record.get("Hash") else str(record.get("Value", ""))


def _objects(path: Path) -> Iterator[tuple[int, Object]]:
    """Yield the operations in a file, each with the line on which it begins."""
    for line, text in json_objects(path):
        require_shallow(text, path, line)
        try:
            value = json.loads(text)
        except (ValueError, RecursionError) as error:
            raise_malformed(f"invalid JSON: {quoted(str(error), _SHOWN)}", path, line)
        if not isinstance(value, dict):
            raise_malformed("an operation is a JSON object", path, line)
        yield line, value
