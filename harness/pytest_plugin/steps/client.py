"""The clients with which a test sends operations of its own."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.script import AwaitReply, Remark, Send
from splitbrain.core.value import require_value
from splitbrain.generators.processes import Completion
from splitbrain.pytest_plugin.guards import defer_guards, defer_mistake
from splitbrain.pytest_plugin.steps.connection import UNJUDGED, Connection, find_calling_line
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.outcomes import Ending, LiveCompletion
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps

__tracebackhide__ = True


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class PendingOperation(Handle, TakesSteps):
    """An operation that was sent in the background. It is checked even if nobody waits for it."""

    _connection: Connection
    _id: int
    _operation: str = "operation"
    """The operation in words, such as "read at n1"."""
    _staying_node: str | None = None
    """The only node that may answer, if the client stays there."""
    _noun = "an operation in the background"
    _advice = "it has no outcome yet: call wait()"

    def __repr__(self) -> str:
        return f"<pending {self._operation}>"

    def __bool__(self) -> bool:
        """Return True. In the end that is a mistake or a guard, unless the test also waits."""
        line = find_calling_line()
        text = f"{self._noun} is always true; use what its wait() returns, or ask `is not None`"
        if line.code.startswith("assert "):
            complain = partial(defer_mistake, text, line)
        else:  # `if pending:` may only ask whether there is one
            complain = partial(defer_guards, [f"{line}: {text}"])
        self._connection.missing_waits.setdefault(self._id, complain)
        return True

    # This is hidden from type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> None:
            raise AttributeError(f"{self._noun} has no .{name}; {self._advice}")

    def wait(self) -> Completion:
        """Wait until the operation has ended or timed out, and return its outcome."""
        self._connection.missing_waits[self._id] = None
        value = self._connection.take(AwaitReply(self._id)).value
        completion = msgspec.convert(value["completion"], Completion)
        operation = f"the {self._operation}"
        if self._staying_node and completion.served_by not in (None, self._staying_node):
            message = f"{completion.served_by} answered {operation}: this client cannot stay"
            raise UsageError(message, advice="let its `connect` obey `stays_at_node`")
        ending = Ending(completion, operation, value["only_reads"], self._connection, self._id)
        return LiveCompletion(ending)


class _Operations[R](TakesSteps, ABC):
    """The methods that a client has both in the foreground and in the background.

    `R` is what an operation returns: a `Completion`, or in the background a `PendingOperation`.
    """

    def __init__(
        self, connection: Connection, node: str, session: int, *, stays: bool = False
    ) -> None:
        self._connection = connection
        self._stays = stays
        self.node = node
        self.session = session

    def __repr__(self) -> str:
        return f"<client {self.session} of {self.node}>"

    @abstractmethod
    def call(self, f: str, key: object = None, argument: object = None) -> R:
        """Send any operation of the workload, as in `call("add", "cart", 7)`."""

    def read(self, key: object = None) -> R:
        """Read a key."""
        return self.call("read", key)

    def write(self, key: object, value: object) -> R:
        """Write a value to a key."""
        return self.call("write", key, value)

    def cas(self, key: object, old: object, new: object) -> R:
        """Set a key to `new` if it has the value `old`."""
        return self.call("cas", key, [old, new])


class BackgroundClient(_Operations[PendingOperation]):
    """Sends operations without waiting for their replies."""

    def call(self, f: str, key: object = None, argument: object = None) -> PendingOperation:
        try:
            key = require_value(key)
            argument = require_value(argument)
        except ValueError as error:
            raise UsageError(f"the key and argument of {f} must be JSON: {error}") from None

        step = Send(
            next(self._connection.ids), self.node, self.session, f, key, argument, self._stays
        )
        # `take` hands a step to the run, and waits until the run has carried it out.
        self._connection.take(step)
        if self._connection.has_finished:
            remark = Remark(f"{UNJUDGED}, or only read, and assert on the .result")
            self._connection.pending_remarks[step.id] = remark, find_calling_line()
        staying_node = self.node if self._stays else None
        return PendingOperation(self._connection, step.id, f"{f} at {self.node}", staying_node)


class LiveClient(_Operations[Completion]):
    """A test's client at one node. An operation that fails raises nothing: see its outcome."""

    @property
    def background(self) -> BackgroundClient:
        """This client with methods that return at once. It still sends one operation at a time."""
        return BackgroundClient(self._connection, self.node, self.session, stays=self._stays)

    def call(self, f: str, key: object = None, argument: object = None) -> Completion:
        return self.background.call(f, key, argument).wait()
