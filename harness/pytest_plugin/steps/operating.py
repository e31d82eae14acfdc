"""The calls with which a test operates the cluster: files, commands, and the start of nodes."""

from subprocess import CompletedProcess
from typing import Literal, overload

from splitbrain.core.errors import UsageError
from splitbrain.core.operating import ListDaemons, StartNodes
from splitbrain.core.spec_changes import (
    Configure,
    collect_changes,
    decode_spec,
    describe_idle_configure,
)
from splitbrain.core.system import DaemonSpec
from splitbrain.pytest_plugin.steps.hosts import (
    BACKGROUND_TIMEOUT_S,
    COMMAND_TIMEOUT_S,
    Command,
    LiveHost,
    RunningCommand,
    begin_command,
    decode_output,
)
from splitbrain.pytest_plugin.steps.messages import MessageCalls

__tracebackhide__ = True


class OperatingCalls(MessageCalls):
    """What an administrator would do on the nodes."""

    def host(self, node: str) -> LiveHost:
        """Return a node's host, to `put` and `get` files, or `run` commands with binary output."""
        self._require_nodes([node])
        return LiveHost(node, self._connection)

    def daemons(self, node: str) -> tuple[DaemonSpec, ...]:
        """Return the daemons that a node has now, with their commands, directories and ports."""
        self._require_nodes([node])
        return tuple(map(decode_spec, self._connection.take(ListDaemons(node)).value))

    @overload
    def run(
        self,
        node: str,
        command: Command,
        *,
        check: bool = True,
        timeout_s: float | None = None,
        stdin: bytes | str = b"",
        wait: Literal[True] = True,
    ) -> CompletedProcess[str]: ...

    @overload
    def run(
        self,
        node: str,
        command: Command,
        *,
        check: bool = True,
        timeout_s: float | None = None,
        stdin: bytes | str = b"",
        wait: Literal[False],
    ) -> RunningCommand: ...

    def run(
        self,
        node: str,
        command: Command,
        *,
        check: bool = True,
        timeout_s: float | None = None,
        stdin: bytes | str = b"",
        wait: bool = True,
    ) -> CompletedProcess[str] | RunningCommand:
        """Run a command on a node: a line for its shell, or a list of words.

        The result is true if the command succeeded.
        timeout_s: by default 30 s, or an hour without `wait`.
        wait: False returns once it has begun.
        Raises: StepError if it times out, or fails and `check` is set.
        """
        host = self.host(node)
        if timeout_s is None:
            timeout_s = COMMAND_TIMEOUT_S if wait else BACKGROUND_TIMEOUT_S
        if wait:
            completed = host.run(command, stdin=stdin, timeout_s=timeout_s, check=check)
            return decode_output(command, completed)
        return begin_command(
            self._connection, node, command, stdin, timeout_s=timeout_s, check=check
        )

    def start(self, *nodes: str, configure: Configure | None = None, wait: bool = True) -> None:
        """Start the daemons that do not run on nodes, a role or "all"; wait until they are ready.

        configure: changes daemons from now on, as in `splitbrain.start`. Running ones restart.
        wait: with False, it returns once they are launched. A second call waits for them, and
        runs a postponed `after_start`. If a workload needs that, the first call waits all the same.
        Raises: StepError with the last lines of a daemon that exits. That is no crash of the run;
        the node stays stopped, and the change is dropped. WaitTimeoutError if one is not ready.
        """
        groups = {"all": self._description.nodes, **self._description.roles}
        if len(nodes) == 1 and nodes[0] in [*groups] and nodes[0] not in self._description.nodes:
            nodes = groups[nodes[0]]
        if not nodes:
            raise UsageError("start() got no nodes", advice='name some, or pass "all"')
        self._require_nodes(nodes, [*groups])
        if not (configure is None or callable(configure)):
            raise UsageError("configure= takes a function of a node and a DaemonSpec")

        step = StartNodes(dict.fromkeys(nodes, ()), waits=bool(wait))
        if configure is not None:
            specs = {node: self._connection.take(ListDaemons(node)).value for node in step.nodes}
            for node in step.nodes:
                step.nodes[node] = collect_changes(configure, node, specs[node])
        self._connection.take(step)

        if configure is not None and not any(step.nodes.values()):
            self._connection.warn(describe_idle_configure(specs))
