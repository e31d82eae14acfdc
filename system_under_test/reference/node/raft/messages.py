"""The messages between Raft nodes. The names of classes and fields are part of the wire format.

"Paper" is the extended Raft paper by Ongaro and Ousterhout. "Thesis" is Ongaro, "Consensus:
Bridging Theory and Practice" (2014).
"""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias

from ..codec import Codec, named_value
from .log import Entry


def _require_ascii(text: str) -> None:
    if not text.isascii():
        raise ValueError("the text is not ASCII")


def _require_hash(text: str) -> None:
    if not re.fullmatch("[0-9a-f]{16}", text):
        raise ValueError(f"{text[:80]!r} is not a hash")


Hash: TypeAlias = Annotated[str, _require_hash]


@named_value
class PreVote:
    """A pre-vote request (thesis 9.6)."""

    term: int
    """The term in which the sender would be a candidate."""
    last_index: int
    last_term: int


@named_value
class PreVoteReply:
    """The answer to a pre-vote request."""

    term: int
    """The current term of the voter."""
    proposed: int
    """The term of the request."""
    granted: bool


@named_value
class Vote:
    """RequestVote (paper, figure 2)."""

    term: int
    last_index: int
    last_term: int
    transfer: bool = False
    """The leader asked for this election, so voters do not ignore it (thesis 4.2.3)."""


@named_value
class VoteReply:
    """The answer to RequestVote."""

    term: int
    granted: bool


@named_value
class Append:
    """AppendEntries (paper, figure 2)."""

    term: int
    previous_index: int
    previous_term: int
    commit: int
    round: int
    """A number that followers repeat in their replies. Once a majority has done so, the leader
    knows that it still leads, and can answer the reads that waited for this round."""
    entries: tuple[Entry, ...]


@named_value
class AppendReply:
    """The answer to AppendEntries.

    round, previous_index: copied from the request.
    """

    term: int
    round: int
    previous_index: int
    matched: int | None
    """The index up to which the log is known to equal the leader's; None: refused."""
    conflict_term: int | None = None
    """The term of the entry at previous_index, None when the log is too short."""
    conflict_index: int = 0
    """The first index of that term, or the one after the end of the log."""


@named_value
class Install:
    """InstallSnapshot (paper, figure 13), one piece at a time.

    index, entry_term, hash: of the last entry that the snapshot covers; hash (16 hex digits) covers
        all entries up to it.
    digest, size: the hash and length of the whole snapshot, which is sent as text.
    piece, offset: the part of that text in this message, and the position at which it begins.
    """

    term: int
    round: int
    index: int
    entry_term: int
    hash: Hash
    digest: Hash
    size: int
    offset: int
    piece: Annotated[str, _require_ascii]


@named_value
class InstallReply:
    """The answer to an `Install` that did not complete the snapshot.

    `index` identifies the snapshot, and `offset` is where the next piece should begin.
    """

    term: int
    round: int
    index: int
    offset: int


@named_value
class TimeoutNow:
    """A request to start an election at once, for a leadership transfer (thesis 3.10)."""

    term: int


Message = (
    PreVote
    | PreVoteReply
    | Vote
    | VoteReply
    | Append
    | AppendReply
    | Install
    | InstallReply
    | TimeoutNow
)
MESSAGES = Codec(Message)
