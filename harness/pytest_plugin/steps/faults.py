"""The calls with which a test injects faults, and the objects with which it heals them."""

import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from signal import Signals
from typing import Any, Literal, Self, Unpack, overload

from splitbrain.core import fault_targets
from splitbrain.core.effects import BUILT_IN_FAULTS
from splitbrain.core.errors import StepError, UsageError
from splitbrain.core.facets import SignalOutcome
from splitbrain.core.fault import find_unproved_reason
from splitbrain.core.names import did_you_mean
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operating import AwaitArmed, KeepDown
from splitbrain.core.scenario import AwaitFault, Heal, Inject
from splitbrain.core.script import LEAST_HEAL_TIMEOUT_S, ClusterDescription, InjectBriefly
from splitbrain.core.value import Value
from splitbrain.pytest_plugin.steps import fault_parameters as parameters
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps

__tracebackhide__ = True

INJECT_TIMEOUT_S = 60.0
"""How long a test waits for a fault to take hold. The scheduler usually gives up sooner, and can
explain why."""
ROLLING_TIMEOUT_S = 3600.0
"""How long a test waits for a rolling restart or an upgrade. This limit is generous, since the
start of each daemon is already limited by its `ready_timeout_s`."""
TRIGGER_TIMEOUT_S = 15.0
"""How long a test waits for an armed fault to fire."""


@dataclass(slots=True, eq=False)
class ActiveFault(Handle, TakesSteps):
    """A fault that has taken hold. It lasts until `heal`, or the end of its `with` block."""

    id: str
    nodes: tuple[str, ...]
    """The nodes that it has hit."""
    proof: Value = field(repr=False)
    """What showed that it took hold."""
    _connection: Connection = field(repr=False)
    _timeout_s: float = field(repr=False)
    _is_healed: bool = field(default=False, repr=False)
    _was_over_at_once: bool = field(default=False, repr=False, kw_only=True)
    """Whether the call that injected it has also healed it."""
    _noun = "a fault"
    _advice = "use its .nodes, or .proof"

    def __bool__(self) -> bool:
        """Return True, since a fault that does not take hold raises, or makes the run unknown."""
        return True

    def heal(self, *, wait: bool = True, timeout_s: float | None = None) -> None:
        """Undo the fault, and wait until the daemons that it stopped are ready again.

        wait: False returns while they are still starting. Call it again to wait after all.
        Raises: StepError if healing fails, WaitTimeoutError if a daemon does not come up. Call it
        again after a repair.
        """
        if timeout_s is None:
            timeout_s = self._timeout_s
        # `take` has the run carry out a step. A timeout of 0 means not to wait for the healing.
        self._connection.take(Heal(self.id, timeout_s if wait else 0.0))
        self._is_healed = True

    def __enter__(self) -> Self:
        if self._was_over_at_once:  # a test may put any kind of fault into the same block
            self._connection.warn("this fault was over before its block began; leave out `with`")
        elif self._is_healed:
            raise UsageError("this fault was over before its block began", advice="inject it anew")
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if self._is_healed or self._connection.ended_with:
            return
        if error is None:
            self.heal()
        elif self._connection.is_usable and not isinstance(error, KeyboardInterrupt):
            with suppress(StepError):  # the first error matters, and the run heals the rest
                self.heal()


@dataclass(slots=True, eq=False)
class ArmedFault(ActiveFault):
    """A fault that waits for its trigger. It has a `proof` once `wait` has returned."""

    _has_fired: bool = field(default=False, repr=False)
    _noun = "an armed fault"
    _advice = "call its wait()"

    def wait(self, *, timeout_s: float = TRIGGER_TIMEOUT_S) -> ActiveFault:
        """Wait until it has fired. Raises: StepError if it does not; it is then disarmed."""
        try:
            self.proof = self._connection.take(AwaitFault(self.id, timeout_s)).value
        except StepError as error:
            self._is_healed = error.is_missed_fault = True
            raise
        self._has_fired = True
        return ActiveFault(self.id, self.nodes, self.proof, self._connection, self._timeout_s)

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None and not (
            self._has_fired or self._is_healed or self._connection.ended_with
        ):
            self.wait()
        ActiveFault.__exit__(self, kind, error, traceback)


def _heal_at_once(fault: ActiveFault) -> ActiveFault:
    fault.heal()
    return replace(fault, _was_over_at_once=True)


class FaultCalls(TakesSteps):
    """One method for each kind of fault, which returns once the fault is proved.

    Each takes the nodes to hit, or one target such as "leader", "majority" or "all", or one role.
    They raise StepError if the fault does not take hold, and UsageError if it cannot work here.

    Those that wait for a trigger take `wait=False`, and then return once the fault is armed.
    """

    def __init__(
        self,
        connection: Connection,
        description: ClusterDescription,
        name_plugin: Callable[[object], str],
    ) -> None:
        self._connection = connection
        self._description = description
        self._name_plugin = name_plugin
        self._fault_counts = Counter[str]()
        self._counts_lock = threading.Lock()

    @overload
    def inject(
        self,
        nemesis: str,
        /,
        *nodes: str,
        wait: Literal[False],
        require_proof: bool = True,
        **params: object,
    ) -> ArmedFault: ...

    @overload
    def inject(
        self,
        nemesis: type[Nemesis] | Nemesis | str,
        /,
        *nodes: str,
        require_proof: bool = True,
        **params: object,
    ) -> ActiveFault: ...

    def inject(
        self,
        nemesis: type[Nemesis] | Nemesis | str,
        /,
        *nodes: str,
        require_proof: bool = True,
        **params: object,
    ) -> ActiveFault:
        """Inject a fault of your own nemesis, or of any other by its name.

        require_proof: False accepts a fault whose `inject` returns no proof.

        With `wait=False`, a built-in fault that waits for a trigger is only armed.
        """
        name = self._name_plugin(nemesis)
        # A user's nemesis may have a parameter of this name.
        wait = bool(params.pop("wait", True)) if name in BUILT_IN_FAULTS else True
        return self._inject(name, nodes, params, require_proof=require_proof, wait=wait)

    def partition(self, *nodes: str, **params: Unpack[parameters.Partition]) -> ActiveFault:
        """Cut nodes off from all others, or from `peers`. Clients still reach them.

        With `shape="clients"`, the default for a single node, they are cut off from the clients.
        """
        return self._inject("partition", nodes, params)

    def packets(self, *nodes: str, **params: Unpack[parameters.Packets]) -> ActiveFault:
        """Delay, lose, duplicate, corrupt or reorder the packets of nodes."""
        return self._inject("packets", nodes, params)

    def kill(
        self, *nodes: str, for_good: bool = False, **params: Unpack[parameters.Kill]
    ) -> ActiveFault:
        """Kill daemons with SIGKILL. Healing starts them again.

        silent: as if the machine had vanished, no connection is closed or refused until healing.
        for_good: nothing but `start` starts these nodes again, and the end does without them.
        """
        return self._end_daemons("kill", nodes, params, for_good=for_good)

    def stop(
        self, *nodes: str, for_good: bool = False, **params: Unpack[parameters.Stop]
    ) -> ActiveFault:
        """Stop daemons with SIGTERM, and SIGKILL after `grace_s`; otherwise like `kill`."""
        return self._end_daemons("stop", nodes, params, for_good=for_good)

    def signal(
        self, node: str, signal: str | int, **params: Unpack[parameters.Signal]
    ) -> ActiveFault:
        """Send a signal such as "SIGHUP" to a daemon's first process, or to the `process` named.

        Healing resumes a stopped process, and starts a daemon that has ended within `grace_s`.
        After any other signal there is nothing to heal.
        """
        is_by_id = isinstance(params.get("process"), int)
        fault = self._inject(
            "signal",
            [node],
            {"signal": _name_signal(signal), **params},
            timeout_s=ROLLING_TIMEOUT_S,
            unrepeatable="it names a process by its id" if is_by_id else None,
        )
        proof: Any = fault.proof
        over = (SignalOutcome.WENT_ON, SignalOutcome.CHILD_ENDED)
        if all(proof[hit]["outcome"] in over for hit in fault.nodes):
            return _heal_at_once(fault)
        return fault

    def pause(self, *nodes: str, **params: Unpack[parameters.Daemon]) -> ActiveFault:
        """Suspend daemons with SIGSTOP. Healing resumes them."""
        return self._inject("pause", nodes, params)

    def restart(self, *nodes: str, **params: Unpack[parameters.Restart]) -> ActiveFault:
        """Kill and start daemons again and again. For one restart, use `kill(node).heal()`."""
        return self._inject("restart", nodes, params)

    def rolling_restart(self, *nodes: str, **params: Unpack[parameters.Rolling]) -> ActiveFault:
        """Stop and start one node after the other, by default all, and wait for the last."""
        return self._roll("rolling-restart", nodes, params)

    def reboot(self, *nodes: str) -> ActiveFault:
        """Restart machines. Healing waits until their daemons are ready."""
        return self._inject("reboot", nodes, {})

    def power(self, *nodes: str, **params: Unpack[parameters.Power]) -> ActiveFault:
        """Cut the power of machines, which lose unsynced data and start again at once.

        Peers keep half-open connections. With `stay_off=True`, the nodes stay down until healing.
        """
        return self._inject("power", nodes, params)

    def pod_delete(self, *nodes: str, **params: Unpack[parameters.Pod]) -> ActiveFault:
        """Delete pods, which their owner then replaces."""
        return self._inject("pod-delete", nodes, params)

    def pod_evict(self, *nodes: str, **params: Unpack[parameters.Pod]) -> ActiveFault:
        """Evict pods, as far as their disruption budget allows."""
        return self._inject("pod-evict", nodes, params)

    def stress(self, *nodes: str, **params: Unpack[parameters.Stress]) -> ActiveFault:
        """Keep processors, memory or disks busy."""
        return self._inject("stress", nodes, params)

    def disk(self, *nodes: str, **params: Unpack[parameters.Disk]) -> ActiveFault:
        """Make the disks under the data directories full, read-only, slow or failing."""
        return self._inject("disk", nodes, params)

    def fsync(self, *nodes: str, **params: Unpack[parameters.Fsync]) -> ActiveFault:
        """Let `fsync` fail, and drop the unsynced writes."""
        return self._inject("fsync", nodes, params)

    def corruption(self, *nodes: str, **params: Unpack[parameters.Corruption]) -> ActiveFault:
        """Change a data file. Healing does not restore it."""
        return self._inject("corruption", nodes, params)

    def upgrade(self, *nodes: str, **params: Unpack[parameters.Upgrade]) -> ActiveFault:
        """Like `rolling_restart`, with another build: by default the `upgrade_to` of `start`."""
        if "home" in params:
            params["home"] = str(Path(params["home"]).resolve())
        return self._roll("upgrade", nodes, params if nodes else {"spared": True, **params})

    def rollback(self, *nodes: str, **params: Unpack[parameters.Rollback]) -> ActiveFault:
        """Like `rolling_restart`, with the build that the test began with."""
        spared = {} if nodes else {"spared": True}
        return self._roll("upgrade", nodes, {**spared, **params, "rollback": True})

    def membership(self, *nodes: str, **params: Unpack[parameters.Membership]) -> ActiveFault:
        """Remove or add members, or transfer leadership, through the system's own API."""
        return self._inject("membership", nodes, params)

    def clock(self, *nodes: str, **params: Unpack[parameters.Clock]) -> ActiveFault:
        """Let wall clocks jump, or run fast or slow."""
        return self._inject("clock", nodes, params)

    def dns(self, *nodes: str, **params: Unpack[parameters.Dns]) -> ActiveFault:
        """Let name lookups get no answer, a slow one, or a wrong address."""
        return self._inject("dns", nodes, params)

    def admin(self, *nodes: str, **params: Unpack[parameters.Admin]) -> ActiveFault:
        """Carry out one of the system's `admin_commands`."""
        return self._inject("admin", nodes, params)

    @overload
    def file_crash(
        self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.FileCrash]
    ) -> ActiveFault: ...

    @overload
    def file_crash(
        self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.FileCrash]
    ) -> ArmedFault: ...

    def file_crash(
        self, *nodes: str, wait: bool = True, **params: Unpack[parameters.FileCrash]
    ) -> ActiveFault:
        """Kill daemons at a file operation."""
        return self._inject("file-crash", nodes, params, wait=wait)

    @overload
    def file_power(
        self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.FileCrash]
    ) -> ActiveFault: ...

    @overload
    def file_power(
        self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.FileCrash]
    ) -> ArmedFault: ...

    def file_power(
        self, *nodes: str, wait: bool = True, **params: Unpack[parameters.FileCrash]
    ) -> ActiveFault:
        """Cut the power at a file operation, which tears and reorders unsynced writes."""
        return self._inject("file-power", nodes, params, wait=wait)

    @overload
    def thread_pause(
        self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.ThreadPause]
    ) -> ActiveFault: ...

    @overload
    def thread_pause(
        self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.ThreadPause]
    ) -> ArmedFault: ...

    def thread_pause(
        self, *nodes: str, wait: bool = True, **params: Unpack[parameters.ThreadPause]
    ) -> ActiveFault:
        """Pause single threads at source lines or system calls."""
        return self._inject("thread-pause", nodes, params, wait=wait)

    def reset(self, *nodes: str, **params: Unpack[parameters.Reset]) -> ActiveFault:
        """Replace some replies of nodes by TCP resets."""
        return self._inject("reset", nodes, params)

    def cancel(self, *nodes: str, **params: Unpack[parameters.Cancel]) -> ActiveFault:
        """Let clients give up some requests while the system is working on them."""
        return self._inject("cancel", nodes, params)

    @overload
    def failpoint(
        self, *nodes: str, wait: Literal[True] = True, **params: Unpack[parameters.Failpoint]
    ) -> ActiveFault: ...

    @overload
    def failpoint(
        self, *nodes: str, wait: Literal[False], **params: Unpack[parameters.Failpoint]
    ) -> ArmedFault: ...

    def failpoint(
        self, *nodes: str, wait: bool = True, **params: Unpack[parameters.Failpoint]
    ) -> ActiveFault:
        """Delay or kill a Go program at a failpoint."""
        return self._inject("failpoint", nodes, params, wait=wait)

    def wipe(self, *nodes: str) -> ActiveFault:
        """Kill one node, and start it again with an empty disk."""
        return self._inject("wipe", nodes, {})

    def _end_daemons(
        self, nemesis: str, nodes: Sequence[str], params: Mapping[str, object], *, for_good: bool
    ) -> ActiveFault:
        if not for_good:
            return self._inject(nemesis, nodes, params)
        if params.get("daemon") is not None:
            raise UsageError("for_good applies to whole nodes", advice="leave out daemon=")
        if params.get("silent"):
            advice = "leave out for_good=True, and do not heal the fault"
            raise UsageError("a node is silent only until its fault is healed", advice=advice)
        self._connection.take(KeepDown(()))  # a cluster that cannot do that refuses it in time
        fault = self._inject(nemesis, nodes, params)
        self._connection.take(KeepDown(fault.nodes))
        return _heal_at_once(fault)  # which starts nothing

    def _roll(
        self, nemesis: str, nodes: Sequence[str], params: Mapping[str, object]
    ) -> ActiveFault:
        """Inject a fault that restarts nodes in turn, and heal it at once.

        Such a fault is over when its last node is ready, so the test need not heal it.
        """
        fault = self._inject(nemesis, nodes or ["all"], params, timeout_s=ROLLING_TIMEOUT_S)
        return _heal_at_once(fault)

    def _inject(
        self,
        nemesis: str,
        nodes: Sequence[str],
        params: Mapping[str, object],
        *,
        require_proof: bool = True,
        timeout_s: float = INJECT_TIMEOUT_S,
        wait: bool = True,
        unrepeatable: str | None = None,
        duration_s: float | None = None,
    ) -> ActiveFault:
        # A user's nemesis may be named like "tests/faults.py:Flood", which gives the id "Flood-1".
        short_name = Path(nemesis.rpartition(":")[2]).stem
        with self._counts_lock:
            self._fault_counts[short_name] += 1
            fault_id = f"{short_name}-{self._fault_counts[short_name]}"

        step = Inject(fault_id, nemesis, self._make_target(nodes), params)
        if duration_s is not None:
            step = InjectBriefly(step.id, step.kind, step.target, params, duration_s)
        self._connection.take(step, unrepeatable=unrepeatable)
        self._connection.fault_ids.append(fault_id)
        if not nodes and not (nemesis == "partition" and params.keys() & {"shape", "grudge"}):
            self._warn_of_missing_target(short_name)
        heal_timeout_s = max(LEAST_HEAL_TIMEOUT_S, self._description.recovery_bound_s)
        if not wait:
            answer = self._connection.take(AwaitArmed(fault_id, timeout_s))
            return ArmedFault(fault_id, answer.nodes, None, self._connection, heal_timeout_s)

        answer = self._connection.take(AwaitFault(fault_id, timeout_s))
        fault = ActiveFault(fault_id, answer.nodes, answer.value, self._connection, heal_timeout_s)

        reason = find_unproved_reason(fault.proof)
        if reason is not None and require_proof:
            fault.heal()
            advice = "to go on without a proof, use inject(..., require_proof=False)"
            raise StepError(f"{fault_id} was not proved ({reason})", advice=advice)
        return fault

    def _warn_of_missing_target(self, name: str) -> None:
        """Warn of a call without nodes, which is also what `kill(*nodes)` is for an empty list."""
        text = (
            f"{name} got no nodes, and so chose its own; "
            'if no list is empty by mistake, pass a target such as "one"'
        )
        self._connection.warn(text)

    def _make_target(self, nodes: Sequence[str]) -> object:
        """Return a list of nodes, a name such as "leader", or None to let the nemesis choose."""
        if not nodes:
            return None
        groups = (*fault_targets.NAMES, *self._description.roles)
        if len(nodes) == 1 and nodes[0] in groups and nodes[0] not in self._description.nodes:
            return nodes[0]
        self._require_nodes(nodes, groups if len(nodes) == 1 else ())
        return list(nodes)

    def _require_nodes(self, nodes: Sequence[object], other_names: Sequence[str] = ()) -> None:
        """Raise UsageError unless each item names a node.

        other_names: targets such as "leader". They are not accepted, only suggested for a typo.
        """
        node_names = self._description.nodes
        for node in nodes:
            if isinstance(node, list | tuple | set) and not node:
                raise UsageError("the list of nodes is empty", advice="pass at least one node")
            if callable(node):
                raise UsageError("a function is not a node", advice="call it, as in leader()")
            if isinstance(node, list | tuple | set):
                advice = "write *nodes; the other side of a partition is peers=[...]"
                raise UsageError("each node is an argument of its own", advice=advice)
            if node not in node_names:
                hint = did_you_mean(str(node), [*node_names, *other_names])
                raise UsageError(f"there is no node {node!r}; {hint}")


def _name_signal(signal: str | int) -> str:
    """Return "SIGHUP" for "HUP", `signal.SIGHUP` or 1."""
    if isinstance(signal, str):
        return f"SIG{signal.upper().removeprefix('SIG')}"
    try:
        return Signals(signal).name
    except ValueError:
        raise UsageError(f"{signal!r} is no signal", advice='write a name, as "SIGHUP"') from None
