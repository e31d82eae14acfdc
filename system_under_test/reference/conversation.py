"""What the clients of reference systems share: asking the leader, and converting its answer."""

from collections.abc import Container, Generator, Mapping
from dataclasses import dataclass

from splitbrain.core.client import (
    Answer,
    Conversation,
    Fail,
    Info,
    NoReply,
    Ok,
    Reply,
    Request,
    Response,
    Unreachable,
)
from splitbrain.core.value import Value


def reply_of(response: Response) -> Reply:
    """Convert a response to a reply; only errors that a node calls definite become Fail."""
    if isinstance(response, Unreachable):
        return Fail(response.reason)
    if isinstance(response, NoReply):
        return Info(response.reason)

    body = response.body
    if body.get("ok") is True:
        index = body.get("index")
        node = body.get("node")
        return Ok(
            value=body.get("value"),
            version=index if isinstance(index, int) else None,
            applied=body.get("applied") is not False,
            served_by=node if isinstance(node, str) else None,
        )

    error = str(body.get("error"))
    return Fail(error) if body.get("definite") is True else Info(error)


def ask_leader(
    node: str, request: Mapping[str, Value], known: Container[str]
) -> Generator[Request, Response, Response]:
    """Ask a node, and then the leader that it names; return the last response.

    A node that is not the leader refuses before anything happens, so asking the leader instead
    never repeats an operation that may have taken effect.
    known: the nodes of the cluster. Any other leader is ignored.
    """
    response = yield Request(node, request)
    if isinstance(response, Answer) and response.body.get("error") == "not-leader":
        leader = response.body.get("leader")
        if isinstance(leader, str) and leader in known:
            response = yield Request(leader, request)
    return response


@dataclass(slots=True, kw_only=True)
class LeaderClient:
    """Talks to one node, and to the leader that it names; sessions have no state.

    `served_by` is the node that answered in the end.
    """

    known: Container[str]
    """The nodes of the cluster."""
    _node: str = ""

    def open(self, node: str, session: int) -> None:
        self._node = node

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        request: dict[str, Value] = {"f": f, "key": key, "argument": argument}
        return reply_of((yield from ask_leader(self._node, request, self.known)))
