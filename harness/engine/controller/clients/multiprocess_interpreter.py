"""The interpreter whose clients are spread over several processes.

One thread steps the generator and writes the journal. All waiting happens in the client processes.

An *interpreter* takes operations from a workload's generator, and has clients perform them. The
base class decides what each worker does and when. This class only carries the operations:

1. The base class journals an operation and calls `_perform`, which queues it for a process.
2. The base class keeps calling `_receive`, which sends the queues and reads the answers.
3. `_handle_messages` passes each answer back to the base class.

A *frame* is a record of the journal in its encoded form. The inherited `_lock` is the journal's.
"""

import os
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from splitbrain.core.errors import HarnessError
from splitbrain.core.generator import Generator
from splitbrain.core.journal import Complete, Note
from splitbrain.engine.controller.clients.client_process import Opened, Ready
from splitbrain.engine.controller.clients.client_processes import (
    BEGIN_LIMIT_S,
    ClientProcess,
    ClientProgram,
    close_all,
    wait_for_event,
    wait_until_readable,
)
from splitbrain.engine.controller.clients.event_interpreter import Worker
from splitbrain.engine.controller.clients.interpreter import WATCH_S, RealTimeInterpreter
from splitbrain.engine.store.journal_file import Journal
from splitbrain.user_code.client_exceptions import ClientException


class MultiprocessInterpreter(RealTimeInterpreter):
    """Runs the phases of a workload with clients in other processes.

    Each operating-system process runs the clients of a range of consecutive workers. Workers are
    assigned to the nodes in turn, so this spreads each process's clients over the nodes. If a
    process dies, the outcomes of its operations are unknown, and a new process replaces it.

    program: how many processes to start, and the settings (`assignment`) that each one gets.
    Raises: HarnessError when the processes cannot create clients.
    """

    def __init__(self, *, journal: Journal, program: ClientProgram, nodes: Sequence[str]) -> None:
        concurrency = program.assignment.concurrency
        limit_s = program.assignment.limit_s
        super().__init__(
            journal=journal,
            nodes=nodes,
            concurrency=concurrency,
            limit_s=limit_s,
            values=program.assignment.values,
        )
        self._listener: threading.Thread | None = None
        # A byte in this pipe ends the listener, which receives messages between phases.
        self._stop_reader, self._stop_writer = os.pipe()

        count = min(program.processes, concurrency)
        self._processes: list[ClientProcess] = []
        try:
            for index in range(count):
                self._processes.append(ClientProcess(program, index))
            self._await_ready()
        except BaseException:
            self.close()
            raise

        self._process_by_worker = [
            self._processes[number * count // concurrency] for number in range(concurrency)
        ]

    def run(
        self,
        generator: Generator,
        *,
        limit_s: float | None = None,
        stopped: Callable[[], bool] = lambda: False,
    ) -> None:
        self._stop_listening()
        super().run(generator, limit_s=limit_s, stopped=stopped)
        self._start_listening()

    def close(self) -> None:
        """Close all clients, and write nothing from now on."""
        self._stop_listening()
        if self._closed:
            return
        with suppress(HarnessError):
            self._receive(0)
        with self._lock:
            self._closed = True
            self._end_phase(cut=True)  # also drops operations that were planned for later

        close_all(self._processes)
        os.close(self._stop_reader)
        os.close(self._stop_writer)

    def _await_ready(self) -> None:
        deadline_s = time.monotonic() + BEGIN_LIMIT_S
        while not all(process.is_ready for process in self._processes):
            if time.monotonic() > deadline_s:
                message = f"a client process has not begun within {BEGIN_LIMIT_S:g} s"
                raise HarnessError(message, advice="use fewer --client-processes")
            self._receive(WATCH_S)

    def _perform(self, worker: Worker, frame: bytes) -> None:
        """Queue a worker's operation, which is identified by the index of its Invoke record."""
        index = worker.invoke_index
        assert index is not None
        self._in_flight[index] = worker
        timeout_override_s = self._choose_timeout_s(index, worker)
        # `worker.process` is the process number in the history, not an operating-system process.
        self._process_by_worker[worker.number].enqueue(
            index, worker.process, timeout_override_s, worker.directions, frame
        )

    def _receive(self, timeout_s: float) -> None:
        """Send the queued operations, wait up to `timeout_s` for messages, and handle them."""
        with self._lock:  # another thread adds the operations of a test
            for process in self._processes:
                process.send()
        for process in wait_until_readable(self._processes, timeout_s):
            is_alive = process.receive()
            if is_alive:
                with self._lock:
                    self._handle_messages(process)
            else:
                self._replace(process)

    def _handle_messages(self, process: ClientProcess) -> None:
        messages = process.messages
        while messages:
            message, frame = messages.popleft()
            if isinstance(message, Complete):
                self._handle_completion(message, frame)
            elif isinstance(message, Opened):  # a client has connected, or failed to
                self._handle_open(message.invoke, message.is_open)
            elif isinstance(message, Ready):  # the process has started
                process.mark_ready(message)
            elif isinstance(message, ClientException):
                self.exceptions.add_formatted(message)
            else:
                # A note, or a message that a server pushed, only needs to be recorded.
                self._journal.append_frame(frame, type(message))

    def _replace(self, process: ClientProcess) -> None:
        """Restart a process that died, and end its open operations with an unknown outcome."""
        exit_text = process.replace()
        with self._lock:
            text = f"a client process died, and another takes its place: {exit_text}"
            self._journal.append(Note(text=text, time_ns=time.monotonic_ns(), level="warning"))
            lost_operations = {
                index: worker
                for index, worker in self._in_flight.items()
                if self._process_by_worker[worker.number] is process
            }
            self._give_up(lost_operations, f"its client process died: {exit_text}")

    # A server may push messages to a client at any time. So between phases, a listener thread goes
    # on receiving from the client processes.

    def _start_listening(self) -> None:
        self._listener = threading.Thread(target=self._listen, name="listener", daemon=True)
        self._listener.start()

    def _stop_listening(self) -> None:
        if self._listener is not None:
            os.write(self._stop_writer, b"x")
            self._listener.join()
            self._listener = None
            os.read(self._stop_reader, 1)

    def _listen(self) -> None:
        try:
            # The wait returns True for the byte that stops us, and False for a message.
            while not wait_for_event(self._stop_reader, self._processes):
                self._receive(0)
        except Exception as error:  # noqa: BLE001 - the next phase raises it
            self._failure = error
