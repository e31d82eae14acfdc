"""What type checkers and editors see of `cluster.aio`.

The problem: at run time one class, `Async`, mirrors every object of the blocking interface, and
finds its members by name. No type checker can follow that.

The method: a class is declared here for each mirrored one. A line such as `heal =
_awaited(ActiveFault.heal)` takes over the parameters of the original, so only methods with
overloads repeat theirs. A test compares all members with the originals.
"""

# mypy: disable-error-code="no-overload-impl"

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Mapping
    from subprocess import CompletedProcess
    from typing import (
        Any,
        Concatenate,
        Literal,
        Protocol,
        Self,
        Unpack,
        overload,
    )

    from splitbrain.core.nemesis import Nemesis
    from splitbrain.core.value import Value
    from splitbrain.pytest_plugin.results import Checked
    from splitbrain.pytest_plugin.steps import fault_parameters as parameters
    from splitbrain.pytest_plugin.steps.client import BackgroundClient, LiveClient, PendingOperation
    from splitbrain.pytest_plugin.steps.cluster_calls import ClusterCalls, LogWatch
    from splitbrain.pytest_plugin.steps.connection import Connection
    from splitbrain.pytest_plugin.steps.driver_errors import Errors
    from splitbrain.pytest_plugin.steps.faults import ActiveFault, ArmedFault
    from splitbrain.pytest_plugin.steps.hosts import Command, LiveHost, RunningCommand
    from splitbrain.pytest_plugin.steps.messages import MessageFault

    type _Method[**P, R] = Callable[Concatenate[Any, P], R]
    type _Step[R] = Coroutine[Any, Any, R]

    class _Entering[R](Coroutine[Any, Any, R]):
        """A step that is either awaited, or begins a block of `async with`."""

        async def __aenter__(self) -> R: ...
        async def __aexit__(self, *error: object) -> None: ...

    class _Bound[**P, R](Protocol):
        def __call__(self, *arguments: P.args, **keywords: P.kwargs) -> R: ...

    def _at_once[**P, R](method: _Method[P, R]) -> _Bound[P, R]: ...
    def _at_once_as[**P, R](method: _Method[P, object], result: type[R]) -> _Bound[P, R]: ...
    def _awaited[**P, R](method: _Method[P, R]) -> _Bound[P, _Step[R]]: ...
    def _awaited_as[**P, R](method: _Method[P, object], result: type[R]) -> _Bound[P, _Step[R]]: ...
    def _entering[**P, R](
        method: _Method[P, object], result: type[R]
    ) -> _Bound[P, _Entering[R]]: ...

    class _Block:
        async def __aenter__(self) -> Self: ...
        async def __aexit__(self, *error: object) -> None: ...

    class AsyncFault(_Block):
        """Mirrors `ActiveFault`."""

        id: str
        nodes: tuple[str, ...]
        proof: Value
        heal = _awaited(ActiveFault.heal)

    class AsyncArmedFault(AsyncFault):
        """Mirrors `ArmedFault`."""

        wait = _entering(ArmedFault.wait, AsyncFault)

    class AsyncMessageFault(AsyncArmedFault):
        """Mirrors `MessageFault`."""

        disarm = _awaited(MessageFault.disarm)
        peek = _awaited(MessageFault.peek)

    class AsyncPendingOperation:
        """Mirrors `PendingOperation`."""

        wait = _awaited(PendingOperation.wait)

    class AsyncBackgroundClient:
        """Mirrors `BackgroundClient`."""

        node: str
        session: int
        call = _awaited_as(BackgroundClient.call, AsyncPendingOperation)
        cas = _awaited_as(BackgroundClient.cas, AsyncPendingOperation)
        read = _awaited_as(BackgroundClient.read, AsyncPendingOperation)
        write = _awaited_as(BackgroundClient.write, AsyncPendingOperation)

    class AsyncClient:
        """Mirrors `LiveClient`."""

        node: str
        session: int
        background: AsyncBackgroundClient
        call = _awaited(LiveClient.call)
        cas = _awaited(LiveClient.cas)
        read = _awaited(LiveClient.read)
        write = _awaited(LiveClient.write)

    class AsyncHost:
        """Mirrors `LiveHost`."""

        node: str
        get = _awaited(LiveHost.get)
        put = _awaited(LiveHost.put)
        run = _awaited(LiveHost.run)

    class AsyncRunningCommand(_Block):
        """Mirrors `RunningCommand`."""

        command: Command
        stop = _awaited(RunningCommand.stop)
        wait = _awaited(RunningCommand.wait)

    class AsyncLogWatch:
        """Mirrors `LogWatch`."""

        wait = _awaited(LogWatch.wait)

    class AsyncRecordedOperation(_Block):
        """Mirrors `RecordedOperation`."""

        applied: bool
        result: Value

    class AsyncAttempt:
        """Mirrors `Attempt`."""

        error: BaseException | None
        ok: bool

        async def __aenter__(self) -> Self: ...
        async def __aexit__(self, *error: object) -> bool: ...

    class AsyncPeriod(_Block):
        """Mirrors `PausedLoad` and `RequiredObjectives`."""

    class AsyncCluster:
        """Mirrors `LiveCluster`, whose methods say what each step does."""

        def __init__(self, original: ClusterCalls, connection: Connection) -> None: ...

        nodes: tuple[str, ...]
        roles: Mapping[str, tuple[str, ...]]
        pace: float
        has_finished: bool
        result: Checked

        others = _at_once(ClusterCalls.others)
        peer_address = _at_once(ClusterCalls.peer_address)
        attempt = _at_once_as(ClusterCalls.attempt, AsyncAttempt)
        client = _at_once_as(ClusterCalls.client, AsyncClient)
        host = _at_once_as(ClusterCalls.host, AsyncHost)
        record = _at_once_as(ClusterCalls.record, AsyncRecordedOperation)

        address = _awaited(ClusterCalls.address)
        daemons = _awaited(ClusterCalls.daemons)
        finish = _awaited(ClusterCalls.finish)
        forward = _awaited(ClusterCalls.forward)
        leader = _awaited(ClusterCalls.leader)
        record_messages = _awaited(ClusterCalls.record_messages)
        reset_history = _awaited(ClusterCalls.reset_history)
        resume_load = _awaited(ClusterCalls.resume_load)
        sleep = _awaited(ClusterCalls.sleep)
        start = _awaited(ClusterCalls.start)
        wait_for_failover = _awaited(ClusterCalls.wait_for_failover)
        wait_for_leader = _awaited(ClusterCalls.wait_for_leader)
        wait_for_log = _awaited(ClusterCalls.wait_for_log)
        wait_for_operations = _awaited(ClusterCalls.wait_for_operations)
        wait_until_settled = _awaited(ClusterCalls.wait_until_settled)
        watch_log = _awaited_as(ClusterCalls.watch_log, AsyncLogWatch)
        pause_load = _entering(ClusterCalls.pause_load, AsyncPeriod)
        require = _entering(ClusterCalls.require, AsyncPeriod)

        admin = _entering(ClusterCalls.admin, AsyncFault)
        cancel = _entering(ClusterCalls.cancel, AsyncFault)
        clock = _entering(ClusterCalls.clock, AsyncFault)
        corruption = _entering(ClusterCalls.corruption, AsyncFault)
        disk = _entering(ClusterCalls.disk, AsyncFault)
        dns = _entering(ClusterCalls.dns, AsyncFault)
        fsync = _entering(ClusterCalls.fsync, AsyncFault)
        kill = _entering(ClusterCalls.kill, AsyncFault)
        membership = _entering(ClusterCalls.membership, AsyncFault)
        packets = _entering(ClusterCalls.packets, AsyncFault)
        partition = _entering(ClusterCalls.partition, AsyncFault)
        pause = _entering(ClusterCalls.pause, AsyncFault)
        pod_delete = _entering(ClusterCalls.pod_delete, AsyncFault)
        pod_evict = _entering(ClusterCalls.pod_evict, AsyncFault)
        power = _entering(ClusterCalls.power, AsyncFault)
        reboot = _entering(ClusterCalls.reboot, AsyncFault)
        reset = _entering(ClusterCalls.reset, AsyncFault)
        restart = _entering(ClusterCalls.restart, AsyncFault)
        rollback = _entering(ClusterCalls.rollback, AsyncFault)
        rolling_restart = _entering(ClusterCalls.rolling_restart, AsyncFault)
        signal = _entering(ClusterCalls.signal, AsyncFault)
        stop = _entering(ClusterCalls.stop, AsyncFault)
        stress = _entering(ClusterCalls.stress, AsyncFault)
        upgrade = _entering(ClusterCalls.upgrade, AsyncFault)
        wipe = _entering(ClusterCalls.wipe, AsyncFault)

        @overload
        def inject(
            self,
            nemesis: str,
            /,
            *nodes: str,
            wait: Literal[False],
            require_proof: bool = True,
            **params: object,
        ) -> _Entering[AsyncArmedFault]: ...
        @overload
        def inject(
            self,
            nemesis: type[Nemesis] | Nemesis | str,
            /,
            *nodes: str,
            require_proof: bool = True,
            **params: object,
        ) -> _Entering[AsyncFault]: ...

        @overload
        def failpoint(
            self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.Failpoint]
        ) -> _Entering[AsyncFault]: ...
        @overload
        def failpoint(
            self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.Failpoint]
        ) -> _Entering[AsyncArmedFault]: ...

        @overload
        def file_crash(
            self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.FileCrash]
        ) -> _Entering[AsyncFault]: ...
        @overload
        def file_crash(
            self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.FileCrash]
        ) -> _Entering[AsyncArmedFault]: ...

        @overload
        def file_power(
            self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.FileCrash]
        ) -> _Entering[AsyncFault]: ...
        @overload
        def file_power(
            self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.FileCrash]
        ) -> _Entering[AsyncArmedFault]: ...

        @overload
        def thread_pause(
            self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.ThreadPause]
        ) -> _Entering[AsyncFault]: ...
        @overload
        def thread_pause(
            self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.ThreadPause]
        ) -> _Entering[AsyncArmedFault]: ...

        @overload
        def message(
            self,
            at: str,
            *,
            down_s: float = ...,
            wait: Literal[True] = True,
            **params: Unpack[parameters.Message],
        ) -> _Entering[AsyncFault]: ...
        @overload
        def message(
            self,
            at: str,
            *,
            down_s: float = ...,
            wait: Literal[False],
            **params: Unpack[parameters.Message],
        ) -> _Entering[AsyncMessageFault]: ...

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
        ) -> _Step[CompletedProcess[str]]: ...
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
        ) -> _Entering[AsyncRunningCommand]: ...

        @overload
        def wait_until[R](
            self,
            condition: Callable[[], Awaitable[R | None]],
            *,
            ignoring: Errors = (),
            timeout_s: float | None = None,
        ) -> _Step[R]: ...
        @overload
        def wait_until[R](
            self,
            condition: Callable[[], R | None],
            *,
            ignoring: Errors = (),
            timeout_s: float | None = None,
        ) -> _Step[R]: ...

else:
    from splitbrain.pytest_plugin.steps.aio import Async

    AsyncCluster = Async
