"""A generator made of ordinary code: each worker runs a coroutine that awaits its operations.

The problem: generators are immutable, so a rate limit may ask one for an operation, drop the
answer, and ask again later. A coroutine cannot be rewound like that.

The method: a coroutine runs until it awaits an operation, and `step` only shows that operation, as
often as it is asked. The coroutine goes on when `update` brings the outcome. There is no thread and
no event loop, so the simulator repeats it exactly. Unlike other generators, this one can be run
only once.
"""

import inspect
import itertools
import random
import sys
import traceback
import types
from collections import abc
from dataclasses import dataclass
from typing import Any

import msgspec

from splitbrain.core.errors import PluginError
from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.names import did_you_mean
from splitbrain.core.operation import Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import require_value
from splitbrain.core.workload import Load
from splitbrain.generators.base import Step
from splitbrain.user_code.tracebacks import definition_location, located_error, source_location
from splitbrain.user_code.unawaited import needs_await, noticing

SHORTEST_SLEEP_NS = 1_000_000
"""Time must pass in a loop that only sleeps, or a simulated run would never end."""
IDLE_NS = 10_000_000
"""The pause of a client whose function has returned without awaiting anything."""

_Request = Invocation | int
"""What a coroutine awaits: an operation, or a sleep, given as its length in nanoseconds."""
_NOT_AWAITED = "client.call and client.sleep need `await`, one at a time"


class _NotAwaitedError(Exception):
    """An `await` is missing; the message has its line."""


@dataclass(frozen=True, slots=True)
class Completion:
    """How an operation ended."""

    outcome: Outcome
    result: Any = None
    """What the client returned in `Ok`; otherwise None."""
    applied: bool = True
    """False if a precondition did not hold, as for a compare-and-set that did not match."""
    error: str | None = None
    """Why it was refused, or why its outcome is unknown. Only the clients of a test get it."""
    served_by: str | None = None
    """The node that answered, if the client says so. Only the clients of a test get it."""

    def __repr__(self) -> str:
        if self.outcome is Outcome.OK:
            text = f"ok, result={self.result!r}" if self.applied else "not applied"
        else:
            text = "outcome unknown" if self.is_unknown else "refused"
        server = f", served by {self.served_by}" if self.served_by else ""
        error = f": {self.error}" if self.error else ""
        return f"<Completion {text}{server}{error}>"

    @property
    def is_ok(self) -> bool:
        """Whether the system has answered it."""
        return self.outcome is Outcome.OK

    @property
    def is_unknown(self) -> bool:
        """Whether it may have taken effect, or still may, as after a timeout."""
        return self.outcome is Outcome.INFO

    def __bool__(self) -> bool:
        """Return whether it certainly took effect."""
        return self.is_ok and self.applied


class Process:
    """One client, as `Workload.process` sees it."""

    number: int
    """From 0, and the same throughout the run."""
    node: str
    """The node that it talks to."""
    rng: random.Random
    """The worker's own random numbers, which the run's seed determines."""
    load: Load
    """The run's load; `load.params` has the values of `--parameter`."""

    def __init__(self, number: int, load: Load) -> None:
        self.number = number
        self.load = load
        self.node = load.nodes[number % len(load.nodes)]
        self.rng = random.Random(Keyed.of(load.seed, "process", number).bits())
        self._unique = itertools.count(load.first_unique + number, load.concurrency)
        self._is_discarded = False
        self._requested_at: tuple[str, int] | None = None
        """The file and line of a request that has not been awaited yet."""

    def call(
        self, f: str, key: object = None, argument: object = None
    ) -> abc.Awaitable[Completion]:
        """Perform an operation, when the rate allows it. key, argument: JSON values."""
        if (functions := self.load.functions) and f not in functions:
            raise ValueError(f"there is no operation {f!r}; {did_you_mean(f, sorted(functions))}")
        return self._request(Invocation(f, require_value(key), require_value(argument)))

    def sleep(self, seconds: float) -> abc.Awaitable[None]:
        """Do nothing for at least this long, while other clients go on."""
        return self._request(max(SHORTEST_SLEEP_NS, int(seconds * 1e9)))

    def unique(self) -> int:
        """Return a positive number that no client has had, also in earlier runs on this data."""
        return next(self._unique)

    def _request(self, request: _Request) -> abc.Awaitable[Any]:
        """Return an awaitable, and note the caller's line in case its `await` is missing."""
        # Python is closing the coroutine, and a `finally` block of the user's makes another
        # request. A closing coroutine must not be suspended, so go on unwinding it.
        if self._is_discarded:
            raise GeneratorExit
        self._require_awaited()

        # Two frames up is the user's code, which has called `call` or `sleep`.
        caller = sys._getframe(2)  # noqa: SLF001 - documented
        self._requested_at = caller.f_code.co_filename, caller.f_lineno
        return self._suspend(request)

    def _require_awaited(self) -> None:
        if self._requested_at is not None:
            raise _NotAwaitedError(f"{_NOT_AWAITED} ({source_location(*self._requested_at)})")

    @types.coroutine
    def _suspend(self, request: _Request) -> abc.Generator[_Request, object, object]:
        self._requested_at = None
        try:
            return (yield request)
        except GeneratorExit:
            self._is_discarded = True
            raise


ProcessFunction = abc.Callable[[Process], abc.Coroutine[Any, Any, None]]


class _Runner:
    """Calls the function of one client again and again, in place of an event loop.

    When the function awaits `client.call` or `client.sleep`, its coroutine yields a request to the
    runner, which keeps it in `awaited`. `resume` sends the outcome as the value of the `await`.
    """

    def __init__(self, function: ProcessFunction, client: Process) -> None:
        self._function = function
        self._client = client
        self._coroutine: abc.Coroutine[Any, Any, None] | None = None
        self.awaited: Invocation | int = 0
        """The coroutine's next operation, or the time until which it sleeps."""

    def resume(self, now_ns: int, completion: Completion | None = None) -> None:
        """Run until the next `await`. Raises: PluginError for a mistake in the function."""
        request = self._run_to_request(completion)
        if not request:  # the function has returned, or was never called
            request = self._call_function()
        if not request:  # the new call has returned without awaiting anything
            request = IDLE_NS
        self.awaited = request if isinstance(request, Invocation) else now_ns + request

    def _call_function(self) -> _Request | None:
        coroutine: object = self._function(self._client)
        if not inspect.iscoroutine(coroutine):
            raise self._mistake("it must be an `async def` without `yield`")
        self._coroutine = coroutine
        return self._run_to_request(None)

    def _run_to_request(self, completion: Completion | None) -> _Request | None:
        """Return what the coroutine awaits next; None if it has returned."""
        try:
            request = self._advance_coroutine(completion)
        except _NotAwaitedError as error:
            raise PluginError(f"{self._name}: {error}", role="workload") from None
        except Exception as error:
            advice = "await only client.call and client.sleep" if _needs_event_loop(error) else None
            message = f"{self._name} raised {located_error(error)}"
            raise PluginError(message, advice=advice, role="workload") from error
        if self._coroutine is None:
            return None
        if not isinstance(request, _Request):
            raise self._mistake("await only client.call and client.sleep")
        return request

    def _advance_coroutine(self, completion: Completion | None) -> object:
        """Run the coroutine to its next `await` or its end. Raises: _NotAwaitedError."""
        if self._coroutine is None:
            return None
        mistakes: list[str] = []
        try:
            request = noticing(mistakes, self._coroutine.send, completion)
        except StopIteration as end:
            request = self._coroutine = None
            self._client._require_awaited()  # noqa: SLF001 - not for users

            # The function may have ended with `return helper()` instead of `return await helper()`.
            if inspect.iscoroutine(end.value):
                end.value.close()
                mistakes.append(f"{needs_await(end.value)} ({definition_location(self._function)})")
        if mistakes:
            raise _NotAwaitedError(mistakes[0])
        return request

    @property
    def _name(self) -> str:
        return getattr(self._function, "__qualname__", "process")

    def _mistake(self, problem: str) -> PluginError:
        at = definition_location(self._function)
        return PluginError(f"{self._name}: {problem} ({at})", role="workload")


def _needs_event_loop(error: Exception) -> bool:
    """Return whether an error comes from asyncio, such as from a lock that has to wait."""
    *_, (innermost_frame, _) = traceback.walk_tb(error.__traceback__)
    was_raised_in_asyncio = str(innermost_frame.f_globals.get("__name__")).startswith("asyncio.")
    return was_raised_in_asyncio or (isinstance(error, RuntimeError) and "event loop" in str(error))


class Processes(msgspec.Struct, frozen=True):
    """The operations that each worker's coroutine awaits."""

    runners: tuple[_Runner, ...]
    busy_workers: frozenset[int] = frozenset()
    """The workers that are running one of its operations."""

    def step(self, context: Context) -> Step:
        runner = self.runners[context.worker]

        # A number means that the client sleeps until then. Once woken, it may sleep again.
        if isinstance(runner.awaited, int) and runner.awaited <= context.time_ns:
            runner.resume(context.time_ns)
        if isinstance(runner.awaited, int):
            # `is_fixed`: no event can end the sleep early.
            return Pending(runner.awaited, is_fixed=True), self
        return runner.awaited, Processes(self.runners, self.busy_workers | {context.worker})

    def update(self, context: Context, event: Event) -> Generator:
        if event.worker not in self.busy_workers:
            return self
        completion = Completion(event.outcome, event.result, event.applied)
        self.runners[event.worker].resume(context.time_ns, completion)
        return Processes(self.runners, self.busy_workers - {event.worker})


def processes(function: ProcessFunction, load: Load) -> Generator:
    """Return an endless generator in which each worker calls this function again and again."""
    clients = (Process(number, load) for number in range(load.concurrency))
    return Processes(tuple(_Runner(function, client) for client in clients))
