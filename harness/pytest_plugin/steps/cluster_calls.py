"""The calls with which a test reaches nodes, controls the load and the history, and waits."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Unpack

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Invocation
from splitbrain.core.objectives import ObjectiveArguments, Objectives, parse_objectives
from splitbrain.core.scenario import AwaitQuorum, Sleep
from splitbrain.core.script import (
    SESSIONS_PER_NODE,
    AwaitLeader,
    AwaitLog,
    AwaitOperations,
    AwaitSettled,
    BeginObjectives,
    End,
    EndObjectives,
    EndPause,
    PauseLoad,
    ResetHistory,
    ResumeLoad,
    ScriptStep,
    SourceLine,
    UseAddress,
    WatchLog,
)
from splitbrain.core.value import Value
from splitbrain.pytest_plugin.guards import defer_mistake
from splitbrain.pytest_plugin.steps.addresses import Addresses
from splitbrain.pytest_plugin.steps.attempt import Attempt, Follower
from splitbrain.pytest_plugin.steps.client import LiveClient
from splitbrain.pytest_plugin.steps.conditions import await_condition
from splitbrain.pytest_plugin.steps.connection import (
    BY_DRIVER,
    UNJUDGED,
    Connection,
    find_calling_line,
)
from splitbrain.pytest_plugin.steps.driver_errors import Errors, list_error_classes
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.operating import OperatingCalls
from splitbrain.pytest_plugin.steps.recorded import RecordedOperation
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps

__tracebackhide__ = True


@dataclass(frozen=True, slots=True, eq=False)
class LogWatch(Handle, TakesSteps):
    """Looks for a text in what the nodes log from its creation on."""

    _connection: Connection = field(repr=False)
    _id: int
    _timeout_s: float
    _line: SourceLine = field(default_factory=find_calling_line, repr=False)
    _noun = "a watch of the logs"
    _advice = "call its wait()"

    def __bool__(self) -> bool:
        """Return True. The test fails in the end, unless it also waits."""
        text = f"the test took this watch for true, but never waited for it; {self._advice}"
        complain = partial(defer_mistake, text, self._line)
        self._connection.missing_waits.setdefault(self._id, complain)
        return True

    def wait(self, *, timeout_s: float | None = None) -> str:
        """Wait for the line, and return the node that logged it. Raises: WaitTimeoutError."""
        if timeout_s is None:
            timeout_s = self._timeout_s
        self._connection.missing_waits[self._id] = None
        return self._connection.take(AwaitLog(self._id, timeout_s)).nodes[0]


@dataclass(slots=True, eq=False)
class _Period(Handle):
    """Something that has begun, and that the end of a `with` block ends."""

    _connection: Connection = field(repr=False)
    _ending_step: ScriptStep
    _has_ended: bool = False

    def __enter__(self) -> None:
        if self._has_ended:
            raise UsageError(f"{self._noun} ended before this block", advice="begin it anew")

    def __exit__(self, *_error: object) -> None:
        if self._connection.is_usable:
            self._has_ended = True
            self._connection.take(self._ending_step)


class PausedLoad(_Period):
    """Undoes a pause of the load at the end of a `with` block. It is true until then."""

    _noun = "a pause of the load"
    _advice = "use it in a `with` statement"

    def __bool__(self) -> bool:
        return not self._has_ended


class RequiredObjectives(_Period):
    """Ends objectives at the end of a `with` block."""

    _noun = "the result of require()"
    _advice = "use it in a `with` statement: objectives are judged when the run ends"

    def __bool__(self) -> bool:
        """Return True, since objectives that are missed make the run invalid."""
        return True


class ClusterCalls(OperatingCalls):
    """The steps of `LiveCluster` that neither inject a fault nor operate a node."""

    has_finished = False
    """Whether the test has called `finish`."""
    _witness: Follower | None = None
    """Set if this run of the test belongs to a sweep."""

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of all nodes."""
        return self._description.nodes

    @property
    def roles(self) -> Mapping[str, tuple[str, ...]]:
        """The nodes of each role; empty if all nodes are alike."""
        return self._description.roles

    @property
    def pace(self) -> float:
        """How many times slower than plain hardware this cluster is."""
        return self._description.pace

    def leader(self, *, role: str | None = None) -> str:
        """Return the leader, or that of a role. If there is none just now, wait for one."""
        return self.wait_for_leader(role=role)

    def others(self, *nodes: str) -> tuple[str, ...]:
        """Return all nodes except these, such as the followers of a leader."""
        self._require_nodes(nodes)
        return tuple(node for node in self.nodes if node not in nodes)

    def address(self, node: str) -> str:
        """Return the host at which your own driver reaches a node, at the node's own ports.

        It is valid until the block ends. node: its name, or a role that only it has.
        Raises: UsageError if the node cannot be reached.
        """
        node = self._resolve_role(node)
        self._use_driver(node, by_alias=True)
        return self._addresses.open(node)

    def _resolve_role(self, role: str) -> str:
        """Return the only node of a role; anything that is no role is returned as it is."""
        if not isinstance(role, str) or role not in self.roles or role in self.nodes:
            return role
        first, *others = self.roles[role]
        if others:
            advice = f"choose one, as in cluster.roles[{role!r}][0]"
            raise UsageError(f"the role {role!r} has {len(others) + 1} nodes", advice=advice)
        return first

    def peer_address(self, node: str) -> str:
        """Return the address by which the nodes know a node, as for their configuration.

        It is the one that they advertise. Give a driver `address`, which is often the same.
        node: its name, or a role that only it has.
        """
        node = self._resolve_role(node)
        self._require_nodes([node])
        return self._addresses.reveal_peer_address(node)

    def forward(self, node: str, port: int, *, to: int | None = None) -> int:
        """Let a TCP port of 127.0.0.1 lead to a port of a node, until the block ends.

        to: the local port, which is returned; by default it has the number of the node's.
        Raises: UsageError if it is taken.
        """
        local_port = port if to is None else to
        for number in (port, local_port):
            if not isinstance(number, int) or not 0 < number < 1 << 16:
                raise UsageError(f"a port is a number from 1 to 65535, not {number!r}")
        node = self._resolve_role(node)
        self._use_driver(node, by_alias=False)
        self._addresses.forward(node, port, local_port)
        return local_port

    @property
    def _addresses(self) -> Addresses:
        assert self._connection.addresses is not None
        return self._connection.addresses

    def _use_driver(self, node: str, *, by_alias: bool) -> None:
        self._require_nodes([node])
        self._connection.require_usable()
        if self._description.network is None:  # the run says why it refuses
            self._connection.take(UseAddress(node))
        if step := self._addresses.prepare_use(node, by_alias=by_alias):
            self._connection.take(step, unrepeatable=BY_DRIVER)

    def client(
        self, node: str | None = None, session: int = 0, *, stay: bool = False
    ) -> LiveClient:
        """Return a client at a node, by default at the first one that serves clients.

        session: each node has four clients, from 0 to 3, with a connection each.
        stay: only this node may answer, so the client follows no redirect.
        """
        if session not in range(SESSIONS_PER_NODE):
            raise UsageError(f"session must be from 0 to {SESSIONS_PER_NODE - 1}, not {session!r}")
        if node is None:
            node = self._description.client_nodes[0]
        self._require_nodes([node])
        return LiveClient(self._connection, node, session, stays=stay)

    def record(
        self,
        f: str,
        key: Value = None,
        argument: Value = None,
        *,
        node: str | None = None,
        refused_by: Errors = (),
    ) -> RecordedOperation:
        """Add what your own driver does in a `with` block to the history, as one operation.

        An exception goes on, and makes the outcome unknown.
        refused_by: exceptions after which the operation has certainly had no effect.
        """
        if node is not None:
            self._require_nodes([node])
        return RecordedOperation(self._connection, Invocation(f, key, argument), node, refused_by)

    def attempt(self, *, ignoring: Errors = ()) -> Attempt:
        """Narrow a sweep to a `with` block, after which the test goes on even if it has given up.

        Ask the block's `ok` afterwards. Later only messages between nodes get faults.
        ignoring: further exceptions that count as giving up, such as that for HTTP's status 503.
        """
        return Attempt(self._witness, list_error_classes(ignoring, "ignoring"))

    def finish(self) -> None:
        """Heal all faults and run the final phase now. Nothing that follows is judged.

        Call it before you change the system's state on purpose, as by restoring a backup.
        """
        if not self.has_finished:
            if self._witness is not None:
                self._witness.end_probe()
            self.has_finished = True
            self._connection.report_mistakes(find_calling_line())
            self._connection.take(End(has_epilogue=True))
            self._connection.has_finished = True
            self._connection.take(Sleep(0))  # the run takes this step after its final phase
            for node in sorted(self._addresses.used_nodes)[:1]:  # the drivers go on too
                self._connection.take(UseAddress(node), unrepeatable=BY_DRIVER)

    def reset_history(self) -> None:
        """Begin a new history, after you have put the store back into its initial state.

        The checkers judge the operations before and after this call separately. A load must be
        paused from before you empty the store.
        """
        self._connection.take(ResetHistory())

    def pause_load(self) -> PausedLoad:
        """Pause the workload until `resume_load`, or the end of a `with` block.

        It returns once the workload's operations in flight have ended. After the block, the load
        is as it was before.
        """
        step = PauseLoad(next(self._connection.ids))
        self._connection.take(step)
        return PausedLoad(self._connection, EndPause(step.id))

    def resume_load(self) -> None:
        """Let the workload go on, or begin if the test started with `load=False`."""
        if self._connection.has_finished:
            self._connection.warn(UNJUDGED)
        self._connection.take(ResumeLoad())

    def require(
        self, objectives: Objectives | None = None, /, **limits: Unpack[ObjectiveArguments]
    ) -> RequiredObjectives:
        """Require objectives until the end of a `with` block, or else of the test.

        They cover the requests that begin meanwhile, and are judged with the whole run.
        limits: the fields of `Objectives`, such as `max_failed=0`. They replace its own.
        """
        if not isinstance(objectives, Objectives | None):
            raise UsageError(f"require() takes Objectives or keywords, not {objectives!r}")
        values = {} if objectives is None else msgspec.structs.asdict(objectives)
        if "f" in limits and values.get("f") not in (None, limits["f"]):
            raise UsageError("require() got f twice", advice="use one block for each")
        step = BeginObjectives(next(self._connection.ids), parse_objectives({**values, **limits}))
        self._connection.take(step)
        return RequiredObjectives(self._connection, EndObjectives(step.id))

    def wait_for_leader(
        self,
        *,
        other_than: str | Sequence[str] = (),
        role: str | None = None,
        timeout_s: float | None = None,
    ) -> str:
        """Wait until a node reports that it leads, and return it. It needs `System.primaries`.

        role: look only among its nodes. If roles run several systems, the default is the system of
        the nodes in `other_than`, or else the one that serves the clients.
        """
        excluded = (other_than,) if isinstance(other_than, str) else tuple(other_than)
        step = AwaitLeader(self._choose_timeout(timeout_s), excluded, role)
        return self._connection.take(step).nodes[0]

    def wait_for_operations(
        self,
        count: int = 1,
        f: str | None = None,
        *,
        node: str | None = None,
        timeout_s: float | None = None,
    ) -> None:
        """Wait until the workload has begun and successfully ended this many more operations.

        f, node: count only operations of this name, or at this node. Without `timeout_s`, it gives
        up once none has succeeded for the recovery bound.
        """
        self._connection.take(AwaitOperations(count, f, node, timeout_s))

    def wait_for_failover(self) -> None:
        """Wait until the nodes without a fault serve the workload, as `tolerates` promises.

        If they do not, the wait lasts long enough for the checker to report `no-failover`.
        """
        self._connection.take(AwaitQuorum())

    def wait_until_settled(self, *, timeout_s: float | None = None) -> None:
        """Wait until `System.unsettled` reports no pending work, such as a lagging follower."""
        self._connection.take(AwaitSettled(self._choose_timeout(timeout_s)))

    def wait_for_log(
        self, text: str, *, node: str | None = None, count: int = 1, timeout_s: float | None = None
    ) -> str:
        """Wait until the logs have `count` lines with a text; return the node of the last one.

        Earlier lines count too. Use `watch_log` for a line that a step of the test causes.
        """
        step = WatchLog(next(self._connection.ids), text, node, count, skips_old_lines=False)
        return self._watch(step).wait(timeout_s=timeout_s)

    def watch_log(self, text: str, *, node: str | None = None, count: int = 1) -> LogWatch:
        """Begin to look for new log lines with a text. Cause them, and then call `wait`."""
        return self._watch(WatchLog(next(self._connection.ids), text, node, count))

    def wait_until[T](
        self,
        condition: Callable[[], T | None],
        *,
        ignoring: Errors = (),
        timeout_s: float | None = None,
    ) -> T:
        """Call a function until it returns something true, and return that.

        If all the results that it asks for are those of failed operations, it is called again too.
        ignoring: exceptions that also mean "not yet", such as a driver's. A timeout shows the last.
        """
        timeout_s = self._choose_timeout(timeout_s)
        return await_condition(self._connection, condition, ignoring, timeout_s, self.pace)

    def sleep(self, seconds: float) -> None:
        """Let time pass, also in the simulator. Use it for a lease, not to wait for the system."""
        self._connection.take(Sleep(seconds))

    def _watch(self, step: WatchLog) -> LogWatch:
        self._connection.take(step)
        return LogWatch(self._connection, step.id, self._description.recovery_bound_s)

    def _choose_timeout(self, timeout_s: float | None) -> float:
        return self._description.recovery_bound_s if timeout_s is None else timeout_s
