"""Sends a signal to one process of a daemon, such as SIGHUP to reload it or SIGSTOP to freeze it.

What the signal does is observed, and decides what the fault is. If it ends or stops the whole
daemon, the fault is like `kill` or `pause`. If it ends only the first process, the others go on
until healing, which kills them and starts the daemon anew.
"""

from contextvars import copy_context
from functools import partial
from typing import Annotated, Any, Literal

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.errors import StillInjectingError
from splitbrain.core.facets import DaemonsDefaults, SignalOutcome, Testbed
from splitbrain.core.fault import ClusterView, Fault, Injection, ResolvedFault
from splitbrain.core.forced_stop import MAX_GRACE_S
from splitbrain.core.optional_members import with_defaults
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.attempts import BackgroundAttempts
from splitbrain.nemeses.shared.node_fault import NodeFault, get_valid_nodes, require_ready

_POLL_S = 0.5

SignalName = Literal[
    "SIGHUP", "SIGINT", "SIGQUIT", "SIGILL", "SIGTRAP", "SIGABRT", "SIGBUS", "SIGFPE", "SIGKILL",
    "SIGUSR1", "SIGSEGV", "SIGUSR2", "SIGPIPE", "SIGALRM", "SIGTERM", "SIGCHLD", "SIGCONT",
    "SIGSTOP", "SIGTSTP", "SIGTTIN", "SIGTTOU", "SIGURG", "SIGXCPU", "SIGXFSZ", "SIGVTALRM",
    "SIGPROF", "SIGWINCH", "SIGIO", "SIGPWR", "SIGSYS",
]  # fmt: skip


class SignalParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which signal, which process by its name or id, and how long that may take to end."""

    signal: SignalName = "SIGSTOP"
    daemon: str | None = None
    process: int | str | None = None
    grace_s: Annotated[float, msgspec.Meta(gt=0, le=MAX_GRACE_S)] | None = None


class SignalProcess(NodeFault[SignalParameters]):
    """Signals one process on each node; see the module."""

    kind = "signal"
    effects = (Effect.ADMINISTERS,)
    """That of a signal after which the process goes on. Graver ones are recorded when seen."""
    parameters = SignalParameters

    def __init__(self) -> None:
        self._attempts = BackgroundAttempts()
        self._orphaned: dict[str, list[tuple[str, str]]] = {}
        """For each fault, the nodes and daemons whose processes have outlived the first."""

    def unavailable(self, testbed: Testbed) -> str | None:
        if with_defaults(testbed.daemons, DaemonsDefaults).starts_specs:
            return None
        return "only daemons that splitbrain starts on hosts get signals: use kill, stop or pause"

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        detail: Value = {"shape": parameters.signal, "daemon": parameters.daemon}
        return msgspec.structs.replace(super().resolve(fault, view), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Send the signal; the proof names each process, and what became of it.

        Raises: StillInjectingError while a process is watched, so that other faults heal on time.
        """
        send = partial(copy_context().run, self._send, testbed, resolved)
        key = (resolved.fault.id, "inject")
        return self._attempts.start_or_poll(key, send, _POLL_S, StillInjectingError)

    def _send(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        layer = resolved.fault.id
        request = {
            **msgspec.structs.asdict(self.read_parameters(resolved.fault)),
            "pace": testbed.pace,
        }
        daemons: Any = testbed.daemons
        proof = {}
        for node in get_valid_nodes(testbed, resolved):
            proof[node] = daemons.send_signal(node, request)
            daemon, outcome = proof[node]["daemon"], SignalOutcome(proof[node]["outcome"])
            if outcome is SignalOutcome.DAEMON_ENDED:
                daemons.kill(layer, [node], daemon)
            elif outcome is SignalOutcome.DAEMON_STOPPED:
                daemons.pause(layer, [node], daemon)
            elif outcome is not SignalOutcome.WENT_ON:
                daemons.hold_part(layer, node, daemon, outcome)
            if outcome is SignalOutcome.FIRST_ENDED:
                self._orphaned.setdefault(layer, []).append((node, daemon))
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Resume or start what the signal has hit. Raises: NotReadyYetError until it is ready."""
        for node, daemon in self._orphaned.get(injection.layer, ()):
            testbed.daemons.kill(injection.layer, [node], daemon)
        self._orphaned.pop(injection.layer, None)
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)
