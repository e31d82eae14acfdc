"""Finds daemons that stay down once all faults are healed, so that nothing waits for them."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from splitbrain.core.cluster import Cluster
from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import TellsStarting
from splitbrain.core.fault_history import FaultLife, nodes_hit
from splitbrain.core.gaps import Gap, GapKind
from splitbrain.runtime.hosts import Specs

GRACE_S = 3.0
"""So long a daemon must be down, or up, for that to count: a restart takes a second."""
_POLL_S = 0.25
_LAYER = "second-start"
_REASONS_TO_EXIT = (
    *(Effect.DENIES_WRITES, Effect.CHANGES_CLOCKS, Effect.CHANGES_MEMBERS),
    *(Effect.SLOWS_PROCESS, Effect.UNKNOWN),
)

Daemon = tuple[str, str]
"""Its node and its name."""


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
    record: Callable[[Gap], None]
    _seen_down: dict[Daemon, tuple[float, float]] = field(default_factory=dict)
    """When each was first and last seen down."""
    _looked_s: float = -math.inf

    def __post_init__(self) -> None:
        self._ended_early = {*self._absent()}
        self._grace_s = GRACE_S * max(1.0, self.cluster.topology.pace)

    def after_healing(self, lives: Sequence[FaultLife]) -> bool:
        """Start once more the daemons that faults gave a reason to exit; return if any were."""
        self._look()
        if not self._seen_down or self.stopped():
            return False
        daemons, started = self.cluster.daemons, []
        for node, name in [*self._seen_down]:
            if not self._restarts(node, name) and self._had_reason(node, lives):
                text = self._text(node, name, "had exited under faults, and was started again")
                self.record(Gap(GapKind.RESTARTED_DAEMON, text, node, name))
                with contextlib.suppress(HarnessError):
                    daemons.kill(_LAYER, [node], name)
                with contextlib.suppress(HarnessError):
                    daemons.heal(_LAYER)
                started.append(node)
                self._seen_down[node, name] = (self.now_s(), self.now_s())
        while isinstance(daemons, TellsStarting) and daemons.starting(started):
            if self.stopped():
                break
            self.wait(_POLL_S)
        return bool(started)

    def down(self) -> Sequence[Daemon]:
        """Return the daemons that are known to stay down; it can be called often."""
        if self.now_s() > self._looked_s + self._grace_s / 3:
            self._look()
        return [
            daemon
            for daemon, (first_s, last_s) in self._seen_down.items()
            if last_s - first_s >= self._grace_s + self.bound_s * self._restarts(*daemon)
        ]

    def has_exited(self) -> bool:
        """Return whether a daemon does not run just now; it asks every node."""
        return bool({*self._absent()} - self._ended_early)

    def finish(self) -> bool:
        """Record the daemons that do not run, once it is clear for each; return whether all do."""
        self._look()
        deadline_s = self.now_s() + self.bound_s + 3 * self._grace_s
        while len(self.down()) < len(self._seen_down):
            if self.stopped() or self.now_s() > deadline_s:
                break
            self.wait(_POLL_S)
        down = self.down()
        absent = {*self._absent()} if self._seen_down or self._ended_early else set()
        for daemon in sorted({*absent, *down}):
            kind, what = GapKind.ENDED_DAEMON, "had died by itself"
            if daemon in down:
                kind, what = GapKind.DOWN_DAEMON, "has exited and stays down"
            self.record(Gap(kind, self._text(*daemon, what), *daemon))
        return not down

    def _look(self) -> None:
        absent, now_s = {*self._absent()} - self._ended_early, self.now_s()
        self._looked_s = now_s
        for daemon in sorted({*absent, *self._seen_down}):
            first_s, last_s = self._seen_down.get(daemon, (now_s, now_s))
            if daemon in absent:
                self._seen_down[daemon] = (first_s, now_s)
            elif now_s - last_s > self._grace_s:
                del self._seen_down[daemon]

    def _absent(self) -> Iterator[Daemon]:
        for node in self.specs:
            with contextlib.suppress(HarnessError):  # then its logs will be missing
                running = self.cluster.daemons.running(node)
                yield from ((node, name) for name, runs in running.items() if not runs)

    def _restarts(self, node: str, name: str) -> bool:
        asks = getattr(self.cluster.daemons, "is_restarted", lambda _: False)
        return asks(node) or any(spec.restarts for spec in self.specs[node] if spec.name == name)

    def _had_reason(self, node: str, lives: Sequence[FaultLife]) -> bool:
        """Return whether a node's daemon may rightly have exited, as for lack of its peers."""
        ends = [life for life in lives if node in life.hit(Effect.ENDS_PROCESS)]
        return node in nodes_hit(lives, *_REASONS_TO_EXIT) or any(
            sum(len(self.specs.get(one, ())) for one in end.hit(Effect.ENDS_PROCESS)) > 1
            or any(self._overlap(end, other) for other in lives if other is not end)
            for end in ends
        )

    def _overlap(self, end: FaultLife, other: FaultLife) -> bool:
        began_ns, ready_ns = end.begun_ns or 0, (end.healed_ns or 0) + self._grace_s * 1e9
        return (other.begun_ns or math.inf) <= ready_ns and began_ns <= (other.healed_ns or 0)

    def _text(self, node: str, name: str, what: str) -> str:
        text = f"the daemon {name} on {node} {what}"
        with contextlib.suppress(HarnessError):
            if hasattr(self.cluster.daemons, "last_lines"):
                text += f": {self.cluster.daemons.last_lines(node, name)}"
        return text
