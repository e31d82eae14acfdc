"""Reads the events of a file in EDN, the notation of Jepsen's history.edn. Each is a map.

    {:type :ok, :f :cas, :value [1 2], :process 3}    ; `:ok` is a keyword, `[1 2]` a vector
    #jepsen.history.Op{:type :invoke, :f :read}       ; a tag names the type of the next value
    #_{:type :ok}                                     ; `#_` discards the next value

A line that holds exactly one map is parsed directly, by `_parse_one_map_line`. In other lines
the `Splitter` finds maps that span or share lines. The module `edn_value` does the parsing. If it
fails on a map, the fields are parsed one by one, and only those that matter must be valid.

A form is the text of one value. A value is plain if it is an integer, keyword, nil, boolean, string
without escapes, or a flat vector of these. Regular expressions suffice for plain values, which the
fast reader in `edn_table.py` exploits.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import Value, quoted
from splitbrain.formats.edn_fields import split_map_fields
from splitbrain.formats.edn_value import (
    CONSTANTS,
    TUPLE,
    UnknownTagError,
    escape_string,
    read_edn,
    to_plain_name,
)
from splitbrain.formats.event import NEMESIS, Event, build_event, normalize_type_field
from splitbrain.formats.field_names import STANDARD_FIELDS, ReaderState
from splitbrain.formats.lines import DEPTH_LIMIT, lines, raise_malformed, require_shallow
from splitbrain.formats.transactions import normalize_transaction_fields

_REASON_SHOWN = 120
# Matches, without consuming it, the delimiter that must follow a scalar.
_END = r"(?=[\s,}\]]|$)"
# The quantifiers `++` and `*+` are possessive: they never backtrack, which here would only cost
# time.
# The four alternatives: -12 or 12N (a big integer), :keyword, "text", and a constant.
_SCALAR = rf'(?:-?\d++N?+{_END}|:[\w./?!*+<>=-]++{_END}|"[^"\\]*+"|(?:nil|true|false){_END})'
# Scalars in brackets, perhaps tagged as a tuple. Commas count as white space.
_VECTOR = rf"(?:#{TUPLE} )?\[[\s,]*+(?:{_SCALAR}[\s,]*+)*\]"
_PAIR = rf"(:[\w./?!*+<>=-]++)[\s,]++({_SCALAR}|{_VECTOR})"
PLAIN_VALUE_PATTERN = rf"{_SCALAR}|{_VECTOR}"
"""Matches what `parse_plain_value` reads."""

_PLAIN_MAP = re.compile(rf"\{{[\s,]*+(?:{_PAIR}[\s,]*+)*\}}")
_PAIR_REGEX = re.compile(_PAIR)
_SCALAR_REGEX = re.compile(_SCALAR)
_PLAIN_VALUE = re.compile(rf"{_SCALAR}|{_VECTOR}")
# What a `Splitter` stops at: a quote, a comment, an escaped character, or a bracket.
_TOKENS = re.compile(r'"|;|\\.|[\[({]|[\])}]')
_STRING_END = re.compile(r'(?:[^"\\]|\\.)*"', re.DOTALL)
# A tag such as `#jepsen.history.Op`, if a map follows it.
_OPERATION_TAG = re.compile(r"#[\w./-]{0,99}(?:history|core|knossos\.op)[\w./-]{0,99}\s*+(?=\{)")
_ONE_MAP_LINE = re.compile(rf"[\s,]*+(?:{_OPERATION_TAG.pattern})?(\{{[^;]*\}})[\s,]*")
_CLOSING = {"[": "]", "(": ")"}

_NEMESIS_FIELDS = ("process", "type", "f")
"""The fields that `_parse_field_by_field` keeps of an event of the nemesis."""
_ONLY_SHOWN = ("node", "error")
"""Fields that are only displayed: values that cannot be parsed are kept as written."""

_BETWEEN_MAPS = re.compile(
    r"""[\s,\])]++ | (?P<skip> \#_ | \#?\^ ) | (?P<tag> \#[A-Za-z][^\s,;"\\()\[\]{}]*+ ) | \#\Z
    | (?P<form> "(?:[^"\\]++|\\.)*+" | \\.[^\s,;"()\[\]{}]*+ | [^\s,;"\\()\[\]{}\#^]++ )""",
    re.VERBOSE,
)
"""Matches one piece of the text between maps. White space and closing brackets have no group.

    skip   `#_` (discard), or `^` or `#^` (metadata): the next form is no event
    tag    such as `#jepsen.history.Op`
    form   a string, a character or a bare word, which is allowed only after a `skip`
"""


def edn_value(text: str, path: Path, line: int) -> Value:
    """Parse one value."""
    if _PLAIN_VALUE.fullmatch(text):
        with suppress(ValueError):  # an integer of thousands of digits is refused below
            return parse_plain_value(text)
    require_shallow(text, path, line)
    return _parse_any_value(text, path, line)


def _parse_one_map_line(text: str) -> dict[str, Value] | None:
    """Parse a line that holds one map and nothing else; return None if it needs the full parser.

    Most lines are like this, and it is several times as fast as splitting them.
    """
    alone = _ONE_MAP_LINE.fullmatch(text)
    if alone is None:
        return None
    form = alone.group(1)
    if form.count("[") + form.count("{") + form.count("(") > DEPTH_LIMIT:
        return None
    try:
        return _strip_colons(read_edn(form))
    except ValueError, RecursionError:
        return None


def _parse_map(form: str, path: Path, line: int) -> dict[str, Value]:
    """Parse one map. If that fails, parse only the fields of an event."""
    form = _OPERATION_TAG.sub("", form, count=1)
    try:
        value = read_edn(form)
    except ValueError, RecursionError:
        return _parse_field_by_field(form, path, line)
    if not isinstance(value, dict):
        raise_malformed(f"an event is a map, not {quoted(form)}", path, line)
    return _strip_colons(value)


def _parse_field_by_field(form: str, path: Path, line: int) -> dict[str, Value]:
    """Parse each field of a map separately, so that an irrelevant field may be invalid.

    Only the standard fields of an event must be valid, except for `_ONLY_SHOWN`. Any
    other value that cannot be parsed is kept as text.
    """
    try:
        fields = split_map_fields(form)
    except ValueError as error:
        _raise_invalid_edn(str(error), path, line)
    values: dict[str, Value] = {}
    is_nemesis = (":process", f":{NEMESIS}") in fields
    for key, text in fields:
        name = key.removeprefix(":")
        is_keyword = key[0] == ":"
        if not is_keyword or (is_nemesis and name not in _NEMESIS_FIELDS):
            continue
        if name in values and name in STANDARD_FIELDS:
            _raise_invalid_edn(f"duplicate key {key}", path, line)
        try:
            values[name] = edn_value(text, path, line)
        except MalformedHistoryError:
            must_be_valid = name in STANDARD_FIELDS and name not in _ONLY_SHOWN
            if must_be_valid:
                raise
            values[name] = escape_string(text)
    return values


def _strip_colons(value: Value) -> dict[str, Value]:
    assert isinstance(value, dict)
    return {name[1:]: item for name, item in value.items() if name.startswith(":")}


def list_plain_map_keys(form: str) -> list[str] | None:
    """Return the keys of a plain map in order, with their colons; None if it is not plain."""
    if not _PLAIN_MAP.fullmatch(form):
        return None
    return [name for name, _ in _PAIR_REGEX.findall(form)]


def parse_plain_value(text: str) -> Value:
    """Parse a scalar, or a flat vector of scalars, which may be a tuple."""
    if text[0] in "[#":
        return [parse_plain_value(item) for item in _SCALAR_REGEX.findall(text, text.index("["))]
    if text[0] == '"':
        return escape_string(text[1:-1])
    if text in CONSTANTS:
        return CONSTANTS[text]
    return text if text[0] == ":" else int(text.removesuffix("N"))


def _parse_any_value(text: str, path: Path, line: int) -> Value:
    try:
        return read_edn(text)
    except UnknownTagError as error:
        raise_malformed(f"unknown tag #{quoted(str(error))}", path, line)
    except (ValueError, RecursionError) as error:
        _raise_invalid_edn(str(error), path, line)


def _raise_invalid_edn(reason: str, path: Path, line: int) -> NoReturn:
    raise_malformed(f"invalid EDN: {quoted(reason, _REASON_SHOWN)}", path, line)


class Splitter:
    """Splits a file into its outermost maps.

    It is fed line by line, and counts brackets outside strings and comments. The text of the open
    map collects in `_parts` until `_depth` is 0 again. All maps may be inside one vector or list,
    the wrapper, which does not count towards the depth.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._wrapper: str | None = None
        self._wrapper_line = 0
        self._is_wrapper_closed = False
        self._depth = 0
        self._parts: list[str] = []
        self._map_line = 0
        self._in_string = False
        self._tag = ""
        """The tag before the next map, such as `#jepsen.history.Op`."""
        self._forms_to_discard = 0
        """How many of the next forms are no events, because `#_` or `^` came before them."""

    @property
    def is_between_maps(self) -> bool:
        """Whether no map is open."""
        return self._depth == 0 and not self._in_string

    @property
    def is_wrapped(self) -> bool:
        """Whether the maps are inside a vector or a list."""
        return self._wrapper is not None

    def feed(self, line: int, text: str) -> Iterator[tuple[int, dict[str, Value]]]:
        """Yield the maps that end on a line, each with its first line; keys have no colons."""
        if self.is_between_maps and (alone := _parse_one_map_line(text)) is not None:
            yield line, alone
            return

        consumed = 0  # the text before this has been stored in `_parts`, or checked
        position = self._skip_string(text, 0) if self._in_string else 0
        while match := _TOKENS.search(text, position):
            token = match.group()
            position = match.end()
            if token == ";":
                text = text[: match.start()]
                break
            if token == '"':
                position = self._skip_string(text, position)
            elif token in "[({":
                if self._depth == 0:
                    consumed = self._open(token, text, consumed, match.start(), line)
                else:
                    self._depth += 1
                    self._require_shallow(line)
            elif token in "])}" and self._close(token, line):
                self._parts.append(text[consumed:position])
                consumed = position
                form = self._pop_form()
                if self._forms_to_discard:
                    self._forms_to_discard -= 1
                else:
                    yield self._map_line, _parse_map(form, self._path, self._map_line)
        if self._depth > 0:
            self._parts.append(text[consumed:] + "\n")
        else:
            self._check_between_maps(text[consumed:], line)

    def finish(self) -> None:
        """Check that no map, vector or list is left open."""
        if self._depth > 0:
            self._raise_malformed("a map that begins here has no end", self._map_line)
        if self._wrapper is not None and not self._is_wrapper_closed:
            self._raise_malformed(
                "the vector or list that begins here has no end", self._wrapper_line
            )

    def _skip_string(self, text: str, position: int) -> int:
        """Return where a string ends on this line, and record whether it goes on to the next."""
        match = _STRING_END.match(text, position)
        self._in_string = match is None
        return len(text) if match is None else match.end()

    def _open(self, token: str, text: str, consumed: int, bracket_offset: int, line: int) -> int:
        """Open a map, a discarded form or the wrapper. Return where the unconsumed text begins."""
        self._check_between_maps(text[consumed:bracket_offset], line)
        if token == "{" or self._forms_to_discard:
            self._depth = 1
            self._map_line = line
            return bracket_offset
        if self._wrapper is not None:
            self._raise_malformed("an event is a map, not a vector or a list", line)
        self._wrapper = token
        self._wrapper_line = line
        return bracket_offset + 1

    def _close(self, token: str, line: int) -> bool:
        """Close a bracket; return whether that ends an outermost map."""
        if self._depth == 0:
            if self._is_wrapper_closed or token != _CLOSING.get(self._wrapper or ""):
                self._raise_malformed("unmatched closing bracket", line)
            self._is_wrapper_closed = True
            return False
        self._depth -= 1
        return self._depth == 0

    def _pop_form(self) -> str:
        form = self._tag + "".join(self._parts)
        self._parts = []
        self._tag = ""
        return form

    def _check_between_maps(self, text: str, line: int) -> None:
        """Check the text between maps: blanks, brackets, a tag, and discarded forms."""
        position = 0
        while position < len(text):
            match = _BETWEEN_MAPS.match(text, position)
            if match is None or (match["form"] and not self._forms_to_discard):
                self._raise_malformed(
                    f"an event is a map, not {quoted(text[position:].strip())}", line
                )
            position = match.end()
            if match["tag"]:
                self._tag = match["tag"]
            elif match["skip"]:
                self._forms_to_discard += 1
            elif match["form"]:
                self._forms_to_discard -= 1
                self._tag = ""

    def _require_shallow(self, line: int) -> None:
        if self._depth > DEPTH_LIMIT:
            self._raise_malformed(f"values are nested deeper than {DEPTH_LIMIT}", line)

    def _raise_malformed(self, message: str, line: int) -> NoReturn:
        raise MalformedHistoryError(message, path=self._path, line=line)


_NAMES = ("type", "f", "node", "error")
"""The fields that hold names, mostly as keywords."""


def edn_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a file, with None in place of each event of the nemesis.

    The file holds maps one after another, or one vector or list of maps.
    reader_state: collects what the reader notices about the file's fields.
    """
    splitter = Splitter(path)
    for number, text in lines(path):
        for line, fields in splitter.feed(number, text):
            yield build_edn_event(fields, path, line, reader_state)
    splitter.finish()


def parse_one_event_line(text: str, reader_state: ReaderState, path: Path) -> Event | None:
    """Return the event of a line that holds one map and nothing else."""
    splitter = Splitter(path)
    maps = [fields for _, fields in splitter.feed(0, text)]
    splitter.finish()
    if len(maps) != 1 or splitter.is_wrapped:
        raise MalformedHistoryError("the line is not a map", path=path)
    return build_edn_event(maps[0], path, 0, reader_state)


def build_edn_event(
    fields: Mapping[str, Value], path: Path, line: int, reader_state: ReaderState
) -> Event | None:
    """Return the event that a map describes, None for one of the nemesis."""
    if "valid?" in fields and "process" not in fields:
        raise_malformed(
            "these are the results of a Jepsen test: use history.edn in the same directory",
            path,
            line,
        )
    normalized = {
        name: to_plain_name(value) if name in _NAMES else value
        for name, value in normalize_transaction_fields(normalize_type_field(fields)).items()
    }
    if "applied" in normalized:
        normalized["applied"] = normalized["applied"] is not False
    return build_event(normalized, path, line, reader_state, mark=":")
