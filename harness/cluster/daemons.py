"""The system's daemons on all nodes: starts, stops, kills, pauses and resumes them.

This is the controller's side; `agent/daemons.py` does the work on each node.

A *target* is a pair of a node and a daemon's name. A fault's layer *holds* its targets down or
paused. Faults may overlap, so a daemon runs again only when it is *free*: no layer holds it.

Healing does not wait for a restarted daemon, which may need nodes that are still down. Instead a
thread waits until it is ready, and is listed in `_starting` meanwhile. If the daemon must start
after others, its *prerequisites*, that thread first waits for those. A new fault removes the entry,
which tells the thread that its work no longer counts.

A daemon that runs once is ready when it has succeeded. It is then *finished*, and is treated as if
its node did not have it. Until then it is a daemon like any other, except that its dependents never
start without it.
"""

import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Any, override

from splitbrain.cluster import signals
from splitbrain.cluster.agent.fatal_lines import READ_BYTES, fatal_lines
from splitbrain.cluster.agent.paths import LOGS
from splitbrain.cluster.agent_client import AgentHost, NodeRefusedError, ask
from splitbrain.cluster.layers import DaemonLayers, Hold, Target
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import (
    ERRORS_AND_EXITS,
    ContractError,
    DaemonExitError,
    DaemonStartError,
    HarnessError,
    SetupError,
    UsageError,
)
from splitbrain.core.facets import KEPT_DOWN, Daemons, ResourceUsage, SignalOutcome
from splitbrain.core.forced_stop import DEFAULT_GRACE_S, ForcedStop
from splitbrain.core.host import Host
from splitbrain.core.start_order import awaited_daemons, stop_order
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.own_polls import call_as_own_poll
from splitbrain.util.polling import pause_after, shorten_early_pause, wait_until

logger = logging.getLogger(__name__)

_MARGIN_S = 30.0
_BACK_LIMIT_S = 10.0
"""How long the daemons of a rebooted node are awaited."""
_POLL_S = 0.02
_AFTER_FAILURE_S = 5.0
"""How long `start` still waits for the other nodes after one has failed.

The wait is short, since they may need the failed node to get ready. It is not zero, since they may
be about to fail too, and then the error of the first node in order should be reported.
"""
_PEER_LIMIT_S = 10.0
"""How long a restart waits for each earlier daemon of the same name on another node. The wait is
limited, since that peer may need this daemon for a quorum before it gets ready."""
_SENT_FIELDS = (
    *("name", "argv", "data_dirs", "rewritten_dirs", "logs", "ports", "restarts", "runs_once"),
    *("ready_port", "ready_line", "ready_timeout_s", "stop_signal", "stop_target"),
)


class AgentDaemons(Daemons):
    """The `daemons` facet over SSH, which also starts and stops the daemons of a run.

    environment: variables for every daemon (the clock preload); the daemon's own take precedence.
    """

    starts_specs = True
    adjust_specs: Callable[[str, Sequence[DaemonSpec]], Sequence[DaemonSpec]] | None = None
    """Applies a test's changes to the daemons with which an upgrade replaces those of a node."""

    def __init__(
        self,
        host: Callable[[str], AgentHost],
        addresses: Mapping[str, str],
        environment: Mapping[str, str],
    ) -> None:
        self._host = host
        self._addresses = addresses
        self._environment = environment
        self._specs: dict[str, dict[str, DaemonSpec]] = {}
        self._layers = DaemonLayers()
        self._ended = False
        self._lock = threading.RLock()
        self._starting: dict[Target, threading.Thread] = {}
        self._start_errors: dict[Target, HarnessError] = {}
        self._give_up_s = math.inf
        """When `start` stops waiting for the other nodes, once one node has failed."""
        self._prerequisites: Mapping[Target, Sequence[Target]] = {}
        """For each daemon, those that must be ready before it is restarted."""
        self._finished: set[Target] = set()
        self._finished_at_start: set[Target] = set()
        self._rebooting: set[str] = set()
        self._forced_stops: dict[str, list[ForcedStop]] = {}
        self._find_last_to_stop: Callable[[], Collection[str]] = tuple

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes, and wait until each is ready.

        Return how many seconds each node took.
        Raises: SetupError naming the daemon, with the last lines of its log.
        """
        with self._lock:
            self._ended = False
            self._specs = {
                node: {spec.name: spec for spec in listed} for node, listed in specs.items()
            }
            self._prerequisites = awaited_daemons(specs)
            began_s = time.monotonic()
            withheld = {*self._layers.targets(KEPT_DOWN)}
            self._refuse_withheld_jobs(withheld)
            skipped = withheld | self._finished
            wanted = {
                node: {name: spec for name, spec in listed.items() if (node, name) not in skipped}
                for node, listed in self._specs.items()
            }
            nodes = [node for node in wanted if wanted[node] or not self._specs[node]]

            def await_node(node: str) -> float:
                try:
                    self._await_ready(node, wanted[node])
                except SetupError:
                    self._give_up_s = min(self._give_up_s, time.monotonic() + _AFTER_FAILURE_S)
                    raise
                return time.monotonic() - began_s

            on_nodes(nodes, lambda node: self._start(node, wanted[node]))
            try:
                # A daemon may need the other nodes to get ready, so all are started first.
                return on_nodes(nodes, await_node)
            finally:
                self._give_up_s = math.inf
                self._finished_at_start = {*self._finished}

    def _refuse_withheld_jobs(self, withheld: Collection[Target]) -> None:
        """Refuse to start a daemon before one that runs once, and whose node is still stopped."""
        for node, name in sorted(self._prerequisites.keys() - withheld):
            for job_node, job in self._list_awaited_jobs((node, name)):
                if (job_node, job) in withheld:
                    message = f"{name} on {node} starts after {job}, but {job_node} is stopped"
                    raise UsageError(message, advice=f"name {node} in stopped= too")

    def _list_awaited_jobs(self, target: Target) -> list[Target]:
        """Return the prerequisites of a daemon that run once, and have not succeeded yet."""
        return [
            (node, name)
            for node, name in self._prerequisites.get(target, ())
            if self._specs[node][name].runs_once and (node, name) not in self._finished
        ]

    def forget_late_successes(self) -> None:
        """Let the daemons that have run once since `start` run again, since their data is gone."""
        with self._lock:
            self._layers.add(KEPT_DOWN, Hold.DOWN, self._finished - self._finished_at_start)
            self._finished = {*self._finished_at_start}

    def _is_given_up(self) -> bool:
        """Return whether `start` has failed on another node, so that waiting is of no use."""
        return time.monotonic() > self._give_up_s

    @override
    def stop_last(self, find_nodes: Callable[[], Collection[str]]) -> None:
        self._find_last_to_stop = find_nodes

    def stop(self) -> None:
        """Stop all daemons for good, each before those that it has started after.

        All nodes are told first, so that an exit at the loss of a peer is not logged as a crash.
        """
        last = self._find_last_to_stop()
        self._find_last_to_stop = tuple
        with self._lock:
            self._ended = True
            self._layers.remove_all(KEPT_DOWN)  # the hosts may serve another run
            self.adjust_specs = None
            # The stack calls the last one first, and goes on after an error.
            with contextlib.ExitStack() as stack:
                for group in reversed([*stop_order(self._prerequisites)]):
                    stack.callback(self._send, "end", [it for it in group if it[0] in last])
                    stack.callback(self._send, "end", [it for it in group if it[0] not in last])
                self._send("let-end", [*self._prerequisites])

    def kill(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        return self._hold(layer, Hold.DOWN, "kill", nodes, daemon)

    def terminate(
        self,
        layer: str,
        nodes: Sequence[str],
        daemon: str | None = None,
        *,
        grace_s: float | None = None,
    ) -> Value:
        """Stop the daemons of each node in turn. Other layers can be healed while they drain."""
        self._hold(layer, Hold.DOWN, "announce-end", nodes, daemon)
        by_node = _by_node((node, name) for node in nodes for name in self._names(node, daemon))

        def stop_node(node: str) -> Value:
            proof: dict[str, Value] = {}
            for name in by_node[node]:
                proof |= self._terminate_daemon(layer, node, name, grace_s)
            return proof

        return dict(on_nodes(by_node, stop_node))

    def terminate_for_upgrade(self, layer: str, node: str) -> None:
        """Like `terminate`, but a daemon gets its `upgrade_signal` if it has one."""
        self._hold(layer, Hold.DOWN, "announce-end", [node], None)
        for name in self._names(node, None):
            self._terminate_daemon(layer, node, name, None, self._specs[node][name].upgrade_signal)

    def _terminate_daemon(
        self,
        layer: str,
        node: str,
        name: str,
        fault_grace_s: float | None,
        signal: str | None = None,
    ) -> dict[str, Value]:
        """Stop one daemon, record if that needs SIGKILL, and return the proof."""
        spec = self._specs[node][name]
        declared_s = fault_grace_s or spec.grace_s
        grace_s = declared_s or spec.stop_timeout_s or self._get_default_grace_s(node)
        request: dict[str, Value] = {
            "name": name,
            "grace_s": grace_s,
            "signal": signal,
            "address": self._addresses[node],
        }

        signalled_ns = time.monotonic_ns()
        answer = ask(self._host(node), "terminate", request, timeout_s=_MARGIN_S + grace_s)
        while "pending" in answer:
            time.sleep(_POLL_S)  # the node runs one command at a time; let others in
            answer = ask(self._host(node), "await-end", answer["pending"])

        if answer["was_late"]:  # the daemon outlasted its grace period, and was killed
            stop = ForcedStop(
                node=node,
                daemon=name,
                grace_s=grace_s,
                is_declared=declared_s is not None,
                signalled_ns=signalled_ns,
                killed_ns=time.monotonic_ns(),
            )
            self._forced_stops.setdefault(layer, []).append(stop)
        return dict(answer["proof"])

    def _get_default_grace_s(self, node: str) -> float:
        """Return the grace period of a node's daemons if neither they nor the fault declare one."""
        del node
        return DEFAULT_GRACE_S

    @override
    def take_forced_stops(self, layer: str) -> Sequence[ForcedStop]:
        return self._forced_stops.pop(layer, ())

    def pause(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        return self._hold(layer, Hold.PAUSED, "pause", nodes, daemon)

    def heal(self, layer: str) -> None:
        """Start or resume what no other fault holds; idempotent; a failure can be retried.

        It does not wait until the started daemons are ready: see `starting`. Those that must
        start after others are started later, once these are ready.
        """
        with self._lock:
            targets = self._layers.targets(layer)
            free = {
                target for target in targets if self._layers.held(target, apart_from=layer) is None
            }
            by_node = _by_node(targets)
            on_nodes(by_node, lambda node: self._release(layer, node, by_node[node], free))

    def replace(self, layer: str, node: str, specs: Sequence[DaemonSpec]) -> Sequence[DaemonSpec]:
        """Replace the daemons of a node that this layer holds down; return the old specs.

        Daemons that another layer holds start when that layer is healed. One that has finished runs
        again if it is now started in another way.

        Raises: SetupError naming one that does not get ready, with the last lines of its log.
        """
        with self._lock:
            replaced = tuple(self._specs[node].values())
            self.set_specs(node, self.adjust_specs(node, specs) if self.adjust_specs else specs)
            for old in replaced:
                new = self._specs[node].get(old.name, old)
                if (node, old.name) in self._finished and (new.argv, new.env) != (
                    old.argv,
                    old.env,
                ):
                    self._finished.remove((node, old.name))
                    self._layers.add(layer, Hold.DOWN, [(node, old.name)])
            self.heal(layer)
            free = self._get_free_specs(node)
            dependents = [name for name in free if self._prerequisites[node, name]]
            threads = [self._starting.get((node, name)) for name in dependents]

        # A daemon with prerequisites may not have started yet. Its thread needs the lock for that.
        for thread in filter(None, threads):
            thread.join()
        self._await_ready(node, free)
        return replaced

    @override
    def starting(self, nodes: Collection[str]) -> str | None:
        """Return the daemons on these nodes that were restarted and are not ready yet, or None.

        Daemons that ended, were hit by another fault, or exceeded their time limit are left out.
        """
        targets = sorted(target for target in dict(self._starting) if target[0] in nodes)
        names = ", ".join(f"{name} on {node}" for node, name in targets)
        return f"not ready yet: {names}" if names else None

    @override
    def why_not_started(self, node: str) -> str | None:
        return next(map(str, self._list_start_errors(node)), None)

    @override
    def list_start_exits(self, node: str) -> Sequence[str]:
        errors = self._list_start_errors(node)
        return sorted({error.daemon for error in errors if isinstance(error, DaemonExitError)})

    def _list_start_errors(self, node: str) -> list[HarnessError]:
        errors = (self._start_errors.get((node, name)) for name in self._get_free_specs(node))
        return [error for error in errors if error is not None]

    @override
    def retry_start(self, node: str) -> None:
        """Start the failed daemons that have ended, and give the others their time limit again."""
        with self._lock:
            free = self._get_free_specs(node)
            failed = {name: free[name] for name in free if (node, name) in self._start_errors}
            self._start(node, failed)
            self._follow_start(node, failed)

    def get_specs(self, node: str) -> Sequence[DaemonSpec]:
        """Return the daemons that a node has now."""
        return tuple(self._specs[node].values())

    def set_specs(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Let a node's daemons start in this way from now on."""
        with self._lock:
            self._specs[node] = {spec.name: spec for spec in specs}
            self._prerequisites = awaited_daemons(
                {n: node_specs.values() for n, node_specs in self._specs.items()}
            )

    def withhold(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Keep `start` from starting a node's daemons. Their logs are created all the same."""
        self._layers.add(KEPT_DOWN, Hold.DOWN, [(node, spec.name) for spec in specs])
        for spec in specs:
            self.mark_log(node, spec.name, "splitbrain: the test has not started it yet")

    def list_down(self, node: str) -> list[str]:
        """Return the daemons of a node that are held down or have exited, but no paused ones."""
        holds = {name: self._layers.held((node, name)) for name in self._get_live_specs(node)}
        running = self.running(node)
        return [
            name for name, hold in holds.items() if hold is Hold.DOWN or not (hold or running[name])
        ]

    def list_held_down(self, node: str) -> list[str]:
        """Return the daemons of a node that a fault, or the test, has ended and holds down."""
        return [name for name in self._specs[node] if self._layers.held((node, name)) is Hold.DOWN]

    def start_held(self, nodes: Sequence[str]) -> Mapping[str, str]:
        """Start the daemons of nodes that `KEPT_DOWN` holds, whatever other layers hold them.

        Return by node why one could not be launched. For their readiness, see `starting`.
        """
        refusals = {}
        with self._lock:
            targets = {it for it in self._layers.targets(KEPT_DOWN) if it[0] in nodes}
            for target in targets:
                for layer in self._layers.on(target):
                    self._layers.remove(layer, target)
            for node, names in _by_node(targets).items():
                try:
                    self._release(KEPT_DOWN, node, names, targets)
                except DaemonStartError as error:
                    refusals[node] = str(error)
        return refusals

    def check_again(self, node: str, names: Collection[str]) -> Callable[[], bool]:
        """Find out anew whether running daemons are ready, since they may be exiting.

        Return a function that tells whether that is still open. `why_not_started` has the result.
        """
        with self._lock:
            for name, spec in self._get_free_specs(node).items():
                if name in names and (node, name) not in self._starting:
                    self._follow_start(node, {name: spec})
        return lambda: any((node, name) in self._starting for name in names)

    def are_idle(self, node: str, names: Collection[str]) -> bool:
        """Return whether started daemons are ready by their specs, and wait for requests."""
        specs = {name: spec for name, spec in self._get_live_specs(node).items() if name in names}
        if any(
            (it.ready_port, it.ready_line, it.ready) == (None, None, None) for it in specs.values()
        ):
            return False
        return not specs or bool(self._ask(node, "are-idle", specs)["are_idle"])

    def mark_log(self, node: str, name: str, line: str) -> None:
        """Append a line to a daemon's log."""
        script = 'mkdir -p "${2%/*}" && echo "$1" >>"$2"'
        self._host(node).run(("sh", "-c", script, "mark", line, str(LOGS / f"{name}.log")))

    def read_log_end(self, node: str, name: str, size: int) -> str:
        """Return the last bytes of a daemon's log, as they are."""
        tail = ("tail", "-c", str(size), str(LOGS / f"{name}.log"))
        return self._host(node).run(tail).stdout.decode(errors="replace")

    def send_signal(self, node: str, request: Mapping[str, Any]) -> dict[str, Value]:
        """Signal one process of a node, as `signals.send_signal` does; return the proof."""
        names = [*self._names(node, request["daemon"])]
        if not names:
            raise HarnessError(f"no daemon to signal runs on {node}")
        if len(names) > 1 and request["process"] is None:
            raise HarnessError(
                f"{node} has several daemons: pass daemon= one of {', '.join(names)}"
            )
        return signals.send_signal(
            self._host(node),
            {name: self._specs[node][name] for name in names},
            request,
            default_grace_s=self._get_default_grace_s(node),
            mark_log=partial(self.mark_log, node),
        )

    def hold_part(self, layer: str, node: str, daemon: str, outcome: SignalOutcome) -> None:
        """Record that a signal has hit a part of a daemon, which healing must resume or start."""
        if outcome is not SignalOutcome.CHILD_ENDED:
            hold = Hold.PAUSED if outcome is SignalOutcome.STOPPED else Hold.DOWN
            with self._lock:
                self._layers.add(layer, hold, [(node, daemon)])
                self._starting.pop((node, daemon), None)

    def ask_about_files(self, node: str, command: str, request: dict[str, Value]) -> dict[str, Any]:
        """Send a node a command of `agent/builds.py`, which may have to read a whole release."""
        return ask(self._host(node), command, request, timeout_s=4 * _MARGIN_S)

    def running(self, node: str) -> Mapping[str, bool]:
        names: list[Value] = list(self._get_live_specs(node))
        answer = ask(self._host(node), "running", {"names": names}) if names else {}
        return {name: bool(alive) for name, alive in answer.items()}

    @override
    def count_resources(self, node: str) -> Mapping[str, ResourceUsage]:
        names: list[Value] = list(self._get_live_specs(node))
        answer = ask(self._host(node), "resources", {"names": names}) if names else {}
        return {name: ResourceUsage(**fields) for name, fields in answer.items()}

    @override
    def is_restarted(self, node: str) -> bool:
        """Return whether a node's daemons may be restarted when they exit, whatever their specs."""
        # `marks_exits` is false where something other than the harness may restart daemons.
        return not self.marks_exits

    @override
    def last_lines(self, node: str, name: str) -> str:
        """Return the end of a daemon's output on one line. Raises: HarnessError."""
        host = self._host(node)
        log = log_paths(self._specs[node][name])[0]
        return fatal_lines(host.run(("tail", "-c", str(READ_BYTES), log)).stdout, last=1)

    def restart(self, node: str) -> None:
        """Start the free daemons of a rebooted node, and wait up to `_BACK_LIMIT_S` for them.

        It is no error if a daemon is not ready by then. It may be slow, need other nodes, or be
        unable to start because a power cut lost its data. The node counts as back in any case.
        """
        with self._lock:
            if self._ended:
                return
            free = self._get_free_specs(node)
            now, later = self._split_now_and_later(node, free, {(node, name) for name in free})
            self._start(node, now)
            self._follow_start(node, now)
            self._start_later(node, later)
            self._rebooting.discard(node)

        # This `wait_until` waits until the function returns None: no daemon is starting any more.
        wait_until(lambda: self.starting([node]), _BACK_LIMIT_S, _POLL_S)

    @contextlib.contextmanager
    def rebooting(self, nodes: Collection[str]) -> Iterator[None]:
        """Mark nodes as rebooting, each until `restart` has run for it or the block ends.

        Meanwhile, daemons that have a prerequisite on one of these nodes are not started.
        """
        self._rebooting.update(nodes)
        try:
            yield
        finally:
            self._rebooting.difference_update(nodes)

    def _get_live_specs(self, node: str) -> Mapping[str, DaemonSpec]:
        """Return the daemons of a node that have not finished."""
        specs = self._specs.get(node, {})
        return {name: specs[name] for name in specs if (node, name) not in self._finished}

    def _get_free_specs(self, node: str) -> Mapping[str, DaemonSpec]:
        """Return the daemons of a node that no layer holds."""
        specs = self._get_live_specs(node)
        return {name: specs[name] for name in specs if self._layers.held((node, name)) is None}

    def _hold(
        self, layer: str, hold: Hold, command: str, nodes: Sequence[str], daemon: str | None
    ) -> Value:
        """Record that a layer holds daemons, and send the command; return each node's answer."""
        targets = [(node, name) for node in nodes for name in self._names(node, daemon)]
        by_node = _by_node(targets)
        with self._lock:
            self._layers.add(layer, hold, targets)
            for target in targets:
                self._starting.pop(target, None)

            def act(node: str) -> Value:
                request: dict[str, Value] = {
                    "names": [*by_node[node]],
                    "address": self._addresses[node],
                }
                return ask(self._host(node), command, request, timeout_s=_MARGIN_S)

            return dict(on_nodes(by_node, act))

    def _names(self, node: str, daemon: str | None) -> Iterable[str]:
        names = self._specs.get(node, {})
        if daemon is None:
            return self._get_live_specs(node)
        if daemon not in names:
            message = f"{node} has no daemon {daemon!r}; it has {', '.join(names) or 'none'}"
            raise HarnessError(message)
        return () if (node, daemon) in self._finished else (daemon,)

    def _release(
        self, layer: str, node: str, names: Sequence[str], free: Collection[Target]
    ) -> None:
        """Remove a layer from a node. free: the daemons of all nodes that no other layer holds."""
        live = self._get_live_specs(node)
        specs = {name: live[name] for name in names if (node, name) in free and name in live}
        if specs and not self._ended:
            ask(self._host(node), "resume", {"names": [*specs]})
            now, later = self._split_now_and_later(node, specs, free)
            started_names = self._start(node, now)
            # One that runs once may only have been paused, and is still to succeed.
            awaited = {
                name: it for name, it in now.items() if name in started_names or it.runs_once
            }
            self._follow_start(node, awaited)
            self._start_later(node, later)
        for name in names:
            self._layers.remove(layer, (node, name))

    def _split_now_and_later(
        self, node: str, specs: Mapping[str, DaemonSpec], about_to_start: Collection[Target]
    ) -> tuple[Mapping[str, DaemonSpec], Mapping[str, DaemonSpec]]:
        """Split daemons into those that may start now, and those that must wait for others.

        A daemon waits if a prerequisite is starting, or is among those `about_to_start`. It does
        not wait for a prerequisite that a fault holds, unless that one has yet to run once.
        """
        waiting = [
            name
            for name in specs
            for other in self._prerequisites.get((node, name), ())
            if other not in self._finished
            and (other in about_to_start or self._is_getting_ready(other))
        ]
        waiting += [name for name in specs if self._list_awaited_jobs((node, name))]

        # A daemon that was only paused runs already, and has nothing to wait for.
        running = self.running(node) if waiting else {}
        later = {name: specs[name] for name in waiting if not running[name]}
        now = {name: specs[name] for name in specs if name not in later}
        return now, later

    def _is_getting_ready(self, daemon: Target) -> bool:
        """Return whether a daemon is on its way to being ready."""
        # Check the reboot first: `restart` adds the daemon to `_starting` before it removes the
        # node from `_rebooting`, so one of the two checks sees it.
        node, _name = daemon
        is_booting = node in self._rebooting and self._layers.held(daemon) is None
        return daemon not in self._finished and (is_booting or daemon in self._starting)

    def _start_later(self, node: str, specs: Mapping[str, DaemonSpec]) -> None:
        for name, spec in specs.items():
            self._follow_start(
                node, {name: spec}, partial(self._start_after_prerequisites, node, spec)
            )

    def _start_after_prerequisites(self, node: str, spec: DaemonSpec) -> bool:
        """Start a daemon once none of its prerequisites is still getting ready.

        Return False without starting it if a new fault hits it first, or the run ends.
        Raises: DaemonStartError if a prerequisite that runs once is not going to succeed.
        """
        target = (node, spec.name)
        thread = threading.current_thread()
        peers = [(peer, name) for peer, name in self._prerequisites[target] if name == spec.name]
        peers_deadline_s = time.monotonic() + _PEER_LIMIT_S * len(peers)
        while True:
            with self._lock:  # `heal` holds it until all its daemons are listed as starting
                if self._ended or self._starting.get(target) is not thread:
                    return False
                is_late = time.monotonic() > peers_deadline_s and not spec.runs_once
                excused = peers if is_late else ()
                required = [other for other in self._prerequisites[target] if other not in excused]
                if not any(map(self._is_getting_ready, required)):
                    if jobs := self._list_awaited_jobs(target):
                        self._hold_with_job(target, jobs[0])
                        return False
                    self._start(node, {spec.name: spec})
                    return True
            time.sleep(_POLL_S)

    def _hold_with_job(self, target: Target, job: Target) -> None:
        """Let the faults that hold a daemon which runs once also hold its dependent down.

        Healing then starts both in their order. Raises: DaemonStartError if no fault holds it.
        """
        layers = [layer for layer in self._layers.on(job) if layer != KEPT_DOWN]
        if not layers:
            why = self._start_errors.get(job) or f"start {job[0]} first"
            node, name = target
            raise DaemonStartError(f"{node}: the daemon {name} starts after {job[1]}: {why}")
        for layer in layers:
            self._layers.add(layer, Hold.DOWN, [target])

    def _start(self, node: str, specs: Mapping[str, DaemonSpec]) -> Collection[str]:
        """Start those of the daemons that do not run; return their names."""
        return self._ask(node, "start", specs).keys() if specs else ()

    def _follow_start(
        self, node: str, specs: Mapping[str, DaemonSpec], start: Callable[[], bool] = lambda: True
    ) -> None:
        """Wait in a thread until restarted daemons are ready, or their time is up.

        start: a function that the thread calls first to start the daemons. It returns whether it
            did. The default is for daemons that the caller has started already.
        """
        if not specs:
            return

        def follow() -> None:
            try:
                if start():
                    self._await_ready(node, specs)
            except HarnessError as error:
                logger.info("%s: restarted, and not ready: %s", node, error)
                for target in targets:
                    if self._starting.get(target) is thread:  # no new fault has hit the daemon
                        self._start_errors[target] = error
            finally:
                for target in targets:
                    if self._starting.get(target) is thread:
                        self._starting.pop(target, None)

        targets = [(node, name) for name in specs]
        for target in targets:
            self._start_errors.pop(target, None)
        thread = threading.Thread(target=follow, name=f"starting-{node}", daemon=True)
        self._starting.update(dict.fromkeys(targets, thread))
        thread.start()

    def _await_ready(self, node: str, specs: Mapping[str, DaemonSpec]) -> None:
        for spec in specs.values():
            self._await_daemon(node, spec)

    def _await_daemon(self, node: str, spec: DaemonSpec) -> None:
        """Wait until the agent sees the ready port and line, and then until `spec.ready` holds."""
        began_s = time.monotonic()
        while not self._is_given_up():
            waited_s = time.monotonic() - began_s
            answer = self._ask(node, "await_ready", {spec.name: spec}, waited_s=waited_s)
            if "exit" in answer:
                raise DaemonExitError(f"{node}: {answer['exit']}", spec.name)
            if answer["lacks"] is None:
                if spec.runs_once:
                    self._finished.add((node, spec.name))
                break
            time.sleep(_POLL_S)  # the node runs one command at a time; let others in

        host = self._host(node)
        _await_condition(host, spec, lambda: self.running(node)[spec.name], self._is_given_up)

    def _ask(
        self, node: str, command: str, specs: Mapping[str, DaemonSpec], **more: Value
    ) -> dict[str, Any]:
        """Send a command about daemons to a node. Raises: SetupError if the node refuses."""
        request: dict[str, Value] = {
            "daemons": [self._spec_value(spec) for spec in specs.values()],
            "addresses": [self._addresses[node], "127.0.0.1"],
            **more,
        }
        try:
            return ask(self._host(node), command, request, timeout_s=_MARGIN_S)
        except NodeRefusedError as error:
            raise DaemonStartError(f"{node}: {error.why}") from error

    def _send(self, command: str, targets: Sequence[Target]) -> None:
        def send_to_node(node: str) -> None:
            names: list[Value] = [name for at, name in targets if at == node]
            ask(self._host(node), command, {"names": names})

        on_nodes(_by_node(targets), send_to_node)

    def _spec_value(self, spec: DaemonSpec) -> Value:
        environment = {**self._environment, **spec.env}
        preloads = self._environment.get("LD_PRELOAD"), spec.env.get("LD_PRELOAD")
        if all(preloads):
            environment["LD_PRELOAD"] = ":".join(filter(None, preloads))
        return {**{field: getattr(spec, field) for field in _SENT_FIELDS}, "env": environment}


def log_paths(spec: DaemonSpec) -> Sequence[str]:
    """Return the paths of a daemon's logs on a node: its output first, then those that it names."""
    return (str(LOGS / f"{spec.name}.log"), *spec.logs)


def _by_node(targets: Iterable[Target]) -> dict[str, list[str]]:
    grouped = groupby(sorted(set(targets)), key=lambda target: target[0])
    return {node: [name for _, name in items] for node, items in grouped}


_READY_POLL_S = 0.1
_NO_ANSWER = "its `ready` did not return"


def _await_condition(
    host: Host, spec: DaemonSpec, is_running: Callable[[], bool], is_given_up: Callable[[], bool]
) -> None:
    """Call a daemon's `spec.ready` until it returns True; an exception counts as not ready.

    is_given_up: returns whether to stop waiting, without an error, although it is not ready.

    Raises: SetupError naming the daemon, with the last lines of its log, when it ends or time is
    up; ContractError for an answer that is neither true nor false.
    """
    if spec.ready is None:
        return
    deadline_s = time.monotonic() + spec.ready_timeout_s
    why = _NO_ANSWER
    while not is_given_up():
        began_s = time.monotonic()
        problem = _check_once(spec, host, deadline_s - began_s)
        if problem is None:
            return
        # Prefer an earlier reason to a timeout: the last check may have had no time left.
        if problem != _NO_ANSWER:
            why = problem
        if not is_running():
            message = _describe_failure(host, spec, "ended before it was ready")
            raise DaemonExitError(message, spec.name)
        pause_s = pause_after(time.monotonic() - began_s, _READY_POLL_S)
        left_s = deadline_s - time.monotonic()
        pause_s = shorten_early_pause(pause_s, waited_s=spec.ready_timeout_s - left_s)
        if left_s < _READY_POLL_S:
            what = f"was not ready within {spec.ready_timeout_s:g} s: {why}"
            raise DaemonStartError(_describe_failure(host, spec, what))
        time.sleep(min(pause_s, left_s / 2))


def _check_once(spec: DaemonSpec, host: Host, limit_s: float) -> str | None:
    """Check once; return why the daemon is not ready, or None.

    A check that does not return is abandoned in its thread, since a system's code may have no
    timeout.
    """
    answers: list[object] = []

    def check() -> None:
        assert spec.ready is not None
        try:
            answers.append(call_as_own_poll(spec.ready, host))
        except ERRORS_AND_EXITS as error:  # a starting system refuses connections
            answers.append(error)

    thread = threading.Thread(target=check, name=f"ready-{spec.name}", daemon=True)
    thread.start()
    thread.join(max(0.0, limit_s))
    if not answers:
        return _NO_ANSWER
    answer = answers[0]
    if isinstance(answer, BaseException):
        return str(answer) if isinstance(answer, HarnessError) else located_error(answer)
    if not isinstance(answer, bool):
        message = f"the daemon {spec.name}: its `ready` must return True or False, not {answer!r}"
        raise ContractError(message)
    return None if answer else "its `ready` returns False"


def _describe_failure(host: Host, spec: DaemonSpec, what: str) -> str:
    output = host.run(("tail", "-c", str(READ_BYTES), log_paths(spec)[0]), check=False).stdout
    return f"{host.node}: the daemon {spec.name} {what}: {fatal_lines(output)}"
