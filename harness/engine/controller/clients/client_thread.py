"""Client threads: each calls the client of one process of a run, and contains its exceptions.

*Process* has its meaning in histories here: one client's sequence of operations. After an unknown
outcome the worker continues as a new process, and so gets a new thread and a new client. The old
thread may be stuck in its call for ever.

Two kinds of client are *kept* instead: the old thread sets it aside, and the new thread opens it
again rather than create one.

- A client with `keep_after_timeout` is kept after an unknown outcome that it has reported itself.
- A client with `keep_connection` is *lasting*: it is its worker's only one for the whole run, also
  if the run asks for new clients. While an old thread is stuck in it, later operations wait for it
  and fail, since a new client would hide that the library hangs.
"""

import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from queue import Empty, SimpleQueue
from types import CoroutineType
from typing import Protocol

from splitbrain.core.client import (
    Client,
    ClientFactory,
    Directable,
    Directions,
    Fail,
    Info,
    Ok,
    Reply,
    Sink,
    Streaming,
)
from splitbrain.core.errors import HarnessError
from splitbrain.core.journal import Complete, Note, Observe, encode
from splitbrain.core.plugin import implements
from splitbrain.core.redirects import FORMS_LIMIT, error_form, redirect_note
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.translation import Translation, with_numbers
from splitbrain.engine.controller.clients.awaited_client import make_blocking
from splitbrain.engine.controller.clients.completion import (
    describe_bad_reply,
    describe_exception,
    encode_completion,
    encode_push,
)
from splitbrain.engine.controller.clients.wake_up import WakeUp
from splitbrain.user_code import abandoned_tasks, client_exceptions
from splitbrain.user_code.client_exceptions import ClientExceptions, keep_traceback
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.tracebacks import BAD_REPLY
from splitbrain.user_code.unawaited import needs_await, noticing

CLOSE_LIMIT_S = 5.0
_STILL_STUCK = "the client has not returned from an earlier operation"
_LISTENER_IS_REPLACED = (
    "a client with `listen` is replaced after an unknown outcome and in the final phase, despite "
    "`keep_connection`"
)

Task = tuple[int, str, Value, Value, list[int] | None, int, float, int]
"""An operation for a client thread. It is a plain tuple for speed, and holds: the index of its
Invoke record, its function, key and argument, the sizes of the texts that replace its values, the
time when it is given up, a timeout that overrides the usual one or 0, and a test's `Directions`."""

Alarm = tuple[float, Callable[[], None]]
"""A delay in seconds, and a function that the client's thread calls after it if it is still
idle."""

_now = time.monotonic_ns


class ClientEvents(Protocol):
    """Receives what the clients of several threads do."""

    exceptions: ClientExceptions

    def on_open(self, index: int, is_open: bool) -> None:
        """A client was opened, or could not be, for the operation with this index."""

    def on_completion(self, record: Complete, frame: bytes) -> Alarm | None:
        """An operation has completed. frame: the record's bytes."""

    def on_push(self, record: Observe | Note, frame: bytes) -> None:
        """A client received a push, or there is a note about it."""


class ClientThread(threading.Thread):
    """Performs the operations of one process; an unknown outcome ends it."""

    def __init__(
        self,
        process: int,
        node: str,
        factory: ClientFactory,
        timeout_s: float,
        results: ClientEvents,
        *,
        texts: Translation | None,
    ) -> None:
        super().__init__(name=f"process-{process}", daemon=True)
        self.process = process
        self._tasks: SimpleQueue[Task | None] = SimpleQueue()
        self._wake_up = WakeUp()
        self._awaits_alarm = False
        self._node = node
        self._factory = factory
        self._timeout_s = timeout_s
        self._events = results
        self._noted_redirects = set[str]()
        self._translation = texts
        self._client: Client | None = None
        self._kept_client: SimpleQueue[Client] = SimpleQueue()
        """Holds at most one kept client. It is a queue so that only one thread can take it."""
        self._has_lasting_client = False
        self._has_heir = False
        """Whether a later thread shares `_kept_client`, and waits there for the lasting client."""

    def inherit_client(self, earlier: ClientThread, *, is_renewal: bool) -> None:
        """Take over the client of the worker's previous process, if that is to be kept.

        is_renewal: whether the run has asked for new clients.
        """
        if earlier._has_lasting_client:
            self._has_lasting_client = earlier._has_heir = True
            self._kept_client = earlier._kept_client
        elif not is_renewal:
            with suppress(Empty):
                self._kept_client.put(earlier._kept_client.get_nowait())

    def enqueue(self, task: Task | None) -> None:
        """Add an operation; None ends the thread."""
        self._tasks.put(task)
        if self._awaits_alarm:
            self._wake_up.set()

    def run(self) -> None:
        """Perform tasks until there is a None among them or an outcome is unknown; then close."""
        # These context variables route the warnings and exceptions of this thread's client to the
        # run.
        abandoned_tasks.WARN.set(self._warn)
        client_exceptions.CURRENT.set(self._events.exceptions)
        report_completion = self._events.on_completion
        next_task = self._tasks.get
        timeout_s = self._timeout_s

        while (task := next_task()) is not None:
            index, f, key, argument, sizes, deadline_ns, timeout_override_s, directions = task
            if self._translation is not None:
                argument = self._translation.argument(f, key, argument, sizes)
            client = self._client or self._open(index, deadline_ns)
            if isinstance(client, Fail):
                reply: Reply = client
            else:
                if directions:
                    _pass_directions(client, Directions(directions))
                reply = call_client(client, f, key, argument, timeout_override_s or timeout_s)

            record, frame = encode_completion(
                index, reply, _now(), self._translation, (f, key), client=self._client
            )
            if isinstance(reply, Fail) and reply.is_redirect:
                self._note_redirect(error_form(record.error or ""))

            if record.outcome != "info":
                alarm = report_completion(record, frame)
                if alarm is not None:
                    self._await_alarm(*alarm)
            elif self._keep_client():
                # The outcome is unknown, so the process is over. But leaving the loop would close
                # the kept client. So wait for the None task, which comes only after the worker's
                # next thread has had the chance to take the client.
                report_completion(record, frame)
            else:
                report_completion(record, frame)
                break

        self._release_clients()

    def _release_clients(self) -> None:
        """Pass a lasting client on; otherwise close the one in use, and one that was kept."""
        if self._has_heir:
            if self._client is not None:
                self._kept_client.put(self._client)
            return

        if self._client is not None:
            close_client(self._client)
        with suppress(Empty):
            close_client(self._kept_client.get_nowait())

    def _keep_client(self) -> bool:
        """Set the client aside for the worker's next process, and return whether that was done."""
        client = self._client
        if client is None or implements(client, Streaming):  # see `_is_lasting`
            return False
        if not (self._has_lasting_client or getattr(client, "keep_after_timeout", False) is True):
            return False
        self._client = None
        self._kept_client.put(client)
        return True

    def _await_alarm(self, delay_s: float, callback: Callable[[], None]) -> None:
        """Wait for up to `delay_s`, and then call `callback` unless a task has arrived.

        The callback may run early: if `enqueue` sent a wake-up just after the previous wait had
        ended, that wake-up ends this wait instead.
        """
        self._awaits_alarm = True
        if self._tasks.empty():
            self._wake_up.wait(delay_s)
        self._awaits_alarm = False
        if self._tasks.empty():
            callback()

    def _open(self, index: int, deadline_ns: int) -> Client | Fail:
        """Open a client for an operation; return a Fail if the operation cannot be sent."""
        try:
            kept = self._kept_client.get(block=self._has_lasting_client, timeout=self._timeout_s)
        except Empty:
            if self._has_lasting_client:
                return Fail(_STILL_STUCK)
            client = open_client(self._factory, self._node, self.process, self._record_push)
        else:
            client = open_client(lambda: kept, self._node, self.process, self._record_push)

        self._has_lasting_client = self._is_lasting(client)
        self._events.on_open(index, not isinstance(client, Fail))
        if isinstance(client, Fail):
            return client
        self._client = client
        if DEBUG_CLOCK.now_ns() > deadline_ns:
            return Fail("given up before it was sent")
        return client

    def _is_lasting(self, client: Client | Fail) -> bool:
        # In a class that is no `ConnectedClient`, that name may mean anything.
        if not implements(client, Directable) or getattr(client, "keep_connection", 0) is not True:
            return False
        if implements(client, Streaming):  # its messages would be recorded for the old process
            if self.process == 0:
                self._warn(_LISTENER_IS_REPLACED)
            return False
        return True

    def _note_redirect(self, form: str) -> None:
        """Journal, once for each form of error message, that it means a redirect."""
        if form not in self._noted_redirects and len(self._noted_redirects) < FORMS_LIMIT:
            self._noted_redirects.add(form)
            note = redirect_note(form, _now())
            self._events.on_push(note, encode(note))

    def _warn(self, text: str) -> None:
        note = Note(text=text, time_ns=_now(), level="warning", node=self._node)
        self._events.on_push(note, encode(note))

    def _record_push(self, f: str, key: Value, value: Value) -> None:
        value = value if self._translation is None else with_numbers(value)
        self._events.on_push(*encode_push(self.process, f, key, value, _now()))


class ClientThreads:
    """The client threads of a run's workers, one for each; a worker's next process has a new one.

    concurrency: the number of workers; process p belongs to the worker `p % concurrency`.
    """

    def __init__(
        self,
        factory: ClientFactory,
        concurrency: int,
        timeout_s: float,
        results: ClientEvents,
        texts: Translation | None,
    ) -> None:
        self._translation = texts
        self._factory = factory
        self._concurrency = concurrency
        self._timeout_s = timeout_s
        self._events = results
        self._threads: dict[int, ClientThread] = {}
        self._unstarted: list[ClientThread] = []

    def enqueue(self, process: int, node: str, task: Task) -> None:
        """Queue an operation for the thread of a process. A new thread is not started yet."""
        worker = process % self._concurrency
        thread = self._threads.get(worker)
        if thread is None or thread.process != process:
            thread = self._make_thread(process, node, earlier=thread)
            self._threads[worker] = thread
            self._unstarted.append(thread)
        thread.enqueue(task)

    def _make_thread(self, process: int, node: str, earlier: ClientThread | None) -> ClientThread:
        """Return the thread for a worker's new process, and end that of its earlier process."""
        thread = ClientThread(
            process, node, self._factory, self._timeout_s, self._events, texts=self._translation
        )
        if earlier is not None:
            # An unknown outcome raises the process number by the concurrency. A larger jump means
            # that the run has asked for new clients.
            is_renewal = process != earlier.process + self._concurrency
            thread.inherit_client(earlier, is_renewal=is_renewal)
            earlier.enqueue(None)
        return thread

    def start_new_threads(self) -> None:
        """Start new threads, in the caller's network namespace.

        Raises: HarnessError when the operating system refuses another thread.
        """
        while self._unstarted:
            try:
                self._unstarted.pop().start()
            except RuntimeError as error:
                message = f"the system gives no thread for a client: {error}"
                raise HarnessError(message, advice="use a lower --concurrency") from error

    def close(self, processes: Collection[int] | None = None) -> None:
        """Close all clients; wait only for those of `processes`, by default for all."""
        deadline_s = time.monotonic() + CLOSE_LIMIT_S
        for thread in self._threads.values():
            thread.enqueue(None)
        for thread in self._threads.values():
            if thread.is_alive() and (processes is None or thread.process in processes):
                thread.join(max(0.0, deadline_s - time.monotonic()))
        DEBUG_CLOCK.wait_for_debugger()


def open_client(factory: ClientFactory, node: str, session: int, sink: Sink) -> Client | Fail:
    """Return an open client, or a Fail with the reason: nothing was sent in that case."""
    client: Client | None = None
    try:
        client = make_blocking(factory())
        client.open(node, session)
        if implements(client, Streaming):
            client.listen(sink)
    except BaseException as error:  # noqa: BLE001 - the next operation tries again
        keep_traceback(error, "open")
        if client is not None:
            close_client(client)
        return Fail(f"cannot open: {describe_exception(error)}")
    return client


def _pass_directions(client: Client, directions: Directions) -> None:
    with suppress(BaseException):  # the operation will show what is wrong with the client
        if implements(client, Directable):
            client.follow_directions(directions)


def call_client(client: Client, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
    """Invoke an operation; an exception that escapes leaves its outcome unknown."""
    unawaited_calls: list[str] = []
    try:
        # `noticing` calls `invoke`, and adds a line to the list for each `await` that it omits.
        reply: object = noticing(unawaited_calls, client.invoke, f, key, argument, timeout_s)
    except BaseException as error:  # noqa: BLE001 - whatever it was, it may have happened
        keep_traceback(error, f)
        return Info(describe_exception(error))

    # A coroutine anywhere in the reply means that the client forgot an `await`.
    parts = (reply.value, reply.applied, reply.version) if isinstance(reply, Ok) else (reply,)
    for part in parts:
        if type(part) is CoroutineType:
            part.close()
            return Info(describe_bad_reply(client, f, needs_await(part)))

    if isinstance(reply, Ok):
        return Info(BAD_REPLY + unawaited_calls[0]) if unawaited_calls else reply
    # Unawaited calls are not reported after a failure, because the error may have occurred between
    # such a call and its `await`.
    if isinstance(reply, (Fail, Info)):
        return reply
    problem = f"{type(reply).__name__} is not Ok, Fail or Info: return Ok() or Ok(value)"
    return Info(describe_bad_reply(client, f, problem))


def close_client(client: Client) -> None:
    """Close a client and ignore any exception."""
    with suppress(BaseException):
        client.close()
