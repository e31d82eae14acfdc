r"""Converts between EDN, Clojure's data notation, and the JSON values of a history.

Different EDN values must stay different, or checkers would confuse them. Numbers, strings, booleans
and nil map directly. Lists and vectors both become lists, since Clojure's `=` treats them as equal.
The types that JSON lacks are encoded as follows:

    type                           EDN                   value
    keyword, character             :a  \a                ":a"  "\\a"
    decimal, ratio, infinity       1.50M  2/4  ##Inf     "1.5M"  "1/2"  "##Inf"
    instant, UUID                  #uuid "..."           the same EDN, as a string
    symbol                         a                     "'a"
    set                            #{2 1}                {"#set": [1, 2]}, sorted
    map                            {:a 1, "b" 2, 3 4}    {":a": 1, "b": 2, "3": 4}

A real string may look like one of these encodings. It is then escaped with a leading "~":

    it looks like                  EDN                   value
    a keyword                      ":a"                  "~:a"
    an escaped string              "~:a"                 "~~:a"
    a key that is a number         {"3" 4}               {"~3": 4}
    the key of a set               {"#set" [1 2]}        {"~#set": [1, 2]}

Code that compares the key of a map with a value must first decode the key with `decode_map_key`.

There are two parsers. `_parse_regular` is fast, and gives up at escapes, tags, comments and errors.
`_parse_until` handles everything.
"""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from decimal import Context, Decimal
from fractions import Fraction
from functools import lru_cache
from itertools import pairwise
from typing import Any, Final

import msgspec

from splitbrain.core.value import Value, canonical, from_canonical, quoted, require_value

SET = "#set"
NULL = ":splitbrain/null"
"""The keyword for a value that is known to be null. Some tools take nil to mean "unknown"."""

TUPLE = "jepsen.independent/tuple"

_TOKEN = re.compile(
    r"""(?P<blank> [\s,]+ | ;[^\n]* )
    | (?P<open> \#\{ | [\[({] )
    | (?P<close> [\])}] )
    | (?P<text> "(?:[^"\\]++|\\.)*" )
    | (?P<skip> \#_ | \#?\^ )
    | (?P<symbolic> \#\#(?:-?Inf|NaN)\b )
    | (?P<tag> \#:?[A-Za-z][^\s,;"\\()\[\]{}]* )
    | (?P<char> \\ (?: u[0-9A-Fa-f]{4} | [a-z]{2,} | [^ \t\r\n] ) (?![^\s,;"()\[\]{}]) )
    | (?P<atom> [^\s,;"\\()\[\]{}\#'@^`~] [^\s,;"\\()\[\]{}@^`~]* )
    | (?P<other> . )""",
    re.VERBOSE | re.DOTALL,
)
_CLOSING = {"#{": "}", "[": "]", "(": ")", "{": "}"}
_CLOSING_BRACKETS = frozenset(_CLOSING.values())
_REGULAR = re.compile(
    r"""\#?\{ | [\[(\])}] | "[^"\\]*+"
    | [^\s,;"\\()\[\]{}\#'@^`~] [^\s,;"\\()\[\]{}@^`~]*+
    | [^\s,]""",
    re.VERBOSE,
)
"""The tokens of `_parse_regular`. At syntax that it does not handle, the last alternative matches a
single character, which is one of `_IRREGULAR`."""

_IRREGULAR = frozenset(";\"\\#'@^`~")
CONSTANTS: Mapping[str, Value] = {"nil": None, NULL: None, "true": True, "false": False}
_INTEGER = re.compile(r"([+-]?\d+)N?", re.ASCII)
_FLOAT = re.compile(r"[+-]?\d+(?:\.\d*)?(?:[eE][+-]?\d+)?", re.ASCII)
_RATIO = re.compile(r"[+-]?\d+/\d+", re.ASCII)
_NUMBER_START = re.compile(r"[+-]?\d", re.ASCII)
_CHARACTERS = {
    "newline": "\n",
    "return": "\r",
    "space": " ",
    "tab": "\t",
    "formfeed": "\f",
    "backspace": "\b",
}
_CHARACTER_NAMES = {char: name for name, char in _CHARACTERS.items()}
_MAY_BE_ENCODED_EDN = re.compile(r"~*(?:[:\\'#]|[+-]?\d[\d.eE+-]*(?:M|/\d+)\Z)", re.ASCII)
_TAGGED_TEXT = re.compile(r'#(?:inst|uuid) "(?:[^"\\]++|\\.)*"', re.DOTALL)
_MAY_BE_JSON = re.compile(r"~*[\[{tfn\-0-9]", re.ASCII)
_DIGITS_LIMIT = 4300
"""Python's own default limit for converting a text to an integer."""
_TUPLE_TAGS = (
    TUPLE,
    "independent/tuple",
    "jepsen.independent.Tuple",
    "clojure.lang.MapEntry",
)
"""Tags of a pair of key and value, which Jepsen mostly writes as a bare vector."""

_TEXT_TAGS = ("inst", "uuid")

_END = object()
"""What `_parse_next` returns in place of a value when a collection or the text ends."""

# The parser's argument `closing` says what may come in place of a value. It is a closing bracket
# inside a collection, `_END_OF_TEXT` at the top level, or `_VALUE_REQUIRED` where nothing but a
# value may come, as after a tag.
_END_OF_TEXT: Final = None
_VALUE_REQUIRED = ""

Tokens = Iterator[re.Match[str]]


class UnknownTagError(ValueError):
    """A tagged value that only its writer can interpret. The message is the tag."""


def read_edn(text: str) -> Value:
    """Parse one value; the caller has limited the nesting of brackets.

    Raises: ValueError saying what is wrong, including UnknownTagError.
    """
    forms = _parse_regular(text) or _parse_until(_TOKEN.finditer(text), _END_OF_TEXT)
    if len(forms) != 1:
        raise ValueError(f"expected one value, found {len(forms)}")
    return forms[0]


def find_first_value_end(text: str) -> int:
    """Return the end of the first of several values.

    Raises: ValueError as `read_edn`.
    """
    tokens = _TOKEN.finditer(text)
    _parse_next(tokens, _VALUE_REQUIRED)
    after = next(tokens, None)
    return len(text) if after is None else after.start()


def write_edn(value: Value) -> str:
    """Return the EDN that is read back as the same value."""
    if type(value) is int:  # first, and without a function call: most of a history is integers
        return str(value) if -(2**63) <= value < 2**63 else f"{value}N"
    if value is None:
        return "nil"
    if isinstance(value, str):
        return _write_text(value)
    if isinstance(value, list):
        return f"[{' '.join(map(write_edn, value))}]"
    if isinstance(value, dict):
        return _write_object(value)
    return json.dumps(value)


def escape_string(text: str) -> str:
    """Return the value for an EDN string, escaped with "~" if it looks like another type."""
    return text if _find_encoded_edn(text.lstrip("~")) is None else f"~{text}"


def to_plain_name(value: Value) -> Value:
    """Return the name of a keyword, symbol or string; return other values unchanged."""
    if not isinstance(value, str) or _find_encoded_edn(value.lstrip("~")) is None:
        return value
    return value[1:] if value[0] in "~:'" else value


def decode_map_key(name: str) -> Value:
    """Return the value that a key of a map stands for: 8 for "8", and the string "8" for "~8"."""
    if not _looks_like_json(name.lstrip("~")):
        return name
    return name[1:] if name[0] == "~" else from_canonical(name)


def _parse_regular(text: str) -> list[Value] | None:
    """Parse all values of a text much faster than `_parse_until`, which defines the result.

    Return None if anything is irregular.
    """
    values: list[Value] = []

    # For each open collection: its bracket, and the values so far of the one around it.
    opened: list[tuple[str, list[Value]]] = []
    try:
        for token in _REGULAR.findall(text):
            if token.isdigit() and token.isascii():
                values.append(int(token))
            elif token in _CLOSING:
                opened.append((token, values))
                values = []
            elif token in _CLOSING_BRACKETS:
                opening, outer = opened.pop()
                if _CLOSING[opening] != token:
                    return None
                outer.append(_COLLECTIONS[opening](values))
                values = outer
            elif token in _IRREGULAR:
                return None
            else:
                values.append(
                    escape_string(token[1:-1]) if token[0] == '"' else _cached_atom(token)
                )
    except ValueError, IndexError:
        return None
    return None if opened else values


def _parse_until(tokens: Tokens, closing: str | None) -> list[Value]:
    """Return all values up to a closing bracket, or up to `_END_OF_TEXT`."""
    values: list[Any] = list(iter(lambda: _parse_next(tokens, closing), _END))
    return values


def _parse_next(tokens: Tokens, closing: str | None) -> Any:  # noqa: ANN401 - a value or `_END`
    """Return the next value, or `_END` if `closing` comes first."""
    for match in tokens:
        kind = match.lastgroup
        token = match.group()
        if kind == "skip":  # drop the form after `#_` (discard) or `^` (metadata)
            _parse_next(tokens, _VALUE_REQUIRED)
        elif kind == "open":
            return _COLLECTIONS[token](_parse_until(tokens, _CLOSING[token]))
        elif kind == "tag":
            _require_known(token[1:])
            return _convert_tagged(token[1:], _parse_next(tokens, _VALUE_REQUIRED))
        elif kind in _SCALARS:
            return _SCALARS[kind](token)
        elif kind == "close" and token == closing:
            return _END
        elif kind != "blank":
            raise ValueError(f"unexpected {quoted(token)}")
    if closing is _END_OF_TEXT:
        return _END
    raise ValueError("unexpected end")


def _parse_string(token: str) -> str:
    text: str = json.loads(token, strict=False)
    if "\\u" in token and any("\ud800" <= char <= "\udfff" for char in text):
        raise ValueError("a string holds half of a surrogate pair, which is not a character")
    return escape_string(text)


def _parse_character(token: str) -> str:
    name = token[1:]
    if name[0] == "u" and len(name) == 5:
        name = chr(int(name[1:], 16))
    char = _CHARACTERS.get(name, name)
    if len(char) != 1 or "\ud800" <= char <= "\udfff":
        raise ValueError(f"{quoted(token)} is not a character")
    if char in _CHARACTER_NAMES:
        return f"\\{_CHARACTER_NAMES[char]}"
    return f"\\{char}" if char.isprintable() else f"\\u{ord(char):04x}"


def _parse_atom(token: str) -> Value:
    if token in CONSTANTS:
        return CONSTANTS[token]
    if not _NUMBER_START.match(token):
        if token == ":":
            raise ValueError("a colon is not a keyword")
        return token if token[0] == ":" else f"'{token}"
    if len(token) > _DIGITS_LIMIT:
        raise ValueError(f"a number of more than {_DIGITS_LIMIT} digits")
    if integer := _INTEGER.fullmatch(token):
        return int(integer[1])
    if _FLOAT.fullmatch(token):
        return require_value(float(token))
    if token[-1] == "M" and _FLOAT.fullmatch(token, 0, len(token) - 1):
        return _normalize_decimal(token[:-1])

    # The denominator must not be zero.
    if _RATIO.fullmatch(token) and token.rpartition("/")[2].strip("0"):
        ratio = Fraction(token)
        return ratio.numerator if ratio.denominator == 1 else str(ratio)
    raise ValueError(f"{quoted(token)} is not a number")


_cached_atom = lru_cache(maxsize=1000)(_parse_atom)


def _normalize_decimal(digits: str) -> str:
    """Return a decimal in its shortest form, since 1.5M and 1.50M are equal."""
    try:
        return f"{Decimal(digits).normalize(Context(prec=len(digits)))}M"
    except ArithmeticError as error:
        raise ValueError(f"{quoted(digits)} is out of the range of decimals") from error


def _parse_infinity(token: str) -> Value:
    if token == "##NaN":
        raise ValueError("##NaN is not supported, since it is not equal to itself")
    return token


def _require_known(tag: str) -> None:
    """Raise UnknownTagError for an unknown tag, before its value is parsed."""
    # A tag that begins with a colon is the namespace of a map, as in `#:a{:b 1}`.
    if tag[0] != ":" and tag not in (*_TUPLE_TAGS, *_TEXT_TAGS):
        raise UnknownTagError(tag)


def _convert_tagged(tag: str, value: Value) -> Value:
    if tag in _TUPLE_TAGS:
        if isinstance(value, list) and len(value) == 2:
            return value
        raise ValueError("a tuple of key and value is a vector of two")
    if tag[0] == ":" and isinstance(value, dict):
        return {_in_namespace(name, tag[1:]): item for name, item in value.items()}
    if tag in _TEXT_TAGS and isinstance(value, str):
        return f"#{tag} {json.dumps(value, ensure_ascii=False)}"
    raise UnknownTagError(tag)


def _in_namespace(key: str, namespace: str) -> str:
    """Return a key with the namespace that is written before its map.

    In `#:a{:b 1, :c/d 2, :_/e 3}` the keys are :a/b, :c/d and :e.
    """
    if key[:1] not in (":", "'") or key in (":", "'"):
        return key
    key_namespace, slash, name = key[1:].partition("/")
    if not slash or not key_namespace:
        return f"{key[0]}{namespace}/{key[1:]}"
    return key[0] + name if key_namespace == "_" else key


def _encode_set(items: list[Value]) -> Value:
    texts = sorted(map(canonical, items))
    if len(set(texts)) < len(texts):
        raise ValueError("duplicate element in a set")
    return {SET: sorted(items, key=canonical)}


def _encode_map(items: list[Value]) -> Value:
    if len(items) % 2:
        raise ValueError("a map has a key without a value")
    names = list(map(_encode_key, items[::2]))
    result = dict(zip(names, items[1::2], strict=True))
    if len(result) < len(names):
        ((twice, _),) = Counter(names).most_common(1)
        raise ValueError(f"duplicate key {quoted(twice)}")
    if _looks_like_set(result):
        return {f"~{name}": item for name, item in result.items()}
    return result


def _encode_key(value: Value) -> str:
    if not isinstance(value, str):
        return canonical(value)
    return f"~{value}" if _looks_like_json(value.lstrip("~")) else value


_COLLECTIONS: Mapping[str, Callable[[list[Value]], Value]] = {
    "[": list,
    "(": list,
    "#{": _encode_set,
    "{": _encode_map,
}
_SCALARS: Mapping[str | None, Callable[[str], Value]] = {
    "text": _parse_string,
    "char": _parse_character,
    "atom": _parse_atom,
    "symbolic": _parse_infinity,
}


_SINGLE_TOKEN_KINDS = ("atom", "char", "symbolic")


@lru_cache(maxsize=1000)
def _find_encoded_edn(text: str) -> str | None:
    """Return the EDN of the keyword, symbol or the like that a text encodes, or else None.

    A text is such an encoding only if parsing that EDN gives exactly the text again.
    """
    if not _MAY_BE_ENCODED_EDN.match(text):
        return None
    source = text[1:] if text[0] == "'" else text
    token = _TOKEN.match(source)
    is_single = token is not None and token.lastgroup in _SINGLE_TOKEN_KINDS and token[0] == source
    if not is_single and not _TAGGED_TEXT.fullmatch(source):
        return None
    try:
        return source if read_edn(source) == text else None
    except ValueError:
        return None


def _write_text(text: str) -> str:
    source = _find_encoded_edn(text.lstrip("~"))
    if source is None:
        return json.dumps(text, ensure_ascii=False)
    is_escaped_string = text[0] == "~"
    return json.dumps(text[1:], ensure_ascii=False) if is_escaped_string else source


def _write_object(value: Mapping[str, Value]) -> str:
    if _looks_like_set(value):
        ((name, items),) = value.items()
        if name == SET:
            assert isinstance(items, list)
            return "#{" + " ".join(map(write_edn, items)) + "}"
        value = {name.removeprefix("~"): items}
    entries = [f"{write_edn(decode_map_key(key))} {write_edn(item)}" for key, item in value.items()]
    return "{" + ", ".join(entries) + "}"


def _looks_like_json(text: str) -> bool:
    """Return whether a key could be mistaken for canonical JSON that is not a string."""
    if not _MAY_BE_JSON.match(text):
        return False
    try:
        return canonical(require_value(from_canonical(text))) == text
    except ValueError, msgspec.MsgspecError, RecursionError:
        return False


def _looks_like_set(value: Mapping[str, Value]) -> bool:
    """Return whether an object represents a set, or would without the "~" before its key."""
    if len(value) != 1:
        return False
    ((name, items),) = value.items()
    if name.lstrip("~") != SET or not isinstance(items, list):
        return False
    texts = list(map(canonical, items))
    # `_encode_set` writes sorted items without duplicates, so no other list can be a set.
    return all(left < right for left, right in pairwise(texts))
