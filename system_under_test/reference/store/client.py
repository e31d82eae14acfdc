"""A client of the reference store: its session keeps causal context, and moves between nodes.

Each successful answer has a *context*, which says what the session has seen. The client sends it
back unchanged with its next request, so that any node knows which writes that request follows.
Writes that did not see each other may both be kept, as *siblings*.

The client does no I/O. Each operation is a `Conversation`: a generator that yields requests, is
sent their responses, and returns the outcome.
"""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from splitbrain.core.client import Answer, Conversation, Fail, Ok, Reply, Request, Response
from splitbrain.core.value import Value, canonical
from splitbrain.system_under_test.reference.conversation import reply_of
from splitbrain.system_under_test.reference.node.store.config import Conflict, Level


class Sessions(StrEnum):
    """Whether a session stays at its node, or sends each operation to the next one."""

    STAY = "stay"
    MOVE = "move"


def choose_level(key: Value, default: Level) -> Level:
    """Return the consistency level of a key, which its prefix may set.

    For example, "causal/x" names its level. "lww/x" names a way to resolve conflicts, which implies
    EVENTUAL. A key without such a prefix gets the default.
    """
    if not isinstance(key, str) or "/" not in key:
        return default

    prefix, _, _ = key.partition("/")
    if prefix in list(Level):
        return Level(prefix)
    if prefix in list(Conflict):
        return Level.EVENTUAL  # the only level with a choice of how conflicts are resolved
    return default


@dataclass(slots=True, kw_only=True)
class StoreClient:
    """Talks to the nodes on behalf of one session.

    `add` and `remove` do what an application does with a shopping cart: read it, change the union
    of all siblings, and write that back with the context of the read.
    """

    nodes: Sequence[str]
    level: Level
    sessions: Sessions
    _next_node: int = 0
    _session: int | None = None
    _contexts: dict[str, Value] = field(default_factory=dict)
    """What the session has seen, as the nodes last reported it, by `_context_scope`."""

    def open(self, node: str, session: int) -> None:
        """Choose the first node; a new session has seen nothing."""
        self._next_node = self.nodes.index(node)
        if session != self._session:
            self._session = session
            self._contexts.clear()

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        """Perform one operation, with all of its requests at the same node."""
        node = self.nodes[self._next_node % len(self.nodes)]
        if self.sessions is Sessions.MOVE:
            self._next_node += 1
        if f in ("add", "remove"):
            return (yield from self._change_cart(node, f, key, argument))
        response = yield from self._ask(node, f, key, argument)
        return self._make_reply(response, key)

    def _change_cart(self, node: str, f: str, key: Value, item: Value) -> Conversation:
        response = yield from self._ask(node, "read", key, None)
        read = self._make_reply(response, key)
        if not isinstance(read, Ok):
            # Whatever happened to the read, nothing was changed.
            return Fail(read.error)

        cart = {canonical(value): value for value in _cart_items(read.value)}
        if f == "add":
            cart[canonical(item)] = item
        else:
            cart.pop(canonical(item), None)
        items = [cart[text] for text in sorted(cart)]

        response = yield from self._ask(node, "write", key, items)
        return self._make_reply(response, key)

    def _ask(
        self, node: str, f: str, key: Value, argument: Value
    ) -> Generator[Request, Response, Response]:
        """Send a request with the session's context, and keep the context of the answer."""
        level = choose_level(key, self.level)
        scope = self._context_scope(key)
        request: dict[str, Value] = {"f": f, "level": str(level), "key": key}
        if f == "write":
            request["argument"] = argument
        request["context"] = self._contexts.get(scope)

        response = yield Request(node, request)
        if isinstance(response, Answer) and response.body.get("ok") is True:
            self._contexts[scope] = response.body.get("context")
        return response

    def _context_scope(self, key: Value) -> str:
        """Return the name under which `_contexts` stores the context for a key.

        At CAUSAL and SEQUENTIAL, all keys of the level share one context. At the other levels, each
        key has its own.
        """
        level = choose_level(key, self.level)
        covers_all_keys = level in (Level.CAUSAL, Level.SEQUENTIAL)
        return str(level) if covers_all_keys else f"{level} {canonical(key)}"

    def _make_reply(self, response: Response, key: Value) -> Reply:
        """Convert a response to an outcome, and add the session's context to a success."""
        reply = reply_of(response)
        if isinstance(reply, Ok) and isinstance(response, Answer):
            context = self._contexts.get(self._context_scope(key))
            return Ok(
                value=reply.value, version=reply.version, context=context, served_by=reply.served_by
            )
        return reply


def _cart_items(value: Value) -> Sequence[Value]:
    """Return the items of a cart. After concurrent writes, it has one list for each sibling.

    For example, [1, 2] stays as it is, and the siblings [[1, 2], [1, 3]] give [1, 2, 1, 3].
    """
    if not isinstance(value, list):
        return []
    if value and all(isinstance(item, list) for item in value):
        return [item for sibling in value for item in sibling]
    return value
