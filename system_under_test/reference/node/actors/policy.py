"""The decisions that planted bugs override; see bugs.py. All other code is shared.

Each attribute has the correct value, and its docstring says what True means. An *ask* is a message
that expects an answer. A *watch* notifies an actor when another one has stopped. Some methods
ignore arguments that only a bug needs.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, MutableSequence, Sized
from enum import StrEnum

from .actor import Actor
from .config import Options
from .kinds import KINDS
from .messages import Envelope, Name


class Directive(StrEnum):
    """The supervisor's decision about a failed actor, set by the failure; the default is a restart.

    RESUME: it continues with its current state.
    RESTART: a new instance takes over its mailbox.
    ESCALATE: its parent has failed; a top-level actor is restarted.
    """

    RESUME = "resume"
    RESTART = "restart"
    STOP = "stop"
    ESCALATE = "escalate"


class Policy:
    """The correct decisions."""

    kinds: Mapping[str, type[Actor]] = KINDS
    """The class that implements each kind of actor."""
    asks_time_out = True
    """An ask without an answer times out."""
    resend_ns: int | None = None
    """When to resend an ask. None: never, since it may have been handled."""
    children_first = True
    """An actor's children are stopped before it."""
    finishes_mailbox = False
    """A stopped actor still handles the messages in its mailbox."""
    replaces_living = False
    """A new child replaces a live one of the same name."""
    forgets_watch = True
    """A watch ends with its notice."""

    def __init__(self, options: Options) -> None:
        self.options = options

    # -- messages

    def is_new(self, message: Name, last: Name | None) -> bool:
        """Return whether a message is not a duplicate, and not older than the last one.

        message, last: the ids of this message, and of the last one that was accepted from the same
        node. An id is (node, how often it had started, counter), so each node's ids increase.
        """
        return last is None or message > last

    def enqueue(self, mailbox: MutableSequence[Envelope], envelope: Envelope) -> None:
        mailbox.append(envelope)

    def has_room(self, waiting: int) -> bool:
        """Return whether a mailbox with this many waiting messages can take another."""
        return waiting < self.options.mailbox

    def may_begin(self, in_progress: Sized) -> bool:
        """Return whether an actor with these messages in progress may handle the next."""
        return not in_progress

    # -- asks

    def ask_number(self, number: int, taken: Container[int]) -> int:
        """Return the number of a new ask, by which its answer is matched to it.

        number: one that was never used before.
        taken: the numbers of the open asks, for the bug that reuses those of earlier ones.
        """
        return number

    # -- supervision

    def directive(self, failure: str, restarts: MutableSequence[int], now_ns: int) -> Directive:
        """Decide what happens to a failed actor.

        An actor that would be restarted too often within `restart_within_ns` is stopped instead.

        failure: the name of a directive, or any other text for a restart.
        restarts: the times of the actor's recent restarts; this method updates the list.
        """
        directive = Directive(failure) if failure in list(Directive) else Directive.RESTART
        if directive is Directive.RESTART:
            since_ns = now_ns - self.options.restart_within_ns
            restarts[:] = [*(at_ns for at_ns in restarts if at_ns > since_ns), now_ns]
            if len(restarts) > self.options.restart_limit:
                return Directive.STOP
        return directive

    # -- watching

    def presumes_dead(self, silent: int) -> bool:
        """Return whether an actor counts as stopped after so many queries without an answer."""
        return False

    # -- persistence

    def persists(self, kind: str) -> bool:
        """Return whether actors of a kind store their state, so that it survives a crash."""
        return kind in self.options.persisted
