"""Rolling restarts: one node after the other is stopped with SIGTERM and started again.

The next node waits until the one before it is ready. If a node does not get ready, the others are
left alone, and the fault is missed. The whole restart is the injection, so healing has nothing left
to undo.

A daemon may open its port long before it has rejoined its cluster, and stopping the next node then
would cost the quorum. So the restart also waits for `System.all_rejoined`, if the system has it.

The restart is a generator that yields whenever it must wait, because the simulator allows no
threads. `testbed.later` schedules a call in the simulator, and is None on real nodes.
"""

import contextvars
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Annotated

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, InterruptedRunError, StillInjectingError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import slots
from splitbrain.core.fault_targets import resolve
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.nemeses.restarts.process import has_hit_daemon
from splitbrain.nemeses.shared.node_fault import NodeFault, get_valid_nodes, require_ready
from splitbrain.user_code.calls import supervision
from splitbrain.util.polling import tries

_POLL_S = 0.05
_FIRST_ANSWER_S = 2.0
"""How long a system has to confirm that all nodes take part, before the first node stops."""


class RollingParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How the nodes take turns."""

    min_ready_s: Annotated[float, msgspec.Meta(ge=0, le=600)] = 0.0
    """How long a node is ready before the next one stops, like Kubernetes' `minReadySeconds`."""


class RollingRestart(NodeFault[RollingParameters]):
    """Restarts nodes one at a time, by default all of them."""

    kind = "rolling-restart"
    effects = (Effect.ENDS_PROCESS,)
    parameters = RollingParameters

    def __init__(self) -> None:
        self._under_way: dict[str, Generator[None, None, Value]] = {}

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        faults = [slot.fault(self.kind, "all", {"min_ready_s": 0.5}) for slot in slots(rng, shape)]
        # The injection includes starting the nodes again, so the fault can be healed at once.
        return [structs.replace(fault, duration_s=0.0) for fault in faults]

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        self.read_parameters(fault)  # raises for invalid parameters
        nodes = resolve("all" if fault.target is None else fault.target, view)
        return ResolvedFault(fault=fault, nodes=nodes, detail={"rolling": True})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Take the next step; the proof names the processes that have ended.

        Raises: StillInjectingError until the last node is ready, HarnessError if one does not get
        ready.
        """
        # The scheduler calls this method repeatedly. Each call resumes the fault's generator, whose
        # return value is the proof.
        steps = self._under_way.setdefault(resolved.fault.id, self._restart(testbed, resolved))
        try:
            next(steps)
        except StopIteration as end:
            return Injection(resolved=resolved, proof=end.value)

        if testbed.later is None:
            time.sleep(_POLL_S)
        raise StillInjectingError("its nodes were still restarting")

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Start daemons if the restart failed halfway. Raises: NotReadyYetError until ready."""
        self._under_way.pop(injection.layer, None)
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)

    def _restart(self, testbed: Testbed, resolved: ResolvedFault) -> Generator[None, None, Value]:
        """Restart the nodes in turn. Return the proof: by node, the processes that ended."""
        daemons = testbed.daemons
        layer = resolved.fault.id
        parameters = self.read_parameters(resolved.fault)

        was_whole = yield from _call(testbed, partial(confirm_all_nodes_joined, testbed))
        proof: dict[str, Value] = {}
        for node in get_valid_nodes(testbed, resolved):
            raise_if_interrupted()
            ended = yield from _call(testbed, partial(daemons.terminate, layer, [node]))
            proof[node] = ended.get(node, ended) if isinstance(ended, dict) else ended
            if not has_hit_daemon(ended):
                proof[node] = {"unproved": "no daemon ran there"}

            # Healing starts the daemons again. Wait while they are not ready yet (`starting`), or
            # while the simulator has yet to start them at all (`is_launching`).
            daemons.heal(layer)
            while daemons.starting([node]) or daemons.is_launching([node]):
                raise_if_interrupted()
                yield
            if (reason := daemons.why_not_started(node)) is not None:
                raise HarnessError(reason)

            if was_whole:
                yield from _call(testbed, partial(await_rejoin, testbed))
            yield from _wait(testbed, parameters.min_ready_s * testbed.pace)
        return proof


def raise_if_interrupted() -> None:
    """Abandon a fault after Ctrl-C, since going through all nodes may take minutes."""
    if supervision().is_interrupted():
        raise InterruptedRunError("the run was interrupted")


def confirm_all_nodes_joined(testbed: Testbed) -> bool:
    """Return whether the system confirms that all its nodes take part.

    If it does not, as when another fault keeps a node away, waiting for a rejoin is pointless.
    """
    return _ask_until_rejoined(testbed, _FIRST_ANSWER_S)


def await_rejoin(testbed: Testbed) -> None:
    """Wait until all nodes have rejoined, for at most the recovery bound.

    Running out of time is no error here: the checkers judge whether the system recovers.
    """
    _ask_until_rejoined(testbed, recovery_bound_s(testbed.facts))


def _ask_until_rejoined(testbed: Testbed, limit_s: float) -> bool:
    if testbed.all_rejoined is None:
        return False
    for _ in tries(limit_s * testbed.pace):
        raise_if_interrupted()
        with suppress(Exception):  # the method may raise while a node does not answer
            if testbed.all_rejoined():
                return True
    return False


def _call[T](testbed: Testbed, function: Callable[[], T]) -> Generator[None, None, T]:
    """Run a slow function in a thread, yield until it is done, and return its result.

    Yielding lets the scheduler heal other faults in the meantime.
    """
    if testbed.later is not None:
        # This is the simulator, in which the call takes effect at once.
        return function()

    with ThreadPoolExecutor(1, "nemesis") as thread:
        call = thread.submit(contextvars.copy_context().run, function)
        while not call.done():
            yield
    return call.result()


def _wait(testbed: Testbed, duration_s: float) -> Iterator[None]:
    """Yield until some real or virtual time has passed."""
    if testbed.later is None:
        deadline_s = time.monotonic() + duration_s
        while time.monotonic() < deadline_s:
            raise_if_interrupted()
            yield
    elif duration_s > 0:
        has_passed = threading.Event()
        testbed.later(duration_s, has_passed.set)
        while not has_passed.is_set():
            yield
