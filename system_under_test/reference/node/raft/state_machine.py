"""The state machine to which the log is applied: a key-value store, and the clients' sessions.

"Thesis" refers to Ongaro, "Consensus: Bridging Theory and Practice" (2014). An `index` is always
the position of an entry in the Raft log.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from ..canonical import Json, canonical_text, parse
from .command import Command, Outcome, decode_log_command
from .operations import NULL, OPERATIONS, append, poll, write
from .snapshot import State

_MICRO_OPERATIONS = {"append": append, "w": write}
"""The operations of a transaction besides reading."""


class Store:
    """The values by key, both as canonical JSON text.

    So they compare by type and content: 1, 1.0 and true are three values. An unwritten key holds
    null.
    """

    def __init__(self) -> None:
        self._values: dict[str, str] = {}

    def carry_out(self, index: int, command: Mapping[str, Json]) -> Outcome:
        """Execute a command of the log, whose entry has this index."""
        operation = OPERATIONS.get(str(command["f"]))
        if operation is None:  # only a transaction ("txn") has no entry in `OPERATIONS`
            return self._transact(index, command["argument"])
        key = canonical_text(command["key"])
        # An operation returns the key's new value and the client's result, or None if it does not
        # apply, as when a compare-and-set finds another value.
        update = operation(self._values.get(key, NULL), command["argument"], index)
        if update is None:
            return Outcome(index, applied=False)
        self._values[key], result = update
        return Outcome(index, value=result)

    def _transact(self, index: int, transaction: Json) -> Outcome:
        evaluation = self.evaluate_transaction(index, transaction)
        if evaluation is None:
            return Outcome(index, applied=False)
        changed, results = evaluation
        self.put(changed)
        return Outcome(index, value=results)

    def evaluate_transaction(
        self, index: int, transaction: Json
    ) -> tuple[dict[str, str], list[Json]] | None:
        """Return a transaction's changes and its result, without changing the store.

        Its micro-operations [f, key, value] see the effects of those before them. If one of them
        does not apply, return None.
        """
        assert isinstance(transaction, list)
        changed: dict[str, str] = {}
        results: list[Json] = []
        for f, raw_key, argument in transaction:
            key = canonical_text(raw_key)
            old = changed.get(key) or self._values.get(key, NULL)
            if f == "r":
                results.append([f, raw_key, parse(old)])
                continue
            update = _MICRO_OPERATIONS[f](old, argument, index)
            if update is None:
                return None
            changed[key], _ = update
            results.append([f, raw_key, argument])
        return changed, results

    def put(self, changed: Mapping[str, str]) -> None:
        """Apply the changes of a transaction atomically."""
        self._values.update(changed)

    def answer(self, index: int, command: Command) -> Json:
        """Return the result of a read-only command. index: that of the last applied entry."""
        if command.f == "read":
            return self.read(command.key)
        request = decode_log_command(command.text)
        assert request is not None
        if command.f == "poll":
            return poll(self._values.get(command.key, NULL), request["argument"])
        evaluation = self.evaluate_transaction(index, request["argument"])
        if evaluation is None:
            return None
        _, results = evaluation
        return results

    def read(self, key: str) -> Json:
        """Return the value of a key, given as canonical text."""
        return parse(self._values.get(key, NULL))

    def restore(self, content: Iterable[Json]) -> None:
        """Restore the `content` of another store. Raises: ValueError when it is invalid."""
        self._values.clear()
        for pair in content:
            if not isinstance(pair, list) or len(pair) != 2:
                raise ValueError(f"invalid pair of key and value: {str(pair)[:80]}")
            self._values[canonical_text(pair[0])] = canonical_text(pair[1])

    def content(self) -> list[Json]:
        """Return all [key, value] pairs, sorted by the text of the key."""
        return [[parse(key), parse(value)] for key, value in sorted(self._values.items())]


EXPIRED = "session-expired"
OUT_OF_SEQUENCE = "out-of-sequence"


@dataclass(slots=True)
class _Session:
    """The last command of a session."""

    sequence: int
    """The sequence number of that command, 0 before the first."""
    last_used: int
    """The index of the session's last use."""
    outcome: Outcome


class Sessions:
    """Client sessions, so that a command that arrives twice is executed once (thesis 6.3).

    A session is opened by a log entry, and its id is the index of that entry. Its commands carry
    the id and an increasing sequence number; the answer to the last one is kept. The table is part
    of the replicated state: every node expires the same session at the same entry.
    """

    def __init__(self) -> None:
        self._sessions: dict[int, _Session] = {}

    def __len__(self) -> int:
        return len(self._sessions)

    def open(self, index: int, limit: int) -> None:
        """Open a session at an entry, and expire the least recently used ones.

        limit: maximum number of sessions; it is part of the entry, so that all nodes use the same.
        """
        while len(self._sessions) >= max(1, limit):
            oldest = min(
                self._sessions, key=lambda session_id: self._sessions[session_id].last_used
            )
            del self._sessions[oldest]
        self._sessions[index] = _Session(0, index, Outcome(0, applied=False))

    def recall(self, session_id: int, sequence: int, index: int) -> Outcome | None:
        """Return None if a command is new and must be executed; otherwise return its answer.

        A repetition of the session's last command gets the stored outcome. An older command, or one
        whose session has expired, gets an error.

        index: the log index of the command's entry.
        """
        session = self._sessions.get(session_id)
        if session is None:
            return Outcome(index, applied=False, error=EXPIRED)
        session.last_used = index
        if sequence == session.sequence:
            return session.outcome
        if sequence < session.sequence:
            return Outcome(index, applied=False, error=OUT_OF_SEQUENCE)
        return None

    def record(self, session_id: int, sequence: int, outcome: Outcome) -> None:
        """Remember the outcome of a session's latest command."""
        session = self._sessions.get(session_id)
        if session is not None:
            session.sequence = sequence
            session.outcome = outcome

    def content(self) -> list[Json]:
        """Return the sessions as [id, sequence, applied, index, last used, value], sorted by id."""
        rows: list[Json] = []
        for session_id, session in sorted(self._sessions.items()):
            last = session.outcome
            rows.append(
                [
                    session_id,
                    session.sequence,
                    last.applied,
                    last.index,
                    session.last_used,
                    last.value,
                ]
            )
        return rows

    def restore(self, content: Iterable[Json]) -> None:
        """Restore the `content` of another table. Raises: ValueError when it is invalid."""
        self._sessions.clear()
        for row in content:
            match row:
                case [
                    int(session_id),
                    int(sequence),
                    bool(applied),
                    int(index),
                    int(last_used),
                    value,
                ]:
                    self._sessions[session_id] = _Session(
                        sequence, last_used, Outcome(index, applied, value=value)
                    )
                case _:
                    raise ValueError(f"invalid session: {str(row)[:80]}")


class StateMachine:
    """Executes entries in order; equal entries lead to equal states.

    store: an empty store to use in place of the default one.
    recalls: whether a repeated command of a session gets its previous answer (thesis 6.3). The
        planted bug `duplicate-request` turns this off, so that the command is executed again.
    """

    def __init__(self, store: Store | None = None, *, recalls: bool = True) -> None:
        self.store = store or Store()
        self._sessions = Sessions()
        self._recalls = recalls

    def execute(self, index: int, text: str) -> Outcome:
        """Execute the command of a log entry, unless its session has executed it before."""
        command = decode_log_command(text)
        if command is None:  # a no-op or a configuration
            return Outcome(index, applied=False)
        if "key" not in command:  # it opens a session
            limit = command["limit"]
            assert isinstance(limit, int)
            self._sessions.open(index, limit)
            return Outcome(index)

        session = command.get("session")
        if not isinstance(session, list):
            return self.store.carry_out(index, command)

        session_id, sequence = session
        recalled = self._sessions.recall(session_id, sequence, index) if self._recalls else None
        if recalled is not None:
            return recalled
        outcome = self.store.carry_out(index, command)
        self._sessions.record(session_id, sequence, outcome)
        return outcome

    def state(self, members: Sequence[str]) -> State:
        """Return the state for a snapshot. members: the members as of the last applied entry."""
        return State(
            members=tuple(members), sessions=self._sessions.content(), store=self.store.content()
        )

    def restore(self, state: State) -> None:
        self.store.restore(state.store)
        self._sessions.restore(state.sessions)
