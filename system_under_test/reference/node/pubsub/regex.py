r"""Regular expressions that match in linear time, whatever the pattern.

A pattern is compiled for Thompson's algorithm (Thompson, "Regular Expression Search Algorithm",
CACM 1968), which reads the text once and tracks all states at a time; so no pattern takes
exponential time, as it can with backtracking. A pattern must match the whole text.

Supported are characters, `.`, classes such as `[a-z_]` and `[^/]`, groups, `|`, `*`, `+`, `?`, and
`\` to escape a character.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, TypeAlias

MAX_PATTERN = 128
"""Maximum length of a pattern, in characters: it limits the number of states."""

Test: TypeAlias = "Callable[[str], bool] | None"


class _Instruction(NamedTuple):
    """One step of a compiled pattern, as `_consume` or `_jump` makes it."""

    test: Test
    distances: tuple[int, ...]


def _consume(test: Callable[[str], bool]) -> _Instruction:
    """Return an instruction that consumes a character that passes the test, and goes on."""
    return _Instruction(test, distances=())


def _jump(*distances: int) -> _Instruction:
    """Return an instruction that consumes nothing, and continues at each of these distances.

    For example, `_jump(1, 3)` at index 5 continues at both index 6 and index 8.
    """
    return _Instruction(None, distances)


Code: TypeAlias = list[_Instruction]
"""A compiled pattern. A *state* is an index into it, and the index after its end means a match.

For example, `a*` becomes `[_jump(1, 3), _consume(is_a), _jump(-2)]`.
"""

_SPECIAL = frozenset("*+?|()[]\\")


class Pattern:
    """A compiled pattern."""

    def __init__(self, text: str) -> None:
        """Compile a pattern. Raises: ValueError with the reason."""
        if len(text) > MAX_PATTERN:
            raise ValueError(f"a pattern has at most {MAX_PATTERN} characters")
        parser = _Parser(text)
        self._code = parser.parse_alternatives()
        if parser.next:
            raise ValueError(f"unexpected {parser.next!r}")

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches the whole text."""
        states = self._follow_jumps([0])
        for character in text:
            states = self._follow_jumps(
                state + 1
                for state in states
                if state < len(self._code) and _passes(self._code[state].test, character)
            )
        return len(self._code) in states

    def _follow_jumps(self, begin: Iterable[int]) -> set[int]:
        """Return these states and all that they reach without consuming a character."""
        seen: set[int] = set()
        waiting = list(begin)
        while waiting:
            state = waiting.pop()
            if state in seen:
                continue
            seen.add(state)
            if state < len(self._code):
                waiting.extend(state + distance for distance in self._code[state].distances)
        return seen


def _passes(test: Test, character: str) -> bool:
    return test is not None and test(character)


class _Parser:
    """A recursive descent parser; each method compiles the next part of the pattern."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0

    @property
    def next(self) -> str:
        """The next character; empty at the end."""
        return self._text[self._position : self._position + 1]

    def parse_alternatives(self) -> Code:
        code = self._parse_sequence()
        while self.next == "|":
            self._position += 1
            other = self._parse_sequence()
            # Fork to both alternatives. At its end, the first one jumps over the second.
            code = [_jump(1, len(code) + 2), *code, _jump(len(other) + 1), *other]
        return code

    def _parse_sequence(self) -> Code:
        code: Code = []
        while self.next and self.next not in "|)":
            code += self._parse_repetition()
        return code

    def _parse_repetition(self) -> Code:
        code = self._parse_atom()
        while self.next and self.next in "*+?":
            length = len(code)
            if self.next == "*":
                # Enter the atom or skip it, and after it jump back to that choice.
                code = [_jump(1, length + 2), *code, _jump(-length - 1)]
            elif self.next == "+":
                # After the atom, repeat it or go on.
                code = [*code, _jump(-length, 1)]
            else:
                # For "?", enter the atom or skip it.
                code = [_jump(1, length + 1), *code]
            self._position += 1
        return code

    def _parse_atom(self) -> Code:
        character = self._next_character()
        if character == "(":
            code = self.parse_alternatives()
            if self.next != ")":
                raise ValueError("missing ')'")
            self._position += 1
            return code
        if character == "[":
            return [_consume(self._parse_class())]
        if character == ".":
            return [_consume(lambda _: True)]
        if character == "\\":
            character = self._next_character()
        elif character in _SPECIAL:
            raise ValueError(f"nothing to repeat before {character!r}")
        return [_consume(character.__eq__)]

    def _parse_class(self) -> Callable[[str], bool]:
        """Parse a character class after its "[", and return the test for it."""
        is_negated = self.next == "^"
        if is_negated:
            self._position += 1
        ranges: list[tuple[str, str]] = []
        while self.next != "]":
            low = high = self._parse_literal()
            # A "-" makes a range, unless it is the last character of the class.
            if self.next == "-" and self._text[self._position + 1 : self._position + 2] != "]":
                self._position += 1
                high = self._parse_literal()
            ranges.append((low, high))
        self._position += 1
        return lambda character: _is_in(character, ranges) != is_negated

    def _parse_literal(self) -> str:
        character = self._next_character()
        return self._next_character() if character == "\\" else character

    def _next_character(self) -> str:
        if not self.next:
            raise ValueError("unexpected end")
        self._position += 1
        return self._text[self._position - 1]


def _is_in(character: str, ranges: Sequence[tuple[str, str]]) -> bool:
    return any(low <= character <= high for low, high in ranges)
