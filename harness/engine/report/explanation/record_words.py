"""A record of a node's trace in words, without hashes and without the node's own clocks."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from math import isfinite

from splitbrain.analysis.trace_events import Record, event_of
from splitbrain.core.value import Value
from splitbrain.engine.report.durations import duration_text
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.proof import OMITTED_FIELDS

VALUE_LIMIT = 40
FIELDS_LIMIT = 100

_HIDDEN = OMITTED_FIELDS | {"at_ns", "hash", "hashes", "base_hash", "digest", "bugs"}
_DURATIONS = ("silence_ns", "mean_ns", "deviation_ns", "slept_ns")
_IDENTIFIERS = ("id", "life", "target_life", "ask", "watch")
_SHOWN_IF_EMPTY = ("value", "versions")
"""The fields that are shown even if they are empty, since that is then the information."""
_PHRASES: Mapping[str, Sequence[str]] = {
    "boot": (
        "started in term {term} with a log up to {last_index} and a vote for {vote}",
        "started in term {term} with a log up to {last_index}",
        "started with a phi threshold of {phi_threshold}",
        "started with mailboxes for {mailbox} messages",
    ),
    "vote": ("voted for {for} in term {term}",),
    "lead": (
        "became leader of term {term} with a log up to {last_index} (votes: {votes})",
        "became leader of term {term} with a log up to {last_index}",
    ),
    "step-down": ("stepped down as leader of term {term}",),
    "append": ("appended entry {first} of term {terms}",),
    "truncate": ("dropped its entries from {from} on",),
    "commit": (
        "committed up to entry {index} of term {entry_term}, counting {by}",
        "committed up to entry {index} of term {entry_term}",
    ),
    "apply": ("applied entries {first} to {last}",),
    "config": ("changed the members to {members} in entry {index}",),
    "snapshot": ("took a snapshot at entry {index}",),
    "install": ("installed a snapshot at entry {index}",),
    "acked": ("coordinated the write of {value} (timestamp {stamp}, acks: {acks})",),
    "answered": ("coordinated a read of key {key} (answers: {nodes}, needed: {needed})",),
    "stored": (
        "stored {versions} of key {key} as a hint for {for}",
        "stored {versions} of key {key}",
    ),
    "applied": ("applied write {dot} to key {key}",),
    "peer": ("considered {peer} {status}",),
    "compacted": ("compacted its log from {records} records to {kept}",),
    "buried": ("removed the tombstone of key {key}",),
    "repaired": ("sent a read repair of key {key} to {nodes}",),
    "handed-off": ("deleted its hint of key {key} for {for}",),
    "member": ("marked {member} {status} (incarnation {incarnation}, source: {source})",),
    "claim": ("declared itself {status} in incarnation {incarnation} (reason: {reason})",),
    "doubt": (
        (
            "doubted {peer} at phi {phi} after {silence_ns} of silence (usual interval {mean_ns}, "
            "deviation {deviation_ns}), and asked {asked} to probe it"
        ),
        "doubted {peer} at phi {phi} after {silence_ns} of silence, and asked nobody to probe it",
        "doubted {peer} at phi {phi}",
    ),
    "heartbeat": ("recorded a heartbeat of {peer}",),
    "vouched": ("got an answer to its probe of {peer}",),
    "slept": ("noticed that it had been paused for {slept_ns}",),
    "started": ("started actor {path} (life {life}) with version {version} of its state",),
    "restarted": ("restarted actor {path} (life {life})",),
    "stopped": ("stopped actor {path} (life {life})",),
    "sent": ("sent message {id} ({f}) from {sender} to {to}", "sent message {id} ({f}) to {to}"),
    "delivered": ("put message {id} into the mailbox of {path}",),
    "dead-letter": ("dropped message {id} for {to} as a dead letter ({reason})",),
    "begin": ("began to handle message {id} in actor {path}",),
    "end": ("finished message {id} in actor {path}, at version {version} of its state",),
    "failed": ("saw actor {path} fail ({failure}), and its supervisor chose to {directive}",),
    "asked": ("began to wait for the answer to ask {ask}",),
    "resolved": ("ended ask {ask} (by: {by})",),
    "watched": ("let {path} watch {target} (life {target_life})",),
    "notified": (
        "told {path} that {target} (life {target_life}) had terminated",
        "told {path} that {target} had terminated",
    ),
}
"""The phrases for each event of the reference systems, the most detailed first. A record is
described by the first phrase for which it has all fields."""


def record_phrase(record: Record, *, is_brief: bool = False) -> str:
    """Return what a node did, such as "voted for n1 in term 3". is_brief: fewest details."""
    fields = {
        name: _words(name, value)
        for name, value in record.items()
        if name not in _HIDDEN and (value not in (None, [], {}) or name in _SHOWN_IF_EMPTY)
    }
    event = event_of(record)
    # An append lists the term of each entry, but its phrase mentions only the first entry.
    if event == "append" and "terms" in fields:
        fields["terms"] = fields["terms"].partition(" ")[0]
    phrases = _PHRASES.get(event, ())
    for phrase in phrases[-1:] if is_brief else phrases:
        # A KeyError means that the record lacks a field of this phrase, so try the next one.
        with suppress(KeyError):
            return phrase.format_map(fields)
    details = UNICODE.text(", ".join(map(" ".join, fields.items())), FIELDS_LIMIT)
    return f'reported "{event}": {details}' if details else f'reported "{event}"'


def _words(name: str, value: Value) -> str:
    """Format the value of a record's field.

    In the actor system, an identifier is a node and two numbers. In the quorum store, a "dot"
    identifies a write by a node and a counter, and "versions" is a list of dots.
    """
    match value:
        case int() | float() if name in _DURATIONS and isfinite(value):
            return duration_text(value)
        case [str(node), int(start), int(number)] if name in _IDENTIFIERS:
            return UNICODE.text(f"{node}.{start}.{number}", VALUE_LIMIT)
        case [str(node), int(number), *_] if name == "dot":
            return UNICODE.text(f"{node}:{number}", VALUE_LIMIT)
        case list() if name == "versions":
            versions = ", ".join(f"version {_words('dot', dot)}" for dot in value[:VALUE_LIMIT])
            return UNICODE.text(versions or "no version", VALUE_LIMIT)
        case list() if name == "value":
            return UNICODE.value(value, VALUE_LIMIT)
    items = value if isinstance(value, list) else [value]
    rounded = (
        round(part, 3) if isinstance(part, float) and part > 1 else part
        for part in items[:VALUE_LIMIT]
    )
    words = (UNICODE.key(item, VALUE_LIMIT) for item in rounded)
    return UNICODE.text(" ".join(words), VALUE_LIMIT)
