"""Finds daemons that stay down once all faults are healed, so that nothing waits for them.

One poll cannot tell a dead daemon from one that is being restarted. So a daemon *stays down* only
once it has been seen down for a grace period, and is forgotten once it has been up for as long. A
daemon may have a *supervisor*, which restarts it whenever it exits. It may then keep exiting for
the length of the recovery bound, in addition to the grace period. A daemon without a supervisor is
started once more by this module if a fault gave it a reason to exit (see `exit_reasons.py`).
"""

import contextlib
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.errors import HarnessError
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.engine.controller.background import OnNodes, on_nodes_in_turn
from splitbrain.engine.controller.evidence.exit_reasons import find_reason_to_exit
from splitbrain.engine.controller.hosts import Specs

GRACE_S = Rule.RESTARTED_DAEMON["start_s"]
"""The grace period: the time that a daemon is given to start. A daemon that is down for less time
may just be restarting, and one that is up for less time may be about to exit again."""
_POLL_S = 0.25
_LAYER = "second-start"
"""The name under which `_restart` kills a daemon and then heals it, as if that were a fault."""

Daemon = tuple[str, str]
"""A daemon's node and name."""


class _Downtime(NamedTuple):
    """When a daemon was first and last seen down."""

    first_s: float
    last_s: float


@dataclass(kw_only=True)
class DaemonWatch:
    """Follows the daemons that run when it is created, which is before the load."""

    cluster: Cluster
    specs: Specs
    bound_s: float
    """How long a daemon that is restarted whenever it exits may go on exiting."""
    now_s: Callable[[], float]
    wait: Callable[[float], object]
    stopped: Callable[[], bool]
    """Returns whether the run is ending early, so that nothing should wait any more."""
    record: Callable[[AppliedRule], None]
    on_nodes: OnNodes = on_nodes_in_turn
    stopped_nodes: Collection[str] = ()
    """The nodes that a test keeps stopped at the moment, which are not watched."""
    _seen_down: dict[Daemon, _Downtime] = field(default_factory=dict)
    """The daemons that are down, or have not been up for the grace period yet."""
    _polled_s: float = -math.inf

    def __post_init__(self) -> None:
        self._exited_before_load = {*self._find_exited()}
        self._grace_s = GRACE_S * max(1.0, self.cluster.topology.pace)

    def restart_after_healing(self, lives: Sequence[FaultLife]) -> bool:
        """Start once more the daemons that faults gave a reason to exit; return if any were."""
        self._poll()
        if not self._seen_down or self.stopped():
            return False

        # A daemon may have exited because its peer had, so each restart can justify further ones.
        started: list[Daemon] = []
        while not self.stopped() and (newly_started := self._start_again(lives, started)):
            started += newly_started
        return bool(started)

    def _start_again(
        self, lives: Sequence[FaultLife], already_restarted: Sequence[Daemon]
    ) -> list[Daemon]:
        """Start the daemons that had a reason to exit, wait for them, and return them.

        already_restarted: the daemons that have had their second start, and get no third.
        """
        daemons = daemons_facet(self.cluster)
        started = []
        nodes_with_exits = {node for node, _ in already_restarted}
        daemon_counts = {node: len(specs) for node, specs in self.specs.items()}
        for node, name in [daemon for daemon in self._seen_down if daemon not in already_restarted]:
            reason = find_reason_to_exit(
                node, lives, daemon_counts, self._grace_s, nodes_with_exits
            )
            if reason is not None and not self._has_supervisor(node, name):
                self._restart(node, name, reason)
                started.append((node, name))

        while daemons.starting([node for node, _ in started]) and not self.stopped():
            self.wait(_POLL_S)
        return started

    def _restart(self, node: str, name: str, reason: str) -> None:
        """Start a daemon a second time, with a new grace period, and record why."""
        event = f"had exited under faults, and was started again, since {reason}"
        self._record_event(Rule.RESTARTED_DAEMON, node, name, event)

        # Killing a daemon and healing that fault is how a cluster restarts it.
        daemons = daemons_facet(self.cluster)
        with contextlib.suppress(HarnessError):
            daemons.kill(_LAYER, [node], name)
        with contextlib.suppress(HarnessError):
            daemons.heal(_LAYER)
        self._seen_down[node, name] = _Downtime(self.now_s(), self.now_s())

    def list_staying_down(self) -> Sequence[Daemon]:
        """Return the daemons that are known to stay down; it can be called often."""
        if self.now_s() > self._polled_s + self._grace_s / 3:
            self._poll()

        staying_down = []
        for daemon, (first_s, last_s) in self._seen_down.items():
            allowed_s = self._grace_s
            if self._has_supervisor(*daemon):
                allowed_s += self.bound_s
            if last_s - first_s >= allowed_s:
                staying_down.append(daemon)
        return staying_down

    def has_exited(self) -> bool:
        """Return whether a watched daemon is not running at this moment.

        Unlike `list_staying_down`, this allows no grace period, and asks every node on each call.
        """
        return bool({*self._find_exited()} - self._exited_before_load)

    def finish(self) -> bool:
        """Wait until each exited daemon is back or stays down, and record those that do not run.

        Return True if no daemon stays down.
        """
        self._wait_until_decided()

        staying_down = self.list_staying_down()
        not_running = set(staying_down)
        if self._seen_down or self._exited_before_load:
            not_running.update(self._find_exited())

        # `DOWN_DAEMON` casts doubt on the verdict. `ENDED_DAEMON` is only a warning, for a daemon
        # that exited before the load, or has not been down for long enough.
        for node, name in sorted(not_running):
            if (node, name) in staying_down:
                self._record_event(Rule.DOWN_DAEMON, node, name, "has exited and stays down")
            else:
                self._record_event(Rule.ENDED_DAEMON, node, name, "had died by itself")
        return not staying_down

    def _wait_until_decided(self) -> None:
        """Wait until each daemon that was seen down is either forgotten or known to stay down."""
        self._poll()
        deadline_s = self.now_s() + self.bound_s + 3 * self._grace_s
        while len(self.list_staying_down()) < len(self._seen_down):
            if self.stopped() or self.now_s() > deadline_s:
                break
            self.wait(_POLL_S)

    def _poll(self) -> None:
        """Ask which daemons are down, and forget those that have been up for long enough."""
        exited = {*self._find_exited()} - self._exited_before_load
        now_s = self.now_s()
        self._polled_s = now_s
        for daemon in sorted({*exited, *self._seen_down}):
            first_s, last_s = self._seen_down.get(daemon, _Downtime(now_s, now_s))
            if daemon in exited:
                self._seen_down[daemon] = _Downtime(first_s, now_s)
            elif now_s - last_s > self._grace_s or daemon[0] in self.stopped_nodes:
                del self._seen_down[daemon]

    def _find_exited(self) -> Iterator[Daemon]:
        def ask_what_runs(node: str) -> Mapping[str, bool]:
            try:
                return self.cluster.daemons.running(node)
            except HarnessError:  # that problem shows later, when the node's logs are missing
                return {}

        watched = [node for node in self.specs if node not in self.stopped_nodes]
        for node, running in self.on_nodes(watched, ask_what_runs).items():
            yield from ((node, name) for name, runs in running.items() if not runs)

    def _has_supervisor(self, node: str, name: str) -> bool:
        if daemons_facet(self.cluster).is_restarted(node):
            return True
        return any(spec.restarts for spec in self.specs[node] if spec.name == name)

    def _record_event(self, rule: Rule, node: str, name: str, event: str) -> None:
        """Record what has happened to a daemon, with the last lines of its log."""
        text = f"the daemon {name} on {node} {event}"
        with contextlib.suppress(HarnessError):
            if (lines := daemons_facet(self.cluster).last_lines(node, name)) is not None:
                text += f": {lines}"
        self.record(rule.record(text, node=node, daemon=name))
