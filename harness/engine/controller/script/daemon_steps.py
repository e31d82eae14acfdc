"""The steps that start nodes, perhaps with other settings, and that keep them down.

The problem: checkers and clients must know when a node does not run, or else they blame the system
for an outage, and keep dead connections. They learn that only from faults. But every fault is
healed before the final phase, and a node that the test keeps down must stay down.

The method: each time in which a test keeps daemons down is journaled as a `KeptDown` fault.
That fault only records: the daemons are held by the layer `KEPT_DOWN`, which only a start removes.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from splitbrain.core.cluster import daemons_facet
from splitbrain.core.crash_states import Layout
from splitbrain.core.effects import KILL
from splitbrain.core.errors import StepError, UsageError
from splitbrain.core.facets import KEPT_DOWN, Testbed
from splitbrain.core.fault import Injection, ResolvedFault
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operating import (
    DaemonStep,
    KeepDown,
    ListDaemons,
    PutFile,
    SpecChange,
    SpecChanges,
    StartNodes,
)
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import Quorum
from splitbrain.core.scenario import Inject
from splitbrain.core.script import Answer, StepStatus
from splitbrain.core.spec_changes import apply_changes, describe_changes, encode_spec
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.script.node_setup import (
    NodeSetup,
    find_operated_daemons,
    list_withheld,
    require_operated_daemons,
)
from splitbrain.engine.controller.script.node_steps import await_thread

STEADY_S = 0.5
"""How long started daemons must go on running, unless they are idle before. Many open their port
before they read their data."""
_IDLE_POLL_S = 0.02
_END_CHARACTERS = 200


class KeptDown(Nemesis):
    """Records that a test keeps daemons down; see the module. Only `DaemonSteps` uses it."""

    kind = KEPT_DOWN
    effects = KILL

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Hold down the "daemons" of one node, by default all, and end those that run."""
        (node,) = resolved.nodes
        names: Any = resolved.fault.params.get("daemons") or [None]
        for name in reversed(names):
            testbed.daemons.terminate(KEPT_DOWN, [node], name)
        proof: Value = {node: {"running": dict(testbed.daemons.running(node))}}
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Do nothing: the daemons run only once the test starts them."""


@dataclass(kw_only=True)
class DaemonSteps:
    """Takes a test's steps for daemons. Each method raises UsageError for an invalid step."""

    pacer: Pacer
    experiment: Experiment
    setup: NodeSetup
    specs: Specs
    """The daemons with which the run has begun."""
    heal_faults: Callable[[str], None]
    """Heals those of the test's faults that hold nothing down any more, after a node's start."""
    on_start: Callable[[], None]
    _faults: dict[str, list[str]] = field(default_factory=dict)
    """By node, the ids of its active `KeptDown` faults."""
    _fault_count: int = 0
    _starting: set[str] = field(default_factory=set)
    _unawaited: dict[str, list[str]] = field(default_factory=dict)
    """By node, the daemons that a step has launched without waiting."""
    _was_struck: bool = False
    """Whether an armed fault has killed a daemon during the last start."""

    def begin(self) -> None:
        """Journal the nodes that are stopped from the beginning."""
        for node in sorted(self.setup.stopped):
            withheld = list_withheld(self._get_specs(node))
            self._hold_down(node, [spec.name for spec in withheld])

    def take(self, step: DaemonStep) -> Waiting[Answer]:
        cluster = self.experiment.cluster
        if isinstance(step, ListDaemons):
            if cluster.cluster_kind.is_simulated:
                raise UsageError("simulated nodes run no programs", advice="use --cluster embedded")
            return Answer(value=[*map(encode_spec, self._get_specs(step.node))])

        if not cluster.cluster_kind.is_simulated:
            require_operated_daemons(cluster, "starting a node or keeping it down")
        if unknown := set(step.nodes) - set(cluster.topology.nodes):
            raise UsageError(f"there is no node {min(unknown)!r}")
        if busy := self._starting.intersection(step.nodes):
            raise UsageError(f"another thread is starting {min(busy)}")
        if isinstance(step, KeepDown):
            for node in step.nodes:
                self._keep_down(node)
            self._note_layout()
            return Answer(f"{', '.join(step.nodes)} stayed down" if step.nodes else "")

        self._starting.update(step.nodes)
        self._note_layout(step.nodes)
        try:
            return (yield from self._start(step))
        finally:
            self._starting.difference_update(step.nodes)
            self._note_layout()

    def note_file(self, step: PutFile) -> None:
        """Take note of a file that the test is about to write."""
        self.setup.edits += 1
        if self.setup.layouts:
            self.setup.put_files.append(step)
            self._note_layout()

    def adopt(self, layout: Layout) -> None:
        """Restore the layout that the nodes had in another run of the test, while none runs."""
        operated = require_operated_daemons(self.experiment.cluster, "a crash image")
        script = self.experiment.plan.script
        assert script is not None
        operated.forget_late_successes()
        for node, specs in self.specs.items():
            applied_count = len((script.changes or {}).get(node, ()))
            changes = layout.changes.get(node, ())[applied_count:]
            operated.set_specs(node, apply_changes(specs, changes))
            self.setup.edits += bool(changes or layout.files)
            if node in layout.stopped:
                self._keep_down(node)
            else:
                self._note_start(node, ())
        self.setup.postponed_set_up = None

    def _note_layout(self, starting: SpecChanges | None = None) -> None:
        if self.setup.layouts:
            self.setup.note_layout(self.specs, Quorum.of(self.experiment.facts), starting)

    def _get_specs(self, node: str) -> Sequence[DaemonSpec]:
        operated = find_operated_daemons(self.experiment.cluster)
        return self.specs[node] if operated is None else operated.get_specs(node)

    def _keep_down(self, node: str) -> None:
        self._unawaited.pop(node, None)
        serves_others = any(spec.serves_all_nodes for spec in self._get_specs(node))
        if node not in self.setup.stopped or serves_others:
            self._hold_down(node)
            self.setup.stopped.add(node)

    def _hold_down(self, node: str, daemons: Sequence[str] = ()) -> None:
        """Inject a `KeptDown` fault into some daemons of a node, by default all."""
        scheduler = self.pacer.scheduler
        if KeptDown.kind not in scheduler.nemeses:
            scheduler.nemeses = {**scheduler.nemeses, KeptDown.kind: KeptDown()}
        self._fault_count += 1
        fault_id = f"{node}-down-{self._fault_count}"
        params = {"daemons": list(daemons)} if daemons else {}
        scheduler.inject_now(
            Inject(fault_id, KeptDown.kind, [node], params).fault(self.pacer.now_s())
        )
        if scheduler.get_entry(fault_id).took_hold_s is None:
            raise StepError(f"{node} cannot be kept down: {scheduler.events[-1].error}")
        self._faults.setdefault(node, []).append(fault_id)

    def _start(self, step: StartNodes) -> Waiting[Answer]:
        """Start nodes. One whose daemon exits stays stopped, and loses this step's changes."""
        old_specs = {node: self._get_specs(node) for node in step.nodes}
        new_specs = {node: self._change(node, step.nodes[node]) for node in step.nodes}
        self.setup.edits += any(step.nodes.values())
        began_s = self.pacer.now_s()
        started = {
            node: self._prepare(node, step.nodes[node], new_specs[node]) for node in step.nodes
        }
        failures = yield from self._launch([*step.nodes])
        for node in step.nodes:
            started[node] = sorted({*started[node], *self._unawaited.pop(node, ())})

        # A workload cannot do without `after_start`, which in turn needs ready daemons.
        has_set_up = self.experiment.has_workload and implemented(
            self.experiment.system.after_start
        )
        waits = step.waits or (bool(has_set_up) and self._is_set_up_due(step.nodes))
        failures = failures or (yield from self._await_ready(started, waits=waits))
        self.setup.slowest_start_s = max(self.setup.slowest_start_s, self.pacer.now_s() - began_s)

        exited = {node: self._list_exited(node, started[node]) for node in failures}
        reasons = [self._add_log_end(failures[node], node, exited[node]) for node in failures]
        for node, changes in step.nodes.items():
            if exited.get(node):
                self._give_up(node, old_specs[node], exited[node])
            else:
                self._note_start(node, changes)
        if failures:
            status = StepStatus.FAILED if any(exited.values()) else StepStatus.TIMED_OUT
            return Answer("; ".join(reasons), status)

        self._was_struck = any(map(self._list_struck, step.nodes))
        if not waits:
            self._unawaited |= started
        elif not self._was_struck:
            yield from self._set_up_if_due()
        self.on_start()
        if not any(started.values()):
            return Answer(f"{', '.join(step.nodes)} ran already", value=False)
        texts = [f"{n} ({describe_changes(it)})" if it else n for n, it in step.nodes.items()]
        return Answer(f"started {', '.join(texts)}", value=True)

    def finish_struck_start(self) -> Waiting[None]:
        """Run `after_start` if a fault has hit the start that would have, and is healed now."""
        if not self._was_struck:
            return
        cluster = self.experiment.cluster
        daemons = daemons_facet(cluster)
        nodes = [node for node in cluster.topology.nodes if node not in self.setup.stopped]
        has_problem = any(self._list_struck(it) or daemons.why_not_started(it) for it in nodes)
        if not has_problem and daemons.starting(nodes) is None:
            self._was_struck = False
            yield from self._set_up_if_due()

    def _set_up_if_due(self) -> Waiting[None]:
        if self.setup.postponed_set_up is not None and self._is_set_up_due():
            yield from await_thread(self.setup.postponed_set_up)
            self.setup.postponed_set_up = None

    def _is_set_up_due(self, starting: Collection[str] = ()) -> bool:
        """Return whether `after_start` has been postponed, and can run once these nodes do."""
        setup = replace(self.setup, stopped=self.setup.stopped.difference(starting))
        quorum = Quorum.of(self.experiment.facts)
        return setup.postponed_set_up is not None and setup.can_set_up(quorum)

    def _change(self, node: str, changes: Sequence[SpecChange]) -> Sequence[DaemonSpec]:
        if changes:
            require_operated_daemons(self.experiment.cluster, "configure=")
        if any("logs" in change.fields for change in changes):
            message = "a daemon's `logs` are fixed once the run has begun"
            raise UsageError(message, advice="change them with splitbrain.start(configure=...)")
        return apply_changes(self._get_specs(node), changes)

    def _prepare(
        self, node: str, changes: Sequence[SpecChange], specs: Sequence[DaemonSpec]
    ) -> list[str]:
        """Hold down the daemons that are to start, and return their names.

        These are the ones that do not run, and those that run with settings which have changed.
        """
        facet: Any = self.experiment.cluster.daemons
        down = {*facet.list_down(node)}
        names = sorted({*down, *(change.daemon for change in changes)})
        is_held = node in self.setup.stopped and down.issuperset(names)
        if names and not is_held:
            self._hold_down(node, names)
        if operated := find_operated_daemons(self.experiment.cluster):
            operated.set_specs(node, specs)
            for name in names:
                operated.mark_log(node, name, ACTION_MARK)
        return names

    def _await_ready(
        self, started: dict[str, list[str]], *, waits: bool
    ) -> Waiting[Mapping[str, str]]:
        """Wait until the nodes are ready or one has failed, which the others may need.

        Return why, by node. A daemon that seemed to run may only have been exiting. It is then
        started too, and added to `started`. waits: if False, only such daemons are awaited.
        """
        daemons = daemons_facet(self.experiment.cluster)
        is_steady = not waits
        while True:
            running = self._list_running(started)
            nodes = [node for node in started if running[node] or (waits and started[node])]
            yield from self._await_decision(running, started if waits else {})
            if ended := self._hold_ended(running):
                for node in ended:
                    started[node] += ended[node]
                if refusals := (yield from self._launch([*ended])):
                    return refusals
                is_steady = not waits
            elif is_steady:
                break
            else:
                yield from self._await_steady(started)
                is_steady = True

        failures = {}
        for node in nodes:
            if reason := daemons.why_not_started(node):
                failures[node] = reason
            elif (
                waits
                and not daemons.starting([node])
                and (names := self._list_exited(node, started[node]))
            ):
                lines = daemons.last_lines(node, names[0])
                failures[node] = f"{node}: the daemon {names[0]} ended after its start: {lines}"
        return failures

    def _list_running(self, started: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
        """Return by node the daemons that a step has left alone. Simulated ones end at once."""
        operated = find_operated_daemons(self.experiment.cluster)
        return {
            node: [it.name for it in operated.get_specs(node) if it.name not in started[node]]
            if operated
            else []
            for node in started
        }

    def _await_decision(
        self, running: Mapping[str, Sequence[str]], started: Mapping[str, Sequence[str]]
    ) -> Waiting[None]:
        """Wait until these daemons are ready, or one is not going to be."""
        daemons = daemons_facet(self.experiment.cluster)
        operated = find_operated_daemons(self.experiment.cluster)
        checks = [operated.check_again(node, running[node]) for node in running] if operated else []
        nodes = [node for node in started if started[node]]

        def is_decided() -> bool:
            is_starting = daemons.starting(nodes) is not None or daemons.is_launching(nodes)
            is_pending = is_starting or any(is_open() for is_open in checks)
            return not is_pending or any(map(daemons.why_not_started, {*nodes, *running}))

        # Each daemon has a time limit of its own.
        yield from self.pacer.wait_until(is_decided, math.inf)

    def _hold_ended(self, running: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
        """Prepare the start of those daemons that have exited meanwhile; return them by node."""
        ended = {}
        for node in running:
            if running[node] and (names := self._list_exited(node, running[node])):
                self._hold_down(node, names)
                ended[node] = names
        return ended

    def _await_steady(self, started: Mapping[str, Sequence[str]]) -> Waiting[None]:
        """Give daemons a moment to exit: those that were started, or else those that ran."""
        operated = find_operated_daemons(self.experiment.cluster)
        if operated is None or not any(started.values()):
            yield from self.pacer.sleep(STEADY_S if operated or any(started.values()) else 0)
            return

        def are_idle() -> bool:
            return all(operated.are_idle(node, names) for node, names in started.items())

        deadline_s = self.pacer.now_s() + STEADY_S
        idle_checks = 0  # in a row, since a busy daemon may pause for an instant
        while idle_checks < 2 and self.pacer.now_s() < deadline_s:
            yield from self.pacer.sleep(_IDLE_POLL_S)
            idle_checks = idle_checks + 1 if (yield from await_thread(are_idle)) else 0

    def _list_exited(self, node: str, started: Sequence[str]) -> list[str]:
        """Return the daemons that have exited, even if a supervisor has started them again."""
        facet: Any = self.experiment.cluster.daemons
        down = {*facet.list_down(node)} - {*self._list_struck(node)}
        exited = down.union(facet.list_start_exits(node))
        return [name for name in started if name in exited]

    def _list_struck(self, node: str) -> list[str]:
        """Return the daemons that an armed fault has killed since this step has launched them."""
        operated = find_operated_daemons(self.experiment.cluster)
        return [] if operated is None else operated.list_held_down(node)

    def _add_log_end(self, reason: str, node: str, exited: Sequence[str]) -> str:
        """Add the end of a daemon's last line if `reason` has cut it off. Causes come last."""
        operated = find_operated_daemons(self.experiment.cluster)
        if operated is None or not exited:
            return reason
        output = operated.read_log_end(node, exited[0], 4 * _END_CHARACTERS)
        lines = output.rpartition(ACTION_MARK)[2].splitlines()
        said = [line.strip() for line in lines if line.strip() and "splitbrain: " not in line]
        ending = said[-1][-_END_CHARACTERS:] if said else ""
        return reason if ending in reason else f"{reason} ... {ending}"

    def _give_up(self, node: str, old_specs: Sequence[DaemonSpec], exited: Sequence[str]) -> None:
        """Keep a node down whose start has failed, and mark the exits as known to the test."""
        if node in self.setup.stopped:
            self.experiment.cluster.daemons.terminate(KEPT_DOWN, [node])
        self._keep_down(node)
        if operated := find_operated_daemons(self.experiment.cluster):
            operated.set_specs(node, old_specs)
            for name in exited:
                operated.mark_log(node, name, EXPECTED_EXIT_MARK)

    def _note_start(self, node: str, changes: Sequence[SpecChange]) -> None:
        self.setup.changes[node] = (*self.setup.changes.get(node, ()), *changes)
        self.setup.stopped.discard(node)
        self.setup.never_started.discard(node)
        for fault_id in self._faults.pop(node, ()):
            self.pacer.scheduler.heal_now(fault_id)
        if not self._list_struck(node):
            self.heal_faults(node)

    def _launch(self, nodes: Sequence[str]) -> Waiting[Mapping[str, str]]:
        """Start the daemons that are held down; return by node why one could not be launched."""
        facet: Any = self.experiment.cluster.daemons
        network = self.pacer.scheduler.testbed.network

        def start() -> Mapping[str, str]:
            if network is not None:
                network.end_silence(nodes)  # that of a silent kill, or of a power cut
            refusals: Mapping[str, str] = facet.start_held(nodes)
            return refusals

        if self.experiment.cluster.cluster_kind.is_simulated:
            return start()
        return (yield from await_thread(start))
