"""Takes the steps of a test that inject and heal faults, and tells the test how they went.

A `ScenarioPlayer` does the work. But it goes on or ends quietly when a fault does not come about,
whereas a test has to learn why. So each step here also returns an `Answer`.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from msgspec import structs

from splitbrain.core.cluster import Cluster
from splitbrain.core.effects import KILL, Effect
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import NO_PROOF, Fault
from splitbrain.core.journal import FaultState
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operating import AwaitArmed
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Heal, Inject
from splitbrain.core.script import Answer, SourceLine, StepStatus
from splitbrain.core.value import Value
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.faults.fault_scheduler import ScheduledFault
from splitbrain.engine.controller.faults.pacer import FINISHED_STATES, Pacer, Waiting
from splitbrain.engine.controller.faults.scenario_player import ScenarioPlayer

BLOCKED_S = 2.0
"""How long a test waits for a healing that its other faults may be blocking."""
RESTARTING = frozenset(
    {Effect.ENDS_PROCESS, Effect.REBOOTS, Effect.UPGRADES, Effect.LOSES_ALL_DATA}
)
"""The effects of the faults after which daemons start again."""


@dataclass(kw_only=True)
class FaultSteps:
    """Takes a test's steps for faults. Each method raises UsageError for an invalid step."""

    pacer: Pacer
    player: ScenarioPlayer
    cluster: Cluster
    find_nemesis: Callable[[Fault, Testbed, Cluster], Nemesis]
    on_new_nemesis: Callable[[Nemesis], None]
    on_repair: Callable[[], None]
    """Is called when daemons that had failed to start are up after all."""
    stops_on_corruption: bool
    """Whether a node with damaged files may refuse to start."""
    new_nemeses: list[str] = field(default_factory=list)
    """The names of the nemeses that the test has used, and the plan does not have."""
    _entries: dict[str, ScheduledFault] = field(default_factory=dict)
    _failed_starts: set[str] = field(default_factory=set)
    """The ids of the faults whose last `heal` has reported a daemon that did not come up."""
    _armed_lines: dict[str, SourceLine] = field(default_factory=dict)
    """The faults that the test has armed and not waited for, each with its line."""
    _started_nodes: dict[str, set[str]] = field(default_factory=dict)
    """For each fault, those of its nodes that the test has started while it was active."""

    def prepare(self, step: Inject) -> Inject:
        """Add the nemesis that a step names to the scheduler, unless it is there already.

        Return the step with the name that the test used replaced by the nemesis's own `kind`, under
        which the scheduler knows it.
        """
        if step.id in self._entries:
            raise UsageError(f"two faults have the id {step.id!r}")
        scheduler = self.pacer.scheduler
        nemesis = self.find_nemesis(step.fault(), scheduler.testbed, self.cluster)
        if nemesis.kind not in scheduler.nemeses:
            scheduler.nemeses = {**scheduler.nemeses, nemesis.kind: nemesis}
            self.new_nemeses.append(step.kind)
            self.on_new_nemesis(nemesis)
        return structs.replace(step, kind=nemesis.kind)

    def inject(self, step: Inject) -> Waiting[Answer]:
        yield from self.player.take_step(step)
        self._entries[step.id] = self.pacer.scheduler.get_entry(step.id)
        return Answer()

    def await_fault(self, step: AwaitFault) -> Waiting[Answer]:
        entry = self._get_entry(step.fault)
        was_armed = self._armed_lines.pop(step.fault, None) is not None
        is_active = yield from self.player.take_step(step)
        if not is_active:
            scheduler = self.pacer.scheduler
            # Cancel the fault. Otherwise it could take hold later, when the test does not expect
            # it.
            scheduler.heal_now(step.fault)
            errors = [event.error for event in scheduler.events if event.fault == step.fault]
            last_error = [*filter(None, errors)][-1]
            text = f"{step.fault} did not take hold: {last_error}"
            if entry.is_armed and not was_armed:
                text += "; to trigger it with a later step, pass wait=False"
            return Answer(text, StepStatus.FAILED)

        assert entry.injection is not None
        proof = entry.injection.proof or NO_PROOF
        return Answer(f"{step.fault} hit {', '.join(entry.nodes)}", nodes=entry.nodes, value=proof)

    def await_armed(self, step: AwaitArmed, line: SourceLine) -> Waiting[Answer]:
        entry = self._get_entry(step.fault)
        beginning = (FaultState.PLANNED, FaultState.INJECTING)
        yield from self.pacer.wait_until(
            lambda: entry.is_armed or entry.state not in beginning, step.within_s
        )
        if entry.state not in beginning or not entry.is_armed:  # it has fired already, or failed
            return (yield from self.await_fault(AwaitFault(step.fault, 0)))
        entry.retry_until_s = math.inf
        self._armed_lines[step.fault] = line
        return Answer(f"{step.fault} was armed on {', '.join(entry.nodes)}", nodes=entry.nodes)

    def look_for_proof(self, fault_id: str, *, is_last_time: bool) -> Value:
        """Return the proof of an armed fault; None if it has not fired.

        is_last_time: whether the test gives the fault up, and so needs no warning of that.
        """
        entry = self._get_entry(fault_id)
        self.pacer.scheduler.retry_now(fault_id)
        if is_last_time:
            self._armed_lines.pop(fault_id, None)
        if entry.injection is None or entry.took_hold_s is None:
            return None
        return entry.injection.proof

    def describe_unfired_faults(self) -> list[str]:
        """Return a sentence for each armed fault that never fired, unless the test was told."""
        for fault_id in self._armed_lines:
            self.pacer.scheduler.retry_now(fault_id)
        return [
            f"{line}: {fault_id} was armed, but never fired ({self._entries[fault_id].waits_for})"
            for fault_id, line in self._armed_lines.items()
            if self._entries[fault_id].took_hold_s is None
        ]

    def heal_restarted(self, node: str) -> None:
        """Heal the faults that had only ended daemons, once the test has started all of those."""
        for entry in self._entries.values():
            if entry.state != FaultState.ACTIVE or node not in entry.nodes:
                continue
            assert entry.recorder is not None
            if entry.recorder.effects() == {*KILL}:
                started = self._started_nodes.setdefault(entry.fault.id, set())
                started.add(node)
                if started >= {*entry.nodes}:
                    self.pacer.scheduler.heal_now(entry.fault.id)

    def heal(self, step: Heal) -> Waiting[Answer]:
        """Heal a fault, and wait until its daemons are ready, healing fails, or time is up.

        Another active fault may block the healing, and the test cannot heal that one while it waits
        here. So if other faults are active after `BLOCKED_S`, and this one is not just waiting for
        its daemons, the step succeeds, and the scheduler goes on trying in the background.

        After a failure, the same step tries again, since the test may have repaired the cause.
        """
        entry = self._get_entry(step.fault)
        if step.fault in self._armed_lines:
            self.pacer.scheduler.retry_now(step.fault)
        self._retry_healing(entry)
        yield from self.player.take_step(Heal(step.fault, min(step.within_s, BLOCKED_S)))

        def is_blocked() -> bool:
            # This fault is healing by now, so any active fault is another one.
            return not entry.awaits_daemons and bool(self.pacer.scheduler.describe_active_faults())

        def is_decided() -> bool:
            return entry.state in FINISHED_STATES or entry.heal_error is not None or is_blocked()

        yield from self.pacer.wait_until(is_decided, step.within_s - BLOCKED_S)
        if entry.state in FINISHED_STATES:  # it is healed, or it never took hold
            return (yield from self._await_daemons(step, entry))
        if entry.heal_error is not None:
            return Answer(f"{step.fault} was not healed: {entry.heal_error}", StepStatus.FAILED)
        if step.within_s == 0 or is_blocked():  # the scheduler keeps trying
            return Answer(f"{step.fault} began to heal")
        return Answer(self._explain_slow_healing(step, entry), StepStatus.TIMED_OUT)

    def list_active(self) -> list[str]:
        """Return the ids of the test's faults whose healing has not begun."""
        return [key for key, entry in self._entries.items() if entry.state == FaultState.ACTIVE]

    def list_faults_on_clients(self) -> dict[str, frozenset[str]]:
        """Return the active faults, each with the nodes whose links to the clients it hits."""
        recorders = {key: self._entries[key].recorder for key in self.list_active()}
        return {key: it.client_links for key, it in recorders.items() if it is not None}

    def list_unhealed(self) -> list[str]:
        """Return the ids of the test's faults that are not over, the latest first."""
        return [
            fault_id
            for fault_id, entry in reversed(self._entries.items())
            if entry.state not in FINISHED_STATES or fault_id in self._failed_starts
        ]

    def heal_all(self, within_s: float) -> Waiting[Answer]:
        """Heal the test's faults; return the first answer that is a failure."""
        fault_ids = self.list_unhealed()
        # Begin all healings first, since the daemons of one fault may need those of another.
        for limit_s in (0, within_s):
            for fault_id in fault_ids:
                answer = yield from self.heal(Heal(fault_id, limit_s))
                if answer.status is not StepStatus.DONE:
                    return answer
        return Answer()

    def _retry_healing(self, entry: ScheduledFault) -> None:
        """Repeat at once what has failed in an earlier attempt, if there was one."""
        has_failed = entry.state == FaultState.HEALING and entry.heal_error is not None
        if has_failed and not entry.is_heal_broken:
            entry.heal_error = None
            entry.heal_at_s = self.pacer.now_s()
        elif entry.fault.id in self._failed_starts:
            for node in entry.nodes:
                self.pacer.scheduler.testbed.daemons.retry_start(node)

    def _await_daemons(self, step: Heal, entry: ScheduledFault) -> Waiting[Answer]:
        """Finish the healing of a fault that is over, and say whether its daemons came up."""
        daemons = self.pacer.scheduler.testbed.daemons
        is_retry = step.fault in self._failed_starts

        def is_start_decided() -> bool:
            is_starting = is_retry and daemons.starting(entry.nodes) is not None
            return not is_starting and not daemons.is_launching(entry.nodes)

        is_decided = yield from self.pacer.wait_until(is_start_decided, step.within_s)
        yield from self._await_blocked_healings(step.within_s)
        has_restarted = entry.recorder is not None and entry.recorder.effects() & RESTARTING
        if step.within_s == 0 or not has_restarted:
            return Answer(f"{step.fault} was healed")

        refusing = [
            node for node in self._find_damaged_nodes(entry) if daemons.why_not_started(node)
        ]
        others = [node for node in entry.nodes if node not in refusing]
        reasons = [*filter(None, map(daemons.why_not_started, others))]
        if is_retry and not is_decided:
            reasons.append(self._describe_unready_daemons(entry))
        if reasons:
            self._failed_starts.add(step.fault)
            text = f"a daemon did not come up after {step.fault}: {one_line('; '.join(reasons))}"
            has_exited = any(map(daemons.list_start_exits, others))
            return Answer(text, StepStatus.TIMED_OUT, has_daemon_exited=has_exited)
        if is_retry:
            self._failed_starts.discard(step.fault)
            self.on_repair()
        if refusing:
            nodes = ", ".join(refusing)
            return Answer(f"{step.fault} was healed, but {nodes} did not start with damaged files")
        return Answer(f"{step.fault} was healed")

    def _find_damaged_nodes(self, entry: ScheduledFault) -> list[str]:
        """Return the nodes of a fault that need not start, since it or another damaged them."""
        damaged = {
            node
            for other in self._entries.values()
            if other.recorder is not None and self.stops_on_corruption
            for node in other.recorder.list_nodes(Effect.DAMAGES_FILES)
        }
        return [node for node in entry.nodes if node in damaged]

    def _describe_unready_daemons(self, entry: ScheduledFault) -> str:
        """Return that a fault's daemons are still starting, with the last lines of each."""
        testbed = self.pacer.scheduler.testbed
        text = f"the daemons of {', '.join(entry.nodes)} were not ready"
        for node in entry.nodes:
            with suppress(HarnessError):
                names = testbed.daemons.running(node) if testbed.daemons.starting([node]) else ()
                for name in names:
                    if lines := testbed.daemons.last_lines(node, name):
                        text += f"; {name} on {node} said: {lines}"
        return text

    def _explain_slow_healing(self, step: Heal, entry: ScheduledFault) -> str:
        text = f"{step.fault} was not healed within {step.within_s * self.pacer.pace:g} s"
        if entry.awaits_daemons:
            text += f": {self._describe_unready_daemons(entry)}"
        if self.pacer.scheduler.describe_active_faults():
            text += "; if they need nodes that other faults hold, use heal(wait=False)"
        return text

    def await_failover(self, step: AwaitQuorum) -> Waiting[Answer]:
        """Wait until the nodes that the active faults have spared serve requests."""
        service = self.pacer.service
        yield from self.player.take_step(step)

        absence = service.current_absence()
        if absence is None:
            message = "the system does not promise to fail over under the active faults"
            advice = "declare `tolerates`, or use wait_for_operations()"
            raise UsageError(message, advice=advice)
        if service.does_rest_serve(absence):
            return Answer("the other nodes served")
        faults = " and ".join(self.pacer.scheduler.describe_active_faults())
        bound = f"the recovery bound of {self.pacer.recovery_bound_s:g} s"
        text = f"the other nodes did not serve within {bound}, under {faults}"
        return Answer(text, StepStatus.TIMED_OUT)

    def _await_blocked_healings(self, within_s: float) -> Waiting[None]:
        """Wait for the healings that earlier calls of `heal` left running in the background.

        Do so only if no fault is active any more, since an active fault may still block them.
        """
        if self.pacer.scheduler.describe_active_faults():
            return
        healing = [entry for entry in self._entries.values() if entry.state == FaultState.HEALING]
        yield from self.pacer.wait_until(
            lambda: all(entry.state in FINISHED_STATES or entry.heal_error for entry in healing),
            within_s,
        )

    def _get_entry(self, fault_id: str) -> ScheduledFault:
        if fault_id not in self._entries:
            raise UsageError(f"the fault {fault_id!r} was never injected")
        return self._entries[fault_id]
