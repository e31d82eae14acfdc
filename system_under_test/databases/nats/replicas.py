"""What a server holds of the stream. No request reaches a chosen replica, so its files are read.

The stream is stored in *blocks*: the files 1.blk, 2.blk and so on. Each is a series of records,
which consist of a head, the subject, optional headers, the payload and a checksum.
"""

import struct
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain

from splitbrain.core.host import Host
from splitbrain.core.replica import Replica, build_hashed_replica
from splitbrain.system_under_test.databases.nats.client import STREAM
from splitbrain.system_under_test.databases.shared.long_values import shorten_value

_BLOCKS = 'cd "$1" && ls | grep "^[0-9]*[.]blk$" | sort -n'
_HEAD = struct.Struct("<IQqH")
"""How a record begins, see filestore.go: its length, sequence number, time and subject's length."""
_CHECKSUM_BYTES = 8
_HAS_HEADERS = 1 << 31
"""A flag in a record's length."""
_ERASED = 1 << 63
_TOMBSTONE = 1 << 62
"""Like `_ERASED`, a flag in a record's sequence number which says that the message is deleted."""


def stored_messages(host: Host, data: str) -> Replica:
    """Return the messages in the files of a stream from which nothing is deleted."""
    folder = f"{data}/jetstream/$G/streams/{STREAM}/msgs"
    names = host.run(["sh", "-c", _BLOCKS, "blocks", folder]).stdout.decode().split()
    messages = messages_of(host.run(["cat", f"{folder}/{name}"]).stdout for name in names)
    content = {f"message {sequence}": text for sequence, text in messages.items()}
    # Replicas at the same position must be equal. The position is a text, because with a number a
    # replica would also have to catch up, and its files may lag behind what it has applied.
    return build_hashed_replica(content, f"message {max(messages, default=0)}", "the messages")


def messages_of(blocks: Iterable[bytes]) -> Mapping[int, str]:
    """Return subject and payload by sequence number. Raises: ValueError for another format."""
    messages: dict[int, str] = {}
    for sequence, text in chain.from_iterable(map(_records, blocks)):
        if sequence & (_ERASED | _TOMBSTONE):
            messages.pop(sequence & ~(_ERASED | _TOMBSTONE), None)
        elif sequence:
            messages[sequence] = text.decode(errors="backslashreplace")
    return messages


def _records(block: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the records of one file: the sequence number with its flags, subject and payload."""
    start = 0
    while start < len(block):
        # Pad a truncated head, so that it reaches the check below instead of failing to unpack.
        head = block[start : start + _HEAD.size].ljust(_HEAD.size)
        length, sequence, _, subject_bytes = _HEAD.unpack(head)
        subject_end = start + _HEAD.size + subject_bytes
        end = start + (length & ~_HAS_HEADERS)
        if not subject_end + _CHECKSUM_BYTES <= end <= len(block):
            raise ValueError(f"a file of the stream has no record at byte {start}")
        # Leave out the headers, which end with an empty line: each server may add or remove some.
        payload = block[subject_end : end - _CHECKSUM_BYTES].rpartition(b"\r\n\r\n")[2]
        yield sequence, block[start + _HEAD.size : subject_end] + b" " + shorten_value(payload)
        start = end
