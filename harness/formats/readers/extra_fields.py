"""Removes the fields that are not read from a block of JSON lines.

The fast readers need lines that look alike, and one field such as `trace_id` makes each line
different. So the block is decoded and written again without such fields. That must not hide an
error, so a block that may be invalid is left to the exact reader, which parses one line at a time.

Lines are decoded into records, whose type is made at run time, with one attribute for each field
name seen so far. A field is removed by setting its attribute to `UNSET`, which the encoder omits.
"""

from collections.abc import Sequence
from operator import attrgetter
from pathlib import Path
from typing import Any

import msgspec
import numpy as np

from splitbrain.formats.field_names import (
    F_NAMES,
    KEY_NAMES,
    PROCESS_NAMES,
    RESULT_NAMES,
    STANDARD_FIELDS,
    TIME_UNITS,
    ReaderState,
)
from splitbrain.formats.line_kinds import ExactLineReader
from splitbrain.formats.lines import DEPTH_LIMIT, find_line_parts, require_shallow

_MOST_NAMES = 200
"""Each decoded line has room for all names, so their number is limited."""
_PART_BYTES = 32 * 1024
"""Records are visited several times, which is faster while they fit into the processor's cache."""

_STANDS_FOR = {
    **dict.fromkeys(KEY_NAMES, "key"),
    **dict.fromkeys(PROCESS_NAMES, "process"),
    **dict.fromkeys(F_NAMES, "f"),
    **dict.fromkeys(TIME_UNITS, "time"),
}
"""The usual name for each alias. An alias is read only if an event lacks the usual field."""

_ALL_BUT_OPENING_BRACKETS_AND_NEWLINE = bytes(set(range(256)) - set(b"[{\n"))
_encode_lines = msgspec.json.Encoder().encode_lines
_decode_fields = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class ExtraFields:
    """Removes fields from the blocks of one file. read: the exact reader of a line."""

    def __init__(self, path: Path, read: ExactLineReader, reader_state: ReaderState) -> None:
        self._path = path
        self._read = read
        self._reader_state = reader_state
        self._reported_names: set[str] = set()
        self._make_decoder(sorted(STANDARD_FIELDS))

    def remove(self, block: bytes) -> bytes | None:
        """Return a block without extra fields; None if it is unchanged, or may be invalid."""
        parts = []
        for place in find_line_parts(block, _PART_BYTES):
            reduced_part = self._remove_from_part(block[place])
            if reduced_part is None:
                return None
            parts.append(reduced_part)
        reduced = b"".join(parts)
        return None if reduced == block else reduced

    def _remove_from_part(self, part: bytes) -> bytes | None:
        """Return some lines without their extra fields; None if they may be invalid."""
        lines = list(filter(bytes.strip, part.split(b"\n")))
        try:
            records = self._decode(lines)
            extra_names = [name for name in self._attributes if self._is_extra(name, records)]
            if not extra_names:
                # Drop blank lines, as in the other parts, since the fast readers refuse them.
                return b"".join(line + b"\n" for line in lines)
            if _has_duplicate_fields(part, records):
                return None
        except msgspec.MsgspecError, ValueError, RecursionError:
            return None

        if _may_be_too_deep(part):
            for line in lines:
                require_shallow(line.decode(), self._path, 0)

        unset = msgspec.UNSET
        for name in extra_names:
            if name not in self._reported_names:
                self._report_ignored(name, records, lines)
            attribute = self._attributes[name]
            for record in records:
                setattr(record, attribute, unset)
        return _encode_lines(records)

    def _make_decoder(self, names: Sequence[str]) -> None:
        """Make a decoder for lines with these fields, which is faster than one of dictionaries."""
        attributes = {name: f"field_{number}" for number, name in enumerate(names)}
        record_type = msgspec.defstruct(
            "Record",
            [(attribute, Any, msgspec.UNSET) for attribute in attributes.values()],
            rename={attribute: name for name, attribute in attributes.items()},
            forbid_unknown_fields=True,
            gc=False,
        )
        self._decode_line = msgspec.json.Decoder(record_type).decode
        self._attributes = attributes

    def _decode(self, lines: Sequence[bytes]) -> list[msgspec.Struct]:
        """Decode lines, and learn the names of their fields if some are new."""
        try:
            return list(map(self._decode_line, lines))
        except msgspec.ValidationError:
            fields: dict[str, object] = {}
            for line in lines:
                fields |= _decode_fields(line)
            fields |= self._attributes
            if len(fields) > _MOST_NAMES:
                raise

        self._make_decoder(list(fields))
        return list(map(self._decode_line, lines))

    def _is_extra(self, name: str, records: Sequence[msgspec.Struct]) -> bool:
        """Return whether the readers would ignore a field in all of these lines.

        An alias is ignored if every line also has the field that it stands for. The standard fields
        of an event and other names for its result (`RESULT_NAMES`) are always kept.
        """
        if name in _STANDS_FOR:
            usual_field = attrgetter(self._attributes[_STANDS_FOR[name]])
            return msgspec.UNSET not in map(usual_field, records)
        return name not in STANDARD_FIELDS and name not in RESULT_NAMES

    def _report_ignored(
        self, name: str, records: Sequence[msgspec.Struct], lines: Sequence[bytes]
    ) -> None:
        """Have the exact reader add a field to `reader_state`, by reading one line that has it.

        Lines of the nemesis, for which it returns None, do not count.
        """
        values = map(attrgetter(self._attributes[name]), records)
        for value, line in zip(values, lines, strict=True):
            if (
                value is not msgspec.UNSET
                and self._read(line.decode(), self._reader_state) is not None
            ):
                self._reported_names.add(name)
                return


def _has_duplicate_fields(block: bytes, records: Sequence[msgspec.Struct]) -> bool:
    """Return whether a line has the same field twice.

    Decoding keeps only one of the two, so the records have fewer quotation marks than the block
    when they are encoded again.
    """
    return _count_quotes(_encode_lines(records)) != _count_quotes(block)


def _count_quotes(text: bytes) -> int:
    count = int(np.count_nonzero(np.frombuffer(text, np.uint8) == ord('"')))
    if b"\\" in text:
        # This escape also stands for a quotation mark, and the encoder writes it as \".
        count += text.count(b"\\u0022")
    return count


def _may_be_too_deep(block: bytes) -> bool:
    """Return whether a line opens more brackets than may be nested."""
    brackets = block.translate(None, _ALL_BUT_OPENING_BRACKETS_AND_NEWLINE).replace(b"{", b"[")
    return b"[" * (DEPTH_LIMIT + 1) in brackets
