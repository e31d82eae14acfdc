"""Snapshots of the applied state, and their transfer to other nodes in pieces.

See section 7 of the Raft paper by Ongaro and Ousterhout.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field

from ..canonical import Json, canonical_text, parse
from .log import Base


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """The content of a snapshot."""

    members: tuple[str, ...]
    """The members of the cluster as of the last entry that the snapshot covers."""
    sessions: Sequence[Json]
    store: Sequence[Json]


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """The state at an index of the log, as text."""

    base: Base
    """The last entry that the snapshot covers, with the hash of the log up to it."""
    text: str

    @classmethod
    def of(cls, base: Base, state: State) -> Snapshot:
        content: dict[str, Json] = {
            "members": list(state.members),
            "sessions": state.sessions,
            "store": state.store,
        }
        return cls(base=base, text=canonical_text(content))

    def to_json(self) -> Json:
        base = self.base
        return {
            "index": base.index,
            "term": base.term,
            "hash": base.hash.hex(),
            "digest": self.digest,
            "text": self.text,
        }

    @classmethod
    def from_json(cls, value: Json) -> Snapshot:
        """Decode a snapshot. Raises: ValueError when it is damaged or invalid."""
        match value:
            case {
                "index": int(index), "term": int(term), "hash": str(log_hash),
                "digest": str(digest), "text": str(text),
            } if compute_digest(text) == digest:  # fmt: skip
                snapshot = cls(base=Base(index, term, bytes.fromhex(log_hash)), text=text)
                snapshot.state()  # raises if the text is invalid
                return snapshot
        raise ValueError("the snapshot is damaged")

    @property
    def digest(self) -> str:
        """The checksum of the text, which is equal for nodes in the same state."""
        return compute_digest(self.text)

    def state(self) -> State:
        """Decode the text. Raises: ValueError when it is invalid."""
        content = parse(self.text)
        match content:
            case {"members": list(members), "sessions": list(sessions), "store": list(store)}:
                names = tuple(str(member) for member in members)
                return State(members=names, sessions=sessions, store=store)
        raise ValueError("a snapshot holds members, sessions and a store")


def compute_digest(text: str) -> str:
    """Return the checksum of a snapshot's text, 16 hex digits."""
    return hashlib.blake2b(text.encode("ascii"), digest_size=8).hexdigest()


@dataclass(slots=True)
class Transfer:
    """A snapshot that is being sent to a follower, even if the leader has a newer one by now."""

    snapshot: Snapshot
    offset: int = 0
    """Where the next piece starts in the text of the snapshot."""
    piece_sent: bool = False
    """Whether the piece at `offset` has been sent, and its answer is still awaited."""


@dataclass(slots=True)
class IncomingSnapshot:
    """A snapshot that is being received.

    `base`, `digest` and `size` describe the whole snapshot, and the leader repeats them with every
    piece. `offset` is the length of the text that has arrived so far.
    """

    base: Base
    digest: str
    size: int
    pieces: list[str] = field(default_factory=list)
    offset: int = 0

    def matches(self, base: Base, digest: str, size: int) -> bool:
        """Return whether a piece with these fields belongs to this snapshot."""
        return (self.base, self.digest, self.size) == (base, digest, size)

    def take(self, offset: int, piece: str) -> None:
        """Append the expected piece; others are ignored."""
        if offset == self.offset:
            self.pieces.append(piece)
            self.offset += len(piece)

    def assemble(self) -> Snapshot | None:
        """Return the snapshot if it is complete and intact, or else None.

        If its size or checksum is wrong, discard all pieces, so that the transfer starts again.
        """
        if self.offset < self.size:
            return None
        text = "".join(self.pieces)
        if len(text) == self.size and compute_digest(text) == self.digest:
            return Snapshot(base=self.base, text=text)
        self.pieces.clear()
        self.offset = 0
        return None
