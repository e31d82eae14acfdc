"""Cuts the bytes of one connection into messages, and finds their words. No I/O.

The problem: without knowing the protocol, nobody can tell where a message ends.

The method: it ends when the other side speaks, or after a pause. That is only roughly right, so a
message is never recognised as a whole. A pattern asks for some words, and is tried again on each
new piece of a message. So it matters little how the bytes were split or joined on their way.

A request may be several, none of which waits for a reply. So its *writes* are kept too: the pieces
up to each one that the sender has marked as the last for now.

`core/tcp_messages.py` has the terms. The controller uses the same functions to name the points.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

PAUSE_NS = 200_000_000
"""After this pause a side begins another message. Delayed acknowledgements cause shorter ones."""
READ_BYTES = 4096
"""Only the beginning of a message is read."""
MOST_WRITES = 64
"""Further writes of a request count as the rest of the last one."""
ABSENT = "no-"
DIGEST = "sha_"
"""Begins the word to which a digest is shortened, such as that of a script."""
_MOST_HANDLES = 1000
_WORD = re.compile(r"\w+", re.ASCII)
_LENGTH = re.compile(rb"(?<=[^\0]\0\0[\0-\x0f])[!-~]")
"""The last byte of a number of 32 bits may look like a character, and join the next word."""
_TAG = re.compile(rb"(?<=[a-z\d])[A-Z](?=\0\0)")
"""A letter that begins a frame, before its length, would likewise join the last word."""
_DIGEST = re.compile(r"\b([\da-f]{8})(?:[\da-f]{32}|[\da-f]{56})\b")
_STATUS = re.compile(r"^([A-Z]{3,})/[\d.]+ (\d{3})\b")
"""Numbers are rarely the same in two runs, but a status is: "HTTP/1.1 204" becomes one word."""
_UNREADABLE = re.compile(rb"[^!-~]+")
_HANDLE = re.compile(rb"(?<!\w)(\w+)\0\s*([-(/A-Za-z]{2}[ -~\s]*)")
"""A name and a text after it, as when a statement is prepared."""
_TLS_RECORD = re.compile(rb"[\x14-\x17]\x03[\x01-\x04][\x00-\x48]")


def list_words(text: str) -> list[str]:
    """Return the words of a text in their order, each once."""
    return list(dict.fromkeys(_WORD.findall(text)))


def has_words(wanted: Iterable[str], words: Collection[str]) -> bool:
    """Return whether a message has some words, and lacks those that begin with `ABSENT`."""
    return all((word.removeprefix(ABSENT) in words) != word.startswith(ABSENT) for word in wanted)


@dataclass(eq=False)
class Turn:
    """A message, which grows as its pieces come. Up to `write`, it is like a `Message`."""

    is_reply: bool
    at_ns: int
    request: str
    after: str
    is_encrypted: bool
    text: str = ""
    size: int = 0
    write: int = 0
    writes: list[Turn] = field(default_factory=list)
    """Those of a request."""
    beginning: bytes = b""
    counted_by: set[str] = field(default_factory=set)
    """The faults whose pattern it has matched so far."""


class Conversation:
    """The messages of one connection. turn: the latest."""

    def __init__(self) -> None:
        self.turn: Turn | None = None
        self._has_write_ended = True
        self._last_piece_ns = 0
        self._texts_by_handle: dict[bytes, bytes] = {}

    def add(self, piece: bytes, now_ns: int, *, is_reply: bool, ends_write: bool) -> Turn:
        """Add the next bytes of one side, and return the message that they are part of."""
        turn = self.turn
        if turn is None or turn.is_reply != is_reply or now_ns - self._last_piece_ns > PAUSE_NS:
            turn = self.turn = self._begin_turn(piece, now_ns, is_reply=is_reply)
            self._has_write_ended = True
        self._extend(turn, piece)
        if not is_reply:
            if self._has_write_ended and len(turn.writes) < MOST_WRITES:
                number = len(turn.writes) + 1
                turn.writes.append(
                    Turn(is_reply, now_ns, "", turn.after, turn.is_encrypted, write=number)
                )
            if len(turn.writes) > 1:
                self._extend(turn.writes[-1], piece)
            else:  # reading is slow
                turn.writes[0].text, turn.writes[0].size = turn.text, turn.size
        self._last_piece_ns, self._has_write_ended = now_ns, ends_write
        return turn

    def _extend(self, turn: Turn, piece: bytes) -> None:
        turn.size += len(piece)
        if len(turn.beginning) < READ_BYTES and not turn.is_encrypted:
            turn.beginning += piece[: READ_BYTES - len(turn.beginning)]
            turn.text = self._read(turn.beginning, is_reply=turn.is_reply)

    def _begin_turn(self, piece: bytes, now_ns: int, *, is_reply: bool) -> Turn:
        last = self.turn or Turn(True, now_ns, "", "", False)
        last_request = last.request if last.is_reply else last.text
        is_encrypted = last.is_encrypted or bool(_TLS_RECORD.match(piece))
        if is_encrypted:  # what came before TLS began must not name all later messages
            return Turn(is_reply, now_ns, "", "", is_encrypted)
        if is_reply:
            return Turn(is_reply, now_ns, last_request, last.after, is_encrypted)
        return Turn(is_reply, now_ns, "", last_request, is_encrypted)

    def _read(self, data: bytes, *, is_reply: bool) -> str:
        """Return the readable characters, with each known handle replaced by its text."""
        data = _TAG.sub(b" ", _LENGTH.sub(b" ", data))
        if not is_reply:
            data = _HANDLE.sub(self._learn_handle, data)
            if self._texts_by_handle:
                data = self._replace_handles(data)
        text = _UNREADABLE.sub(b" ", data).decode("ascii").strip()[:READ_BYTES]
        return _DIGEST.sub(rf"{DIGEST}\1", _STATUS.sub(r"\1_\2", text))

    def _learn_handle(self, found: re.Match[bytes]) -> bytes:
        """Remember a handle, and return its text. Pairs of a setting and its value stay whole."""
        handle, text = found.groups()
        is_numbered = re.search(rb"\d|^__", handle)
        if not is_numbered or len(self._texts_by_handle) >= _MOST_HANDLES:
            return found.group()
        self._texts_by_handle[handle] = text
        return text

    def _replace_handles(self, data: bytes) -> bytes:
        # A handle may follow a letter that says what it stands for.
        def replace(found: re.Match[bytes]) -> bytes:
            word = found.group()
            return self._texts_by_handle.get(word) or self._texts_by_handle.get(word[1:]) or word

        return re.sub(rb"(?<!\w)\w+(?=\0)", replace, data)
