"""A client that retries safely: within a session, a command takes effect at most once."""

from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.core.client import Answer, Conversation, Fail, Info, Request, Response, Unreachable
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.conversation import ask_leader, reply_of

ROUNDS = 2
"""How often every node is asked before the client gives up."""

_READS = ("read", "poll")
"""Read-only operations, which may be retried without a session."""

_RETRIABLE = ("not-leader", "stopping", "overloaded", "change-in-progress")
"""Errors of a node that did nothing, after which another node, or a later retry, may succeed."""


@dataclass(slots=True, kw_only=True)
class SessionClient:
    """Talks to one node, to the leader that it names, and to the others when these do not help.

    A command carries the session's id and a sequence number, so the nodes execute it once, however
    often it is sent (Ongaro's thesis, 6.3). Once an attempt has an unknown outcome, only a success
    settles the operation.
    """

    known: Sequence[str]
    """The nodes of the cluster."""
    _node: str = ""
    _session: int | None = None
    _sequence: int = 0

    def open(self, node: str, session: int) -> None:
        """Choose the node to ask first."""
        self._node = node
        self._session = None

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        request: dict[str, Value] = {"f": f, "key": key, "argument": argument}
        if f not in _READS:
            if self._session is None:
                response = yield from self._retry({"f": "open-session"})
                self._start_session(response)
            if self._session is None:
                return Fail("no session could be opened")  # the command was never sent
            self._sequence += 1
            request |= {"session": self._session, "sequence": self._sequence}

        response = yield from self._retry(request)
        if isinstance(response, Answer) and response.body.get("error") == "session-expired":
            self._session = None
        if isinstance(response, _UnknownOutcome):
            return Info(response.reason)
        return reply_of(response)

    def _start_session(self, response: Response | _UnknownOutcome) -> None:
        """Use the session that was opened, if any. Its id is the index of its log entry."""
        index = response.body.get("index") if isinstance(response, Answer) else None
        if isinstance(index, int):
            self._session = index
            self._sequence = 0

    def _retry(
        self, request: Mapping[str, Value]
    ) -> Generator[Request, Response, Response | _UnknownOutcome]:
        """Ask one node after another; return the final answer, or an unknown outcome."""
        unknown: _UnknownOutcome | None = None
        response: Response = Unreachable("there is no node")
        for node in self._iterate_nodes():
            response = yield from ask_leader(node, request, self.known)
            if isinstance(response, Unreachable):
                continue
            if not isinstance(response, Answer):
                unknown = _UnknownOutcome(response.reason)
            elif response.body.get("ok") is True:
                return response
            elif response.body.get("definite") is not True:
                unknown = _UnknownOutcome(str(response.body.get("error")))
            elif response.body.get("error") not in _RETRIABLE:
                break
        return response if unknown is None else unknown

    def _iterate_nodes(self) -> Iterator[str]:
        """Yield all nodes `ROUNDS` times, starting with this client's node."""
        first = self.known.index(self._node) if self._node in self.known else 0
        for number in range(ROUNDS * len(self.known)):
            yield self.known[(first + number) % len(self.known)]


@dataclass(frozen=True, slots=True)
class _UnknownOutcome:
    """An earlier attempt may have taken effect, or may still do so."""

    reason: str
