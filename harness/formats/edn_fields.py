"""Splits a map of EDN into its fields, without parsing them.

Jepsen prints whatever a test puts into an operation. Much of that cannot be parsed, such as the
exception of an operation that crashed:

    {:process 0, ..., :exception {:conn #object[com.example.Connection 0x5a2f "conn"]}}

Only the fields that are read need to be valid.

EDN is Clojure's data notation. A form is the text of one value, with any prefixes. This module only
finds where each form ends. The prefix `#_` discards the next form, and `^` makes it metadata.
"""

import re
from typing import NoReturn

# Below, `++` and `*+` are possessive: they repeat like `+` and `*`, but never backtrack.
_STRING = r'"(?:[^"\\]++|\\.)*+(?:"|\\?\Z)'
"""Matches a string with its escapes. One that is never closed extends to the end of the text."""
_BLANK = re.compile(r"(?:[\s,]++|;[^\n]*+)*+")
"""Matches what separates forms: whitespace, commas, and comments from `;` to the end of a line."""
_PREFIX = re.compile(
    r"\#(?:_|\^|'|="  # one of #_ #^ #' #=
    r"|(?=[\"{(])"  # the # of a regular expression #"a", a set #{1} or a function #(f)
    r"|(?!\#):{0,2}[A-Za-z][^\s,;\"\\()\[\]{}]*+)"  # a tag such as #object, or a namespace #:db
    r"|\^|['`@]|~@?"  # one of ^ ' ` @ ~ ~@
)
"""Matches the prefix of a form: a tag, or a reader macro of Clojure."""

_TWO_FORM_PREFIXES = ("#_", "^", "#^")
"""Prefixes after which the value is the second form: `#_ ignored value`, `^metadata value`."""

_SCALAR = re.compile(rf'{_STRING}|\\.[^\s,;"()\[\]{{}}]*+|[^\s,;"()\[\]{{}}]++', re.DOTALL)
"""Matches a string, a character (written with a backslash), or a word such as 12, nil or :read."""
_BRACKETS = re.compile(rf"{_STRING}|\#<|\\.|;[^\n]*+|[\[({{]|[\])}}]", re.DOTALL)
"""Matches a bracket, or a token whose brackets must not be counted, such as the string "a]"."""
_OBJECT = "#<"
"""Before 1.7 Clojure printed objects as `#<Atom clojure.lang.Atom@1f: {}>`."""

_OBJECT_END = re.compile(r">(?=[\s,\])}]|\Z)")
"""Matches the `>` that closes such an object: one before a blank, a closing bracket or the end."""


def split_map_fields(text: str) -> list[tuple[str, str]]:
    """Return the keys and values of a map as written. text: from `{` to `}`.

    For example, "{:f :cas, :value [1 2]}" gives [(":f", ":cas"), (":value", "[1 2]")].

    Raises: ValueError if a key has no value, or a form has no end.
    """
    forms = []
    position = _skip_blanks(text, 1)
    closing_brace = len(text) - 1
    while position < closing_brace:
        is_discarded = text.startswith("#_", position)
        end = _find_form_end(text, position + 2 if is_discarded else position)
        if not is_discarded:
            forms.append(text[position:end])
        position = _skip_blanks(text, end)
    if len(forms) % 2:
        raise ValueError("a map has a key without a value")
    return list(zip(forms[::2], forms[1::2], strict=True))


def _skip_blanks(text: str, position: int) -> int:
    match = _BLANK.match(text, position)
    return position if match is None else match.end()


def _find_form_end(text: str, position: int) -> int:
    """Return the end of the form that begins here.

    Raises: ValueError when it has no end.
    """
    forms_to_skip = 1
    while forms_to_skip:
        position = _skip_blanks(text, position)
        prefix = _PREFIX.match(text, position)
        if prefix is not None:
            if prefix.group() in _TWO_FORM_PREFIXES:
                forms_to_skip += 1
            position = prefix.end()
        else:
            position = _find_unprefixed_end(text, position)
            forms_to_skip -= 1
    return position


def _find_unprefixed_end(text: str, position: int) -> int:
    if text.startswith(_OBJECT, position):
        return _end_of_object(text, position)
    if text[position : position + 1] in ("[", "(", "{"):
        return _end_of_bracket(text, position)
    scalar = _SCALAR.match(text, position)
    if scalar is None:
        _raise_unexpected_end()
    return scalar.end()


def _end_of_bracket(text: str, position: int) -> int:
    depth = 1
    position = position + 1
    while depth:
        match = _BRACKETS.search(text, position)
        if match is None:
            _raise_unexpected_end()
        token = match.group()
        position = match.end()
        if token == _OBJECT:
            position = _end_of_object(text, position)
        elif token in ("[", "(", "{"):
            depth += 1
        elif token in ("]", ")", "}"):
            depth -= 1
    return position


def _end_of_object(text: str, position: int) -> int:
    match = _OBJECT_END.search(text, position)
    if match is None:
        _raise_unexpected_end()
    return match.end()


def _raise_unexpected_end() -> NoReturn:
    raise ValueError("unexpected end")
