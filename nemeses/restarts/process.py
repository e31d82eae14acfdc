"""Process faults: daemons are killed, terminated, restarted repeatedly or paused.

`params["daemon"]` names one daemon of each node; without it all of a node's daemons are hit. For a
restart, `params["down_s"]` and `params["up_s"]` are the times for which daemons are alternately
held down and left running.

`kill`, `stop` and `pause` act on all processes of a daemon, including those that went into the
background, as PostgreSQL's backends do. Processes are never identified by name, so those of other
runs are not touched.

The kernel closes the connections of a killed daemon, so its peers know at once. With
`params["silent"]`, a kill looks as if the machine had vanished: peers keep half-open connections,
and new ones time out. If it is "if-supported", hosts that cannot do that get a plain kill. Random
faults use that, since they are drawn before the hosts can be asked.
"""

import contextlib
from collections.abc import Iterator, Sequence
from contextvars import copy_context
from functools import partial
from typing import Annotated, ClassVar, Literal

import msgspec

from splitbrain.core.effects import KILL, Effect
from splitbrain.core.errors import (
    HarnessError,
    NotInjectedYetError,
    StillInjectingError,
    UsageError,
)
from splitbrain.core.facets import Network, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.forced_stop import MAX_GRACE_S
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.attempts import BackgroundAttempts
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    get_valid_nodes,
    read_detail,
    require_ready,
)
from splitbrain.nemeses.shared.repetition import Repetition

_STOP_POLL_S = 0.5
_SILENT_SHARE = 0.5
"""The share of a run's random kills that are silent."""
_SILENT_SHARE_IN_HUNTS = 0.25
"""It is lower in hunts, which have many short kills: clients are slow to return after a silence."""


class DaemonParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which daemon; None for all."""

    daemon: str | None = None


class KillParameters(DaemonParameters, frozen=True, kw_only=True):
    """Which daemon, and whether its peers are left to find out; see the module."""

    silent: bool | Literal["if-supported"] = False


class StopParameters(DaemonParameters, frozen=True, kw_only=True):
    """Which daemon, and the seconds from SIGTERM to SIGKILL; None for the daemon's own period."""

    grace_s: Annotated[float, msgspec.Meta(gt=0, le=MAX_GRACE_S)] | None = None


class RestartParameters(DaemonParameters, frozen=True, kw_only=True):
    """Which daemon, and how long it is alternately down and up."""

    down_s: Annotated[float, msgspec.Meta(gt=0)] = 0.2
    up_s: Annotated[float, msgspec.Meta(gt=0)] = 0.8


class _DaemonFault(NodeFault[DaemonParameters]):
    """A fault of one daemon of each node, or of all daemons."""

    parameters = DaemonParameters
    facet_method: ClassVar[str] = "kill"
    """The method of the `daemons` facet that injects it."""

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = msgspec.structs.asdict(self.read_parameters(fault))
        resolved = super().resolve(fault, view)
        assert isinstance(resolved.detail, dict)
        resolved.detail.update(parameters)
        return resolved

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Kill, terminate or pause the daemons; the proof names their processes.

        Raises: NotInjectedYetError while no target daemon runs.
        """
        nodes = get_valid_nodes(testbed, resolved)
        signal_daemons = getattr(testbed.daemons, self.facet_method)
        proof = signal_daemons(
            resolved.fault.id, nodes, _get_daemon_name(resolved), **self._get_options(resolved)
        )
        return Injection(resolved=resolved, proof=_require_hit_daemon(testbed, resolved, proof))

    def _get_options(self, resolved: ResolvedFault) -> dict[str, float]:
        """Return further keyword arguments for the facet."""
        del resolved
        return {}

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Start or resume what no other fault holds. Raises: NotReadyYetError until it is ready."""
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)


class Kill(_DaemonFault):
    """Kills daemons with SIGKILL, holds them down, and restarts them."""

    kind = "kill"
    effects = KILL
    parameters = KillParameters

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        return [
            self._draw_silence(fault, rng.child(fault.id), shape, _SILENT_SHARE)
            for fault in super().draw(rng, shape)
        ]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        return self._draw_silence(fault, rng, context, _SILENT_SHARE_IN_HUNTS)

    def _draw_silence(self, fault: Fault, rng: Keyed, context: DrawContext, share: float) -> Fault:
        """Return the fault, or with the probability `share` a silent one."""
        # A user's subclass may have other parameters, or name a daemon.
        may_be_silent = "silence" in context.powers and type(self) is Kill
        if may_be_silent and rng.child("silent").uniform(0, 1) < share:
            return msgspec.structs.replace(fault, params={**fault.params, "silent": "if-supported"})
        return fault

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        resolved = super().resolve(fault, view)
        assert isinstance(resolved.detail, dict)
        if not resolved.detail.get("silent"):  # so that old seeds give the same journal
            resolved.detail.pop("silent", None)
        elif resolved.detail["daemon"] is not None:
            raise UsageError("a silent kill hits a whole node", advice="leave out `daemon`")
        return resolved

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Kill the daemons; the proof names their processes, and says whether it was "silent".

        Raises: NotInjectedYetError while no target daemon runs, HarnessError if it must be silent
        and cannot.
        """
        network = _get_network_to_silence(testbed, resolved)
        if network is None:
            return super().inject(testbed, resolved)

        network.silence(resolved.fault.id, get_valid_nodes(testbed, resolved))
        try:
            killed = super().inject(testbed, resolved).proof
        except NotInjectedYetError:
            network.heal(resolved.fault.id)
            raise
        assert isinstance(killed, dict)
        return Injection(resolved=resolved, proof={**killed, "silent": True})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        if _get_silent(injection.resolved) and testbed.network is not None:
            testbed.network.heal(injection.layer)
        super().heal(testbed, injection)


def _get_silent(resolved: ResolvedFault) -> Value:
    return resolved.detail.get("silent") if isinstance(resolved.detail, dict) else None


def _get_network_to_silence(testbed: Testbed, resolved: ResolvedFault) -> Network | None:
    """Return the network if a kill is to be silent. Raises: HarnessError if it must, but cannot."""
    silent = _get_silent(resolved)
    if not silent:
        return None
    network = testbed.network
    reason = "this cluster has no network faults" if network is None else network.cannot_silence()
    if reason is None:
        return network
    if silent == "if-supported":
        return None
    raise HarnessError(f"{reason}: leave out `silent`")


class Pause(_DaemonFault):
    """Pauses daemons with SIGSTOP, and resumes them."""

    kind = facet_method = "pause"
    effects = (Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN)


class Stop(_DaemonFault):
    """Terminates daemons with SIGTERM, holds them down, and restarts them."""

    kind = "stop"
    facet_method = "terminate"
    effects = KILL
    stops_cleanly = True
    parameters = StopParameters

    def __init__(self) -> None:
        self._attempts = BackgroundAttempts()

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        resolved = super().resolve(fault, view)
        assert isinstance(resolved.detail, dict)
        if resolved.detail.get("grace_s") is None:  # so that old seeds give the same journal
            resolved.detail.pop("grace_s", None)
        return resolved

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Stop the daemons; the proof names the processes that were signalled and killed.

        Raises: StillInjectingError while they drain, so that other faults are healed on time.
        """
        stop = partial(super().inject, testbed, resolved)
        is_virtual_time = testbed.later is not None
        if is_virtual_time:  # threads are not allowed there
            return stop()
        # Stop the daemons in a background thread. If that outlasts `_STOP_POLL_S`, this call
        # raises, and the next call waits for the same attempt. The thread needs this thread's
        # context variables, which hold the run's watch for stuck agents.
        key = (resolved.fault.id, "inject")
        context = copy_context()
        return self._attempts.start_or_poll(
            key, lambda: context.run(stop), _STOP_POLL_S, StillInjectingError
        )

    def _get_options(self, resolved: ResolvedFault) -> dict[str, float]:
        """Return `grace_s` only if it is set, since a user's cluster may not accept the keyword."""
        if isinstance(resolved.detail, dict) and "grace_s" in resolved.detail:
            return {"grace_s": read_detail(resolved, "grace_s", float)}
        return {}


class Restart(_DaemonFault):
    """Kills daemons and starts them, repeatedly, for as long as the fault lasts."""

    kind = "restart"
    effects = KILL
    parameters = RestartParameters

    def __init__(self) -> None:
        self._loops: dict[str, Repetition] = {}

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        # The last argument of `log_uniform` only labels the draw, to make it independent.
        params: dict[str, Value] = {
            "down_s": round(rng.log_uniform(0.05, 1.0), 3),
            "up_s": round(rng.log_uniform(0.1, 3.0, 1), 3),
        }
        return msgspec.structs.replace(fault, params=params)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Kill the daemons and start the cycle; the proof names those that died."""
        injection = super().inject(testbed, resolved)
        down_s = read_detail(resolved, "down_s", float)
        up_s = read_detail(resolved, "up_s", float)
        daemon = _get_daemon_name(resolved)
        layer = injection.layer

        def take_turns() -> Iterator[float]:
            # The daemons are down already, and healing the layer is what starts them.
            while True:
                yield down_s
                with contextlib.suppress(HarnessError):  # the next cycle, or healing, tries again
                    testbed.daemons.heal(layer)
                    yield up_s
                    testbed.daemons.kill(layer, resolved.nodes, daemon)

        self._loops[layer] = Repetition(testbed, f"restart {layer}", take_turns())
        return injection

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        loop = self._loops.pop(injection.layer, None)
        if loop is not None:
            loop.stop()
        super().heal(testbed, injection)


def _get_daemon_name(resolved: ResolvedFault) -> str | None:
    return read_detail(resolved, "daemon", str | None)  # type: ignore[arg-type]


def _require_hit_daemon(testbed: Testbed, resolved: ResolvedFault, proof: Value) -> Value:
    """Return the proof of an injection, with a note for each node on which no daemon was running.

    Raises: NotInjectedYetError if no daemon was running on any target. The fault is healed first,
    so that it can be injected again later.
    """
    if not isinstance(proof, dict):
        return proof

    missed = [node for node, daemons in proof.items() if not has_hit_daemon(daemons)]
    if len(missed) == len(proof):
        testbed.daemons.heal(resolved.fault.id)
        nodes = ", ".join(missed or resolved.nodes)  # the proof omits nodes without daemons
        message = f"there is nothing to {resolved.fault.kind}: no daemon runs on {nodes}"
        raise NotInjectedYetError(message)

    marked_proof = dict(proof)
    for node in missed:
        node_proof = proof[node]
        if isinstance(node_proof, dict):
            marked_proof[node] = {**node_proof, "unproved": "no daemon ran there"}
    return marked_proof


def has_hit_daemon(proof: Value) -> bool:
    """Return whether part of a proof names anything: a process id, or a daemon's incarnation."""
    return any(map(has_hit_daemon, proof.values())) if isinstance(proof, dict) else bool(proof)
