"""The errors in replies to clients, and those that stop a node."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .canonical import Json

ERRORS: Mapping[str, bool] = {
    "not-leader": True,
    "lost-leadership": False,
    "unknown-operation": True,
    "forbidden": True,
    "bad-request": True,
    "overloaded": True,
    "too-large": True,
    "stopping": True,
    "interrupted": False,
    "session-expired": True,
    "out-of-sequence": True,
    "not-ready": True,
    "change-in-progress": True,
    "unavailable": True,
    "timeout": False,
    "behind": True,
    "superseded": True,
    "weak-quorum": True,
    "dead-letter": True,
    "actor-failed": False,
}
"""Whether an error is definite: the request had no effect and never will.

reference/README.md describes them. An unknown error must be treated as indefinite.
"""


class RequestError(Exception):
    """A request is refused. code: a key of ERRORS; detail: the reason, or empty."""

    def __init__(self, code: str, detail: str = "") -> None:
        super().__init__(f"{code}: {detail}" if detail else code)
        self.code = code
        self.detail = detail


class NodeError(Exception):
    """The node cannot start or continue. Its message is one line for the operator."""


def io_error(what: str, error: OSError) -> NodeError:
    """Return the error for something that the operating system refused."""
    return NodeError(f"{what}: {error.strerror or error}")


class UnknownNameError(NodeError):
    """A configuration has an unknown field or bug. word: "field" or "bug"."""

    def __init__(self, name: str, word: str, known: Collection[str]) -> None:
        super().__init__(f"configuration: there is no {word} {name!r}; there are {sorted(known)}")
        self.word = word
        self.name = name


def refusal(error: RequestError) -> dict[str, Json]:
    """Return the reply for a refused request."""
    body: dict[str, Json] = {"ok": False, "error": error.code, "definite": ERRORS[error.code]}
    if error.detail:
        body["detail"] = error.detail
    return body
