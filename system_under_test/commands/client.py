"""Runs commands as operations, and records their assertions and those of daemons.

A *command* is one of the user's test executables (see `templates`), and an *assertion* is a check
that a program reports through an SDK of Antithesis (see `assertions`). A *sink* adds events to the
history. Two operations run no command: `setup_complete` waits until a daemon says that testing may
begin, and `assertions` reads what the daemons have written last.
"""

import contextlib
import json
import re
import secrets
import threading
from collections.abc import Iterable, Mapping, Sequence

from splitbrain.core.client import Fail, Info, Ok, Reply, Sink
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.core.host import SHARED, Host
from splitbrain.core.value import Value
from splitbrain.system_under_test.commands.assertions import (
    FILE,
    Assertion,
    DaemonOutput,
    assertions_in,
    unreadable,
    variables,
)
from splitbrain.system_under_test.commands.keeper import OUTPUT_LIMIT
from splitbrain.system_under_test.commands.local_commands import LocalCommands
from splitbrain.system_under_test.commands.templates import Command
from splitbrain.util.polling import tries

WATCH_S = 0.5
_GREETING = re.compile(rb"Assertion output will be sent to: .*\n")
"""What the SDK for Python prints in every program."""


class Runner:
    """What the clients of a run share. daemons: the hosts whose daemons write assertions."""

    def __init__(
        self, commands: Sequence[Command], cluster: Cluster, daemons: Iterable[Host]
    ) -> None:
        self.commands = {item.name: item for item in commands}
        self.cluster = cluster
        self.outputs = [DaemonOutput(host) for host in daemons]
        self.local = LocalCommands()
        self.killed: str | None = None
        """The name of the last command that was killed before it finished, if any."""
        self._recorded: set[tuple[Value, Value]] = set()
        self._locks = {output: threading.Lock() for output in self.outputs}
        self._unwatched = [*self.outputs]
        self._closed = threading.Event()

    def watch(self, sink: Sink) -> None:
        """Start threads that poll the daemons' assertions.

        Assertions have no timestamps, so only regular polling shows when each was written.
        """

        def follow(output: DaemonOutput) -> None:
            while not self._closed.wait(WATCH_S):
                with contextlib.suppress(HarnessError):  # a fault has hit the host
                    self.read(output, sink)

        # All clients call this at once. `pop` is atomic, so each output gets exactly one thread.
        while True:
            try:
                output = self._unwatched.pop()
            except IndexError:
                return
            threading.Thread(target=follow, args=(output,), daemon=True).start()

    def read(self, output: DaemonOutput, sink: Sink, *, is_last: bool = False) -> None:
        with self._locks[output]:
            self.record(output.news(is_last=is_last), output.host.node, sink)

    def record(self, assertions: Iterable[Assertion], node: str | None, sink: Sink) -> None:
        """Add assertions to the history, skipping repetitions of the same message and result.

        node: the node whose daemon made the assertions, or None if a command made them.
        """
        for item in assertions:
            if (item["message"], item["result"]) not in self._recorded:
                self._recorded.add((item["message"], item["result"]))
                sink("assertion", node, item)

    def close(self) -> None:
        self._closed.set()
        self.local.close()


class CommandClient:
    """Performs an operation by running the command that its argument names."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    def open(self, node: str, session: int) -> None:
        del session
        self._node = node

    def listen(self, sink: Sink) -> None:
        self._sink = sink
        self._runner.watch(sink)

    def close(self) -> None:
        """Do nothing: the runner ends what still runs."""

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        del key
        runner = self._runner
        if f == "assertions":
            for output in runner.outputs:
                runner.read(output, self._sink, is_last=True)
            return Ok()
        if f == "setup_complete":
            return self._await_setup(timeout_s)
        if (command := runner.commands.get(str(argument))) is None:
            return Fail(f"there is no command {argument}")
        # A `finally` command may assume that all other commands ran to their end.
        if f == "finally" and runner.killed:
            return Fail(f"{runner.killed} had been killed; raise --operation-timeout")
        return self._run(command, timeout_s)

    def _await_setup(self, timeout_s: float) -> Reply:
        for _ in tries(timeout_s):
            if any(output.is_set_up for output in self._runner.outputs):
                return Ok()
        return Fail("no daemon has called `setup_complete`")

    def _run(self, command: Command, timeout_s: float) -> Reply:
        runner = self._runner
        addresses = runner.cluster.topology.addresses
        environment = {
            "SPLITBRAIN_NODE": self._node,
            "SPLITBRAIN_ADDRESS": addresses[self._node],
            "SPLITBRAIN_ADDRESSES": json.dumps(dict(addresses)),
        }
        try:
            if command.container is None:
                path = str(command.path)
                status, written = runner.local.run(path, environment, timeout_s, self._record)
            else:
                status, written = self._run_inside(command, environment, timeout_s)
        except (OSError, HarnessError) as error:
            return Fail(f"it cannot be started: {error}")
        text = _GREETING.sub(b"", written)[-OUTPUT_LIMIT:].decode(errors="replace").strip()
        if status is None:
            runner.killed = command.name
            return Info(f"killed, at --operation-timeout or with its container: {text[-800:]}")
        return Ok({"status": status, "output": text}, served_by=command.container)

    def _record(self, assertions: Iterable[Assertion]) -> None:
        self._runner.record(assertions, None, self._sink)

    def _run_inside(
        self, command: Command, environment: Mapping[str, str], limit_s: float
    ) -> tuple[int | None, bytes]:
        """Run a command in its container; return its status (None if killed) and its output."""
        container = self._runner.cluster.containers()[str(command.container)]
        folder = f"{SHARED}/{secrets.token_hex(6)}"
        container.put(b"", f"{folder}/{FILE}", mode=0o666)
        environment = {**environment, **variables(folder)}
        status, output = container.execute(str(command.path), environment, limit_s)
        try:
            self._record(assertions_in(container.get(f"{folder}/{FILE}")))
        except HarnessError as error:
            self._record([unreadable(error)])
        return status, output
